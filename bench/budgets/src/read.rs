//! One health read over HTTP, from socket to socket, including the client's few instructions.
//!
//! Server and client run alternately on one thread. The whole request is counted, because that is what a client pays
//! for, and because the server may change when it renders a response and what it caches.

use crate::world;
use anyhow::{Context as _, Result, ensure};
use doubles::{FakeAgent, FakeCatalog, FakeProcess};
use model::TextMap;
use rutter_http::{Context, Identity, Listener, Server, Settings};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use uuid::Uuid;

const ROUNDS: usize = 200;
const REQUEST: &[u8] =
    b"GET /v1/health/service/service-7?passing HTTP/1.1\r\nHost: localhost\r\n\r\n";

/// Three instances, read repeatedly.
pub fn three() -> Result<usize> {
    run(3, false)
}

/// A hundred instances, read repeatedly.
pub fn hundred() -> Result<usize> {
    run(100, false)
}

/// A hundred instances, one of which has changed since the last read.
pub fn changed() -> Result<usize> {
    run(100, true)
}

fn run(instances: usize, changes: bool) -> Result<usize> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let catalog = FakeCatalog::with(world::view(20, instances), Vec::new());
    let server = {
        let _entered = runtime.enter();
        let listener = net::listen(SocketAddr::from(([127, 0, 0, 1], 0)))?;
        let api = consul_api::Consul::with(&[]);
        rutter_http::serve(
            vec![Listener::new(listener, vec![api.clone()])],
            api,
            context(&catalog),
        )?
    };
    let mut client = Client::connect(&runtime, &server)?;
    for _ in 0..10 {
        client.read(&runtime)?;
    }
    let mut least = usize::MAX;
    let mut failure = None;
    // One by one, so that the change itself is not counted.
    for round in 0..ROUNDS {
        if changes {
            let number = 7 * instances + round % instances;
            let nodes = 20 * instances / 10;
            let output = format!("HTTP GET: 200 OK ({round})");
            catalog.write(world::registration("service-7", number, nodes, &output));
        }
        crate::measured(|| match client.read(&runtime) {
            Ok(length) => least = least.min(length),
            Err(error) => failure = Some(error),
        });
    }
    failure.map_or(Ok(()), Err)?;
    ensure!(least > 200 * instances, "a response of {least} bytes is too short");
    Ok(ROUNDS)
}

struct Client {
    stream: TcpStream,
    buffer: Vec<u8>,
}

impl Client {
    fn connect(runtime: &Runtime, server: &Server) -> Result<Client> {
        let stream = runtime.block_on(TcpStream::connect(server.addresses()[0]))?;
        Ok(Client { stream, buffer: Vec::with_capacity(1 << 20) })
    }

    /// Sends one request and returns the length of the body.
    fn read(&mut self, runtime: &Runtime) -> Result<usize> {
        runtime.block_on(async {
            self.buffer.clear();
            self.stream.write_all(REQUEST).await?;
            let mut whole = usize::MAX;
            let mut body = 0;
            while self.buffer.len() < whole {
                ensure!(
                    self.stream.read_buf(&mut self.buffer).await? > 0,
                    "the connection was closed"
                );
                if whole == usize::MAX {
                    let Some((head, length)) = lengths(&self.buffer)? else { continue };
                    whole = head + length;
                    body = length;
                }
            }
            ensure!(self.buffer.starts_with(b"HTTP/1.1 200"), "the request was rejected");
            Ok(body)
        })
    }
}

/// The lengths of a response's head and body, once the head is complete.
fn lengths(answer: &[u8]) -> Result<Option<(usize, usize)>> {
    let Some(end) = answer.windows(4).position(|four| four == b"\r\n\r\n") else { return Ok(None) };
    let head = std::str::from_utf8(&answer[..end])?.to_ascii_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    Ok(Some((end + 4, length.context("a response without a length")?.parse()?)))
}

fn context(catalog: &Arc<FakeCatalog>) -> Context {
    Context {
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
        sources: None,
        sinks: None,
        subscribers: Vec::new(),
        registrar: FakeAgent::new("n1", Arc::clone(catalog)),
        certificates: None,
        lifecycle: Arc::new(FakeProcess::default()),
        metrics: rutter_http::Metrics::default(),
        exposition: rutter_http::Exposition::default(),
    }
}
