//! Names outside our zones, with recursors on loopback that do what each test wants.

use dns::{Config, Limits, Recursors};
use harness::dns::recursor::*;
use harness::dns::server::{LIMIT, framed, take};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::Write;
use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;
use testkit::dns::{packet, query, read};

/// The text of the extended error.
fn reason(response: &Value) -> String {
    let option = &response["edns"]["options"][0];
    assert_eq!(option["code"], 15, "{response}");
    let hex = option["hex"].as_str().expect("digits");
    let bytes = (4..hex.len()).step_by(2);
    let bytes: Vec<u8> =
        bytes.map(|at| u8::from_str_radix(&hex[at..at + 2], 16).expect("a byte")).collect();
    String::from_utf8(bytes).expect("text")
}

#[test]
fn a_response_is_passed_on_as_it_is_and_kept_for_its_ttl() {
    let upstream = Upstream::good();
    let running = serve_with(config(&[&upstream]));
    for name in ["www.example.test", "WWW.example.TEST", "www.example.test"] {
        let response = running.udp(&query(name, "A")).expect("a response");
        assert_eq!(response["question"][0][0], format!("{name}."));
        assert_eq!(response["flags"], json!(["qr", "rd", "ra"]));
        let [(address, ttl)] = addresses(&response)[..] else { panic!("{response}") };
        assert!(address == "192.0.2.1" && ttl <= 60, "{response}");
    }
    assert_eq!(upstream.names(), ["www.example.test."]);
    let ours = running.udp(&query("web.service.consul", "A")).expect("a response");
    assert_eq!(ours["flags"], json!(["qr", "aa", "rd", "ra"]));
    let unknown = running.udp(&query("nope.service.consul", "A")).expect("a response");
    assert_eq!(unknown["rcode"], "NXDOMAIN");
    assert_eq!(upstream.names().len(), 1, "names in our zone never leave");
}

#[test]
fn edns_is_passed_on() {
    let upstream = Upstream::good();
    let running = serve_with(config(&[&upstream]));
    let options = json!({"bufsize": 1400, "dnssec": true, "ecs": "10.1.2.0/24"});
    let asked = json!({"name": "a.test", "type": "A", "options": options});
    running.udp(&packet(&asked)).expect("a response");
    // A subnet may change the response, so the cache does not answer.
    running.udp(&packet(&asked)).expect("a response");
    let received = upstream.received.lock().expect("a list").clone();
    assert_eq!(received.len(), 2);
    let expected = json!({"udp": 1400, "rcode_high": 0, "do": true,
                          "options": [{"code": 8, "hex": "000118000a0102"}]});
    assert_eq!(received[0]["edns"], expected);
}

#[test]
fn after_an_unusable_response_the_next_recursor_is_queried() {
    type Fault = fn(&[u8], bool) -> Vec<Vec<u8>>;
    let faults: [(&str, Fault, &str); 7] = [
        ("silence", |_, _| Vec::new(), "no response in time"),
        ("SERVFAIL", |query, _| vec![respond(query, 2, &[])], "SERVFAIL"),
        ("REFUSED", |query, _| vec![respond(query, 5, &[])], "REFUSED"),
        ("garbage", |_, _| vec![vec![7; 40]], "no response in time"),
        (
            "another id",
            |query, _| {
                let mut response = respond(query, 0, &[("192.0.2.66", 60)]);
                response[0] ^= 1;
                vec![response]
            },
            "no response in time",
        ),
        (
            "another question",
            |query, _| {
                let mut response = respond(query, 0, &[("192.0.2.66", 60)]);
                response[13] ^= 1;
                vec![response]
            },
            "no response in time",
        ),
        (
            "a cut record",
            |query, _| {
                let mut response = respond(query, 0, &[("192.0.2.66", 60)]);
                response.pop();
                vec![response]
            },
            "malformed response",
        ),
    ];
    let good = Upstream::good();
    for (what, fault, expected) in faults {
        let bad = Upstream::new(fault);
        let running = serve_with(config(&[&bad, &good]));
        let response = running.udp(&query("a.test", "A")).expect("a response");
        assert_eq!(addresses(&response), [("192.0.2.1", 60)], "{what}");
        assert_eq!(bad.names(), ["a.test."], "{what}");
        // Without the good one the client gets the reason.
        let running = serve_with(config(&[&bad]));
        let asked = json!({"name": "a.test", "type": "A", "options": {"bufsize": 1232}});
        let response = running.udp(&packet(&asked)).expect("a response");
        assert_eq!(
            (&response["rcode"], &response["flags"]),
            (&json!("SERVFAIL"), &json!(["qr", "rd", "ra"]))
        );
        assert_eq!(reason(&response), format!("{}: {expected}", bad.address), "{what}");
    }
}

