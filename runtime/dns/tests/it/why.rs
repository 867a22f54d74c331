//! Explanations match responses: explains queries to random catalogs, then removes the causes that were found.

use catalog::Command;
use catalog::why::{Cause, Family};
use dns::{Channel, Config, Live, Responder};
use harness::dns::world::{World, check, hot_response, record_data};
use model::{Check, Instance, NamedPort, Node, Phase, Status, Text};
use rutter_core::Absence;
use rutter_core::{Meaning, NameAnswer, NameQuestion, Names};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use testkit::dns::packet;
use testkit::rng::Rng;
use testkit::scheduled;

pub const STATUSES: [&str; 6] = ["passing", "passing", "passing", "warning", "critical", "odd"];

/// Three nodes and some instances of `web`, each with its own port, with random faults.
fn catalog(random: &mut Rng) -> Vec<Command> {
    let mut commands = Vec::new();
    for number in 0..3 {
        let name = format!("n{number}");
        let address =
            [format!("10.0.0.{number}"), format!("fd00::{}", number + 1), "h.test".to_owned()];
        let address = &address[random.below(8).saturating_sub(5) as usize];
        let node = Node {
            name: name.as_str().into(),
            address: address.as_str().into(),
            ..Node::default()
        };
        commands.push(Command::PutNode(node));
        match random.below(8) {
            0 => commands.push(check(&name, "", "_node_maintenance", "critical")),
            1..4 => commands.push(check(&name, "", "disk", random.pick(&STATUSES))),
            _ => {}
        }
    }
    for number in 0..random.below(7) {
        let node = format!("n{}", random.below(3));
        let id = format!("w{number}");
        let address = match random.below(5) {
            0 => format!("10.1.0.{number}"),
            1 => format!("fd01::{}", number + 1),
            2 => format!("w{number}.example.test"),
            _ => String::new(),
        };
        let tags = [&[][..], &["v1"], &["V1", "blue"], &["v2"]][random.below(4) as usize];
        let phase = match random.below(8) {
            0 => Phase::Draining,
            1 => Phase::Staging,
            _ => Phase::Running,
        };
        let mut instance = Instance {
            node: node.as_str().into(),
            id: id.as_str().into(),
            service: "web".into(),
            tags: tags.iter().map(Text::new).collect(),
            address: address.into(),
            port: 1000 + number as i64,
            meta: None,
            details: details(phase),
        };
        if random.below(3) == 0 {
            let port = |name: &str, number| NamedPort {
                name: name.into(),
                number,
                is_default: name == "Http",
                ..NamedPort::default()
            };
            let ports = vec![port("metrics", 7), port("Http", instance.port)];
            instance.name_ports(ports).expect("they are well");
        }
        commands.push(Command::PutInstance(Box::new(instance)));
        for count in 0..random.below(3) {
            commands.push(check(&node, &id, &format!("c{number}-{count}"), random.pick(&STATUSES)));
        }
        if random.below(8) == 0 {
            commands.push(check(&node, &id, &format!("_service_maintenance:{id}"), "critical"));
        }
    }
    commands
}

struct Fixture {
    world: World,
    live: Live,
    responder: Responder,
    name: &'static str,
    qtype: &'static str,
}

impl Fixture {
    fn new(random: &mut Rng) -> Fixture {
        let config = Config { only_passing: random.below(2) == 0, ..Config::default() };
        let world = World::new(config);
        world.write(catalog(random));
        let live = Live::over(&world.config, &world.table).expect("a domain");
        let responder = world.responder();
        let names = [
            "web.service.consul",
            "v1.web.service.consul",
            "_WEB._v2.service.dc1.consul",
            "hTTp.port.web.service.consul",
        ];
        let name = random.pick(&names);
        let qtype = random.pick(&["A", "AAAA", "SRV", "ANY", "CNAME"]);
        Fixture { world, live, responder, name, qtype }
    }

    fn explain(&self) -> NameAnswer {
        self.explain_on(None)
    }

