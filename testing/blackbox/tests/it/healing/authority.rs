//! A restore never leaves a cluster with a root that it cannot sign with, unless it says so at once.

use anyhow::{Context, Result, ensure};
use blackbox::cluster::{eventually, three_on_loopback_with};
use blackbox::expect::{contains, lacks};
use blackbox::findings::{self, Finding};
use blackbox::server::{Launch, Server};
use serde_json::json;

use super::run;

const WITH_AUTHORITY: &str = "-hcl=connect { enabled = true }";

fn active_root(server: &Server) -> Result<String> {
    eventually("a root", || {
        let roots = server.client().get_json("/v1/connect/ca/roots")?;
        let active = roots["ActiveRootID"].as_str().filter(|id| !id.is_empty());
        active.map(str::to_owned).context("none is active")
    })
}

/// Requires that the authority signs a certificate for a service that has none yet.
fn signs(server: &Server, service: &str) -> Result<()> {
    let path = format!("/v1/agent/connect/ca/leaf/{service}");
    eventually("a certificate", || server.client().get(&path)?.expect_status(200).map(drop))
}

fn new_server() -> Result<Server> {
    let server = Launch::durable().args(&[WITH_AUTHORITY]).start()?;
    active_root(&server)?;
    Ok(server)
}

#[test]
fn a_restore_into_a_running_cluster_keeps_its_roots() -> Result<()> {
    let launch = Launch::durable().args(&[WITH_AUTHORITY]);
    let server = launch.start()?;
    let cli = server.cli();
    let backup = launch.dir().join("backup").display().to_string();
    let old_root = active_root(&server)?;
    run(&cli, "kv put colour red")?;
    run(&cli, &format!("snapshot save {backup}"))?;

    run(&cli, "connect ca rotate")?;
    run(&cli, "kv put colour blue")?;
    let new_root = active_root(&server)?;
    ensure!(new_root != old_root);

    cli.prints(&["snapshot", "restore", &backup], "Restored snapshot\n")?;
    cli.prints(&["kv", "get", "colour"], "red\n")?;
    ensure!(active_root(&server)? == new_root, "the restore has replaced the root");

    server.kill()?;
    let server = launch.start()?;
    ensure!(active_root(&server)? == new_root, "the replay of the log has replaced the root");
    signs(&server, "web")
}

#[test]
fn a_key_that_a_restore_lacks_is_reported_at_once_and_one_command_repairs_that() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let backup = directory.path().join("backup").display().to_string();
    let lost = new_server()?;
    run(&lost.cli(), &format!("snapshot save {backup}"))?;
    lost.kill()?;

    let server = new_server()?;
    let cli = server.cli();
    let restored = cli.run(&["snapshot", "restore", &backup])?;
    ensure!(restored.code == 0, "{restored:?}");
    contains(&restored.err, &["Warning", "no server has the key"])?;

    let finding = Finding::wait_for(&cli, "root-key-missing", &[])?;
    eventually("the gauge", || {
        let line = r#"rutter_findings{kind="root-key-missing",urgency="problem"} 1"#;
        contains(&server.client().get("/metrics")?.text(), &[line])
    })?;

    finding.ends_by_its_command()?;
    signs(&server, "web")
}

#[test]
#[ignore = "full tier: slow"]
fn a_complete_backup_brings_the_key_to_a_majority_but_only_with_its_secret() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let path = |name: &str| directory.path().join(name).display().to_string();
    std::fs::write(path("secret"), "a long secret\n")?;
    std::fs::write(path("wrong"), "another secret\n")?;

    let lost = new_server()?;
    let root = active_root(&lost)?;
    let cli = lost.cli();
    run(&cli, "kv put colour red")?;
    run(&cli, &format!("snapshot save -secret-file={} {}", path("secret"), path("backup")))?;
    let inspected = run(&cli, &format!("snapshot inspect -format=json {}", path("backup")))?;
    ensure!(
        serde_json::from_str::<serde_json::Value>(&inspected)?["Meta"]["Complete"] == json!(true)
    );
    lost.kill()?;

    lacks(&blackbox::tools::run(&["tar", "-xzOf", &path("backup"), "meta.json"])?, "PRIVATE KEY")?;

    // The restore passes through a client agent.
    let [leader, follower, _third] =
        three_on_loopback_with(|launch| launch.args(&[WITH_AUTHORITY]))?;
    let join = ["-node=c1", "-retry-join", &leader.gossip.to_string()];
    let agent = Launch::client().args(&join).start()?;
    let cli = agent.cli();
    let restore = |secret: &str| {
        cli.run(&[
            "snapshot",
            "restore",
            &format!("-secret-file={}", path(secret)),
            &path("backup"),
        ])
    };

    let refused = restore("wrong")?;
    ensure!(refused.code == 1, "{refused:?}");
    contains(&refused.err, &["the secret is not the one", "nothing changed"])?;
    agent.client().get("/v1/kv/colour")?.expect_status(404)?;

    let restored = restore("secret")?;
    ensure!(restored.code == 0 && restored.err.is_empty(), "{restored:?}");
    leader.kill()?;

    signs(&follower, "web")?;
    ensure!(active_root(&follower)? == root);
    let entries = findings::entries(&follower.cli())?;
    ensure!(!entries.iter().any(|entry| entry["Kind"] == "root-key-missing"), "{entries:?}");
    Ok(())
}
