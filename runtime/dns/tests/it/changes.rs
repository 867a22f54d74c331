//! A table that was updated step by step answers like one that was built from the final catalog.

use catalog::{Acl, Interest, NodeKey, Replica, ServiceKey, Touched};
use dns::{Channel, Config, Responder, Table};
use harness::dns::schemes::{Spaces, ids};
use harness::dns::world::{World, hot_response};
use model::Tenant;
use proptest::prelude::*;
use rutter_core::{CatalogReader, Projection};
use serde_json::Value;
use std::sync::Arc;
use testkit::dns::query;

/// A response over TCP, with its records sorted: all that the table has for a name.
fn answer(responder: &mut Responder, name: &str, qtype: &str) -> Value {
    sorted(hot_response(responder, Channel::Tcp, &query(name, qtype)))
}

fn sorted(mut answer: Value) -> Value {
    for section in ["answer", "additional"] {
        let records = answer[section].as_array_mut().expect("a list");
        records.sort_by_key(Value::to_string);
    }
    for record in answer["authority"].as_array_mut().expect("a list") {
        record["rdata"] = Value::from("");
    }
    answer
}

fn fresh(world: &World) -> Arc<Table> {
    let table = dns::table(&world.config);
    table.publish(&world.catalog.view(), &Touched::everything());
    table
}

pub(crate) fn line() -> impl Strategy<Value = String> {
    let status = prop_oneof![Just("passing"), Just("warning"), Just("critical")];
    let node = 0..12u8;
    let ports = prop_oneof![Just(""), Just(""), Just("ports=a:1"), Just("ports=B:2,a:3")];
    // Two sources list the same tasks.
    let id = prop_oneof![
        3 => (0..30u8).prop_map(|id| format!("i{id}")),
        2 => (0..8u8).prop_map(|id| format!("marathon:{id}")),
        2 => (0..8u8).prop_map(|id| format!("mesos:{id}")),
    ];
    let put = (node.clone(), 0..4u8, (id.clone(), 0..30u8), 0..3u8, status.clone(), 0..3u8, ports)
        .prop_map(|(node, service, (id, port), tag, status, address, ports)| {
            let address = match address {
                0 => String::new(),
                1 => format!("address=10.9.{node}.{port}"),
                _ => "address=x.test".to_owned(),
            };
            let task = if id.contains(':') { "mesos=task" } else { "" };
            format!(
                "s{service} {id} n{node}:{port} tags=t{tag},all {address} {ports} {task} {status}"
            )
        });
    let renew =
        (node.clone(), any::<u8>(), proptest::option::of(status)).prop_map(|(node, ip, status)| {
            format!("node n{node} 10.0.0.{ip} {}", status.unwrap_or(""))
        });
    prop_oneof![
        8 => put,
        2 => renew,
        2 => (node.clone(), id).prop_map(|(node, id)| format!("gone n{node} {id}")),
        1 => node.prop_map(|node| format!("gone n{node}")),
    ]
}

/// The names of services in Consul's zone.
fn service_names() -> Vec<String> {
    let labels = ["", "all.", "a.port.", "b.port.", "t0.", "t1.", "t2."];
    let names = |service| labels.map(|label| format!("{label}s{service}.service.consul"));
    (0..4).flat_map(names).collect()
}

/// All names that the lines can give rows to.
fn all_names() -> Vec<String> {
    let mut names = service_names();
    for service in 0..4 {
        names.extend(["all", "t1"].map(|space| format!("s{service}.{space}")));
    }
    names.extend((0..30).flat_map(|id| [format!("i{id}.ids"), format!("_a._tcp.i{id}.ids")]));
    names.extend((0..8).flat_map(|id| [format!("marathon:{id}.ids"), format!("mesos:{id}.ids")]));
    for node in 0..12 {
        names.push(format!("n{node}.node.consul"));
        names.push(format!("{node}.0.0.10.in-addr.arpa"));
        names.extend((0..30).map(|id| format!("{id}.{node}.9.10.in-addr.arpa")));
    }
    names
}

pub(crate) fn twelve_nodes(config: Config) -> World {
    let world = World::new(config);
    world.lines("node home 10.8.0.1 | space all home:1 | space t1 home:1");
    for number in 0..12 {
        world.lines(&format!("node n{number} 10.0.0.{number}"));
    }
    world
}

/// Writes lines in one entry.
pub(crate) fn write(world: &World, lines: &[String]) {
    let lines = lines.iter().map(|line| {
        // The catalog rejects rows on an unknown node, so a deregistered node is registered again.
        let node = line.split(' ').find(|word| word.starts_with('n') && word.contains(':'));
        let node = node.and_then(|word| word.split_once(':')).map(|(node, _)| node);
        let is_known = |node: &&str| {
            let key = NodeKey::new(Tenant::DEFAULT, &(*node).into());
            let is_removed = lines.contains(&format!("gone {node}"));
            world.catalog.view().state().node(&key).is_some() && !is_removed
        };

        match node {
            Some(node) if !is_known(&node) => format!("node {node} 10.0.7.7\n{line}"),
            _ => line.clone(),
        }
    });
    world.lines_at_once(&lines.collect::<Vec<_>>().join("\n"));
}

