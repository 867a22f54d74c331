//! `rutter nodes`, and `rutter join` on a machine that is a member already.

mod advice;
mod groups;
mod leftovers;
mod lent_tokens;
mod lives;
mod proxy;
mod roles;
pub(crate) mod servers;

use std::fs;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::{contains, equals};
use blackbox::setup::{Machine, Site, recovery_secret, refused};
use serde_json::Value;

const SETTINGS: &str = r#"-rules=key_prefix "settings/" { policy = "write" }"#;

const GRANT_DB: &str = "`rutter nodes grant a1 -service=db`";

/// Runs `join` beside the machine's running agent.
fn join_again(machine: &Machine, invitation: &str) -> Result<String> {
    machine.rutter(&["join", "-dir=node", invitation])
}

/// Waits until the catalog has exactly these services on a node.
fn has_services(server: &Machine, node: &str, expected: &str) -> Result<()> {
    eventually(&format!("the services {expected:?} on {node}"), || {
        let listed = server.rutter(&["catalog", "services", &format!("-node={node}")])?;
        let listed = Vec::from_iter(listed.lines().filter(|line| !line.contains(' '))).join(" ");
        equals(listed, expected)
    })
}

/// Waits until a command prints these texts, whatever its exit status is.
fn shows(machine: &Machine, arguments: &[&str], texts: &[&str]) -> Result<()> {
    eventually(&format!("{texts:?} from {arguments:?}"), || {
        let output = machine.cli().run(arguments)?.out;
        contains(&Vec::from_iter(output.split_whitespace()).join(" "), texts)
    })
}

/// The entry of `rutter nodes list` for a machine.
fn listed(server: &Machine, name: &str) -> Result<Value> {
    let all: Vec<Value> =
        serde_json::from_str(&server.rutter(&["nodes", "list", "-all", "-format=json"])?)?;
    all.into_iter()
        .find(|machine| machine["Name"] == name)
        .with_context(|| format!("{name} is not listed"))
}

/// Whether the cluster accepts a token.
fn is_valid(server: &Machine, token: &str) -> Result<bool> {
    match server.rutter(&["acl", "token", "read", "-self", &format!("-token={token}")]) {
        Ok(_) => Ok(true),
        Err(error) => contains(&format!("{error:#}"), &["ACL not found"]).map(|()| false),
    }
}

fn saved_token(machine: &Machine) -> Result<String> {
    machine.rutter(&["credentials", "-token"])
}

