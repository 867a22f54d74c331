//! Notices the machines that keep being refused, for a wrong key, name or cluster.
//!
//! Such a machine is no member, so it cannot report that itself. A single refusal is no fault, because whoever ran
//! `rutter join` has seen the error.

use crate::notice::{Notice, NoticeKind};
use algorithms::sync::lock;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// The most machines that are remembered. Further ones are only logged.
const MAX_MACHINES: usize = 16;

/// For how long the attempts must go on.
const DELAY: Duration = Duration::from_secs(10);

/// After this pause a machine is forgotten. By default, a node tries to join at least every 30 s.
const LONGEST_PAUSE: Duration = Duration::from_secs(65);

/// A shorter pause never counts as the end of the attempts.
const SHORTEST_PAUSE: Duration = Duration::from_secs(5);

/// The attempts by IP address, because the port differs for each connection.
#[derive(Debug, Default)]
pub(super) struct Refusals(Mutex<BTreeMap<IpAddr, Attempts>>);

#[derive(Debug)]
struct Attempts {
    notice: Notice,
    first: Instant,
    last: Instant,
    longest_gap: Duration,
}

impl Refusals {
    pub(super) fn add(&self, address: SocketAddr, reason: impl Display, now: Instant) {
        let mut all = lock(&self.0);
        all.retain(|_, attempts| now - attempts.last < LONGEST_PAUSE);

        if let Some(attempts) = all.get_mut(&address.ip()) {
            attempts.longest_gap = attempts.longest_gap.max(now - attempts.last);
            attempts.last = now;
        } else if all.len() < MAX_MACHINES {
            let kind = NoticeKind::Refused(reason.to_string());
            let notice = Notice { kind, node: String::new(), address };
            let attempts = Attempts { notice, first: now, last: now, longest_gap: Duration::ZERO };
            all.insert(address.ip(), attempts);
        }
    }

    /// Forgets a machine that has joined.
    pub(super) fn end(&self, address: SocketAddr) {
        lock(&self.0).remove(&address.ip());
    }

    pub(super) fn lasting(&self, now: Instant) -> Vec<Notice> {
        let all = lock(&self.0);
        all.values().filter(|it| it.are_lasting(now)).map(|it| it.notice.clone()).collect()
    }
}

impl Attempts {
    fn are_lasting(&self, now: Instant) -> bool {
        // The back-off of a joining node doubles, so a pause of three gaps means that it has stopped.
        let pause = (self.longest_gap * 3).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
        self.last - self.first >= DELAY && now - self.last < pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(attempts_at: &[u64], asked_at: u64, expected: usize) {
        let start = Instant::now();
        let refusals = Refusals::default();

        for (port, second) in (1..).zip(attempts_at) {
            let now = start + Duration::from_secs(*second);
            refusals.add(([127, 0, 0, 1], port).into(), "wrong key", now);
        }

        assert_eq!(refusals.lasting(start + Duration::from_secs(asked_at)).len(), expected);
    }

    #[test]
    fn a_machine_is_noticed_while_it_keeps_trying() {
        check(&[0, 1, 2], 3, 0);
        check(&[0, 100], 101, 0);
        check(&[0, 4, 8, 12], 23, 1);
        check(&[0, 4, 8, 12], 24, 0);
        check(&[0, 30], 94, 1);
        check(&[0, 30], 95, 0);
    }
}
