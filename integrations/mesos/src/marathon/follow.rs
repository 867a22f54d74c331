//! The loop of the source: it applies events and reads, and publishes what follows from them.
//!
//! A *read* is a request to Marathon's REST API. A *set* is the list of instances that the source publishes to the
//! catalog.

use super::api::Api;
use super::app::Apps;
use super::events::{self, Action};
use super::known::{Known, LANES, Scope};
use super::plan::Plan;
use super::read::{DEFAULT_FRAMEWORK, Found, read};
use super::stream::StreamUpdate;
use crate::lookups::Lookups;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use model::Text;
use rutter_core::{BoxFuture, Finding, Part, Publisher, Reporter, Unread};
use sources::deadline::Deadline;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

/// How many updates of the stream may wait to be applied. Beyond that the stream is no longer read, and Marathon drops
/// events, which the next full read makes up for.
const MAX_QUEUED_UPDATES: usize = 1024;

/// The pause after publishing, as a multiple of the time that publishing took. It batches a burst of events.
const PAUSE_FACTOR: u32 = 4;

/// How long the first set waits for the addresses of hosts that are known by name.
const FIRST_LOOKUPS_TIMEOUT: Duration = Duration::from_secs(3);

/// How soon an app is read again if its tasks wait for something that no event reports.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The most host names that are looked up at once.
const MAX_LOOKUPS: usize = 16;

/// A read that has ended.
struct FinishedRead {
    scope: Scope,
    began: Instant,
    result: Result<Found, Finding>,
}

/// The state of the loop.
struct Watcher {
    api: Arc<dyn Api>,
    publisher: Publisher,
    known: Known,
    plan: Plan,
    /// What was not read since the start. Nothing is published until the apps were read and the rest was tried.
    unread: BTreeSet<Scope>,
    /// Why the pods or the framework's name cannot be read, although the apps were read.
    failures: BTreeMap<Scope, Finding>,
    /// The time limit for the reads of each lane; see [`Scope::lane`].
    deadlines: [Deadline; LANES],
    /// Why the stream of events is closed.
    stream_error: Option<Finding>,
    /// What the operator should change in Marathon's configuration.
    advice: Reporter,
    lookups: Lookups,
    /// Whether there are changes that were not published.
    is_changed: bool,
    /// Whether all apps were read since the last set was published.
    has_full_read: bool,
    /// The earliest time at which changes from events are published.
    publish_at: Instant,
    /// Whether the first set was published.
    is_published: bool,
    began: Instant,
}

/// Follows Marathon until the future is dropped. Everything is read again at intervals of `resync`.
pub async fn follow(api: Arc<dyn Api>, resync: Duration, publisher: Publisher) {
    let (sender, mut updates) = mpsc::channel(MAX_QUEUED_UPDATES);
    let mut stream = api.follow(sender);
    let mut watcher = Watcher::new(Arc::clone(&api), resync, publisher);
    let mut readings = FuturesUnordered::new();
    let mut batch = Vec::new();

    loop {
        // Start all reads that are due. The plan then says when the next one will be.
        let idle_until = loop {
            match watcher.plan.next(Instant::now()) {
                Ok(scope) => readings.push(watcher.begin(scope)),
                Err(next) => break next,
            }
        };
        watcher.look_up();

        let publish_at = watcher.publish_at;
        tokio::select! {
            () = &mut stream => unreachable!("the stream is followed while updates are received"),
            _ = updates.recv_many(&mut batch, MAX_QUEUED_UPDATES) => {
                if batch.iter().any(|update| matches!(update, StreamUpdate::FailedOver)) {
                    // These reads wait for the server that has stopped responding.
                    readings.clear();
                    watcher.plan.is_busy = [false; LANES];
                }
                watcher.apply(batch.drain(..));
            }
            Some(reading) = readings.next() => watcher.finish(reading),
            Some((name, addresses)) = watcher.lookups.next() => {
                watcher.resolved(&name, addresses);
            }
            () = sleep_until(publish_at), if watcher.is_changed => watcher.publish(),
            () = sleep_until(idle_until) => {}
        }
    }
}

impl Watcher {
    fn new(api: Arc<dyn Api>, resync: Duration, publisher: Publisher) -> Watcher {
        let mut known = Known::default();
        known.set_framework(DEFAULT_FRAMEWORK);
        known.resume(publisher.take_earlier());
        publisher.reads_every(resync);

        Watcher {
            api,
            publisher,
            known,
            plan: Plan::new(resync, Instant::now()),
            unread: [Scope::Info, Scope::All, Scope::Pods].into(),
            stream_error: None,
            advice: Reporter::immediate(),
            lookups: Lookups::new(MAX_LOOKUPS),
            is_changed: false,
            has_full_read: false,
            failures: BTreeMap::new(),
            deadlines: std::array::from_fn(|_| Deadline::new(resync)),
            publish_at: Instant::now(),
            is_published: false,
            began: Instant::now(),
        }
    }

    /// Starts a read, which occupies its lane until [`Watcher::finish`] gets the result.
    fn begin(&mut self, scope: Scope) -> BoxFuture<'static, FinishedRead> {
        self.known.begin_read(&scope);
        self.plan.is_busy[scope.lane()] = true;

