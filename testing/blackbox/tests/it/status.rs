//! `rutter status`, and what `rutter reload` prints.

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::server::Launch;
use blackbox::setup::Site;
use serde_json::{Value, json};
use std::net::SocketAddr;

const ROOT: &str = "11111111-2222-4333-8444-555555555555";

/// Waits until the command prints all these texts and exits with this status. Returns its output.
fn shows(cli: &Cli, code: i32, texts: &[&str]) -> Result<String> {
    eventually("the status", || {
        let ran = cli.run(&["status"])?;
        ensure!(ran.code == code && ran.err.is_empty(), "{ran:?}");
        contains(&ran.out, texts)?;
        Ok(ran.out)
    })
}

/// Registers a service whose only instance is critical.
fn register_down(agent: SocketAddr, name: &str) -> Result<()> {
    let service = json!({"Name": name, "Check": {"TTL": "1h"}}).to_string();
    let path = format!("/v1/agent/service/register?token={ROOT}");

    blackbox::http::Http::new(agent).put_ok(&path, service).map(drop)
}

#[test]
fn a_client_agent_shows_versions_backups_and_services_and_outlives_its_server() -> Result<()> {
    let launch = Launch::durable();
    let server = launch.hcl("snapshot { enabled = false }").start()?;
    let agent = Launch::client_of(&server, "c1").start()?;
    let cli = agent.cli();

    let open = "disabled; anyone who reaches the API can write";
    shows(&cli, 0, &["2 alive", open, "gossip off", "none known", "Nothing needs attention."])?;

    let status: Value = serde_json::from_str(&cli.output(&["status", "-format=json"])?)?;
    let used = &status["Members"]["Versions"][0];
    let version =
        used["Version"].as_str().and_then(|it| it.split('+').next()).context("no version")?;
    contains(&cli.output(&["version"])?, &[&format!("rutter v{version}\n")])?;
    ensure!(used["Count"] == 2 && status["Leader"]["Name"] == "n1", "{status}");

    register_down(server.http, "db")?;
    server.client().get("/v1/snapshot")?.expect_status(200)?;
    shows(&cli, 2, &["downloaded from n1", "1 down", "Services that are down: db."])?;

    // That the agent has no copy shows that its server has counted the services.
    server.kill()?;
    shows(&cli, 2, &["no-leader", "downloaded from n1", "neither a leader nor a copy"]).map(drop)
}

