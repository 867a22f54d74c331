//! Servers check their client agents: what an agent receives, and with which token it writes.

use super::{Caller, ROOT, agent_of, finds, held_on_disk, protected, start};
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::{contains, lacks};
use blackbox::findings::Finding;
use blackbox::server::{Launch, Server};
use blackbox::wait::until_at_ease;
use serde_json::{Value, json};
use std::time::Duration;

fn server() -> Result<(Server, Caller)> {
    let server = start(&protected(Launch::durable(), ""))?;
    let root = Caller::new(&server, ROOT);
    Ok((server, root))
}

fn writes(service: &str) -> String {
    format!(r#"service {service:?} {{ policy = "write" }} "#)
}

#[test]
fn a_full_replica_holds_only_what_the_tokens_of_its_clients_may_read() -> Result<()> {
    let (server, root) = server()?;
    let app = root.issue("app", r#"key_prefix "app/" { policy = "read" }"#)?;
    let other = root.issue("private-policy", &finds("db"))?;
    root.put("/v1/kv/app/a", &json!("readable-value"))?;
    root.put("/v1/kv/vault/a", &json!("private-value"))?;
    root.register("private-node", "private-service", "10.0.0.1")?;
    let query = json!({ "Name": "q", "Token": other.secret, "Service": { "Service": "db" } });
    root.ok("POST", "/v1/query", &query)?;
    let launch = agent_of(&server, "c1", r#"replica = "full""#);
    let agent = launch.listen()?;
    app.at(&agent).sees("/v1/kv/?recurse", "app/a")?;
    agent.stop()?;

    let held = held_on_disk(&launch)?;
    ensure!(held.contains("readable-value"));
    for text in ["private-", "global-management", ROOT, &app.secret, &other.secret] {
        ensure!(!held.contains(text), "the agent has {text}");
    }
    Ok(())
}

#[test]
fn an_agent_responds_as_a_server_does_while_rules_change() -> Result<()> {
    let (server, root) = server()?;
    let agent = agent_of(&server, "c1", "").listen()?;
    root.sees("/v1/catalog/node/c1", "lan")?;
    for name in ["web", "db"] {
        root.register(&format!("of-{name}"), name, "10.0.0.1")?;
        root.put(&format!("/v1/kv/{name}/a"), &json!("1"))?;
        root.put("/v1/session/create", &json!({ "Node": format!("of-{name}"), "NodeChecks": [] }))?;
        root.put("/v1/config", &json!({ "Kind": "service-defaults", "Name": name }))?;
        root.ok("POST", "/v1/query", &json!({ "Name": name, "Service": { "Service": name } }))?;
    }
    let paths = "kv/?recurse kv/?keys&separator=/ kv/db/a catalog/services catalog/nodes catalog/service/db \
                 catalog/node/of-db health/service/web health/state/any health/checks/db session/list \
                 session/node/of-db config/service-defaults config/service-defaults/db query query/db/execute \
                 connect/intentions acl/token/self acl/policies internal/ui/services operator/raft/configuration";
    let token = root.issue("changing", "")?;
    let all = ["key", "service", "node", "session", "query"]
        .map(|it| format!(r#"{it}_prefix "" {{ policy = "read" }} "#));
    for rules in [
        finds("web"),
        all.concat(),
        writes("db"),
        r#"key_prefix "web/" { policy = "read" }"#.into(),
        String::new(),
    ] {
        root.change(&token, &rules)?;
        for path in paths.split_whitespace().map(|path| format!("/v1/{path}")) {
            let response = |at| -> Result<_> {
                let it = token.at(at).get(&path)?;
                Ok((it.status, it.header("X-Consul-Results-Filtered-By-ACLs").is_some(), it.text()))
            };
            let ours = response(&agent)?;
            let theirs = response(&server)?;
            ensure!(ours == theirs, "{path} with {rules}:\n{ours:?}\ninstead of\n{theirs:?}");
        }
    }
    Ok(())
}

#[test]
fn a_query_runs_at_an_agent_with_its_own_token_until_that_is_deleted() -> Result<()> {
    let (server, root) = server()?;
    let agent = agent_of(&server, "c1", "").listen()?;
    let token = root.issue("of-query", &finds("db"))?;
    root.register("far", "db", "10.0.0.7")?;
    let query = json!({ "Name": "q", "Token": token.secret, "Service": { "Service": "db" } });
    root.ok("POST", "/v1/query", &query)?;
    let anonymous = Caller::new(&agent, "");
    anonymous.sees("/v1/query/q/execute", "10.0.0.7")?;
    ensure!(anonymous.get("/v1/health/service/db")?.json()? == json!([]));
    root.revoke(&token)?;
    ensure!(!anonymous.get("/v1/query/q/execute")?.text().contains("10.0.0.7"));
    Ok(())
}

#[test]
#[ignore = "full tier: slow"]
fn a_definition_is_registered_with_its_token_or_not_at_all() -> Result<()> {
    let (server, root) = server()?;
    let web = root.issue("web", &writes("web"))?;
    let definitions = format!(
        r#"services = [{{ name = "web" token = {0:?} }}, {{ name = "db" token = {0:?} }},
                       {{ name = "unknown" token = "wrong" }}, {{ name = "plain" }}]"#,
        web.secret
    );
    let _agent = agent_of(&server, "c1", &definitions).listen()?;
    root.finds_on("c1", &["web"])?;
    root.change(&web, &(writes("web") + &writes("db")))?;
    root.finds_on("c1", &["db", "web"])?;

    // What was registered validly outlives its token.
    root.revoke(&web)?;
    root.sees("/v1/rutter/health", "uses for the service db")?;
    root.finds_on("c1", &["db", "web"])
}

#[test]
fn an_agent_without_a_token_registers_nothing_from_its_files() -> Result<()> {
    let (server, root) = server()?;
    let blocks = r#"service { name = "web" } check { name = "disk" ttl = "1h" } source "file" "f" { path = "s.json" }"#;
    let launch = agent_of(&server, "c1", blocks);
    let listed = json!({ "service": { "name": "db" } });
    std::fs::write(launch.dir().join("s.json"), listed.to_string())?;
    let agent = launch.listen()?;

    let remedy = "acl.tokens.config_file_service_registration";
    agent.process.wait_for_output(&["server refuses registrations", remedy])?;
    root.at(&agent).sees("/v1/rutter/sources", "set the source's `token`")?;
    root.sees("/v1/rutter/health", "c1 cannot write")?;
    root.finds_on("c1", &[])?;
    ensure!(!root.get("/v1/health/node/c1")?.text().contains("disk"));

    let token = root.issue("files", &(writes("web") + r#"node "c1" { policy = "write" }"#))?;
    root.at(&agent).assign("config_file_service_registration", &token)?;
    root.finds_on("c1", &["web"])?;
    root.sees("/v1/health/node/c1", "disk")
}

#[test]
fn what_an_agent_has_registered_without_a_token_stays_and_is_reported() -> Result<()> {
    let (server, root) = server()?;
    let open = root.issue("open", &writes("web"))?;
    let anonymous = "-accessor-id=anonymous";
    root.cli().output(&["acl", "token", "update", anonymous, "-policy-name=open"])?;
    let agent = agent_of(&server, "c1", r#"service { name = "web" }"#).listen()?;
    root.finds_on("c1", &["web"])?;

    root.change(&open, "")?;
    let words = ["c1 has no token", "acl.tokens.config_file_service_registration"];
    let finding = Finding::wait_for(&root.cli(), "agent-refused", &words)?;
    root.finds_on("c1", &["web"])?;

    let web = root.issue("web", &writes("web"))?;
    finding.ends_by("a valid token", || {
        root.at(&agent).assign("config_file_service_registration", &web)
    })
}

#[test]
fn tokens_are_required_after_a_dry_run_that_lists_who_has_none() -> Result<()> {
    let (server, root) = server()?;
    let rules = r#"node_prefix "" { policy = "write" } "#.to_owned() + &writes("web");
    let own = root.issue("own", &rules)?;
    let db = root.issue("db", &writes("db"))?;
    let web = r#"service { name = "web" }"#;
    let with_token = format!("{web} acl {{ tokens {{ agent = {:?} }} }}", own.secret);
    let _equipped = agent_of(&server, "equipped", &with_token).listen()?;
    let bare = agent_of(&server, "bare", "").listen()?;
    root.finds_on("equipped", &["web"])?;
    root.sees("/v1/catalog/node/bare", "lan")?;

    let require = |flags: &[&str]| {
        root.cli().run(&[&["operator", "agents", "-require-tokens"], flags].concat())
    };
    for (flags, code, now) in
        [(&["-dry-run"][..], 0, false), (&[], 1, false), (&["-force"], 0, true)]
    {
        let ran = require(flags)?;
        ensure!(ran.code == code && ran.out.contains(&format!("Require tokens: {now}")), "{ran:?}");
        ensure!(
            ran.out.contains("- bare has no token") && !ran.out.contains("equipped"),
            "{ran:?}"
        );
    }
    db.at(&bare).put("/v1/agent/service/register", &json!({ "Name": "db" }))?;
    root.finds_on("bare", &["db"])?;

    let late = agent_of(&server, "late", web).listen()?;
    let finding = Finding::wait_for(&root.cli(), "agent-refused", &["late cannot write"])?;
    root.finds_on("late", &[])?;

    finding.ends_by("give the agent a valid token", || root.at(&late).assign("agent", &own))?;
    root.finds_on("late", &["web"])
}

#[test]
fn an_agent_with_an_unknown_token_needs_a_valid_token_and_no_upgrade() -> Result<()> {
    let (server, root) = server()?;
    let _agent = agent_of(&server, "c1", r#"acl { tokens { agent = "unknown" } }"#).listen()?;

    let text = Finding::wait_for(&root.cli(), "agent-refused", &["c1 cannot write"])?.text;
    ensure!(text.contains("a valid token") && !text.contains("upgrade"), "{text}");
    Ok(())
}

#[test]
#[ignore = "full tier: slow"]
fn a_server_stops_reporting_the_refused_write_of_an_agent_that_has_gone() -> Result<()> {
    let (server, root) = server()?;
    let agent = agent_of(&server, "c1", r#"acl { tokens { agent = "unknown" } }"#).listen()?;
    root.sees("/v1/rutter/health", "c1 cannot write")?;

    agent.kill()?;

    // The refusal for a connected agent lasts 70 seconds, so the limit must be shorter.
    until_at_ease("the end of the finding", Duration::from_secs(50), Duration::from_secs(1), || {
        let health = root.cli().run(&["operator", "health"])?;
        ensure!(!health.out.contains("c1 cannot write"), "{health:?}");
        Ok(())
    })
}

#[test]
fn an_agent_is_not_reported_for_a_service_that_was_registered_with_its_token() -> Result<()> {
    let (server, root) = server()?;
    let own = root.issue("own", r#"node "c1" { policy = "write" }"#)?;
    let tokens = format!("acl {{ tokens {{ agent = {:?} }} }}", own.secret);
    let agent = agent_of(&server, "c1", &tokens).listen()?;
    root.sees("/v1/catalog/node/c1", "lan")?;
    // The full comparisons after the start would state the first token in any case.
    let names = ["api", "db", "mail", "web"];
    for (at, name) in names.into_iter().enumerate() {
        let token = root.issue(name, &writes(name))?;
        let body = json!({ "Name": name });
        eventually("a server", || token.at(&agent).put("/v1/agent/service/register", &body))?;
        root.finds_on("c1", &names[..=at])?;
        // After a read with a confirmation, the server has all that the agent has stated.
        own.at(&agent).ok("GET", "/v1/catalog/node/c1?consistent", &Value::Null)?;
        lacks(&root.get("/v1/rutter/health")?.text(), "c1 has no token")?;
    }
    Ok(())
}

#[test]
fn a_registration_keeps_its_token_over_a_restart_and_can_fail_without_it() -> Result<()> {
    let (server, root) = server()?;
    root.cli().output(&["operator", "agents", "-require-tokens"])?;
    let launch = agent_of(&server, "c1", "");
    let agent = launch.listen()?;
    let web = root.issue("web", &writes("web"))?;
    let target = std::net::TcpListener::bind("127.0.0.1:0")?;
    let body = json!({ "Name": "web", "Check": { "TCP": target.local_addr()?, "Interval": "1s" } });
    eventually("a server", || web.at(&agent).put("/v1/agent/service/register", &body))?;
    root.sees("/v1/health/checks/web", "passing")?;
    agent.stop()?;
    root.finds_on("c1", &[])?;
    let _agent = launch.listen()?;
    root.sees("/v1/health/checks/web", "passing")?;

    root.revoke(&web)?;
    drop(target);
    root.sees("/v1/health/checks/web", "critical")
}

#[test]
#[ignore = "full tier: slow"]
fn a_source_and_scheduled_snapshots_need_their_tokens() -> Result<()> {
    let (server, root) = server()?;
    let token = root.issue("of-blocks", "")?;
    let blocks = format!(
        r#"source "file" "f" {{ path = "s.json" token = {0:?} }} snapshot {{ path = "saved" interval = "1s" token = {0:?} }}"#,
        token.secret
    );
    let launch = agent_of(&server, "c1", &blocks);
    std::fs::write(
        launch.dir().join("s.json"),
        json!({ "service": { "name": "web" } }).to_string(),
    )?;
    let _agent = launch.listen()?;
    root.sees("/v1/rutter/health", "c1 cannot write")?;
    root.sees("/v1/rutter/health", "c1 gets no snapshot")?;
    root.finds_on("c1", &[])?;

    root.change(&token, &(writes("web") + r#"acl = "write""#))?;
    root.finds_on("c1", &["web"])?;
    eventually("no refusal", || lacks(&root.get("/v1/rutter/health")?.text(), "gets no snapshot"))
}

#[test]
fn the_author_of_a_write_through_an_agent_is_its_token() -> Result<()> {
    let (server, root) = server()?;
    let agent = start(&agent_of(&server, "c1", ""))?;
    let app = root.issue("app", &(writes("web") + r#"key "a" { policy = "write" }"#))?.at(&agent);
    app.put("/v1/kv/a", &Value::Null)?;
    app.put("/v1/agent/service/register", &json!({ "Name": "web" }))?;
    let audit = root.at(&agent).get(&format!("/v1/rutter/audit?accessor={}", app.accessor))?.text();
    contains(&audit, &["key/a", "web"])
}