#[test]
fn a_recursor_where_nothing_listens_costs_no_time() {
    let good = Upstream::good();
    let closed = UdpSocket::bind("127.0.0.1:0").expect("a port").local_addr().expect("bound");
    let recursors = Recursors {
        servers: vec![closed, good.address],
        timeout: 2 * LIMIT,
        ..Recursors::default()
    };
    let running = serve_with(Config { recursors, ..Config::default() });
    let response = running.udp(&query("a.test", "A")).expect("a response before the timeout");
    assert_eq!(addresses(&response), [("192.0.2.1", 60)]);
}

#[test]
fn a_silent_recursor_is_queried_after_the_others() {
    let silent = Upstream::new(|_, _| Vec::new());
    let good = Upstream::good();
    let running = serve_with(config(&[&silent, &good]));
    for name in ["a.test", "b.test", "c.test"] {
        let response = running.udp(&query(name, "A")).expect("a response");
        assert_eq!(addresses(&response), [("192.0.2.1", 60)], "{name}");
    }
    assert_eq!(silent.names(), ["a.test."]);
}

#[test]
fn a_right_response_after_wrong_ones_is_accepted() {
    let upstream = Upstream::new(|query, _| {
        let right = respond(query, 0, &[("192.0.2.1", 60)]);
        let mut wrong = respond(query, 0, &[("192.0.2.66", 60)]);
        wrong[1] ^= 1;
        vec![wrong, vec![1], right]
    });
    let running = serve_with(config(&[&upstream]));
    let response = running.udp(&query("a.test", "A")).expect("a response");
    assert_eq!(addresses(&response), [("192.0.2.1", 60)]);
}

#[test]
fn a_truncated_response_is_passed_on_and_the_client_retries_over_tcp() {
    let upstream = Upstream::new(|query, is_tcp| {
        let mut response = respond(query, 0, if is_tcp { &[("192.0.2.1", 60)] } else { &[] });
        response[2] |= if is_tcp { 0 } else { 2 };
        vec![response]
    });
    let running = serve_with(config(&[&upstream]));
    let response = running.udp(&query("a.test", "A")).expect("a response");
    assert_eq!(response["flags"], json!(["qr", "tc", "rd", "ra"]));
    let mut stream = running.connect();
    stream.write_all(&framed(&query("a.test", "A"))).expect("sent");
    let response = take(&mut stream).expect("a response");
    assert_eq!(addresses(&response), [("192.0.2.1", 60)]);
}

#[test]
fn identical_queries_are_sent_once() {
    let (release, wait) = std::sync::mpsc::channel::<()>();
    let wait = Mutex::new(wait);
    let upstream = Upstream::new(move |query, _| {
        let _ = wait.lock().expect("a channel").recv();
        vec![respond(query, 0, &[("192.0.2.1", 0)])]
    });
    let config = Config {
        recursors: Recursors { timeout: LIMIT, ..config(&[&upstream]).recursors },
        ..Config::default()
    };
    let running = serve_with(config);
    let sockets: Vec<UdpSocket> =
        (0..20).map(|_| UdpSocket::bind("127.0.0.1:0").expect("a port")).collect();
    for socket in &sockets {
        socket.set_read_timeout(Some(LIMIT)).expect("a limit");
        socket.send_to(&query("a.test", "A"), running.address).expect("sent");
    }
    // All of them took the slow path, and so did this one after them.
    running.until("all queries to be forwarded", |server| {
        server.counters().detoured(dns::DetourReason::Foreign, dns::Transport::Udp) == 20
    });
    let compressed =
        [&[0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0][..], b"\x06consul\x00\x00\x06\x00\x01\x00"];
    running.udp(&compressed.concat()).expect("a response");
    release.send(()).expect("the recursor waits");
    for socket in &sockets {
        let mut response = [0; 512];
        let length = socket.recv(&mut response).expect("a response");
        assert_eq!(addresses(&read(&response[..length])), [("192.0.2.1", 0)]);
    }
    assert_eq!(upstream.names(), ["a.test."]);
}

