//! Tests with real sockets: a shared port, a port in use, shutdown, and the slow path.

use catalog::Interest;
use dns::{Answers, Config, Count, DetourReason, Limits, Path, Transport};
use doubles::FakeCatalog;
use harness::dns::server::*;
use harness::dns::world::World;
use rutter_core::{
    BoxFuture, CatalogReader, Consistency, Leadership, Projection, ReadError, Subscription,
};
use serde_json::json;
use std::io::Write;
use std::net::UdpSocket;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use testkit::dns::{packet, query};

#[test]
fn udp_and_tcp_share_a_port_and_a_write_is_visible_at_once() {
    let running = serve(small_world(Config::default()));
    let question = query("web.service.consul", "A");
    let over_udp = running.udp(&question).expect("an answer");
    assert_eq!(over_udp["answer"][0]["rdata"], "10.0.0.1");
    let mut stream = running.connect();
    stream.write_all(&framed(&question)).expect("sent");
    assert_eq!(take(&mut stream), Some(over_udp));
    for number in 2..200 {
        running.world.lines(&format!("node m{number} 10.1.0.{number} | s{number} s m{number}:1"));
        let answer =
            running.udp(&query(&format!("s{number}.service.consul"), "A")).expect("an answer");
        assert_eq!(answer["answer"][0]["rdata"], format!("10.1.0.{number}"));
    }
    let counts = running.server().counters();
    assert_eq!(counts.answered(Transport::Tcp, Path::Hot), 1);
    let qtype = "A";
    let rcode = "NOERROR";

    // The first query of each service has its rows encoded.
    let over_udp =
        Answers { qtype, rcode, transport: Transport::Udp, path: Path::Slow, count: 199 };
    assert!(counts.answers.contains(&over_udp), "{counts:?}");
}

#[test]
fn a_second_server_on_the_same_port_fails_and_the_first_keeps_running() {
    let running = serve(small_world(Config::default()));
    let address = running.address.to_string();
    let error = start(&running.runtime, &address, &running.world, own(&running.world));
    let error = error.expect_err("taken");
    let source = std::error::Error::source(&error).expect("a reason").to_string();
    assert_eq!(source, format!("TCP address {address} is already in use by another process"));
    assert!(running.udp(&query("web.service.consul", "A")).is_some());
}

#[test]
fn shutting_down_is_prompt_and_frees_the_port() {
    let mut running = serve(small_world(Config::default()));
    let mut stream = running.connect();
    stream.write_all(&framed(&query("web.service.consul", "A"))).expect("sent");
    assert!(take(&mut stream).is_some());
    let begun = Instant::now();
    running.server.take().expect("running").shutdown();
    // Otherwise the idle connection would delay the shutdown by ten seconds.
    assert!(begun.elapsed() < LIMIT, "{:?}", begun.elapsed());
    assert_eq!(take(&mut stream), None, "the connection is closed");
    let begun = Instant::now();
    let address = running.address.to_string();
    while start(&running.runtime, &address, &running.world, own(&running.world)).is_err() {
        assert!(begun.elapsed() < LIMIT, "the port is not free again");
        std::thread::yield_now();
    }
}

#[test]
fn queries_over_tcp_can_be_pipelined() {
    let running = serve(small_world(Config::default()));
    let mut stream = running.connect();
    let names = ["web.service.consul", "n1.node.consul", "nope.service.consul"];
    let mut sent = Vec::new();
    for round in 0..30 {
        sent.extend(framed(&query(names[round % 3], "A")));
    }
    // A response among the queries is ignored.
    let mut odd = query("web.service.consul", "A");
    odd[2] |= 0x80;
    sent.splice(0..0, framed(&odd));
    stream.write_all(&sent).expect("sent");
    for round in 0..30 {
        let answer = take(&mut stream).expect("an answer");
        assert_eq!(answer["question"][0][0], format!("{}.", names[round % 3]));
    }
}

#[test]
fn a_response_over_tcp_does_not_wait_for_the_next_query() {
    let limits = Limits { tcp_idle: Duration::from_secs(60), ..Limits::default() };
    let running = serve(small_world(Config { limits, ..Config::default() }));
    let question = framed(&query("web.service.consul", "A"));
    let mut odd = question.clone();
    odd[4] |= 0x80;
    for after in [&question[..1], &question[..20], &odd] {
        let mut stream = running.connect();
        stream.write_all(&[&question, after].concat()).expect("sent");
        assert!(take(&mut stream).is_some(), "nothing came before {} bytes", after.len());
    }
}