        let began = Instant::now();
        let deadline = self.deadlines[scope.lane()].clone();
        let result =
            read(Arc::clone(&self.api), scope.clone(), self.known.expected(&scope), deadline);
        Box::pin(async move { FinishedRead { scope, began, result: result.await } })
    }

    /// Applies the result of a read, and plans the reads that follow from it.
    fn finish(&mut self, FinishedRead { scope, began, result }: FinishedRead) {
        self.plan.is_busy[scope.lane()] = false;
        let now = Instant::now();

        let apps = match result {
            Ok(Found::Apps(apps)) => apps,
            Ok(Found::Framework { name, advice }) => {
                self.advice.set(advice);
                self.known.set_framework(&name);
                Apps::default()
            }
            Ok(Found::NoApp) => {
                // The id may be that of a pod.
                self.plan.schedule(Scope::Pods, now);
                Apps::default()
            }
            Err(diagnostic) => return self.on_failed_read(scope, diagnostic, now),
        };

        let ids: Vec<Text> = apps.apps.iter().map(|app| app.id.clone()).collect();
        let lost = self.known.replace(&scope, apps, now);
        self.plan.succeeded(&scope, began, now, lost);
        for awaited in self.known.awaited(ids.iter(), self.stream_error.is_none()) {
            self.plan.schedule(awaited, now + POLL_INTERVAL);
        }

        self.failures.remove(&scope);
        self.unread.remove(&scope);
        if scope != Scope::Info {
            self.hasten_first_reads(now);
        }
        self.is_changed = true;
        if scope == Scope::All {
            self.has_full_read = true;
            self.known.forget(self.began, now);
            self.known.forget_hosts();
            self.publish();
        }
    }

    /// Ends the back-off of the reads for which the first set waits, because Marathon responds again.
    fn hasten_first_reads(&mut self, now: Instant) {
        for scope in &self.unread {
            if !self.failures.contains_key(scope) && !self.plan.is_busy[scope.lane()] {
                self.plan.schedule(scope.clone(), now);
            }
        }
    }

    /// Plans a retry. Only a failed read of all apps makes the whole source fail.
    fn on_failed_read(&mut self, scope: Scope, diagnostic: Finding, now: Instant) {
        if scope == Scope::All {
            self.publisher.fail(diagnostic);
        } else if !scope.is_single() && !self.unread.contains(&Scope::All) {
            self.failures.insert(scope.clone(), diagnostic);
            self.is_changed = true;
        }
        self.plan.failed(scope, now);
    }

    /// Applies updates of the stream, and plans the reads that they call for.
    fn apply(&mut self, batch: impl Iterator<Item = StreamUpdate>) {
        let now = Instant::now();
        for update in batch {
            let reads = match update {
                StreamUpdate::Opened | StreamUpdate::FailedOver => {
                    self.known.begin_stream(now);
                    // Marathon does not replay the events that were missed.
                    self.stream_error = None;
                    vec![Scope::Info, Scope::All, Scope::Pods]
                }
                StreamUpdate::Stalled(failure) => {
                    self.publisher.fail(failure.clone());
                    self.stream_error = Some(failure);
                    vec![Scope::All]
                }
                StreamUpdate::Resumed => {
                    self.stream_error = None;
                    vec![Scope::All]
                }
                StreamUpdate::Closed(diagnostic) => {
                    self.stream_error = Some(diagnostic);
                    vec![Scope::All]
                }
                StreamUpdate::Event(event) => {
                    // An event that cannot be parsed may have been about anything.
                    let action = events::action(&event.kind, &event.data);
                    self.known.apply(action.unwrap_or(Action::ReadAll), now)
                }
            };
            for scope in reads {
                self.plan.schedule(scope, now);
            }
        }
        self.is_changed = true;
    }

    /// Publishes what is known. Only a full read confirms that instances are gone.
    fn publish(&mut self) {
        self.is_changed = false;
        let awaits_first_read = self.unread.iter().any(|scope| !self.failures.contains_key(scope));
        if awaits_first_read {
            return;
        }

        let began = Instant::now();
        let mut set = self.known.set();
        let lookups_deadline = self.began + FIRST_LOOKUPS_TIMEOUT;
        if !self.is_published && self.known.hosts.is_pending() && began < lookups_deadline {
            self.is_changed = true;
            self.publish_at = lookups_deadline;
            return;
        }

        set.notes.extend(self.stream_error.iter().chain(self.failures.values()).cloned());
        if let Some(failure) = self.failures.get(&Scope::Pods) {
            // If the pods were never read, their absence from the set must not remove their rows from the catalog.
            let unread = self
                .unread
                .contains(&Scope::Pods)
                .then(|| Unread::new([], |_, row| row.app().is_none()));
            set.parts.insert("pods".into(), Part { error: Some(failure.detail.clone()), unread });
        }

        if std::mem::take(&mut self.has_full_read) {
            self.publisher.publish(set);
        } else {
            self.publisher.change(set);
        }

        self.is_published = true;
        // The time counts from `began`, so it includes the publishing itself as well as the pause.
        self.publish_at = began + began.elapsed() * (PAUSE_FACTOR + 1);
    }

    /// Looks up the host names that are due.
    fn look_up(&mut self) {
        self.lookups.add(self.known.hosts.due(self.began.elapsed()));
    }

    /// Applies the result of a lookup. The first set may be waiting for it, and is then tried again at once.
    fn resolved(&mut self, name: &Text, found: Result<Vec<IpAddr>, String>) {
        if self.known.set_host(name, found, self.began.elapsed()) {
            self.is_changed = true;
            if !self.is_published {
                self.publish_at = Instant::now();
            }
        }
    }
}

#[cfg(test)]
mod tests;
