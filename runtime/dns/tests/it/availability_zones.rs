//! Responses that prefer an availability zone, and their explanations, against a model of random, changing catalogs.

use catalog::why::{Cause, Nearness};
use dns::{Channel, Config, Live, Prefer, Responder};
use harness::dns::world::{World, hot_response, record_data};
use rutter_core::{CatalogReader, NameQuestion, Names};
use std::collections::BTreeSet;
use testkit::dns::{qtype, query};
use testkit::rng::Rng;

/// An instance of `web`. Its port is its number.
#[derive(Debug, Clone, Copy)]
struct Member {
    port: u64,
    /// The last byte of its address, which others may share.
    host: u64,
    is_near: bool,
    is_healthy: bool,
    is_tagged: bool,
}

impl Member {
    fn new(port: u64, hosts: u64, random: &mut Rng) -> Member {
        let host = random.below(hosts);
        let is_near = random.below(3) == 0;
        let is_healthy = random.below(4) > 0;
        let is_tagged = random.below(2) == 0;
        Member { port, host, is_near, is_healthy, is_tagged }
    }

    fn line(&self) -> String {
        let Member { port, host, .. } = self;
        let zone = if self.is_near { "a" } else { "b" };
        let tag = if self.is_tagged { "v1" } else { "v2" };
        let status = if self.is_healthy { "passing" } else { "critical" };
        format!("web w{port} n1:{port} address=10.1.0.{host} zone={zone} tags={tag} {status}")
    }

    /// The data of its record.
    fn record(&self, kind: &str, priority: u16) -> String {
        let Member { port, host, .. } = self;
        match kind {
            "A" => format!("10.1.0.{host}"),
            _ => format!("{priority} 1 {port} 0a0100{host:02x}.addr.dc1.consul."),
        }
    }
}

/// The data of the answer's records, in order.
fn answer(responder: &mut Responder, channel: Channel, name: &str, kind: &str) -> Vec<String> {
    record_data(&hot_response(responder, channel, &query(name, kind)), "answer")
}

/// Checks the responses and the explanation for a name that selects `members`. Returns whether they spill over.
fn check(
    world: &World,
    responder: &mut Responder,
    name: &str,
    kind: &str,
    members: &[Member],
) -> bool {
    let here = format!("{name} {kind} {members:?}");
    let healthy = members.iter().filter(|member| member.is_healthy);
    let (near, far): (Vec<Member>, Vec<Member>) = healthy.partition(|member| member.is_near);
    let enough = world.config.prefer_min_instances.get();
    let spills = near.len() < enough as usize;
    let omits = kind == "A" && !spills;
    let first: BTreeSet<String> = near.iter().map(|it| it.record(kind, 1)).collect();
    let far_served = if omits { &[][..] } else { &far[..] };
    let rest = far_served.iter().map(|it| it.record(kind, if spills { 1 } else { 2 }));
    let rest: BTreeSet<String> = rest.filter(|record| !first.contains(record)).collect();
    for (channel, most) in [(Channel::Tcp, usize::MAX), (Channel::Udp, 3)] {
        let records = answer(responder, channel, name, kind);
        assert_eq!(records.len(), most.min(first.len() + rest.len()), "{here}: {records:?}");
        assert_eq!(records.iter().collect::<BTreeSet<_>>().len(), records.len(), "{here}");
        for (at, record) in records.iter().enumerate() {
            let expected = if at < first.len() { &first } else { &rest };
            assert!(expected.contains(record), "{here}: {record} at {at} of {records:?}");
        }
    }

    let qtype = qtype(kind);
    let question =
        NameQuestion { name, qtype, edns: None, tcp: true, passing: false, on: None, client: None };
    let live = Live::over(&world.config, &world.table).expect("a domain");
    let explained = live.explain(&world.catalog.view(), &question).expect("a name");
    let preference = explained.preference.expect("a preference");
    let nearness = Nearness { near: near.len() as u32, far: far.len() as u32, enough };
    let withheld = members.iter().filter(|it| it.is_near && !it.is_healthy).count() as u32;
    assert_eq!((preference.nearness, preference.near_withheld), (nearness, withheld), "{here}");
    let omitted =
        explained.instances.iter().filter(|(.., causes)| causes.first == [Cause::Far("a".into())]);
    let omitted: BTreeSet<String> = omitted.map(|(_, id, _)| id.to_string()).collect();
    let far_omitted = if omits { &far[..] } else { &[] };
    let expected = far_omitted.iter().map(|it| format!("w{}", it.port));
    assert_eq!(omitted, expected.collect(), "{here}");
    spills
}

