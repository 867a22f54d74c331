//! The flags with which scripts wait: `status -wait`, `why -wait` and `services find -min`.

use anyhow::{Context, Result, ensure};
use blackbox::commands::{Cli, dev_agent};
use blackbox::expect::contains;
use blackbox::server::Launch;
use serde_json::json;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

/// Runs a command, and requires its exit status and a text on stderr.
fn check(cli: &Cli, line: &str, code: i32, error: &str) -> Result<()> {
    let ran = cli.run(&Vec::from_iter(line.split(' ')))?;

    ensure!(ran.code == code && ran.err.contains(error), "{line}: {ran:?}");
    Ok(())
}

/// Starts a command, and makes a change once it waits for `obstacle`. Returns the output with which it then succeeds.
fn released_by<T>(
    cli: &Cli,
    line: &str,
    obstacle: &str,
    change: impl FnOnce() -> Result<T>,
) -> Result<String> {
    let mut command = cli.command(&Vec::from_iter(line.split(' ')));
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let mut notices = BufReader::new(child.stderr.take().context("stderr is piped")?).lines();

    let has_waited = notices.any(|notice| notice.is_ok_and(|text| text.contains(obstacle)));
    let changed = change();
    let output = child.wait_with_output()?;

    changed?;
    ensure!(has_waited && output.status.success(), "{line}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

#[test]
fn why_and_find_wait_for_check_results() -> Result<()> {
    let (server, cli) = dev_agent()?;
    check(&cli, "why -wait=0s web", 2, "nothing is registered")?;
    check(&cli, "why -for=served web", 1, "wait")?;

    for service in [
        json!({"Name": "web", "ID": "a", "Port": 1}),
        json!({"Name": "web", "ID": "b", "Port": 2, "Check": {"TTL": "1h"}}),
    ] {
        server.client().put_ok("/v1/agent/service/register", service.to_string())?;
    }
    check(&cli, "why -wait=0s -for=withheld web", 2, "Timed out")?;

    let explanation = released_by(&cli, "why -wait web", "service:b has no result", || {
        server.client().put_ok("/v1/agent/check/fail/service:b?note=overloaded", "")
    })?;
    contains(&explanation, &["overloaded"])?;
    check(&cli, "why -wait -for=withheld web", 0, "")?;
    check(&cli, "why -wait=200ms -for=served web", 2, "b is withheld")?;
    check(&cli, "services find web -min=2", 2, "only 1 of 2")?;

    let found = released_by(&cli, "services find web -min=2 -wait=1m", "service:b", || {
        server.client().put_ok("/v1/agent/check/pass/service:b", "")
    })?;
    ensure!(found.lines().count() == 2, "{found}");
    check(&cli, "why -wait -for=served web", 0, "")?;
    check(&cli, "why -wait=0s -for=withheld web", 2, "no instance is withheld")?;

    // Maintenance is a critical check that never gets a result.
    cli.output(&["maint", "-enable", "-service=a"])?;
    check(&cli, "why -wait -for=withheld web", 0, "")
}

#[test]
fn status_waits_for_readiness_size_or_health() -> Result<()> {
    let launch = Launch::durable();
    let server = launch.start()?;
    let cli = server.cli();

    let down = json!({"Name": "db", "Check": {"TTL": "1h"}});
    server.client().put_ok("/v1/agent/service/register", down.to_string())?;
    check(&cli, "status -ready -wait -servers=1", 0, "")?;
    check(&cli, "status -ready -servers=2", 2, "1 of 2 servers")?;
    check(&cli, "status -wait=200ms", 2, "")?;

    let summary = released_by(&cli, "status -wait", "too few healthy instances", || {
        server.client().put_ok("/v1/agent/check/pass/service:db", "")
    })?;
    contains(&summary, &["Nothing needs attention."])?;

    let agent = Launch::client_of(&server, "c1");
    let output = released_by(&cli, "status -ready -wait -members=2", "1 of 2", || agent.start())?;
    ensure!(output.is_empty(), "{output}");
    Ok(())
}

#[test]
fn an_agent_without_a_server_is_not_ready() -> Result<()> {
    let launch = Launch::client();
    let agent = launch.listen()?;

    check(&agent.cli(), "status -ready", 2, "knows no leader")
}
