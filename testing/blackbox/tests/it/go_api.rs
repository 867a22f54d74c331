//! Consul's Go client uses the whole API; the scenarios are in `testing/clients/go/api`.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::golang;
use blackbox::server::Launch;
use blackbox::stories::fixtures;
use blackbox::tools::printed;
use serde_json::json;
use testkit::scheduled;

fn walk(launch: Launch) -> Result<()> {
    let program = golang::program("api")?;
    let server = launch.config(&json!({ "session_ttl_min": "1s" })).start()?;
    let mut list = Command::new(&program);
    list.arg("list");
    let listed = printed(list)?;
    let scenarios: BTreeSet<&str> = listed.lines().collect();
    ensure!(scenarios.len() >= 36, "a scenario is missing:\n{listed}");

    let mut walk = Command::new(&program);
    for setting in ["CONSUL_HTTP_ADDR", "CONSUL_HTTP_TOKEN", "CONSUL_HTTP_SSL"] {
        walk.env_remove(setting);
    }
    let output = walk.arg(server.http.to_string()).output()?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let passed: BTreeSet<&str> = printed.lines().filter_map(|l| l.strip_prefix("PASS ")).collect();
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(passed == scenarios, "of {scenarios:#?}\nonly some passed:\n{printed}\n{stderr}");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn consuls_go_client_uses_an_agent_in_memory() -> Result<()> {
    walk(Launch::dev())
}

#[test]
#[ignore = "full tier: other programs"]
fn consuls_go_client_uses_a_durable_server() -> Result<()> {
    walk(Launch::in_trio(0))
}

#[test]
#[ignore = "full tier: other programs"]
fn consuls_go_client_uses_each_client_agent() -> Result<()> {
    scheduled::size(1..2, 1..3).try_for_each(|place| walk(Launch::in_trio(place)))
}

#[test]
#[ignore = "full tier: other programs"]
fn requests_and_responses_have_the_fields_of_consuls_go_client() -> Result<()> {
    let mut compare = Command::new(golang::program("api")?);
    let acl = json!({ "enabled": true, "tokens": { "initial_management": "root" } });
    let server = Launch::dev().config(&json!({ "acl": acl })).start()?;
    eventually("the token", || server.client().get_json("/v1/acl/token/self?token=root"))?;

    compare.arg("fields").arg(server.http.to_string()).env("CONSUL_HTTP_TOKEN", "root");
    let found = printed(compare)?;
    let found: BTreeSet<&str> = found.lines().collect();

    let listed = std::fs::read_to_string(fixtures().join("fields.txt"))?;
    let listed: BTreeSet<&str> =
        listed.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();

    ensure!(
        found == listed,
        "not in fields.txt: {:#?}\nno longer different: {:#?}",
        &found - &listed,
        &listed - &found
    );
    Ok(())
}
