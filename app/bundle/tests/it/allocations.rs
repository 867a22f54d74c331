//! The hot path does not allocate: a counting allocator checks it for many queries.

use catalog::Touched;
use dns::{Channel, Config, Outcome, Prefer, Responder};
use harness::dns::schemes::ids;
use harness::dns::world::World;
use rutter_core::{CatalogReader, Projection};
use serde_json::json;
use testkit::alloc::{self, Counting};
use testkit::dns::{packet, query};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

#[test]
fn answering_does_not_allocate() {
    for (quirks, prefer) in [("true", Prefer::None), ("all", Prefer::AvailabilityZone)] {
        let schemes =
            [vec![ids(), crate::names::mesos(quirks)], crate::names::cloud_map()].concat();
        let availability_zone = Some("z0".into());
        count_allocations(Config { schemes, prefer, availability_zone, ..Config::default() });
    }
}

/// Queries of all types for names of all kinds, and malformed ones.
fn questions() -> Vec<Vec<u8>> {
    let mut questions = Vec::new();
    for name in [
        "web.service.consul",
        "V1.WEB.service.dc1.consul",
        "_web._v2.service.consul",
        "_web._tcp.consul",
        "several.service.consul",
        "HTTP.port.several.service.consul",
        "nope.port.several.service.consul",
        "nope.service.consul",
        "web.service.dc9.consul",
        "ext.service.consul",
        "to.service.consul",
        "n1.node.consul",
        "h1.node.consul",
        "nope.node.consul",
        "7f000001.addr.consul",
        "1.0.0.10.in-addr.arpa",
        "1.0.9.10.in-addr.arpa",
        "9.9.9.9.in-addr.arpa",
        "6.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.d.f.ip6.arpa",
        "a.b.c.d.e.f.g.h.i.j.k.l.m.n.o.p.q.r.s.t.u.v.w.x.y.z.service.consul",
        "a.b.c.d.e.f.g.h.i.j.k.l.m.n.o.p.q.r.s.t.u.v.w.x.y.z.consul",
        "web.connect.consul",
        "web.virtual.consul",
        "w7.ids",
        "_http._tcp.s.ids",
        "_tcp.s.ids",
        "nope.ids",
        "ids",
        "redis.marathon.mesos",
        "redis.*.marathon.mesos",
        "_redis._tcp.marathon.mesos",
        "_tcp.marathon.mesos",
        "nope.mesos",
        "ns1.mesos",
        "mesos",
        "web.aws.test",
        "i.web.aws.test",
        "lb.aws.test",
        "www.aws.test",
        "nope.aws.test",
        "ns1.aws.test",
        "aws.test",
        "data-localhost",
        "data-api.elsewhere.test",
        "example.test",
        "consul",
        "",
    ] {
        for qtype in ["A", "AAAA", "SRV", "ANY", "TXT", "SOA", "NS", "MX", "PTR", "CNAME", "AXFR"] {
            let option =
                |options| packet(&json!({"name": name, "type": qtype, "options": options}));
            questions.extend([
                query(name, qtype),
                option(json!({"bufsize": 4096})),
                option(json!({"bufsize": 1232, "ecs": "10.1.2.0/24", "dnssec": true})),
                option(json!({"class": "CH", "norecurse": true})),
            ]);
        }
    }
    questions.push(vec![0; 5]);
    questions.push(packet(&json!({"questions": [], "options": {"questions": []}})));
    questions
}

fn count_allocations(config: Config) {
    let world = World::new(config);
    world.lines("task redis.1 10.2.0.1 discovery=redis port=http:1/tcp port=b:2/tcp ip=fd00::9");
    world.lines("node n1 10.0.0.1 meta=rack:r1 meta=os:linux | consul consul n1:8300");
    for number in 0..200 {
        let node = format!("node m{number} 10.1.0.{number} meta=rack:r{number}");
        let tag = number % 3;
        let zone = number % 2;
        world.lines(&format!("{node} | web w{number} m{number}:80 tags=v{tag} zone=z{zone}"));
    }
    world.lines(
        "ext e1 n1:1 address=web.service.consul | ext e2 n1:2 address=www.example.test
         own o n1:3 address=10.9.0.1 | several s n1:1 ports=http:80,metrics:81 | to t n1:4 address=n1.node.consul | node h1 n1.node.consul",
    );
    world.lines(
        "aws namespace p aws.test | aws namespace a aws.test vpc-a | aws service a/web A:1 SRV:2 custom
         aws instance a/web i v4=10.3.0.1 port=1 | aws instance a/web j v4=10.3.0.2 port=1 | aws unhealthy a/web j
         aws service a/lb A:1 weighted | aws instance a/lb i alias=www.aws.test
         aws service a/www CNAME:1 weighted | aws instance a/www i cname=web.aws.test",
    );
    let client = Some([127, 0, 1, 1].into());
    let mut responder = world.responder();
    let questions = questions();
    let mut out = vec![0; 65_535];
    for channel in [Channel::Udp, Channel::Tcp] {
        for question in &questions {
            // The first query of a name has its rows encoded. A random choice among host names may need several.
            for _ in 0..20 {
                responder.answer_now(client, channel, question, &mut out);
            }

            let before = alloc::calls();
            let outcome = responder.round().answer_from(client, channel, question, &mut out);
            let made = alloc::calls() - before;
            assert!(!matches!(outcome, Outcome::Detour(_)), "{question:?}");
            assert_eq!(made, 0, "{}", question.escape_ascii());
        }
    }
}

