//! Names other than those of services, and services whose names would stop Envoy.

use super::*;
use blackbox::expect::contains;

fn cloud_map(server: &Server, operation: &str, body: &Value) -> Result<Value> {
    let target = format!("Route53AutoNaming_v20170314.{operation}");
    let headers = [("X-Amz-Target", target.as_str())];

    let response = server.client().send_with("POST", "/", &headers, body.to_string().as_bytes())?;
    response.expect_status(200)?.json()
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn a_prepared_query_is_followed_into_another_datacenter_and_back() -> Result<()> {
    let server = Launch::durable().args(&[XDS, "-serf-wan-port=0"]).start()?;
    let far = second_datacenter(&server)?;
    register(&server, "web", 1, json!({ "Tags": ["v1"] }))?;
    register(&server, "web", 2, json!({}))?;
    register(&far, "web", 7, json!({ "Tags": ["v1"] }))?;
    eventually("dc2", || server.client().get_json("/v1/catalog/nodes?dc=dc2"))?;

    let mut stream = open(&server, "client", &["shop.query.consul"])?;
    gets(&mut stream, "shop.query.consul:")?;

    let service =
        json!({ "Service": "web", "Tags": ["v1"], "Failover": { "Datacenters": ["dc2"] } });
    let query = json!({ "Name": "shop", "Service": service }).to_string();
    server.client().send_with("POST", "/v1/query", &[], query.as_bytes())?.expect_status(200)?;
    gets(&mut stream, "shop.query.consul: 10.0.0.1:80")?;
    contains(&Cli::of(server.http).run(&["why", "web"])?.out, &["client at", "shop.query.consul"])?;

    set_check(&server, "web-1", "critical", "")?;
    gets(&mut stream, "shop.query.consul: 10.0.0.7:80")?;
    ensure!(stream.version.contains(";dc2="), "{}", stream.version);

    register(&far, "web", 8, json!({ "Tags": ["v1"] }))?;
    gets(&mut stream, "shop.query.consul: 10.0.0.7:80 10.0.0.8:80")?;

    set_check(&server, "web-1", "passing", "")?;
    gets(&mut stream, "shop.query.consul: 10.0.0.1:80")
}

/// Each client's stream wakes at the same moment, and most of them have to wait for their turn to encode.
#[test]
#[ignore = "full tier: Envoy's generated code"]
fn all_clients_of_a_large_service_get_each_change() -> Result<()> {
    const INSTANCES: u8 = 140;

    let server = Launch::dev().args(&[XDS]).start()?;
    for number in 1..=INSTANCES {
        register(&server, "web", number, json!({ "Tags": ["a", "b"] }))?;
    }

    // Each name is encoded on its own, and two clients share each encoding.
    let names = ["web", "a.web.service.consul", "b.web.service.consul"].repeat(2);
    let streams = names.iter().map(|name| open(&server, "client", &[name]));
    let mut streams = streams.collect::<Result<Vec<_>>>()?;

    for count in INSTANCES..INSTANCES + 5 {
        for stream in &mut streams {
            assert_eq!(stream.endpoints()?.matches(":80").count(), usize::from(count));
        }
        register(&server, "web", count + 1, json!({ "Tags": ["a", "b"] }))?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: slow"]
fn a_failover_datacenter_that_cannot_be_read_empties_no_client() -> Result<()> {
    let server = Launch::durable().args(&[XDS, "-serf-wan-port=0"]).start()?;
    let far = second_datacenter(&server)?;
    register(&far, "web", 7, json!({}))?;
    eventually("dc2", || server.client().get_json("/v1/catalog/nodes?dc=dc2"))?;

    for (name, datacenter) in [("shop", "dc2"), ("cart", "dc2"), ("till", "dc9")] {
        let service = json!({ "Service": "web", "Failover": { "Datacenters": [datacenter] } });
        let query = json!({ "Name": name, "Service": service }).to_string();
        server
            .client()
            .send_with("POST", "/v1/query", &[], query.as_bytes())?
            .expect_status(200)?;
    }

    // This client has got its endpoints from a node that knows dc9.
    let mut returning = Stream::open(server.address_of("xds")?, "returning", &[])?;
    returning.version = "1;dc9=5".to_owned();
    returning.follow(&["till.query.consul"])?;

    let mut before = open(&server, "before", &["shop.query.consul"])?;
    gets(&mut before, "shop.query.consul: 10.0.0.7:80")?;

    far.kill()?;
    eventually("the loss of dc2", || {
        server.client().get("/v1/catalog/nodes?dc=dc2")?.expect_status(500)
    })?;

    // Nothing is cached for another name, so this shows what a look-up finds now.
    let mut after = open(&server, "after", &["cart.query.consul"])?;
    gets(&mut after, "cart.query.consul: 10.0.0.7:80")?;

    ensure!(returning.end()? == Code::Unavailable);
    Ok(())
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn a_name_of_cloud_map_is_followed_from_before_its_namespace_exists() -> Result<()> {
    let server = Launch::durable().args(&["-hcl=cloud_map { port = 0 }"]).start()?;
    let agent = Launch::client()
        .args(&[
            XDS,
            "-hcl=cloud_map { port = 0 }",
            "-node=a1",
            "-join",
            &server.gossip.to_string(),
        ])
        .start()?;
    let mut by_address = open(&agent, "a", &["web.shop:8080"])?;
    let mut by_srv = open(&agent, "b", &["db.shop"])?;
    gets(&mut by_address, "web.shop:8080:")?;
    gets(&mut by_srv, "db.shop:")?;

    cloud_map(&server, "CreatePrivateDnsNamespace", &json!({ "Name": "shop", "Vpc": "vpc-1" }))?;
    let namespace = cloud_map(&server, "ListNamespaces", &json!({}))?["Namespaces"][0]["Id"].take();
    let create = |name: &str, kind: &str| -> Result<Value> {
        let dns = json!({ "DnsRecords": [{ "Type": kind, "TTL": 10 }] });
        let service = json!({ "Name": name, "NamespaceId": namespace, "DnsConfig": dns });
        Ok(cloud_map(&server, "CreateService", &service)?["Service"]["Id"].take())
    };
    let add = |service: &Value, id: &str, attributes: Value| {
        let instance = json!({ "ServiceId": service, "InstanceId": id, "Attributes": attributes });
        cloud_map(&server, "RegisterInstance", &instance)
    };

    let web = create("web", "A")?;
    add(&web, "a", json!({ "AWS_INSTANCE_IPV4": "10.0.0.1" }))?;
    gets(&mut by_address, "web.shop:8080: 10.0.0.1:8080")?;
    add(&web, "b", json!({ "AWS_INSTANCE_IPV4": "10.0.0.2" }))?;
    gets(&mut by_address, "web.shop:8080: 10.0.0.1:8080 10.0.0.2:8080")?;

    let db = create("db", "SRV")?;
    add(&db, "a", json!({ "AWS_INSTANCE_IPV4": "10.0.0.3", "AWS_INSTANCE_PORT": "5432" }))?;
    gets(&mut by_srv, "db.shop: 10.0.0.3:5432")?;

    cloud_map(&server, "DeregisterInstance", &json!({ "ServiceId": web, "InstanceId": "a" }))?;
    gets(&mut by_address, "web.shop:8080: 10.0.0.2:8080")
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn a_node_or_an_address_has_the_port_in_the_name() -> Result<()> {
    let server = Launch::dev().args(&[XDS]).start()?;
    register(&server, "web", 1, json!({}))?;

    for (name, expected) in [
        ("m1.node.consul:22", " 10.9.0.1:22"),
        ("m1.node.consul", ""),
        ("0a000005.addr.consul:80", " 10.0.0.5:80"),
    ] {
        gets(&mut open(&server, "client", &[name])?, &format!("{name}:{expected}"))?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: Envoy's generated code"]
fn no_name_of_a_service_stops_envoy_and_an_instance_encodes_no_cluster() -> Result<()> {
    let server = Launch::dev().args(&[XDS]).start()?;
    let long = "x".repeat(1100);
    for name in [&long, "*", "web:80", "web.service.dc9.consul", "xdstp://a", "a.b", "web"] {
        register(&server, name, 1, json!({}))?;
    }

    let mut envoy = Stream::open(server.address_of("xds")?, "envoy", &[])?;
    envoy.subscribe::<Cluster>(&[])?;
    ensure!(envoy.clusters()? == "a.b consul web");
    envoy.follow(&["a.b", "web"])?;
    gets(&mut envoy, "a.b: 10.0.0.1:80; web: 10.0.0.1:80")?;
    contains(
        &Cli::of(server.http).run(&["doctor"])?.out,
        &["longer than 1,024", "something else"],
    )?;

    let encodings = server.metric("rutter_xds_encodings_total")?;
    register(&server, "web", 2, json!({}))?;
    gets(&mut envoy, "web: 10.0.0.1:80 10.0.0.2:80")?;
    ensure!(server.metric("rutter_xds_encodings_total")? == encodings + 1);

    // Envoy uses a changed cluster only after it has received its endpoints again.
    let resolver = json!({ "Kind": "service-resolver", "Name": "web", "ConnectTimeout": "3s" });
    put(&server, "config", &resolver)?;
    let clusters = envoy.receive::<Cluster>()?;
    let timeouts = clusters.iter().map(|it| it.connect_timeout.map(|time| time.seconds));
    assert_eq!(Vec::from_iter(timeouts), [None, None, Some(3)]);
    gets(&mut envoy, "a.b: 10.0.0.1:80; web: 10.0.0.1:80 10.0.0.2:80")
}
