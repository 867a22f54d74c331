//! Zones that no client sees, and instances that cannot be probed.

use anyhow::{Result, ensure};
use blackbox::aws::{CloudMap, records};
use blackbox::findings::Finding;
use blackbox::server::Launch;
use blackbox::web::Web;
use serde_json::json;

use super::{at, both, start};

#[test]
fn a_zone_that_another_hides_is_reported_until_its_vpc_has_a_network() -> Result<()> {
    let launch = Launch::dev();
    let file = launch.dir().join("cloud_map.hcl");
    std::fs::write(&file, "cloud_map { port = -1 }")?;
    let server = launch.args(&["-config-file"]).args(&[&file]).start()?;
    let cli = server.cli();

    let mut api = CloudMap::new(server.http);
    let public = api.namespace("PublicDns", "shop.example")?;
    let private = api.namespace("PrivateDns", "shop.example")?;

    let finding =
        Finding::wait_for(&cli, "zone-hidden", &[&format!("shop.example ({public}"), &private])?;
    finding.ends_by("cloud_map.vpcs", || {
        std::fs::write(&file, r#"cloud_map { port = -1 vpcs { "vpc-1" = ["10.1.0.0/16"] } }"#)?;
        cli.output(&["reload"]).map(drop)
    })
}

#[test]
fn a_zone_whose_vpc_has_no_clients_is_reported() -> Result<()> {
    let (server, mut api) = start(r#"vpc_default = "none""#)?;
    api.namespace("PrivateDns", "tutorial")?;

    let finding = Finding::wait_for(&server.cli(), "zone-hidden", &["tutorial"])?;
    ensure!(finding.text.contains("none of its VPCs has a network"), "{}", finding.text);
    Ok(())
}

#[test]
fn an_instance_that_cannot_be_probed_is_reported_until_it_has_a_port() -> Result<()> {
    let (server, mut api) = start("")?;
    let program = Web::start()?;
    let ip = program.addr.ip().to_string();

    let namespace = api.namespace("PublicDns", "shop.example")?;
    let web = api.service(&namespace, "web", records(&["A"]))?;
    api.register(&web, "portless", json!({ "AWS_INSTANCE_IPV4": ip }))?;

    let checked = both(records(&["A"]), json!({ "HealthCheckConfig": { "Type": "TCP" } }));
    api.call("UpdateService", json!({ "Id": web, "Service": checked }))?;

    let finding =
        Finding::wait_for(&server.cli(), "not-probed", &["web.shop.example", "portless"])?;
    finding.ends_by("AWS_INSTANCE_PORT", || {
        api.register(&web, "portless", at(&ip, program.addr.port()))
    })
}
