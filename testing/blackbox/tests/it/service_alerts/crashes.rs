//! The causes of programs' ends, and the minimums of services.

use super::{Delivery, receiver};
use anyhow::{Result, ensure};
use blackbox::cluster::{eventually, three_on_loopback_with};
use blackbox::commands::dev_agent;
use blackbox::expect::contains;
use blackbox::server::{Launch, Process, Server};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(40);

/// Runs an instance of `web` that exits with status 7 at SIGUSR1, and waits until it has started.
fn start(agent: &Server, flags: &[&str]) -> Result<Process> {
    let script = "trap 'exit 7' USR1; echo ready; while :; do sleep 0.1; done";
    let process = Launch::bare(&["run", "-name=web", "-drain-delay=0s"])
        .args(flags)
        .args(&["--", "sh", "-c", script])
        .env("CONSUL_HTTP_ADDR", agent.http.to_string())
        .spawn()?;

    process.wait_for_output(&["ready"])?;
    Ok(process)
}

fn end(mut wrapper: Process, signal: Signal) -> Result<()> {
    wrapper.signal(signal)?;
    wrapper.wait_end(LIMIT).map(drop)
}

fn says(agent: &Server, command: &[&str], parts: &[&str]) -> Result<()> {
    eventually("the output", || contains(&agent.cli().run(command)?.out, parts))
}

#[test]
fn why_and_the_history_tell_how_each_program_has_ended() -> Result<()> {
    let (server, cli) = dev_agent()?;

    cli.run(&["run", "-name=web", "-id=a", "--", "sh", "-c", "exit 7"])?;
    cli.run(&["run", "-name=web", "-id=a", "--", "sh", "-c", "ulimit -c 0; kill -SEGV $$"])?;
    cli.run(&["run", "-name=web", "-id=a", "--", "/no/such/program"])?;
    cli.run(&["run", "-name=web", "-id=a", "--", "true"])?;
    end(start(&server, &["-id=a"])?, Signal::SIGKILL)?;
    end(start(&server, &["-id=a"])?, Signal::SIGTERM)?;

    let why = cli.run(&["why", "web"])?.out;
    let history = cli.output(&["history", "web"])?;
    for (label, cause) in [
        ("crash:", "exited with status 7"),
        ("crash:", "was killed by SIGSEGV"),
        ("crash:", "could not be started (status 127)"),
        ("ended:", "exited with status 0"),
        ("crash:", "lost its `rutter run`"),
        ("ended:", "was stopped as planned (SIGTERM)"),
    ] {
        let lines = why.lines().filter(|line| line.contains(label) && line.contains(cause));
        ensure!(lines.count() == 1, "{cause}: {why}");
        contains(&history, &[cause])?;
    }

    ensure!(why.matches("journalctl -u rutter-run@").count() == 1, "{why}");
    Ok(())
}

#[test]
fn more_instances_are_advised_only_if_none_is_withheld() -> Result<()> {
    let (server, cli) = dev_agent()?;

    cli.output(&["services", "register", "-name=web", "-min-healthy=2"])?;
    says(&server, &["why", "web"], &["1 healthy, minimum 2", "start more"])?;

    cli.output(&["maint", "-enable", "-service=web"])?;
    says(&server, &["why", "web"], &["0 healthy, minimum 2", "begin with the withheld instances"])
}

#[test]
#[ignore = "full tier: slow"]
fn a_minimum_outlives_its_instances_until_it_is_withdrawn() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let (receiver, block) = receiver(r#"delay = "0s" services = ["web"]"#)?;

    cli.output(&["services", "register", "-name=web", "-min-healthy=2"])?;
    says(&server, &["services", "min-healthy", "web"], &["2"])?;
    end(start(&server, &["-id=a", "-min-healthy=3"])?, Signal::SIGUSR1)?;
    says(&server, &["status"], &["too few healthy instances: web (1 of 3)"])?;

    // This agent has seen neither the statement nor the crash as they happened.
    let agent = Launch::client_of(&server, "a1").hcl(&block).start()?;
    let alert = Delivery::receive(&receiver)?.respond(200)?;
    contains(&alert.to_string(), &["degraded", "needs 3", "exited with status 7"])?;
    says(&agent, &["why", "web"], &["1 healthy, minimum 3", "exited with status 7"])?;

    cli.output(&["services", "deregister", "-id=web"])?;
    ensure!(Delivery::receive(&receiver)?.respond(200)?["Status"] == "down");
    says(&agent, &["status"], &["Services that are down: web"])?;
    let metrics = agent.client().get("/v1/rutter/service-metrics")?.text();
    contains(&metrics, &[r#"min_healthy{service="web"} 3"#, r#""web",status="passing"} 0"#])?;

    agent.cli().output(&["services", "min-healthy", "web", "0"])?;
    says(&agent, &["status"], &["0 down, 0 degraded"])
}

#[test]
#[ignore = "full tier: several servers"]
fn a_crash_without_a_leader_is_explained_after_the_election() -> Result<()> {
    let servers = three_on_loopback_with(|launch| launch)?;
    let crashing = start(&servers[0], &["-id=a"])?;
    says(&servers[1], &["services", "list"], &["web"])?;

    for server in &servers[1..] {
        server.process.signal(Signal::SIGSTOP)?;
    }
    says(&servers[0], &["status", "-format=json"], &[r#""Leader": null"#])?;
    end(crashing, Signal::SIGUSR1)?;
    for server in &servers[1..] {
        server.process.signal(Signal::SIGCONT)?;
    }

    says(&servers[1], &["why", "web"], &["crash: a on", "exited with status 7", "deregistered"])
}

#[test]
#[ignore = "full tier: slow"]
fn causes_and_minimums_need_the_permission_for_their_service() -> Result<()> {
    const TOKEN: &str = "0b0c0d0e-0000-4000-8000-000000000004";
    let (receiver, block) = receiver(&format!(r#"delay = "0s" token = "{TOKEN}""#))?;
    let acl =
        r#"acl { enabled = true default_policy = "deny" tokens { initial_management = "root" } }"#;
    let server = Launch::dev().hcl(acl).hcl(&block).listen()?;
    let root = server.cli().env("CONSUL_HTTP_TOKEN", "root");
    let mut http = server.client();

    let rules = r#"service "web" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let policy = json!({ "Name": "web", "Rules": rules }).to_string();
    eventually("the policy", || http.put_ok("/v1/acl/policy?token=root", policy.clone()))?;
    root.output(&["acl", "token", "create", "-policy-name=web", "-secret", TOKEN])?;

    for name in ["-name=hidden", "-name=web"] {
        root.run(&["run", name, "-min-healthy=1", "--", "sh", "-c", "exit 7"])?;
    }
    ensure!(Delivery::receive(&receiver)?.respond(200)?["Service"] == "web");

    let nodes = http.get_json("/v1/catalog/nodes?token=root")?;
    let node = Value::as_str(&nodes[0]["Node"]).unwrap_or_default();
    for path in [&format!("why/@{node}"), "history", "service-metrics", "status"] {
        let text = eventually(path, || {
            let text = http.get(&format!("/v1/rutter/{path}?token={TOKEN}"))?.text();
            contains(&text, &["web"]).map(|()| text)
        })?;
        ensure!(!text.contains("hidden"), "{text}");
    }
    Ok(())
}
