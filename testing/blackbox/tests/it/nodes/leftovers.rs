//! What goes with a machine or a person, and what is only listed.

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::{contains, equals};
use blackbox::setup::{Machine, Site};
use serde_json::{Value, json};

use super::{has_services, is_valid, refused, saved_token};

fn laptop(site: &Site, server: &Machine, flags: &[&str]) -> Result<Machine> {
    let laptop = site.machine("laptop", 3)?;
    laptop.rutter(&["join", &server.rutter(&[&["invite"], flags].concat())?])?;

    Ok(laptop)
}

/// Registers an instance on the node `external` through the catalog's API, and returns the index of its last change.
fn register_external(server: &Machine, token: &str, service: &str) -> Result<Value> {
    let token = format!("X-Consul-Token: {token}");
    let curl = ["curl", "-fsS", "--noproxy", "*", "-H", &token];

    let body =
        json!({ "Node": "external", "Address": "10.0.0.50", "Service": { "Service": service } })
            .to_string();
    server.host.run(
        &[&curl[..], &["-XPUT", "-d", &body, "127.0.0.1:8500/v1/catalog/register"]].concat(),
    )?;

    let url = format!("127.0.0.1:8500/v1/catalog/service/{service}");
    let listed: Value = serde_json::from_str(&server.host.run(&[&curl[..], &[&url]].concat())?)?;
    Ok(listed[0]["ModifyIndex"].clone())
}

#[test]
#[ignore = "full tier: namespaces"]
fn the_instances_of_a_user_go_with_each_right_and_with_the_laptop() -> Result<()> {
    let site = Site::new()?;
    let mut server = site.first_server()?;
    server.rutter(&[
        "acl",
        "policy",
        "create",
        "-name=external",
        r#"-rules=node "external" { policy = "write" }"#,
    ])?;
    let laptop =
        laptop(&site, &server, &["-user", "-service=web,api,db,cache", "-policy=external"])?;

    for name in ["web", "api"] {
        laptop.rutter(&[
            "services",
            "register",
            &format!("-name={name}"),
            "-address=10.0.0.3",
            "-port=80",
        ])?;
    }
    register_external(&server, &saved_token(&laptop)?, "cache")?;

    // Whoever registers an instance again takes it over, which wakes no reader.
    let index = register_external(&server, &saved_token(&laptop)?, "db")?;
    equals(register_external(&server, &saved_token(&server)?, "db")?, index)?;

    // The author is stored, by the catalog and by the agent.
    server.init(&[])?;
    contains(
        &server.rutter(&["nodes", "revoke", "laptop", "-service=web"])?,
        &["Deregistered its instances: web."],
    )?;
    has_services(&server, "s1", "api consul")?;

    contains(
        &server.rutter(&["nodes", "remove", "laptop"])?,
        &["Deregistered its instances: api, cache."],
    )?;
    has_services(&server, "s1", "consul")?;
    has_services(&server, "external", "db")?;
    eventually("a content status", || server.rutter(&["status"])).map(drop)
}

#[test]
#[ignore = "full tier: namespaces"]
fn what_an_operator_has_created_is_listed_with_the_commands_that_end_it() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;
    let laptop = laptop(&site, &server, &["-operator"])?;

    register_external(&server, &saved_token(&laptop)?, "db")?;
    laptop.rutter(&["invite", "-description=for the shop"])?;
    let create = ["acl", "token", "create", "-service-identity=web", "-format=json"];
    let token: Value = serde_json::from_str(&laptop.rutter(&create)?)?;
    let token = token["SecretID"].as_str().context("no secret")?;

    // These are another operator's.
    register_external(&server, &saved_token(&server)?, "cache")?;
    server.rutter(&["invite"])?;
    server.rutter(&create)?;

    let removed = server.rutter(&["nodes", "remove", "laptop"])?;
    contains(&removed, &["db@external", "agent for the shop"])?;
    has_services(&server, "external", "cache db")?;
    ensure!(is_valid(&server, token)?);

    let commands =
        Vec::from_iter(removed.lines().filter_map(|line| Some(line.split_once("  rutter ")?.1)));
    equals(commands.len(), 3)?;
    for command in &commands {
        server.rutter(&Vec::from_iter(command.split_whitespace()))?;
    }

    has_services(&server, "external", "cache")?;
    refused(server.rutter(&Vec::from_iter(commands[0].split_whitespace())), "has no instance")?;
    let again: Value =
        serde_json::from_str(&server.rutter(&["nodes", "remove", "laptop", "-format=json"])?)?;
    equals(&again["LeftBehind"], &json!([]))?;

    server.rutter(&["services", "deregister", "-id=cache@external"])?;
    has_services(&server, "external", "")
}

#[test]
#[ignore = "full tier: namespaces"]
fn an_operators_registrations_and_guests_are_traced_to_that_operator() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;
    let laptop = laptop(&site, &server, &["-operator"])?;

    // The command line sends a narrower token in place of each operator's.
    for (machine, id) in [(&laptop, "-id=mine"), (&server, "-id=theirs")] {
        machine.rutter(&[
            "services",
            "register",
            "-name=db",
            id,
            "-address=10.0.0.50",
            "-port=5432",
        ])?;
    }
    let guest = site.machine("guest", 4)?;
    guest.rutter(&["join", &laptop.rutter(&["invite", "-user"])?])?;

    let removed = server.rutter(&["nodes", "remove", "laptop"])?;
    contains(&removed, &["deregister -id=mine", "rutter nodes remove guest"])?;
    ensure!(!removed.contains("theirs"), "{removed}");
    Ok(())
}
