//! Services of the catalog in a namespace, written with the least permissions.

use super::*;
use blackbox::cluster::three_on_loopback_with;
use blackbox::commands::Cli;
use blackbox::expect::equals;
use serde_json::json;

const VERBS: &[&str] = &["list", "watch", "create", "update", "delete"];

/// A cluster, and a sink for its namespace `out` with these further keys.
fn cluster_with(keys: &str) -> Result<(ControlPlane, String)> {
    let cluster = ControlPlane::start()?;
    cluster.allow("writer", "out", VERBS)?;
    let block = format!(
        r#"sink "kubernetes" "out" {{ {} namespace = "out" {keys} }}"#,
        cluster.account("writer")?
    );
    Ok((cluster, block))
}

fn register(server: &Server, service: &str, address: &str, port: u16) -> Result<()> {
    let instance = json!({ "ID": format!("{service}-{address}"), "Service": service, "Address": address, "Port": port });
    eventually("a leader", || server.client().register_on_node("m1", "10.2.0.1", &instance))
}

fn deregister(server: &Server, id: &str) -> Result<()> {
    server.client().deregister_from_catalog(json!({ "Node": "m1", "ServiceID": id }))
}

fn slices(cluster: &ControlPlane, service: &str) -> Result<Value> {
    let selector = format!("endpointslices?labelSelector=kubernetes.io/service-name={service}");
    Ok(cluster.get(&path_of(&selector, "out"))?["items"].take())
}

/// Waits until a Service has these endpoints; those that are terminating have a `~`.
fn has(cluster: &ControlPlane, service: &str, expected: &str) -> Result<()> {
    eventually(service, || {
        let all = slices(cluster, service)?;
        let mut found = Vec::new();
        for (slice, it) in
            items(&all).flat_map(|slice| items(&slice["endpoints"]).map(move |it| (slice, it)))
        {
            let mark = if it["conditions"]["ready"] == true {
                ""
            } else if it["conditions"]["terminating"] == true {
                "~"
            } else {
                "!"
            };
            found.push(format!(
                "{}:{}{mark}",
                text(&it["addresses"][0]),
                slice["ports"][0]["port"]
            ));
        }
        found.sort();
        ensure!(found.join(" ") == expected, "{found:?}");
        Ok(())
    })
}

/// The names and versions of all objects in the namespace.
fn versions(cluster: &ControlPlane) -> Result<Vec<String>> {
    let all = cluster.kubectl("get -n out services,endpointslices --no-headers -o custom-columns=N:.metadata.name,V:.metadata.resourceVersion")?;
    Ok(all.lines().map(|it| Vec::from_iter(it.split_whitespace()).join(" ")).collect())
}

fn converge(server: &Server) -> Result<()> {
    server.cli().output(&["converge"]).map(drop)
}