#[test]
fn a_narrow_token_sees_its_share_and_learns_what_it_lacks() -> Result<()> {
    let acl = format!(
        r#"acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{ROOT}" dns = "{ROOT}" }} }}"#
    );
    let server = Launch::durable().hcl(&acl).start_until_leader()?;
    let agent = Launch::client_of(&server, "c1").listen()?;
    eventually("the management token", || register_down(server.http, "payroll"))?;
    register_down(server.http, "web")?;

    let links = json!({"Policies": [{"Name": "web"}]});
    let rules = r#"service "web" { policy = "read" } node "n1" { policy = "read" }"#;
    let mut client = server.client();
    client.put_ok(
        &format!("/v1/acl/policy?token={ROOT}"),
        json!({"Name": "web", "Rules": rules}).to_string(),
    )?;
    let token = client.put_ok(&format!("/v1/acl/token?token={ROOT}"), links.to_string())?.json()?;
    let narrow = token["SecretID"].as_str().context("no secret")?;

    for node in [&server, &agent] {
        let with = |token| node.cli().env("CONSUL_HTTP_TOKEN", token);
        let all = shows(&with(ROOT), 2, &["2 alive", "deny by default\n", "down: payroll, web."])?;
        ensure!(!all.contains("Could not see"), "{all}");

        let some = shows(&with(narrow), 2, &["1 alive", "down: web.", "lacks operator:read"])?;
        ensure!(
            !some.contains("payroll") && !some.contains("\nc1") && !some.contains("as c1"),
            "{some}"
        );

        let none = shows(&with(""), 2, &["127.0.0.1:", "lacks service:read", "is unknown"])?;
        ensure!(!none.contains("n1") && !none.contains("web"), "{none}");

        for flag in ["-json", "-all", "-wait=100ms"] {
            let ran = with("").run(&["status", flag])?;
            ensure!(ran.code == 2 && !ran.out.contains("Nothing needs"), "{flag}: {ran:?}");
        }

        with("unknown").run(&["status"])?.has_error(1, &["ACL not found"])?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_machines_token_gets_the_operators_verdict_without_the_details() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;
    let mut agent = site.machine("a1", 2)?;
    let laptop = site.machine("laptop", 3)?;
    agent.join(&server.rutter(&["invite"])?, &[])?;
    laptop.rutter(&["join", &server.rutter(&["invite", "-user"])?])?;

    for machine in [&agent, &laptop] {
        let summary = machine.rutter(&["status", "-all", "-wait"])?;
        ensure!(summary.trim_end().ends_with("Nothing needs attention."), "{summary}");
        machine.rutter(&["doctor"])?;
    }

    // The server's finding quotes its configuration.
    std::fs::write(server.dir().join("config/broken.hcl"), "payroll = true")?;
    ensure!(server.rutter(&["reload"]).is_err());
    server.rutter(&["route", "set", "-force", "shop.example", "web"])?;
    shows(&server.cli(), 2, &["reload-rejected", "payroll"])?;

    for machine in [&agent, &laptop] {
        let texts = ["reload-rejected: The node s1 has", "shop.example cannot be reached"];
        let summary = shows(&machine.cli(), 2, &texts)?;
        let doctor = machine.cli().run(&["doctor", "-json"])?;

        ensure!(doctor.code == 2 && doctor.out.contains("reload-rejected"), "{doctor:?}");
        ensure!(!summary.contains("payroll") && !doctor.out.contains("payroll"), "{summary}");
    }

    server.rutter(&["route", "remove", "shop.example"])?;
    server.rutter(&["operator", "silence", "reload-rejected"])?;
    agent.rutter(&["status", "-wait"]).map(drop)
}

#[test]
fn a_server_that_waits_for_others_does_not_claim_an_empty_registry() -> Result<()> {
    let server = Launch::client().args(&["-server", "-bootstrap-expect=3"]).listen()?;

    let texts = ["Leader:       none", "Services:     not seen", "1 alive", "-bootstrap-expect"];
    shows(&server.cli(), 2, &texts).map(drop)
}

#[test]
fn reload_prints_what_it_could_not_apply_until_that_is_undone() -> Result<()> {
    let launch = Launch::durable().config(&json!({}));
    let server = launch.start()?;
    let cli = server.cli();
    let file = launch.dir().join("config.json");

    let sink = json!({"contents": "a", "syntax": "nixy", "destination": launch.dir().join("out"), "listen": "127.0.0.1:9"});
    let changed = json!({
        "log_level": "warn",
        "domain": "other",
        "connect": {"enabled": true},
        "acl": {"enabled": true, "tokens": {"initial_management": ROOT}},
        "sink": {"template": {"edge": sink}},
        "peering": {"enabled": true},
    });
    std::fs::write(&file, changed.to_string())?;

    let response = server.client().put_ok("/v1/agent/reload", "")?;
    ensure!(response.text().is_empty(), "Consul's clients expect no body: {response:?}");

    let ran = cli.run(&["reload"])?;
    ensure!(ran.code == 0 && ran.out == "Configuration reload triggered\n", "{ran:?}");
    contains(&ran.err, &["need a restart", "domain", "connect.enabled", "initial_management"])?;
    contains(&ran.err, &["listen of sink \"edge\"", "peering", "has no effect"])?;
    ensure!(!ran.err.contains("log_level") && !ran.err.contains(ROOT), "{ran:?}");

    std::fs::write(&file, "{}")?;
    cli.prints(&["reload"], "Configuration reload triggered\n")
}

#[test]
fn a_changed_gossip_key_needs_no_restart_of_a_node_with_a_keyring() -> Result<()> {
    let launch = Launch::durable().config(&json!({"encrypt": "MDEyMzQ1Njc4OWFiY2RlZg=="}));
    let server = launch.start()?;

    let changed = json!({"encrypt": "ZmVkY2JhOTg3NjU0MzIxMA=="});
    std::fs::write(launch.dir().join("config.json"), changed.to_string())?;
    let ran = server.cli().run(&["reload"])?;

    ensure!(ran.code == 0 && !ran.err.contains("restart"), "{ran:?}");
    contains(&ran.err, &["encrypt has changed", "rutter keyring"])
}
