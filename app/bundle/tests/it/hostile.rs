//! Malformed and random packets get no malformed response, and no response is larger than the client accepts.

use dns::{Channel, Config, Outcome, Why};
use domain::base::Message;
use harness::dns::world::World;
use proptest::prelude::*;
use serde_json::json;
use testkit::dns::{packet, query, read};

fn world() -> World {
    let schemes = vec![crate::names::mesos("true")];
    let world = World::new(Config { enable_truncate: true, schemes, ..Config::default() });
    world.lines("node n1 10.0.0.1 meta=rack:r1 | consul consul n1:8300");
    for number in 0..80 {
        world.lines(&format!(
            "node m{number} 10.1.0.{number} meta=rack:r{number}
             task web.{number} 10.2.0.{number} host_ports=80-81
             web w{number} m{number}:80 tags=v{} address={}",
            number % 3,
            ["10.9.0.1", "fd00::9", "ext.service.consul", "www.example.test"][number % 4],
        ));
    }
    world.lines("ext e n1:1 address=loop.service.consul | loop l n1:2 address=ext.service.consul");
    world
}

fn names() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec![
        "web.service.consul",
        "v1.web.service.consul",
        "_web._tcp.service.consul",
        "ext.service.consul",
        "loop.service.consul",
        "n1.node.consul",
        "7f000001.addr.consul",
        "1.0.0.10.in-addr.arpa",
        "nope.service.consul",
        "web.marathon.mesos",
        "web.*.marathon.mesos",
        "_web._tcp.marathon.mesos",
        "_tcp.marathon.mesos",
        "ns1.mesos",
        "mesos",
        "example.test",
    ])
}

fn types() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec!["A", "AAAA", "SRV", "ANY", "TXT", "SOA", "NS", "CNAME", "MX", "PTR"])
}

proptest! {
    #[test]
    fn no_packet_causes_a_panic_or_a_malformed_response(
        packets in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..100), 1..20),
        damage in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..40),
    ) {
        thread_local!(static WORLD: World = world());
        WORLD.with(|world| {
            let mut responder = world.responder();
            let mut out = vec![0; 4096];
            let sound = query("v1.web.service.consul", "SRV");
            let damaged = damage.into_iter().map(|(at, byte)| {
                let mut packet = sound.clone();
                let at = at.index(packet.len());
                packet[at] = byte;
                packet
            });
            for packet in packets.into_iter().chain(damaged) {
                if let Outcome::Reply(reply) = responder.answer_now(None, Channel::Udp, &packet, &mut out) {
                    let message = Message::from_octets(&out[..reply.length]).expect("a message");
                    assert!(message.iter().all(|record| record.is_ok()));
                }
            }
        });
    }

    #[test]
    fn a_response_fits_the_size_that_the_client_accepts(
        queries in proptest::collection::vec(
            (names(), types(), proptest::option::of(0u16..5000), any::<bool>()),
            1..30,
        ),
    ) {
        thread_local!(static WORLD: World = world());
        WORLD.with(|world| {
            let mut responder = world.responder();
            let mut out = vec![0; 65_535];
            for (name, qtype, bufsize, tcp) in queries {
                let mut query = json!({"name": name, "type": qtype});
                if let Some(size) = bufsize {
                    query["options"] = json!({"bufsize": size, "ecs": "10.1.2.0/24"});
                }
                let channel = if tcp { Channel::Tcp } else { Channel::Udp };
                let Outcome::Reply(reply) = responder.answer_now(None, channel, &packet(&query), &mut out) else {
                    panic!("{query} is not answered");
                };
                let limit = if tcp { 65_523 } else { usize::from(bufsize.unwrap_or(0)).max(512) };
                assert!(reply.length <= limit, "{query}: {} bytes", reply.length);
                let answer = read(&out[..reply.length]);
                if answer["rcode"] != "REFUSED" {
                    assert_eq!(answer["edns"].is_null(), bufsize.is_none(), "{query}");
                    let options = answer["edns"]["options"].as_array();
                    let has_reason = options
                        .is_some_and(|options| options.iter().any(|option| option["code"] == 15));
                    let needs_reason = reply.truncated || answer["answer"] == json!([]);
                    assert!(!needs_reason || bufsize.is_none() || has_reason, "{query}: {answer}");
                    assert_eq!(reply.why != Why::Complete && bufsize.is_some(), has_reason, "{query}");
                }
            }
        });
    }
}

#[test]
fn an_unknown_version_of_edns_is_badvers() {
    let world = world();
    let mut responder = world.responder();
    let query = json!({"name": "web.service.consul", "type": "A", "options": {"bufsize": 1232}});
    let mut message = packet(&query);
    let version = message.len() - 5;
    message[version] = 1;
    let mut out = vec![0; 4096];
    let Outcome::Reply(reply) = responder.answer_now(None, Channel::Udp, &message, &mut out) else {
        panic!("no answer");
    };
    let answer = read(&out[..reply.length]);
    assert_eq!((&answer["rcode"], &answer["edns"]["rcode_high"]), (&json!("NOERROR"), &json!(1)));
    assert_eq!(answer["answer"], json!([]));
}

#[test]
fn without_compression_no_response_has_a_pointer() {
    let config = Config { disable_compression: true, ..Config::default() };
    let world = World::new(config);
    world.lines("node n1 10.0.0.1 meta=a:b | web w n1:80 | web v n1:81 address=10.0.0.9");
    world.lines("consul consul n1:8300 | via a n1:82 address=n1.node.consul");
    let mut responder = world.responder();
    for (name, qtype) in [
        ("web.service.consul", "A"),
        ("web.service.consul", "SRV"),
        ("via.service.consul", "A"),
        ("via.service.consul", "SRV"),
        ("n1.node.consul", "TXT"),
        ("1.0.0.10.in-addr.arpa", "PTR"),
        ("consul", "NS"),
    ] {
        let mut out = vec![0; 4096];
        let message = packet(&json!({"name": name, "type": qtype, "options": {"bufsize": 4096}}));
        let Outcome::Reply(reply) = responder.answer_now(None, Channel::Udp, &message, &mut out)
        else {
            panic!("no answer");
        };
        // Nothing else in these responses has bytes of this value.
        assert!(out[12..reply.length].iter().all(|byte| *byte < 0xC0), "{name} {qtype}");
    }
}
