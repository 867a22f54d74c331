//! Limits the number of open connections, per client and in total.

use crate::counts::Counts;
use algorithms::sync::lock;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

/// Connections whose requests wait leave one in so many of all connections to the others, up to [`MAX_RESERVE`].
const RESERVED_SHARE: usize = 16;
const MAX_RESERVE: usize = 256;

/// Counts open connections and enforces the limits. Clones share the counts.
#[derive(Debug, Clone)]
pub struct Connections {
    per_client: usize,
    /// Takes the place of `per_client` for loopback, which all programs of a machine share.
    per_loopback: usize,
    all: usize,
    open: Arc<Mutex<Open>>,
}

/// The open connections of several ports, which count for the total limit of each. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Pool(Arc<Mutex<Open>>);

#[derive(Default)]
struct Open {
    /// The connections of each client, without those in `waiting_by_client`.
    by_client: Counts<IpAddr>,
    all: usize,
    /// The connections at which a request has waited. They count in `all` too.
    waiting_by_client: Counts<IpAddr>,
    waiting: usize,
    /// Why a port last turned a connection away, until that is reported.
    refusal: Option<ConnectionLimit>,
}

impl Pool {
    /// The limit at which any of the ports has turned a connection away since the previous call.
    pub fn take_refusal(&self) -> Option<ConnectionLimit> {
        lock(&self.0).refusal.take()
    }
}

/// The limit that was reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionLimit {
    /// The limit per client.
    Client,
    /// The total limit.
    All,
}

/// Permission for one connection; released when dropped.
#[derive(Debug)]
pub struct Permit {
    /// `None` if it counts only for the total.
    client: Option<IpAddr>,
    is_waiting: bool,
    leaves_room: bool,
    connections: Connections,
}

impl std::fmt::Debug for Open {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} connections", self.all)
    }
}

impl Connections {
    /// Allows `per_client` connections from one address, and `all` in total.
    pub fn new(per_client: usize, all: usize) -> Connections {
        Connections::in_pool(per_client, all, &Pool::default())
    }

    /// The same, counted in a pool.
    pub fn in_pool(per_client: usize, all: usize, pool: &Pool) -> Connections {
        Connections { per_client, per_loopback: per_client, all, open: Arc::clone(&pool.0) }
    }

    /// Gives the addresses of loopback another limit than other clients.
    pub(crate) fn with_loopback_limit(self, per_loopback: usize) -> Connections {
        Connections { per_loopback, ..self }
    }

    fn limit_of(&self, client: IpAddr) -> usize {
        if client.is_loopback() { self.per_loopback } else { self.per_client }
    }

    /// Records for [`Pool::take_refusal`] that a connection was turned away.
    pub(crate) fn record_refusal(&self, limit: ConnectionLimit) {
        lock(&self.open).refusal = Some(limit);
    }

    /// The total limit.
    pub fn limit(&self) -> usize {
        self.all
    }

    /// Counts a new connection for the total limit only; `None` if that is reached.
    pub fn acquire_for_total(&self) -> Option<Permit> {
        let mut open = lock(&self.open);
        (open.all < self.all).then(|| {
            open.all += 1;
            Permit {
                client: None,
                is_waiting: false,
                leaves_room: false,
                connections: self.clone(),
            }
        })
    }

    /// Counts a new connection from this client, unless a limit is reached.
    pub fn acquire(&self, client: IpAddr) -> Result<Permit, ConnectionLimit> {
        // An IPv4 client has a mapped address on an IPv6 socket.
        let client = client.to_canonical();
        let mut open = lock(&self.open);
        if open.all >= self.all {
            return Err(ConnectionLimit::All);
        }
        let of_client = open.by_client.of(&client);
        let limit = self.limit_of(client);
        if of_client >= limit {
            return Err(ConnectionLimit::Client);
        }
        let leaves_room = of_client < limit / 2 && open.all < self.all / 2;

        open.by_client.add(client, 1);
        open.all += 1;
        Ok(Permit {
            client: Some(client),
            is_waiting: false,
            leaves_room,
            connections: self.clone(),
        })
    }
}

