//! Starts a server on a free port, and sends raw HTTP requests to it.

use catalog::{Acl, View};
use doubles::{FakeAgent, FakeCatalog, FakeProcess};
use model::TextMap;
use prometheus_client::registry::Registry;
use rutter_http::{Context, Identity, Listener, Server, Settings};
use serde_json::Value;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;
pub use testkit::wait::soon as until;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use uuid::Uuid;

/// Under callgrind on a busy machine, a route that examines the whole catalog takes more than half a minute.
const RESPONSE_LIMIT: Duration = Duration::from_secs(150);

pub struct TestServer {
    pub server: Server,
    pub catalog: Arc<FakeCatalog>,
    pub agent: Arc<FakeAgent>,
    pub process: Arc<FakeProcess>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply {
    pub status: u16,
    pub headers: Vec<(String, String)>,
    pub body: String,
}

impl Reply {
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }

    /// The status and the body, to compare both at once.
    pub fn said(&self) -> (u16, &str) {
        (self.status, &self.body)
    }

    #[track_caller]
    pub fn json(&self) -> Value {
        let parsed = serde_json::from_str(&self.body);
        parsed.unwrap_or_else(|_| panic!("no JSON: {} {}", self.status, self.body))
    }

    pub fn index(&self) -> u64 {
        self.header("X-Consul-Index").expect("an index").parse().expect("a number")
    }
}

/// Lets `/metrics` show the meters of the server.
pub fn with_metrics(context: &mut Context) {
    let mut registry = Registry::default();
    context.metrics.register(&mut registry);
    context.exposition = rutter_http::Exposition::new(registry);
}

/// A socket on a free port.
pub fn socket() -> TcpListener {
    net::listen(SocketAddr::from(([127, 0, 0, 1], 0))).expect("a free port")
}

/// A server with these listeners.
pub fn start_on(ports: Vec<Listener>, acl: Acl, change: impl FnOnce(&mut Context)) -> TestServer {
    let catalog = FakeCatalog::with(View::new(acl), Vec::new());
    let agent = FakeAgent::new("n1", Arc::clone(&catalog));
    let process = Arc::new(FakeProcess::default());
    let mut context = Context {
        identity: Identity {
            node_name: "n1".into(),
            node_id: Uuid::from_u128(1),
            node_meta: TextMap::new(),
            datacenter: "dc1".to_owned(),
            primary_datacenter: "dc1".to_owned(),
            version: "1.22.0".to_owned(),
            revision: String::new(),
            build_date: "2026-01-01T00:00:00Z".to_owned(),
            address: [127, 0, 0, 1].into(),
            server_address: SocketAddr::from(([127, 0, 0, 1], 8300)),
            serf_lan_port: 8301,
            join_port: 8301,
            wan_join_port: 8302,
            serf_wan_port: 8302,
            http_port: 8500,
            dns_port: 8600,
            server: true,
            bootstrap: true,
            bootstrap_expect: 0,
            encrypted: false,
            dev_mode: false,
            data_dir: String::new(),
        },
        settings: Settings::default(),
        limits: net::http::Limits::default(),
        datacenters: catalog.datacenters(),
        backups: None,
        membership: None,
        pool: None,
        log: None,
        names: None,
        registrar: Arc::<FakeAgent>::clone(&agent),
        sources: None,
        sinks: None,
        subscribers: Vec::new(),
        certificates: None,
        lifecycle: Arc::<FakeProcess>::clone(&process),
        metrics: rutter_http::Metrics::default(),
        exposition: rutter_http::Exposition::default(),
    };
    change(&mut context);
    let own = Arc::clone(ports[0].dialects.last().expect("a dialect"));
    let server = rutter_http::serve(ports, own, context).expect("started");
    TestServer { server, catalog, agent, process }
}

impl TestServer {
    pub fn address(&self) -> SocketAddr {
        self.server.addresses()[0]
    }

    pub async fn ask(&self, method: &str, path: &str, headers: &str, body: &str) -> Reply {
        ask(self.address(), method, path, headers, body).await
    }

    pub async fn get(&self, path: &str) -> Reply {
        self.ask("GET", path, "", "").await
    }

    /// The JSON of a read that must succeed.
    pub async fn json(&self, path: &str) -> Value {
        let reply = self.get(path).await;
        assert_eq!(reply.status, 200, "GET {path}: {}", reply.body);
        reply.json()
    }

    /// Sends a read that may wait, in a task of its own.
    pub fn begin(&self, path: &str) -> JoinHandle<Reply> {
        let at = self.address();
        let path = path.to_owned();
        tokio::spawn(async move { ask(at, "GET", &path, "", "").await })
    }

    pub async fn put(&self, path: &str, body: &str) -> Reply {
        self.ask("PUT", path, "", body).await
    }

    #[track_caller]
    pub fn must(&self, path: &str, body: &str) -> impl Future<Output = ()> + use<'_> {
        let place = std::panic::Location::caller();
        let path = path.to_owned();
        let body = body.to_owned();
        async move {
            let reply = self.put(&path, &body).await;
            assert_eq!(reply.status, 200, "{place}: PUT {path}: {}", reply.body);
        }
    }
}

/// Sends a request on its own connection. `headers` contains complete lines.
pub async fn ask(at: SocketAddr, method: &str, path: &str, headers: &str, body: &str) -> Reply {
    let (reply, body) = ask_bytes(at, method, path, headers, body).await;
    Reply { body: String::from_utf8_lossy(&body).into_owned(), ..reply }
}

/// The same with the body as bytes.
pub async fn ask_bytes(
    at: SocketAddr,
    method: &str,
    path: &str,
    headers: &str,
    body: &str,
) -> (Reply, Vec<u8>) {
    let mut stream = TcpStream::connect(at).await.expect("connected");
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: h\r\nConnection: close\r\n{headers}Content-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(head.as_bytes()).await.expect("sent");
    stream.write_all(body.as_bytes()).await.expect("sent");
    let mut answer = Vec::new();
    let reading = stream.read_to_end(&mut answer);
    tokio::time::timeout(RESPONSE_LIMIT, reading).await.expect("in time").expect("read");
    parse(&answer)
}

fn parse(answer: &[u8]) -> (Reply, Vec<u8>) {
    let end = answer.windows(4).position(|part| part == b"\r\n\r\n").expect("a head");
    let head = String::from_utf8_lossy(&answer[..end]);
    let mut lines = head.lines();
    let status = lines.next().expect("a status line").split(' ').nth(1).expect("a status");
    let headers = lines.map(|line| line.split_once(": ").expect("a header"));
    let reply = Reply {
        status: status.parse().expect("a number"),
        headers: headers.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        body: String::new(),
    };
    let body = &answer[end + 4..];
    match reply.header("Transfer-Encoding") {
        Some(_) => (reply, decode_chunks(body)),
        None => (reply, body.to_vec()),
    }
}

/// Decodes a chunked body, which must be complete.
fn decode_chunks(mut chunks: &[u8]) -> Vec<u8> {
    let mut body = Vec::new();
    loop {
        let end = chunks.windows(2).position(|part| part == b"\r\n").expect("a length");
        let length = std::str::from_utf8(&chunks[..end]).expect("text");
        let length = usize::from_str_radix(length, 16).expect("a length");
        body.extend_from_slice(&chunks[end + 2..end + 2 + length]);
        chunks = &chunks[end + 2 + length + 2..];
        if length == 0 {
            assert!(chunks.is_empty(), "more than one answer");
            return body;
        }
    }
}
