//! Many connections and clients that do not read: memory stays bounded, other clients are served, and rejections are
//! counted.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use anyhow::{Context, Result, ensure};
use blackbox::files;
use blackbox::memory::returned_at_once;
use blackbox::packet::{self, answers, query, query_tcp, question};
use blackbox::server::{Launch, Server};
use blackbox::wait::{SOON, until};
use serde_json::json;

/// The number of requests and connections rejected at a limit so far.
fn refused(server: &Server, limit: &str) -> Result<u64> {
    server.metric(&format!("rutter_http_refused_total{{limit=\"{limit}\"}}"))
}

#[test]
fn clients_that_do_not_read_long_lists_use_little_memory() -> Result<()> {
    const CLIENTS: usize = 60;
    let server = returned_at_once(Launch::dev()).start()?;
    for n in 0..80 {
        server.client().put_ok(&format!("/v1/kv/large/{n}"), "x".repeat(100 << 10))?;
    }
    let before = server.process.memory_kib("RssAnon")?;
    let mut idle = Vec::new();
    for n in 0..CLIENTS {
        let mut stream = TcpStream::connect(server.http)?;
        stream.set_read_timeout(Some(SOON))?;
        // Each requests its own list of 10 MiB.
        let request = format!("GET /v1/kv/large/?recurse&n={n} HTTP/1.1\r\nHost: x\r\n\r\n");
        stream.write_all(request.as_bytes())?;
        idle.push(stream);
    }
    for stream in &mut idle {
        let mut status = [0; 12];
        stream.read_exact(&mut status)?;
        ensure!(&status == b"HTTP/1.1 200", "{}", String::from_utf8_lossy(&status));
    }
    server.still_responds()?;
    let held = server.process.memory_kib("RssAnon")?.saturating_sub(before);
    ensure!(held <= 128 << 10, "{held} KiB for lists that nobody reads");
    ensure!(refused(&server, "answers")? == 0, "no client is rejected");
    drop(idle);
    until("the memory to be free", SOON, || {
        let held = server.process.memory_kib("RssAnon")?.saturating_sub(before);
        ensure!(held <= 32 << 10, "{held} KiB more than before");
        Ok(())
    })
}

#[test]
fn thousands_of_connections_do_not_disturb_others() -> Result<()> {
    const CONNECTIONS: usize = 3000;
    files::allow_many()?;
    let many = json!({ "limits": { "http_max_conns_per_client": CONNECTIONS } });
    let server = returned_at_once(Launch::dev().config(&many)).start()?;
    server.still_responds()?;
    let before = server.process.memory_kib("RssAnon")?;
    let mut open = Vec::new();
    for _ in 0..CONNECTIONS - 10 {
        open.push(TcpStream::connect(server.http)?);
    }
    until("all to be accepted", SOON, || {
        let files = std::fs::read_dir(format!("/proc/{}/fd", server.process.pid()))?.count();
        ensure!(files >= CONNECTIONS - 10, "{files} files");
        Ok(())
    })?;
    for (n, stream) in open.iter_mut().enumerate() {
        // Some send nothing, some stop within the head, some within the body.
        let begun: &[u8] = match n % 3 {
            0 => b"",
            1 => b"GET /v1/kv/x HT",
            _ => b"PUT /v1/kv/x HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\nhalf",
        };
        stream.write_all(begun)?;
    }
    server.still_responds()?;
    let held = server.process.memory_kib("RssAnon")?.saturating_sub(before);
    println!("{held} KiB for {} connections", open.len());
    ensure!(held / (open.len() as u64) <= 64, "{held} KiB for {} connections", open.len());
    drop(open);
    until("their files to be closed", SOON, || {
        let files = std::fs::read_dir(format!("/proc/{}/fd", server.process.pid()))?.count();
        ensure!(files < 200, "{files} files");
        server.still_responds()
    })
}