fn starts(machine: &Machine) -> usize {
    machine.log().matches("rutter agent running!").count()
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_running_machine_gains_and_loses_services_and_policies() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;
    let mut agent = site.machine("a1", 2)?;
    server.rutter(&["acl", "policy", "create", "-name=settings", SETTINGS])?;

    // The machine has no token for services yet, so its agent must fetch one.
    fs::create_dir_all(agent.dir().join("config"))?;
    fs::write(agent.dir().join("config/db.hcl"), r#"service { name = "db" port = 5432 }"#)?;
    agent.join(&server.rutter(&["invite"])?, &[])?;

    refused(agent.rutter(&["nodes", "grant", "a1", "-service=db"]), "acl:write")?;
    refused(agent.rutter(&["nodes", "remove", "-force", "s1"]), "acl:write")?;
    refused(
        server.rutter(&["nodes", "grant", "a1", "-service=db", "-policy=absent"]),
        "no policy is named",
    )?;
    refused(server.rutter(&["nodes", "grant", "a9", "-service=db"]), "no machine is named")?;
    refused(
        server.rutter(&["nodes", "revoke", "s1", "-policy=global-management"]),
        "comes with the role",
    )?;
    refused(server.rutter(&["nodes", "revoke", "a1", "-load-balancer"]), "reset -load-balancer")?;
    refused(server.rutter(&["nodes", "grant", "a1", "-load-balancer"]), "invite -load-balancer")?;
    has_services(&server, "a1", "")?;
    shows(&agent, &["why", "db"], &[GRANT_DB])?;
    shows(&server, &["status"], &[GRANT_DB])?;

    server.rutter(&["nodes", "grant", "a1", "-service=db,web", "-policy=settings"])?;
    eventually("the policy", || agent.rutter(&["kv", "put", "settings/a", "1"]))?;
    agent.rutter(&["services", "register", "-name=web", "-port=80"])?;
    has_services(&server, "a1", "db web")?;

    // A program's token reveals no other token of the machine.
    let token = format!(
        "X-Consul-Token: {}",
        fs::read_to_string(agent.dir().join("data/services.token"))?.trim()
    );
    for method in ["PUT", "DELETE"] {
        let request = [
            "-X",
            method,
            "-H",
            &token,
            "-d",
            r#"{"Node": "a1"}"#,
            "127.0.0.1:8500/v1/rutter/admission",
        ];
        let response =
            agent.host.run(&[&["curl", "-s", "--noproxy", "*"], &request[..]].concat())?;
        ensure!(!response.contains("Token\"") && response != "true", "{response}");
    }

    let revoked = server.rutter(&["nodes", "revoke", "a1", "-service=db", "-policy=settings"])?;
    contains(&revoked, &["a1 now has service=web.", "Deregistered its instances: db."])?;
    eventually("a refusal", || {
        refused(agent.rutter(&["kv", "put", "settings/a", "2"]), "key:write")
    })?;

    // The agent still has the definition, and tries it again when it starts.
    agent.spawn(&["join"])?;
    agent.wait_until_ready()?;
    agent.rutter(&["services", "register", "-name=web", "-id=web-2", "-port=81"])?;
    has_services(&server, "a1", "web")?;
    shows(&agent, &["why", "db"], &[GRANT_DB])?;
    shows(&server, &["status"], &["remove its definition", GRANT_DB])?;

    server.rutter(&["nodes", "grant", "a1", "-service=db"])?;
    has_services(&server, "a1", "db web")?;

    removes_only_a_revoked_registration(&server, &agent)
}

/// The machine's user can remove a revoked registration. A program cannot, and neither can remove an instance of a
/// service that was registered with another token and is in use.
fn removes_only_a_revoked_registration(server: &Machine, agent: &Machine) -> Result<()> {
    let operator = format!("-token={}", saved_token(server)?);
    agent.rutter(&["services", "register", &operator, "-name=other", "-port=82"])?;
    shows(agent, &["catalog", "services", "-node=a1"], &["other"])?;
    refused(agent.rutter(&["services", "deregister", "-id=other"]), "service:write")?;

    agent.rutter(&["services", "deregister", "-id=web-2"])?;
    server.rutter(&["nodes", "revoke", "a1", "-service=web"])?;
    shows(server, &["status"], &["`rutter services deregister -id=web` on a1"])?;

    let as_program = ["services", "deregister", "-token-file=node/data/services.token", "-id=web"];
    shows(agent, &["why", "web"], &["nodes grant a1 -service=web"])?;
    refused(agent.rutter(&as_program), "service:write")?;
    agent.rutter(&["services", "deregister", "-id=web"])?;
    refused(agent.rutter(&["services", "deregister", "-id=web"]), "Unknown service")
}

#[test]
#[ignore = "full tier: namespaces"]
fn joining_again_restarts_only_a_machine_that_has_lost_its_admission() -> Result<()> {
    let site = Site::new()?;
    let mut server = site.first_server()?;
    let mut agent = site.machine("a1", 2)?;
    let secret = recovery_secret(&server.log()).context("no recovery secret")?;
    fs::write(server.home().join("secret"), secret)?;

    let group = server.rutter(&["invite", "-uses=unlimited"])?;
    server.rutter(&["snapshot", "save", "early.snap"])?;
    agent.join(&group, &[])?;

    let membership = agent.dir().join("config/setup.hcl");
    fs::write(&membership, fs::read_to_string(&membership)? + "node_meta { rack = \"r1\" }\n")?;
    fs::write(agent.dir().join("config/web.hcl"), r#"service { name = "web" port = 80 }"#)?;

    join_again(&agent, &group)?;
    join_again(&agent, &server.rutter(&["invite"])?)?;
    join_again(&agent, &server.rutter(&["invite", "-service=web"])?)?;
    has_services(&server, "a1", "web")?;
    ensure!(starts(&agent) == 1, "{}", agent.log());

    server.kill();
    fs::remove_dir_all(server.dir())?;
    let waiting = agent
        .command(&["join", "-dir=node", "-wait", &group])
        .stdout(std::process::Stdio::null())
        .spawn();
    server.init(&["-restore=early.snap", "-secret-file=secret"])?;

    ensure!(waiting?.wait()?.success(), "{}", agent.log());
    ensure!(listed(&server, "a1")?["Status"] == "alive" && starts(&agent) == 2, "{}", agent.log());
    agent.rutter(&["catalog", "services"])?;
    contains(&fs::read_to_string(&membership)?, &["rack = \"r1\""])
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_user_reads_and_has_what_the_invitation_names_for_a_limited_time() -> Result<()> {
    let site = Site::new()?;
    let mut server = site.machine("s1", 1)?;
    let laptops = [site.machine("pc", 2)?, site.machine("job", 3)?];
    server.init(&[])?;
    server.rutter(&["acl", "policy", "create", "-name=settings", SETTINGS])?;
    refused(server.rutter(&["invite", "-access-ttl=1h"]), "a user or an operator")?;

    laptops[0].rutter(&["join", &server.rutter(&["invite", "-user", "-policy=settings"])?])?;
    contains(&laptops[0].rutter(&["catalog", "nodes"])?, &["s1"])?;
    laptops[0].rutter(&["kv", "put", "settings/a", "1"])?;
    refused(laptops[0].rutter(&["kv", "put", "other", "1"]), "key:write")?;
    refused(laptops[0].rutter(&["invite"]), "acl:write")?;

    eventually("its version and its last contact", || {
        laptops[0].rutter(&["catalog", "nodes"])?;
        let entry = listed(&server, "pc")?;
        ensure!(
            entry["Role"] == "user" && entry["Version"] != "" && entry["LastContact"].is_string(),
            "{entry}"
        );
        Ok(())
    })?;

    laptops[1].rutter(&["join", &server.rutter(&["invite", "-user", "-access-ttl=1s"])?])?;
    eventually("the end of its access", || {
        refused(laptops[1].rutter(&["catalog", "nodes"]), "ACL not found")
    })?;
    ensure!(listed(&server, "job")?["Status"] == "expired");
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_repeated_init_keeps_the_token_that_works() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;
    let first = saved_token(&server)?;

    let delete = |token: &str, by: &str| -> Result<String> {
        let read = server.rutter(&[
            "acl",
            "token",
            "read",
            "-self",
            "-format=json",
            &format!("-token={token}"),
        ])?;
        let accessor = serde_json::from_str::<Value>(&read)?["AccessorID"]
            .as_str()
            .context("no ID")?
            .to_owned();
        server.rutter(&[
            "acl",
            "token",
            "delete",
            &format!("-accessor-id={accessor}"),
            &format!("-token={by}"),
        ])
    };

    for deletes_the_new_token in [true, false] {
        server.rutter(&["join", &server.rutter(&["invite", "-operator"])?])?;
        let second = saved_token(&server)?;
        let (dead, working) =
            if deletes_the_new_token { (&second, &first) } else { (&first, &second) };
        delete(dead, working)?;

        server.rutter(&["init", "-dir=node"])?;
        ensure!(
            saved_token(&server)? == *working,
            "deletes the new token: {deletes_the_new_token}"
        );
    }
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_backup_does_not_readmit_a_removed_operator() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;
    let laptop = site.machine("pc", 2)?;
    laptop.rutter(&["join", &server.rutter(&["invite", "-operator"])?])?;

    server.rutter(&["snapshot", "save", "backup.snap"])?;

    server.rutter(&["nodes", "remove", "pc"])?;
    server.rutter(&["snapshot", "restore", "backup.snap"])?;
    refused(laptop.rutter(&["catalog", "nodes"]), "ACL not found")
}
