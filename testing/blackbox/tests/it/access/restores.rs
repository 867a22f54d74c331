//! A restore does not open protected data silently.

use super::{Caller, ROOT, protected, start};
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::Cli;
use blackbox::findings::Finding;
use blackbox::server::Launch;

#[test]
fn a_protected_snapshot_enters_an_open_cluster_only_by_force() -> Result<()> {
    let launch = protected(Launch::dev(), "");
    let old = start(&launch)?;
    let file = launch.dir().join("backup").display().to_string();
    Caller::new(&old, ROOT).put("/v1/kv/password", &"sesame".into())?;
    for verb in ["save", "restore"] {
        let ran = Cli::of(old.http).run(&["snapshot", verb, "-token", ROOT, &file])?;
        ensure!(ran.code == 0 && ran.err.is_empty(), "{}", ran.err);
    }
    let new = Launch::durable().start()?;
    let agent = start(&Launch::client_of(&new, "a"))?;
    for node in [&new, &agent] {
        let ran = Cli::of(node.http).run(&["snapshot", "restore", &file])?;
        ensure!(ran.code == 1 && ran.err.contains("was protected by ACLs"), "{}", ran.err);
    }
    new.client().get("/v1/kv/password")?.expect_status(404)?;
    let ran = Cli::of(agent.http).run(&["snapshot", "restore", "-force", &file])?;
    ensure!(ran.code == 0 && ran.err.starts_with("Warning: the snapshot was"), "{}", ran.err);
    eventually("the finding", || {
        for node in [&new, &agent] {
            let health = node.client().get_json("/v1/rutter/health")?;
            ensure!(health["Findings"][0]["Kind"] == "unprotected", "{health}");
        }
        Ok(())
    })?;

    let with_its_token = Cli::of(new.http).env("CONSUL_HTTP_TOKEN", ROOT);
    Finding::wait_for(&with_its_token, "unprotected", &[])?.ends_by_its_command()
}
