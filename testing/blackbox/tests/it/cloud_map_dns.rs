//! Cloud Map's names with `dig`. `docs/protocols/route53.md` lists these tests.

use anyhow::{Result, ensure};
use blackbox::aws::{Clients, CloudMap, endpoint, records, text, with_cloud_map};
use blackbox::expect::contains;
use blackbox::server::{Launch, Server};
use blackbox::tools::require;
use serde_json::{Value, json};

/// Options of `dig` for a client in the VPC `vpc-1`, and for one outside of it.
const INSIDE: &str = "-b 127.0.1.5";
const OUTSIDE: &str = "-b 127.0.2.5";

fn address(last: u32) -> Value {
    json!({ "AWS_INSTANCE_IPV4": format!("10.0.0.{last}") })
}

/// Creates a namespace with the service `web`, which has one instance. Returns the id of the service.
fn web(map: &mut CloudMap, kind: &str, name: &str, last: u32) -> Result<String> {
    let namespace = map.namespace(kind, name)?;
    let service = map.service(&namespace, "web", records(&["A"]))?;
    map.register(&service, "task", address(last))?;
    Ok(service)
}

/// Runs a command against a server, and returns what it prints.
fn rutter(server: &Server, command: &str, words: &[&str]) -> Result<String> {
    let address = format!("-http-addr={}", server.http);
    Ok(Launch::bare(&[command, &address]).args(words).run()?.1)
}