    fn explain_on(&self, on: Option<&str>) -> NameAnswer {
        let question = NameQuestion {
            name: self.name,
            qtype: testkit::dns::qtype(self.qtype),
            edns: Some(65_000),
            tcp: true,
            passing: false,
            on,
            client: None,
        };
        self.live.explain(&self.world.catalog.access().reader.view(), &question).expect("a name")
    }

    fn answer(&mut self) -> Value {
        let query = json!({
            "name": self.name, "type": self.qtype, "options": {"bufsize": 65_000},
        });
        hot_response(&mut self.responder, Channel::Tcp, &packet(&query))
    }

    fn instance(&self, node: &str, id: &str) -> Instance {
        let key = catalog::NodeKey::new(model::Tenant::DEFAULT, &node.into());
        let view = self.world.catalog.access().reader.view();
        let row = view.instance(&key.instance(&id.into())).expect("held").expect("there");
        row.claim.clone()
    }

    /// The values in the response's answer records: ports, addresses or host names.
    fn returned(&mut self) -> BTreeSet<String> {
        let data = record_data(&self.answer(), "answer").into_iter();
        match self.qtype {
            "SRV" => data.map(|data| data.split(' ').nth(2).expect("a port").to_owned()).collect(),
            _ => data.map(|data| data.trim_end_matches('.').to_owned()).collect(),
        }
    }

    /// The value by which the response contains an instance.
    fn as_returned(&self, instance: &Instance) -> String {
        if self.qtype == "SRV" {
            return instance.port.to_string();
        }
        if !instance.address.is_empty() {
            return instance.address.to_string();
        }
        let key = catalog::NodeKey::new(model::Tenant::DEFAULT, &instance.node);
        let view = self.world.catalog.access().reader.view();
        view.node(&key).expect("held").value.expect("there").address.to_string()
    }

    /// Compares explanation and response. Returns the instances that are not served, with their causes.
    #[track_caller]
    fn compare(&mut self) -> Vec<(Instance, Vec<Cause>)> {
        let explained = self.explain();
        let mut each_node = Vec::new();
        let nodes: BTreeSet<_> = explained.instances.iter().map(|(node, ..)| node).collect();
        for node in &nodes {
            each_node.extend(self.explain_on(Some(&node.as_str().to_uppercase())).instances);
        }
        assert_eq!(each_node, explained.instances, "{} {}", self.name, self.qtype);
        let mut served = BTreeSet::new();
        let mut out = Vec::new();
        for (node, id, causes) in explained.instances {
            let instance = self.instance(node.as_str(), id.as_str());
            match causes.is_empty() {
                true => _ = served.insert(self.as_returned(&instance)),
                false => out.push((instance, causes.first)),
            }
        }
        let returned = self.returned();
        let what = format!("{} {}: {out:?}", self.name, self.qtype);
        assert_eq!(explained.code, self.answer()["rcode"], "{what}");
        assert_eq!(explained.records, returned.len(), "{what}");
        // Only one of several CNAMEs is returned, selected at random.
        let is_alias = |name: &String| name.ends_with(".test");
        if self.qtype != "SRV" && !served.is_empty() && served.iter().all(is_alias) {
            assert!(
                returned.len() == 1 && returned.is_subset(&served),
                "{what}: {returned:?} of {served:?}"
            );
            assert!(served.len() == 1 || explained.reason.is_some(), "{what}");
        } else {
            assert_eq!(returned, served, "{what}");
            assert_eq!(explained.reason.is_some(), returned.is_empty(), "{what}");
        }
        out
    }
}

pub fn details(phase: Phase) -> model::Rare<model::InstanceDetails> {
    model::InstanceDetails { phase, ..model::InstanceDetails::default() }.into()
}