#[test]
fn an_expired_response_is_served_while_all_recursors_fail() {
    let fails = Arc::new(AtomicBool::new(false));
    let failing = Arc::clone(&fails);
    let upstream = Upstream::new(move |query, _| match failing.load(Ordering::Relaxed) {
        true => vec![respond(query, 2, &[])],
        false => vec![respond(query, 0, &[("192.0.2.1", 1)])],
    });
    let running = serve_with(config(&[&upstream]));
    let ask = || running.udp(&query("a.test", "A")).expect("a response");
    assert_eq!(addresses(&ask()), [("192.0.2.1", 1)]);
    fails.store(true, Ordering::Relaxed);
    let begun = Instant::now();
    while addresses(&ask()) != [("192.0.2.1", 30)] {
        assert!(begun.elapsed() < LIMIT, "{}", ask());
    }
    let other = running.udp(&query("b.test", "A")).expect("a response");
    assert_eq!(other["rcode"], "SERVFAIL");
    fails.store(false, Ordering::Relaxed);
    while addresses(&ask()) != [("192.0.2.1", 1)] {
        assert!(begun.elapsed() < LIMIT, "{}", ask());
    }
}

/// A recursor that forwards queries to the address that is set later.
fn looping() -> (Upstream, Arc<Mutex<Option<SocketAddr>>>) {
    let ours: Arc<Mutex<Option<SocketAddr>>> = Arc::default();
    let back = Arc::clone(&ours);
    let upstream = Upstream::new(move |query, _| {
        let ours = back.lock().expect("an address").expect("it is known");
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a port");
        socket.set_read_timeout(Some(LIMIT)).expect("a limit");
        socket.send_to(query, ours).expect("sent");
        let mut response = vec![0; 4096];
        let Ok(length) = socket.recv(&mut response) else { return Vec::new() };
        response.truncate(length);
        vec![response]
    });
    (upstream, ours)
}

#[test]
fn a_recursor_that_sends_queries_back_is_found_out() {
    let (looping, ours) = looping();
    let good = Upstream::good();
    let running = serve_with(config(&[&looping, &good]));
    *ours.lock().expect("an address") = Some(running.address);
    let ask = |name: &str| {
        let asked = json!({"name": name, "type": "A", "options": {"bufsize": 1232}});
        running.udp(&packet(&asked)).expect("a response")
    };
    assert_eq!(addresses(&ask("a.test"))[0].0, "192.0.2.1");
    assert_eq!(good.names(), ["a.test."]);

    // A query with a unique name showed that it is a loop, so this question is not sent there again for a while.
    let sent = looping.names();
    assert!(matches!(&sent[..], [_, probe, ..] if probe.starts_with("rutter-")), "{sent:?}");

    assert_eq!(addresses(&ask("b.test"))[0].0, "192.0.2.1");
    assert!(looping.names().contains(&"b.test.".to_owned()), "it may know other names");
}

#[test]
fn an_address_whose_look_up_comes_back_has_no_name() {
    let (looping, ours) = looping();
    let running = serve_with(config(&[&looping]));
    *ours.lock().expect("an address") = Some(running.address);

    let response = running.udp(&query("9.9.9.10.in-addr.arpa", "PTR")).expect("a response");

    assert_eq!(response["rcode"], "NXDOMAIN");
}

#[test]
fn a_zone_that_does_not_respond_leaves_its_recursor_the_first_for_other_names() {
    let first = Upstream::new(|query, _| match read(query)["question"][0][0].as_str() {
        Some("a.dead.test.") => Vec::new(),
        _ => vec![respond(query, 0, &[("192.0.2.9", 60)])],
    });
    let second = Upstream::good();
    let running = serve_with(config(&[&first, &second]));

    for (name, address) in [("a.dead.test", "192.0.2.1"), ("b.test", "192.0.2.9")] {
        let response = running.udp(&query(name, "A")).expect("a response");
        assert_eq!(addresses(&response)[0].0, address);
    }
}