#[test]
fn names_that_are_not_ascii_are_found_in_any_case() {
    let world = World::new(Config::default());
    world.lines(
        "node É1 10.0.0.1 | WÉB w É1:80 tags=Ätag
         node n2 10.0.0.2 | \u{212a} k n2:80 address=10.0.0.9 | plain p n2:80 address=wéb.service.consul",
    );
    let running = serve(world);
    let data = |name: &str, qtype: &str| {
        let answer = running.udp(&query(name, qtype)).expect("an answer");
        answer["answer"][0]["rdata"].as_str().map(str::to_owned)
    };
    for name in ["wéb", "WÉB", "WéB", "ätag.WÉB", "Ätag.wéb", "ÄTAG.wéb"] {
        let name = format!("{name}.service.consul");
        assert_eq!(data(&name, "A").as_deref(), Some("10.0.0.1"), "{name}");
        assert!(data(&name, "SRV").is_some(), "{name}");
    }
    for name in ["É1.node.dc1.consul", "é1.node.consul"] {
        assert_eq!(data(name, "A").as_deref(), Some("10.0.0.1"), "{name}");
    }
    // The Kelvin sign is folded to the ASCII letter k.
    for name in ["\u{212a}.service.consul", "k.service.consul"] {
        assert_eq!(data(name, "A").as_deref(), Some("10.0.0.9"), "{name}");
    }
    assert!(data("9.0.0.10.in-addr.arpa", "PTR").is_some());
    let alias = running.udp(&query("plain.service.consul", "A")).expect("an answer");
    assert_eq!(alias["answer"][1]["rdata"], "10.0.0.1", "{alias}");
    let mut broken = query("xyz.service.consul", "A");
    broken[13] = 0xFF;
    assert_eq!(running.udp(&broken).expect("an answer")["rcode"], "NXDOMAIN");
}

#[test]
fn tcp_connections_are_bounded_in_number_time_and_size() {
    let limits =
        Limits { tcp_connections: 2, tcp_idle: Duration::from_secs(2), ..Limits::default() };
    let running = serve(small_world(Config { limits, ..Config::default() }));
    let mut silent = [running.connect(), running.connect()];
    silent[0].write_all(&framed(&query("web.service.consul", "A"))).expect("sent");
    assert!(take(&mut silent[0]).is_some());
    assert_eq!(take(&mut running.connect()), None, "the third is closed at once");
    running.until("one refused", |server| server.counters().of(Count::ConnectionsRefused) == 1);
    for stream in &mut silent {
        assert_eq!(take(stream), None, "closed after its idle time");
    }
    running.until("two dropped", |server| server.counters().of(Count::ConnectionsDropped) == 2);
    let mut large = running.connect();
    large.write_all(&[0xFF, 0xFF, 0]).expect("sent");
    assert_eq!(take(&mut large), None);
}

#[test]
fn one_client_cannot_use_all_tcp_connections() {
    let limits = Limits { tcp_connections_per_client: 2, ..Limits::default() };
    let running = serve(small_world(Config { limits, ..Config::default() }));
    let question = framed(&query("web.service.consul", "A"));
    let mut silent = vec![running.connect(), running.connect()];
    assert_eq!(take(&mut running.connect()), None, "the third is closed at once");
    let mut other = running.connect_from("127.0.0.2:0");
    other.write_all(&question).expect("sent");
    assert!(take(&mut other).is_some(), "another client is answered");
    silent.pop();
    let begun = Instant::now();
    loop {
        let mut again = running.connect();
        // Writing may fail already, if the server closes the connection at once.
        if again.write_all(&question).is_ok() && take(&mut again).is_some() {
            break;
        }
        assert!(begun.elapsed() < LIMIT, "a released connection slot is not reused");
    }
}

