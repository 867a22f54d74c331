//! Anti-entropy: updates the catalog to match the registrations on this node.
//!
//! A local change is sent immediately and alone. All registrations are compared periodically; only
//! that reverts changes that others made in the catalog (recorded Consul behaviour). The agent
//! changes only rows that it owns or that have no reconciler (decision 0000). Consul differs here: it
//! removes all rows of the node that its agent does not know.

mod findings;
mod pass;
mod plan;
mod tokens;

pub use pass::{PassFailure, Report, run};
pub use plan::{CatalogTags, Scope, is_still_registered};

use crate::local::Touched;
use crate::time::Moment;
use algorithms::backoff::{Backoff, Jitter};
use model::{Author, Folded, Origin};
use rutter_core::Surroundings;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The delay after a failed pass; doubled after each further failure, up to [`MAX_RETRY`].
const FIRST_RETRY: Duration = Duration::from_millis(100);
/// The longest delay after a failed pass.
pub const MAX_RETRY: Duration = Duration::from_secs(15);

/// The longest delay of a new change after failed passes, and of any pass while there is no leader.
const FRESH_RETRY: Duration = Duration::from_secs(1);

/// Up to this many members, all registrations are compared at the configured interval.
const SMALL_CLUSTER: usize = 128;

/// Schedules passes. Only one runs at a time; changes during a pass are in the next one.
#[derive(Debug)]
pub struct Syncer {
    pending: Scope,
    author: Authors,
    /// Number of local changes.
    changes: u64,
    full_due: Moment,
    retry_at: Option<Moment>,
    failures: u32,
    /// Number of consecutive passes that found the same rows owned by another reconciler.
    contested: u32,
    running: Option<Running>,
    delayed: DelayedOutputs,
    interval: Duration,
    surroundings: Surroundings,
    /// Whether the running pass may be older than the node's registration.
    is_outdated: bool,
}

#[derive(Debug)]
struct Running {
    scope: Scope,
    up_to: u64,
}

/// A pass to run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pass {
    /// The registrations to compare.
    pub scope: Scope,
    /// The author of the changes, if there is only one.
    pub author: Option<Author>,
}

/// The authors of the pending changes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
enum Authors {
    #[default]
    None,
    One(Author),
    Several,
}

impl Syncer {
    /// Compares everything immediately, and then about every `interval`.
    pub fn new(now: Moment, interval: Duration) -> Syncer {
        Syncer {
            pending: Scope::default(),
            author: Authors::None,
            changes: 0,
            full_due: now,
            retry_at: None,
            failures: 0,
            contested: 0,
            running: None,
            delayed: DelayedOutputs::default(),
            interval,
            surroundings: Surroundings::default(),
            is_outdated: false,
        }
    }

    /// Takes note of the cluster. If the catalog may have other rows of this node now, or the leader waits until this
    /// agent has corrected them, everything is compared immediately.
    pub fn surrounded(&mut self, new: Surroundings, now: Moment) {
        let old = std::mem::replace(&mut self.surroundings, new);

        let is_registered_anew = new.registered.is_some() && new.registered != old.registered;
        let has_failed = new.failed_at.is_some() && new.failed_at != old.failed_at;
        if is_registered_anew || has_failed || new.histories != old.histories {
            self.compare_now(now);
        }
    }

    /// Compares everything immediately, and again if a pass is running.
    pub fn compare_now(&mut self, now: Moment) {
        self.full_due = now;
        self.retry_at = None;
        self.is_outdated = self.running.is_some();
    }

    /// The interval grows by its configured length each time the cluster doubles.
    ///
    /// Source: Consul, "Anti-entropy", periodic synchronisation.
    fn scaled_interval(&self) -> Duration {
        let parts = self.surroundings.members.div_ceil(SMALL_CLUSTER).max(1);
        self.interval * (parts.next_power_of_two().ilog2() + 1)
    }

    /// Schedules changed registrations and returns the number of the change.
    pub fn changed(&mut self, touched: &Touched, author: Option<&Author>, now: Moment) -> u64 {
        self.retry_at = self.retry_at.map(|retry| retry.min(now + FRESH_RETRY));
        for id in &touched.checks {
            self.delayed.forget(id);
        }
        self.pending.instances.extend(touched.instances.iter().cloned());
        self.pending.checks.extend(touched.checks.iter().cloned());
        self.author.add(author);
        self.changes += 1;
        self.changes
    }

