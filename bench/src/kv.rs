//! `PUT` and `GET /v1/kv/` compared with etcd's put and range, with the same keys and values.
//!
//! Both return the newest value: rutter by the leader's lease, and etcd by its read index.

use anyhow::Result;

use crate::contest::Contest;
use crate::process::Server;
use crate::writes::{Write, over_grpc, over_http};
use crate::{entrants, grpc, http, peers};

/// The number of keys, which are written repeatedly and then read.
const KEYS: u64 = 5_000;

/// The length of a value.
const VALUE: usize = 128;

/// Sets a key to another value than it had.
pub const WRITE: Write =
    Write { name: "put", rows: KEYS, to_rutter: put_request, to_etcd: etcd_put_request };

/// Measures puts to both in turns, and then gets.
pub fn run() -> Result<()> {
    let rutters = entrants::rutters(Server::rutter)?;
    let etcd = entrants::peers("etcd", peers::ETCD, Server::etcd)?;

    println!("  {KEYS} keys with {VALUE} bytes each");
    WRITE.compare(&rutters, &etcd)?;

    let our_side =
        |server: &Server| Ok(over_http(server, get_request)?.into_side(server.cpu_clock()?));
    let their_side = |server: &Server| {
        let pool = over_grpc(server, "/etcdserverpb.KV/Range", etcd_range_request)?;
        Ok(pool.into_side(server.cpu_clock()?))
    };
    Contest::new("get").with_rutters(&rutters, our_side)?.with_peers(&etcd, their_side)?.run()
}

fn key(number: u64) -> String {
    format!("bench/app-{:05}", number % KEYS)
}

/// Differs with each pass over the keys, so that each write changes the value.
fn value(number: u64) -> [u8; VALUE] {
    let mut value = [b'x'; VALUE];
    let text = format!("{number} ");
    value[..text.len()].copy_from_slice(text.as_bytes());
    value
}

fn put_request(number: u64, out: &mut Vec<u8>) {
    http::put(out, &format!("/v1/kv/{}", key(number)), &value(number));
}

/// Appends the request that reads a key.
pub fn get_request(number: u64, out: &mut Vec<u8>) {
    http::get(out, &format!("/v1/kv/{}", key(number)));
}

/// Field 1 of a `PutRequest` is the key, and field 2 the value.
fn etcd_put_request(number: u64, out: &mut Vec<u8>) {
    grpc::put_bytes(out, 1, key(number).as_bytes());
    grpc::put_bytes(out, 2, &value(number));
}

/// Without field 2, a `RangeRequest` selects only the key in field 1.
fn etcd_range_request(number: u64, out: &mut Vec<u8>) {
    grpc::put_bytes(out, 1, key(number).as_bytes());
}
