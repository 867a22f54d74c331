//! TCP: many queries on one connection, slow and half-closed clients, the largest responses.

use dns::{Config, Count, DetourReason, Limits, Path, Transport};
use harness::dns::server::{LIMIT, Running, framed, serve, small_world, take};
use harness::dns::world::World;
use serde_json::{Value, json};
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};
use testkit::dns::{packet, query, read};

fn running(config: Config) -> Running {
    serve(small_world(config))
}

fn with_id(mut packet: Vec<u8>, id: u16) -> Vec<u8> {
    packet[..2].copy_from_slice(&id.to_be_bytes());
    packet
}

/// Reads the next response, with its id.
fn take_with_id(stream: &mut TcpStream) -> Option<(u16, Value)> {
    let mut length = [0; 2];
    stream.read_exact(&mut length).ok()?;
    let mut answer = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut answer).ok()?;
    Some((u16::from_be_bytes([answer[0], answer[1]]), read(&answer)))
}

#[test]
fn pipelined_queries_are_answered_in_order_with_their_ids() {
    let running = running(Config::default());
    let mut stream = running.connect();
    let mut sent = Vec::new();
    for id in 0..200 {
        let mut question = match id % 4 {
            0 => query("n1.node.consul", "A"),
            1 => query("nope.service.consul", "SRV"),
            _ => query("web.service.consul", "A"),
        };
        if id % 4 == 3 {
            // A trailing byte sends this query to the slow path; the queries after it wait.
            question.push(0);
        }
        sent.extend(framed(&with_id(question, id)));
    }
    stream.write_all(&sent).expect("sent");
    for id in 0..200 {
        let (answered, answer) = take_with_id(&mut stream).expect("an answer");
        assert_eq!(answered, id);
        let name = ["n1.node.consul.", "nope.service.consul.", "web.service.consul."];
        assert_eq!(answer["question"][0][0], name[usize::from(id % 4).min(2)], "{id}");
    }
    let counts = running.server().counters();

    // The first query for the node and the first for the service have their rows encoded.
    assert_eq!(counts.answered(Transport::Tcp, Path::Hot), 150 - 2);
    assert_eq!(counts.answered(Transport::Tcp, Path::Slow), 50 + 2);
    assert_eq!(counts.detoured(DetourReason::Extras, Transport::Tcp), 50);
    assert_eq!(counts.detoured(DetourReason::Extras, Transport::Udp), 0);
}

#[test]
fn a_half_closed_connection_still_gets_all_responses() {
    let running = running(Config::default());
    let mut stream = running.connect();
    let questions: Vec<u8> =
        (1..=5).flat_map(|id| framed(&with_id(query("web.service.consul", "A"), id))).collect();
    stream.write_all(&questions).expect("sent");
    stream.shutdown(Shutdown::Write).expect("half closed");
    for id in 1..=5 {
        assert_eq!(take_with_id(&mut stream).expect("an answer").0, id);
    }
    assert_eq!(take(&mut stream), None, "and then it is closed");
    assert_eq!(running.server().counters().of(Count::ConnectionsDropped), 0);
}

#[test]
fn a_query_that_arrives_too_slowly_closes_the_connection() {
    let limits = Limits { tcp_idle: Duration::from_millis(300), ..Limits::default() };
    let running = running(Config { limits, ..Config::default() });
    let mut stream = running.connect();
    stream.set_read_timeout(Some(Duration::from_millis(10))).expect("a limit");
    stream.write_all(&4000u16.to_be_bytes()).expect("sent");
    let begun = Instant::now();
    // Single bytes do not keep the connection open: the whole message has to arrive in time.
    loop {
        assert!(begun.elapsed() < LIMIT, "the connection stays open");
        let sent = stream.write_all(&[0]);
        match stream.read(&mut [0]) {
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            Ok(0) | Err(_) => break,
            Ok(_) => panic!("an answer to {sent:?}"),
        }
    }
    running.until("it is counted", |server| server.counters().of(Count::ConnectionsDropped) == 1);
}

#[test]
fn a_client_that_reads_no_responses_is_disconnected() {
    let limits = Limits { tcp_idle: Duration::from_millis(300), ..Limits::default() };
    let running = running(Config { limits, ..Config::default() });
    let nodes: Vec<String> = (0..500)
        .map(|n| format!("node m{n} 10.1.{}.{} | big b m{n}:80", n / 250, n % 250))
        .collect();
    running.world.lines_at_once(&nodes.join("\n"));
    let mut stream = running.connect();
    stream.set_write_timeout(Some(Duration::from_millis(50))).expect("a limit");
    let question = framed(&query("big.service.consul", "SRV"));
    // Until the kernel accepts no more queries, because the server waits for the client to read its responses.
    let begun = Instant::now();
    while stream.write_all(&question).is_ok() {
        assert!(begun.elapsed() < 2 * LIMIT, "answers are kept without end");
    }
    running.until("it is dropped", |server| server.counters().of(Count::ConnectionsDropped) == 1);
}

#[test]
fn large_responses_are_limited_in_records_and_bytes() {
    // On a busy machine, a debug build needs more than the default time to encode so many rows.
    let limits = Limits { hold: LIMIT, ..Limits::default() };
    let world = World::new(Config { limits, ..Config::default() });
    let nodes: Vec<String> = (0..5000)
        .map(|n| format!("node m{n} 10.1.{}.{} | big b m{n}:80", n / 250, n % 250))
        .collect();
    world.lines_at_once(&nodes.join("\n"));
    let hosts: Vec<String> =
        (0..1500).map(|n| format!("ext e{n} m{n}:80 address=h{n}.x")).collect();
    world.lines_at_once(&hosts.join("\n"));
    let running = serve(world);
    let mut stream = running.connect();
    let mut sizes = |name: &str, qtype: &str| {
        let question = packet(&json!({"name": name, "type": qtype}));
        stream.write_all(&framed(&question)).expect("sent");
        let mut length = [0; 2];
        stream.read_exact(&mut length).expect("an answer");
        let mut answer = vec![0; usize::from(u16::from_be_bytes(length))];
        stream.read_exact(&mut answer).expect("all of it");
        let records = |at: usize| usize::from(u16::from_be_bytes([answer[at], answer[at + 1]]));
        (answer.len(), records(6), records(10))
    };
    // Each record has sixteen bytes, so the limit of 65,523 bytes is reached before that of 4,096 records.
    let (length, answers, additional) = sizes("big.service.consul", "A");
    assert_eq!((answers, additional), ((65_523 - 12 - 24) / 16, 0));
    assert!(length <= 65_523, "{length}");
    let (length, answers, additional) = sizes("big.service.consul", "SRV");
    assert!(length <= 65_523 && answers > 900 && answers == additional, "{answers} {additional}");
    assert_eq!(sizes("ext.service.consul", "SRV").1, 1024);
    assert_eq!(running.server().counters().truncated(Transport::Tcp), 3);
    let small = running.udp(&packet(&json!({"name": "big.service.consul", "type": "A"})));
    assert_eq!(small.expect("an answer")["answer"].as_array().map(Vec::len), Some(3));
    assert_eq!(running.server().counters().truncated(Transport::Udp), 1);
}
