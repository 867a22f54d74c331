//! Following the log of an agent over HTTP, and with the command `monitor`.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use anyhow::{Context, Result, ensure};
use blackbox::server::{Launch, Server};
use blackbox::wait::{SOON, until};
use serde_json::Value;

/// Begins to follow the log; returns the status line and the rest of the response.
fn follow(server: &Server, query: &str) -> Result<(String, BufReader<TcpStream>)> {
    let mut stream = TcpStream::connect(server.http)?;
    stream.set_read_timeout(Some(SOON))?;
    write!(stream, "GET /v1/agent/monitor?{query} HTTP/1.0\r\nAccept-Encoding: gzip\r\n\r\n")?;
    let mut status = String::new();
    let mut rest = BufReader::new(stream);
    rest.read_line(&mut status)?;
    Ok((status, rest))
}

fn line_with(lines: &mut impl BufRead, text: &str) -> Result<String> {
    let found = lines.lines().find(|line| line.as_ref().map_or(true, |line| line.contains(text)));
    Ok(found.with_context(|| format!("no line has {text}"))??)
}

#[test]
fn each_monitor_has_its_own_level_and_format_and_ends_with_the_agent() -> Result<()> {
    let server = Launch::durable().args(&["-log-level=warn"]).start()?;
    let (_, mut info) = follow(&server, "")?;
    let (_, mut debug) = follow(&server, "loglevel=DeBuG&logjson")?;
    server.client().put_ok("/v1/kv/followed", "x")?;
    let line: Value = serde_json::from_str(&line_with(&mut debug, "/v1/kv/followed")?)?;
    ensure!(line["@level"] == "debug" && line["status"] == 200, "{line}");

    server.client().register_service(r#"{"Name": "web"}"#)?;
    let line = line_with(&mut info, "[")?;
    ensure!(line.contains("[INFO]"), "{line}");
    line_with(&mut debug, "service synced")?;
    let own = server.process.output();
    ensure!(!own.contains("[DEBUG]") && !own.contains("[INFO]"), "{own}");
    server.stop()?;
    line_with(&mut info, "stopping")?;
    ensure!(info.lines().all(|line| line.is_ok()), "the response has no orderly end");
    Ok(())
}

#[test]
fn monitors_are_limited_and_one_that_disconnects_from_a_quiet_log_makes_room() -> Result<()> {
    let server = Launch::dev().start()?;
    let all = (0..64).map(|_| follow(&server, "loglevel=err")).collect::<Result<Vec<_>>>()?;
    ensure!(all.iter().all(|(status, _)| status.contains("200")));
    let refusal = "cannot start monitor: Unexpected response code: 429 \
                   (64 clients follow the log already; end one of them)\n";
    server.cli().fails(&["monitor"], 1, refusal)?;
    drop(all);
    until("room for another", SOON, || {
        let (status, _) = follow(&server, "loglevel=err")?;
        ensure!(status.contains("200"), "{status}");
        Ok(())
    })
}

#[test]
fn the_command_prints_the_log_until_the_agent_ends() -> Result<()> {
    let server = Launch::dev().start()?;
    let refusal = "cannot start monitor: Unexpected response code: 400 (Unknown log level: loud)\n";
    server.cli().fails(&["monitor", "-log-level=loud"], 1, refusal)?;
    let address = format!("-http-addr={}", server.http);
    let mut monitor =
        Launch::bare(&["monitor", &address, "-log-level=debug", "-log-json"]).spawn()?;
    // Its own request is the first line.
    monitor.wait_for_output(&[r#""@level":"debug""#, r#""path":"/v1/agent/monitor""#])?;
    server.stop()?;
    ensure!(monitor.wait_end(SOON)?.success(), "{}", monitor.output());
    monitor.wait_for_output(&["Remote side ended the monitor!"]).map(drop)
}