impl Permit {
    /// Whether it was within half of each limit, so that its connection locks nobody out by staying open for good.
    pub(crate) fn leaves_room(&self) -> bool {
        self.leaves_room
    }

    /// Counts the connection among those whose requests wait. A client may have as many of these as of the others.
    pub(crate) fn count_as_waiting(&mut self) -> Result<(), ConnectionLimit> {
        let Some(client) = self.client else { return Ok(()) };
        if self.is_waiting {
            return Ok(());
        }

        let Connections { all, open, .. } = &self.connections;
        let reserve = (all / RESERVED_SHARE).min(MAX_RESERVE);
        let mut open = lock(open);
        if open.waiting >= all - reserve {
            return Err(ConnectionLimit::All);
        }
        if open.waiting_by_client.of(&client) >= self.connections.limit_of(client) {
            return Err(ConnectionLimit::Client);
        }

        open.by_client.subtract(&client, 1);
        open.waiting_by_client.add(client, 1);
        open.waiting += 1;
        self.is_waiting = true;
        Ok(())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut open = lock(&self.connections.open);
        open.all -= 1;

        let Some(client) = &self.client else { return };
        if self.is_waiting {
            open.waiting -= 1;
            open.waiting_by_client.subtract(client, 1);
        } else {
            open.by_client.subtract(client, 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_has_its_own_limit_and_half_of_a_limit_leaves_room() {
        for (client, all, admitted, with_room) in [
            ("10.0.0.1", 100, 4, 2),
            ("127.0.0.1", 100, 10, 5),
            ("::ffff:127.0.0.1", 100, 10, 5),
            ("::1", 6, 6, 3),
        ] {
            let connections = Connections::new(4, all).with_loopback_limit(10);
            let acquire = || connections.acquire(client.parse().unwrap()).ok();
            let permits = Vec::from_iter(std::iter::from_fn(acquire));

            assert_eq!(permits.len(), admitted, "{client}");
            assert_eq!(permits.iter().filter(|it| it.leaves_room()).count(), with_room, "{client}");
        }
    }

    #[test]
    fn a_released_permit_can_be_acquired_again() {
        let connections = Connections::new(2, 3);
        let a = IpAddr::from([10, 0, 0, 1]);
        let b = IpAddr::from([10, 0, 0, 2]);
        let mapped = "::ffff:10.0.0.1".parse().unwrap();
        let first = connections.acquire(a).unwrap();
        let _second = connections.acquire(mapped).unwrap();
        assert_eq!(connections.acquire(a).unwrap_err(), ConnectionLimit::Client);
        let _third = connections.acquire(b).unwrap();
        assert_eq!(connections.acquire(b).unwrap_err(), ConnectionLimit::All);
        drop(first);
        drop(connections.acquire(a).unwrap());
        assert_eq!(lock(&connections.open).by_client.len(), 2);
    }

    #[test]
    fn connections_that_wait_leave_room_for_others() {
        let connections = Connections::new(10, 16);
        let waiting_of = |client: u8| {
            let mut permit = connections.acquire(IpAddr::from([10, 0, 0, client]))?;
            permit.count_as_waiting()?;
            Ok::<Permit, ConnectionLimit>(permit)
        };

        let mut permits: Vec<Permit> = (0..10).map(|_| waiting_of(1).unwrap()).collect();
        assert_eq!(waiting_of(1).unwrap_err(), ConnectionLimit::Client);

        permits.extend((0..5).map(|_| waiting_of(2).unwrap()));
        assert_eq!(waiting_of(3).unwrap_err(), ConnectionLimit::All);
        assert!(connections.acquire(IpAddr::from([10, 0, 0, 1])).is_ok());

        permits.clear();
        let open = lock(&connections.open);
        assert_eq!([open.all, open.waiting, open.waiting_by_client.len()], [0; 3]);
    }
}
