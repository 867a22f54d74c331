//! `PUT /v1/catalog/register` compared with etcd's put of a value of the same size, each with a single server.

use anyhow::Result;

use crate::process::Server;
use crate::writes::Write;
use crate::{entrants, grpc, http, peers};

/// The number of instances or keys.
const KEYS: u64 = 10_000;

/// The registration of an instance with another port than it had.
pub const WRITE: Write =
    Write { name: "registration", rows: KEYS, to_rutter: request, to_etcd: put_request };

/// Measures writes to both in turns.
pub fn run() -> Result<()> {
    let rutters = entrants::rutters(Server::rutter)?;
    let etcd = entrants::peers("etcd", peers::ETCD, Server::etcd)?;

    println!("  {} bytes a request", registration(0).len());
    WRITE.compare(&rutters, &etcd)
}

/// The same for writes that arrive one at a time, and so share neither a sync nor a wake-up with others.
pub fn alone() -> Result<()> {
    let rutters = entrants::rutters(Server::rutter)?;
    let etcd = entrants::peers("etcd", peers::ETCD, Server::etcd)?;

    Write { name: "registration that arrives alone", ..WRITE }.compare_alone(&rutters, &etcd)
}

fn request(number: u64, out: &mut Vec<u8>) {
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
