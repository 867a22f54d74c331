//! Servers that are out of use, until HAProxy can delete them.
//!
//! HAProxy before 2.6.16, 2.7.11 and 2.8.4 crashes if a server is deleted while a request that has no connection to it, in
//! its pause before a retry, still belongs to it (haproxy#2298, #2323, #2378). So a server is deleted only after it has
//! been out of use for longer than any request can wait without a connection.

use super::command::Command;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// How long a server is out of use before it is deleted: longer than the queue, all retries and a response together.
const QUIET: Duration = Duration::from_secs(120);

/// The time between two attempts to delete a server that still has connections.
const RETRY: Duration = Duration::from_secs(10);

/// The most servers that wait; more are deleted by a reload.
pub const MAX_WAITING: usize = 5_000;

/// The servers that wait for their deletion.
#[derive(Debug)]
pub struct Removals {
    /// How long connections may live on.
    drain_timeout: Duration,
    waiting: BTreeMap<Command, Removal>,
}

#[derive(Debug)]
struct Removal {
    /// When its connections are closed; `None` if that is done.
    cut: Option<Instant>,
    next: Instant,
}

impl Removals {
    /// Connections are closed after `drain_timeout`.
    pub fn new(drain_timeout: Duration) -> Removals {
        Removals { drain_timeout, waiting: BTreeMap::new() }
    }

    /// What to execute now instead of a deletion, if anything.
    pub fn due(&mut self, delete: Command, now: Instant) -> Option<Command> {
        let Command::Delete { backend, server } = &delete else { return Some(delete) };
        let drain_timeout = self.drain_timeout;
        let removal = self.waiting.entry(delete.clone()).or_insert_with(|| Removal {
            cut: Some(now + drain_timeout.max(QUIET)),
            next: now + QUIET,
        });
        if removal.next > now {
            return None;
        }
        if removal.cut.is_some_and(|cut| cut <= now) {
            removal.cut = None;
            removal.next = now + QUIET;
            return Some(Command::Cut { backend: backend.clone(), server: server.clone() });
        }
        removal.next = now + RETRY;
        Some(delete)
    }

    /// Forgets the servers that are deleted or in use again: those that are not among the planned deletions. Only looks at
    /// the backends that were planned.
    pub fn retain(&mut self, planned: &[Command], only: Option<&BTreeSet<String>>) {
        let planned: BTreeSet<&Command> = planned.iter().collect();
        self.waiting.retain(|delete, _| {
            let is_other = |only: &BTreeSet<String>| {
                delete.backend().is_none_or(|backend| !only.contains(backend))
            };
            planned.contains(delete) || only.is_some_and(is_other)
        });
    }

    /// The backends with a server whose next attempt is due.
    pub fn due_backends(&self, now: Instant) -> impl Iterator<Item = &str> {
        let due = self.waiting.iter().filter(move |(_, removal)| removal.next <= now);
        due.filter_map(|(delete, _)| delete.backend())
    }

    /// How many servers wait.
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// When the next attempt is due.
    pub fn next(&self) -> Option<Instant> {
        self.waiting.values().map(|removal| removal.next).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_server_is_deleted_when_nothing_can_belong_to_it() {
        let backend = "b".to_owned();
        let server = "s".to_owned();
        let cut = Command::Cut { backend: backend.clone(), server: server.clone() };
        let delete = Command::Delete { backend, server };
        let mut removals = Removals::new(Duration::from_secs(125));
        let begin = Instant::now();
        let mut check = |after: u64, expected: Option<&Command>| {
            let now = begin + Duration::from_secs(after);
            assert_eq!(removals.due(delete.clone(), now).as_ref(), expected, "{after}");
        };
        check(0, None);
        check(119, None);
        check(120, Some(&delete));
        // It still has connections.
        check(121, None);
        check(130, Some(&cut));
        check(131, None);
        check(250, Some(&delete));
        removals.retain(&[], Some(&["other".to_owned()].into()));
        assert_eq!(removals.len(), 1);
        removals.retain(&[], None);
        assert_eq!((removals.len(), removals.next()), (0, None));
    }
}
