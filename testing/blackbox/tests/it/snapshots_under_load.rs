//! Snapshots under full load: no acknowledged write is lost, and no write is delayed.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::load::Load;
use blackbox::server::{Launch, Server};
use blackbox::wait::until;

/// The number of snapshots to wait for; one is due after 64 MiB of log.
const SNAPSHOTS: u64 = 3;
/// A write that takes longer was delayed by the server; a busy disk alone may take a few seconds.
const STALL: Duration = Duration::from_secs(15);
/// Long enough for any disk.
const LIMIT: Duration = Duration::from_secs(240);

/// Small writes during the load, none of which may be delayed, until enough snapshots were taken.
fn write_beside(server: &Server) -> Result<()> {
    let mut http = server.client().timeout(STALL);
    let first = server.metric("rutter_snapshots_total")?;
    until("snapshots", LIMIT, || {
        for n in 0..10 {
            // A write that times out is not repeated.
            let written = http.put_ok(&format!("/v1/kv/beside/{n}"), n.to_string());
            if let Err(error) = written {
                return Ok(Err(error.context("a small write beside a snapshot")));
            }
        }
        let taken = server.metric("rutter_snapshots_total")? - first;
        ensure!(taken >= SNAPSHOTS, "{taken} of {SNAPSHOTS}");
        Ok(Ok(()))
    })?
}

#[test]
fn snapshots_under_full_load_lose_and_delay_no_write() -> Result<()> {
    let launch = Launch::durable();
    let server = launch.start()?;
    let load = Load::default();
    load.prepare(server.http)?;
    load.storm(&[server.http], 7, true, || write_beside(&server))?;
    let refused = load.take_refused();
    ensure!(refused.is_empty(), "{refused:?}");
    load.verify(server.http).context("after the load")?;
    server.kill()?;
    let server = launch.start()?;
    load.verify(server.http).context("after the restart")?;
    server.stop()
}
