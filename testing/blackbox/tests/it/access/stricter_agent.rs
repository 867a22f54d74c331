//! A client agent that denies by default, in a cluster that allows by default.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::server::Launch;
use serde_json::json;

#[test]
fn a_transaction_returns_no_key_that_the_agent_denies() -> Result<()> {
    let acls = |policy| json!({ "acl": { "enabled": true, "default_policy": policy } });
    let server = Launch::durable().config(&acls("allow")).start()?;
    let agent = Launch::client_of(&server, "c1").config(&acls("deny")).start_until_leader()?;
    server.client().put_ok("/v1/kv/secret/name", "x")?;

    let read = json!([{ "KV": { "Verb": "get-tree", "Key": "secret/" } }]).to_string();
    let response = eventually("a response", || {
        agent.client().send_with("PUT", "/v1/txn", &[], read.as_bytes())?.expect_status(200)
    })?;

    ensure!(response.json()?["Results"] == json!([]), "{}", response.text());
    Ok(())
}