#[track_caller]
fn assert_answers_like_a_new_table(world: &World, table: &Arc<Table>, names: &[String]) {
    let mut fresh = Responder::new(&world.config, &fresh(world)).expect("a domain");
    let mut followed = Responder::new(&world.config, table).expect("a domain");

    for name in names {
        let qtypes: &[&str] = if name.ends_with("arpa") { &["PTR"] } else { &["A", "SRV"] };
        for qtype in qtypes {
            let mut answers = [&mut followed, &mut fresh].map(|from| answer(from, name, qtype));
            if name.starts_with('_') {
                // Instances with the same id share a record; its address is that of any of them.
                answers.iter_mut().for_each(|answer| answer["additional"] = Value::Null);
            }
            let [followed, fresh] = answers;
            assert_eq!(followed, fresh, "{name} {qtype}");
        }
    }
}

/// Queries names, so that the table encodes their rows and has to follow them.
fn query_all(world: &World, table: &Arc<Table>, names: &[String]) {
    let mut responder = Responder::new(&world.config, table).expect("a domain");
    let mut out = vec![0; 512];
    for name in names {
        responder.answer_now(None, Channel::Udp, &query(name, "A"), &mut out);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(testkit::scheduled::size(8, 48)))]

    #[test]
    #[ignore = "full tier: slow"]
    fn an_updated_table_answers_like_a_new_one(
        lines in proptest::collection::vec(line(), 1..150),
        only_passing in any::<bool>(),
        at_once in 1..40_usize,
    ) {
        let schemes = vec![ids(), Arc::new(Spaces)];
        let world = twelve_nodes(Config { only_passing, schemes, ..Config::default() });
        let names = all_names();

        for lines in lines.chunks(at_once) {
            query_all(&world, &world.table, &names);
            write(&world, lines);
        }

        assert_answers_like_a_new_table(&world, &world.table, &names);
    }

    #[test]
    fn an_agent_that_holds_single_services_answers_like_a_server(
        lines in proptest::collection::vec(line(), 1..150),
        at_once in 1..10_usize,
    ) {
        let world = twelve_nodes(Config::default());
        let names = service_names();
        let key = |service| ServiceKey::new(Tenant::DEFAULT, &format!("s{service}").as_str().into());
        let mut desired: Vec<_> = (0..4).map(|service| Interest::Service(key(service))).collect();
        let table = dns::table(&world.config);
        let mut replica = Replica::default();

        for lines in lines.chunks(at_once) {
            query_all(&world, &table, &names);
            write(&world, lines);

            let desired = std::mem::take(&mut desired);
            let changes = world.catalog.view().changes(replica.position(), None, replica.interests(), &desired);
            let touched = replica.apply(changes, &desired);
            table.publish(&Arc::new(replica.view(Acl::Off, replica.interests().clone())), &touched);
        }

        assert_answers_like_a_new_table(&world, &table, &names);
    }

    /// A part is encoded without the table's lock, and must catch up with the writes that happen meanwhile.
    #[test]
    #[ignore = "full tier: slow"]
    fn rows_that_are_encoded_during_writes_miss_none_of_them(
        lines in proptest::collection::vec(line(), 50..150),
    ) {
        let world = twelve_nodes(Config { schemes: vec![ids()], ..Config::default() });
        let (earlier, later) = lines.split_at(lines.len() - 20);
        write(&world, earlier);
        let names = all_names();

        std::thread::scope(|scope| {
            scope.spawn(|| query_all(&world, &world.table, &names));
            later.chunks(1).for_each(|line| write(&world, line));
        });

        assert_answers_like_a_new_table(&world, &world.table, &names);
    }
}

#[test]
#[ignore = "full tier: slow"]
fn all_instances_of_a_large_service_are_returned_as_it_grows_and_shrinks() {
    let world = World::new(Config::default());
    let mut responder = world.responder();
    let count = |responder: &mut Responder| {
        answer(responder, "web.service.consul", "A")["answer"].as_array().expect("a list").len()
    };
    for number in 0..200 {
        let high = number / 100;
        let low = number % 100;
        // Not in order, so that chunks also grow in the middle.
        let node = (number * 7) % 200;
        world.lines(&format!("node n{node} 10.0.{high}.{low} | web w n{node}:80"));
        assert_eq!(count(&mut responder), number + 1);
    }
    for number in 0..200 {
        world.lines(&format!("gone n{}", (number * 11) % 200));
        assert_eq!(count(&mut responder), 199 - number);
    }
}

