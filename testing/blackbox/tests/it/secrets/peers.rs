//! The servers that the agent talks to, each of which fails in its own way.

use anyhow::Result;
use blackbox::stand_in::{ANY_PORT, Background, Exchange, response};
use serde_json::json;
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
        let bodies = Arc::<Mutex<String>>::default();

        let received = Arc::clone(&bodies);
        let server = Background::answering(ANY_PORT, move |request| {
            received.lock().unwrap().push_str(&String::from_utf8_lossy(&request.body));
            respond(request, behaviour)
        })?;
        Ok(Peer { name, address: server.detach().to_string(), bodies })
    }

    /// The bodies of all requests so far.
    pub fn bodies(&self) -> String {
        self.bodies.lock().unwrap().clone()
    }
}

fn respond(request: &Exchange, behaviour: Behaviour) -> Vec<u8> {
    let target = &request.path;
    let status = match behaviour {
        Behaviour::Status(status) => format!("{status} -"),
        Behaviour::Redirect => format!("307 -\r\nLocation: http://{CLOSED}{target}"),
        Behaviour::MalformedRedirect => format!("307 -\r\nLocation: http://[{target}"),
        Behaviour::Garbage => return b"\x00\xff garbage\r\n\r\n".to_vec(),
    };

    let credentials = ["x-api-key: ", "authorization: basic ", "x-amz-security-token: "]
        .map(|start| after(&request.head, start))
        .join(" ");
    let message = format!("status {}: {credentials} may not use {target}", &status[..3]);
    response(status, json!({ "__type": "Rejected", "message": message }).to_string())
}

/// The rest of the line that begins with `start`, which is in lower case.
fn after<'h>(head: &'h str, start: &str) -> &'h str {
    let line = head.lines().find(|line| line.to_ascii_lowercase().starts_with(start));
    line.map_or("", |line| &line[start.len()..])
}
