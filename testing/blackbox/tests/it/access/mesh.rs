//! The protective keys of the mesh are applied or fail closed, also at agents that do not have them.

use super::{Caller, start};
use anyhow::{Result, ensure};
use blackbox::server::{Launch, Server};
use serde_json::{Value, json};

fn server_and_agent(keys: &str) -> Result<[Server; 2]> {
    let server = Launch::durable().hcl("connect { enabled = true }").hcl(keys).start()?;
    let agent = start(&Launch::client_of(&server, "a"))?;
    Ok([server, agent])
}

/// Whether a service may connect to `db`, on which both endpoints must agree.
fn allows(node: &Server, source: &str) -> Result<bool> {
    let uri = format!("spiffe://x.consul/ns/default/dc/dc1/svc/{source}");
    let body = json!({ "Target": "db", "ClientCertURI": uri });
    let found = Caller::new(node, "").ok("POST", "/v1/agent/connect/authorize", &body)?;
    let path = format!("/v1/connect/intentions/check?source={source}&destination=db");
    ensure!(node.client().get_json(&path)?["Allowed"] == found["Authorized"]);
    Ok(found["Authorized"] == true)
}

#[test]
fn configured_intentions_decide_at_servers_and_agents() -> Result<()> {
    let nodes = server_and_agent(
        r#"default_intention_policy = "deny"
        config_entries {
          bootstrap { kind = "service-intentions" name = "db" sources { name = "web" action = "allow" } }
          bootstrap { kind = "proxy-defaults" name = "global" }
        }"#,
    )?;
    for node in &nodes {
        ensure!(allows(node, "web")? && !allows(node, "other")?);
    }
    // They are no data of clients, so the cluster still accepts any snapshot.
    let empty = Launch::dev().start()?;
    nodes[0].client().put_ok("/v1/snapshot", empty.client().get("/v1/snapshot")?.body)?;
    blackbox::cluster::eventually("the entries", || {
        nodes[0].client().get("/v1/config/proxy-defaults/global")?.expect_status(200).map(drop)
    })
}

#[test]
fn what_cannot_be_applied_fails_closed() -> Result<()> {
    let nodes = server_and_agent(
        r#"connect { ca_provider = "vault" }
        config_entries { bootstrap = [{ kind = "service-intentions" name = "db" sorces = [] }] }"#,
    )?;
    for node in &nodes {
        ensure!(!allows(node, "web")?);
        for path in ["/v1/connect/ca/roots", "/v1/agent/connect/ca/leaf/web"] {
            Caller::new(node, "").refused("GET", path, &Value::Null, 500, "ca_provider")?;
        }
    }
    Ok(())
}
