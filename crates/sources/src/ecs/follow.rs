//! Drives the source: polls ECS, performs lookups, and publishes.
//!
//! Four loops share what is known, so that a slow call delays no event:
//!
//! | loop | runs | does |
//! |---|---|---|
//! | `polls` | at each tick of the schedule | reads the clusters and what their tasks need, and publishes the set as read |
//! | `changes` | after events | publishes the set as changed |
//! | `completions` | after that, if a new task needs something | looks it up, which is a change again |
//! | `queue` | always | receives events |

use super::aws::Aws;
use super::events::Event;
use super::inbox::Mailbox;
use super::known::{Known, Listing};
use super::lookups::Lookup;
use super::read::{self, Results};
use super::schedule::{Poll, Schedule};
use super::settings::Config;
use super::{queue, task};
use crate::upstream::Backoff;
use catalog::View;
use futures_util::future::join_all;
use model::{Tenant, Text};
use seams::{BoxFuture, Complaint, Consistency, Publisher, Reader, Source};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, info, warn};

/// The shortest time between two sets that events cause. A deployment sends hundreds in a second.
const PAUSE: Duration = Duration::from_millis(200);
/// The most rounds of lookups before a set is published. Each can make others necessary, as a host its EC2 instance.
const MOST_ROUNDS: usize = 12;

/// The source before it runs.
pub struct Ecs {
    pub config: Config,
    pub catalog: Arc<dyn Reader>,
}

/// What the loops and the receivers of events share.
pub struct Shared {
    state: Mutex<State>,
    /// Notified when the set may have changed.
    changed: Notify,
    began: Instant,
}

struct State {
    known: Known,
    schedule: Schedule,
    /// Why the queue and the file with the secret cannot be read.
    queue_failure: Option<Complaint>,
    secret_failure: Option<Complaint>,
    /// Whether a poll has published a set. Until then, a change would lack most tasks.
    is_published: bool,
}

struct Follower {
    config: Config,
    catalog: Arc<dyn Reader>,
    aws: Aws,
    shared: Arc<Shared>,
    mailbox: Arc<Mailbox>,
    publisher: Publisher,
    /// Notified when a published set lacks something.
    incomplete: Notify,
    /// Held during lookups, so that two loops do not perform the same one.
    looking_up: tokio::sync::Mutex<()>,
}

impl Source for Ecs {
    fn run(self: Box<Self>, publisher: Publisher) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Ecs { config, catalog } = *self;
            let aws = open(&config, &publisher).await;
            let shared = Arc::new(Shared::new(&config, aws.region.clone()));
            let mailbox =
                Arc::new(Mailbox::new(Arc::clone(&shared), config.events_secret_file.clone()));
            shared.lock().secret_failure = mailbox.read_secret().await.err();
            publisher.accept_events(mailbox.clone());
            let (incomplete, looking_up) = Default::default();
            let this = Follower {
                config,
                catalog,
                aws,
                shared,
                mailbox,
                publisher,
                incomplete,
                looking_up,
            };
            let queue = async {
                if let Some(url) = &this.config.queue {
                    queue::follow(&this.aws, url, &this.shared).await;
                }
            };
            tokio::join!(this.polls(), this.changes(), this.completions(), queue);
        })
    }
}

async fn open(config: &Config, publisher: &Publisher) -> Aws {
    let mut backoff = Backoff::default();
    loop {
        match Aws::open(&config.access).await {
            Ok(aws) => return aws,
            Err(failure) => publisher.fail(failure),
        }
        sleep(backoff.next()).await;
    }
}

