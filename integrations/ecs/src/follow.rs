//! Drives the source: polls ECS, performs lookups, and publishes.
//!
//! The loops share what is known, and none waits for another, so a call that hangs delays only what needs its result:
//!
//! | loop | runs | does |
//! |---|---|---|
//! | `polls` | for each cluster | reads its tasks, its services, and each second the tasks that wait |
//! | `changes` | after events, reads and lookups | begins the lookups that are due, and publishes the set |
//! | `queue` | always | receives events |

mod polls;

use super::aws::Aws;
use super::events::Event;
use super::inbox::Mailbox;
use super::known::{self, Known};
use super::lookups::Lookup;
use super::read::{self, Results};
use super::schedule::Schedule;
use super::settings::Config;
use super::{queue, task};
use algorithms::sync::lock;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use model::{Tenant, Text};
use rutter_core::{BoxFuture, CatalogReader, Finding, Publisher, Set, Source};
use sources::upstream::Backoff;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, info, warn};

/// After making a set, the next one waits so many times as long as that took. A deployment sends hundreds of events in a second.
const REST: u32 = 4;
/// How long a set waits for what its new tasks need, since they may replace others; and how long the first one does.
const TIMEOUT: Duration = Duration::from_millis(800);
const FIRST_TIMEOUT: Duration = Duration::from_secs(30);

/// The source before it runs.
pub struct Ecs {
    pub config: Config,
    pub catalog: Arc<dyn CatalogReader>,
}

/// What the loops and the receivers of events share.
pub struct SourceState {
    state: Mutex<State>,
    /// Notified when the set may have changed.
    changed: Notify,
    began: Instant,
}

struct State {
    known: Known,
    schedule: Schedule,
    /// Why the queue and the file with the secret cannot be read.
    queue_failure: Option<Finding>,
    secret_failure: Option<Finding>,
    /// The result of the last attempt to list the clusters.
    listed: Option<Result<(), Finding>>,
}

struct Poller {
    config: Config,
    catalog: Arc<dyn CatalogReader>,
    aws: Aws,
    shared: Arc<SourceState>,
    mailbox: Arc<Mailbox>,
    publisher: Publisher,
}

impl Source for Ecs {
    fn run(self: Box<Self>, publisher: Publisher) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Ecs { config, catalog } = *self;
            let aws = open(&config, &publisher).await;
            let shared = Arc::new(SourceState::new(&config, aws.region.clone()));
            let mailbox =
                Arc::new(Mailbox::new(Arc::clone(&shared), config.events_secret_file.clone()));
            shared.lock().secret_failure = mailbox.read_secret().await.err();
            publisher.accept_events(mailbox.clone());
            publisher.take_earlier().instances.iter().for_each(|row| shared.lock().known.had(row));
            let this = Poller { config, catalog, aws, shared, mailbox, publisher };
            let queue = async {
                // A message that a trial received would be missing on the node that has the lease.
                if let Some(url) = &this.config.queue
                    && !this.publisher.is_trial()
                {
                    queue::follow(&this.aws, url, &this.shared).await;
                }
            };
            tokio::join!(this.polls(), this.changes(), this.secrets(), queue);
        })
    }
}

async fn open(config: &Config, publisher: &Publisher) -> Aws {
    let mut backoff = Backoff::default();
    loop {
        match Aws::open(&config.access, config.intervals.tasks).await {
            Ok(aws) => return aws,
            Err(failure) => publisher.fail(failure),
        }
        sleep(backoff.next_wait()).await;
    }
}

impl SourceState {
    fn new(config: &Config, region: Text) -> SourceState {
        let state = State {
            known: Known::new(config.rules.clone(), region),
            schedule: Schedule::new(config.intervals),
            queue_failure: None,
            secret_failure: None,
            listed: None,
        };
        SourceState { state: Mutex::new(state), changed: Notify::new(), began: Instant::now() }
    }

    /// Applies an event.
    pub fn apply(&self, event: Event) {
        match event {
            Event::Task(task) => {
                if task::is_stopped(&task) {
                    debug!(instance = task.id(), cause = %task.stop_code, "task of ECS has stopped");
                }
                if self.lock().known.apply_event(*task, self.now()) {
                    self.changed.notify_one();
                }
            }
            Event::Service { arn, name } => match name.as_str() {
                "SERVICE_STEADY_STATE" => info!(service = arn, "service of ECS is steady"),
                "SERVICE_TASK_START_IMPAIRED" => {
                    warn!(service = arn, "service of ECS cannot start its tasks")
                }
                _ => {}
            },
            Event::Subscription(url) => {
                warn!(
                    url,
                    "SNS sends events only after this URL was requested; open it to confirm"
                );
                return;
            }
            Event::Other => {}
        }
        self.lock().schedule.push_works(self.now());
    }

