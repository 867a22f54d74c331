//! The names of Mesos-DNS, with the cluster in `testing/fixtures/mesos`. `tests/golden/mesos.txt` has dialogues.
//!
//! The numbers in the tests' comments are those of the manual's table of differences.

use catalog::why::{Cause, Causes};
use catalog::{Command, NodeKey};
use dns::{Channel, Config, Live, Outcome, Responder, Scheme};
use harness::dns::dialogue::run;
use harness::dns::mesos as cluster;
use harness::dns::world::{World, hot_response, name_question};
use mesos::{Compat, IpSource, MesosDns};
use model::{AddressSource, Check, Tenant};
use rutter_core::{Names, Presence, RecordData, ZoneRecord};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;
use testkit::dns::{packet, query, read};

/// A record as the expected ones are written: its name, type and data.
type Line = (String, String, String);

/// A scheme that keeps these quirks, in one text with commas; `true` for none.
pub fn scheme(quirks: &str) -> Arc<dyn Scheme> {
    let names = quirks.split(',').filter(|name| *name != "true").collect::<Vec<_>>();
    let listeners = vec![Ipv4Addr::LOCALHOST.into()];
    let settings = MesosDns { listeners, compat: compat(&names), ..MesosDns::default() };
    settings.scheme().expect("a domain")
}

/// The fixture's cluster, with a zone that has these settings.
fn world(settings: MesosDns) -> World {
    let settings = MesosDns { listeners: vec![Ipv4Addr::LOCALHOST.into()], ..settings };
    let schemes = vec![settings.scheme().expect("a domain")];
    let world = World::new(Config { schemes, ..Config::default() });
    world.write(cluster::commands());
    world
}

fn compat(names: &[&str]) -> Compat {
    Compat::parse(names.iter().copied()).expect("known quirks")
}

fn line(record: &ZoneRecord) -> Line {
    let (rtype, data) = match &record.data {
        RecordData::Address(IpAddr::V4(v4)) => ("A", v4.to_string()),
        RecordData::Address(IpAddr::V6(v6)) => ("AAAA", v6.to_string()),
        RecordData::Service { priority, weight, port, target } => {
            ("SRV", format!("{priority} {weight} {port} {target}"))
        }
    };
    (record.name.clone(), rtype.to_owned(), data)
}

fn expected(setting: &Value) -> BTreeSet<Line> {
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    let records = setting["records"].as_array().expect("records").iter();
    let line =
        |record: &Value| (text(&record["name"]), text(&record["type"]), text(&record["rdata"]));
    records.map(line).collect()
}

/// Compares the zone with a golden one, as it is listed, looked up by name, and queried.
fn check(setting: &Value, compat: Compat) {
    let sources = setting["IPSources"].as_array().expect("sources").iter();
    let sources = sources.map(|name| IpSource::parse(name.as_str().expect("text")).expect("known"));
    let world = world(MesosDns {
        ip_sources: sources.collect(),
        enforce_rfc952: setting["enforceRFC952"].as_bool().expect("a boolean"),
        compat,
        ..MesosDns::default()
    });
    let expected = expected(setting);
    let live = Live::over(&world.config, &world.table).expect("a domain");
    let listed = live.records(&world.catalog.access().reader.view(), "mesos").expect("a zone");
    let listed: BTreeSet<Line> = listed.iter().map(line).collect();
    let missing = &expected - &listed;
    let surplus = &listed - &expected;
    assert!(missing.is_empty() && surplus.is_empty(), "missing {missing:#?}, surplus {surplus:#?}");
    let mut responder = world.responder();
    // Mesos-DNS lists names that it cannot find, because it compares them in lower case.
    let is_queryable = |(name, _, _): &&Line| *name == name.to_lowercase();
    for (name, rtype, _) in expected.iter().filter(is_queryable) {
        let of_name = |line: &&Line| line.0 == *name && line.1 == *rtype;
        let expected: BTreeSet<Line> = expected.iter().filter(of_name).cloned().collect();
        let looked_up =
            live.records_of(name).iter().map(line).filter(|line| of_name(&line)).collect();
        assert_eq!((&expected, name), (&looked_up, name));
        assert_eq!((expected, name), (answers(&mut responder, name, rtype), name));
    }
}

