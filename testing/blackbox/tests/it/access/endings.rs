//! The end of a token that a node uses is reported, and takes nothing out of service silently.

use super::{Caller, ROOT, agent_of, protected, start};
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::findings::Finding;
use blackbox::server::{Launch, Server};
use serde_json::json;

const OF_NODE: &str = r#"node "c1" { policy = "write" }"#;
const OF_WEB: &str = r#"service "web" { policy = "write" }"#;
const OF_DNS: &str = r#"node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }"#;

/// A server that requires tokens from agents, and the caller with its management token.
fn strict_server() -> Result<(Server, Caller)> {
    let server = start(&protected(Launch::durable(), ""))?;
    let root = Caller::new(&server, ROOT);
    root.cli().output(&["operator", "agents", "-require-tokens"])?;
    Ok((server, root))
}

/// Replaces the file with an agent's tokens and its service.
fn configure(launch: &Launch, own: &Caller, dns: &Caller, web: &Caller, port: u16) -> Result<()> {
    let configuration = json!({
        "acl": { "tokens": { "agent": own.secret, "dns": dns.secret } },
        "service": { "name": "web", "port": port, "token": web.secret, "check": { "ttl": "1h", "status": "passing" } },
    });
    Ok(std::fs::write(launch.dir().join("agent.json"), configuration.to_string())?)
}

fn answers(agent: &Server, status: &str) -> Result<()> {
    eventually(status, || agent.dig("web.service.consul")?.has_status(status))
}

#[test]
#[ignore = "full tier: other programs"]
fn an_instance_outlives_its_token_but_cannot_be_changed_with_it() -> Result<()> {
    let (server, root) = strict_server()?;
    let own = root.issue("own", OF_NODE)?;
    let dns = root.issue("dns", OF_DNS)?;
    let web = root.issue("web", OF_WEB)?;
    let launch = agent_of(&server, "c1", "").args(&["-config-file=agent.json"]);
    configure(&launch, &own, &dns, &web, 80)?;
    let agent = launch.listen()?;
    root.sees("/v1/health/checks/web", "passing")?;

    // A restart makes the agent compare all its rows.
    root.revoke(&web)?;
    agent.kill()?;
    configure(&launch, &own, &dns, &web, 81)?;
    let agent = launch.listen()?;

    let finding = Finding::wait_for(&root.cli(), "token-gone", &["c1", "web"])?;
    root.at(&agent).put("/v1/agent/check/warn/service:web", &json!(null))?;
    root.sees("/v1/health/checks/web", "warning")?;
    let registered = root.get("/v1/catalog/service/web")?.json()?;
    ensure!(registered[0]["ServicePort"] == 80, "{registered}");
    ensure!(
        web.at(&agent)
            .put("/v1/agent/service/register", &json!({ "Name": "web", "ID": "2" }))
            .is_err()
    );

    finding.ends_by(
        "put a valid token into the configuration and run `rutter reload` on that node",
        || {
            configure(&launch, &own, &dns, &root.issue("web-2", OF_WEB)?, 81)?;
            root.at(&agent).cli().output(&["reload"])
        },
    )?;
    root.sees("/v1/catalog/service/web", r#""ServicePort":81"#)
}

#[test]
#[ignore = "full tier: other programs"]
fn a_dns_token_is_reported_before_it_expires_and_dns_fails_openly_without_it() -> Result<()> {
    let (server, root) = strict_server()?;
    let own = root.issue("own", OF_NODE)?;
    let expiring = root.issue_with("expiring", OF_DNS, json!({ "ExpirationTTL": "30m" }))?;
    let web = root.issue("web", OF_WEB)?;
    let launch = agent_of(&server, "c1", "").args(&["-config-file=agent.json"]);
    configure(&launch, &own, &expiring, &web, 80)?;
    let agent = launch.listen()?;
    answers(&agent, "NOERROR")?;

    let use_new_token = |name: &str| {
        let dns = root.issue(name, OF_DNS)?;
        configure(&launch, &own, &dns, &web, 80)?;
        root.at(&agent).cli().output(&["reload"])?;
        anyhow::Ok(dns)
    };

    let finding = Finding::wait_for(&root.cli(), "token-expires", &["c1", "min"])?;
    let dns =
        finding.ends_by("put a new token into the configuration", || use_new_token("second"))?;

    root.revoke(&dns)?;
    answers(&agent, "SERVFAIL")?;
    let finding = Finding::wait_for(&root.cli(), "token-gone", &["c1"])?;
    finding.ends_by("put a valid token into the configuration", || use_new_token("third"))?;
    answers(&agent, "NOERROR")
}

#[test]
fn the_tokens_of_access_keys_and_of_scheduled_snapshots_are_reported_before_they_expire()
-> Result<()> {
    let (server, root) = strict_server()?;
    let own = root.issue("own", OF_NODE)?;
    let expiring = root.issue_with("expiring", OF_WEB, json!({ "ExpirationTTL": "30m" }))?;

    let launch = agent_of(&server, "c1", "").args(&["-config-file=agent.json"]);
    let configuration = json!({
        "acl": { "tokens": { "agent": own.secret } },
        "cloud_map": { "port": 0, "access_keys": { "AKID": "secret" }, "acl_tokens": { "AKID": expiring.secret } },
        "snapshot": { "interval": "1h", "path": launch.dir().join("backups"), "token": expiring.secret },
    });
    std::fs::write(launch.dir().join("agent.json"), configuration.to_string())?;
    let _agent = launch.listen()?;

    for purpose in ["the access key AKID", "scheduled snapshots"] {
        // The test above follows the remedy of this kind.
        let _reported = Finding::wait_for(&root.cli(), "token-expires", &["c1", purpose])?;
    }
    Ok(())
}
