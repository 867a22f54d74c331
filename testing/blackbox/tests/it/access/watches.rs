//! Watches whose result changes with the permissions of their token, while the rows and their index stay the same.

use super::{Caller, ROOT, protected, start};
use anyhow::{Result, ensure};
use blackbox::expect::contains;
use blackbox::server::Launch;
use blackbox::wait::{SOON, until};
use serde_json::json;

const NODES: &str = r#"node_prefix "" { policy = "read" }"#;
const NODES_AND_WEB: &str =
    r#"node_prefix "" { policy = "read" } service "web" { policy = "read" }"#;

#[test]
fn a_watch_runs_when_its_token_gains_or_loses_a_permission() -> Result<()> {
    let server = start(&protected(Launch::durable(), ""))?;
    let root = Caller::new(&server, ROOT);
    let reader = root.issue("reader", NODES)?;
    let web = json!({ "Node": "x", "Address": "10.0.0.1", "Service": { "Service": "web" } });
    root.put("/v1/catalog/register", &web)?;

    let watch = Launch::bare(&["watch", "-type=service", "-service=web"])
        .args(&[format!("-http-addr={}", server.http), format!("-token={}", reader.secret)])
        .args(&["if grep -q web; then echo run: visible; else echo run: hidden; fi"])
        .spawn()?;

    // A change between two queries would be noticed only when the second one times out.
    let waits_after = |runs: &[&str]| {
        until("a watch that waits", SOON, || {
            let output = watch.output();
            let seen: Vec<&str> =
                output.lines().filter_map(|line| line.strip_prefix("run: ")).collect();
            ensure!(seen == runs, "{output}");

            contains(&root.get("/metrics")?.text(), &["\nrutter_http_blocked_queries 1\n"])
        })
    };
    waits_after(&["hidden"])?;

    root.change(&reader, NODES_AND_WEB)?;
    waits_after(&["hidden", "visible"])?;

    root.change(&reader, NODES)?;
    waits_after(&["hidden", "visible", "hidden"])?;

    server.stop()
}

#[test]
fn a_configured_watch_is_never_told_that_a_hidden_service_is_empty() -> Result<()> {
    let watch = r#"watches = [{ type = "service", service = "web", args = ["/bin/sh", "-c", "/bin/cat >> results"] }]"#;
    let launch = protected(Launch::durable(), "").hcl(watch);
    let server = start(&launch)?;
    let root = Caller::new(&server, ROOT);
    root.register("x", "web", "10.0.0.1")?;
    server
        .process
        .wait_for_output(&["its token lacks service:read", "give the watch a `token`"])?;

    let reader = root.issue("reader", NODES_AND_WEB)?;
    root.assign("default", &reader)?;
    let results = || std::fs::read_to_string(launch.dir().join("results"));
    until("the instance", SOON, || contains(&results()?, &["10.0.0.1"]))?;

    // Losing the permission wakes the query, whose response is an empty list.
    root.change(&reader, r#"service "web" { policy = "read" }"#)?;
    server.process.wait_for_output(&["its token lacks node:read"])?;

    let results = results()?;
    ensure!(results.lines().count() == 1, "{results}");
    server.stop()
}