    /// Records the result of an exchange with the queue.
    pub fn queue_was_read(&self, result: Result<(), Finding>) {
        let mut state = self.lock();
        match result {
            Ok(()) => state.schedule.push_works(self.now()),
            Err(_) => state.schedule.push_fails(),
        }
        let failure = result.err();
        if std::mem::replace(&mut state.queue_failure, failure) != state.queue_failure {
            self.changed.notify_one();
        }
    }

    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

impl Poller {
    async fn secrets(&self) {
        loop {
            sleep(self.config.intervals.tasks).await;
            let failure = self.mailbox.read_secret().await.err();
            self.shared.lock().secret_failure = failure;
        }
    }

    async fn changes(&self) {
        let mut lookups = FuturesUnordered::new();
        let mut under_way = BTreeSet::new();
        let mut timeout = FIRST_TIMEOUT;
        let mut patient_until = None;
        let mut rests_until = Instant::now();
        let mut due: Option<Instant> = None;
        loop {
            tokio::select! {
                () = self.shared.changed.notified() => {}
                Some(batch) = lookups.next() => Vec::into_iter(batch).for_each(|it| _ = under_way.remove(&it)),
                () = sleep_until(due.unwrap_or(rests_until)), if due.is_some() => {}
            }
            let began = Instant::now();
            if began < rests_until {
                due = Some(rests_until);
                continue;
            }
            let view = self.catalog.view();
            let mut state = self.shared.lock();
            let is_local = |id: &str| {
                view.cloud_map(Tenant::DEFAULT).is_ok_and(|all| all.service(id).is_some())
            };
            let set = state.known.set(&is_local, self.shared.now());
            let new: Vec<Lookup> = std::mem::take(&mut state.known.due)
                .into_iter()
                .filter(|it| under_way.insert(it.clone()))
                .collect();
            lookups.extend(read::batches(&new).map(|batch| self.look_up(batch.to_vec())));
            due = Some(patient_until.unwrap_or(began + timeout))
                .filter(|until| began < *until && state.known.is_pending());
            patient_until = due;
            if due.is_none() && self.publish(&state, set) {
                timeout = TIMEOUT;
            }
            rests_until = Instant::now() + began.elapsed() * REST;
        }
    }

    /// Publishes a set, unless nothing was read yet. Returns whether it did.
    fn publish(&self, state: &State, mut set: Set) -> bool {
        let clusters = &state.known.clusters;
        let mut failures = state
            .listed
            .iter()
            .filter_map(|it| it.as_ref().err())
            .chain(state.known.failures())
            .cloned();
        let failure = failures.next();
        set.notes.extend(
            failures.chain(state.queue_failure.clone()).chain(state.secret_failure.clone()),
        );
        if clusters.values().any(|it| it.cluster.read_at.is_some()) {
            let read_at = clusters.iter().map(|(name, it)| {
                (known::part(name), it.ended_at.map(|at| self.shared.began + at))
            });
            self.publisher.reads_every(state.schedule.interval(state.known.tasks()));
            self.publisher.publish_parts(set, read_at.collect(), failure);
        } else if clusters.is_empty() && state.listed == Some(Ok(())) {
            self.publisher.reads_every(self.config.intervals.services);
            self.publisher.publish(set);
        } else {
            failure.into_iter().for_each(|failure| self.publisher.fail(failure));
            return false;
        }
        true
    }

    /// Performs lookups, and returns them.
    async fn look_up(&self, batch: Vec<Lookup>) -> Vec<Lookup> {
        let began = self.shared.now();
        let name = batch[0].cluster().cloned().unwrap_or_default();
        let reference =
            self.shared.lock().known.clusters.get(&name).map(|it| it.cluster.reference.clone());
        let cluster = reference.as_ref().unwrap_or(&name);
        let results = read::look_up(&self.aws, &batch, cluster, &self.config.rules).await;
        let known = &mut self.shared.lock().known;
        let found = match results {
            Ok(mut results) => {
                let found = results.take_found(&batch);
                let Results { tasks, services, .. } = results;
                if let Some(known::Followed { cluster, .. }) = known.clusters.get_mut(&name) {
                    tasks.into_iter().for_each(|task| cluster.apply_description(task, began));
                    cluster.services.extend(services.into_iter().map(|is| (is.name.clone(), is)));
                }
                found
            }
            Err(failure) => vec![Err(failure); batch.len()],
        };
        batch.iter().zip(found).for_each(|(lookup, found)| known.record(lookup, found, began));
        batch
    }
}