/// Removes a cause.
pub fn undo(cause: &Cause, instance: &mut Instance, commands: &mut Vec<Command>) {
    let address = |v6: bool| match v6 {
        true => format!("fd02::{}", instance.port - 999),
        false => format!("10.2.0.{}", instance.port - 1000),
    };
    match cause {
        Cause::Tag { asked, .. } => {
            instance.tags = instance.tags.iter().chain([asked]).cloned().collect();
        }
        Cause::Port(asked) => {
            let name = asked.clone();
            let number = instance.port;
            let port = NamedPort { name, number, is_default: true, ..NamedPort::default() };
            instance.name_ports(vec![port]).expect("one port");
        }
        Cause::Phase(_) => instance.phase = Phase::Running,
        Cause::Unselected(_) => unreachable!("only prepared queries have it"),
        Cause::Far(_) => unreachable!("no zone is preferred"),
        Cause::Address(Family::V6) => instance.address = address(true).into(),
        Cause::Address(Family::Host) => {
            instance.address = format!("w{}.example.test", instance.port).into();
        }
        // An IPv4 address takes precedence over host names.
        Cause::Address(_) | Cause::NodeAddress(_) | Cause::HostName(_) => {
            instance.address = address(false).into()
        }
        Cause::NodeMaintenance(row)
        | Cause::Maintenance(row)
        | Cause::Draining(row)
        | Cause::Flapping(row)
        | Cause::NodeCheck(row)
        | Cause::Check(row) => {
            let claim = Check { status: Status::Passing, ..row.claim.clone() };
            commands.push(Command::PutCheck(Box::new(claim)));
        }
    }
}

#[test]
#[ignore = "full tier: slow"]
fn explanations_match_responses_and_an_instance_is_served_once_its_causes_are_undone() {
    let mut reached: BTreeMap<&str, usize> = BTreeMap::new();
    let mut served = 0;
    let mut mended = 0;
    for seed in scheduled::seeds(1..151, 1_200) {
        let mut random = Rng::new(seed);
        let mut fixture = Fixture::new(&mut random);
        let out = fixture.compare();
        served += fixture.returned().len();
        for (_, causes) in &out {
            causes.iter().for_each(|cause| *reached.entry(cause.name()).or_default() += 1);
        }
        let Some((instance, causes)) = out.get(random.below(out.len().max(1) as u64) as usize)
        else {
            continue;
        };
        let mut instance = instance.clone();
        let mut commands = Vec::new();
        let wants_v6 = fixture.qtype == "AAAA";
        for cause in causes {
            undo(cause, &mut instance, &mut commands);
            if matches!(cause, Cause::HostName(_)) && wants_v6 {
                instance.address = format!("fd02::{}", instance.port).into();
            }
        }
        // The missing tag may be found only once the instance is healthy.
        commands.push(Command::PutInstance(Box::new(instance.clone())));
        fixture.world.write(commands);
        let left = fixture.compare();
        let still = left.iter().find(|(other, _)| other.id == instance.id);
        // A missing address is found only once the other causes are removed.
        let still = still.map(|(_, causes)| causes.clone()).unwrap_or_default();
        let only_addresses =
            still.iter().all(|cause| matches!(cause, Cause::Address(_) | Cause::HostName(_)));
        assert!(only_addresses, "seed {seed}: {causes:?} were undone and {still:?} are left");

        // A name has no CNAME record while another instance has an address.
        let has_only_address = |causes: &[Cause]| causes == [Cause::Address(Family::Host)];
        if left.iter().any(|(other, causes)| other.id != instance.id && has_only_address(causes)) {
            continue;
        }

        if !still.is_empty() {
            let mut commands = Vec::new();
            still.iter().for_each(|cause| undo(cause, &mut instance, &mut commands));
            if matches!(still[0], Cause::HostName(_)) && wants_v6 {
                instance.address = format!("fd02::{}", instance.port).into();
            }
            commands.push(Command::PutInstance(Box::new(instance.clone())));
            fixture.world.write(commands);
            let left = fixture.compare();
            assert!(left.iter().all(|(other, _)| other.id != instance.id), "seed {seed}: {left:?}");
        }
        mended += 1;
    }
    for cause in [
        "node_maintenance",
        "maintenance",
        "node_check",
        "node_check_warning",
        "check",
        "check_warning",
        "phase",
        "tag",
        "port",
        "address",
        "host_name",
    ] {
        assert!(
            reached.get(cause).is_some_and(|count| *count >= scheduled::size(2, 10)),
            "{cause}: {reached:?}"
        );
    }
    assert!(served > scheduled::size(25, 100), "{served}");
    assert!(mended > scheduled::size(50, 200), "{mended}");
}