/// After some repeated records only different ones are selected. That must not skip any address.
#[test]
fn an_address_that_many_instances_share_is_returned_once() {
    let world = World::new(Config::default());
    let mut responder = world.responder();
    let nodes = (0..40).map(|n| format!("node n{n} 10.0.0.{n}"));
    world.lines_at_once(&nodes.collect::<Vec<_>>().join("\n"));
    let rows = (0..2_000).map(|n| {
        // Nearly all instances are on one node, with two different SRV records; the other nodes have one
        // instance each.
        let node = if n % 50 == 0 { n / 50 } else { 0 };
        format!("web w{n} n{node}:{} tags=all", n % 2)
    });
    world.lines_at_once(&rows.collect::<Vec<_>>().join("\n"));
    for (name, qtype, expected) in [
        ("web.service.consul", "A", 40),
        ("web.service.consul", "ANY", 40),
        ("web.service.consul", "SRV", 41),
        ("all.web.service.consul", "A", 40),
        ("all.web.service.consul", "SRV", 41),
    ] {
        for _ in 0..20 {
            let answer = answer(&mut responder, name, qtype);
            let records = answer["answer"].as_array().expect("a list").iter();
            let records: std::collections::BTreeSet<String> =
                records.map(|record| record["rdata"].to_string()).collect();
            assert_eq!(records.len(), expected, "{name} {qtype}");
        }
    }
}

#[test]
fn a_renamed_node_keeps_its_services() {
    let world = World::new(Config::default());
    let id = Some(model::NodeId::from_u128(7));
    let node = |name: &str| model::Node {
        name: name.into(),
        id,
        address: "10.0.0.1".into(),
        ..model::Node::default()
    };
    world.write(vec![catalog::Command::PutNode(node("old"))]);
    world.lines("web w old:80");
    world.write(vec![catalog::Command::PutNode(node("new"))]);
    let fresh = fresh(&world);
    let mut fresh = Responder::new(&world.config, &fresh).expect("a domain");
    let mut followed = world.responder();
    for name in ["old.node.consul", "new.node.consul", "web.service.consul"] {
        let got = answer(&mut followed, name, "SRV");
        let desired = answer(&mut fresh, name, "SRV");
        assert_eq!(got, desired, "{name}");
    }
}

#[test]
fn without_read_permission_no_name_exists() {
    let world = World::under(Config::default(), Acl::DENY);
    world.lines("node n1 10.0.0.1 meta=a:b | web w n1:80 address=10.9.9.9");
    let mut responder = world.responder();
    for name in
        ["web.service.consul", "n1.node.consul", "1.0.0.10.in-addr.arpa", "9.9.9.10.in-addr.arpa"]
    {
        for qtype in ["A", "SRV", "ANY", "TXT"] {
            assert_eq!(answer(&mut responder, name, qtype)["rcode"], "NXDOMAIN", "{name} {qtype}");
        }
    }
}

#[test]
fn only_running_instances_are_returned() {
    let world = World::new(Config::default());
    world.lines("node n1 10.0.0.1");
    let mut responder = world.responder();
    for (phase, rcode) in [
        (model::Phase::Staging, "NXDOMAIN"),
        (model::Phase::Running, "NOERROR"),
        (model::Phase::Unreachable, "NXDOMAIN"),
        (model::Phase::Running, "NOERROR"),
        (model::Phase::Draining, "NXDOMAIN"),
    ] {
        let instance = model::Instance {
            node: "n1".into(),
            id: "w".into(),
            service: "web".into(),
            details: model::InstanceDetails { phase, ..model::InstanceDetails::default() }.into(),
            ..model::Instance::default()
        };
        world.write(vec![catalog::Command::PutInstance(Box::new(instance))]);
        let answer = answer(&mut responder, "web.service.consul", "A");
        assert_eq!(answer["rcode"], rcode, "{phase:?}");
    }
}

#[test]
fn a_task_of_two_sources_has_one_record_at_any_time() {
    let world = World::new(Config::default());
    let mut responder = world.responder();
    let mut served = |lines: &str| {
        world.lines(lines);
        let answer = answer(&mut responder, "web.service.consul", "SRV");
        let records = answer["answer"].as_array().expect("a list");
        records.iter().map(|record| record["rdata"].to_string()).collect::<Vec<_>>()
    };
    let of = |id: &str, port: u16, status: &str| format!("web {id} n1:{port} mesos=task {status}");
    for (lines, port) in [
        (format!("node n1 10.0.0.1 | {}", of("mesos:t1", 1, "passing")), Some(1)),
        (of("marathon:t1", 2, "passing"), Some(2)),
        (of("mesos:t1", 3, "passing"), Some(2)),
        (of("mesos:t1", 3, "critical"), None),
        (of("mesos:t1", 3, "warning"), Some(2)),
        ("gone n1 marathon:t1".to_owned(), Some(3)),
        (of("marathon:t1", 2, "critical"), None),
        ("gone n1 marathon:t1".to_owned(), Some(3)),
    ] {
        let found = served(&lines);
        assert_eq!(found.len(), usize::from(port.is_some()), "{lines}: {found:?}");
        assert!(port.is_none_or(|port| found[0].contains(&port.to_string())), "{lines}: {found:?}");
    }
}
