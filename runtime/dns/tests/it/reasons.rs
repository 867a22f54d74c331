//! Exactly the empty and incomplete responses have an extended error, with the reason that `why` gives. Checked
//! with random catalogs, settings and queries.
//!
//! To find out what a response lacks, the same query is sent over TCP without limits.

mod additional;

use self::additional::{AdditionalLimits, lacks_addresses, lacks_texts, share_addresses};
use crate::why::{STATUSES, details, undo};
use catalog::Command;
use catalog::why::{Causes, sentence};
use dns::{Channel, Config, Cut, Live, Outcome, Reply, Responder, Why};
use doubles::rig::plain_instance;
use harness::dns::world::{World, check};
use model::{Instance, InstanceId, Node, NodeName, Phase, Text, TextMap};
use rutter_core::Absence;
use rutter_core::{NameAnswer, NameQuestion, Names};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use testkit::dns::{packet, qtype, read};
use testkit::rng::Rng;

/// The number of catalogs, and of queries for each.
const SEEDS: u64 = 100;
const QUESTIONS: usize = 24;

/// How often a query is explained until a random choice of records has the same reason.
const DRAWS: usize = 2_000;

/// How often each kind of reason must occur at least.
const ENOUGH: usize = 3;

fn node(random: &mut Rng, number: u64) -> Vec<Command> {
    let pad = ["", "-with-a-name-that-takes-as-much-room-as-there-is", "_x"]
        [random.below(6).saturating_sub(3) as usize];
    let name = format!("n{number}{pad}");
    let address = match random.below(10) {
        0 => "www.example.test".to_owned(),
        1 => "web.service.consul".to_owned(),
        2 | 3 => format!("fd00::{}", number + 1),
        _ => format!("10.0.0.{number}"),
    };
    // Few TXT records, or more than a small response can have.
    let texts = if random.below(3) == 0 { 12 } else { random.below(3) };
    let meta = (0..texts).map(|count| {
        let value = "x".repeat(random.below(60) as usize);
        (Text::new(format!("k{count}")), Text::new(value))
    });
    let meta: TextMap = meta.collect();
    let node = Node {
        name: name.as_str().into(),
        address: address.into(),
        meta: (!meta.is_empty()).then_some(meta),
        ..Node::default()
    };
    let mut commands = vec![Command::PutNode(node)];
    if random.below(6) == 0 {
        commands.push(check(&name, "", "disk", random.pick(&STATUSES)));
    }
    commands
}

fn put(node: &str, id: &str, service: &str, address: &str, port: u64) -> Instance {
    Instance { address: address.into(), port: port as i64, ..plain_instance(node, id, service) }
}

/// Nodes, instances of `web`, CNAMEs to them, a chain of CNAMEs, and servers.
fn catalog(random: &mut Rng) -> Vec<Command> {
    let nodes: Vec<Vec<Command>> = (0..1 + random.below(9)).map(|n| node(random, n)).collect();
    let names: Vec<String> = nodes.iter().map(|commands| name_of(&commands[0])).collect();
    let mut commands: Vec<Command> = nodes.into_iter().flatten().collect();
    let most = [2, 12, 60, 60][random.below(4) as usize];
    let instances = random.below(most + 1);
    let families = random.below(4);
    for number in 0..instances {
        let address = match (families, random.below(6)) {
            (0, _) => format!("10.1.0.{number}"),
            (1, 0..4) => {
                ["www.example.test", "WWW.Example.test", "n0.node.consul", "few.service.consul"]
                    [random.below(4) as usize]
                    .to_owned()
            }
            (_, 0) => format!("10.1.0.{}", number % 7),
            (_, 1) => format!("fd01::{}", number + 1),
            (2, 2) => "few.service.consul".to_owned(),
            _ => String::new(),
        };
        let on = &names[random.below(names.len() as u64) as usize];
        let mut instance = put(on, &format!("w{number}"), "web", &address, 1000 + number % 40);
        instance.tags =
            [&[][..], &["v1"], &["v2"]][random.below(3) as usize].iter().map(Text::new).collect();
        instance.details =
            details([Phase::Running, Phase::Draining][(random.below(8) / 7) as usize]);
        let id = instance.id.as_str().to_owned();
        commands.push(Command::PutInstance(Box::new(instance)));
        if random.below(3) == 0 {
            commands.push(check(on, &id, &format!("c{number}"), random.pick(&STATUSES)));
        }
    }
    let on = &names[0];
    for (service, address) in [
        ("to", "web.service.consul"),
        // The chain from `c1` is one alias too long.
        ("c1", "d1.service.consul"),
        ("d1", "d2.service.consul"),
        ("d2", "d3.service.consul"),
        ("d3", "d4.service.consul"),
        ("d4", "d5.service.consul"),
        ("d5", "c2.service.consul"),
        ("c2", "c3.service.consul"),
        ("c3", "c4.service.consul"),
        (
            "c4",
            ["c5.service.consul", "c2.service.consul", "web.service.consul"]
                [random.below(3) as usize],
        ),
        ("c5", "10.5.0.1"),
    ] {
        commands.push(Command::PutInstance(Box::new(put(on, service, service, address, 1))));
    }
    commands.push(check(on, "c5", "of-c5", random.pick(&STATUSES)));
    for number in 0..random.below(4) {
        let id = format!("few{number}");
        let address = format!("10.6.0.{number}");
        commands.push(Command::PutInstance(Box::new(put(on, &id, "few", &address, 1))));
    }
    for name in names.iter().take(random.below(7) as usize) {
        commands.push(Command::PutInstance(Box::new(put(name, "consul", "consul", "", 8300))));
    }
    commands
}

