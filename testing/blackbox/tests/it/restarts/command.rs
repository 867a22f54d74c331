//! `rutter restart`.

use std::fs;

use anyhow::{Context, Result, ensure};
use blackbox::expect::contains;
use blackbox::server::Launch;
use blackbox::setup::{Machine, Site};

fn refusal(machine: &Machine, arguments: &[&str]) -> Result<String> {
    Ok(format!("{:#}", machine.rutter(arguments).err().context("it was not refused")?))
}

#[test]
fn an_agent_without_a_data_directory_refuses_to_restart() -> Result<()> {
    let server = Launch::dev().start()?;

    let cause = "cannot restart: the agent has refused, and keeps running: an agent without data_dir would lose its data\n";
    server.cli().fails(&["restart"], 1, cause)?;
    server.still_responds()
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_joined_agent_restarts_with_its_own_token_or_says_why_not() -> Result<()> {
    let site = Site::new()?;
    let mut server = site.first_server()?;
    let mut agent = site.machine("a1", 2)?;
    agent.join(&server.rutter(&["invite", "-service=web"])?, &[])?;

    let file = agent.dir().join("config/own.hcl");
    fs::write(&file, "ports { dns = ")?;
    contains(&refusal(&agent, &["restart"])?, &["keeps running", "own.hcl"])?;

    let _taken =
        agent.host.in_its_network(|| Ok(std::net::TcpListener::bind("127.0.0.1:8123")?))?;
    for (block, cause) in [
        ("ports { dns = 8123 }", "ports.dns"),
        ("mesos_dns {}", "mesos_dns"),
        (r#"addresses { dns = "10.0.0.1" }"#, "10.0.0.1"),
    ] {
        fs::write(&file, block)?;
        contains(&refusal(&agent, &["restart"])?, &["keeps running", cause])?;
    }

    fs::write(&file, "ports { dns = 8653 }")?;
    contains(&refusal(&agent, &["restart", "-token="])?, &["agent:write"])?;
    ensure!(!agent.log().contains("restarting"), "{}", agent.log());

    // A repair must not need the servers.
    server.kill();
    agent.rutter(&["restart"])?;
    contains(&agent.log(), &["127.0.0.1:8653"])
}