    /// Schedules a check of which only the output changed, after `delay`.
    pub fn output_changed(&mut self, check: &Folded, now: Moment, delay: Duration) {
        self.delayed.note(check, now + delay);
    }

    /// When [`Syncer::begin`] must be called; `None` while a pass runs.
    pub fn next_due(&self) -> Option<Moment> {
        if self.running.is_some() {
            return None;
        }
        let desired = if self.pending.is_empty() {
            self.delayed.next().map_or(self.full_due, |due| due.min(self.full_due))
        } else {
            Moment::default()
        };
        Some(self.retry_at.map_or(desired, |retry| retry.max(desired)))
    }

    /// Starts the next pass, if it is due.
    pub fn begin(&mut self, now: Moment) -> Option<Pass> {
        if self.next_due().is_none_or(|due| due > now) {
            return None;
        }
        self.pending.checks.extend(self.delayed.take_due(now));
        let mut scope = std::mem::take(&mut self.pending);
        scope.everything = self.full_due <= now;
        if scope.everything {
            scope.delayed_outputs = self.delayed.by_check.keys().cloned().collect();
        }

        self.running = Some(Running { scope: scope.clone(), up_to: self.changes });
        let author = match std::mem::take(&mut self.author) {
            Authors::One(author) => Some(Author { origin: Origin::Agent, ..author }),
            Authors::None | Authors::Several => None,
        };
        Some(Pass { scope, author })
    }

    /// Ends a successful pass. Returns the number of the last change in it.
    pub fn succeeded(&mut self, now: Moment, jitter: &mut Jitter) -> u64 {
        self.failures = 0;
        self.retry_at = None;
        let Some(running) = self.running.take() else { return 0 };
        if !std::mem::take(&mut self.is_outdated) && running.scope.everything {
            self.full_due = now + self.scaled_interval() + jitter.below(self.scaled_interval());
        }
        running.up_to
    }

    /// Compares everything again soon, because a row was rejected. Changes are still sent
    /// meanwhile.
    pub fn compare_soon(&mut self, now: Moment) {
        self.full_due = self.full_due.min(now + MAX_RETRY);
    }

    /// Compares everything again soon, because another reconciler owns rows that are registered
    /// here and may be about to release them. The delay grows while the rows stay the same.
    pub fn retry_conflicts(&mut self, is_new: bool, now: Moment) {
        self.contested = if is_new { 0 } else { (self.contested + 1).min(16) };
        self.full_due = self.full_due.min(now + FIRST_RETRY.saturating_mul(1 << self.contested));
    }

    /// Ends a failed pass. Its registrations are in the next one, after a delay of at most `longest`.
    pub fn failed(&mut self, now: Moment, jitter: &mut Jitter, longest: Duration) {
        let wait = Backoff::new(FIRST_RETRY, longest).peek(self.failures);
        self.failures += 1;
        self.retry_at = Some(now + wait / 2 + jitter.below(wait / 2));
        if let Some(running) = self.running.take() {
            self.pending.instances.extend(running.scope.instances);
            self.pending.checks.extend(running.scope.checks);
            self.author = Authors::Several;
        }
    }
}

impl Authors {
    fn add(&mut self, author: Option<&Author>) {
        *self = match (std::mem::take(self), author) {
            (Authors::None, Some(author)) => Authors::One(author.clone()),
            (Authors::One(one), Some(author)) if one == *author => Authors::One(one),
            _ => Authors::Several,
        };
    }
}

/// Checks of which only the output changed, with the time when the catalog is updated.
#[derive(Debug, Default)]
struct DelayedOutputs {
    by_check: BTreeMap<Folded, Moment>,
    by_time: BTreeSet<(Moment, Folded)>,
}

impl DelayedOutputs {
    fn note(&mut self, check: &Folded, due: Moment) {
        if !self.by_check.contains_key(check) {
            self.by_check.insert(check.clone(), due);
            self.by_time.insert((due, check.clone()));
        }
    }

    fn forget(&mut self, check: &Folded) {
        if let Some(due) = self.by_check.remove(check) {
            self.by_time.remove(&(due, check.clone()));
        }
    }

    fn next(&self) -> Option<Moment> {
        self.by_time.first().map(|(due, _)| *due)
    }

    fn take_due(&mut self, now: Moment) -> Vec<Folded> {
        let mut due = Vec::new();
        while let Some((_, check)) = self.by_time.first().filter(|(at, _)| *at <= now).cloned() {
            self.forget(&check);
            due.push(check);
        }
        due
    }
}

#[cfg(test)]
mod tests;
