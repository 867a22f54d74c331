//! Rows are encoded at their first query, and stay until something makes them wrong.

use crate::changes::{line, twelve_nodes, write};
use catalog::Command;
use catalog::query::{self, Caller};
use dns::{Channel, Config, Live, Outcome};
use harness::dns::server::{framed, serve, take};
use harness::dns::world::World;
use model::{PreparedQuery, QueryId, ServiceQuery, Tenant};
use proptest::prelude::*;
use rutter_core::CatalogReader;
use std::collections::BTreeSet;
use std::io::Write;
use std::time::Duration;
use testkit::dns::query;

const WEB: &str = "web.service.consul";
const NODE: &str = "n1.node.consul";
const ADDRESS: &str = "1.0.0.10.in-addr.arpa";

fn world_with_web() -> World {
    let world = World::new(Config::default());
    world.lines("node n1 10.0.0.1 | web w n1:80 | db d n1:5432");
    world
}

/// Whether the hot path answers a name.
fn is_encoded(world: &World, name: &str) -> bool {
    let mut responder = world.responder();
    let outcome = responder.round().answer(Channel::Udp, &query(name, "A"), &mut [0; 512]);
    matches!(outcome, Outcome::Reply(_))
}

fn ask(world: &World, name: &str) {
    let mut responder = world.responder();
    let outcome = responder.answer_now(None, Channel::Udp, &query(name, "A"), &mut [0; 512]);
    assert!(matches!(outcome, Outcome::Reply(_)), "{name}: {outcome:?}");
}

#[test]
fn a_query_encodes_only_its_own_rows_and_a_change_keeps_them() {
    let world = world_with_web();
    for name in [WEB, NODE, ADDRESS] {
        assert!(!is_encoded(&world, name), "{name} before its query");
        ask(&world, name);
        assert!(is_encoded(&world, name), "{name} after its query");
    }
    assert!(!is_encoded(&world, "db.service.consul"));

    world.lines("web w2 n1:81 critical");
    assert!(is_encoded(&world, WEB));
}

/// Otherwise a client could fill the memory with invented names.
#[test]
fn names_that_do_not_exist_need_no_rows() {
    let world = world_with_web();
    assert!(is_encoded(&world, "invented.service.consul"));
    assert!(is_encoded(&world, "9.9.9.10.in-addr.arpa"));

    // All nodes are needed once, to find the names that have others below them.
    ask(&world, "invented.node.consul");
    assert!(is_encoded(&world, "another.node.consul"));

    ask(&world, WEB);
    world.lines("gone n1 w");
    world.lines("web w n1:80");
    assert!(!is_encoded(&world, WEB), "the row of a service ends with its last instance");
}

#[test]
fn new_settings_drop_only_the_rows_that_they_affect() {
    let plain = Config::default;
    let service_ttl = [("web".to_owned(), Duration::from_secs(5))].into();

    for (what, config, kept) in [
        ("nothing", plain(), &[WEB, NODE, ADDRESS][..]),
        ("a limit", Config { udp_answer_limit: 1, ..plain() }, &[WEB, NODE, ADDRESS]),
        ("a TTL", Config { service_ttl, ..plain() }, &[NODE, ADDRESS]),
        ("only_passing", Config { only_passing: true, ..plain() }, &[]),
    ] {
        let world = world_with_web();
        let names = [WEB, NODE, ADDRESS];
        names.iter().for_each(|name| ask(&world, name));

        let live = Live::over(&world.config, &world.table).expect("a domain");
        live.reconfigure(&config).expect("a domain");

        let found: Vec<_> = names.into_iter().filter(|name| is_encoded(&world, name)).collect();
        assert_eq!(found, kept, "after a change of {what}");
    }
}

/// The queries `q0` to `q2`, each with other conditions.
fn create_queries(world: &World) {
    let tags = |tags: &[&str]| Some(tags.iter().map(|tag| (*tag).into()).collect());
    let conditions = [
        ServiceQuery { service: "s0".into(), only_passing: true, ..ServiceQuery::default() },
        ServiceQuery {
            service: "s0".into(),
            tags: tags(&["all", "!t1"]),
            ..ServiceQuery::default()
        },
        ServiceQuery { service: "S1".into(), tags: tags(&["t2"]), ..ServiceQuery::default() },
    ];

    for (number, service) in (0..).zip(conditions) {
        let id = QueryId::from_u128(number + 1);
        let name = format!("q{number}").as_str().into();
        let query = PreparedQuery { id, name, service, ..PreparedQuery::default() };
        world.write(vec![Command::CreateQuery(Box::new(query))]);
    }
}

/// The ports of the instances that an execution of a query serves.
fn executed_ports(world: &World, name: &str) -> BTreeSet<String> {
    let view = world.catalog.view();
    let query = query::resolve(&view, Tenant::DEFAULT, name).expect("held").expect("a query");
    let token = &world.config.token;
    let caller = Caller {
        token,
        agent: "",
        address: None,
        near: "",
        connect: false,
        limit: usize::MAX,
        random: 0,
    };

    let served = query.execute(&caller).expect("held").served;
    served.iter().map(|(offer, _)| offer.instance.port.to_string()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn the_kept_rows_of_a_prepared_query_equal_an_execution(
        lines in proptest::collection::vec(line(), 1..150),
    ) {
        let world = twelve_nodes(Config::default());
        create_queries(&world);
        let running = serve(world);
        let mut stream = running.connect();

        for lines in lines.chunks(3) {
            write(&running.world, lines);

            for name in ["q0", "q1", "q2"] {
                stream.write_all(&framed(&query(&format!("{name}.query.consul"), "SRV"))).expect("sent");
                let response = take(&mut stream).expect("a response");

                let records = response["answer"].as_array().expect("a list").iter();
                let port = |data: &str| data.split(' ').nth(2).map(str::to_owned);
                let ports: BTreeSet<_> = records.filter_map(|record| port(record["rdata"].as_str()?)).collect();
                prop_assert_eq!(ports, executed_ports(&running.world, name), "{}", name);
            }
        }
    }
}

#[test]
fn an_address_has_the_name_of_a_service_once_and_as_long_as_an_instance_has_it() {
    let world = world_with_web();
    let mut responder = world.responder();
    let mut out = [0; 512];

    for (lines, expected) in [
        ("web a n1:1 address=10.9.0.1 | web b n1:2 address=10.9.0.1", 1),
        ("db c n1:3 address=10.9.0.1", 2),
        ("gone n1 a", 2),
        ("web b n1:2 address=10.9.0.2", 1),
        ("gone n1 c", 0),
    ] {
        world.lines(lines);
        responder.answer_now(None, Channel::Udp, &query("1.0.9.10.in-addr.arpa", "PTR"), &mut out);
        assert_eq!(u16::from_be_bytes([out[6], out[7]]), expected, "{lines}");
    }
}