fn name_of(command: &Command) -> String {
    match command {
        Command::PutNode(node) => node.name.as_str().to_owned(),
        _ => unreachable!("a node comes first"),
    }
}

/// A query and how it is sent.
#[derive(Debug, Clone)]
struct Query {
    name: String,
    qtype: &'static str,
    edns: Option<u16>,
    tcp: bool,
}

impl Query {
    fn channel(&self) -> Channel {
        if self.tcp { Channel::Tcp } else { Channel::Udp }
    }

    fn packet(&self) -> Vec<u8> {
        let options = self.edns.map_or(json!({}), |size| json!({"bufsize": size}));
        packet(&json!({"name": self.name, "type": self.qtype, "options": options}))
    }

    /// The largest response that the client accepts.
    fn limit(&self) -> usize {
        match self.tcp {
            true => 65_523,
            false => usize::from(self.edns.unwrap_or(0)).max(512),
        }
    }
}

fn answered(responder: &mut Responder, query: &Query) -> (Reply, Value) {
    let mut out = vec![0; 65_535];
    match responder.answer_now(None, query.channel(), &query.packet(), &mut out) {
        Outcome::Reply(reply) => (reply, read(&out[..reply.length])),
        other => panic!("{query:?}: {other:?}"),
    }
}

/// The records of a section as owner, type and data.
fn records(answer: &Value, section: &str) -> BTreeSet<(String, String, String)> {
    let text = |value: &Value| value.as_str().expect("text").to_lowercase();
    let records = answer[section].as_array().expect("records").iter();
    records.map(|it| (text(&it["name"]), text(&it["type"]), text(&it["rdata"]))).collect()
}

/// The extended error's code and text.
fn error(answer: &Value) -> Option<(u16, String)> {
    let options = answer["edns"]["options"].as_array()?;
    let option = options.iter().find(|option| option["code"] == 15)?;
    let hex = option["hex"].as_str().expect("hex").as_bytes().chunks(2);
    let byte = |pair| u8::from_str_radix(std::str::from_utf8(pair).expect("ASCII"), 16);
    let bytes: Vec<u8> = hex.map(|pair| byte(pair).expect("hex")).collect();
    let (code, text) = bytes.split_first_chunk::<2>().expect("a code");
    Some((u16::from_be_bytes(*code), String::from_utf8(text.to_vec()).expect("UTF-8")))
}

struct Fixture {
    world: World,
    live: Live,
    responder: Responder,
    /// Answers from the same table without limits.
    unlimited: Responder,
}

impl Fixture {
    fn new(random: &mut Rng) -> Fixture {
        let config = Config {
            only_passing: random.below(2) == 0,
            enable_truncate: random.below(2) == 0,
            a_record_limit: [0, 0, 1, 2, 5, 30, 35][random.below(7) as usize],
            udp_answer_limit: [1, 3, 8][random.below(3) as usize],
            disable_compression: random.below(6) == 0,
            enable_additional_node_meta_txt: random.below(3) > 0,
            ..Config::default()
        };
        let world = World::new(config);
        world.write(catalog(random));
        let free = Config { a_record_limit: 0, ..world.config.clone() };
        Fixture {
            live: Live::over(&world.config, &world.table).expect("a domain"),
            responder: world.responder(),
            unlimited: Responder::new(&free, &world.table).expect("a domain"),
            world,
        }
    }

