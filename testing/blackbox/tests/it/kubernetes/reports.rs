//! The faults that users of consul-k8s report, each with the numbers of its issues there.

use super::*;
use blackbox::cluster::three_on_loopback_with;
use blackbox::expect::lacks;
use blackbox::relay::Relay;
use serde_json::json;

const BOTH: &str = "10.1.0.1:8080 10.1.0.2:8080";

/// The servers of a cluster with a source, first the one that runs it.
fn three_with(block: &str) -> Result<Vec<Server>> {
    let mut servers =
        Vec::from(three_on_loopback_with(|launch| launch.hcl(block).env("NO_PROXY", "*"))?);
    let running = eventually("one that runs it", || {
        let states = servers.iter().map(|it| {
            Ok(text(&it.client().get_json("/v1/rutter/sources")?[0]["State"]).to_owned())
        });
        let states = states.collect::<Result<Vec<_>>>()?;
        ensure!(states.iter().filter(|it| *it == "standby").count() == 2, "{states:?}");
        anyhow::Context::context(states.iter().position(|it| it == "current"), "none is current")
    })?;
    servers.swap(0, running);
    Ok(servers)
}

/// The rows of `web` with their indexes.
fn rows(server: &Server) -> Result<Value> {
    eventually("a leader", || server.client().get_json("/v1/health/service/web-default"))
}