impl Shared {
    fn new(config: &Config, region: Text) -> Shared {
        let state = State {
            known: Known::new(config.rules.clone(), region),
            schedule: Schedule::new(config.intervals),
            queue_failure: None,
            secret_failure: None,
            is_published: false,
        };
        Shared { state: Mutex::new(state), changed: Notify::new(), began: Instant::now() }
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
    pub fn queue_was_read(&self, result: Result<(), Complaint>) {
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
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Follower {
    async fn polls(&self) {
        loop {
            let began = Instant::now();
            let secret_failure = self.mailbox.read_secret().await.err();
            let due = {
                let mut state = self.shared.lock();
                state.secret_failure = secret_failure;
                state.schedule.due(self.shared.now(), state.known.tasks())
            };
            match due {
                Some(poll) => self.poll(poll).await,
                None => self.publisher.keep_current(),
            }
            let tick = {
                let state = self.shared.lock();
                state.schedule.tick(state.known.tasks())
            };
            sleep_until(began + tick).await;
        }
    }

    /// Reads and publishes. A cluster that cannot be read completely stays as it was, and does not hold up the others.
    async fn poll(&self, poll: Poll) {
        let mut failures = match self.clusters(poll).await {
            Ok(clusters) => {
                let polls = clusters
                    .iter()
                    .map(|(name, reference)| self.poll_cluster(name, reference, poll));
                join_all(polls).await.into_iter().filter_map(Result::err).collect()
            }
            Err(failure) => vec![failure],
        };
        let has_set = {
            let mut state = self.shared.lock();
            state.schedule.done(poll, failures.is_empty());
            state.known.attempted_at = poll.at;
            failures.is_empty() || state.known.is_any_read()
        };
        if has_set {
            // A server that has just taken over may not have the newest services yet.
            match self.catalog.current(Consistency::Default).await {
                Ok(_) => self.complete(|listing| self.publish_poll(listing, &failures)).await,
                Err(error) => failures
                    .push(Complaint { cause: "catalog cannot be read", detail: error.to_string() }),
            }
        }
        if let Some(failure) = failures.into_iter().next() {
            self.shared.lock().schedule.done(poll, false);
            self.publisher.fail(failure);
        }
    }

    fn publish_poll(&self, Listing { mut set, .. }: Listing, failures: &[Complaint]) {
        self.shared.lock().is_published = true;
        set.complaints.extend(failures.iter().skip(1).cloned());
        match failures {
            [] => self.publisher.publish(set),
            _ => self.publisher.change(set),
        }
    }

    /// The name of each cluster, with its name or ARN for requests.
    async fn clusters(&self, poll: Poll) -> Result<Vec<(Text, Text)>, Complaint> {
        if poll.has_services {
            let references = match &self.config.clusters[..] {
                [] => self.aws.list_clusters().await?,
                configured => configured.to_vec(),
            };
            self.shared.lock().known.set_clusters(&references);
        }
        let state = self.shared.lock();
        let clusters = state.known.clusters.iter();
        Ok(clusters.map(|(name, cluster)| (name.clone(), cluster.reference.clone())).collect())
    }

    async fn poll_cluster(&self, name: &str, reference: &str, poll: Poll) -> Result<(), Complaint> {
        let to_describe = |listed: &[Text]| match poll.is_full {
            true => listed.to_vec(),
            false => self.shared.lock().known.unsettled(name, listed),
        };
        let polled = read::poll(&self.aws, reference, poll.has_services, to_describe).await;
        let polled = polled.map_err(Complaint::from).map_err(|Complaint { cause, detail }| {
            Complaint { cause, detail: format!("cluster {name}: {detail}") }
        })?;
        self.shared.lock().known.apply_poll(name, polled, poll.at);
        Ok(())
    }

    async fn changes(&self) {
        loop {
            self.shared.changed.notified().await;
            if !self.shared.lock().is_published {
                continue;
            }
            let Listing { set, due } = self.listing(&self.catalog.view());
            self.publisher.change(set);
            if !due.is_empty() {
                self.incomplete.notify_one();
            }
            sleep(PAUSE).await;
        }
    }

    async fn completions(&self) {
        loop {
            self.incomplete.notified().await;
            self.complete(|listing| self.publisher.change(listing.set)).await;
        }
    }

    /// Performs the lookups that are due, and those that their results make necessary. `publish` gets the last listing
    /// before any other loop runs, so that it replaces no newer one.
    async fn complete(&self, publish: impl FnOnce(Listing)) {
        let _held = self.looking_up.lock().await;
        let mut listing = self.listing(&self.catalog.view());
        for _ in 0..MOST_ROUNDS {
            if listing.due.is_empty() {
                break;
            }
            join_all(read::batches(&listing.due).map(|batch| self.look_up(batch))).await;
            listing = self.listing(&self.catalog.view());
        }
        publish(listing);
    }

    async fn look_up(&self, batch: &[Lookup]) {
        let (began, name) = (self.shared.now(), batch[0].cluster().cloned().unwrap_or_default());
        let reference = self.shared.lock().known.clusters.get(&name).map(|is| is.reference.clone());
        let attribute = &self.config.rules.host_attribute;
        let results =
            read::look_up(&self.aws, batch, &reference.unwrap_or(name.clone()), attribute).await;
        let known = &mut self.shared.lock().known;
        let found = match results {
            Ok(Results { found, tasks, services }) => {
                if let Some(cluster) = known.clusters.get_mut(&name) {
                    tasks.into_iter().for_each(|task| cluster.apply_description(task, began));
                    cluster.services.extend(services.into_iter().map(|is| (is.name.clone(), is)));
                }
                found.into_iter().map(Ok).collect()
            }
            Err(failure) => vec![Err(failure); batch.len()],
        };
        for (lookup, found) in batch.iter().zip(found) {
            known.lookups.record(lookup.clone(), found, began);
        }
    }

    fn listing(&self, view: &View) -> Listing {
        let is_local =
            |id: &str| view.cloud_map(Tenant::DEFAULT).is_ok_and(|all| all.service(id).is_some());
        let mut state = self.shared.lock();
        let mut listing = state.known.listing(&is_local);
        listing
            .set
            .complaints
            .extend(state.queue_failure.iter().chain(&state.secret_failure).cloned());
        listing
    }
}