#[test]
fn answering_does_not_allocate_right_after_a_large_service_changed() {
    let world = World::new(Config::default());
    let lines = |range: std::ops::Range<u32>| {
        let line = |n: u32| {
            let node = n % 500;
            format!("large l{n} m{node}:{n} tags=v{} | one o{n} m0:{n} tags=all", n % 3)
        };
        range.map(line).collect::<Vec<_>>().join("\n")
    };
    let nodes = (0..500).map(|n| format!("node m{n} 10.1.{}.{}", n / 250, n % 250));
    world.lines_at_once(&nodes.collect::<Vec<_>>().join("\n"));
    world.lines_at_once(&lines(0..5_000));
    let mut responder = world.responder();
    let mut out = vec![0; 65_535];
    for name in ["large.service.consul", "one.service.consul"] {
        let question = packet(&json!({"name": name, "type": "A"}));
        responder.answer_now(None, Channel::Udp, &question, &mut out);
    }

    for (nth, change) in [
        "gone m7 l7",
        "node m8 10.9.9.9",
        "large new m9:1",
        "one new m0:1",
        "gone m10",
        "node m0 10.8.8.8",
    ]
    .into_iter()
    .enumerate()
    {
        world.lines(change);
        for name in [
            "laRge.service.consul",
            "V1.Large.SERVICE.consul",
            "One.service.consul",
            "nope.Service.consul",
        ] {
            for qtype in ["A", "SRV", "ANY", "AAAA"] {
                for options in [json!({}), json!({"bufsize": 1232}), json!({"bufsize": 65_000})] {
                    let question =
                        packet(&json!({"name": name, "type": qtype, "options": options}));
                    let before = alloc::calls();
                    let outcome = responder.round().answer(Channel::Udp, &question, &mut out);
                    assert_eq!(alloc::calls(), before, "{change}: {name} {qtype} {options}");
                    let Outcome::Reply(reply) = outcome else { panic!("{name}: {outcome:?}") };
                    let is_full = !name.starts_with("nope") && qtype != "AAAA";
                    assert_eq!(u16::from_be_bytes([out[6], out[7]]) > 0, is_full, "{nth} {name}");
                    assert!(reply.length > 0);
                }
            }
        }
    }
}

/// Memory per instance that a table needs once `web` was queried, in bytes, with one node per instance.
fn bytes_of_an_instance(instances: u32, line: impl Fn(u32) -> String) -> isize {
    let world = World::new(Config::default());
    for number in 0..instances {
        world.lines(&line(number));
    }
    let view = world.catalog.view();
    let table = dns::table(&world.config);
    let mut responder = Responder::new(&world.config, &table).expect("a domain");
    let question = packet(&json!({"name": "web.service.consul", "type": "A"}));
    let mut out = vec![0; 512];

    let before = alloc::live();
    table.publish(&view, &Touched::everything());
    let unqueried = alloc::live() - before;
    assert!(unqueried < 8 << 10, "{unqueried} bytes before any query");

    responder.answer_now(None, Channel::Udp, &question, &mut out);
    (alloc::live() - before) / instances as isize
}

#[test]
#[ignore = "full tier: slow"]
fn an_instance_and_its_address_need_few_bytes() {
    let address =
        |number: u32| format!("10.{}.{}.{}", number >> 16, number >> 8 & 255, number & 255);
    let row = |number: u32| format!("node n{number} {} | web w n{number}:80", address(number));
    let plain = bytes_of_an_instance(2_000, row);
    let own = bytes_of_an_instance(2_000, |number| {
        format!("{} address={}", row(number), address(number | 1 << 20))
    });
    println!("{plain} bytes an instance, {} more with an address of its own", own - plain);
    assert!(plain < 800 && own - plain < 250, "{plain} {own}");
}

#[test]
fn the_services_on_a_node_share_its_records() {
    let world = World::new(Config::default());
    let meta: Vec<_> =
        (0..40).map(|number| format!("meta=key{number}:{}", "v".repeat(200))).collect();
    world.lines(&format!("node n1 10.0.0.1 {}", meta.join(" ")));
    (0..20).for_each(|number| world.lines(&format!("s{number} s{number} n1:80")));

    let mut responder = world.responder();
    let mut out = vec![0; 512];
    let mut bytes_of = |number: u32| {
        let question = query(&format!("s{number}.service.consul"), "A");
        let before = alloc::live();
        responder.answer_now(None, Channel::Udp, &question, &mut out);
        alloc::live() - before
    };

    assert!(bytes_of(0) > 8_000, "the first service has the node's TXT records");
    let of_others: isize = (1..20).map(bytes_of).sum();
    assert!(of_others / 19 < 4_000, "{of_others} bytes for 19 services");
}
