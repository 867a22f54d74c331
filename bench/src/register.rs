//! `PUT /v1/catalog/register` compared with etcd's put of a value of the same size, each with a single server.
//!
//! etcd is called by its own gRPC. Each write changes a row, so that no server can skip it. Both sync their log on the same
//! disk before they respond.

use std::time::Duration;

use anyhow::Result;

use crate::contest::Contest;
use crate::process::Server;
use crate::writes::{over_grpc, over_http};
use crate::{entrants, grpc, http, peers};

/// The number of instances or keys, which are written repeatedly.
pub const KEYS: u64 = 10_000;

/// A single write varies much more than the mean of a turn, so it needs more rounds.
const LONE_ROUNDS: usize = 1_500;

/// Writes each row once, and then measures how much it costs to overwrite one.
pub fn run() -> Result<()> {
    let rutters = entrants::rutters(Server::rutter)?;
    let etcd = entrants::peers("etcd", peers::ETCD, Server::etcd)?;

    let our_side = |server: &Server| {
        let pool = over_http(server, request)?.warmed_by(KEYS)?;
        Ok(pool.into_side(server.cpu_clock()?))
    };
    let their_side = |server: &Server| {
        let pool = over_grpc(server, put_request)?.warmed_by(KEYS)?;
        Ok(pool.into_side(server.cpu_clock()?))
    };

    println!("  {} bytes a request", registration(0).len());
    let contest = Contest::new("registration");
    contest.with_rutters(&rutters, our_side)?.with_peers(&etcd, their_side)?.run()
}

/// Measures writes that arrive one at a time, and so share neither a sync nor a wake-up with others.
pub fn alone() -> Result<()> {
    let rutters = entrants::rutters(Server::rutter)?;
    let etcd = entrants::peers("etcd", peers::ETCD, Server::etcd)?;

    let our_side = |server: &Server| {
        let pool = over_http(server, request)?.warmed_by(KEYS)?;
        Ok(pool.with_one_connection().into_side(server.cpu_clock()?))
    };
    let their_side = |server: &Server| {
        let pool = over_grpc(server, put_request)?.warmed_by(KEYS)?;
        Ok(pool.with_one_connection().into_side(server.cpu_clock()?))
    };

    let contest = Contest::new("registration that arrives alone");
    let contest = contest.in_turns_of(Duration::ZERO).in_rounds(LONE_ROUNDS);
    contest.with_rutters(&rutters, our_side)?.with_peers(&etcd, their_side)?.run()
}

/// Appends the registration of an instance with another port than it had.
pub fn request(number: u64, out: &mut Vec<u8>) {
    http::put(out, "/v1/catalog/register", registration(number).as_bytes());
}

/// Appends etcd's `PutRequest` with a registration as its value: field 1 is the key, field 2 the value.
fn put_request(number: u64, out: &mut Vec<u8>) {
    grpc::put_bytes(out, 1, format!("web-{:05}", number % KEYS).as_bytes());
    grpc::put_bytes(out, 2, registration(number).as_bytes());
}

/// The body of a registration.
fn registration(number: u64) -> String {
    let key = number % KEYS;
    let port = 10_000 + (number / KEYS) % 50_000;
    let node = key % 1000;
    format!(
        r#"{{"Node":"node-{node:04}","Address":"10.0.{}.{}","Service":{{"ID":"web-{key:05}","Service":"web-{:03}","Port":{port},"Tags":["v1"]}}}}"#,
        node / 250,
        node % 250 + 1,
        key % 500
    )
}