#[test]
fn unusual_messages_are_answered_on_the_slow_path() {
    let running = serve(small_world(Config::default()));
    let plain = running.udp(&query("web.service.consul", "A")).expect("an answer");
    // Trailing bytes.
    let mut trailing = query("web.service.consul", "A");
    trailing.extend_from_slice(b"xyz");
    assert_eq!(running.udp(&trailing), Some(plain.clone()));
    // An additional record that is not an OPT.
    let mut extra = query("web.service.consul", "A");
    extra[11] = 1;
    extra.extend_from_slice(b"\0\0\x10\0\x01\0\0\0\0\0\x02\x01x");
    assert_eq!(running.udp(&extra), Some(plain));
    // Compression pointers to themselves, and into the header.
    for pointer in [12, 0] {
        let mut looping = query("web.service.consul", "A");
        looping.truncate(12);
        looping.extend_from_slice(&[0xC0, pointer, 0, 1, 0, 1]);
        let answer = running.udp(&looping).expect("an answer");
        assert_eq!((&answer["rcode"], &answer["question"]), (&json!("FORMERR"), &json!([])));
    }
    // A truncated record.
    let mut cut = query("web.service.consul", "A");
    cut[7] = 1;
    cut.extend_from_slice(b"\0\0\x10\0\x01\0\0");
    assert_eq!(running.udp(&cut).expect("an answer")["rcode"], "FORMERR");
    let counts = running.server().counters();
    let detoured = |why| counts.detoured(why, Transport::Udp);
    assert_eq!((detoured(DetourReason::Extras), detoured(DetourReason::Compressed)), (3, 2));
    // These, and the first query, which had the rows of its service encoded.
    assert_eq!(counts.answered(Transport::Udp, Path::Slow), 6);
    // The same over TCP.
    let mut stream = running.connect();
    stream.write_all(&framed(&trailing)).expect("sent");
    assert_eq!(take(&mut stream).expect("an answer")["answer"][0]["rdata"], "10.0.0.1");
}

#[test]
fn the_rows_of_a_prepared_query_are_obtained_if_they_are_not_held() {
    let catalog = FakeCatalog::new(catalog::Acl::Off);
    let config = Config::default();
    let world = World { table: dns::table(&config), catalog, config };
    world.lines("node n1 10.0.0.1 | node n2 127.0.0.1 | web a n1:80 | web b n2:80");
    let service =
        model::ServiceQuery { service: "web".into(), near: "_ip".into(), ..Default::default() };
    let stored = model::PreparedQuery { name: "find".into(), service, ..Default::default() };
    world.write(vec![catalog::Command::CreateQuery(Box::new(stored))]);
    world.catalog.hold_nothing();
    world.table.publish(&world.catalog.view(), &catalog::Touched::everything());
    let running = serve(world);
    let answer = running.udp(&query("find.query.consul", "A")).expect("an answer");
    assert_eq!([0, 1].map(|at| &answer["answer"][at]["rdata"]), ["127.0.0.1", "10.0.0.1"]);
    // The queries, the service, the nodes and the coordinates.
    assert_eq!(running.world.catalog.held_on_demand(), 4);
    assert_eq!(running.server().counters().detoured(DetourReason::Query, Transport::Udp), 1);
}

