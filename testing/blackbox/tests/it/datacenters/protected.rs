//! ACLs, gossip keys and TLS across datacenters.

use super::{instance, knows, server_in};
use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::server::{Launch, Server};
use blackbox::tools::printed;
use serde_json::json;

pub const ACL: &str =
    r#"-hcl=primary_datacenter = "dc1" acl { enabled = true default_policy = "deny" }"#;
pub const ROOT: &str = "root-secret";
const OLD: &str = "i0P+gFTkLPg0h53eNYjydg==";
const NEW: &str = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=";

pub fn with_token(at: &Server, secret: &str) -> Cli {
    at.cli().env("CONSUL_HTTP_TOKEN", secret)
}

pub fn field(output: &str, name: &str) -> Result<String> {
    Ok(output
        .lines()
        .find_map(|line| line.strip_prefix(name))
        .context("no such line")?
        .trim()
        .to_owned())
}

/// The servers of a primary and a secondary datacenter.
fn two_with_acls() -> Result<(Server, Server)> {
    let first = format!("-hcl=acl {{ tokens {{ initial_management = {ROOT:?} }} }}");
    let primary = server_in("dc1", "n1").args(&[ACL, &first]).listen()?;
    let secondary = server_in("dc2", "f1")
        .args(&[
            ACL,
            "-retry-interval-wan=200ms",
            "-retry-join-wan",
            &primary.address_of("wan")?.to_string(),
        ])
        .listen()?;
    eventually("the first copy", || {
        with_token(&secondary, ROOT).output(&["acl", "token", "read", "-self"])
    })?;
    knows(&primary, &["dc1", "dc2"])?;
    Ok((primary, secondary))
}

