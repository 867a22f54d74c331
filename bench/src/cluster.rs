//! Three servers on one machine: registrations next to three etcd, the time without a leader, and stale reads.
//!
//! All servers write to the same disk and share the processors with the load generator. The leader is killed
//! 50 times; each time a write is sent at once to another server, and queries and stale reads go on there.

mod failover;
mod members;
pub mod snapshots;

use std::time::Duration;

use anyhow::Result;

use crate::grpc;
use crate::http;
use crate::load;
use crate::measure::{self, ROUNDS, Spread, Turn};
use crate::register;
use members::Members;

const CONNECTIONS: u64 = 64;
const TURN: Duration = Duration::from_secs(4);

/// The most CPU time of a stale read on a follower, relative to the leader's.
const LIMIT_READ: f64 = 1.1;

/// Writes, then reads, then kills.
pub fn run() -> Result<()> {
    let mut ours = Members::rutter()?;
    let etcd = Members::etcd()?;
    writes(&ours, &etcd)?;
    drop(etcd);
    stale_reads(&mut ours)?;
    failover::run(&mut ours)
}

/// The connections are distributed over all servers, as with clients that use the nearest one.
fn writes(ours: &Members, etcd: &Members) -> Result<()> {
    let (mut our_turns, mut their_turns) = (Vec::new(), Vec::new());
    for round in 0..ROUNDS as u64 {
        let register = |number, out: &mut Vec<u8>| {
            let body = register::registration(round, number);
            http::put(out, "/v1/catalog/register", body.as_bytes());
        };
        let clients = (0..CONNECTIONS).map(|_| http::Pusher::new(register));
        our_turns.push(turn(ours, clients)?);
        let put = |number, out: &mut Vec<u8>| register::put_request(round, number, out);
        let clients = (0..CONNECTIONS).map(|_| grpc::Caller::new("/etcdserverpb.KV/Put", put));
        their_turns.push(turn(etcd, clients)?);
    }
    println!("  three servers, {CONNECTIONS} connections distributed over them; CPU is the sum");
    measure::compare("write", &our_turns, "etcd", &their_turns);
    Ok(())
}

fn turn<C: load::Client>(members: &Members, clients: impl Iterator<Item = C>) -> Result<Turn> {
    measure::turn_of(&members.pids(), || load::push_to(&members.http_ports(), clients, TURN))
}

fn stale_reads(ours: &mut Members) -> Result<()> {
    let leader = ours.leader()?;
    let places = [leader, (leader + 1) % members::COUNT];
    let mut costs = [Vec::new(), Vec::new()];
    for _ in 0..ROUNDS {
        for (place, costs) in places.into_iter().zip(&mut costs) {
            let server = &ours.all[place].server;
            let read = |_, out: &mut Vec<u8>| http::get(out, "/v1/health/service/web-001?stale");
            let clients = (0..CONNECTIONS).map(|_| http::Pusher::new(read));
            let turn =
                measure::turn(server.pid(), || load::push(server.http_port, clients, TURN / 2))?;
            costs.push(turn.cpu_us());
        }
    }
    let [leader, follower] = costs.map(Spread::of);
    println!("  stale read, CPU µs: leader {}, follower {}", leader.show(2), follower.show(2));
    let ratio = follower.median / leader.median;
    println!("  follower to leader × {ratio:.2}, limit {LIMIT_READ}");
    Ok(())
}