#[test]
fn with_only_a_loop_every_client_gets_that_reason() {
    let (looping, ours) = looping();
    let running = serve_with(config(&[&looping]));
    *ours.lock().expect("an address") = Some(running.address);
    // Clients query both types of address at once.
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a port");
    socket.set_read_timeout(Some(LIMIT)).expect("a limit");
    for qtype in ["A", "AAAA"] {
        let asked = json!({"name": "a.test", "type": qtype, "options": {"bufsize": 1232}});
        socket.send_to(&packet(&asked), running.address).expect("sent");
    }
    let expected = format!("{}: forwards this query back to this server", looping.address);
    for _ in 0..2 {
        let mut response = [0; 512];
        let length = socket.recv(&mut response).expect("a response");
        let response = read(&response[..length]);
        assert_eq!(response["rcode"], "SERVFAIL");
        assert_eq!(reason(&response), expected);
    }
}

#[test]
fn the_server_is_not_its_own_recursor_and_new_recursors_apply_at_once() {
    let first = Upstream::good();
    let second = Upstream::good();
    let running = serve_with(Config::default());
    let refused = running.udp(&query("a.test", "A")).expect("a response");
    assert_eq!((&refused["rcode"], &refused["flags"]), (&json!("REFUSED"), &json!(["qr", "rd"])));
    let live = running.server().live();
    let itself = Recursors { servers: vec![running.address], ..Recursors::default() };
    live.reconfigure(&Config { recursors: itself, ..Config::default() }).expect("a domain");
    assert_eq!(running.udp(&query("a.test", "A")).expect("a response"), refused);
    let mut config = config(&[&first]);
    live.reconfigure(&config).expect("a domain");
    running.udp(&query("a.test", "A")).expect("a response");
    config.recursors.zones = BTreeMap::from([("test".to_owned(), vec![second.address])]);
    live.reconfigure(&config).expect("a domain");
    running.udp(&query("a.test", "A")).expect("a response");
    running.udp(&query("a.example", "A")).expect("a response");
    assert_eq!(first.names(), ["a.test.", "a.example."]);
    assert_eq!(second.names(), ["a.test."]);
}

#[test]
fn names_whose_recursors_stay_keep_their_responses_and_these_their_health() {
    let first = Upstream::good();
    let second = Upstream::good();
    let silent = Upstream::new(|_, _| Vec::new());
    let mut config = config(&[&silent, &first]);
    config.recursors.zones = BTreeMap::from([("corp.test".to_owned(), vec![first.address])]);
    let running = serve_with(config.clone());
    let ask = |names: &[&str]| {
        for name in names {
            running.udp(&query(name, "A")).expect("a response");
        }
    };
    ask(&["a.test", "a.corp.test"]);
    assert_eq!(silent.names(), ["a.test."]);
    config.recursors.zones = BTreeMap::from([("corp.test".to_owned(), vec![second.address])]);
    running.server().live().reconfigure(&config).expect("a domain");
    ask(&["a.test", "a.corp.test"]);
    assert_eq!(first.names(), ["a.test.", "a.corp.test."], "these are in the cache");
    assert_eq!(second.names(), ["a.corp.test."]);
    ask(&["b.test"]);
    assert_eq!(silent.names(), ["a.test."], "it is still queried after the others");
}

#[test]
fn addresses_without_a_name_here_are_looked_up_by_recursors() {
    let upstream = Upstream::new(|query, _| vec![respond(query, 3, &[])]);
    let running = serve_with(config(&[&upstream]));
    let ask = |name: &str| running.udp(&query(name, "PTR")).expect("a response");
    assert_eq!(ask("1.0.0.10.in-addr.arpa")["answer"][0]["rdata"], "n1.node.dc1.consul.");
    assert_eq!(ask("9.0.0.10.in-addr.arpa")["authority"], json!([]));
    assert_eq!(ask("0/25.2.0.192.in-addr.arpa")["rcode"], "NXDOMAIN");
    assert_eq!(upstream.names(), ["9.0.0.10.in-addr.arpa.", "0/25.2.0.192.in-addr.arpa."]);
}

#[test]
fn only_recursors_for_a_zone_leave_all_else_as_it_is() {
    let upstream = Upstream::good();
    let zones = BTreeMap::from([("corp.test".to_owned(), vec![upstream.address])]);
    let recursors = Recursors { zones, ..Recursors::default() };
    let running = serve_with(Config { recursors, ..Config::default() });
    let ask = |name: &str, qtype: &str| running.udp(&query(name, qtype)).expect("a response");
    assert_eq!(addresses(&ask("a.corp.test", "A")), [("192.0.2.1", 60)]);
    assert_eq!(ask("a.test", "A")["rcode"], "REFUSED");
    let reverse = ask("9.0.0.10.in-addr.arpa", "PTR");
    assert_eq!(
        (&reverse["rcode"], &reverse["authority"][0]["type"]),
        (&json!("NXDOMAIN"), &json!("SOA"))
    );
}

