//! A TTL check does not expire because the server's process was stopped, as on a paused machine.

use std::io::{BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::expect::has_length;
use blackbox::http::read_response;
use blackbox::server::Launch;
use blackbox::wait::{SOON, let_pass, until, until_true};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

/// The check's TTL, and how long the process is stopped, both counted from the last report.
const TTL: Duration = Duration::from_secs(5);
const STILL: Duration = Duration::from_secs(9);

#[test]
fn a_report_sent_while_the_process_was_stopped_counts() -> Result<()> {
    let server = Launch::durable().start()?;
    let mut http = server.client();
    let ttl = format!("{}s", TTL.as_secs());
    let check = json!({ "Name": "beat", "TTL": ttl, "Status": "passing" });
    http.register_check(&check)?;
    let mut stream = TcpStream::connect(server.http)?;
    stream.set_read_timeout(Some(SOON))?;
    http.put_ok("/v1/agent/check/pass/beat", "")?;
    let before = until("the catalog to show that it passes", SOON, || {
        let shown = http.get("/v1/health/state/any")?;
        let index = shown.index()?;
        let rows = shown.json()?;
        let beats = |row: &Value| row["CheckID"] == "beat" && row["Status"] == "passing";
        ensure!(rows.as_array().is_some_and(|rows| rows.iter().any(beats)), "{rows}");
        Ok(index)
    })?;
    server.process.signal(Signal::SIGSTOP)?;
    until_true("the process to be stopped", SOON, || server.process.is_stopped())?;
    // In time by the client's clock.
    stream.write_all(
        b"PUT /v1/agent/check/pass/beat HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n",
    )?;
    let_pass(STILL);
    server.process.signal(Signal::SIGCONT)?;
    let answer = read_response(&mut BufReader::new(stream))?;
    ensure!(answer.status == 200, "{answer:?}");
    let after = http.get("/v1/health/state/any")?;
    // Even a short change of status would change the index.
    ensure!(after.index()? == before, "it was critical for a while: {}", after.text());
    until("the check to expire without reports", 4 * SOON, || {
        has_length(&http.get_json("/v1/health/state/critical")?, 1)
    })
    .context("afterwards")
}