#[test]
fn a_template_that_is_denied_a_service_of_another_datacenter_keeps_its_file() -> Result<()> {
    let (primary, secondary) = two_with_acls()?;
    let root = with_token(&primary, ROOT);
    let rules = |service: &str| {
        format!(
            r#"-rules=service {service:?} {{ policy = "read" }} node_prefix "" {{ policy = "read" }}"#
        )
    };

    let registration = instance("db", "10.0.0.7").to_string();
    primary.client().put_ok(&format!("/v1/catalog/register?token={ROOT}"), registration)?;
    root.output(&["acl", "policy", "create", "-name=sink", &rules("db")])?;
    let secret = root.output(&["acl", "token", "create", "-policy-name=sink", "-secret-only"])?;
    let secret = secret.trim();

    let launch = Launch::client().args(&["-datacenter=dc2", "-node=c1"]).retry_join(&secondary);
    let out = launch.dir().join("out");
    let source = launch.dir().join("in.ctmpl");
    std::fs::write(&source, r#"{{ range service "db@dc1" }}{{ .Address }}{{ end }}"#)?;
    let keys = format!("source = {source:?} destination = {out:?} token = {secret:?}");
    let agent = launch
        .hcl(&format!(r#"sink "template" "t" {{ {keys} reload_interval = "0s" }}"#))
        .listen()?;
    eventually("the file", || contains(&std::fs::read_to_string(&out)?, &["10.0.0.7"]))?;

    root.output(&["acl", "policy", "update", "-name=sink", &rules("web")])?;
    eventually("the finding", || {
        let sinks = agent.client().get(&format!("/v1/rutter/sinks?token={ROOT}"))?.text();
        contains(&sinks, &["it needs service:read", "dc1"])
    })?;
    ensure!(std::fs::read_to_string(&out)? == "10.0.0.7");

    let ran = with_token(&agent, secret).run(&["template", &source.display().to_string()])?;
    ran.has_error(1, &["lacks permission 'service:read'"])
}

#[test]
fn an_agent_gets_from_another_datacenter_what_the_token_of_its_client_or_query_may() -> Result<()> {
    let (primary, secondary) = two_with_acls()?;
    let agent = Launch::client()
        .args(&["-datacenter=dc2", "-node=c1", "-retry-join", &secondary.gossip.to_string()])
        .listen()?;
    knows(&agent, &["dc1", "dc2"])?;
    primary.client().put_ok(
        &format!("/v1/catalog/register?token={ROOT}"),
        instance("db", "10.0.0.7").to_string(),
    )?;
    let query = json!({ "Name": "q", "Token": ROOT, "Service": { "Service": "db", "Failover": { "Datacenters": ["dc1"] } } });
    secondary
        .client()
        .send("POST", &format!("/v1/query?token={ROOT}"), query.to_string().as_bytes())?
        .expect_status(200)?;
    let finds =
        |path: &str| anyhow::Ok(agent.client().get_json(path)?.to_string().contains("10.0.0.7"));
    ensure!(!finds("/v1/health/service/db?dc=dc1")?);
    ensure!(finds("/v1/query/q/execute")?);
    ensure!(!finds("/v1/health/service/db?dc=dc1")?);

    let created =
        with_token(&agent, ROOT).output(&["acl", "token", "create", "-service-identity=web"])?;
    let secret = field(&created, "SecretID:")?;
    ensure!(finds(&format!("/v1/health/service/db?dc=dc1&token={secret}"))?);
    agent.client().put(&format!("/v1/kv/a?dc=dc1&token={secret}"), "")?.expect_status(403)?;
    agent.client().put_ok(&format!("/v1/kv/a?dc=dc1&token={ROOT}"), "").map(drop)
}

#[test]
#[ignore = "full tier: other programs"]
fn a_failover_to_a_datacenter_that_lacks_the_dns_token_fails_and_is_not_denied() -> Result<()> {
    let (primary, secondary) = two_with_acls()?;
    let registration = instance("db", "10.0.0.7").to_string();
    secondary.client().put_ok(&format!("/v1/catalog/register?token={ROOT}"), registration)?;

    let query = json!({ "Name": "q", "Service": { "Service": "db", "Failover": { "Datacenters": ["dc2"] } } });
    let path = format!("/v1/query?token={ROOT}");
    primary.client().send("POST", &path, query.to_string().as_bytes())?.expect_status(200)?;

    // A local token is never replicated, so it stands for a global token that has not arrived yet.
    let operator = with_token(&primary, ROOT);
    let local =
        operator.output(&["acl", "token", "create", "-local", "-policy-name=global-management"])?;
    let local_secret = field(&local, "SecretID:")?;

    for (secret, status) in [(ROOT, "NOERROR"), (local_secret.as_str(), "SERVFAIL")] {
        operator.output(&["acl", "set-agent-token", "dns", secret])?;
        eventually(status, || primary.dig("q.query.consul")?.has_status(status))?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn the_first_query_for_another_datacenter_fails_too_if_the_dns_token_is_unknown() -> Result<()> {
    let (primary, secondary) = two_with_acls()?;
    let registration = instance("db", "10.0.0.7").to_string();
    secondary.client().put_ok(&format!("/v1/catalog/register?token={ROOT}"), registration)?;
    with_token(&primary, ROOT).output(&["acl", "set-agent-token", "dns", "deleted"])?;

    primary.dig("db.service.dc2.consul")?.has_status("SERVFAIL")
}

#[test]
fn the_primary_has_the_acls_of_all_and_each_datacenter_applies_them() -> Result<()> {
    let (primary, secondary) = two_with_acls()?;
    let there = with_token(&primary, ROOT);
    let here = with_token(&secondary, ROOT);
    let rules = r#"-rules=key_prefix "" { policy = "write" }"#;
    here.output(&["acl", "policy", "create", "-name=keys", rules, "-valid-datacenter=dc2"])?;
    let create = |more: &[&str]| {
        here.output(&[&["acl", "token", "create", "-policy-name=keys"], more].concat())
    };
    let global = create(&[])?;
    let local = create(&["-local"])?;
    let secret = field(&global, "SecretID:")?;
    let local_secret = field(&local, "SecretID:")?;
    let put = |at: &Server, secret: &str, more: &[&str]| {
        with_token(at, secret).run(&[&["kv", "put"], more, &["a", "b"]].concat())
    };
    ensure!(
        put(&secondary, &secret, &[])?.code == 0 && put(&secondary, &local_secret, &[])?.code == 0
    );
    ensure!(
        put(&primary, &secret, &[])?.err.contains("Permission denied"),
        "the policy is for dc2"
    );
    ensure!(put(&secondary, &secret, &["-datacenter=dc1"])?.err.contains("Permission denied"));
    ensure!(put(&primary, &secret, &["-datacenter=dc2"])?.code == 0);
    ensure!(put(&primary, &local_secret, &[])?.err.contains("ACL not found"));
    ensure!(primary.client().get("/v1/kv/a?dc=dc2&stale")?.status == 403);
    there.output(&[
        "acl",
        "token",
        "delete",
        &format!("-accessor-id={}", field(&global, "AccessorID:")?),
    ])?;
    eventually("the deletion", || {
        contains(&put(&secondary, &secret, &[])?.err, &["ACL not found"])
    })?;
    let state = secondary.client().get_json("/v1/acl/replication")?;
    ensure!(
        state["SourceDatacenter"] == "dc1" && state["ReplicatedIndex"].as_u64() > Some(0),
        "{state}"
    );

    primary.kill()?;
    let refused = here.run(&["acl", "policy", "create", "-name=late", rules])?;
    ensure!(refused.code == 1, "{refused:?}");
    ensure!(
        put(&secondary, &local_secret, &[])?.code == 0 && put(&secondary, ROOT, &[])?.code == 0
    );
    create(&["-local"])?;
    secondary
        .process
        .wait_for_output(&["ACLs are not replicated from the primary datacenter"])
        .map(drop)
}

#[test]
fn the_key_is_replaced_in_all_datacenters_over_tls() -> Result<()> {
    let directory = tempfile::tempdir()?;
    for words in
        ["tls ca create", "tls cert create -server -dc=dc1", "tls cert create -server -dc=dc2"]
    {
        let mut command = Cli::new().command(&words.split(' ').collect::<Vec<_>>());
        command.current_dir(&directory);
        printed(command)?;
    }
    let protect = |launch: Launch, name: &str| {
        let [ca, cert, key] = [
            "consul-agent-ca".into(),
            format!("{name}-server-consul-0"),
            format!("{name}-server-consul-0-key"),
        ]
        .map(|name: String| directory.path().join(format!("{name}.pem")));
        let tls = format!(
            "-hcl=ca_file = {ca:?} cert_file = {cert:?} key_file = {key:?} verify_incoming = true verify_server_hostname = true"
        );
        launch.args(&["-encrypt", OLD, &tls])
    };
    let one = protect(server_in("dc1", "n1"), "dc1").start()?;
    let two = protect(server_in("dc2", "f1"), "dc2")
        .args(&["-retry-join-wan", &one.address_of("wan")?.to_string()])
        .start()?;
    knows(&one, &["dc1", "dc2"])?;
    let cli = one.cli();
    cli.run(&["keyring", "-use", NEW])?.has_error(1, &["nothing was changed"])?;
    for change in [["-install", NEW], ["-use", NEW], ["-remove", OLD]] {
        cli.output(&["keyring", change[0], change[1]])?;
        one.client().put_ok("/v1/kv/key?dc=dc2", change[0])?;
    }
    let listed = two.cli().output(&["keyring", "-list"])?;
    let parts = [
        format!("WAN:\n  {NEW} [2/2]"),
        format!("dc1 (LAN):\n  {NEW} [1/1]"),
        format!("dc2 (LAN):\n  {NEW} [1/1]"),
    ];
    ensure!(parts.iter().all(|part| listed.contains(part)) && !listed.contains(OLD), "{listed}");
    let unprotected = server_in("dc3", "x1").start()?;
    ensure!(
        unprotected.cli().run(&["join", "-wan", &one.address_of("wan")?.to_string()])?.code == 1
    );
    knows(&one, &["dc1", "dc2"])
}
