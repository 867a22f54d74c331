//! Compares a kind of write with etcd's put, on one server or on three.
//!
//! Each connection has one request outstanding, and etcd is called by its own gRPC. Each operation changes something, so
//! that no server can skip it. Both sync their log on the same disk before they respond.

use std::time::Duration;

use anyhow::Result;

use crate::contest::Contest;
use crate::entrants::Entrant;
use crate::load::{Client, Pool};
use crate::measure::CpuClock;
use crate::process::Server;
use crate::{grpc, http};

const ETCD_PUT: &str = "/etcdserverpb.KV/Put";

/// A single write varies much more than the mean of a turn, so it needs more rounds.
const LONE_ROUNDS: usize = 1_500;

/// Appends the request with this number.
pub type Request = fn(u64, &mut Vec<u8>);

/// A write, as rutter and etcd receive it.
pub struct Write {
    pub name: &'static str,
    /// The number of rows, which are written repeatedly.
    pub rows: u64,
    /// Appends the whole request of HTTP.
    pub to_rutter: Request,
    /// Appends a `PutRequest`.
    pub to_etcd: Request,
}

/// One or several servers that receive writes.
pub trait Store {
    /// The number of connections, which are distributed over the servers.
    const CONNECTIONS: u64;

    fn ports(&self) -> Vec<u16>;

    fn clock(&self) -> Result<CpuClock>;
}

impl Store for Server {
    const CONNECTIONS: u64 = 32;

    fn ports(&self) -> Vec<u16> {
        vec![self.http_port]
    }

    fn clock(&self) -> Result<CpuClock> {
        self.cpu_clock()
    }
}

/// Opens the connections to rutter.
pub fn over_http<S: Store>(store: &S, request: Request) -> Result<Pool<impl Client + use<S>>> {
    Pool::open(&store.ports(), (0..S::CONNECTIONS).map(|_| http::Pusher::new(request)))
}

/// Opens the connections to a method of etcd.
pub fn over_grpc<S: Store>(
    store: &S,
    method: &str,
    request: Request,
) -> Result<Pool<impl Client + use<S>>> {
    Pool::open(&store.ports(), (0..S::CONNECTIONS).map(|_| grpc::Caller::new(method, request)))
}

impl Write {
    /// Writes each row once, and then measures how much it costs to overwrite one.
    pub fn compare<S: Store>(&self, rutters: &[Entrant<S>], etcd: &[Entrant<S>]) -> Result<()> {
        let our_side = |store: &S| {
            let pool = over_http(store, self.to_rutter)?.warmed_by(self.rows)?;
            Ok(pool.into_side(store.clock()?))
        };
        let their_side = |store: &S| {
            let pool = over_grpc(store, ETCD_PUT, self.to_etcd)?;
            Ok(pool.warmed_by(self.rows)?.into_side(store.clock()?))
        };

        Contest::new(self.name).with_rutters(rutters, our_side)?.with_peers(etcd, their_side)?.run()
    }

    /// The same with a single write in each turn. A server is idle during the turns of the others.
    pub fn compare_alone<S: Store>(
        &self,
        rutters: &[Entrant<S>],
        etcd: &[Entrant<S>],
    ) -> Result<()> {
        let our_side = |store: &S| {
            let pool = over_http(store, self.to_rutter)?.warmed_by(self.rows)?;
            Ok(pool.with_one_connection().into_side(store.clock()?))
        };
        let their_side = |store: &S| {
            let pool = over_grpc(store, ETCD_PUT, self.to_etcd)?.warmed_by(self.rows)?;
            Ok(pool.with_one_connection().into_side(store.clock()?))
        };

        let contest = Contest::new(self.name).in_turns_of(Duration::ZERO).in_rounds(LONE_ROUNDS);
        contest.with_rutters(rutters, our_side)?.with_peers(etcd, their_side)?.run()
    }
}