/// The records in the answer section, over TCP because it has no limit.
fn answers(responder: &mut Responder, name: &str, rtype: &str) -> BTreeSet<Line> {
    let response = hot_response(responder, Channel::Tcp, &query(name, rtype));
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    let records = response["answer"].as_array().expect("records").iter();
    let line = |record: &Value| {
        assert_eq!(record["ttl"], 60, "{name}");
        (text(&record["name"]), text(&record["type"]), text(&record["rdata"]))
    };
    records.map(line).collect()
}

/// Q7, Q9 and Q10 as in Mesos-DNS. These numbers are the values of `compat`; see `docs/protocols/mesos-dns.md`.
#[test]
fn with_all_quirks_the_zone_is_that_of_mesos_dns() {
    let settings = &cluster::read("expected-records.json")["settings"];
    for (name, setting) in settings.as_object().expect("settings") {
        println!("{name}");
        check(setting, compat(&["all"]));
    }
}

/// Q7, Q9 and Q10 by default.
#[test]
fn by_default_the_zone_has_only_names_and_addresses_that_work() {
    let settings = &cluster::read("expected-records-ours.json")["settings"];
    check(&settings["default"], Compat::default());
}

/// A response as bytes.
fn response(world: &World, packet: &[u8]) -> Vec<u8> {
    let mut responder = world.responder();
    let mut out = vec![0; 65_535];
    match responder.answer_now(None, Channel::Udp, packet, &mut out) {
        Outcome::Reply(reply) => out[..reply.length].to_vec(),
        other => panic!("{other:?}"),
    }
}

/// The examples are those of DC/OS's documentation. The flags are QR, AA, RD and RA.
#[test]
fn the_first_examples_have_the_size_that_mesos_dns_returns() {
    let world = world(MesosDns::default());
    for (name, qtype, size, counts) in [
        ("redis-tutorial.marathon.mesos", "A", 63, [1, 1, 0, 0]),
        ("_redis-tutorial._tcp.marathon.mesos", "SRV", 127, [1, 1, 0, 1]),
    ] {
        let response = response(&world, &query(name, qtype));
        let found = [5, 7, 9, 11].map(|at| response[at]);
        assert_eq!((response.len(), found, &response[2..4]), (size, counts, &[0x85, 0x80][..]));
    }
}

/// Q6
#[test]
fn responses_over_udp_have_the_size_that_clients_accept() {
    let many = |quirks: &str| {
        let world = World::new(Config { schemes: vec![scheme(quirks)], ..Config::default() });
        let tasks = (1..=100).map(|nth| format!("task web.{nth} 10.0.0.{nth}\n"));
        world.lines(&tasks.collect::<String>());
        world
    };
    let question = |edns: Option<u16>| {
        let options = edns.map_or(json!({}), |size| json!({"bufsize": size}));
        packet(&json!({"name": "web.marathon.mesos", "type": "A", "options": options}))
    };
    for (quirks, edns, records, length) in [
        ("true", None, 29, 500),
        // The OPT record has 11 bytes, the extended error the rest.
        ("true", Some(4096), 73, 1232),
        ("all", None, 29, 500),
        ("all", Some(4096), 29, 500),
    ] {
        let response = response(&many(quirks), &question(edns));
        let read = read(&response);
        let found = read["answer"].as_array().expect("records").len();
        assert!(read["flags"].as_array().expect("flags").contains(&json!("tc")), "{read}");
        assert!(response.len() <= length, "{}", response.len());
        assert_eq!(found, records, "{quirks} {edns:?}");
    }
}