fn preferring(enough: u64) -> World {
    let world = World::new(Config {
        prefer: Prefer::AvailabilityZone,
        availability_zone: Some("a".into()),
        prefer_min_instances: u32::try_from(enough).and_then(TryInto::try_into).expect("positive"),
        ..Config::default()
    });
    world.lines("node n1 10.0.0.1");
    world
}

#[test]
fn near_instances_come_first_and_far_ones_only_where_they_are_needed() {
    let mut outcomes = [0; 2];
    for seed in 1..=24u64 {
        let random = &mut Rng::new(seed);
        // Large services have several chunks, and more repeated addresses than are tried one by one.
        let count = if seed % 4 == 0 { 300 } else { 1 + random.below(12) };
        let hosts = if seed % 8 == 0 { 5 } else { 200 };
        let world = preferring(1 + random.below(count / 2 + 1));
        let mut responder = world.responder();
        let mut members: Vec<Member> =
            (0..count).map(|port| Member::new(port, hosts, random)).collect();
        world.lines_at_once(&members.iter().map(Member::line).collect::<Vec<_>>().join("\n"));
        for _ in 0..2 {
            let tagged: Vec<Member> = members.iter().filter(|it| it.is_tagged).copied().collect();
            for (name, members) in
                [("web.service.consul", &members), ("v1.web.service.consul", &tagged)]
            {
                for kind in ["A", "SRV"] {
                    outcomes[usize::from(check(&world, &mut responder, name, kind, members))] += 1;
                }
            }
            for _ in 0..3 {
                let changed = Member::new(random.below(count), hosts, random);
                members[changed.port as usize] = changed;
                world.lines(&changed.line());
            }
        }
    }
    assert!(outcomes.iter().all(|count| *count >= 20), "{outcomes:?}");
}

#[test]
fn a_rare_near_address_comes_first_although_a_far_instance_has_it_too() {
    let member =
        |port, host, is_near| Member { port, host, is_near, is_healthy: true, is_tagged: false };
    let mut members = vec![member(1000, 1, false), member(1001, 1, true)];
    members.extend((1002..1600).map(|port| member(port, 2, true)));
    let world = preferring(1);
    world.lines_at_once(&members.iter().map(Member::line).collect::<Vec<_>>().join("\n"));
    let mut responder = world.responder();
    for _ in 0..20 {
        assert_eq!(answer(&mut responder, Channel::Udp, "web.service.consul", "A").len(), 2);
    }
}

#[test]
fn the_order_is_random_among_the_near_and_among_the_far_instances() {
    let world = preferring(3);
    for (host, zone) in [(1, "a"), (2, "b"), (3, "a"), (4, "b")] {
        world.lines(&format!("web w{host} n1:80 address=10.1.0.{host} zone={zone}"));
    }
    let mut responder = world.responder();
    let orders = (0..200).map(|_| answer(&mut responder, Channel::Tcp, "web.service.consul", "A"));
    let orders: BTreeSet<String> = orders.map(|it| it.concat().replace("10.1.0.", "")).collect();
    assert_eq!(Vec::from_iter(orders), ["1324", "1342", "3124", "3142"]);
}
