//! Cloud Map beside the rest of the server: its ports, Consul's API, restarts and clusters.

use anyhow::{Result, ensure};
use blackbox::aws::{CloudMap, endpoint, text, with_cloud_map};
use blackbox::cluster::{eventually, three_on_loopback_with};
use blackbox::edge::{Edge, NGINX2, TOOLS, serves};
use blackbox::expect::{contains, equals, has_field};
use blackbox::http::Http;
use blackbox::own_machine::on_own_machine;
use blackbox::server::Launch;
use blackbox::traffic::{Backend, FOLLOWED};
use blackbox::wait::{SOON, until};
use blackbox::web::Web;
use serde_json::json;

use super::health::becomes;
use super::{at, custom, set_health, start, statuses};

#[test]
fn the_http_port_serves_it_if_it_is_enabled() -> Result<()> {
    let (server, mut own) = start("")?;
    let id = CloudMap::new(server.http).namespace("Http", "api")?;
    own.call("GetNamespace", json!({ "Id": id }))?;
    let output = server.process.output();
    let line = format!("export AWS_ENDPOINT_URL_SERVICEDISCOVERY=http://{}\n", endpoint(&server)?);
    ensure!(output.contains(&line), "{output}");
    let development = Launch::dev().start()?;
    CloudMap::new(development.http).namespace("Http", "api")?;
    let without = Launch::durable().start()?;
    CloudMap::new(without.http)
        .fails("ListNamespaces", json!({}), "add the block `cloud_map {}`")
        .map(drop)
}