/// Q7, Q13
#[test]
fn names_that_dns_cannot_carry_are_shortened_or_have_no_records() {
    let long = "a".repeat(60);
    let lines = format!(
        "task 1 10.0.0.1 name={long}
         task 2 10.0.0.2 discovery=x.{long}
         task 3 10.0.0.3 name=/
         task 4 10.0.0.4 discovery=Big.App
         task 5 10.0.0.5 discovery=under_score.app
         task 6 10.0.0.6 framework=///"
    );
    // The names with the tasks' hashes, below `marathon.mesos.`.
    let listed = |quirks: &str| {
        let world = World::new(Config { schemes: vec![scheme(quirks)], ..Config::default() });
        world.lines(&lines);
        let live = Live::over(&world.config, &world.table).expect("a domain");
        let records = live.records(&world.catalog.access().reader.view(), "mesos.");
        let names = records.expect("a zone").into_iter().map(|record| record.name);
        let own =
            names.filter_map(|name| name.strip_suffix("-s1.marathon.mesos.").map(str::to_owned));
        own.collect::<BTreeSet<String>>()
    };
    let set = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<_>>();
    let cut = &long[..54];
    let shorter = &long[..52];
    let ours = [
        &format!("{cut}-giib1"),
        &format!("x.{cut}-5jf3r"),
        &format!("x-{shorter}-5jf3r"),
        "big.app-dp1f8",
        "big-app-dp1f8",
        "under-score-app-io48t",
    ];
    assert_eq!(listed("true"), set(&ours));
    let theirs = [
        &format!("{long}-giib1"),
        &format!("x.{long}-5jf3r"),
        &format!("x-{long}-5jf3r"),
        "-q9xgt",
        "Big.App-dp1f8",
        "big-app-dp1f8",
        "under_score.app-io48t",
        "under-score-app-io48t",
    ];
    assert_eq!(listed("all"), set(&theirs));
}

/// The instances of a name, each with its first cause if it is withheld.
fn explained(world: &World, name: &str, qtype: u16) -> Vec<(String, String)> {
    let live = Live::over(&world.config, &world.table).expect("a domain");
    let asked = name_question(name, qtype);
    let view = world.catalog.access().reader.view();
    let explained = live.explain(&view, &asked).expect("a zone");
    let cause = |causes: &Causes| causes.first.first().map_or(String::new(), Cause::to_string);
    let instances = explained.instances.iter();
    instances.map(|(_, id, causes)| (id.to_string(), cause(causes))).collect()
}

const A: u16 = 1;
const SRV: u16 = 33;
const ANY: u16 = 255;

#[test]
fn explanations_serve_the_instances_that_responses_have() {
    let world = world(MesosDns::default());
    for name in ["_redis-tutorial._tcp.marathon.mesos", "redis-tutorial.marathon.mesos"] {
        let [(id, cause)] = &explained(&world, name, ANY)[..] else { panic!("{name}") };
        assert_eq!(cause, "", "{id} under {name}");
    }
    let masters = explained(&world, "_leader._tcp.mesos", SRV);
    assert!(!masters.is_empty() && masters.iter().all(|(_, cause)| cause.is_empty()));
}

#[test]
fn instances_under_a_name_of_another_type_say_so() {
    let world = world(MesosDns::default());
    for (name, qtype, expected) in [
        ("redis-tutorial.marathon.mesos", SRV, "it has no SRV record under this name"),
        ("_redis-tutorial._tcp.marathon.mesos", A, "it has no address under this name"),
    ] {
        let explained = explained(&world, name, qtype);
        assert!(matches!(&explained[..], [(_, cause)] if cause == expected), "{explained:?}");
    }
}

