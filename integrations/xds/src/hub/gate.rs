//! Decides when a node without a leader sends its clients elsewhere: pure.
//!
//! A client moves to the next address of its list only if it cannot connect. So the node closes all connections, and then
//! refuses the first attempts of these clients. A client that has no other address returns, and gets the last known endpoints,
//! unless the operator has set `max_stale`.

use algorithms::Backoff;
use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::Instant;

/// How long a node may be without a leader if `max_stale` is not set. That is several times as long as an election.
const DEFAULT_MAX_STALE: Duration = Duration::from_secs(10);

/// A shorter `max_stale` is raised to this value, so that an election closes no connections.
const LEAST_MAX_STALE: Duration = Duration::from_secs(3);

/// How long a client is refused, from its first attempt on.
const REFUSAL_TIME: Duration = Duration::from_millis(500);

/// The pauses until the clients that have returned are sent away again. Another node may have a leader by then.
const PAUSES: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(20));

/// How current a node's catalog is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Freshness {
    Current,
    /// The catalog may still be served, but clients should try another node first.
    Stale,
    /// The operator does not allow serving it.
    TooStale,
}

/// Which clients may connect.
#[derive(Default)]
pub(super) enum Gate {
    #[default]
    Open,
    /// Clients that were sent away are refused briefly, so that they try their next address.
    Redirecting(Redirection),
    Closed,
}

pub(super) struct Redirection {
    /// The clients that were sent away, each with the time of its first attempt since then.
    dismissed: HashMap<IpAddr, Option<Instant>>,
    /// When the connected clients are sent away again.
    repeat_at: Instant,
    pauses: Backoff,
}

impl Freshness {
    /// `age` is the time since the last contact with a leader.
    pub fn of(age: Duration, max_stale: Option<Duration>) -> Freshness {
        match max_stale {
            Some(limit) if age > limit.max(LEAST_MAX_STALE) => Freshness::TooStale,
            None if age > DEFAULT_MAX_STALE => Freshness::Stale,
            _ => Freshness::Current,
        }
    }
}

impl Gate {
    /// Returns whether all connections must be closed now. `clients` returns their addresses.
    pub fn update(
        &mut self,
        freshness: Freshness,
        clients: impl FnOnce() -> Vec<IpAddr>,
        now: Instant,
    ) -> bool {
        let mut pauses = match (freshness, &*self) {
            (Freshness::Current, _) => {
                *self = Gate::Open;
                return false;
            }
            (Freshness::TooStale, _) => {
                let was_closed = matches!(self, Gate::Closed);
                *self = Gate::Closed;
                return !was_closed;
            }
            (Freshness::Stale, Gate::Redirecting(it)) if now < it.repeat_at => return false,
            (Freshness::Stale, Gate::Redirecting(it)) => it.pauses,
            (Freshness::Stale, Gate::Open | Gate::Closed) => PAUSES,
        };

        let dismissed = clients().into_iter().map(|client| (client, None)).collect();
        let repeat_at = now + pauses.step();
        *self = Gate::Redirecting(Redirection { dismissed, repeat_at, pauses });
        true
    }

    /// Whether a client may connect. The first attempt of a dismissed client starts its [`REFUSAL_TIME`].
    pub fn admits(&mut self, client: IpAddr, now: Instant) -> bool {
        match self {
            Gate::Open => true,
            Gate::Closed => false,
            Gate::Redirecting(redirection) => match redirection.dismissed.get_mut(&client) {
                Some(first_attempt) => now >= *first_attempt.get_or_insert(now) + REFUSAL_TIME,
                None => true,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONNECTED: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
    const NEW: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

    fn seconds(number: u64) -> Duration {
        Duration::from_secs(number)
    }

    #[test]
    fn a_client_is_refused_once_and_served_if_it_returns() {
        let start = Instant::now();
        let mut gate = Gate::default();
        let update = |gate: &mut Gate, age| {
            gate.update(Freshness::of(seconds(age), None), || vec![CONNECTED], start + seconds(age))
        };

        assert!(!update(&mut gate, 10));
        assert!(update(&mut gate, 11));
        assert!(gate.admits(NEW, start + seconds(11)));
        assert!(!gate.admits(CONNECTED, start + seconds(13)));
        assert!(gate.admits(CONNECTED, start + seconds(14)));

        assert!(!update(&mut gate, 15));
        assert!(update(&mut gate, 16));
        assert!(!update(&mut gate, 0));
        assert!(gate.admits(CONNECTED, start + seconds(16)));
    }

    #[test]
    fn beyond_max_stale_nobody_is_admitted() {
        let now = Instant::now();
        let mut gate = Gate::default();
        let mut update =
            |age| gate.update(Freshness::of(seconds(age), Some(Duration::ZERO)), Vec::new, now);

        assert_eq!([2, 4, 5].map(&mut update), [false, true, false]);
        assert!(!gate.admits(NEW, now + seconds(60)));
    }
}
