//! Naming schemes for zones other than Consul's. `tests/golden/schemes.txt` has dialogues with them.

use dns::{Channel, Config, Live};
use doubles::rig::put_key;
use harness::dns::schemes::*;
use harness::dns::server::{framed, serve, take};
use harness::dns::world::{World, hot_response, name_question};
use rutter_core::Names;
use serde_json::json;
use std::io::Write;
use std::sync::Arc;
use testkit::dns::query;

#[test]
fn another_zone_is_served_over_udp_and_tcp_as_the_catalog_changes() {
    let world = World::new(Config { schemes: vec![ids()], ..Config::default() });
    let running = serve(world);
    let mut stream = running.connect();
    let question = query("_http._tcp.web-1.ids", "SRV");
    let mut both = || {
        let over_udp = running.udp(&question).expect("an answer");
        stream.write_all(&framed(&question)).expect("sent");
        assert_eq!(take(&mut stream).as_ref(), Some(&over_udp));
        (over_udp["rcode"].clone(), over_udp["answer"][0]["rdata"].clone())
    };
    assert_eq!(both().0, "NXDOMAIN");
    running.world.lines("node n1 10.0.0.1 | web web-1 n1:80 ports=http:80");
    assert_eq!(both().1, "2 7 80 web-1.ids.");
    running.world.lines("web web-1 n1:81 ports=http:81");
    assert_eq!(both().1, "2 7 81 web-1.ids.");
    running.world.lines("gone n1 web-1");
    assert_eq!(both().0, "NXDOMAIN");
}

#[test]
fn a_scheme_can_have_rows_from_other_tables() {
    let world = World::new(Config { schemes: vec![Arc::new(Spaces)], ..Config::default() });
    world.lines("node n1 10.0.0.1 | space vip n1:1 | web w n1:80 tags=vip");
    let mut responder = world.responder();
    let mut address_of = |name: &str| {
        hot_response(&mut responder, Channel::Udp, &query(name, "A"))["answer"][0]["rdata"].clone()
    };
    assert_eq!([address_of("redis.vip"), address_of("web.vip")], [json!(null), json!("10.0.0.1")]);
    for address in ["11.0.0.1", "11.0.0.2"] {
        world.write(vec![put_key("redis.vip", address)]);
        assert_eq!([address_of("redis.vip"), address_of("web.vip")], [address, "10.0.0.1"]);
    }
}

#[test]
fn a_response_in_another_zone_is_explained_by_its_instances() {
    let schemes = vec![ids(), Arc::new(Spaces)];
    let world = World::new(Config { schemes, ..Config::default() });
    let live = Live::over(&world.config, &world.table).expect("a domain");
    let check = |name: &str, qtype: &str, code: &str, expected: &[(&str, &str)]| {
        let qtype = testkit::dns::qtype(qtype);
        let question = name_question(name, qtype);
        let view = world.catalog.access().reader.view();
        let explained = live.explain(&view, &question).expect("a name");
        let instances = explained.instances.iter().map(|(_, id, causes)| {
            let cause = causes.first.first().map_or("", |cause| cause.name());
            (id.as_str(), cause)
        });
        let instances: Vec<_> = instances.collect();
        assert_eq!((explained.code, &*instances), (code, expected), "{name}");
    };
    world.lines("node n1 10.0.0.1 | space vip n1:1 | web w1 n1:80 tags=vip critical");
    world.lines("web w2 n1:81 tags=vip | other w3 n1:82 tags=vip");
    check("w1.ids", "A", "NXDOMAIN", &[("w1", "check")]);
    check("w2.ids", "A", "NOERROR", &[("w2", "")]);
    check("w2.ids", "AAAA", "NOERROR", &[("w2", "address")]);
    check("nope.ids", "A", "NXDOMAIN", &[]);
    check("web.vip", "A", "NOERROR", &[("w1", "check"), ("w2", "")]);
    // If no instance is healthy, all are returned.
    world.lines("web w2 n1:81 tags=vip critical");
    check("web.vip", "A", "NOERROR", &[("w1", ""), ("w2", "")]);
}