#[test]
fn requests_that_are_no_valid_calls_get_errors_of_aws() -> Result<()> {
    let (server, mut api) = start("")?;
    let large = format!("{{\"Name\": \"{}\"}}", "x".repeat(1 << 20));
    for (operation, body, status, code) in [
        ("Nothing", "{}", 400, "UnknownOperationException"),
        ("ListServices", "{", 400, "SerializationException"),
        ("ListServices", "[]", 400, "SerializationException"),
        ("GetService", "", 400, "InvalidInput"),
        ("CreateHttpNamespace", &large, 413, "SerializationException"),
        ("GetOperation", r#"{"OperationId": "x"}"#, 400, "OperationNotFound"),
    ] {
        let response = api.send(operation, body.as_bytes())?.expect_status(status)?;
        ensure!(
            response.json()?["__type"] == code && response.header("x-amzn-errortype") == Some(code)
        );
        ensure!(response.header("content-type") == Some("application/x-amz-json-1.1"));
        ensure!(response.header("x-amzn-requestid").map(str::len) == Some(36), "{response:?}");
        ensure!(response.header("date").is_some(), "SDKs correct their clocks by it");
    }
    api.send("ListServices", b"")?.expect_status(200)?;
    let mut http = Http::new(endpoint(&server)?);
    let of_ecs = [("X-Amz-Target", "AmazonEC2ContainerServiceV20141113.ListServices")];
    for response in [http.send_with("POST", "/", &of_ecs, b"{}")?, http.get("/")?] {
        ensure!(response.json()?["__type"] == "UnknownOperationException", "{response:?}");
    }
    Ok(())
}

#[test]
fn its_instances_are_services_of_consul_and_can_be_drained() -> Result<()> {
    let (server, mut api) = start("consul_name = \"{service}-{namespace}\"")?;
    let namespace = api.namespace("PrivateDns", "shop.local")?;
    let web = api.service(&namespace, "web", json!({}))?;
    api.register(&web, "a", super::both(at("10.0.0.1", 80), json!({ "version": "2" })))?;
    api.register(&web, "b", at("10.0.0.2", 80))?;
    let found =
        server.client().get_json("/v1/health/service/web-shop-local?passing&tag=shop.local")?;
    let node = &found[0]["Node"]["Node"];
    let service = &found[0]["Service"];
    ensure!(*node == web && service["Address"] == "10.0.0.1" && service["Port"] == 80, "{found}");
    ensure!(service["Meta"]["version"] == "2", "{found}");
    ensure!(api.discover("shop.local", "web", json!({}))? == ["a", "b"]);
    contains(&server.cli().output(&["why", "web-shop-local"])?, &["owner: cloud_map/shop.local"])?;
    server.cli().output(&["drain", &format!("a@{web}")])?;
    ensure!(api.discover("shop.local", "web", json!({}))? == ["b"]);
    server.client().deregister_from_catalog(json!({ "Node": web, "ServiceID": "b" }))?;
    has_field(&api.call("GetService", json!({ "Id": web }))?, "/Service/InstanceCount", 1)
}

#[test]
fn namesakes_in_several_namespaces_are_different_services_of_consul() -> Result<()> {
    let (server, mut api) = start("")?;

    for (namespace, address) in [("prod.local", "10.0.0.1"), ("dev.local", "10.0.0.2")] {
        let namespace = api.namespace("PrivateDns", namespace)?;
        let web = api.service(&namespace, "web", json!({}))?;
        api.register(&web, "a", at(address, 80))?;
    }

    for (name, address) in [("web", "10.0.0.1"), ("web--dev-local", "10.0.0.2")] {
        let found = server.client().get_json(&format!("/v1/catalog/service/{name}"))?;
        ensure!(found[0]["ServiceAddress"] == address && found[1].is_null(), "{name}: {found}");
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn haproxy_balances_over_its_healthy_instances() -> Result<()> {
    on_own_machine(TOOLS, || {
        let web = ["one", "two"].map(Backend::start).into_iter().collect::<Result<Vec<_>>>()?;
        let edge = Edge::start("", "cloud_map {}")?;
        let mut api = CloudMap::of(&edge.agent)?;
        let namespace = api.namespace("PrivateDns", "shop.local")?;
        let service = api.service(&namespace, "web", custom())?;
        for backend in &web {
            let labels = json!({ "HAPROXY_GROUP": "external", "HAPROXY_0_PORT": "10000" });
            let address = at(&backend.addr.ip().to_string(), backend.addr.port());
            api.register(&service, &backend.name, super::both(address, labels))?;
        }
        serves(NGINX2, "one")?;
        serves(NGINX2, "two")?;
        set_health(&mut api, &service, "one", "UNHEALTHY")?;
        until("only the healthy instance", FOLLOWED, || {
            equals(edge.haproxy.servers("web_10000")?, [web[1].addr.to_string()])
        })
    })
}

#[test]
fn services_of_consul_are_in_the_namespace_that_the_configuration_names() -> Result<()> {
    let (server, mut api) =
        start("consul_namespace = \"consul\"\nconsul_services = [\"db\", \"idle\"]")?;
    for (name, id, status) in
        [("db", "db-1", "passing"), ("db", "db-2", "critical"), ("hidden", "h", "passing")]
    {
        let check = json!({ "TTL": "1h", "Status": status });
        let body =
            json!({ "Name": name, "ID": id, "Port": 5432, "Meta": { "role": id }, "Check": check });
        server.client().register_service(&body)?;
    }
    let names = json!({ "NamespaceName": "consul", "ServiceName": "db" });
    until("the healthy instance", SOON, || {
        let found = api.call("DiscoverInstances", names.clone())?["Instances"].take();
        let attributes = json!({
            "AWS_INSTANCE_IPV4": "127.0.0.1", "AWS_INSTANCE_PORT": "5432",
            "CONSUL_ID": "db-1", "CONSUL_NODE": "n1", "role": "db-1",
        });
        ensure!(found[0]["Attributes"] == attributes && found[1].is_null(), "{found}");
        Ok(())
    })?;
    ensure!(api.discover("consul", "idle", json!({}))?.is_empty());
    api.fails(
        "DiscoverInstances",
        json!({ "NamespaceName": "consul", "ServiceName": "hidden" }),
        "ServiceNotFound",
    )?;
    let listed = api.call("ListServices", json!({}))?["Services"].take();
    let db = listed.as_array().into_iter().flatten().find(|one| one["Name"] == "db");
    let db = text(&db.unwrap_or(&listed)["Id"])?;
    becomes(&mut api, &db, json!({ "n1:db-1": "HEALTHY", "n1:db-2": "UNHEALTHY" }))?;
    api.fails(
        "DeregisterInstance",
        json!({ "ServiceId": db, "InstanceId": "n1:db-1" }),
        "is read-only",
    )?;
    api.fails("CreateHttpNamespace", json!({ "Name": "consul" }), "cloud_map.consul_namespace")
        .map(drop)
}

#[test]
fn everything_acknowledged_is_there_after_a_kill() -> Result<()> {
    let launch = with_cloud_map(Launch::durable(), "");
    let server = launch.start()?;
    let mut api = CloudMap::of(&server)?;
    let namespace = api.namespace("PublicDns", "a.example")?;
    let web = api.service(&namespace, "web", custom())?;
    let registration =
        json!({ "ServiceId": web, "InstanceId": "a", "CreatorRequestId": "r", "Attributes": {} });
    let operation = api.operation("RegisterInstance", registration.clone())?;
    set_health(&mut api, &web, "a", "UNHEALTHY")?;
    server.kill()?;
    let server = launch.start()?;
    let mut api = CloudMap::of(&server)?;
    ensure!(
        api.operation("RegisterInstance", registration)? == operation,
        "the token is still known"
    );
    ensure!(statuses(&mut api, &web)? == json!({ "a": "UNHEALTHY" }));
    let names = json!({ "NamespaceName": "a.example", "ServiceName": "web" });
    ensure!(api.call("DiscoverInstancesRevision", names)?["InstancesRevision"] == 1);
    Ok(())
}

#[test]
fn probes_go_on_with_a_new_leader_and_discovery_without_any() -> Result<()> {
    let configure = |launch| with_cloud_map(launch, "health_check_interval_ms = 1000");
    let [leader, follower, last] = three_on_loopback_with(configure)?;
    let mut api = CloudMap::of(&last)?;
    let program = Web::start()?;
    // With tokens, the set-up can be repeated after an election.
    let web = eventually("a probed instance", || {
        let created = api
            .operation("CreateHttpNamespace", json!({ "Name": "api", "CreatorRequestId": "1" }))?;
        let probed = json!({ "HealthCheckConfig": { "Type": "HTTP" }, "CreatorRequestId": "2" });
        let web = api.service(&text(&created["Targets"]["NAMESPACE"])?, "web", probed)?;
        api.register(&web, "a", at(&program.addr.ip().to_string(), program.addr.port()))?;
        Ok(web)
    })?;
    program.answer(500);
    becomes(&mut api, &web, json!({ "a": "UNHEALTHY" }))?;
    leader.kill()?;
    program.answer(200);
    becomes(&mut api, &web, json!({ "a": "HEALTHY" }))?;
    follower.kill()?;
    let names =
        json!({ "NamespaceName": "api", "ServiceName": "web", "HealthStatus": "ALL" }).to_string();
    eventually("a response with its age", || {
        let response = api.send("DiscoverInstances", names.as_bytes())?.expect_status(200)?;
        ensure!(
            response.header("age").is_some()
                && response.json()?["Instances"][0]["InstanceId"] == "a"
        );
        Ok(())
    })?;
    api.fails("CreateHttpNamespace", json!({ "Name": "other" }), "ServiceUnavailable").map(drop)
}
