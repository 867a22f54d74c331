//! The channel from a source to the loop that follows it: the latest set, and how old each of its parts is.

use super::{Finding, Inbox, PartReport, Set};
use model::{Check, DefinedApp, Instance, Row, Text};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long after its interval a read may end.
const READ_TIME: Duration = Duration::from_secs(3);

/// The state of a source's publications.
#[derive(Debug, Clone, Default)]
pub struct Published {
    /// The latest set.
    pub set: Option<Arc<Set>>,
    /// How many times a set was read, including unchanged ones.
    pub reads: u64,
    /// When the latest set was read.
    pub read_at: Option<Instant>,
    /// Why the last attempt to read failed; `None` if it succeeded.
    pub failure: Option<Finding>,
    /// Where the source receives events, while it runs here.
    pub inbox: Option<Arc<dyn Inbox>>,
    /// When each part of the set was read.
    parts_read_at: BTreeMap<Text, Option<Instant>>,
    interval: Option<Duration>,
    earlier: Earlier,
    is_trial: bool,
    /// How many times it was reset.
    run: u64,
}

/// The rows that the catalog had of a source when it started. The source continues from them, so that a restart or a
/// takeover changes no answer.
#[derive(Debug, Clone, Default)]
pub struct Earlier {
    /// Its instances.
    pub instances: Vec<Arc<Row<Instance>>>,
    /// The checks that it has written for them.
    pub checks: Vec<Arc<Row<Check>>>,
    /// Its apps.
    pub apps: Vec<Arc<Row<DefinedApp>>>,
}

/// The sending end, with which a source publishes.
#[derive(Debug, Clone)]
pub struct Publisher {
    sender: watch::Sender<Published>,
    /// The only run in which it may publish; `None` for any run.
    run: Option<u64>,
}

/// Creates the channel between a source and the loop that follows it.
pub fn publishing() -> (Publisher, watch::Receiver<Published>) {
    let (sender, receiver) = watch::channel(Published::default());
    (Publisher { sender, run: None }, receiver)
}

impl Published {
    /// The state of each part.
    pub fn parts(&self) -> Vec<PartReport> {
        let parts = self.set.iter().flat_map(|set| &set.parts);
        let reports = parts.map(|(name, part)| {
            let at = self.parts_read_at.get(name).copied().flatten();
            PartReport {
                name: name.clone(),
                age: at.map(|at| at.elapsed()),
                error: part.error.clone(),
                is_stale: self.is_overdue(at),
                is_complete: part.unread.is_none(),
            }
        });
        reports.collect()
    }

    /// Whether the read after the one at this time should have ended.
    pub fn is_overdue(&self, read_at: Option<Instant>) -> bool {
        read_at.zip(self.interval).is_some_and(|(at, interval)| at.elapsed() > interval + READ_TIME)
    }

    /// Why the source is not current: its last read has failed, or the next one is overdue.
    pub fn failure_or_delay(&self) -> Option<Finding> {
        let delay = || {
            let detail =
                "no read has ended within the interval; the last known instances are served";
            Finding::failure("read is overdue", detail.to_owned())
        };

        self.failure.clone().or_else(|| self.is_overdue(self.read_at).then(delay))
    }

    /// The time of the last successful read, of the whole source or of any of its parts.
    pub fn newest_read(&self) -> Option<Instant> {
        self.parts_read_at.values().copied().fold(self.read_at, Option::max)
    }

    /// A part that has begun to fail was last read with the whole source.
    fn replace(&mut self, set: Set) {
        self.parts_read_at.retain(|name, _| set.parts.contains_key(name));
        for (name, part) in &set.parts {
            let read_at = if part.unread.is_none() { self.read_at } else { None };
            self.parts_read_at.entry(name.clone()).or_insert(read_at);
        }
        self.set = Some(Arc::new(set));
    }

    fn count_read(&mut self) {
        self.reads += 1;
        self.read_at = Some(Instant::now());
        self.failure = None;
    }
}