#[test]
fn rows_that_are_not_held_are_unreachable_and_not_missing() {
    let world = World::new(Config::default());
    world.lines("node n1 10.0.0.1 | web w1 n1:80");
    world.catalog.hold_nothing();
    let view = world.catalog.access().reader.view();
    // A table without any publish holds no rows.
    let elsewhere = dns::table(&world.config);
    let live = Live::over(&world.config, &elsewhere).expect("a domain");
    for (name, expected) in [
        ("web.service.consul", Some(Absence::Unreachable)),
        ("n1.node.consul", Some(Absence::Unreachable)),
        ("web.service.dc2.consul", Some(Absence::NoSuchDatacenter)),
        ("a..service.consul", None),
    ] {
        let passing = false;
        let qtype = testkit::dns::qtype("SRV");
        let question =
            NameQuestion { name, qtype, edns: None, tcp: false, passing, on: None, client: None };
        let returned = live.explain(&view, &question);
        assert_eq!(returned.as_ref().and_then(|returned| returned.absence), expected, "{name}");
        let Some(returned) = returned else { continue };
        let code = if expected == Some(Absence::Unreachable) { "SERVFAIL" } else { "NXDOMAIN" };
        assert_eq!((returned.code, returned.instances.len()), (code, 0), "{name}");
    }
}

#[test]
fn a_names_meaning_matches_its_response() {
    let world = World::new(Config { alt_domain: Some("alt.".to_owned()), ..Config::default() });
    let live = Live::over(&world.config, &world.table).expect("a domain");
    let service = |service: &str, tag: &str, datacenter: Option<&str>| Meaning::Service {
        service: service.to_owned(),
        tag: tag.to_owned(),
        datacenter: datacenter.map(str::to_owned),
    };
    let node = |node: &str| Meaning::Node { node: node.to_owned(), datacenter: None };
    for (name, expected) in [
        ("web.service.consul", Some(service("web", "", None))),
        ("V1.Web.service.DC2.alt", Some(service("web", "v1", Some("dc2")))),
        ("_web._tcp.service.consul.", Some(service("web", "", None))),
        ("n1.x.node.consul", Some(node("n1.x"))),
        ("4.3.2.1.in-addr.arpa", Some(Meaning::Reverse)),
        ("1.ip6.arpa", Some(Meaning::Reverse)),
        ("7f000001.addr.consul", Some(Meaning::Other)),
        ("nothing.consul", Some(Meaning::Other)),
        ("web", None),
        ("example.test", None),
        ("..", None),
    ] {
        for qtype in ["SRV", "A"] {
            let meaning = live.meaning(name, testkit::dns::qtype(qtype));
            assert_eq!(meaning, expected, "{name} {qtype}");
        }
    }
    // Only SRV queries may omit the label `service`.
    for (qtype, expected) in [("SRV", service("web", "", None)), ("A", Meaning::Other)] {
        let meaning = live.meaning("_web._tcp.consul", testkit::dns::qtype(qtype));
        assert_eq!(meaning, Some(expected), "{qtype}");
    }
    for (name, tag, expected) in [
        ("web", None, Some("web.service.consul.")),
        ("Web", Some("v1.x"), Some("v1.x.Web.service.consul.")),
        ("a.b", None, None),
        ("", None, None),
    ] {
        assert_eq!(live.of_service(name, tag).as_deref(), expected, "{name}");
    }
    assert_eq!(live.of_service(&"x".repeat(64), None), None);
    assert_eq!(live.of_node("a.b").as_deref(), Some("a.b.node.consul."));
}
