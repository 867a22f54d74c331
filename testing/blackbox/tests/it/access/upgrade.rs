//! A cluster with ACLs that an older version has founded trusts its agents until an operator ends that.
//!
//! `cargo xtask soak upgrade` names the last release in `RUTTER_OLDER_BIN`. Without that, the older version is this program
//! with the data of an older one.

use super::{Caller, ROOT, agent_of, protected, start};
use crate::older_data::fixture;
use anyhow::{Result, ensure};
use blackbox::binary;
use blackbox::files::copy_directory;
use blackbox::findings::Finding;
use blackbox::server::Launch;
use serde_json::json;

#[test]
fn agents_of_an_upgraded_cluster_are_trusted_until_that_is_ended() -> Result<()> {
    let launch = protected(Launch::durable(), "");
    copy_directory(&fixture(11).join("data"), &launch.dir().join("data"))?;
    let server = start(&launch)?;
    let root = Caller::new(&server, ROOT);
    // Released versions ignored this token, so it may lack permissions.
    let own = root.issue("own", r#"node "c1" { policy = "write" }"#)?;
    let blocks =
        format!(r#"service {{ name = "web" }} acl {{ tokens {{ agent = {:?} }} }}"#, own.secret);

    if let Some(older) = binary::older() {
        let agent = start(&agent_of(&server, "c1", &blocks).program(&older))?;
        root.finds_on("c1", &["web"])?;
        let app = root.issue("older", r#"key "b" { policy = "write" }"#)?.at(&agent);
        app.put("/v1/kv/b", &json!("written"))?;
        app.sees("/v1/kv/b?raw", "written")?;
        let listed = root.at(&agent).get("/v1/acl/tokens")?.text();

        if binary::is_first_generation(&older)? {
            // The server cannot know that this request has the management token.
            ensure!(!listed.contains(&app.secret));
            root.sees("/v1/rutter/health", "c1 runs a version that sends no tokens")?;
            root.cli().output(&["operator", "agents", "-trust=false", "-force"])?;
            root.sees("/v1/rutter/health", "c1 is not served")?;
            root.cli().output(&["operator", "agents", "-trust=true"])?;
        } else {
            ensure!(listed.contains(&app.secret));
            root.sees("/v1/rutter/health", "c1 has no token that may write all services")?;
        }

        app.sees("/v1/kv/b?raw", "written")?;
        agent.stop()?;
        root.finds_on("c1", &[])?;
    }

    let _agent = agent_of(&server, "c1", &blocks).listen()?;
    root.finds_on("c1", &["web"])?;
    let finding = Finding::wait_for(
        &root.cli(),
        "agent-trusted",
        &["c1 has no token that may write all services"],
    )?;
    let end = ["operator", "agents", "-trust=false"];
    ensure!(root.cli().run(&end)?.code == 1);

    finding.ends_by("give them tokens, then run `rutter operator agents -trust=false`", || {
        root.change(&own, r#"node "c1" { policy = "write" } service "web" { policy = "write" }"#)?;
        root.cli().output(&end)
    })?;
    ensure!(!root.get("/v1/rutter/health")?.text().contains("agent-trusted"));
    Ok(())
}
