//! `PUT` and `GET /v1/kv/` compared with etcd's put and range, on the same disk.
//!
//! The same keys and values over 32 connections, with one request outstanding on each; etcd by its own gRPC. Both sync
//! a put before they respond. Both return the newest value, rutter by the leader's lease, etcd by its read index.

use std::time::Duration;

use anyhow::Result;

use crate::grpc;
use crate::http;
use crate::load;
use crate::measure::{self, ROUNDS, Turn};
use crate::peers::{self, Peer};
use crate::process::Server;

const CONNECTIONS: u64 = 32;
const TURN: Duration = Duration::from_secs(2);

/// The number of keys, which are written repeatedly and then read.
const KEYS: u64 = 5_000;

/// The length of a value.
const VALUE: usize = 128;

/// Measures puts to both alternately, then gets from both.
pub fn run() -> Result<()> {
    let (ours, mut etcd) = (Server::rutter()?, Peer::start("etcd", peers::ETCD, Server::etcd)?);
    println!("  {KEYS} keys with {VALUE} bytes each, {CONNECTIONS} connections");
    compare("put", (&ours, put), (&mut etcd, etcd_put))?;
    // The turns may not have written every key.
    put(&ours, ROUNDS as u64)?;
    etcd.processes().try_for_each(|etcd| etcd_put(etcd, ROUNDS as u64).map(drop))?;
    compare("get", (&ours, get), (&mut etcd, etcd_get))
}

/// The turn of a server in a round.
type Load = fn(&Server, u64) -> Result<Turn>;

fn compare(
    operation: &str,
    (ours, our_load): (&Server, Load),
    (etcd, their_load): (&mut Peer<Server>, Load),
) -> Result<()> {
    let mut our_turns = Vec::new();
    for round in 0..ROUNDS as u64 {
        our_turns.push(our_load(ours, round)?);
        etcd.take_turns(|etcd| their_load(etcd, round))?;
    }
    etcd.compare(operation, &our_turns);
    Ok(())
}

fn key(number: u64) -> String {
    format!("bench/app-{:05}", number % KEYS)
}

/// Differs with each pass over the keys and each round, so that each write changes the value.
fn value(round: u64, number: u64) -> [u8; VALUE] {
    let mut value = [b'x'; VALUE];
    let text = format!("{round} {number} ");
    value[..text.len()].copy_from_slice(text.as_bytes());
    value
}

/// Sets keys for one turn.
pub fn put(server: &Server, round: u64) -> Result<Turn> {
    push(server, move |number, out| request(round, number, out))
}

/// Appends the request that sets a key.
pub fn request(round: u64, number: u64, out: &mut Vec<u8>) {
    http::put(out, &format!("/v1/kv/{}", key(number)), &value(round, number));
}

/// Appends etcd's `PutRequest`: field 1 is the key, field 2 the value.
pub fn put_request(round: u64, number: u64, out: &mut Vec<u8>) {
    grpc::put_bytes(out, 1, key(number).as_bytes());
    grpc::put_bytes(out, 2, &value(round, number));
}

/// Reads the keys for one turn.
pub fn get(server: &Server, _: u64) -> Result<Turn> {
    push(server, |number, out| http::get(out, &format!("/v1/kv/{}", key(number))))
}

fn push(server: &Server, write: impl FnMut(u64, &mut Vec<u8>) + Clone) -> Result<Turn> {
    let clients = (0..CONNECTIONS).map(|_| http::Pusher::new(write.clone()));
    measure::turn(server.pid(), || load::push(server.http_port, clients, TURN))
}

fn etcd_put(server: &Server, round: u64) -> Result<Turn> {
    call(server, "/etcdserverpb.KV/Put", move |number, out| put_request(round, number, out))
}

fn etcd_get(server: &Server, _: u64) -> Result<Turn> {
    // `RangeRequest`: field 1 the key; without field 2 it requests this key only.
    call(server, "/etcdserverpb.KV/Range", |number, out| {
        grpc::put_bytes(out, 1, key(number).as_bytes());
    })
}

fn call(
    server: &Server,
    method: &str,
    write: impl FnMut(u64, &mut Vec<u8>) + Clone,
) -> Result<Turn> {
    let clients = (0..CONNECTIONS).map(|_| grpc::Caller::new(method, write.clone()));
    measure::turn(server.pid(), || load::push(server.http_port, clients, TURN))
}
