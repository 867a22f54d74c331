//! A fake Docker daemon with the three requests that a source makes: events, the list of containers, and inspections.
//!
//! No container runs. Tests of what a real daemon reports use a real one.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use crate::http::{Content, Reply, Request, Server};
use crate::stream::Hub;

/// Docker's stream has no heartbeats.
const NEVER: Duration = Duration::from_secs(86_400);

/// The fake. Its port and connections are closed when it is dropped.
#[derive(Debug)]
pub struct Docker {
    /// Its HTTP server.
    pub http: Server,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// The inspection of each container, by its id.
    containers: Mutex<BTreeMap<String, Value>>,
    events: Hub,
}

impl Docker {
    /// Listens at this address, without containers.
    pub fn start(addr: SocketAddr, seed: u64) -> Result<Docker> {
        let shared = Arc::new(Shared { containers: Mutex::default(), events: Hub::new("", NEVER) });
        let of = Arc::clone(&shared);
        let http = Server::start(addr, seed, Box::new(move |request| of.answer(request)))?;
        Ok(Docker { http, shared })
    }

    /// Its address as in `DOCKER_HOST`.
    pub fn host(&self) -> String {
        format!("tcp://{}", self.http.addr)
    }

    /// Adds a container that exposes a port at its own address in a /24. Its name is also its id.
    pub fn run(&self, name: &str, endpoint: SocketAddr, labels: &Value) {
        let port = format!("{}/tcp", endpoint.port());
        let network = json!({ "IPAddress": endpoint.ip(), "IPPrefixLen": 24 });
        let container = json!({
            "Id": name, "Name": format!("/{name}"), "State": { "Running": true },
            "Config": { "Image": "nginx", "Labels": labels, "ExposedPorts": { &port: {} } },
            "NetworkSettings": { "Ports": { &port: null }, "Networks": { "lan": network } },
        });
        self.shared.containers().insert(name.to_owned(), container);
        self.report("start", name);
    }

    /// Removes a container.
    pub fn remove(&self, name: &str) {
        self.shared.containers().remove(name);
        self.report("die", name);
    }

    /// Replaces or removes the inspection of a container, without an event.
    pub fn put(&self, id: &str, inspection: Option<Value>) {
        let mut all = self.shared.containers();
        all.remove(id);
        all.extend(inspection.map(|it| (id.to_owned(), it)));
    }

    /// The event streams of all clients.
    pub fn events(&self) -> &Hub {
        &self.shared.events
    }

    /// Sends an event about a container.
    pub fn report(&self, action: &str, id: &str) {
        let event = json!({ "Type": "container", "Action": action, "Actor": { "ID": id } });
        self.shared.events.send(format!("{event}\n"));
    }
}

impl Shared {
    fn containers(&self) -> MutexGuard<'_, BTreeMap<String, Value>> {
        self.containers.lock().expect("no holder panics")
    }

    fn answer(&self, request: &Request) -> Reply {
        let listed = |one: &Value| json!({ "Id": one["Id"], "Names": [one["Name"]] });
        match request.path.split('/').collect::<Vec<_>>()[1..] {
            ["events"] => Reply {
                content: Content::Stream(self.events.subscribe("")),
                ..Reply::of(200, "application/json", "")
            },
            ["containers", "json"] => {
                Reply::json(200, &self.containers().values().map(listed).collect())
            }
            ["containers", id, "json"] => match self.containers().get(id) {
                Some(container) => Reply::json(200, container),
                None => Reply::message(404, &format!("No such container: {id}")),
            },
            _ => Reply::message(404, "page not found"),
        }
    }
}
