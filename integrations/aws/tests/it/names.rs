//! Cloud Map's names: random selection, sockets, explanations. `tests/golden/cloud-map*.txt` have dialogues.

use aws::CloudMapDns;
use catalog::{NodeKey, Touched};
use dns::{Channel, Config, Live, Responder, Scheme};
use harness::dns::dialogue::run;
use harness::dns::server::{LIMIT, framed, serve, take};
use harness::dns::world::{World, hot_response, record_data};
use model::Tenant;
use rutter_core::Absence;
use rutter_core::{CatalogReader, HostedQuestion, NameQuestion, NameServers, Names, Projection};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::net::{IpAddr, UdpSocket};
use std::sync::Arc;
use testkit::dns::{qtype, query, read};

/// The schemes with `vpc-a` as 127.0.1.0/24, `vpc-b` as 127.0.2.0/24 and `vpc-wide` as 127.0.0.0/16, and with the
/// changes that a list of words names.
pub fn schemes(words: &str) -> Vec<Arc<dyn Scheme>> {
    let has = |word: &str| words.split(',').any(|one| one == word);
    let vpcs = [("vpc-a", "127.0.1.0/24"), ("vpc-b", "127.0.2.0/24"), ("vpc-wide", "127.0.0.0/16")];
    let vpc = |(id, network): (&str, &str)| (id.to_owned(), vec![network.parse().expect(network)]);
    let hosts = ["localhost", "10.0.0.7", "api.pub.test", "n1.node.consul", "api.elsewhere.test"];
    let named = NameServers {
        names: vec!["a.dns.test".to_owned(), "b.pub.test".to_owned()],
        primary: Some("hidden.dns.test".to_owned()),
        mailbox: Some("ops.dns.test".to_owned()),
    };
    let settings = CloudMapDns {
        multivalue_max: if has("unlimited") { 0 } else { 8 },
        vpcs: vpcs.map(vpc).into(),
        unmapped_vpcs_are_open: !has("closed"),
        name_servers: if has("named") { named } else { NameServers::default() },
        listeners: vec![IpAddr::from([10, 0, 0, 53])],
        public_listeners: Vec::new(),
        api_hosts: hosts.map(str::to_owned).into(),
        api_addresses: vec![IpAddr::from([10, 0, 0, 85])],
    };
    settings.schemes().expect("valid names").into()
}

fn world(lines: &str) -> World {
    let world = World::new(Config { schemes: schemes(""), ..Config::default() });
    world.lines(lines);
    world
}

fn answer(responder: &mut Responder, name: &str, qtype: &str) -> Value {
    hot_response(responder, Channel::Tcp, &query(name, qtype))
}

#[test]
fn a_response_has_a_random_part_of_the_healthy_instances() {
    let world = world("aws namespace p p.test | aws service p/many A:9 SRV:9 custom");
    world.lines("aws service p/one A:9 SRV:9 weighted custom");
    for service in ["p/many", "p/one"] {
        for n in 0..12 {
            world.lines(&format!("aws instance {service} i{n} v4=10.0.0.{n} port=80"));
        }
        world.lines(&format!("aws unhealthy {service} i0 | aws unhealthy {service} i1"));
    }
    let mut responder = world.responder();
    for (service, size) in [("many", 8), ("one", 1)] {
        for qtype in ["A", "SRV"] {
            let mut first: BTreeMap<String, u32> = BTreeMap::new();
            for _ in 0..1000 {
                let records = record_data(
                    &answer(&mut responder, &format!("{service}.p.test"), qtype),
                    "answer",
                );
                assert_eq!(records.iter().collect::<BTreeSet<_>>().len(), size, "{records:?}");
                *first.entry(records[0].clone()).or_default() += 1;
            }
            let healthy = (2..12).map(|n| match qtype {
                "A" => format!("10.0.0.{n}"),
                _ => format!("1 1 80 i{n}.{service}.p.test."),
            });
            assert_eq!(first.keys().cloned().collect::<BTreeSet<_>>(), healthy.collect());
            // Each is first 100 times, with a standard deviation below 10.
            assert!(first.values().all(|count| (35..=180).contains(count)), "{first:?}");
        }
    }
}