#[test]
fn tasks_without_an_address_are_explained_but_not_listed() {
    let ip_sources = vec![IpSource::Status(AddressSource::NetworkInfo)];
    let settings = MesosDns { ip_sources, ..MesosDns::default() };
    let schemes = vec![settings.scheme().expect("a domain")];
    let world = World::new(Config { schemes, ..Config::default() });
    world.lines(
        "task lost.1 gone.test ip=10.1.0.1 host_ports=[31000-31000]
         task new.1 10.0.0.1 | task old.1 10.0.0.1 ip=10.1.0.2",
    );
    let lost = "no address for its host gone.test";
    for (name, expected) in [
        ("lost.marathon.mesos", lost),
        ("_lost._tcp.marathon.mesos", lost),
        ("lost.marathon.slave.mesos", lost),
        ("new.marathon.mesos", "it has no address"),
        ("old.marathon.mesos", ""),
    ] {
        let explained = explained(&world, name, ANY);
        assert!(matches!(&explained[..], [(_, cause)] if cause == expected), "{explained:?}");
    }
    let live = Live::over(&world.config, &world.table).expect("a domain");
    let listed = live.records(&world.catalog.access().reader.view(), "mesos").expect("a zone");
    let count = |name: &str| listed.iter().filter(|record| record.name == name).count();
    let names = ["old", "new", "lost", "_lost._tcp"].map(|name| format!("{name}.marathon.mesos."));
    assert_eq!(names.map(|name| count(&name)), [1, 0, 0, 0]);
    assert_eq!(live.records_of("lost.marathon.mesos"), []);
}

#[test]
fn ports_of_tasks_with_long_names_are_found() {
    let name = "a".repeat(70);
    let lines = format!(
        "task 1 10.0.0.1 name={name} host_ports=[31000-31000]
         task 2 10.0.0.2 discovery=b port={name}:80/tcp"
    );
    for (quirks, is_found) in [("true", true), ("Q13", false)] {
        let world = World::new(Config { schemes: vec![scheme(quirks)], ..Config::default() });
        world.lines(&lines);
        let mut responder = world.responder();
        let service = format!("_{}", &name[..62]);
        for name in [format!("{service}._tcp"), format!("{service}._b._tcp")] {
            let found = answers(&mut responder, &format!("{name}.marathon.mesos"), "SRV");
            assert_eq!(!found.is_empty(), is_found, "{quirks} {name}");
        }
    }
}

#[test]
fn srv_records_that_fit_have_their_addresses() {
    let world = World::new(Config { schemes: vec![scheme("true")], ..Config::default() });
    let task = |nth| format!("task web.{nth} 10.0.0.{nth} host_ports=[31000-31000]\n");
    world.lines(&(1..=60).map(task).collect::<String>());
    let response = response(&world, &query("_web._tcp.marathon.mesos", "SRV"));
    let read = read(&response);
    let [records, addresses] =
        ["answer", "additional"].map(|key| read[key].as_array().expect("records").len());
    assert!(records > 1 && records == addresses && response.len() <= 512, "{read}");
    assert!(read["flags"].as_array().expect("flags").contains(&json!("tc")), "{read}");
}

/// A task keeps its own names while a check fails, but an operator takes it out of use under all of them.
#[test]
fn a_drained_task_is_served_under_none_of_its_names() {
    let schemes = vec![scheme("true")];
    let world = World::new(Config { schemes, ..Config::default() });
    world.write(cluster::task_line(&["web.1", "10.0.0.1"]));
    let live = Live::over(&world.config, &world.table).expect("a domain");
    let key = NodeKey::new(Tenant::DEFAULT, &"10.0.0.1".into()).instance(&"web.1".into());
    let check = |is_served: bool| {
        let presence = live.presence(&world.catalog.access().reader.view(), &key);
        assert_eq!(presence, Presence { is_served, ttl: Duration::from_secs(60) });
    };
    check(true);
    let view = world.catalog.access().reader.view();
    let instance = view.instance(&key).expect("held").expect("written");
    let drain = catalog::drain::check(instance, "", model::Timestamp(0));
    let failing = Check { id: "c".into(), ..drain.clone() };
    world.write(vec![Command::PutCheck(Box::new(failing))]);
    check(true);
    world.write(vec![Command::PutCheck(Box::new(drain))]);
    check(false);
}

#[test]
fn tasks_have_the_names_of_mesos_dns() {
    run("mesos", |quirks| vec![scheme(quirks)]);
}