#[test]
fn one_client_cannot_use_up_the_recursors() {
    let upstream = Upstream::new(|_, _| Vec::new());
    let recursors = Recursors { timeout: LIMIT, ..config(&[&upstream]).recursors };
    let limits = Limits { waiting_per_client: 2, ..Limits::default() };
    let running = serve_with(Config { recursors, limits, ..Config::default() });
    let waiting = UdpSocket::bind("127.0.0.1:0").expect("a port");
    for name in ["a.test", "b.test"] {
        waiting.send_to(&query(name, "A"), running.address).expect("sent");
    }
    let begun = Instant::now();
    while upstream.names().len() < 2 {
        assert!(begun.elapsed() < LIMIT, "{:?}", upstream.names());
    }
    let asked = json!({"name": "c.test", "type": "A", "options": {"bufsize": 1232}});
    let response = running.udp(&packet(&asked)).expect("a response");
    assert_eq!(response["rcode"], "SERVFAIL");
    assert_eq!(reason(&response), "too many queries are waiting for recursors");
    let ours = running.udp(&query("web.service.consul", "A")).expect("a response");
    assert_eq!(ours["rcode"], "NOERROR");
}

#[test]
fn host_names_of_instances_are_resolved() {
    let upstream = Upstream::new(|query, _| {
        let asked = read(query);
        let name = &asked["question"][0][0];
        let qtype = &asked["question"][0][1];
        let addresses: &[(&str, u32)] = match (name.as_str(), qtype.as_str()) {
            (Some("both.test."), Some("A")) => &[("192.0.2.1", 60), ("192.0.2.2", 60)],
            (Some("both.test." | "six.test."), Some("AAAA")) => &[("2001:db8::1", 60)],
            _ => &[],
        };
        vec![respond(query, 0, addresses)]
    });
    let running = serve_with(config(&[&upstream]));
    running.world.lines(
        "both b n1:1 address=both.test | six s n1:2 address=six.test
         many m1 n1:3 address=both.test | many m2 n1:4 address=six.test | many m3 n1:5 address=no.test",
    );
    let check = |name: &str, qtype: &str, expected: &[&str]| {
        let asked = json!({"name": name, "type": qtype, "options": {"bufsize": 1232}});
        let response = running.udp(&packet(&asked)).expect("a response");
        let records =
            ["answer", "additional"].map(|key| response[key].as_array().expect("a list").clone());
        let mut found: Vec<String> = records
            .concat()
            .iter()
            .map(|it| {
                format!(
                    "{} {}",
                    it["type"].as_str().expect("a type"),
                    it["rdata"].as_str().expect("text")
                )
            })
            .collect();
        found.sort();
        assert_eq!(found, expected, "{name} {qtype}");
    };
    check("both.service.consul", "A", &["A 192.0.2.1", "A 192.0.2.2", "CNAME both.test."]);
    check("both.service.consul", "AAAA", &["AAAA 2001:db8::1", "CNAME both.test."]);
    check("six.service.consul", "A", &["CNAME six.test."]);
    check("six.service.consul", "SRV", &["AAAA 2001:db8::1", "SRV 1 1 2 six.test."]);
    check(
        "many.service.consul",
        "SRV",
        &[
            "A 192.0.2.1",
            "A 192.0.2.2",
            "AAAA 2001:db8::1",
            "SRV 1 1 3 both.test.",
            "SRV 1 1 4 six.test.",
            "SRV 1 1 5 no.test.",
        ],
    );
}

#[test]
fn a_host_name_whose_response_is_truncated_is_resolved_over_tcp() {
    let upstream = Upstream::new(|query, is_tcp| {
        let mut response = respond(query, 0, if is_tcp { &[("192.0.2.1", 60)] } else { &[] });
        response[2] |= if is_tcp { 0 } else { 2 };
        vec![response]
    });
    let running = serve_with(config(&[&upstream]));
    running.world.lines("hosted h n1:1 address=db.test");

    let response = running.udp(&query("hosted.service.consul", "A")).expect("a response");

    assert_eq!(response["answer"][1]["rdata"], "192.0.2.1", "{response}");
}
