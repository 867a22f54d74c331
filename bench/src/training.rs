//! The load from which `cargo xtask dist` makes its profile: that of the benchmarks, without their peers.
//!
//! The compiler optimises code that does not run here for size. So each path whose speed matters must be here.

use std::time::Duration;

use anyhow::Result;

use crate::cluster::members::Members;
use crate::process::Server;
use crate::writes::over_http;
use crate::{acl, cloud_map, dns, health, kv, load, memory, mesos, register, streams, templates};

/// How long one kind of request is sent.
const LENGTH: Duration = Duration::from_secs(3);

/// Runs each load. The figures that some print are those of an instrumented program, and mean nothing.
pub fn run() -> Result<()> {
    alone()?;
    three_servers()?;
    dns::train(LENGTH)?;
    acl::train(LENGTH)?;
    cloud_map::train(LENGTH)?;
    streams::run()?;
    mesos::run()?;
    templates::run()
}

/// Includes a restart from disk.
fn alone() -> Result<()> {
    let mut server = Server::rutter()?;
    load::fill(server.http_port, 30_000, memory::registration)?;
    server = server.again(&[])?;

    health::train(&server, LENGTH)?;
    for write in [register::WRITE, kv::WRITE] {
        over_http(&server, write.to_rutter)?.warmed_by(write.rows)?.push(2 * LENGTH)?;
    }

    load::fill(server.http_port, 60_000, memory::registration)?;
    over_http(&server, kv::get_request)?.push(LENGTH)?;
    Ok(())
}

fn three_servers() -> Result<()> {
    let servers = Members::rutter()?;

    for write in [register::WRITE, kv::WRITE] {
        over_http(&servers, write.to_rutter)?.push(2 * LENGTH)?;
    }
    Ok(())
}
