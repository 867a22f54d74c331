//! The way of a finding from a part of a client agent to every list, through ACLs and silences, and its end.

use anyhow::{Result, ensure};
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::findings::{Finding, entries};
use blackbox::server::{Launch, Server};
use blackbox::wait::{SOON, until_at_ease};
use std::fs;
use std::time::Duration;

const ACLS: &str = r#"acl {
    enabled = true
    default_policy = "deny"
    tokens { initial_management = "root" default = "root" }
}"#;

/// A sink whose check prints a secret and fails, and a source that reads the file `list`.
const PARTS: &str = r#"
    sink "template" "out" { contents = "PRINTED" destination = "out" check = "cat {{.}}; false" }
    source "file" "main" { path = "list" }
"#;

fn run(cli: &Cli, line: &str) -> Result<String> {
    cli.output(&Vec::from_iter(line.split(' ')))
}

/// The command line of a node, with a new token that has `operator:read` and these rules.
fn viewer(at: &Server, name: &str, rules: &str) -> Result<Cli> {
    let cli = at.cli();
    let rules = format!("operator = \"read\"\n{rules}");
    cli.output(&["acl", "policy", "create", "-name", name, "-rules", &rules])?;

    let token = run(&cli, &format!("acl token create -format=json -policy-name={name}"))?;
    let token: serde_json::Value = serde_json::from_str(&token)?;
    Ok(cli.env("CONSUL_HTTP_TOKEN", token["SecretID"].as_str().unwrap_or_default()))
}

fn health(cli: &Cli) -> Result<String> {
    Ok(cli.run(&["operator", "health"])?.out)
}

/// Waits until the gauge of the server has so many findings of the kind `failing`.
fn failures_come_to(server: &Server, count: usize) -> Result<()> {
    until_at_ease(&format!("{count} failures"), 6 * SOON, Duration::from_millis(500), || {
        let gauge = format!(r#"rutter_findings{{kind="failing",urgency="problem"}} {count}"#);
        contains(&server.client().get("/metrics")?.text(), &[&gauge])
    })
}

#[test]
#[ignore = "full tier: slow"]
fn the_findings_of_an_agent_are_listed_everywhere_until_their_cause_or_their_node_ends()
-> Result<()> {
    let server = Launch::durable().hcl(ACLS).start()?;
    let launch = Launch::client_of(&server, "edge7").hcl(ACLS).hcl(PARTS);
    fs::write(launch.dir().join("list"), "payroll 224.0.0.1:80\n")?;
    let agent = launch.start()?;
    let bystander = Launch::client_of(&server, "other").hcl(ACLS).start()?;

    let cli = bystander.cli();
    let stuck = Finding::wait_for(&cli, "failing", &["edge7", "template/out", "check rejected"])?;
    let mistake = Finding::wait_for(&cli, "bad-input", &["file/main", "payroll"])?;
    failures_come_to(&server, 1)?;

    contains(&agent.cli().run(&["sinks"])?.out, &["PRINTED"])?;
    for node in [&server, &agent, &bystander] {
        let text = health(&node.cli())?;
        ensure!(text.matches("template/out").count() == 1 && !text.contains("PRINTED"), "{text}");
    }

    let narrow = viewer(&bystander, "narrow", "")?;
    let text = health(&narrow)?;
    contains(&text, &["failing: at least one node"])?;
    ensure!(!text.contains("edge7") && !text.contains("payroll"), "{text}");

    let text = health(&viewer(&server, "nodes", r#"node_prefix "" { policy = "read" }"#)?)?;
    contains(&text, &["edge7: the source file/main", "agent:read"])?;
    ensure!(!text.contains("payroll"), "{text}");

    mistake.ends_by("rutter sources", || {
        Ok(fs::write(launch.dir().join("list"), "payroll 10.0.0.1:80\n")?)
    })?;
    silences_apply_everywhere(&server, &cli, &narrow)?;
    stuck.ends_by("rutter sinks", || agent.kill())
}

fn silences_apply_everywhere(server: &Server, cli: &Cli, narrow: &Cli) -> Result<()> {
    ensure!(run(narrow, "operator silence failing").is_err());
    for mistake in ["faling", "-for=-1h failing", "-undo failing"] {
        ensure!(run(cli, &format!("operator silence {mistake}")).is_err(), "{mistake}");
    }

    let of_another = run(cli, "operator silence -node=other failing")?;
    contains(&of_another, &["No finding of the cluster matches", "- failing: edge7"])?;

    run(cli, "operator silence -node=edge7 -reason=rebuilding failing")?;
    failures_come_to(server, 0)?;
    contains(&health(cli)?, &["Silenced:", "-node=edge7 (rebuilding)", "template/out"])?;
    contains(&cli.run(&["doctor"])?.out, &["1 silenced"])?;
    ensure!(server.client().get_json("/v1/config/")? == serde_json::json!([]));

    let text = health(narrow)?;
    ensure!(text.contains("-node=<hidden>") && !text.contains("edge7"), "{text}");
    ensure!(entries(narrow)?.iter().all(|entry| entry["Kind"] != "failing"));

    // This replaces the silence by one that expires.
    run(cli, "operator silence -node=EDGE7 -for=1s failing")?;
    failures_come_to(server, 1)?;
    contains(&run(cli, "operator silence -undo -node=other failing")?, &["Nothing is silenced"])
}

#[test]
#[ignore = "full tier: slow"]
fn a_node_with_the_wrong_gossip_key_is_reported_while_it_keeps_trying() -> Result<()> {
    let encrypt = || anyhow::Ok(format!("-encrypt={}", Cli::new().output(&["keygen"])?.trim()));
    let server = Launch::durable().args(&[encrypt()?]).start()?;
    let launch = Launch::client_of(&server, "c1").args(&[&encrypt()?, "-retry-interval=1s"]);
    let stranger = launch.listen()?;

    Finding::wait_for(&server.cli(), "join-refused", &["127.0.0.1", "key"])?
        .ends_by("stop the other node", || stranger.kill())
}

#[test]
#[ignore = "full tier: slow"]
fn an_agent_that_cannot_save_its_cache_is_reported() -> Result<()> {
    let server = Launch::durable().start()?;
    let launch = Launch::client_of(&server, "c1");
    let in_the_way = launch.dir().join("data/held");
    fs::create_dir_all(&in_the_way)?;
    let _agent = launch.start()?;

    Finding::wait_for(&server.cli(), "storage-failing", &["c1", "cache is not saved"])?
        .ends_by("data directory", || Ok(fs::remove_dir(&in_the_way)?))
}
