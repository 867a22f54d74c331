//! The cluster of the production guide on six machines, a second datacenter on some days, and the commands of its operator.
//!
//! The test's own host runs the orchestrators and the site's DNS server.

mod configuration;
mod firewall;
mod founding;
mod machine;
mod rebuilding;
mod secondary;
mod tokens;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use blackbox::cluster::CLIENT;
use blackbox::netns::Network;
use blackbox::server::Process;
use blackbox::wait::until_at_ease;
use serde_json::Value;

use crate::cast::{Node, Orchestrator, Protection};
use crate::diary::Diary;
pub use firewall::Firewall;
pub use machine::{Machine, Outage};
pub use tokens::Token;

/// The domain in which the site's DNS server knows the orchestrators.
pub const DOMAIN: &str = "site.example";

/// The file at which the agent of a worker also serves its API.
pub const HTTP_SOCKET: &str = "http.sock";

/// The directory at the edge from which the HAProxy sink reads its templates. It is empty in the morning.
pub const HAPROXY_TEMPLATES: &str = "templates";

/// How long an operator keeps trying a command. It is longer than any mishap and an election after it.
const PERSISTENCE: Duration = Duration::from_secs(60);

/// The pause between two tries of an operator.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The machines, and what their operator knows.
pub struct Site {
    pub protection: Protection,
    /// The kubeconfig of the day's Kubernetes, if it has one.
    kubeconfig: Option<PathBuf>,
    /// The nodes of both datacenters.
    pub nodes: Vec<Node>,
    directory: PathBuf,
    machines: Vec<Machine>,
    management_token: Mutex<String>,
    pub diary: &'static Diary,
    _dns_server: Process,
}

impl Site {
    /// Prepares the machines. No node runs before [`Site::found`].
    pub fn new(
        network: &Network,
        protection: Protection,
        nodes: Vec<Node>,
        kubeconfig: Option<PathBuf>,
        diary: &'static Diary,
    ) -> Result<Site> {
        let directory = tempfile::tempdir()?.keep();

        for node in &nodes {
            Machine::mount_disk(&directory.join(node.name()))?;
        }

        let machine = |node: Node| Machine::new(node, network, &directory.join(node.name()), diary);
        let machines = nodes.iter().copied().map(machine).collect::<Result<_>>()?;

        Ok(Site {
            protection,
            kubeconfig,
            nodes,
            directory,
            machines,
            management_token: Mutex::default(),
            diary,
            _dns_server: start_dns_server()?,
        })
    }

    pub fn machine(&self, node: Node) -> &Machine {
        &self.machines[node as usize]
    }

    /// A file of the operator.
    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// The snapshot that the operator saved before the first mishap.
    pub fn backup(&self) -> String {
        self.file("backup.snap").display().to_string()
    }

    /// The secret of the management token; empty without ACLs.
    pub fn management_token(&self) -> String {
        self.management_token.lock().expect("no thread panics while it holds the token").clone()
    }

    /// The secret with which a program works; empty without ACLs.
    pub fn secret(&self, token: Token) -> String {
        match self.protection {
            Protection::None => String::new(),
            _ => token.secret(),
        }
    }

    /// Runs a command of rutter on a machine, with the management token.
    pub fn rutter(&self, node: Node, words: &[&str]) -> Result<String> {
        self.machine(node).rutter(&self.management_token(), words)
    }

    /// Reads from the API of a node, with the management token.
    pub fn get(&self, node: Node, path: &str) -> Result<Value> {
        self.machine(node).call("GET", path, &self.management_token(), &Value::Null)
    }

    /// Repeats a step at a server that has a leader until the step succeeds, as an operator would.
    pub fn persist<T>(&self, what: &str, mut step: impl FnMut(Node) -> Result<T>) -> Result<T> {
        until_at_ease(what, PERSISTENCE, RETRY_PAUSE, || step(self.working_server()?))
    }

    /// Repeats a step in the network of the edge until the step succeeds. It needs no server.
    pub fn persist_at_edge(&self, what: &str, step: impl Fn() -> Result<()> + Sync) -> Result<()> {
        let edge = self.machine(Node::Edge);

        until_at_ease(what, PERSISTENCE, RETRY_PAUSE, || edge.host.in_its_network(&step))
    }

