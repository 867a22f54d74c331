//! `PUT /v1/catalog/register` compared with etcd's put, on the same disk.
//!
//! Both over 32 connections with one request outstanding on each; etcd by its own gRPC, with values of the same size.
//! Each operation changes something, so neither server can skip it. Both have a single server, which syncs its log
//! before it responds.

use std::time::Duration;

use anyhow::Result;

use crate::grpc;
use crate::http;
use crate::load;
use crate::measure::{self, ROUNDS, Turn};
use crate::peers::{self, Peer};
use crate::process::Server;

const CONNECTIONS: u64 = 32;
const TURN: Duration = Duration::from_secs(4);

/// The number of instances (or keys), which are written repeatedly.
const KEYS: u64 = 10_000;

/// Measures writes to both alternately.
pub fn run() -> Result<()> {
    let (ours, mut etcd) = (Server::rutter()?, Peer::start("etcd", peers::ETCD, Server::etcd)?);
    let mut our_turns = Vec::new();
    for round in 0..ROUNDS as u64 {
        our_turns.push(register(&ours, round)?);
        etcd.take_turns(|etcd| put(etcd, round))?;
    }
    println!("  {} bytes a request, {CONNECTIONS} connections", registration(0, 0).len());
    etcd.compare("write", &our_turns);
    Ok(())
}

/// Registers instances for one turn.
pub fn register(server: &Server, round: u64) -> Result<Turn> {
    let write = |number, out: &mut Vec<u8>| request(round, number, out);
    let clients = (0..CONNECTIONS).map(|_| http::Pusher::new(write));
    measure::turn(server.pid(), || load::push(server.http_port, clients, TURN))
}

/// Appends the request for a registration.
pub fn request(round: u64, number: u64, out: &mut Vec<u8>) {
    http::put(out, "/v1/catalog/register", registration(round, number).as_bytes());
}

/// Appends etcd's `PutRequest` with a registration as its value: field 1 is the key, field 2 the value.
pub fn put_request(round: u64, number: u64, out: &mut Vec<u8>) {
    grpc::put_bytes(out, 1, format!("web-{:05}", number % KEYS).as_bytes());
    grpc::put_bytes(out, 2, registration(round, number).as_bytes());
}

fn put(server: &Server, round: u64) -> Result<Turn> {
    let write = |number, out: &mut Vec<u8>| put_request(round, number, out);
    let clients = (0..CONNECTIONS).map(|_| grpc::Caller::new("/etcdserverpb.KV/Put", write));
    measure::turn(server.pid(), || load::push(server.http_port, clients, TURN))
}

/// The body of a registration.
fn registration(round: u64, number: u64) -> String {
    let (key, port) = (number % KEYS, 10_000 + (number / KEYS + round * 1000) % 50_000);
    let node = key % 1000;
    format!(
        r#"{{"Node":"node-{node:04}","Address":"10.0.{}.{}","Service":{{"ID":"web-{key:05}","Service":"web-{:03}","Port":{port},"Tags":["v1"]}}}}"#,
        node / 250,
        node % 250 + 1,
        key % 500
    )
}