    fn all(&mut self, name: &str, qtype: &'static str) -> Value {
        let query = Query { name: name.to_owned(), qtype, edns: Some(65_535), tcp: true };
        answered(&mut self.unlimited, &query).1
    }

    /// A random query. Often the size that it accepts is close to that of the whole response.
    fn question(&mut self, random: &mut Rng) -> Query {
        let long = ["a", "b", "c"].map(|letter| letter.repeat(63)).join(".");
        let longest = format!("{}.{long}.consul", "d".repeat(random.below(50) as usize + 1));
        let services = [
            "web.service.consul",
            "web.service.consul",
            "v1.web.service.consul",
            "to.service.consul",
            "c1.service.consul",
            "c2.service.consul",
            "few.service.consul",
        ];
        let others =
            ["n0.node.consul", "n1.node.consul", "nope.service.consul", "0.0.0.10.in-addr.arpa"];
        let (name, qtype) = match random.below(10) {
            0 => (longest.as_str(), random.pick(&["NS", "SOA"])),
            1 => ("consul", random.pick(&["NS", "NS", "SOA", "A"])),
            2 => (random.pick(&others), random.pick(&["A", "AAAA", "SRV", "ANY", "TXT", "SOA"])),
            3 => (random.pick(&services), random.pick(&["TXT", "CNAME", "MX", "AAAA", "ANY"])),
            4..6 => ("web.service.consul", random.pick(&["A", "SRV"])),
            6 => (
                random.pick(&["n0.node.consul", "n1.node.consul"]),
                random.pick(&["A", "A", "AAAA"]),
            ),
            7 => ("few.service.consul", "SRV"),
            _ => (random.pick(&services), random.pick(&["A", "AAAA", "SRV", "ANY"])),
        };
        let name = name.to_owned();
        let tcp = random.below(6) == 0;
        let whole = Query { name, qtype, edns: Some(65_535), tcp };
        let length = answered(&mut self.responder, &whole).0.length as u64;
        let edns = match random.below(8) {
            0 => None,
            1 => Some(512),
            2 => Some(1232),
            3 => Some(65_535),
            4 => Some(513 + random.below(length) as u16),
            _ => Some((length + 6).saturating_sub(random.below(40)).max(513) as u16),
        };
        Query { edns, ..whole }
    }

    /// Whether a response is empty or lacks existing records, and so must have a reason.
    fn needs_reason(&mut self, query: &Query, answer: &Value) -> bool {
        let all = self.all(&query.name, query.qtype);
        let returned = records(answer, "answer");
        let there = records(&all, "answer");
        let is_foreign = answer["rcode"] == "REFUSED";
        if returned.is_empty() && !is_foreign {
            return true;
        }

        // A node has no SRV records, so its alias is returned without being followed.
        if query.qtype == "SRV" && query.name.contains(".node.") {
            return false;
        }

        let aliases = returned.union(&records(answer, "additional")).cloned().collect();
        returned.len() < there.len()
            || self.has_other_cnames(&aliases, query.qtype)
            || self.has_more_records(&aliases, query.qtype)
            || self.lacks_servers(query, answer)
            || query.qtype == "SRV"
                && (lacks_addresses(answer, &all, self.additional_limits(query))
                    || lacks_texts(answer, &all))
            || query.name.contains(".node.")
                && ["A", "AAAA"].contains(&query.qtype)
                && records(answer, "additional") != records(&all, "additional")
    }

    fn additional_limits(&self, query: &Query) -> AdditionalLimits {
        let limit = self.world.config.a_record_limit;
        AdditionalLimits {
            per_owner: if limit == 0 { usize::MAX } else { limit },
            per_target: if query.edns.is_some() { usize::MAX } else { 5 },
        }
    }

