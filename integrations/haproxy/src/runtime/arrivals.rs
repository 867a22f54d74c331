//! New servers, which get no traffic until they accept a connection.
//!
//! HAProxy assumes that a server is up until its first check, which runs only after a whole interval. So a server that is
//! still starting would get requests that fail.

use super::plan::Arrival;
use algorithms::Backoff;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

/// How long a server may take to accept a connection, as in HAProxy.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);

/// The time between two attempts: first, longest.
const DELAYS: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// The most connections that are attempted at once.
const MAX_CONNECTING: usize = 256;

/// After this a server that does not accept connections is reported, and no longer counts as being applied.
const OVERDUE: Duration = Duration::from_secs(5);

/// The servers that are to be put into use.
#[derive(Debug, Default)]
pub struct Arrivals {
    waiting: BTreeMap<Arrival, Attempts>,
    connecting: JoinSet<(Arrival, Result<(), String>)>,
}

#[derive(Debug)]
struct Attempts {
    since: Instant,
    state: State,
    delay: Backoff,
    error: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Due(Instant),
    Connecting,
    Accepted,
}

impl Arrivals {
    /// Waits for these servers instead of others. With `only`, others in other backends stay.
    pub fn expect(&mut self, arrivals: Vec<Arrival>, only: Option<&BTreeSet<String>>) {
        let now = Instant::now();
        let desired: BTreeSet<Arrival> = arrivals.into_iter().collect();
        self.waiting.retain(|arrival, _| {
            desired.contains(arrival) || only.is_some_and(|only| !only.contains(&arrival.backend))
        });
        for arrival in desired {
            self.waiting.entry(arrival).or_insert_with(|| Attempts {
                since: now,
                state: State::Due(now),
                delay: DELAYS,
                error: String::new(),
            });
        }
        self.begin(now);
    }

    /// Begins the attempts that are due.
    fn begin(&mut self, now: Instant) {
        for (arrival, attempts) in &mut self.waiting {
            let is_due = matches!(attempts.state, State::Due(due) if due <= now);
            if is_due && self.connecting.len() < MAX_CONNECTING {
                attempts.state = State::Connecting;
                let arrival = arrival.clone();
                self.connecting.spawn(async move {
                    let result =
                        match timeout(CONNECT_LIMIT, TcpStream::connect(arrival.address)).await {
                            Ok(Ok(_)) => Ok(()),
                            Ok(Err(error)) => Err(error.to_string()),
                            Err(_) => Err("no response".to_owned()),
                        };
                    (arrival, result)
                });
            }
        }
    }

    fn ended(&mut self, arrival: &Arrival, result: Result<(), String>) {
        let Some(attempts) = self.waiting.get_mut(arrival) else { return };
        match result {
            Ok(()) => attempts.state = State::Accepted,
            Err(error) => {
                attempts.state = State::Due(Instant::now() + attempts.delay.step());
                attempts.error = error;
            }
        }
    }

    /// Waits until an attempt of each server has ended, at most for this long, and returns those that accept connections.
    pub async fn accepted(&mut self, limit: Duration) -> Vec<Arrival> {
        let until = Instant::now() + limit;
        while self.waiting.values().any(|attempts| attempts.state == State::Connecting) {
            match timeout_at(until, self.connecting.join_next()).await {
                Ok(Some(Ok((arrival, result)))) => self.ended(&arrival, result),
                Ok(Some(Err(_))) => {}
                Ok(None) | Err(_) => break,
            }
        }
        let accepted = self.waiting.extract_if(.., |_, attempts| attempts.state == State::Accepted);
        accepted.map(|(arrival, _)| arrival).collect()
    }

    /// Resolves when a server accepts a connection. Can be dropped at any time.
    pub async fn changed(&mut self) {
        loop {
            if self.waiting.values().any(|attempts| attempts.state == State::Accepted) {
                return;
            }
            self.begin(Instant::now());
            let due = self.waiting.values().filter_map(|attempts| match attempts.state {
                State::Due(due) => Some(due),
                _ => None,
            });
            let next = if self.connecting.len() < MAX_CONNECTING { due.min() } else { None };
            tokio::select! {
                Some(ended) = self.connecting.join_next() => {
                    if let Ok((arrival, result)) = ended {
                        self.ended(&arrival, result);
                    }
                }
                () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {}
                else => std::future::pending().await,
            }
        }
    }

    /// The backends of the servers that are waited for.
    pub fn backends(&self) -> impl Iterator<Item = &str> {
        self.waiting.keys().map(|arrival| arrival.backend.as_str())
    }

    /// Whether servers are waited for that may accept a connection soon.
    pub fn are_expected(&self) -> bool {
        self.waiting.values().any(|attempts| attempts.since.elapsed() < OVERDUE)
    }

    /// When the next server becomes overdue.
    pub fn next_overdue(&self) -> Option<Instant> {
        let times = self.waiting.values().map(|attempts| attempts.since + OVERDUE);

        times.filter(|time| *time > Instant::now()).min()
    }

    /// The servers that have not accepted a connection for a long time, with the error.
    pub fn overdue(&self) -> impl Iterator<Item = (&Arrival, &str)> {
        let overdue = |(_, attempts): &(&Arrival, &Attempts)| attempts.since.elapsed() >= OVERDUE;
        self.waiting
            .iter()
            .filter(overdue)
            .map(|(arrival, attempts)| (arrival, attempts.error.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn a_server_arrives_when_it_accepts_a_connection() {
        let free = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = free.local_addr().unwrap();
        let arrival = Arrival { backend: "b".into(), server: "s".into(), address };
        let mut arrivals = Arrivals::default();
        drop(free);
        arrivals.expect(vec![arrival.clone()], None);
        assert_eq!(arrivals.accepted(Duration::from_secs(10)).await, []);
        assert!(arrivals.are_expected());
        let _listener = TcpListener::bind(address).await.unwrap();
        arrivals.changed().await;
        assert_eq!(arrivals.accepted(Duration::ZERO).await, [arrival]);
        assert!(!arrivals.are_expected());
    }

    #[tokio::test]
    async fn a_server_that_is_no_longer_desired_is_forgotten() {
        let address = "127.0.0.1:1".parse().unwrap();
        let arrival =
            |backend: &str| Arrival { backend: backend.into(), server: "s".into(), address };
        let mut arrivals = Arrivals::default();
        arrivals.expect(vec![arrival("a"), arrival("b")], None);
        arrivals.expect(Vec::new(), Some(&["a".to_owned()].into()));
        assert_eq!(arrivals.waiting.keys().cloned().collect::<Vec<_>>(), [arrival("b")]);
        arrivals.expect(Vec::new(), None);
        assert!(!arrivals.are_expected());
    }
}
