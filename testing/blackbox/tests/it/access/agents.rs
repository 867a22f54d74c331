//! Client agents enforce the servers' ACLs, also without a configuration of their own and without a server.

use super::{Caller, ROOT, agent_of, finds, held_on_disk, protected, start};
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::{contains, resolves};
use blackbox::server::Launch;
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt;

const STALE: &str = "/v1/health/service/web?stale";

#[test]
#[ignore = "full tier: other programs"]
fn agents_enforce_acls_and_follow_their_down_policy() -> Result<()> {
    let server = start(&protected(Launch::durable(), ""))?;
    let root = Caller::new(&server, ROOT);
    let client = |name, keys: &str| agent_of(&server, name, &format!("acl {{ {keys} }}"));
    let kept =
        client("plain", r#"enable_token_persistence = true tokens { agent_recovery = "rescue" }"#);
    let plain = start(&kept)?;
    let strict =
        start(&client("strict", r#"enabled = true down_policy = "deny" token_ttl = "1s""#))?;
    let lax = start(&client("lax", r#"enabled = true down_policy = "allow" token_ttl = "1s""#))?;
    root.register("m1", "web", "10.0.0.1")?;
    let app = root.issue("app", &finds("web"))?;
    for agent in [&plain, &strict, &lax] {
        ensure!(app.at(agent).get("/v1/health/service/web")?.text().contains("10.0.0.1"));
        ensure!(
            agent.client().get_json(STALE)? == json!([]),
            "the servers' default policy applies"
        );
        agent
            .client()
            .put("/v1/agent/service/register", r#"{"Name":"web"}"#)?
            .expect_status(403)?;
    }
    let db = root.issue("db", r#"service "db" { policy = "write" }"#)?.at(&plain);
    let take_over = json!([{ "Service": { "Verb": "set", "Node": "m1", "Service": { "ID": "web", "Service": "db" } } }]);
    db.refused("PUT", "/v1/txn", &take_over, 409, "'service:write' on \\\"web\\\"")?;
    root.revoke(&db)?;
    eventually("the deletion to reach the agent", || {
        db.refused("GET", STALE, &Value::Null, 403, "ACL not found")
    })?;
    ensure!(root.at(&plain).get("/v1/acl/tokens")?.text().contains(&app.secret));
    root.at(&plain).assign("dns", &app)?;
    resolves(&plain, "web", &["10.0.0.1"])?;

    server.kill()?;
    let unconfirmed = "no leader can confirm the token";
    eventually("down_policy deny", || {
        app.at(&strict).refused("GET", STALE, &Value::Null, 403, unconfirmed)
    })?;
    eventually("down_policy allow", || contains(&lax.client().get(STALE)?.text(), &["10.0.0.1"]))?;
    // Only a server has the list.
    lax.client().get("/v1/acl/tokens?stale")?.expect_status(500)?;
    plain.stop()?;
    let plain = kept.listen()?;
    ensure!(app.at(&plain).get(STALE)?.text().contains("10.0.0.1"));
    ensure!(plain.client().get_json(STALE)? == json!([]));
    db.at(&plain).refused("GET", STALE, &Value::Null, 403, unconfirmed)?;
    resolves(&plain, "web", &["10.0.0.1"])?;
    let rescue = Caller::new(&plain, "rescue");
    rescue.ok("GET", "/v1/agent/self", &Value::Null)?;
    ensure!(rescue.get(STALE)?.json()? == json!([]));
    let data = kept.dir().join("data");
    let held = held_on_disk(&kept)?;
    ensure!(held.contains("10.0.0.1") && !held.contains(ROOT) && !held.contains(&app.secret));
    ensure!(std::fs::metadata(data.join("acl-tokens.json"))?.permissions().mode() & 0o777 == 0o600);
    Ok(())
}

#[test]
#[ignore = "full tier: slow"]
fn an_agent_that_restarts_without_a_leader_learns_tokens_from_any_server() -> Result<()> {
    let pair = || protected(Launch::durable(), "").args(&["-bootstrap-expect=2"]);
    let survivor = pair().args(&["-node=n1"]).listen()?;
    let other = start(&pair().args(&["-node=n2", "-join", &survivor.gossip.to_string()]))?;

    let root = Caller::new(&survivor, ROOT);
    root.register("m1", "web", "10.0.0.1")?;
    let app = root.issue("app", &finds("web"))?;

    let launch = agent_of(&survivor, "c1", "leave_on_terminate = false");
    let agent = start(&launch)?;
    app.at(&agent).sees(STALE, "10.0.0.1")?;

    other.kill()?;
    root.sees("/v1/status/leader", r#""""#)?;
    agent.stop()?;
    let agent = launch.listen()?;
    agent.process.wait_for_output(&["following a server"])?;

    ensure!(app.at(&agent).get(STALE)?.expect_status(200)?.text().contains("10.0.0.1"));

    let stranger = Caller::new(&agent, "no-such-secret");
    stranger.refused("GET", STALE, &Value::Null, 403, "no leader can confirm the token")
}