#[test]
fn rows_that_are_not_held_are_obtained_and_returned() {
    let catalog = FakeCatalog::new(catalog::Acl::Off);
    let config = Config::default();
    // The table follows the view of an agent that holds no rows.
    let world = World { table: dns::table(&config), catalog, config };
    world.lines("node n1 10.0.0.1 | web w n1:80 tags=v1 | down d n1:1 critical");
    world.catalog.hold_nothing();
    world.table.publish(&world.catalog.view(), &catalog::Touched::everything());
    let running = serve(world);
    for (name, rcode, held) in [
        ("v1.web.service.consul", "NOERROR", 1),
        ("web.service.consul", "NOERROR", 1),
        ("n1.node.consul", "NOERROR", 2),
        ("down.service.consul", "NXDOMAIN", 3),
        ("nope.service.consul", "NXDOMAIN", 4),
        ("nope.node.consul", "NXDOMAIN", 6),
        ("web.service.dc9.consul", "NXDOMAIN", 6),
        ("7f000001.addr.consul", "NOERROR", 6),
    ] {
        let answer = running.udp(&query(name, "A")).expect("an answer");
        assert_eq!(answer["rcode"], rcode, "{name}");
        assert_eq!(running.world.catalog.held_on_demand(), held, "{name}");
    }

    // Once the table has the view with the rows, it keeps them and the hot path answers.
    running.world.table.publish(&running.world.catalog.view(), &catalog::Touched::everything());
    running.udp(&query("web.service.consul", "A")).expect("an answer");
    let before = running.server().counters().detoured(DetourReason::NotCached, Transport::Udp);
    let node = model::Node { name: "n1".into(), address: "10.0.0.9".into(), ..Default::default() };
    let entry = catalog::Entry {
        time: model::Timestamp(0),
        author: model::Author::default(),
        owner: model::Owner::http(),
        claim: Default::default(),
        tenant: model::Tenant::DEFAULT,
        request: None,
        first_tried: None,
        fence: None,
        commands: vec![catalog::Command::PutNode(node)],
    };
    let held = running.world.catalog.view();
    let applied = catalog::apply(&held, [(model::Index(held.index().0 + 1), entry)]);
    running.world.table.publish(&Arc::new(applied.view), &applied.touched);
    let answer = running.udp(&query("web.service.consul", "SRV")).expect("an answer");
    assert_eq!(answer["additional"][0]["rdata"], "10.0.0.9");
    assert_eq!(
        running.server().counters().detoured(DetourReason::NotCached, Transport::Udp),
        before
    );
}

/// The reader of a node that is cut off: it obtains neither rows nor the leader's confirmation.
struct Stuck {
    catalog: Arc<FakeCatalog>,
    is_complete: AtomicBool,
    /// Whether it finishes applying the catalog while a query waits for the leader.
    completes_meanwhile: bool,
}

impl Stuck {
    fn of(world: &World) -> Stuck {
        let catalog = Arc::clone(&world.catalog);
        Stuck { catalog, is_complete: true.into(), completes_meanwhile: false }
    }
}

impl CatalogReader for Stuck {
    fn view(&self) -> Arc<catalog::View> {
        self.catalog.view()
    }

    fn is_complete(&self) -> bool {
        self.is_complete.load(Relaxed)
    }

    fn current(&self, _: Consistency) -> BoxFuture<'_, Result<Arc<catalog::View>, ReadError>> {
        if self.completes_meanwhile {
            self.is_complete.store(true, Relaxed);
        }
        Box::pin(std::future::pending())
    }

    fn subscribe(&self, watches: &[catalog::Watch]) -> Subscription {
        self.catalog.subscribe(watches)
    }

    fn consumers(&self) -> &rutter_core::Consumers {
        self.catalog.consumers()
    }

    fn hold(
        &self,
        _: Interest,
        _: Duration,
    ) -> BoxFuture<'_, Result<Arc<catalog::View>, ReadError>> {
        Box::pin(std::future::pending())
    }

    fn leadership(&self) -> Leadership {
        self.catalog.leadership()
    }

    fn log_position(&self) -> rutter_core::LogPosition {
        self.catalog.log_position()
    }
}

#[test]
fn a_new_server_that_is_cut_off_answers_as_soon_as_it_has_the_catalog() {
    for (completes_before, completes_meanwhile, rcode) in
        [(true, false, "NOERROR"), (false, true, "NOERROR"), (false, false, "SERVFAIL")]
    {
        let limits = Limits { hold: Duration::from_millis(300), ..Limits::default() };
        let world = small_world(Config { limits, ..Config::default() });
        let new = Stuck { is_complete: false.into(), completes_meanwhile, ..Stuck::of(&world) };
        let reader = Arc::new(new);
        let running = serve_reading(world, Arc::<Stuck>::clone(&reader));

        reader.is_complete.store(completes_before, Relaxed);
        let answer = running.udp(&query("web.service.consul", "A")).expect("an answer");

        assert_eq!(answer["rcode"], rcode, "{completes_before}, {completes_meanwhile}");
    }
}