#[test]
fn a_weighted_service_selects_among_aliases_and_addresses() {
    let world = world(
        "aws namespace p p.test | aws service p/lb A:7 | aws service p/web A:60 weighted
         aws instance p/lb a v4=10.0.0.1 | aws instance p/lb b v4=10.0.0.2
         aws instance p/web plain v4=10.0.0.9 | aws instance p/web balanced alias=lb.p.test",
    );
    let mut responder = world.responder();
    let sorted =
        |_| BTreeSet::from_iter(record_data(&answer(&mut responder, "web.p.test", "A"), "answer"));
    let seen: BTreeSet<Vec<String>> = (0..200).map(sorted).map(Vec::from_iter).collect();
    assert_eq!(Vec::from_iter(seen), [vec!["10.0.0.1", "10.0.0.2"], vec!["10.0.0.9"]]);
}

#[test]
fn the_source_address_selects_the_zone_over_udp_and_tcp_and_on_the_slow_path() {
    let world = world(
        "aws namespace a corp.test vpc-a | aws service a/db A:9 | aws instance a/db i v4=10.1.0.1
         aws namespace b corp.test vpc-b | aws service b/db A:9 | aws instance b/db i v4=10.2.0.1",
    );
    let running = serve(world);
    let plain = query("db.corp.test", "A");
    // Bytes after the question send a query to the slow path.
    let unusual = [&plain[..], &[0]].concat();
    for (client, expected) in
        [("127.0.1.5", &["10.1.0.1"][..]), ("127.0.2.5", &["10.2.0.1"]), ("127.0.3.5", &[])]
    {
        let socket = UdpSocket::bind((client, 0)).expect("an address of this host");
        socket.set_read_timeout(Some(LIMIT)).expect("a limit");
        let mut stream = running.connect_from(&format!("{client}:0"));
        for question in [&plain, &unusual] {
            let mut out = [0; 512];
            socket.send_to(question, running.address).expect("sent");
            let length = socket.recv(&mut out).expect("a response");
            stream.write_all(&framed(question)).expect("sent");
            for response in [read(&out[..length]), take(&mut stream).expect("a response")] {
                assert_eq!(record_data(&response, "answer"), expected, "{client}");
                assert_eq!(response["rcode"] == "REFUSED", expected.is_empty(), "{client}");
            }
        }
    }
}

#[test]
fn following_changes_gives_the_same_responses_as_encoding_everything() {
    let world = world("aws namespace p p.test");
    let names = ["web", "a.web", "b.web", "x.a.web", "x"].map(|name| format!("{name}.p.test"));
    for line in [
        "aws service p/web A:1 SRV:2 custom",
        "aws instance p/web a v4=10.0.0.1 port=1",
        "aws instance p/web b v4=10.0.0.2 v6=fd00::2 port=2",
        "aws service p/a.web SRV:3 | aws instance p/a.web x v4=10.0.0.3 port=3",
        "aws service p/. SRV:4 | aws instance p/. x v4=10.0.0.4 port=4",
        "aws unhealthy p/web a",
        "aws unhealthy p/web b",
        "aws update p/web A:5 SRV:6 custom",
        "aws drain p/web b",
        "aws gone p/a.web x",
        "aws update p/web custom",
        "aws update p/web A:7 SRV:8 custom",
        "aws gone p/web a | aws gone p/web b",
    ] {
        world.lines(line);
        let fresh = dns::table(&world.config);
        fresh.publish(&world.catalog.view(), &Touched::everything());
        let [mut followed, mut whole] = [&world.table, &fresh]
            .map(|table| Responder::new(&world.config, table).expect("a domain"));
        for name in names.iter().map(String::as_str).chain(["p.test"]) {
            for qtype in ["A", "AAAA", "SRV"] {
                let [one, other] = [&mut followed, &mut whole].map(|responder| {
                    let response = answer(responder, name, qtype);
                    let records = response["answer"].as_array().expect("records").iter();
                    (response["rcode"].clone(), BTreeSet::from_iter(records.map(Value::to_string)))
                });
                assert_eq!(one, other, "{name} {qtype} after {line}");
            }
        }
    }
}

