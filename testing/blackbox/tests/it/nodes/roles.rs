//! `rutter reset -proxy`, `-docker` and `-load-balancer`, and joining again with such a role.

use std::fs;

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::{contains, equals};
use blackbox::setup::{Machine, Site};
use serde_json::{Value, json};

use super::proxy::{ask, ask_by_name, offer_api};
use super::{is_valid, join_again, listed, refused, saved_token};

fn reset(machine: &Machine, role: &str) -> Result<String> {
    machine.rutter(&["reset", "-dir=node", "-force", role])
}

fn has_no_rules(machine: &Machine) -> Result<()> {
    eventually("a kernel without virtual IPs", || {
        let tables = machine.host.run(&["nft", "list", "tables"])?;
        ensure!(!tables.contains("rutter"), "{tables}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_proxy_ends_with_its_command_or_its_file_and_can_return() -> Result<()> {
    let site = Site::new()?;
    let mut server = site.machine("s1", 1)?;
    let mut agent = site.machine("a1", 2)?;
    offer_api(&mut server)?;
    agent.join(&server.rutter(&["invite", "-proxy"])?, &[])?;
    ask_by_name(&agent)?;

    refused(agent.rutter(&["reset", "-dir=node", "-proxy"]), "-force")?;
    reset(&agent, "-proxy")?;
    has_no_rules(&agent)?;
    ensure!(ask(&agent, "127.0.0.1:10000").is_err(), "the service port is still open");
    equals(&listed(&server, "a1")?["Status"], &json!("alive"))?;

    for command in ["reload", "restart"] {
        agent.rutter(&["join", "-dir=node", "-proxy"])?;
        ask_by_name(&agent)?;

        fs::remove_file(agent.dir().join("config/proxy.hcl"))?;
        agent.rutter(&[command])?;
        has_no_rules(&agent)?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_load_balancer_ends_with_its_process_token_and_record_and_can_return() -> Result<()> {
    blackbox::tools::require(&["haproxy"]);
    let site = Site::new()?;
    let mut server = site.machine("s1", 1)?;
    let mut balancer = site.machine("a1", 2)?;
    offer_api(&mut server)?;

    let invitation = server.rutter(&["invite", "-load-balancer", "-proxy"])?;
    balancer.join(&invitation, &[])?;
    server.rutter(&["route", "set", "10.0.0.2", "api", "-wait"])?;
    ask(&server, "10.0.0.2:80")?;
    let token = fs::read_to_string(balancer.dir().join("config/load-balancer.hcl"))?;
    let token = token.split('"').find(|part| part.len() == 36).unwrap_or_default().to_owned();
    ensure!(is_valid(&server, &token)?);

    // The machine's user may give up only this, and only on its own machine.
    let header = format!("X-Consul-Token: {}", saved_token(&balancer)?);
    for (name, body) in [("a1", r#"{"Services":["web"]}"#), ("s1", r#"{"LoadBalancer":true}"#)] {
        let url = format!("127.0.0.1:8500/v1/rutter/grants/{name}");
        let said = balancer.host.run(&[
            "curl",
            "-s",
            "--noproxy",
            "*",
            "-XDELETE",
            "-H",
            &header,
            "-d",
            body,
            &url,
        ])?;
        contains(&said, &["Permission denied"])?;
    }

    let own_file = balancer.dir().join("config/mine.hcl");
    fs::write(&own_file, r#"sink "haproxy" "edge" { groups = ["*"] }"#)?;
    refused(reset(&balancer, "-load-balancer"), "your own files")?;
    fs::remove_file(own_file)?;

    contains(&reset(&balancer, "-load-balancer")?, &["Stopped HAProxy."])?;
    ensure!(ask(&server, "10.0.0.2:80").is_err(), "HAProxy still answers");
    ensure!(!is_valid(&server, &token)?);
    eventually("the proxy's service port", || ask(&balancer, "127.0.0.1:10000"))?;

    // A boot script does not bring the role back, but a new invitation does.
    join_again(&balancer, &invitation)?;
    let record: Value = listed(&server, "a1")?;
    ensure!(record["LoadBalancer"] == false && record["Status"] == "alive", "{record}");

    join_again(&balancer, &server.rutter(&["invite", "-load-balancer"])?)?;
    eventually("the site", || ask(&server, "10.0.0.2:80"))?;
    equals(&listed(&server, "a1")?["Groups"], &json!(["external"]))
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_machine_stops_serving_containers_and_keeps_running() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;
    let mut agent = site.machine("a1", 2)?;
    agent.join(&server.rutter(&["invite", "-service=web"])?, &[])?;

    // No daemon listens there, so the test cannot reach the Docker of its host.
    let source = r#"source "docker" "local" { host = "unix:///nowhere" }"#;
    fs::write(agent.dir().join("config/docker-host.hcl"), source)?;
    agent.rutter(&["reload"])?;
    eventually("the source", || contains(&agent.outcome("sources")?, &["docker"]))?;

    reset(&agent, "-docker")?;
    ensure!(!agent.dir().join("config/docker-host.hcl").exists());
    eventually("a content status", || server.rutter(&["status"]))?;
    ensure!(!agent.outcome("sources")?.contains("docker"));

    // There is nothing left to undo.
    reset(&agent, "-docker").map(drop)
}
