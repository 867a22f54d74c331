//! The servers that the agent talks to, each of which fails in its own way.

use anyhow::Result;
use serde_json::json;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

/// Nothing listens here, because the test has its own network.
pub const CLOSED: &str = "127.0.0.1:9";

/// How a server responds.
#[derive(Clone, Copy)]
pub enum Behaviour {
    /// With this status, and a message that repeats the request's target and credentials.
    Status(u16),
    /// With a redirect to the same target at [`CLOSED`].
    Redirect,
    /// With a redirect to a URL that cannot be parsed.
    MalformedRedirect,
    /// With bytes that are not HTTP.
    Garbage,
}

/// A server, which runs until the test's process ends.
pub struct Peer {
    /// The suffix of the names of all parts that use this server.
    pub name: &'static str,
    pub address: String,
    bodies: Arc<Mutex<String>>,
}

impl Peer {
    /// Starts one server for each way to fail.
    pub fn all_failing() -> Result<Vec<Peer>> {
        Ok(vec![
            Peer { name: "refused", address: CLOSED.to_owned(), bodies: Arc::default() },
            Peer::start("denied", Behaviour::Status(401))?,
            Peer::start("broken", Behaviour::Status(500))?,
            Peer::start("moved", Behaviour::Redirect)?,
            Peer::start("lost", Behaviour::MalformedRedirect)?,
            Peer::start("garbage", Behaviour::Garbage)?,
        ])
    }

    pub fn start(name: &'static str, behaviour: Behaviour) -> Result<Peer> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?.to_string();
        let peer = Peer { name, address, bodies: Arc::default() };

        let bodies = Arc::clone(&peer.bodies);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let bodies = Arc::clone(&bodies);
                std::thread::spawn(move || respond(&stream, behaviour, &bodies));
            }
        });

        Ok(peer)
    }

    /// The bodies of all requests so far.
    pub fn bodies(&self) -> String {
        self.bodies.lock().unwrap().clone()
    }
}

fn respond(mut stream: &TcpStream, behaviour: Behaviour, bodies: &Mutex<String>) -> Result<()> {
    let mut reader = BufReader::new(stream);
    if !reader.fill_buf()?.first().is_some_and(u8::is_ascii_uppercase) {
        // A client of TLS or ZooKeeper would wait for its timeout.
        return Ok(());
    }

    let lines = (&mut reader).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let target = head[0].split(' ').nth(1).unwrap_or_default();

    let mut body = String::new();
    let length = after(&head, "content-length: ").parse().unwrap_or(0);
    reader.take(length).read_to_string(&mut body)?;
    bodies.lock().unwrap().push_str(&body);

    let status = match behaviour {
        Behaviour::Status(status) => format!("{status} -"),
        Behaviour::Redirect => format!("307 -\r\nLocation: http://{CLOSED}{target}"),
        Behaviour::MalformedRedirect => format!("307 -\r\nLocation: http://[{target}"),
        Behaviour::Garbage => return Ok(stream.write_all(b"\x00\xff garbage\r\n\r\n")?),
    };

    let credentials = ["x-api-key: ", "authorization: basic ", "x-amz-security-token: "]
        .map(|start| after(&head, start))
        .join(" ");
    let message = format!("status {}: {credentials} may not use {target}", &status[..3]);
    let body = json!({ "__type": "Rejected", "message": message }).to_string();
    let length = body.len();
    let response =
        format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}");

    Ok(stream.write_all(response.as_bytes())?)
}

/// The rest of the line that begins with `start`, which is in lower case.
fn after<'h>(head: &'h [String], start: &str) -> &'h str {
    let line = head.iter().find(|line| line.to_ascii_lowercase().starts_with(start));
    line.map_or("", |line| &line[start.len()..])
}
