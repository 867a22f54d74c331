//! Three servers on one machine: registrations and keys next to three etcd, and stale reads.
//!
//! All servers write to the same disk and share the processors with the load generator.

pub mod failover;
pub mod members;
pub mod snapshots;

use std::time::Duration;

use anyhow::Result;

use crate::grpc;
use crate::http;
use crate::kv;
use crate::load;
use crate::measure::{self, ROUNDS, Spread, Turn};
use crate::peers::{self, Peer};
use crate::register;
use members::Members;

const CONNECTIONS: u64 = 64;
const TURN: Duration = Duration::from_secs(4);

/// The most CPU time of a stale read on a follower, relative to the leader's.
const LIMIT_READ: f64 = 1.1;

/// Appends the write with a round and a number.
pub type Write = fn(u64, u64, &mut Vec<u8>);

/// Writes, then reads. The connections are distributed over all servers, as with clients that use the nearest one.
pub fn run() -> Result<()> {
    let mut ours = Members::rutter()?;
    let mut etcd = Peer::start("etcd", peers::ETCD, Members::etcd)?;
    println!("  three servers, {CONNECTIONS} connections distributed over them; CPU is the sum");
    let kinds: [(&str, Write, Write); 2] = [
        ("registration", register::request, register::put_request),
        ("put", kv::request, kv::put_request),
    ];
    for (name, our_write, their_write) in kinds {
        let mut our_turns = Vec::new();
        for round in 0..ROUNDS as u64 {
            our_turns.push(write(&ours, round, our_write)?);
            let put = |number, out: &mut Vec<u8>| their_write(round, number, out);
            let client = |_| grpc::Caller::new("/etcdserverpb.KV/Put", put);
            etcd.take_turns(|etcd| turn(etcd, (0..CONNECTIONS).map(client)))?;
        }
        etcd.compare(name, &our_turns);
    }
    drop(etcd);
    stale_reads(&mut ours)
}

/// Writes to all of rutter's servers for one turn.
pub fn write(ours: &Members, round: u64, write: Write) -> Result<Turn> {
    let write = |number, out: &mut Vec<u8>| write(round, number, out);
    turn(ours, (0..CONNECTIONS).map(|_| http::Pusher::new(write)))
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