impl Publisher {
    /// A publisher that has no effect after the next [`Publisher::reset`].
    ///
    /// An aborted task may still be running on another thread, and what it publishes would never be withdrawn.
    pub fn until_reset(&self) -> Publisher {
        Publisher { sender: self.sender.clone(), run: Some(self.sender.borrow().run) }
    }

    /// Whether this publisher's run of the source has not been stopped.
    fn is_current(&self, published: &Published) -> bool {
        self.run.is_none_or(|run| run == published.run)
    }

    fn modify(&self, change: impl FnOnce(&mut Published)) {
        self.sender.send_if_modified(|published| {
            if !self.is_current(published) {
                return false;
            }

            change(published);
            true
        });
    }

    /// Publishes the set that was read. An unchanged set must be published, too: it confirms the last one.
    pub fn publish(&self, set: Set) {
        self.modify(|published| {
            published.replace(set);
            published.count_read();
        });
    }

    /// Publishes a set of which these parts were read, each at its time. The source is as old as the oldest of them.
    pub fn publish_parts(
        &self,
        set: Set,
        read_at: BTreeMap<Text, Option<Instant>>,
        failure: Option<Finding>,
    ) {
        self.modify(|published| {
            let is_read = |(name, at): (&Text, &Option<Instant>)| {
                *at > published.parts_read_at.get(name).copied().flatten()
            };
            published.reads += u64::from(read_at.iter().any(is_read));
            published.read_at = read_at.values().flatten().min().copied();
            published.parts_read_at = read_at;
            published.failure = failure;
            published.replace(set);
        });
    }

    /// Publishes a set after a change that was reported rather than read. It does not confirm that missing instances are
    /// gone.
    pub fn change(&self, set: Set) {
        self.modify(|published| published.replace(set));
    }

    /// Reports that everything was read again and that the last set has not changed.
    pub fn confirm(&self) {
        self.modify(Published::count_read);
    }

    /// Reports that reading failed; the last set remains valid.
    pub fn fail(&self, failure: Finding) {
        self.modify(|published| published.failure = Some(failure));
    }

    /// States the time from one read to the next, after which the source is no longer current.
    pub fn reads_every(&self, interval: Duration) {
        self.sender.send_if_modified(|published| {
            if self.is_current(published) {
                published.interval = Some(interval);
            }
            false
        });
    }

    /// Makes the HTTP API pass the events for this source to an inbox.
    pub fn accept_events(&self, inbox: Arc<dyn Inbox>) {
        self.modify(|published| published.inbox = Some(inbox));
    }

    /// Forgets everything that was published. `earlier` are the source's rows in the catalog, if it starts now.
    pub fn reset(&self, earlier: Earlier) {
        self.modify(|published| {
            *published = Published { earlier, run: published.run + 1, ..Published::default() }
        });
    }

    /// Takes the rows that the catalog had when the source started.
    pub fn take_earlier(&self) -> Earlier {
        let mut earlier = Earlier::default();
        self.modify(|published| earlier = std::mem::take(&mut published.earlier));
        earlier
    }

    /// Marks the run that publishes here as a trial.
    pub fn begin_trial(&self) {
        self.modify(|published| published.is_trial = true);
    }

    /// Whether the source only runs to show that it can be read from this node. Another node has its lease, so the source
    /// must not consume anything, such as the messages of a queue.
    pub fn is_trial(&self) -> bool {
        self.sender.borrow().is_trial
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_that_was_stopped_publishes_nothing() {
        let (publisher, published) = publishing();
        let stopped = publisher.until_reset();
        stopped.publish(Set::default());
        assert_eq!(published.borrow().reads, 1);

        publisher.reset(Earlier::default());
        stopped.publish(Set::default());
        assert_eq!(published.borrow().reads, 0);

        publisher.until_reset().publish(Set::default());
        assert_eq!(published.borrow().reads, 1);
    }
}