#[test]
fn a_name_is_explained_by_its_instances_and_for_a_client() {
    let world = world(
        "aws namespace a corp.test vpc-a | aws service a/db A:9 AAAA:9 custom
         aws instance a/db four v4=10.0.0.1 | aws instance a/db six v6=fd00::1
         aws instance a/db sick v4=10.0.0.2 | aws unhealthy a/db sick | aws unhealthy a/db six",
    );
    let live = Live::over(&world.config, &world.table).expect("a domain");
    let explain = |rtype: &str, client: Option<&str>| {
        let name = "db.corp.test";
        let qtype = qtype(rtype);
        let client = client.map(|ip| ip.parse().unwrap());
        let question =
            NameQuestion { name, qtype, edns: None, tcp: false, passing: false, on: None, client };
        let explained = live.explain(&world.catalog.view(), &question).expect("a name");
        let instances = explained.instances.iter().map(|(_, id, causes)| {
            format!("{id}:{}", causes.first.first().map_or("served", |cause| cause.name()))
        });
        (explained.code, explained.absence, instances.collect::<Vec<_>>().join(" "))
    };
    let of_a = ("NOERROR", None, "four:served sick:check six:check".to_owned());
    assert_eq!(explain("A", None), of_a);
    assert_eq!(explain("A", Some("127.0.1.1")), of_a);
    assert_eq!(
        explain("A", Some("127.0.2.1")),
        ("REFUSED", Some(Absence::PrivateZone), String::new())
    );
    // No healthy instance has an IPv6 address.
    assert_eq!(explain("AAAA", None).2, "four:address sick:address six:served");
    world.lines("aws drain a/db four");
    assert_eq!(explain("A", None).2, "four:draining sick:served six:address");
}

#[test]
fn a_drained_instance_leaves_all_its_names_and_reports_their_longest_ttl() {
    let world = world(
        "aws namespace p p.test | aws service p/web A:30 SRV:45
         aws instance p/web only v4=10.0.0.1 port=80",
    );
    let live = Live::over(&world.config, &world.table).expect("a domain");
    let key =
        NodeKey::new(Tenant::DEFAULT, &harness::dns::cloud_map::node_of("p/web").as_str().into())
            .instance(&"only".into());
    let presence = || {
        let presence = live.presence(&world.catalog.view(), &key);
        (presence.is_served, presence.ttl.as_secs())
    };
    assert_eq!(presence(), (true, 45));
    world.lines("aws drain p/web only");
    assert_eq!(presence(), (false, 45));
}

#[tokio::test]
async fn a_zone_is_queried_from_its_first_vpc_unless_the_client_is_in_one() {
    let world = world(
        "aws namespace a corp.test vpc-a | aws service a/db SRV:9 | aws instance a/db a/1 v4=10.1.0.1 port=1
         aws namespace b corp.test vpc-b | aws service b/db SRV:9 | aws instance b/db b v4=10.2.0.1 port=2
         aws namespace p corp.test | aws namespace o corp.test vpc-other",
    );
    let live = Live::over(&world.config, &world.table).expect("a domain");
    for (key, client, code, data) in [
        ("a", None, "NOERROR", &[r"1 1 1 a\0571.db.corp.test."][..]),
        ("b", Some("192.0.2.1"), "NOERROR", &["1 1 2 b.db.corp.test."]),
        ("a", Some("127.0.2.1"), "NOERROR", &["1 1 2 b.db.corp.test."]),
        ("p", None, "NXDOMAIN", &[]),
    ] {
        let namespace = &harness::dns::cloud_map::namespace_id(key);
        let client = client.map(|ip| ip.parse().unwrap());
        let question =
            HostedQuestion { namespace, name: "db.corp.test", qtype: qtype("SRV"), client };
        let answer = live.resolve(question).await.expect("a zone");
        assert_eq!((answer.code, answer.needs_tcp), (code, false), "{key} {client:?}");
        assert_eq!(answer.data, data, "{key} {client:?}");
    }
    let unknown =
        HostedQuestion { namespace: "ns-none", name: "corp.test", qtype: 1, client: None };
    assert_eq!(live.resolve(unknown).await, None);
    // The HTTP API of Mesos-DNS does not reveal private zones.
    assert_eq!(live.records_of("db.corp.test"), []);
}

#[test]
fn instances_of_cloud_map_have_the_records_of_their_service() {
    run("cloud-map", schemes);
}

#[test]
fn aliases_of_cloud_map_have_the_addresses_of_their_targets() {
    run("cloud-map-aliases", schemes);
}

#[test]
fn private_zones_exist_only_for_their_networks() {
    run("cloud-map-private", schemes);
}

#[test]
fn the_availability_zone_of_an_instance_is_its_attribute() {
    run("availability-zones", schemes);
}