    /// Repeats a command until it succeeds, and adds it to the timeline.
    pub fn operate(&self, words: &[&str]) -> Result<String> {
        let command = format!("rutter {}", words.join(" "));
        let output = self.persist(&command, |server| self.rutter(server, words))?;

        self.diary.note(format!("the operator ran `{command}`"));
        Ok(output)
    }

    /// A server of dc1 that has a leader.
    pub fn working_server(&self) -> Result<Node> {
        let has_leader =
            |server: &Node| self.get(*server, "/v1/status/leader").is_ok_and(|leader| leader != "");

        Node::SERVERS.into_iter().find(has_leader).context("no server has a leader")
    }

    /// The server that reads an orchestrator.
    pub fn lease_holder(&self, orchestrator: Orchestrator) -> Result<Node> {
        let is_active =
            |source: &Value| source["Kind"] == orchestrator.name() && source["State"] != "standby";

        until_at_ease("the holder of a lease", PERSISTENCE, RETRY_PAUSE, || {
            for server in Node::SERVERS {
                let sources = self.get(server, "/v1/rutter/sources").unwrap_or_default();
                if sources.as_array().is_some_and(|sources| sources.iter().any(is_active)) {
                    return Ok(server);
                }
            }
            bail!("no server reads {}", orchestrator.name())
        })
    }

    /// Gives a node with an empty data directory what the manual prescribes before its first start.
    pub fn prepare_new_node(&self, node: Node) -> Result<()> {
        match self.protection {
            Protection::None | Protection::AutoEncrypt => Ok(()),
            Protection::OperatorSecure => self.prepare_data_directory(node),
            Protection::Init => self.invite_and_join(node),
        }
    }

    fn invite_and_join(&self, node: Node) -> Result<()> {
        let invite: &[&str] = if node.is_server() { &["invite", "-server"] } else { &["invite"] };

        // A restore or a new root may void an invitation, so each try gets its own.
        self.persist(&format!("`rutter join` on {node}"), |server| {
            if self.machine(node).is_lost() {
                return Ok(());
            }

            let printed = self.rutter(server, invite)?;
            let invitation = printed.lines().next().context("no invitation was printed")?;

            self.machine(node).set_up(&["join", invitation])
        })
    }

    fn prepare_data_directory(&self, node: Node) -> Result<()> {
        let prepare = format!("-prepare={}", self.machine(node).data().display());
        let mut words = vec!["operator", "secure", &prepare];
        if node.is_server() {
            words.push("-server");
        }

        self.persist("the files of a new node", |server| self.rutter(server, &words)).map(drop)
    }

    /// Waits until a server has its vote. Before that it does not count for the majority. A client agent needs none.
    pub fn wait_for_vote(&self, node: Node) -> Result<()> {
        if !node.is_server() {
            return Ok(());
        }

        until_at_ease(&format!("the vote of {node}"), PERSISTENCE, RETRY_PAUSE, || {
            if self.machine(node).is_lost() {
                return Ok(());
            }

            let id = std::fs::read_to_string(self.machine(node).data().join("node-id"))?;
            let listed = self.get(node, "/v1/operator/raft/configuration")?;

            let mut servers = listed["Servers"].as_array().into_iter().flatten();
            ensure!(
                servers.any(|server| server["ID"] == id.trim() && server["Voter"] == true),
                "{listed}"
            );
            Ok(())
        })
    }

    /// Writes the output of each node into a directory.
    pub fn save_logs(&self, directory: &Path) -> Result<()> {
        for &node in &self.nodes {
            std::fs::write(directory.join(format!("{node}.log")), self.machine(node).log())?;
        }
        Ok(())
    }
}

/// Starts a real dnsmasq, which knows only the site's own domain and denies every other name.
fn start_dns_server() -> Result<Process> {
    let mut dnsmasq = Command::new("dnsmasq");
    dnsmasq.args(["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts"]);
    dnsmasq.arg("--bind-interfaces").arg(format!("--listen-address={CLIENT}"));
    dnsmasq.arg("--address=/#/").arg(format!("--local=/{DOMAIN}/"));

    for orchestrator in Orchestrator::ALL {
        dnsmasq.arg(format!("--host-record={}.{DOMAIN},{CLIENT}", orchestrator.name()));
    }

    Process::capture(&mut dnsmasq)
}
