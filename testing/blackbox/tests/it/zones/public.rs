//! The DNS port for public zones, and the finding about a zone that is published without it.

use std::fs;

use anyhow::{Result, ensure};
use blackbox::aws::{CloudMap, records};
use blackbox::findings::Finding;
use blackbox::own_machine::on_own_machine;
use blackbox::server::Launch;
use blackbox::setup::Site;
use blackbox::tools::{dig, require};
use serde_json::json;

use super::{ask, expect, local, publish};

#[test]
#[ignore = "full tier: other programs"]
fn the_public_port_serves_only_public_zones() -> Result<()> {
    require(&["dig"]);
    let recursor = Launch::dev().start()?;
    publish(&mut CloudMap::new(recursor.http), "PublicDns", "other.test", "192.0.2.7")?;

    let keys = format!(
        r#"ports {{ dns_public = 0 }} addresses {{ dns_public = "127.0.0.2" }} recursors = ["{}"]
        mesos_dns {{ http_port = -1 }}"#,
        recursor.dns
    );
    let server = Launch::dev().hcl(&keys).start()?;
    let public = server.address_of("dns_public")?;

    let mut api = CloudMap::new(server.http);
    let shop = publish(&mut api, "PublicDns", "shop.example", "10.1.0.1")?;
    for (name, kind, attribute, target) in [
        ("alias", "A", "AWS_ALIAS_DNS_NAME", "web.other.test"),
        ("foreign", "CNAME", "AWS_INSTANCE_CNAME", "web.other.test"),
        ("catalog", "CNAME", "AWS_INSTANCE_CNAME", "n1.node.consul"),
        ("private", "CNAME", "AWS_INSTANCE_CNAME", "web.corp.internal"),
    ] {
        let mut config = records(&[kind]);
        config["DnsConfig"]["RoutingPolicy"] = json!("WEIGHTED");
        let service = api.service(&shop, name, config)?;
        api.register(&service, "one", json!({ attribute: target }))?;
    }
    publish(&mut api, "PrivateDns", "corp.internal", "10.1.0.2")?;
    publish(&mut api, "PrivateDns", "split.example", "10.1.0.3")?;
    publish(&mut api, "PublicDns", "split.example", "10.1.0.4")?;

    for transport in ["+notcp", "+tcp"] {
        for (query, expected) in [
            ("web.shop.example", "10.1.0.1"),
            ("web.split.example", "10.1.0.4"),
            ("ns1.shop.example", "127.0.0.2"),
            ("alias.shop.example", "192.0.2.7"),
            ("foreign.shop.example", "web.other.test."),
            ("catalog.shop.example", "n1.node.consul."),
            ("private.shop.example", "web.corp.internal."),
        ] {
            let dug = dig(public, &format!("{transport} {query}"))?;
            ensure!(
                dug.data() == [expected] && dug.flags == ["qr", "aa", "rd"],
                "{query}: {dug:?}"
            );
        }

        for query in [
            "n1.node.consul",
            "-x 127.0.0.1",
            "web.corp.internal",
            "mesos SOA",
            "data-localhost",
            "web.other.test",
        ] {
            let query = format!("{transport} {query}");
            ensure!(server.dig(&query)?.status == "NOERROR", "{query} at the ordinary port");

            let dug = dig(public, &query)?;
            ensure!(dug.status == "REFUSED" && dug.flags == ["qr", "rd"], "{query}: {dug:?}");
        }
    }

    ensure!(dig(public, "nothing.shop.example")?.status == "NXDOMAIN");
    ensure!(server.dig("web.split.example")?.data() == ["10.1.0.3"]);
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_zone_that_is_published_on_the_ordinary_port_is_reported_until_it_has_its_own() -> Result<()> {
    on_own_machine(&["dig"], || {
        let site = Site::new()?;
        let mut server = site.machine("s1", 1)?;
        let stranger = site.machine("outside", 9)?;
        let from_outside =
            |words: &str| stranger.host.in_its_network(|| dig(([10, 0, 0, 1], 53).into(), words));

        let file = server.dir().join("config/zones.hcl");
        fs::create_dir_all(server.dir().join("config"))?;
        fs::write(&file, r#"cloud_map {} ports { dns = 53 } addresses { dns = "0.0.0.0" }"#)?;
        server.init(&[])?;

        server.rutter(&[
            "acl",
            "set-agent-token",
            "default",
            &server.rutter(&["credentials", "-token"])?,
        ])?;
        server.host.in_its_network(|| {
            publish(&mut CloudMap::new(local(8550)), "PublicDns", "shop.example", "10.1.0.1")
        })?;
        expect("web.service.consul", "10.1.0.1", from_outside)?;

        let finding =
            Finding::wait_for(&server.cli(), "dns-exposed", &["shop.example", "0.0.0.0:53"])?;
        finding.ends_by("ports.dns_public = 53", || {
            fs::write(&file, "cloud_map {} ports { dns_public = 53 }")?;
            server.rutter(&["restart"])
        })?;

        expect("web.shop.example", "10.1.0.1", from_outside)?;
        ensure!(from_outside("web.service.consul")?.status == "REFUSED");
        ensure!(ask(&server, "web.service.consul")?.data() == ["10.1.0.1"]);
        Ok(())
    })
}
