//! Counts a server's connections and rejections. Reading the counters does not slow down the server.

use crate::connections::ConnectionLimit;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The counters of a server. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Traffic(Arc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    open: AtomicU64,
    accepted: AtomicU64,
    refused: [AtomicU64; Limit::ALL.len()],
    #[cfg(test)]
    engines: AtomicU64,
}

/// A limit at which a request or connection is rejected or ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    /// The number of connections of one client.
    ConnectionsOfClient,
    /// The number of connections in total.
    Connections,
    /// A connection could not be accepted, most likely because there was no free file descriptor.
    Descriptors,
    /// The size of a request's head.
    Head,
    /// The time for a head to arrive, or for a connection to be idle.
    HeadTime,
    /// The size of one body.
    Body,
    /// The time for a body to arrive.
    BodyTime,
    /// The total size of bodies.
    Bodies,
    /// The total size of responses.
    Answers,
    /// The time for a client to read a response.
    WriteTime,
}

impl Limit {
    /// All values, in order.
    pub const ALL: [Limit; 10] = [
        Limit::ConnectionsOfClient,
        Limit::Connections,
        Limit::Descriptors,
        Limit::Head,
        Limit::HeadTime,
        Limit::Body,
        Limit::BodyTime,
        Limit::Bodies,
        Limit::Answers,
        Limit::WriteTime,
    ];

    /// Its name in metrics and in the manual.
    pub fn name(self) -> &'static str {
        match self {
            Limit::ConnectionsOfClient => "connections_of_client",
            Limit::Connections => "connections",
            Limit::Descriptors => "descriptors",
            Limit::Head => "head",
            Limit::HeadTime => "head_time",
            Limit::Body => "body",
            Limit::BodyTime => "body_time",
            Limit::Bodies => "bodies",
            Limit::Answers => "answers",
            Limit::WriteTime => "write_time",
        }
    }
}

impl From<ConnectionLimit> for Limit {
    fn from(limit: ConnectionLimit) -> Limit {
        match limit {
            ConnectionLimit::Client => Limit::ConnectionsOfClient,
            ConnectionLimit::All => Limit::Connections,
        }
    }
}

impl Traffic {
    /// The number of open connections.
    pub fn open(&self) -> u64 {
        self.0.open.load(Ordering::Relaxed)
    }

    /// The number of connections served since the start.
    pub fn accepted(&self) -> u64 {
        self.0.accepted.load(Ordering::Relaxed)
    }

    /// How often this limit was reached since the start.
    pub fn refused(&self, limit: Limit) -> u64 {
        self.0.refused[limit as usize].load(Ordering::Relaxed)
    }

    pub(super) fn refuse(&self, limit: Limit) {
        self.0.refused[limit as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// The number of HTTP engines that were started.
    #[cfg(test)]
    pub(super) fn engines(&self) -> u64 {
        self.0.engines.load(Ordering::Relaxed)
    }

    #[cfg(test)]
    pub(super) fn start_engine(&self) {
        self.0.engines.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn count_open(&self) -> OpenConnection {
        self.0.open.fetch_add(1, Ordering::Relaxed);
        self.0.accepted.fetch_add(1, Ordering::Relaxed);
        OpenConnection(Arc::clone(&self.0))
    }
}

/// Counts a connection as open until it is dropped.
pub(super) struct OpenConnection(Arc<Counts>);

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_limit_has_a_counter_of_its_own() {
        let traffic = Traffic::default();
        for (n, limit) in Limit::ALL.into_iter().enumerate() {
            assert_eq!(limit as usize, n, "{}", limit.name());
            traffic.refuse(limit);
            assert_eq!(
                Limit::ALL.iter().map(|limit| traffic.refused(*limit)).sum::<u64>(),
                1 + n as u64
            );
        }
    }
}