#[test]
fn an_address_that_cannot_be_looked_up_in_the_catalog_is_not_denied() {
    use harness::dns::recursor::{self, Upstream, respond};

    const NXDOMAIN: u8 = 3;
    let upstream = Upstream::new(|query, _| vec![respond(query, NXDOMAIN, &[])]);
    let limits = Limits { hold: Duration::from_millis(50), ..Limits::default() };
    let config = Config { limits, ..recursor::config(&[&upstream]) };

    let catalog = FakeCatalog::new(catalog::Acl::Off);
    let world = World { table: dns::table(&config), catalog, config };
    world.catalog.hold_nothing();
    let stuck = Arc::new(Stuck::of(&world));
    let running = serve_reading(world, stuck);

    let answer = running.udp(&query("1.0.0.10.in-addr.arpa", "PTR")).expect("an answer");

    assert_eq!(answer["rcode"], "SERVFAIL");
    assert_eq!(upstream.names(), ["1.0.0.10.in-addr.arpa."]);
}

#[test]
fn a_query_that_takes_too_long_fails_and_the_slow_path_is_bounded() {
    let catalog = FakeCatalog::new(catalog::Acl::Off);
    let limits =
        Limits { hold: Duration::from_millis(300), slow_questions: 4, ..Limits::default() };
    let config = Config { limits, threads: 1, ..Config::default() };
    let world = World { table: dns::table(&config), catalog, config };
    world.catalog.hold_nothing();
    let stuck = Arc::new(Stuck::of(&world));
    let running = serve_reading(world, stuck);
    let begun = Instant::now();
    let answer = running.udp(&packet(
        &json!({"name": "web.service.consul", "type": "A", "options": {"bufsize": 1232}}),
    ));
    let answer = answer.expect("an answer");
    assert_eq!((&answer["rcode"], &answer["edns"]["udp"]), (&json!("SERVFAIL"), &json!(1232)));
    assert!(begun.elapsed() >= Duration::from_millis(300));
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a port");
    for _ in 0..30 {
        socket.send_to(&query("web.service.consul", "A"), running.address).expect("sent");
    }
    running.until("most are shed", |server| server.counters().of(Count::Shed) >= 20);
    assert!(running.udp(&query("7f000001.addr.consul", "A")).is_some(), "the hot path goes on");
}

#[test]
fn a_datacenter_that_is_known_at_the_start_is_served_from_the_first_query() {
    let world = small_world(Config::default());
    let far = World::new(Config::default());
    far.lines("node f1 10.2.0.1");

    let runtime = runtime();
    let server = {
        let _inside = runtime.enter();
        let listen = ["127.0.0.1:0".parse().expect("an address")];
        let sockets = dns::bind(&listen, &world.config, &mut Default::default()).expect("bound");
        let others = vec![("dc2".to_owned(), own(&far))];
        let metrics = dns::Metrics::default();
        dns::start(sockets, &world.config, &world.table, own(&world), Some(others), &metrics)
            .expect("starts")
    };
    let address = server.addresses()[0];
    let running = Running { server: Some(server), address, world, runtime };

    let answer = running.udp(&query("f1.node.dc2.consul", "A")).expect("an answer");
    assert_eq!(answer["answer"][0]["rdata"], "10.2.0.1");
}

#[test]
fn another_datacenter_is_queried_through_its_reader() {
    let world = small_world(Config::default());
    let far = World::new(Config::default());
    far.lines("node f1 10.2.0.1 | far f f1:90");
    let running = serve(world);
    running
        .server()
        .live()
        .set_datacenters(vec![("dc2".to_owned(), own(&far))])
        .expect("valid settings");
    let answer = running.udp(&query("far.service.DC2.consul", "SRV")).expect("an answer");
    assert_eq!(answer["answer"][0]["rdata"], "1 1 90 f1.node.dc2.consul.");
    assert_eq!(answer["additional"][0]["name"], "f1.node.dc2.consul.");
    for (name, rcode) in [
        ("f1.node.dc2.consul", "NOERROR"),
        ("f1.node.consul", "NXDOMAIN"),
        ("nope.node.dc2.consul", "NXDOMAIN"),
        ("n1.node.dc3.consul", "NXDOMAIN"),
        ("n1.node.dc1.consul", "NOERROR"),
    ] {
        assert_eq!(running.udp(&query(name, "A")).expect("an answer")["rcode"], rcode, "{name}");
    }
    let far = running.server().counters().detoured(DetourReason::Datacenter, Transport::Udp);
    assert_eq!(far, 3);
}
