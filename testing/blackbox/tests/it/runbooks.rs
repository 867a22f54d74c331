//! What operators of Consul do by habit: its metrics, its signals, `intention`, `operator usage` and `debug`.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::dev_agent;
use blackbox::expect::contains;
use blackbox::server::Launch;
use nix::sys::signal::Signal;
use serde_json::json;
use std::net::UdpSocket;

#[test]
fn metrics_reach_statsd_prometheus_and_standard_error() -> Result<()> {
    let plain = UdpSocket::bind("127.0.0.1:0")?;
    let dog = UdpSocket::bind("127.0.0.1:0")?;
    let server = Launch::dev().config(&json!({ "telemetry": {
        "statsd_address": plain.local_addr()?, "dogstatsd_addr": dog.local_addr()?, "dogstatsd_tags": ["a:b"],
        "disable_hostname": true,
    }})).start()?;
    for (socket, line) in
        [(plain, "consul.autopilot.healthy:1|g\n"), (dog, "consul.raft.state.leader:1|c|#a:b\n")]
    {
        socket.set_nonblocking(true)?;
        eventually(line, || {
            let mut datagram = [0; 1500];
            socket.recv(&mut datagram)?;
            contains(&String::from_utf8_lossy(&datagram), &[line])
        })?;
    }
    for count in 0..3 {
        let text = server.client().get("/v1/agent/metrics?format=prometheus")?.text();
        contains(&text, &[&format!("consul_kvs_apply_count {count}\n")])?;
        ensure!(text.contains("consul_kvs_apply{quantile=\"0.5\"} NaN") == (count == 0), "{text}");
        server.client().put_ok("/v1/kv/a", "")?;
    }
    for signal in [Signal::SIGUSR2, Signal::SIGXFSZ, Signal::SIGUSR1] {
        server.process.signal(signal)?;
    }
    server.process.wait_for_output(&["[S] 'consul.kvs.apply': Count: 3"])?;
    server.stop()
}

#[test]
fn intentions_are_created_checked_replaced_and_deleted() -> Result<()> {
    let (_server, cli) = dev_agent()?;
    for (words, code, expected) in [
        ("list", 2, "There are no intentions."),
        ("create -deny -meta=k=v web db", 0, "Created: web => db (deny)"),
        ("create web db", 1, "cannot create intention"),
        ("get web db", 0, "Meta[k]:"),
        ("check web db", 1, "Denied"),
        ("check web", 2, "exactly two arguments"),
        ("create -replace web db", 0, "(allow)"),
        ("check web db", 0, "Allowed"),
        ("match -source web", 0, "web => db (allow)"),
        ("list", 0, "Precedence"),
        ("delete web db", 0, "Intention deleted."),
        ("get web db", 1, "not found"),
        ("create -deny default/web default/default/db", 0, "Created: web => db (deny)"),
        ("check web db", 1, "Denied"),
        ("create team/web api", 1, "Enterprise"),
    ] {
        let ran = cli.run(&Vec::from_iter(["intention"].into_iter().chain(words.split(' '))))?;
        let printed = ran.out + &ran.err;
        ensure!(ran.code == code && printed.contains(expected), "{words}: {} {printed}", ran.code);
    }
    Ok(())
}

#[test]
fn an_intention_is_shown_with_its_permissions() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let permission = json!({ "Action": "allow", "HTTP": { "PathPrefix": "/open" } });
    let sources = json!([{ "Name": "web", "Permissions": [permission] }]);
    for entry in [
        json!({ "Kind": "service-defaults", "Name": "db", "Protocol": "http" }),
        json!({ "Kind": "service-intentions", "Name": "db", "Sources": sources }),
    ] {
        server.client().put_ok("/v1/config", entry.to_string())?;
    }
    contains(&cli.output(&["intention", "get", "web", "db"])?, &["Permissions:", "/open"])
}

#[test]
fn usage_counts_instances() -> Result<()> {
    let (_server, cli) = dev_agent()?;
    cli.output(&["services", "register", "-name=web"])?;
    contains(
        &cli.output(&["operator", "usage", "instances", "-all-datacenters"])?,
        &["Instances Total: 1", "connect-proxy", "Count\ndc1         1\n"],
    )
}

#[test]
fn a_debug_archive_has_the_log_and_no_secret() -> Result<()> {
    let server = Launch::dev().args(&["-node-meta=word:s3cret"]).start()?;
    let directory = tempfile::tempdir()?;
    let path = format!("{}/report.tar.gz", directory.path().display());
    let launch = Launch::bare(&[
        "debug",
        "-duration=3s",
        "-output",
        &path,
        "-http-addr",
        &server.http.to_string(),
    ]);
    let mut capture = launch.spawn()?;
    eventually("the end", || {
        server.client().put_ok("/v1/kv/word?token=s3cret", "s3cret")?;
        server.client().get("/v1/acl/info/s3cret")?;
        ensure!(capture.ended()?.is_some());
        Ok(())
    })?;

    // A tar archive holds its files unchanged, so it is enough to decompress it.
    let archive = flate2::read::GzDecoder::new(std::fs::File::open(&path)?);
    let all = std::io::read_to_string(archive)?;
    contains(&all, &["DebugConfig", "consul.raft.commitTime", "/v1/kv/word"])?;
    ensure!(!all.contains("s3cret"), "{all}");
    contains(&launch.run()?.1, &["already exists"])
}