    /// Whether one of these names, or a target of theirs, has several CNAMEs to select from.
    fn has_other_cnames(
        &mut self,
        returned: &BTreeSet<(String, String, String)>,
        qtype: &str,
    ) -> bool {
        let aliases = returned.iter().filter(|(_, rtype, _)| rtype == "cname");
        let owners: BTreeSet<&str> = aliases.map(|(owner, ..)| owner.as_str()).collect();
        let leading = returned.iter().filter(|(_, rtype, _)| ["cname", "srv"].contains(&&**rtype));
        // A query for the CNAME record itself is not followed.
        let followed = leading.take(if qtype == "CNAME" { 0 } else { usize::MAX });
        let ends = followed.map(|(_, _, data)| data.rsplit(' ').next().expect("a target"));
        owners.union(&ends.collect()).any(|name| {
            let query = name.trim_end_matches('.');
            let beyond = records(&self.all(query, "ANY"), "answer");
            let mut beyond = beyond.iter().filter(|(_, rtype, _)| rtype == "cname");
            let is_alias = owners.contains(name) || beyond.any(|(owner, ..)| owner == *name);
            let targets = targets(&self.all(query, "SRV"), "answer");
            is_alias && targets.iter().filter(|target| !target.contains(".dc1.")).count() > 1
        })
    }

    /// Whether the last CNAME has a target with records for this type of query that were not returned.
    fn has_more_records(
        &mut self,
        returned: &BTreeSet<(String, String, String)>,
        qtype: &'static str,
    ) -> bool {
        let followed = match qtype {
            "CNAME" => return false,
            "SRV" => "ANY",
            other => other,
        };
        let is_desired = |rtype: &str| {
            followed == "ANY" || rtype == "cname" || rtype.eq_ignore_ascii_case(followed)
        };

        let owners: BTreeSet<&str> = returned.iter().map(|(owner, ..)| owner.as_str()).collect();
        let aliases = returned.iter().filter(|(_, rtype, _)| rtype == "cname");
        let mut ends = aliases.map(|(_, _, end)| end).filter(|end| !owners.contains(end.as_str()));
        ends.any(|end| {
            let beyond = self.all(end.trim_end_matches('.'), followed);
            let back = |(_, rtype, target): &(String, String, String)| {
                rtype == "cname" && (target == end || owners.contains(target.as_str()))
            };
            let beyond = records(&beyond, "answer");
            beyond.iter().any(|record| record.0 == *end && is_desired(&record.1) && !back(record))
        })
    }

    /// Whether name servers, or addresses of them, are missing in a response that should have them.
    fn lacks_servers(&mut self, query: &Query, answer: &Value) -> bool {
        let (section, most) = match query.qtype {
            "NS" => ("answer", usize::MAX),
            "SOA" => ("authority", 3),
            _ => return false,
        };
        let servers = targets(&self.all("consul.service.consul", "SRV"), "answer");
        let safe = |name: &&String| name.contains(".node.dc1.") && !name.contains('_');
        if query.name.ends_with("arpa") || answer["answer"][0]["type"] == "CNAME" {
            return false;
        }
        let named = records(answer, section);
        let beside = records(answer, "additional");
        let named: Vec<_> = named.iter().filter(|(_, rtype, _)| rtype == "ns").collect();
        let has_address = |name: &str| beside.iter().any(|(owner, ..)| owner == name);
        named.len() < servers.iter().filter(safe).count().min(most)
            || named.iter().any(|(_, _, target)| !has_address(target))
    }

    /// The explanation by `why`. It selects at random, like the response.
    fn explain(&self, query: &Query) -> NameAnswer {
        let question = NameQuestion {
            name: &query.name,
            qtype: qtype(query.qtype),
            edns: query.edns,
            tcp: query.tcp,
            passing: false,
            on: None,
            client: None,
        };
        self.live.explain(&self.world.catalog.access().reader.view(), &question).expect("a name")
    }

    /// Removes all causes for which the instance in `text` is withheld; false if it contains no instance.
    fn remove_causes(&self, query: &Query, text: &str) -> bool {
        let explained = self.explain(query).instances;
        let is_named = |it: &&(NodeName, InstanceId, Causes)| {
            cause_of(it).is_some_and(|returned| text.starts_with(&returned))
        };
        let Some((node, id, causes)) = explained.iter().find(is_named) else { return false };
        let key = catalog::NodeKey::new(model::Tenant::DEFAULT, node).instance(id);
        let view = self.world.catalog.access().reader.view();
        let mut instance = view.instance(&key).expect("held").expect("there").claim.clone();
        let mut commands = Vec::new();
        causes.first.iter().for_each(|cause| undo(cause, &mut instance, &mut commands));
        commands.push(Command::PutInstance(Box::new(instance)));
        self.world.write(commands);
        true
    }