#[test]
#[ignore = "full tier: other programs"]
fn services_follow_the_catalog_without_a_loop_and_foreign_objects_stay() -> Result<()> {
    let (cluster, sink) = cluster_with(r#"delete_after = "0s""#)?;
    let foreign = cluster.post(&path_of("services", "out"), &service("taken"))?;
    run_pods(&cluster, "web", &[1])?;
    let launch = launch(&format!(
        r#"{sink} source "kubernetes" "in" {{ {} add_namespace = false }}"#,
        as_admin(&cluster)
    ))?;
    let server = launch.start()?;
    for (service, address, port) in [
        ("Web", "10.2.0.1", 80),
        ("web", "fd00::2", 81),
        ("web", "127.0.0.1", 80),
        ("taken", "10.2.0.3", 1),
        ("a.b", "10.2.0.4", 1),
    ] {
        register(&server, service, address, port)?;
    }
    has(&cluster, "web", "10.2.0.1:80 fd00::2:81")?;
    reports(&server, "sinks", &["Service taken", "service a.b", "loopback"])?;
    let web = path_of("services/web", "out");
    let made = cluster.get(&web)?;
    ensure!(
        made["spec"]["ports"][0]["port"] == 80
            && slices(&cluster, "web")?[0]["metadata"]["ownerReferences"][0]["uid"]
                == made["metadata"]["uid"]
    );

    cluster.kubectl(
        "annotate -n out --overwrite service web consul.hashicorp.com/service-sync=true team=shop",
    )?;
    cluster
        .kubectl("delete -n out endpointslices -l kubernetes.io/service-name=web --wait=false")?;
    server.cli().output(&["drain", "-wait", "web-10.2.0.1@m1"])?;
    has(&cluster, "web", "10.2.0.1:80~ fd00::2:81")?;
    deregister(&server, "web-10.2.0.1")?;
    converge(&server)?;
    let now = cluster.get(&web)?;
    ensure!(
        now["spec"] == made["spec"] && now["metadata"]["annotations"]["team"] == "shop",
        "{now}"
    );
    serves(&server, "web", "10.1.0.1:8080 127.0.0.1:80 fd00::2:81")?;
    a_partial_loss_is_not_held(&cluster, &server)?;

    (1..=150).try_for_each(|it| register(&server, "many", &format!("10.3.0.{it}"), 80))?;
    converge(&server)?;
    ensure!(
        items(&slices(&cluster, "many")?).map(|it| items(&it["endpoints"]).count()).max()
            == Some(100)
    );
    let before = versions(&cluster)?;
    server.kill()?;
    let server = launch.start()?;
    deregister(&server, "many-10.3.0.7")?;
    converge(&server)?;
    let after = versions(&cluster)?;
    ensure!(
        after.len() == before.len() && after.iter().filter(|it| !before.contains(it)).count() == 1,
        "{before:?} {after:?}"
    );

    server.client().deregister_from_catalog(r#"{"Node":"m1"}"#)?;
    reports(&server, "sinks", &["endpoints are held", "Service many: many instances"])?;
    ensure!(versions(&cluster)? == after);
    server.cli().output(&["converge", "-timeout=2m"])?;
    ensure!(
        versions(&cluster)? == [format!("taken {}", text(&foreign["metadata"]["resourceVersion"]))],
        "{:?}",
        versions(&cluster)?
    );
    Ok(())
}

/// The service `web` loses twelve of its thirteen endpoints at once (decision 0054).
fn a_partial_loss_is_not_held(cluster: &ControlPlane, server: &Server) -> Result<()> {
    for number in 1..=12 {
        let address = format!("10.4.0.{number}");
        let instance = json!({ "ID": address, "Service": "web", "Address": address, "Port": 80 });
        server.client().register_on_node("m2", "10.2.0.2", &instance)?;
    }
    converge(server)?;

    // A hold would last longer than this timeout.
    server.client().deregister_from_catalog(r#"{"Node":"m2"}"#)?;
    server.cli().output(&["converge", "-timeout=25s"])?;
    has(cluster, "web", "fd00::2:81")
}

#[test]
#[ignore = "full tier: other programs"]
fn a_missing_permission_and_an_outage_are_reported_and_the_type_can_change() -> Result<()> {
    let (mut cluster, sink) = cluster_with(r#"services = ["web"]"#)?;
    cluster.allow("writer", "out", &["list", "watch"])?;
    let launch = launch(&sink)?;
    let web = path_of("services/web", "out");
    let server = launch.start()?;
    reports(&server, "sinks", &["Service web", "status 403", "create"])?;
    cluster.allow("writer", "out", VERBS)?;
    let address = eventually("the Service", || cluster.get(&web))?["spec"]["clusterIP"].take();
    cluster.kill()?;
    register(&server, "web", "10.2.0.1", 8080)?;
    reports(&server, "sinks", &["API server cannot be used"])?;
    cluster.restart()?;
    has(&cluster, "web", "10.2.0.1:8080")?;
    let spec = cluster.get(&web)?["spec"].take();
    ensure!(spec["clusterIP"] == address && spec["ports"][0]["port"] == 8080, "{spec}");
    for (kind, field, value, endpoints) in [
        ("Headless", "clusterIP", "None", "10.2.0.1:8080"),
        ("ExternalName", "externalName", "web.service.consul", ""),
    ] {
        configure(&launch, &sink.replace("namespace =", &format!("type = {kind:?} namespace =")))?;
        server.cli().output(&["reload"])?;
        eventually(kind, || {
            ensure!(cluster.get(&web)?["spec"][field] == value);
            Ok(())
        })?;
        has(&cluster, "web", endpoints)?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn one_server_writes_and_another_takes_over_when_its_block_is_removed() -> Result<()> {
    let (cluster, sink) = cluster_with("")?;
    let directories = std::cell::RefCell::new(Vec::new());
    let servers = three_on_loopback_with(|launch| {
        configure(&launch, &sink).expect("the directory is ours");
        directories.borrow_mut().push(launch.clone());
        launch.args(&["-config-file=blocks.hcl"]).env("NO_PROXY", "*")
    })?;
    register(&servers[0], "web", "10.2.0.1", 80)?;
    has(&cluster, "web", "10.2.0.1:80")?;
    servers.iter().try_for_each(converge)?;
    let writes = |it: &&Server| {
        it.client()
            .get("/v1/rutter/sinks/kubernetes/out/writer")
            .is_ok_and(|it| it.text().starts_with("this"))
    };
    let writers: Vec<_> = servers.iter().filter(writes).collect();
    ensure!(writers.len() == 1);
    directories.borrow().iter().try_for_each(|it| configure(it, ""))?;
    Cli::of(writers[0].http).output(&["reload"])?;
    register(&servers[0], "web", "10.2.0.2", 80)?;
    has(&cluster, "web", "10.2.0.1:80 10.2.0.2:80")
}

#[test]
#[ignore = "full tier: other programs"]
fn a_service_keeps_its_address_and_port_over_edits_absence_and_a_new_cluster() -> Result<()> {
    let (cluster, sink) = cluster_with("")?;
    let web = path_of("services/web", "out");
    let first = launch(&sink)?.start()?;
    register(&first, "web", "10.2.0.1", 80)?;
    has(&cluster, "web", "10.2.0.1:80")?;

    let original = cluster.get(&web)?["spec"].take();
    let is_original = || equals(&cluster.get(&web)?["spec"].take(), &original);

    for edit in [
        json!({ "type": "LoadBalancer" }),
        json!({ "ports": [{ "name": "other", "port": 99, "protocol": "UDP" }] }),
        json!({ "selector": { "app": "other" } }),
    ] {
        cluster.patch(&web, &json!({ "spec": edit }))?;
        eventually("the repair", is_original)?;
    }

    for value in [Value::Null, json!("other")] {
        cluster
            .patch(&web, &json!({ "metadata": { "labels": { "rutter/datacenter": value } } }))?;
        eventually("the repair of the label", || {
            ensure!(cluster.get(&web)?["metadata"]["labels"]["rutter/datacenter"] == "dc1");
            Ok(())
        })?;
        has(&cluster, "web", "10.2.0.1:80")?;
    }

    deregister(&first, "web-10.2.0.1")?;
    has(&cluster, "web", "")?;
    register(&first, "web", "10.2.0.2", 81)?;
    has(&cluster, "web", "10.2.0.2:81")?;
    is_original()?;

    let rival = launch(&sink)?.start()?;
    register(&rival, "web", "10.9.9.9", 1)?;
    reports(&rival, "sinks", &["another rutter cluster writes it"])?;
    rival.kill()?;
    first.kill()?;

    let successor = launch(&sink)?.start()?;
    reports(&successor, "sinks", &["restore a backup"])?;
    has(&cluster, "web", "10.2.0.2:81")?;
    register(&successor, "web", "10.2.0.3", 82)?;
    has(&cluster, "web", "10.2.0.3:82")?;
    is_original()?;

    deregister(&successor, "web-10.2.0.3")?;
    has(&cluster, "web", "")?;
    cluster.kubectl(
        "annotate -n out --overwrite service web rutter/absent-since=2001-01-01T00:00:00Z",
    )?;
    eventually("the deletion", || {
        ensure!(versions(&cluster)?.is_empty());
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn services_of_older_versions_and_of_consul_k8s_are_adopted_and_no_url_hides_a_loop() -> Result<()>
{
    let (cluster, sink) = cluster_with("adopt_consul_k8s = true")?;
    cluster.allow("writer", "default", &["list"])?;
    run_pods(&cluster, "db", &[1])?;

    let mut older = service("web");
    older["metadata"]["labels"] = json!({ "rutter/sink": "out", "rutter/datacenter": "dc1" });
    let alias = json!({
        "metadata": { "name": "db", "labels": { "consul": "true" } },
        "spec": { "type": "ExternalName", "externalName": "db.service.consul" },
    });
    let services = path_of("services", "out");
    let existing = [cluster.post(&services, &older)?, cluster.post(&services, &alias)?];

    let source = format!(
        r#"source "kubernetes" "in" {{ url = "http://{}" add_namespace = false }}"#,
        cluster.proxy
    );
    let server = launch(&format!("{sink} {source}"))?.start()?;
    serves(&server, "db", "10.1.0.1:8080")?;

    for before in existing {
        let name = text(&before["metadata"]["name"]);
        register(&server, name, "10.2.0.1", 80)?;
        has(&cluster, name, "10.2.0.1:80")?;

        let after = cluster.get(&format!("{services}/{name}"))?;
        ensure!(after["metadata"]["uid"] == before["metadata"]["uid"], "{after}");
        ensure!(
            after["spec"]["type"] == "ClusterIP" && after["metadata"]["labels"]["consul"].is_null(),
            "{after}"
        );
    }
    Ok(())
}
