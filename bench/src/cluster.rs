//! Three servers on one machine: registrations and keys next to three etcd, and stale reads.
//!
//! All servers write to the same disk and share the processors with the load generator.

pub mod failover;
pub mod members;
pub mod snapshots;

use anyhow::Result;

use crate::contest::{Contest, Side};
use crate::entrants;
use crate::measure::CpuClock;
use crate::process::Server;
use crate::writes::{Store, over_http};
use crate::{http, kv, peers, register};
use members::Members;

impl Store for Members {
    const CONNECTIONS: u64 = 64;

    fn ports(&self) -> Vec<u16> {
        self.http_ports()
    }

    fn clock(&self) -> Result<CpuClock> {
        CpuClock::with_workers(&self.pids())
    }
}

/// Writes, then reads. The connections are distributed over all servers, as with clients that use the nearest one.
pub fn run() -> Result<()> {
    let rutters = entrants::rutters(Members::rutter)?;
    let etcd = entrants::peers("etcd", peers::ETCD, Members::etcd)?;

    println!("  three servers; CPU is their sum");
    register::WRITE.compare(&rutters, &etcd)?;
    kv::WRITE.compare(&rutters, &etcd)?;
    drop(etcd);

    let first = &rutters[0].process;
    let leader = &first.all[first.leader()?].server;
    Contest::new("stale read at a follower; limit: CPU × 1.1")
        .with_rutters(&rutters, |members| stale_reads(follower(members)?))?
        .with_peer("the leader", stale_reads(leader)?)?
        .run()
}

fn follower(members: &Members) -> Result<&Server> {
    let place = (members.leader()? + 1) % members::COUNT;
    Ok(&members.all[place].server)
}

fn stale_reads(server: &Server) -> Result<Side<'_>> {
    let pool = over_http(server, |_, out| http::get(out, "/v1/health/service/web-001?stale"))?;
    Ok(pool.into_side(server.cpu_clock()?))
}
