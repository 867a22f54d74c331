//! A restore does not open protected data silently, and does not undo a revocation.

use super::{Caller, ROOT, agent_of, protected, start};
use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::findings::Finding;
use blackbox::server::Launch;
use serde_json::json;

#[test]
fn a_protected_snapshot_enters_an_open_cluster_only_by_force() -> Result<()> {
    let launch = protected(Launch::dev(), "");
    let old = start(&launch)?;
    let file = launch.dir().join("backup").display().to_string();
    Caller::new(&old, ROOT).put("/v1/kv/password", &"sesame".into())?;
    for verb in ["save", "restore"] {
        let ran = old.cli().run(&["snapshot", verb, "-token", ROOT, &file])?;
        ensure!(ran.code == 0 && ran.err.is_empty(), "{}", ran.err);
    }
    let new = Launch::durable().start()?;
    let agent = start(&Launch::client_of(&new, "a"))?;
    for node in [&new, &agent] {
        let ran = node.cli().run(&["snapshot", "restore", &file])?;
        ensure!(ran.code == 1 && ran.err.contains("was protected by ACLs"), "{}", ran.err);
    }
    new.client().get("/v1/kv/password")?.expect_status(404)?;
    let ran = agent.cli().run(&["snapshot", "restore", "-force", &file])?;
    ensure!(ran.code == 0 && ran.err.starts_with("Warning: the snapshot was"), "{}", ran.err);
    eventually("the finding", || {
        for node in [&new, &agent] {
            let health = node.client().get_json("/v1/rutter/health")?;
            ensure!(health["Findings"][0]["Kind"] == "unprotected", "{health}");
        }
        Ok(())
    })?;

    let with_its_token = new.cli().env("CONSUL_HTTP_TOKEN", ROOT);
    Finding::wait_for(&with_its_token, "unprotected", &[])?.ends_by_its_command()
}

#[test]
fn a_deleted_token_stays_deleted_unless_the_cluster_keeps_an_older_format() -> Result<()> {
    for (setting, is_revived) in [("", false), ("max_format = 21", true)] {
        let launch = protected(Launch::durable(), "").hcl(setting);
        let file = launch.dir().join("backup").display().to_string();
        let server = start(&launch)?;
        let agent = agent_of(&server, "a", &format!("acl {{ tokens {{ agent = {ROOT:?} }} }}"));
        let agent = start(&agent)?;

        let root = Caller::new(&server, ROOT);
        let management = json!({ "Policies": [{ "Name": "global-management" }] });
        let leaked = root.ok("PUT", "/v1/acl/token", &management)?;
        let cli = agent.cli().env("CONSUL_HTTP_TOKEN", ROOT);
        cli.output(&["snapshot", "save", &file])?;

        let successor = root.ok("PUT", "/v1/acl/token", &management)?;
        let accessor = leaked["AccessorID"].as_str().context("no accessor")?;
        cli.output(&["acl", "token", "delete", "-accessor-id", accessor])?;

        let ran = cli.run(&["snapshot", "restore", &file])?;
        ensure!(ran.code == 0 && ran.err.contains("valid again") == is_revived, "{ran:?}");

        for (token, is_valid) in [(leaked, is_revived), (successor, !is_revived)] {
            let secret = token["SecretID"].as_str().context("no secret")?;
            let response = Caller::new(&server, secret).get("/v1/acl/tokens")?;
            ensure!((response.status == 200) == is_valid, "{setting}: {response:?}");
        }
    }
    Ok(())
}
