//! What each sink updates, behind one interface.

use anyhow::{Context, Result};
use blackbox::edge::Haproxy;
use blackbox::server::Server;
use fakes::kubernetes::{ControlPlane, path_of};
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::read_to_string;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::MetadataExt;
use tempfile::TempDir;

/// The port of the service `web` in HAProxy, and at its virtual IP.
pub const FRONT_PORT: u16 = 10_000;

/// So many connections through a proxy reach each of a few instances.
const CONNECTIONS: usize = 60;

/// What the sink does in Kubernetes.
const ALL_VERBS: &[&str] = &["list", "watch", "create", "update", "delete"];

pub type Endpoints = BTreeSet<SocketAddr>;

/// Undoes [`Target::obstruct`].
pub type Repair<'t> = Box<dyn FnOnce() -> Result<()> + 't>;

/// What a sink updates.
pub trait Target {
    /// The block of the sink, whose name is `out`.
    fn block(&self) -> Result<String>;

    /// Keeps the sink from doing its work. It is called before the sink starts.
    fn obstruct(&self) -> Result<Repair<'_>>;

    /// Where clients of the service `web` arrive. `node` runs the sink.
    fn endpoints(&self, node: &Server) -> Result<Endpoints>;

    /// A text that changes whenever clients are disturbed or the target is written.
    fn revision(&self, node: &Server) -> Result<String>;
}

/// The file of a template.
pub struct File(TempDir);

impl File {
    pub fn start() -> Result<File> {
        Ok(File(TempDir::new()?))
    }
}

impl Target for File {
    fn obstruct(&self) -> Result<Repair<'_>> {
        let in_the_way = self.0.path().join("out");
        std::fs::create_dir(&in_the_way)?;

        Ok(Box::new(|| Ok(std::fs::remove_dir(in_the_way)?)))
    }

    fn block(&self) -> Result<String> {
        let contents = r#"{{ range service "web" }}{{ .Address }}:{{ .Port }} {{ end }}"#;
        let file = self.0.path().join("out");

        Ok(format!(r#"sink "template" "out" {{ contents = {contents:?} destination = {file:?} }}"#))
    }

    fn endpoints(&self, _: &Server) -> Result<Endpoints> {
        let text = std::fs::read_to_string(self.0.path().join("out"))?;

        text.split_whitespace().map(|word| Ok(word.parse()?)).collect()
    }

    fn revision(&self, _: &Server) -> Result<String> {
        let file = std::fs::metadata(self.0.path().join("out"))?;

        Ok(format!("inode {} of {:?}", file.ino(), file.modified()?))
    }
}

/// The real HAProxy.
#[derive(Default)]
pub struct Proxy(Haproxy);

impl Target for Proxy {
    fn obstruct(&self) -> Result<Repair<'_>> {
        occupy(80)
    }

    fn block(&self) -> Result<String> {
        let directory = &self.0.directory;

        Ok(format!(r#"sink "haproxy" "out" {{ groups = ["external"] run_dir = {directory:?} }}"#))
    }

    fn endpoints(&self, _: &Server) -> Result<Endpoints> {
        reached_through(SocketAddr::from(([127, 0, 0, 1], FRONT_PORT)))
    }

    fn revision(&self, _: &Server) -> Result<String> {
        Ok(format!("worker {}", self.0.worker()?))
    }
}

/// The virtual IP of the service.
pub struct VirtualIp;

impl Target for VirtualIp {
    fn obstruct(&self) -> Result<Repair<'_>> {
        occupy(FRONT_PORT)
    }

    fn block(&self) -> Result<String> {
        Ok(r#"sink "vip" "out" { datapath = "user" range = "127.9.0.0/16" }"#.to_owned())
    }

    fn endpoints(&self, node: &Server) -> Result<Endpoints> {
        reached_through(SocketAddr::new(self.revision(node)?.parse()?, FRONT_PORT))
    }

    /// Clients keep the address in their caches.
    fn revision(&self, node: &Server) -> Result<String> {
        let dug = node.dig("web.consul.l4lb.thisdcos.directory")?;

        Ok(dug.data().first().with_context(|| format!("{dug:?}"))?.to_string())
    }
}

/// A namespace in the real API server of Kubernetes.
pub struct Namespace(ControlPlane);

impl Namespace {
    pub fn start() -> Result<Namespace> {
        Ok(Namespace(ControlPlane::start_at(Ipv4Addr::LOCALHOST.into())?))
    }

    /// The address of the API server.
    pub fn address(&self) -> SocketAddr {
        self.0.address
    }

    /// The block for a new account that may write.
    pub fn block_of(&self, account: &str) -> Result<String> {
        self.0.allow(account, "out", ALL_VERBS)?;
        let keys = self.0.account(account)?;

        Ok(format!(r#"sink "kubernetes" "out" {{ {keys} namespace = "out" services = ["web"] }}"#))
    }

    /// Refuses all further writes of an account.
    pub fn forbid_writes(&self, account: &str) -> Result<()> {
        self.0.allow(account, "out", &["list", "watch"])
    }

    fn list(&self, kind: &str) -> Result<Vec<Value>> {
        Ok(serde_json::from_value(self.0.get(&path_of(kind, "out"))?["items"].take())?)
    }
}

impl Target for Namespace {
    fn obstruct(&self) -> Result<Repair<'_>> {
        self.forbid_writes("writer")?;

        Ok(Box::new(|| self.0.allow("writer", "out", ALL_VERBS)))
    }

    fn block(&self) -> Result<String> {
        self.block_of("writer")
    }

    fn endpoints(&self, _: &Server) -> Result<Endpoints> {
        let mut endpoints = Endpoints::new();

        for slice in self.list("endpointslices")? {
            for endpoint in slice["endpoints"].as_array().into_iter().flatten() {
                let address = endpoint["addresses"][0].as_str().context("no address")?;
                endpoints.insert(format!("{address}:{}", slice["ports"][0]["port"]).parse()?);
            }
        }

        Ok(endpoints)
    }

    fn revision(&self, _: &Server) -> Result<String> {
        let objects = [self.list("services")?, self.list("endpointslices")?].concat();

        Ok(objects.iter().map(|object| object["metadata"]["resourceVersion"].to_string()).collect())
    }
}

/// Takes a port of the test's own network away from a proxy.
fn occupy(port: u16) -> Result<Repair<'static>> {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?;

    Ok(Box::new(|| {
        drop(listener);
        Ok(())
    }))
}

/// The instances that respond at the address of a proxy. Each sends its own address.
fn reached_through(proxy: SocketAddr) -> Result<Endpoints> {
    (0..CONNECTIONS).map(|_| Ok(read_to_string(TcpStream::connect(proxy)?)?.parse()?)).collect()
}