#[test]
#[ignore = "full tier: other programs"]
fn dns_and_the_api_return_the_same_instances() -> Result<()> {
    let server = with_cloud_map(Launch::dev(), "").start()?;
    let clients = Clients::of(endpoint(&server)?);
    require(&["dig"]);
    let mut map = CloudMap::of(&server)?;
    let namespace = map.namespace("PrivateDns", "tutorial")?;
    let mut more = records(&["A"]);
    more["HealthCheckCustomConfig"] = json!({});
    let service = map.service(&namespace, "web", more)?;
    for last in 1..=3 {
        map.register(&service, &format!("task-{last}"), address(last))?;
    }
    let unhealthy = json!({ "ServiceId": service, "InstanceId": "task-2", "Status": "UNHEALTHY" });
    map.send("UpdateInstanceCustomHealthStatus", unhealthy.to_string().as_bytes())?
        .expect_status(200)?;
    let found = clients
        .aws("servicediscovery discover-instances --namespace-name tutorial --service-name web")?;
    let instances = found["Instances"].as_array().into_iter().flatten();
    let mut addresses: Vec<_> = instances
        .map(|one| text(&one["Attributes"]["AWS_INSTANCE_IPV4"]))
        .collect::<Result<_>>()?;
    addresses.sort();
    assert_eq!(addresses, ["10.0.0.1", "10.0.0.3"]);
    assert_eq!(server.dig("web.tutorial A")?.data(), addresses);
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn services_have_addresses_or_ports_or_both() -> Result<()> {
    require(&["dig"]);
    // A development agent needs no block.
    let server = Launch::dev().start()?;
    let mut map = CloudMap::new(server.http);
    let namespace = map.namespace("PrivateDns", "tutorial")?;
    for (name, types) in [("a", &["A"][..]), ("srv", &["SRV"]), ("both", &["A", "SRV"])] {
        let service = map.service(&namespace, name, records(types))?;
        let mut addresses = Vec::new();
        let mut ports = Vec::new();
        for last in 1..=3 {
            let mut attributes = address(last);
            attributes["AWS_INSTANCE_PORT"] = format!("800{last}").into();
            map.register(&service, &format!("t{last}"), attributes)?;
            addresses.extend(types.contains(&"A").then(|| format!("10.0.0.{last}")));
            if types.contains(&"SRV") {
                let target = format!("t{last}.{name}.tutorial.");
                assert_eq!(server.dig(&format!("{target} A"))?.data(), [format!("10.0.0.{last}")]);
                ports.push(format!("{name}.tutorial. 60 IN SRV 1 1 800{last} {target}"));
            }
        }
        assert_eq!(server.dig(&format!("{name}.tutorial A"))?.data(), addresses);
        let mut found = server.dig(&format!("{name}.tutorial SRV"))?;
        found.answer.sort();
        assert_eq!((found.status.as_str(), found.additional.len()), ("NOERROR", ports.len()));
        assert_eq!(found.answer, ports);
        if types.contains(&"SRV") {
            let input =
                json!({ "ServiceId": service, "InstanceId": "t4", "Attributes": address(4) });
            map.fails(
                "RegisterInstance",
                input,
                "InvalidInput: Required attribute(s) AWS_INSTANCE_PORT",
            )?;
        }
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_private_zone_exists_only_in_its_vpc_and_a_public_one_everywhere() -> Result<()> {
    require(&["dig"]);
    let server = with_cloud_map(Launch::dev(), r#"vpcs { "vpc-1" = ["127.0.1.0/24"] }"#).start()?;
    let mut map = CloudMap::of(&server)?;
    web(&mut map, "PrivateDns", "tutorial", 1)?;
    web(&mut map, "PublicDns", "shop.test", 2)?;
    web(&mut map, "PublicDns", "both.test", 3)?;
    web(&mut map, "PrivateDns", "both.test", 4)?;
    for transport in ["+notcp", "+tcp"] {
        let dig = |client: &str, name: &str| server.dig(&format!("{client} {transport} {name} A"));
        assert_eq!(dig(INSIDE, "web.tutorial")?.data(), ["10.0.0.1"]);
        let hidden = dig(OUTSIDE, "web.tutorial")?;
        let absent = dig(OUTSIDE, "web.absent")?;
        assert_eq!((hidden.status.as_str(), &hidden.flags), ("REFUSED", &absent.flags));
        assert_eq!(dig(INSIDE, "web.shop.test")?.data(), ["10.0.0.2"]);
        assert_eq!(dig(OUTSIDE, "web.shop.test")?.data(), ["10.0.0.2"]);
        assert_eq!(dig(OUTSIDE, "web.both.test")?.data(), ["10.0.0.3"]);
        assert_eq!(dig(INSIDE, "web.both.test")?.data(), ["10.0.0.4"]);
    }
    let explained = rutter(&server, "why", &["-from=127.0.2.5", "web.tutorial"])?;
    contains(&explained, &["its zone is private"])
}

#[test]
#[ignore = "full tier: other programs"]
fn an_alias_has_the_addresses_of_its_load_balancer() -> Result<()> {
    require(&["dig"]);
    // Another server stands for AWS's name servers, which have the load balancer.
    let outside = Launch::dev().start()?;
    let balancer = web(&mut CloudMap::new(outside.http), "PublicDns", "elb.test", 7)?;
    CloudMap::new(outside.http).register(&balancer, "second", address(8))?;
    let config = json!({ "recursors": [outside.dns.to_string()], "dns_config": { "recursor_timeout": "30s" } });
    let server = Launch::dev().config(&config).start()?;
    let mut map = CloudMap::new(server.http);
    let namespace = map.namespace("PrivateDns", "tutorial")?;
    let mut weighted = records(&["A"]);
    weighted["DnsConfig"]["RoutingPolicy"] = "WEIGHTED".into();
    let service = map.service(&namespace, "front", weighted)?;
    map.register(&service, "balancer", json!({ "AWS_ALIAS_DNS_NAME": "web.elb.test" }))?;
    let found = server.dig("front.tutorial A")?;
    assert_eq!(found.data(), ["10.0.0.7", "10.0.0.8"]);
    ensure!(found.answer.iter().all(|record| record.starts_with("front.tutorial. ")), "{found:?}");

    let described = map.call("GetNamespace", json!({ "Id": namespace }))?;
    let zone = text(&described["Namespace"]["Properties"]["DnsProperties"]["HostedZoneId"])?;
    let test = format!(
        "/2013-04-01/testdnsanswer?hostedzoneid={zone}&recordname=front.tutorial&recordtype=A"
    );
    contains(&server.client().get(&test)?.text(), &[">10.0.0.7<", ">10.0.0.8<"])
}

#[test]
#[ignore = "full tier: other programs"]
fn a_reload_applies_new_networks_and_a_removed_block_opens_no_zone() -> Result<()> {
    require(&["dig"]);
    let block =
        |network: &str| json!({ "cloud_map": { "port": 0, "vpcs": { "vpc-1": [network] } } });
    let launch = Launch::dev().config(&block("127.0.1.0/24"));
    let server = launch.start()?;
    web(&mut CloudMap::of(&server)?, "PrivateDns", "tutorial", 1)?;
    let statuses = || -> Result<[String; 2]> {
        let status = |client| server.dig(&format!("{client} web.tutorial A")).map(|dug| dug.status);
        Ok([status(INSIDE)?, status(OUTSIDE)?])
    };
    assert_eq!(statuses()?, ["NOERROR", "REFUSED"]);
    for config in [block("127.0.2.0/24"), json!({})] {
        std::fs::write(launch.dir().join("config.json"), config.to_string())?;
        server.client().put_ok("/v1/agent/reload", "")?;
        assert_eq!(statuses()?, ["REFUSED", "NOERROR"], "{config}");
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_drained_instance_leaves_its_name_and_why_says_so() -> Result<()> {
    require(&["dig"]);
    let server = Launch::dev().start()?;
    let mut map = CloudMap::new(server.http);
    let namespace = map.namespace("PrivateDns", "tutorial")?;
    // With a TTL of zero, the command does not wait for clients' caches.
    let dns = json!({ "DnsConfig": { "DnsRecords": [{ "Type": "A", "TTL": 0 }] } });
    let service = map.service(&namespace, "web", dns)?;
    map.register(&service, "leaves", address(1))?;
    map.register(&service, "stays", address(2))?;
    let drained = rutter(&server, "drain", &[&format!("leaves@{service}")])?;
    assert_eq!(server.dig("web.tutorial A")?.data(), ["10.0.0.2"], "{drained}");
    let explained = rutter(&server, "why", &["web.tutorial"])?;
    let is_drained = |line: &str| line.contains("leaves") && line.contains("drain");
    ensure!(explained.lines().any(is_drained) && explained.contains("stays"), "{explained}");
    Ok(())
}

/// A resolver would keep the recursor's denial for as long as its zone says, also after the agent has joined.
#[test]
#[ignore = "full tier: other programs"]
fn an_agent_that_does_not_know_its_zones_passes_on_no_denial() -> Result<()> {
    require(&["dig"]);
    let denier = Launch::dev().args(&["-domain=tutorial"]).start()?;
    let recursor = format!("-recursor={}", denier.dns);

    let new_agent = with_cloud_map(Launch::client(), "").args(&[&recursor]).listen()?;
    let server = with_cloud_map(Launch::dev(), "").args(&[&recursor]).start()?;

    assert_eq!(new_agent.dig("web.tutorial A")?.status, "SERVFAIL");
    assert_eq!(server.dig("web.tutorial A")?.status, "NXDOMAIN");
    Ok(())
}