/// The block of a source that reaches the API server through a relay, and sends no request besides its lists and watches.
fn source_behind(relay: &Relay, cluster: &ControlPlane) -> Result<String> {
    let direct = std::fs::read_to_string(cluster.file("kubeconfig"))?;
    let relayed = direct.replace(&cluster.address.to_string(), &relay.addr.to_string());
    let path = cluster.file("relayed-kubeconfig");
    std::fs::write(&path, relayed)?;

    Ok(format!(r#"source "kubernetes" "k" {{ kubeconfig = {path:?} interval = "1h" }}"#))
}

/// 280, 319, 4714.
#[test]
#[ignore = "full tier: other programs"]
fn a_restart_and_an_expired_version_write_nothing() -> Result<()> {
    let mut cluster = ControlPlane::start()?;
    run_pods(&cluster, "web", &[1, 2])?;
    let launch = launch(&format!(r#"source "kubernetes" "k" {{ {} }}"#, as_admin(&cluster)))?;
    let server = launch.start()?;
    serves(&server, "web-default", BOTH)?;
    let before = rows(&server)?;
    server.kill()?;
    cluster.kill()?;
    let server = launch.start()?;
    reports(&server, "sources", &["failing", "refused"])?;
    cluster.restart()?;
    is_current(&server)?;

    lacks(&server.process.output(), "source synced")?;

    server.kill()?;
    let relay = Relay::start(cluster.address)?;
    configure(&launch, &source_behind(&relay, &cluster)?)?;
    let server = launch.start()?;
    is_current(&server)?;

    // These Pods can only arrive by the watches, so both watches are open afterwards.
    run_pods(&cluster, "early", &[8])?;
    serves(&server, "early-default", "10.1.0.8:8080")?;

    // The watches do not notice the restart, and then resume from a version that the new process does not have. Pausing
    // rutter would hide the restart too, but a slow restart would then outlast the lease, and the source would begin anew.
    relay.fall_silent();
    cluster.post(&path_of("configmaps", "default"), &json!({ "metadata": { "name": "later" } }))?;
    cluster.kill()?;
    cluster.restart()?;
    let earlier_length = server.process.output().len();
    relay.resume();

    server.process.wait_for_output(&["status 410"])?;
    is_current(&server)?;
    let output = server.process.output().split_off(earlier_length);
    run_pods(&cluster, "other", &[9])?;
    serves(&server, "other-default", "10.1.0.9:8080")?;
    ensure!(rows(&server)? == before && !output.contains("source synced"), "{output}");
    Ok(())
}

/// 579, 860, 3260; and 156, rows that stay after uninstalling.
#[test]
#[ignore = "full tier: other programs"]
fn two_clusters_with_equal_names_change_only_their_own_rows_and_a_removed_block_removes_them()
-> Result<()> {
    let clusters = [ControlPlane::start()?, ControlPlane::start()?];
    clusters.iter().try_for_each(|it| run_pods(it, "web", &[1, 2]))?;
    let [east, west] = [("east", 0), ("west", 1)].map(|(name, at)| {
        format!(r#"source "kubernetes" "{name}" {{ {} }}"#, as_admin(&clusters[at]))
    });
    let launch = launch(&format!("{east} {west}"))?;
    let server = launch.start()?;
    serves(&server, "web-default", "10.1.0.1:8080 10.1.0.1:8080 10.1.0.2:8080 10.1.0.2:8080")?;
    for (at, cluster) in clusters.iter().enumerate() {
        cluster.delete(&path_of("services/web", "default"))?;
        serves(&server, "web-default", BOTH)?;
        run_pods(cluster, "web", &[1, 2])?;
        reports(&server, "sources", &[r#""Held":0"#])?;
        eventually("all four", || {
            ensure!(items(&rows(&server)?).count() == 4, "after {at}");
            Ok(())
        })?;
    }

    // The name `east` belongs to the first cluster, so an agent that reaches the second one by it must not read.
    let gossip = &server.client().get_json("/v1/agent/self")?["Member"];
    let join = format!("-retry-join={}:{}", text(&gossip["Addr"]), gossip["Port"]);
    let misnamed = west.replace(r#""west""#, r#""east""#);
    let agent = Launch::client()
        .args(&["-node=other", &join, "-hcl", &misnamed])
        .env("NO_PROXY", "*")
        .listen()?;
    reports(&agent, "sources", &["name belongs to another cluster"])?;
    agent.stop()?;

    configure(&launch, &west)?;
    server.cli().output(&["reload"])?;
    serves(&server, "web-default", BOTH)?;
    ensure!(items(&rows(&server)?).all(|it| text(&it["Service"]["ID"]).starts_with("west:")));
    server.kill()?;
    configure(&launch, "")?;
    let server = launch.start()?;
    serves(&server, "web-default", "")?;
    eventually("no node", || lacks(&server.client().get("/v1/catalog/nodes")?.text(), "k8s-sync"))
}

/// 1214, 102, 3898. No interval ends during the test, so only the event can bring the change.
#[test]
#[ignore = "full tier: other programs"]
fn a_dead_or_terminating_pod_is_withheld_by_its_event() -> Result<()> {
    let cluster = ControlPlane::start()?;
    run_pods(&cluster, "web", &[1, 2, 3])?;
    let server = launch(&format!(
        r#"source "kubernetes" "k" {{ {} interval = "1h" }}"#,
        as_admin(&cluster)
    ))?
    .start()?;
    serves(&server, "web-default", &format!("{BOTH} 10.1.0.3:8080"))?;
    run_pods(&cluster, "web", &[1, 2])?;
    serves(&server, "web-default", BOTH)?;
    let path = path_of("endpointslices/web", "default");
    let mut endpoints = cluster.get(&path)?["endpoints"].take();
    endpoints[0]["conditions"] = json!({ "ready": false, "serving": true, "terminating": true });
    endpoints[1]["conditions"] = json!({});
    cluster.patch(&path, &json!({ "endpoints": endpoints }))?;
    serves(&server, "web-default", "10.1.0.2:8080")?;
    ensure!(server.dig("web-default.service.consul A")?.data() == ["10.1.0.2"]);
    cluster.patch(&path, &json!({ "endpoints": null, "ports": null }))?;
    serves(&server, "web-default", "")
}

/// 58, 404.
#[test]
#[ignore = "full tier: other programs"]
fn another_server_takes_over_without_a_write_and_instances_of_a_lost_cluster_become_critical()
-> Result<()> {
    let cluster = ControlPlane::start()?;
    run_pods(&cluster, "web", &[1, 2])?;
    let mut servers = three_with(&format!(
        r#"source "kubernetes" "k" {{ {} interval = "1s" stale_after = "15s" }}"#,
        as_admin(&cluster)
    ))?;
    serves(&servers[1], "web-default", BOTH)?;
    let before = rows(&servers[1])?;
    servers.remove(0).kill()?;
    run_pods(&cluster, "other", &[9])?;
    serves(&servers[0], "other-default", "10.1.0.9:8080")?;
    ensure!(rows(&servers[0])? == before);
    cluster.hang(true)?;
    serves(&servers[0], "web-default", "")?;
    ensure!(text(&rows(&servers[0])?[1]["Checks"][0]["Output"]).contains("API server"));
    cluster.hang(false)?;
    serves(&servers[0], "web-default", BOTH)
}
