//! The main path of each feature whose other black-box tests need programs of the full tier.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use blackbox::aws::{CloudMap, records};
use blackbox::commands::dev_agent;
use blackbox::expect::{contains, equals};
use blackbox::http::Http;
use blackbox::packet;
use blackbox::server::{Launch, Server};
use blackbox::wait::{SOON, until};
use blackbox::web::Web;
use fakes::{Docker, Mesos};
use serde_json::json;

/// The sorted addresses of a name.
fn addresses(server: &Server, name: &str) -> Result<Vec<String>> {
    let response = packet::query(&packet::udp(server.dns, SOON)?, &testkit::dns::query(name, "A"))?;
    let response = testkit::dns::read(&response.context("no response")?);
    let records = response["answer"].as_array().into_iter().flatten();
    let mut found: Vec<String> =
        records.filter_map(|it| Some(it["rdata"].as_str()?.into())).collect();
    found.sort();
    Ok(found)
}

fn resolves(server: &Server, name: &str, expected: &[&str]) -> Result<()> {
    until(&format!("{name} at {expected:?}"), SOON, || equals(addresses(server, name)?, expected))
}

const WEB: &str = "web.service.consul";
const BOTH: [&str; 2] = ["10.0.0.1", "10.0.0.2"];

fn register_both(server: &Server) -> Result<()> {
    for (id, address) in ["one", "two"].into_iter().zip(BOTH) {
        let check = json!({ "TTL": "1h", "Status": "passing" });
        let body = json!({ "Name": "web", "ID": id, "Address": address, "Check": check });
        server.client().register_service(&body)?;
    }
    resolves(server, WEB, &BOTH)
}

#[test]
fn a_drained_instance_is_withheld_and_explained() -> Result<()> {
    let (server, cli) = dev_agent()?;
    register_both(&server)?;
    cli.output(&["drain", "one@n1", "-wait"])?;
    ensure!(addresses(&server, WEB)? == BOTH[1..]);
    ensure!(cli.run(&["why", "web"])?.out.contains("it is draining"));
    cli.output(&["drain", "-undo", "one@n1"])?;
    resolves(&server, WEB, &BOTH)
}

#[test]
fn a_flapping_instance_is_withheld_until_it_is_released() -> Result<()> {
    let block = r#"flap_damping { failures = 2 window = "1h" stable_time = "1h" }"#;
    let server = Launch::dev().hcl(block).start()?;
    register_both(&server)?;
    let cli = server.cli();
    until("the damping", SOON, || {
        server.client().put_ok("/v1/agent/check/fail/service:one", "")?;
        server.client().put_ok("/v1/agent/check/pass/service:one", "")?;
        ensure!(cli.output(&["flapping"])?.contains("failures since"));
        Ok(())
    })?;
    resolves(&server, WEB, &BOTH[1..])?;
    cli.output(&["flapping", "-release", "one@n1"])?;
    resolves(&server, WEB, &BOTH)
}

#[test]
fn an_instance_of_cloud_map_is_found_by_dns_and_route_53() -> Result<()> {
    let server = Launch::dev().start()?;
    let mut map = CloudMap::new(server.http);
    let namespace = map.namespace("PublicDns", "shop.example")?;
    let service = map.service(&namespace, "web", records(&["A"]))?;
    map.register(&service, "task", json!({ "AWS_INSTANCE_IPV4": "10.0.0.1" }))?;
    resolves(&server, "web.shop.example", &["10.0.0.1"])?;
    let described = map.call("GetNamespace", json!({ "Id": namespace }))?;
    let zone = described["Namespace"]["Properties"]["DnsProperties"]["HostedZoneId"].as_str();
    let path = format!("/2013-04-01/hostedzone/{}/rrset", zone.context("no zone")?);
    contains(&server.client().get(&path)?.text(), &["<Value>10.0.0.1</Value>"])
}

#[test]
fn a_container_is_served_while_it_runs() -> Result<()> {
    let docker = Docker::start("127.0.0.1:0".parse()?, 1)?;
    let source = Launch::dev().hcl(r#"source "docker" "local" { networks = ["lan"] }"#);
    let server = source.env("DOCKER_HOST", docker.host()).start()?;
    docker.run("one", "10.0.0.1:80".parse()?, &json!({ "SERVICE_NAME": "web" }));
    resolves(&server, WEB, &["10.0.0.1"])?;
    docker.remove("one");
    resolves(&server, WEB, &[])
}

#[test]
fn tasks_have_the_names_of_mesos_dns() -> Result<()> {
    let mesos = Mesos::recorded(1)?;
    let source = format!(r#"source "mesos" "main" {{ masters = [{:?}] }}"#, mesos.url());
    let server = Launch::dev().hcl(&source).hcl("mesos_dns { http_port = 0 }").start()?;
    resolves(&server, "redis-tutorial.marathon.mesos", &["10.0.1.95"])
}

#[test]
fn a_virtual_ip_leads_to_an_instance() -> Result<()> {
    let web = Web::start()?;
    let port = testkit::reserve_port();
    let sink = r#"sink "vip" "l4lb" { datapath = "user" range = "127.9.0.0/16" }"#;
    let server = Launch::dev().hcl(sink).start()?;
    let body = json!({ "Name": "web", "Port": web.addr.port(), "Meta": { "VIP": format!("shop:{port}") } });
    server.client().register_service(&body)?;
    until("a response through the virtual IP", SOON, || {
        let found = addresses(&server, "shop.consul.l4lb.thisdcos.directory")?;
        let vip = SocketAddr::new(found.first().context("no address")?.parse()?, port);
        ensure!(Http::new(vip).get("/")?.text() == "hi\n");
        Ok(())
    })
}

#[test]
fn metrics_follow_the_log() -> Result<()> {
    let server = Launch::dev().start()?;
    let before = server.metric("rutter_log_index")?;
    register_both(&server)?;
    ensure!(server.metric("rutter_log_index")? > before);
    Ok(())
}