    /// Whether an extended error's text is the reason that `why` gives.
    fn is_same(&self, query: &Query, text: &str, returned: usize) -> bool {
        let explained = self.explain(query);
        let Some(reason) = explained.reason else { return false };
        if let Some(absence) = explained.absence {
            return absence.text().starts_with(text);
        }
        if let Some((count, "instance withheld" | "instances withheld")) = reason.split_once(' ') {
            let count: usize = count.parse().expect("a number");
            let more = if count > 1 { format!(" (and {} more)", count - 1) } else { String::new() };
            let mut causes = explained.instances.iter().filter_map(cause_of);
            return causes.any(|cause| text == format!("{cause}{more}"));
        }
        let by = reason.split_once(": ").expect("a limit").1;
        let counted = reason.split_once(" of ").map(|(_, rest)| format!("{returned} of {rest}"));
        text.is_empty() || text == by || text == counted.unwrap_or(reason.clone()) || text == reason
    }
}

/// The first cause for which an instance is withheld, as DNS returns it.
fn cause_of((node, id, causes): &(NodeName, InstanceId, Causes)) -> Option<String> {
    let instance = put(node.as_str(), id.as_str(), "", "", 0);
    Some(sentence(&instance, causes.first.first()?))
}

fn targets(answer: &Value, section: &str) -> BTreeSet<String> {
    let last = |data: String| data.rsplit(' ').next().expect("a target").to_owned();
    records(answer, section).into_iter().map(|(_, _, data)| last(data)).collect()
}

impl Fixture {
    /// Sends a query and checks the response. Returns the kind of reason that occurred.
    fn check(&mut self, query: &Query) -> String {
        let (reply, answer) = answered(&mut self.responder, query);
        let what = format!("{query:?} {:?}: {reply:?} {answer}", self.world.config);
        if answer["rcode"] == "REFUSED" {
            assert!(answer["edns"].is_null(), "{what}");
            return "refused".to_owned();
        }
        assert_eq!(answer["edns"].is_null(), query.edns.is_none(), "{what}");
        let needs_reason = self.needs_reason(query, &answer);
        let returned = answer["answer"].as_array().expect("records").len();
        match error(&answer) {
            _ if query.edns.is_none() => {
                // Which servers fit is random.
                let is_same =
                    (0..DRAWS).any(|_| self.explain(query).reason.is_some() == needs_reason);
                assert!(is_same, "{what}");
                "no EDNS".to_owned()
            }
            None if needs_reason => {
                // There must be no space for the error, and no record that could be removed for it.
                let room = query.limit() - reply.length;
                assert!(room < 6 && (!reply.truncated || returned <= 1), "{room}: {what}");
                let has_tc = answer["flags"].as_array().expect("flags").contains(&json!("tc"));
                let is_chain = answer["answer"][0]["type"] == "CNAME";
                assert!(
                    has_tc == self.world.config.enable_truncate || has_tc && is_chain,
                    "{what}"
                );
                "no space".to_owned()
            }
            None => "complete".to_owned(),
            Some((_, text)) => {
                let all = self.all(&query.name, query.qtype);
                let beside = matches!(reply.why, Why::Shortened { by: Cut::Additional, .. });
                assert!(needs_reason || beside && share_addresses(&all), "{text}: {what}");
                let is_same = (0..DRAWS).any(|_| self.is_same(query, &text, returned));
                assert!(is_same, "{text}, {:?}: {what}", self.explain(query));
                match returned == 0 && self.remove_causes(query, &text) {
                    true => self.check_served(query, &what),
                    false => text.rsplit(": ").next().expect("a reason").to_owned(),
                }
            }
        }
    }

    /// The instance must be returned now, unless it has no records of the queried type.
    fn check_served(&mut self, query: &Query, what: &str) -> String {
        let (_, response) = answered(&mut self.responder, query);
        let is_returned = response["answer"] != json!([]);
        assert!(response["rcode"] == "NOERROR", "{what}, then {response}");
        assert!(is_returned || self.explain(query).absence.is_some(), "{what}, then {response}");
        if is_returned { "served" } else { "of another type" }.to_owned()
    }
}

