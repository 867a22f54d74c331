//! What becomes of Services and Pods, with the real controller for EndpointSlices.

use super::*;
use serde_json::json;

fn add_pod(cluster: &ControlPlane, number: u8, port: u16, is_ready: bool) -> Result<()> {
    let container = json!({ "name": "c", "image": "none", "ports": [{ "name": "http", "containerPort": port }] });
    let name = format!("web-{number}");
    let pod = json!({ "metadata": { "name": name, "labels": { "app": "web" } }, "spec": { "nodeName": "n1", "containers": [container] } });
    cluster.post(&path_of("pods", "default"), &pod)?;
    cluster.set_status(
        "default",
        &name,
        &[&format!("10.1.0.{number}"), &format!("fd00::{number}")],
        is_ready,
    )
}

#[test]
#[ignore = "full tier: other programs"]
fn pods_become_instances_under_the_names_of_consul_k8s() -> Result<()> {
    let mut cluster = ControlPlane::start()?;
    cluster.start_controllers()?;
    let server =
        launch(&format!(r#"source "kubernetes" "k" {{ {} }}"#, as_admin(&cluster)))?.start()?;
    let services = path_of("services", "default");
    let ports = json!([{ "name": "http", "port": 80, "targetPort": "http" }]);
    let spec = json!({ "selector": { "app": "web" }, "ipFamilyPolicy": "RequireDualStack", "ports": ports });
    cluster.post(&services, &json!({ "metadata": { "name": "web" }, "spec": spec }))?;
    for (number, port, is_ready) in [(1, 8080, true), (2, 8080, false), (3, 9090, true)] {
        add_pod(&cluster, number, port, is_ready)?;
    }
    serves(&server, "web-default", "10.1.0.1:8080 10.1.0.3:9090")?;
    eventually("both families", || {
        server.dig("k8s.web-default.service.consul AAAA")?.has_data(&["fd00::1", "fd00::3"])
    })?;
    let rows = server.client().get_json("/v1/health/service/web-default")?;
    let meta = json!({
        "external-source": "kubernetes", "port-http": "80", "external-k8s-ns": "default", "external-k8s-ref-kind": "Pod",
        "external-k8s-ref-name": "web-1", "external-k8s-node-name": "n1", "external-k8s-topology-zone": "a",
    });
    let node = &rows[0]["Node"];
    let instance = &rows[0]["Service"];
    let check = &rows[0]["Checks"][0];
    ensure!(
        items(&rows).count() == 3
            && instance["Meta"] == meta
            && instance["Locality"]["Zone"] == "a",
        "{rows}"
    );
    ensure!(
        node["Node"] == "k8s-sync"
            && node["Address"] == "127.0.0.1"
            && instance["Ports"][0]["Name"] == "http",
        "{rows}"
    );
    ensure!(
        check["CheckID"] == "default/k:default:web:web-1"
            && check["Name"] == "Kubernetes Readiness Check",
        "{rows}"
    );

    cluster.delete(&path_of("pods/web-1", "default"))?;
    serves(&server, "web-default", "10.1.0.3:9090")?;
    blackbox::expect::contains(
        &server.cli().run(&["why", "web-default"])?.out,
        &["terminating", "not ready"],
    )?;

    let web = format!("{services}/web");
    cluster.kubectl("annotate service web consul.hashicorp.com/service-name=shop consul.hashicorp.com/service-weight=7")?;
    cluster.patch(&web, &json!({ "spec": { "publishNotReadyAddresses": true } }))?;
    serves(&server, "shop", "10.1.0.1:8080 10.1.0.2:8080 10.1.0.3:9090")?;
    ensure!(
        server.dig("shop.service.consul SRV")?.answer.iter().any(|it| it.contains(" 1 7 9090 "))
    );
    serves(&server, "web-default", "")?;
    follows_other_types(&cluster, &server, &web)
}

/// The Service at this path, with its three Pods, becomes a NodePort and a LoadBalancer, and is then deleted.
fn follows_other_types(cluster: &ControlPlane, server: &Server, web: &str) -> Result<()> {
    let port = cluster.patch(web, &json!({ "spec": { "type": "NodePort" } }))?["spec"]["ports"][0]
        ["nodePort"]
        .take();
    serves(server, "shop", &vec![format!("10.7.0.1:{port}"); 3].join(" "))?;
    cluster.patch(
        "/api/v1/nodes/n1/status",
        &json!({ "status": { "addresses": [{ "type": "ExternalIP", "address": "10.7.0.9" }] } }),
    )?;
    serves(server, "shop", &vec![format!("10.7.0.9:{port}"); 3].join(" "))?;
    cluster.patch(web, &json!({ "spec": { "type": "LoadBalancer" } }))?;
    let ingress = json!([{ "ip": "10.8.0.1" }, { "hostname": "lb.example.com" }]);
    cluster.patch(
        &format!("{web}/status"),
        &json!({ "status": { "loadBalancer": { "ingress": ingress } } }),
    )?;
    serves(server, "shop", "10.8.0.1:80 lb.example.com:80")?;
    cluster.delete(web)?;
    serves(server, "shop", "")?;
    is_current(server)
}

#[test]
#[ignore = "full tier: other programs"]
fn a_token_limits_a_source_on_a_server() -> Result<()> {
    const POD: &str = "10.1.0.1:8080";
    const ACL: &str = r#"acl { enabled = true default_policy = "deny" tokens { initial_management = "root" default = "root" } }"#;
    const SECRET: &str = "0b0c0d0e-0000-4000-8000-000000000002";

    let cluster = ControlPlane::start()?;
    let block = |keys: &str| {
        format!(r#"{ACL} source "kubernetes" "k" {{ {} {keys} }}"#, as_admin(&cluster))
    };
    run_pods(&cluster, "old", &[1])?;
    let launch = launch(&block(""))?;
    let server = launch.start()?;
    serves(&server, "old-default", POD)?;

    let cli = server.cli();
    cli.output(&["acl", "token", "create", "-service-identity=shop-default", "-secret", SECRET])?;
    configure(&launch, &block(&format!("token = {SECRET:?}")))?;
    cli.output(&["reload"])?;

    run_pods(&cluster, "vault", &[1])?;
    run_pods(&cluster, "shop", &[1])?;
    serves(&server, "shop-default", POD)?;
    reports(&server, "sources", &["service old-default", "service vault-default"])?;
    serves(&server, "vault-default", "")?;
    serves(&server, "old-default", "")?;

    // The label of consul-k8s hides no ordinary Service, and a Pod with a host name has a name in DNS.
    cluster.kubectl("label service shop consul=true")?;
    let endpoints =
        json!([{ "addresses": ["10.1.0.7"], "hostname": "shop-0" }, { "addresses": ["10.1.0.8"] }]);
    cluster
        .patch(&path_of("endpointslices/shop", "default"), &json!({ "endpoints": endpoints }))?;
    serves(&server, "shop-default", "10.1.0.7:8080 10.1.0.8:8080")?;
    ensure!(server.dig("shop-0.shop-default.service.consul A")?.data() == ["10.1.0.7"]);
    Ok(())
}