#[test]
fn idle_dns_connections_are_limited_and_closed() -> Result<()> {
    let server = Launch::dev().start()?;
    let sound = question(7, "consul.service.consul", 1);
    let mut open = Vec::new();
    for _ in 0..200 {
        let mut stream = TcpStream::connect(server.dns)?;
        stream.set_read_timeout(Some(SOON))?;
        // A rejected connection may be closed before this is written.
        let _ = stream.write_all(&[0, 39, 1]);
        open.push(stream);
    }
    let socket = packet::udp(server.dns, SOON)?;
    ensure!(answers(&query(&socket, &sound)?.unwrap_or_default()) == 1, "UDP still works");
    // The last connections may not be accepted yet, while the first may be closed already.
    until("the rejections to be counted", SOON, || {
        let metrics = server.client().get("/metrics")?.text();
        let refused = metrics.lines().find_map(|line| {
            line.strip_prefix("rutter_dns_events_total{event=\"connections_refused\"} ")
        });
        let refused: u64 = refused.context("no counter")?.trim().parse()?;
        ensure!((1..=72).contains(&refused), "{refused} of 200 rejected; one client may have 128");
        Ok(())
    })?;
    // The others are closed after ten seconds without data, and then there is room again.
    until("a connection to be accepted", 2 * SOON, || {
        let mut stream = TcpStream::connect(server.dns)?;
        stream.set_read_timeout(Some(SOON))?;
        let answer = query_tcp(&mut stream, &sound)?;
        ensure!(answers(&answer) == 1, "{answer:?}");
        Ok(())
    })
}

/// Whether the server has closed a non-blocking connection; the data read before is added to `received`.
fn has_ended(stream: &mut TcpStream, received: &mut Vec<u8>) -> bool {
    let mut chunk = [0; 512];
    loop {
        match stream.read(&mut chunk) {
            Ok(0) => return true,
            Ok(read) => received.extend_from_slice(&chunk[..read]),
            Err(error) => return error.kind() != ErrorKind::WouldBlock,
        }
    }
}

#[test]
fn a_low_limit_of_open_files_is_logged_and_respected() -> Result<()> {
    let limited = ["sh", "-c", "ulimit -n 256 && exec \"$0\" \"$@\""].map(str::to_owned);
    let many = json!({ "limits": { "http_max_conns_per_client": 1000 } });
    let server = Launch::durable().config(&many).under(&limited).start()?;
    let message = "http connections from 100000 to 84, dns tcp connections from 1024 to 48, \
                checks at a time from 512 to 16, queries to recursors at a time from 512 to 12";
    server.process.wait_for_output(&["the limit of open files is low", message])?;
    let mut open = Vec::new();
    for _ in 0..300 {
        let stream = TcpStream::connect(server.http)?;
        stream.set_nonblocking(true)?;
        open.push((stream, Vec::new()));
    }
    // Connections that are neither accepted nor rejected yet are in the kernel's queue, and would be accepted once the
    // others are closed. The test's clients use all permitted connections, so the server cannot be queried by HTTP.
    until("the connections over the limit to be rejected", SOON, || {
        let ended = open.iter_mut().map(|(stream, received)| has_ended(stream, received));
        let over = ended.filter(|ended| *ended).count();
        ensure!(over >= 300 - 84, "{over} of 300 are rejected");
        Ok(())
    })?;
    let received = open.iter().filter(|(_, received)| !received.is_empty());
    let received: Vec<String> =
        received.map(|(_, received)| String::from_utf8_lossy(received).into_owned()).collect();
    let refusals = received.iter().filter(|output| {
        output.starts_with("HTTP/1.1 503 Service Unavailable\r\n")
            && output.contains("\r\nRetry-After: 1\r\n")
            && output.ends_with("too many connections, try again later\n")
    });
    let messages = refusals.count();
    // A message is sent on as many connections as have a file descriptor for it; the others are only closed.
    ensure!(
        messages >= 16 && messages == received.len(),
        "{messages} got the message: {received:?}"
    );
    let files = std::fs::read_dir(format!("/proc/{}/fd", server.process.pid()))?.count();
    ensure!((84..250).contains(&files), "{files} files");
    let socket = packet::udp(server.dns, SOON)?;
    let answer = query(&socket, &question(7, "consul.service.consul", 1))?.unwrap_or_default();
    ensure!(answers(&answer) == 1, "DNS still works");
    drop(open);
    until("the server to write", SOON, || server.client().put_ok("/v1/kv/after", "x").map(drop))?;
    let counted = refused(&server, "connections")?;
    ensure!(counted >= 204, "{counted} are counted");
    server.stop()
}