#[test]
#[ignore = "full tier: slow"]
fn exactly_the_empty_and_incomplete_responses_have_a_reason_and_why_gives_the_same() {
    let mut reached: BTreeMap<String, usize> = BTreeMap::new();
    for seed in 1..=SEEDS {
        // A failure prints the seed.
        println!("seed {seed}");
        let mut random = Rng::new(seed);
        let mut fixture = Fixture::new(&mut random);
        for _ in 0..QUESTIONS {
            let query = fixture.question(&mut random);
            *reached.entry(fixture.check(&query)).or_default() += 1;
        }
    }
    for kind in [
        "no EDNS",
        "complete",
        "served",
        "",
        "a_record_limit",
        "udp_answer_limit",
        "response size limit",
        "additional records do not fit",
        "one CNAME per name",
        "CNAME chain too long",
        "three name servers per response",
        Absence::NoIpv4.text(),
        Absence::NoIpv6.text(),
        Absence::NoSuchType.text(),
        Absence::NoSuchTag.text(),
        Absence::NoSuchService.text(),
    ] {
        assert!(reached.get(kind).is_some_and(|count| *count >= ENOUGH), "{kind}: {reached:#?}");
    }
}

/// Queries forty instances of `web`, each on its own node. Returns the number of answer and additional records,
/// the error's text, and whether TC is set.
fn of_forty(
    config: Config,
    qtype: &'static str,
    sizes: std::ops::Range<u16>,
) -> Vec<(usize, usize, usize, Option<String>, bool)> {
    let world = World::new(config);
    let lines = (10..50).map(|n| format!("node n{n} 10.0.0.{n} | web w n{n}:80"));
    world.lines_at_once(&lines.collect::<Vec<_>>().join("\n"));
    let mut responder = world.responder();
    let returned = sizes.map(|size| {
        let name = "web.service.consul".to_owned();
        let query = Query { name, qtype, edns: Some(size), tcp: false };
        let (_, answer) = answered(&mut responder, &query);
        let count = |section: &str| answer[section].as_array().expect("records").len();
        let text = error(&answer).map(|(_, text)| text);
        let has_tc = answer["flags"].as_array().expect("flags").contains(&json!("tc"));
        (usize::from(size), count("answer"), count("additional"), text, has_tc)
    });
    returned.collect()
}

/// Length of the header with the question, and of an OPT record.
const FRAME: usize = 36 + 11;

/// Length of an A record, and of an SRV record.
const ADDRESS: usize = 16;
const TARGET: usize = 39;

/// RFC 8914 §3: records matter more than the error's text, and than the error itself if all records fit.
#[test]
fn a_response_that_fits_loses_no_record_to_the_extended_error() {
    for enable_truncate in [false, true] {
        let config = Config { a_record_limit: 30, enable_truncate, ..Config::default() };
        let complete = FRAME + 30 * ADDRESS;
        for (size, returned, _, text, has_tc) in of_forty(config, "A", complete as u16..600) {
            assert_eq!(returned, 30, "{size}");
            let expected = match size - complete {
                0..6 => None,
                6..20 => Some(""),
                20..39 => Some("a_record_limit"),
                _ => Some("30 of 40 returned: a_record_limit"),
            };
            assert_eq!(text.as_deref(), expected, "{size}");
            // An omitted extended error sets TC, if that is enabled.
            assert_eq!(has_tc, enable_truncate && text.is_none(), "{size}");
        }
    }
}

#[test]
fn a_response_that_does_not_fit_always_has_an_extended_error() {
    for (size, returned, _, text, _) in of_forty(Config::default(), "A", 513..FRAME as u16 + 640) {
        let most = (size - FRAME) / ADDRESS;
        let left = (size - FRAME) % ADDRESS;
        assert_eq!(returned, most - usize::from(left < 6), "{size}");
        assert!(text.is_some(), "{size}");
    }
    let each = TARGET + ADDRESS;
    for (size, returned, beside, text, _) in of_forty(Config::default(), "SRV", 513..2247) {
        let most = (size - FRAME) / each;
        let left = (size - FRAME) % each;
        // An additional record is removed for the error, but no answer record.
        assert_eq!(returned, most, "{size}");
        assert_eq!(beside, most - usize::from(left < 6), "{size}");
        assert!(text.is_some(), "{size}");
    }
}
