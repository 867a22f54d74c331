//! A Consul to import from, made of the responses in `testing/fixtures/consul`.
//!
//! | mode | what is served |
//! |---|---|
//! | [`Consul::replaying`] | recorded responses to exactly the recorded `GET`s; 404 for all else; nothing blocks |
//! | [`Consul::live`] | the rows of those responses, which writes change; blocking queries wait for the next change |

mod reads;
mod recorded;
mod writes;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Result;
use hyper::Method;
use serde_json::Value;
use tokio::sync::watch;

use crate::http::{Reply, Request, Server};

/// The index of a live Consul at its start. It is far above that of a new rutter, as in a cluster that has run for years.
pub const FIRST_INDEX: u64 = 5_000_000;

/// The data of a live Consul. Rows have the shapes of the recorded responses.
#[derive(Debug, Clone, Default)]
pub struct Data {
    /// The index of all lists but the services.
    pub index: u64,
    /// The index of the list of services.
    pub services_index: u64,
    /// Nodes by name.
    pub nodes: BTreeMap<String, Value>,
    /// Instances by node and id.
    pub instances: BTreeMap<(String, String), Value>,
    /// Checks by node and id.
    pub checks: BTreeMap<(String, String), Value>,
    /// Keys.
    pub keys: BTreeMap<String, Value>,
    /// Prepared queries by id.
    pub queries: BTreeMap<String, Value>,
    /// Config entries by kind and name.
    pub entries: BTreeMap<(String, String), Value>,
    /// The names of the namespaces, which only Consul Enterprise has.
    pub namespaces: Vec<String>,
    /// The token that requests must have.
    pub token: Option<String>,
    /// Whether the token has lost its permissions, so that lists are empty and marked as filtered.
    pub is_filtering: bool,
    /// Whether it rejects the `Interval` of a check, as Consul 1.7 does.
    pub is_old: bool,
}

/// A server.
#[derive(Debug)]
pub struct Consul {
    /// Its port, for faults and counts of requests.
    pub server: Server,
    data: watch::Sender<Data>,
}

impl Consul {
    /// Replays stories, such as `23-catalog-reads`. Of several responses to a request, it has the longest.
    pub fn replaying(stories: &[&str]) -> Result<Consul> {
        let responses = recorded::responses(stories);
        let handler = move |request: &Request| {
            let parameter = |(name, value): &(String, String)| match value.is_empty() {
                true => name.clone(),
                false => format!("{name}={value}"),
            };
            let query: Vec<String> = request.query.iter().map(parameter).collect();
            let url = format!("{}?{}", request.path, query.join("&"));
            match responses.get(url.trim_end_matches('?')) {
                Some((index, body)) if request.method == Method::GET => {
                    Reply::json(200, body).header("x-consul-index", index)
                }
                _ => not_found(),
            }
        };
        let server = Server::start(any_port(), 0, Box::new(handler))?;
        Ok(Consul { server, data: watch::Sender::default() })
    }

    /// Serves the recorded rows, and accepts writes.
    pub fn live() -> Result<Consul> {
        let data = watch::Sender::new(recorded::data());
        let shared = data.clone();
        let watched = data.subscribe();
        let server =
            Server::start(any_port(), 0, Box::new(move |request| respond(&shared, request)))?;
        server.delay(Box::new(move |request| {
            let number =
                |name| request.all(name).next()?.trim_end_matches("ms").parse::<u64>().ok();
            let known = number("index").unwrap_or(0);
            let wait = number("wait").unwrap_or(300_000);
            let mut watched = watched.clone();
            let path = request.path.clone();
            Box::pin(async move {
                if known >= watched.borrow_and_update().index_of(&path) {
                    let _timed_out =
                        tokio::time::timeout(Duration::from_millis(wait), watched.changed()).await;
                }
            })
        }));
        Ok(Consul { server, data })
    }

    /// Its URL.
    pub fn url(&self) -> String {
        format!("http://{}", self.server.addr)
    }

    /// A copy of its data.
    pub fn data(&self) -> Data {
        self.data.borrow().clone()
    }

    /// Changes the data in a way that no request can, and wakes all blocking queries.
    pub fn change(&self, change: impl FnOnce(&mut Data)) {
        self.data.send_modify(|data| {
            data.index += 1;
            data.services_index = data.index;
            change(data);
        });
    }
}

impl Data {
    fn index_of(&self, path: &str) -> u64 {
        if path == "/v1/catalog/services" { self.services_index } else { self.index }
    }
}

fn any_port() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, 0).into()
}

fn not_found() -> Reply {
    Reply::of(404, "text/plain", "Invalid URL path: not a recognized HTTP API endpoint\n")
}

fn respond(data: &watch::Sender<Data>, request: &Request) -> Reply {
    let given = request.header("x-consul-token");
    if data.borrow().token.as_deref().is_some_and(|token| given != Some(token)) {
        // A proxy may repeat what it has received.
        return Reply::of(
            403,
            "text/plain",
            format!("ACL not found: {}", given.unwrap_or_default()),
        );
    }
    if request.method == Method::GET {
        return reads::respond(&data.borrow(), request);
    }
    let mut reply = not_found();
    data.send_modify(|data| reply = writes::respond(data, request));
    reply
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
