//! Sources on client agents that have only the permissions which the manual asks for.

use super::{Caller, ROOT, agent_of, protected, start};
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::server::{Launch, Server};
use fakes::systems::State::Ready;
use fakes::systems::{self, tasks};
use serde_json::json;

const WRITES_ALL: &str =
    r#"service_prefix "" { policy = "write" } node_prefix "" { policy = "write" }"#;

/// Starts a client agent that may write only its own node.
fn start_agent(server: &Server, name: &str, block: &str) -> Result<Server> {
    let root = Caller::new(server, ROOT);
    let own = root.issue(name, &format!(r#"node {name:?} {{ policy = "write" }}"#))?;
    let blocks = format!("acl {{ tokens {{ agent = {:?} }} }}\n{block}", own.secret);

    start(&agent_of(server, name, &blocks).env("NO_PROXY", "*"))
}

#[test]
#[ignore = "full tier: slow"]
fn only_an_agent_that_may_write_a_source_gets_its_lease() -> Result<()> {
    let server = start(&protected(Launch::durable(), ""))?;
    let root = Caller::new(&server, ROOT);
    let mut marathon = systems::start("marathon")?;
    marathon.apply(&tasks("web", 0..1, Ready));

    let writes_all = root.issue("all", WRITES_ALL)?;
    let writes_web = root.issue("web", r#"service "web" { policy = "write" }"#)?;
    let keys = marathon.keys(1);
    let block = |token: &Caller| {
        format!(r#"source "marathon" "main" {{ {keys} token = {:?} }}"#, token.secret)
    };

    let narrow = start_agent(&server, "narrow", &block(&writes_web))?;
    let first = start_agent(&server, "first", &block(&writes_all))?;
    root.sees("/v1/health/service/web?passing", "task0")?;
    root.at(&narrow).sees("/v1/rutter/sources", r#""Holder":"first""#)?;

    let _second = start_agent(&server, "second", &block(&writes_all))?;
    first.stop()?;
    marathon.apply(&tasks("web", 1..2, Ready));
    root.sees("/v1/health/service/web?passing", "task1")?;
    root.sees("/v1/rutter/sources", r#""Holder":"second""#)?;

    ensure!(!narrow.process.output().contains("lease taken"), "{}", narrow.process.output());
    Ok(())
}

#[test]
#[ignore = "full tier: slow"]
fn an_operator_removes_the_source_of_a_dead_node_at_any_agent() -> Result<()> {
    let server = start(&protected(Launch::durable(), ""))?;
    let root = Caller::new(&server, ROOT);
    let mut files = systems::start("file")?;
    files.apply(&tasks("web", 0..1, Ready));

    let writer = root.issue("all", WRITES_ALL)?;
    let block =
        format!(r#"source "file" "main" {{ {} token = {:?} }}"#, files.keys(1), writer.secret);
    let doomed = start_agent(&server, "doomed", &block)?;
    let other = start_agent(&server, "other", "")?;
    root.sees("/v1/catalog/service/web", "task0")?;
    doomed.kill()?;

    let remove = ["sources", "remove", "-node=doomed", "file/main"];
    contains(&writer.at(&other).cli().run(&remove)?.err, &["lacks permission 'operator:write'"])?;

    let operator = root.issue("operator", &format!(r#"operator = "write" {WRITES_ALL}"#))?;
    eventually("the removal", || operator.at(&other).cli().output(&remove))?;
    ensure!(root.get("/v1/catalog/service/web")?.json()? == json!([]));
    Ok(())
}
