//! The load from which `cargo xtask dist` makes its profile: some benchmarks without their peers, and loads of its own.
//!
//! The compiler optimises code that does not run here for size. So each path whose speed matters must be here.

mod cloud_map;
mod kv;
mod members;
mod mesos;
mod streams;
mod templates;

use std::time::Duration;

use anyhow::Result;

use crate::http::Pusher;
use crate::load::Pool;
use crate::process::Server;
use crate::writes::over_http;
use crate::{acl, dns, health, load, memory, register};

/// How long one kind of request is sent.
const LENGTH: Duration = Duration::from_secs(3);

/// The connections to three servers, which are distributed over all of them.
const CLUSTER_CONNECTIONS: u64 = 64;

/// Runs each load.
pub fn run() -> Result<()> {
    alone()?;
    three_servers()?;
    dns::train(LENGTH)?;
    acl::train(LENGTH)?;
    cloud_map::train(LENGTH)?;
    streams::train()?;
    mesos::train()?;
    templates::train()
}

/// Includes a restart from disk.
fn alone() -> Result<()> {
    let mut server = Server::rutter()?;
    load::fill(server.http_port, 30_000, memory::registration)?;
    server = server.again(&[])?;

    health::train(&server, LENGTH)?;
    over_http(&server, register::request)?.warmed_by(register::KEYS)?.push(2 * LENGTH)?;
    over_http(&server, kv::put_request)?.warmed_by(kv::KEYS)?.push(2 * LENGTH)?;

    load::fill(server.http_port, 60_000, memory::registration)?;
    over_http(&server, kv::get_request)?.push(LENGTH)?;
    Ok(())
}

fn three_servers() -> Result<()> {
    let servers = members::start()?;
    let ports = Vec::from_iter(servers.iter().map(|server| server.http_port));

    for request in [register::request, kv::put_request] {
        let clients = (0..CLUSTER_CONNECTIONS).map(|_| Pusher::new(request));
        Pool::open(&ports, clients)?.push(2 * LENGTH)?;
    }
    Ok(())
}
