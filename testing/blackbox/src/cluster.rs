//! Servers on hosts of a private network, with their usual ports, and the faults of that network.
//!
//! The test itself is a host of the network too, so it must run on a machine of its own (`own_machine`). Partitions
//! separate only the servers: the test always reaches all of them.

mod loopback;
mod readers;
mod workload;

pub use loopback::{three_on_loopback, three_on_loopback_with};
pub use readers::while_reading;
pub use workload::Workload;

use std::any::type_name;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::clock::WallClock;
use crate::commands::Cli;
use crate::disk::Disk;
use crate::http::Http;
use crate::netns::{Host, Network};
use crate::own_machine::for_test_of;
use crate::server::{Launch, Server};
use crate::wait::until_at_ease;

/// The programs that a cluster and its usual clients need.
pub const TOOLS: &[&str] = &["cc", "curl", "dig", "nft", "nsenter"];

/// The address of the test.
pub const CLIENT: Ipv4Addr = Ipv4Addr::new(10, 0, 77, 100);

/// Long enough for an election and for gossip to notice a failure, on a busy machine too.
const LONG: Duration = Duration::from_secs(90);

/// How many lines of each server's output a failed test reports.
const REPORTED_LINES: usize = 60;

/// The hosts of the servers. Host 0 is `n1` at 10.0.77.1, and so on.
#[derive(Debug)]
pub struct Cluster {
    /// The hosts.
    pub nodes: Vec<Node>,
    _network: Network,
}

/// A host and its server.
#[derive(Debug)]
pub struct Node {
    server: Option<Server>,
    /// The arguments of the server's next start, besides its directory and client address.
    pub flags: Vec<String>,
    /// The environment of its next start, besides that of the disk.
    pub env: Vec<(&'static str, String)>,
    /// The host's name, and so that of the node.
    pub name: String,
    /// Its address.
    pub address: Ipv4Addr,
    /// The host.
    pub host: Host,
    /// The container in which the server runs, if any.
    container: Option<Host>,
    disk: Disk,
    is_server: bool,
}

/// Waits for a state of a cluster.
pub fn eventually<T>(what: &str, probe: impl FnMut() -> Result<T>) -> Result<T> {
    until_at_ease(what, LONG, Duration::from_millis(50), probe)
}

/// Runs [`Cluster::with_hosts`] on a machine of its own. `scenario` must be a closure that is written in the test.
pub fn on_hosts<S: FnOnce(&mut Cluster) -> Result<()>>(count: u8, scenario: S) -> Result<()> {
    for_test_of(type_name::<S>(), TOOLS, || Cluster::with_hosts(count, scenario))
}

/// Runs [`Cluster::with_three`] on a machine of its own. `scenario` must be a closure that is written in the test.
pub fn on_three_servers<S: FnOnce(&mut Cluster) -> Result<()>>(scenario: S) -> Result<()> {
    for_test_of(type_name::<S>(), TOOLS, || Cluster::with_three(scenario))
}

impl Cluster {
    /// Runs a scenario with hosts on which no server runs yet. Its error includes the servers' output.
    ///
    /// Unless their flags are changed, the servers expect three and join the first three hosts.
    pub fn with_hosts(count: u8, scenario: impl FnOnce(&mut Cluster) -> Result<()>) -> Result<()> {
        let network = Network::new()?;
        network.connect_this_process(CLIENT)?;
        let nodes = (1..=count).map(|number| Node::new(&network, number)).collect::<Result<_>>()?;
        let mut cluster = Cluster { nodes, _network: network };
        let ended = scenario(&mut cluster);
        ended.with_context(|| cluster.nodes.iter().map(Node::report).collect::<String>())
    }

    /// Runs a scenario with a cluster of three servers.
    pub fn with_three(scenario: impl FnOnce(&mut Cluster) -> Result<()>) -> Result<()> {
        Cluster::with_hosts(3, |cluster| {
            cluster.start_all()?;
            scenario(cluster)
        })
    }

    /// Starts all servers that do not run, at the same time, and waits until they have [settled](Self::settled).
    pub fn start_all(&mut self) -> Result<usize> {
        std::thread::scope(|scope| {
            let stopped = self.nodes.iter_mut().filter(|node| node.server.is_none());
            let starting: Vec<_> = stopped.map(|node| scope.spawn(|| node.start())).collect();
            starting.into_iter().try_for_each(|one| one.join().expect("a start does not panic"))
        })?;
        self.settled()
    }

    fn running(&self) -> Vec<usize> {
        let has_server = |node: &Node| node.is_server && node.server.is_some();
        (0..self.nodes.len()).filter(|nth| has_server(&self.nodes[*nth])).collect()
    }

    /// The two of the first three hosts that are not this one.
    pub fn others(&self, nth: usize) -> [usize; 2] {
        [(nth + 1) % 3, (nth + 2) % 3]
    }

    /// Waits until these servers agree that one of them leads, and returns it.
    pub fn leader_of(&self, servers: &[usize]) -> Result<usize> {
        eventually("a leader", || {
            let known = |nth: &usize| self.nodes[*nth].leader();
            let leaders = servers.iter().map(known).collect::<Result<BTreeSet<_>>>()?;
            let leads = |nth: &usize| leaders.iter().eq([&self.nodes[*nth].server_address()]);
            servers.iter().copied().find(leads).with_context(|| format!("they know {leaders:?}"))
        })
    }

    /// Waits until the running servers are the voters, are healthy and have the same catalog. Returns the leader.
    pub fn settled(&self) -> Result<usize> {
        self.wait_for_servers(true)
    }

    /// The same while clients write, so that the catalogs are never equal.
    pub fn whole(&self) -> Result<usize> {
        self.wait_for_servers(false)
    }

    fn wait_for_servers(&self, compares: bool) -> Result<usize> {
        let running = self.running();
        let nodes = || running.iter().map(|nth| &self.nodes[*nth]);
        let names: Vec<&str> = nodes().map(|node| node.name.as_str()).collect();
        eventually("all servers to vote, to be healthy and to have the same catalog", || {
            let mut digests = BTreeSet::new();
            for node in nodes() {
                let voters = node.voters()?;
                let healthy = node.passing("consul")?;
                ensure!(voters == names && healthy == names, "{voters:?} vote, {healthy:?} pass");
                if compares {
                    let digest = node.http().get_json("/v1/rutter/digest?stale")?;

                    // Two versions may write the same state in different formats, and so have different digests.
                    let has_one_version = crate::binary::older().is_none();
                    let compared = if has_one_version { &digest } else { &digest["Index"] };
                    digests.insert(compared.to_string());
                }
            }
            ensure!(digests.len() <= 1, "{digests:?}");
            Ok(())
        })?;
        self.leader_of(&running)
    }

    /// Drops all packets from one host to another.
    pub fn cut(&self, from: usize, to: usize) -> Result<()> {
        self.cut_matching(from, to, "")
    }

    /// The same for those that match an expression of nftables.
    pub fn cut_matching(&self, from: usize, to: usize, matches: &str) -> Result<()> {
        let chain = "chain input { type filter hook input priority 0;";
        let from = self.nodes[from].address;
        self.nodes[to]
            .host
            .nft(&format!("table ip cut {{ {chain} ip saddr {from} {matches} drop; }}; }}"))
    }

    /// Drops all packets between a host and the two others.
    pub fn isolate(&self, nth: usize) -> Result<()> {
        let cut = |other| self.cut(nth, other).and(self.cut(other, nth));
        self.others(nth).into_iter().try_for_each(cut)
    }

    /// Ends all partitions.
    pub fn heal(&self) -> Result<()> {
        self.nodes
            .iter()
            .try_for_each(|node| node.host.nft("add table ip cut; delete table ip cut"))
    }
}

impl Node {
    fn new(network: &Network, number: u8) -> Result<Node> {
        let name = format!("n{number}");
        let address = Ipv4Addr::new(10, 0, 77, number);
        let joins = (1..=3).map(|number| format!("-retry-join=10.0.77.{number}"));
        let flags = ["-bootstrap-expect=3".to_owned()].into_iter().chain(joins).collect();
        let host = network.host(&name, address)?;
        let disk = Disk::new()?;
        Ok(Node {
            server: None,
            flags,
            env: vec![],
            name,
            address,
            host,
            container: None,
            disk,
            is_server: true,
        })
    }

    /// Runs the server in a container from now on, whose ports are published at the host's address.
    pub fn use_container(&mut self) -> Result<()> {
        self.container = Some(self.host.container(&self.name, &[8300, 8301, 8500, 8600])?);
        Ok(())
    }

    /// Runs a client agent instead of a server from now on.
    pub fn use_client_agent(&mut self) {
        self.flags.retain(|flag| !flag.starts_with("-bootstrap-expect"));
        self.is_server = false;
    }

    /// Gives the server a wall clock of its own from its next start on. Its disk then cannot lose power.
    pub fn use_clock(&mut self) -> Result<WallClock> {
        let clock = WallClock::new()?;
        self.env.extend(clock.env()?.map(|(name, value)| (name, value.display().to_string())));
        Ok(clock)
    }

    /// The data directory.
    pub fn data(&self) -> PathBuf {
        self.disk.path().join("data")
    }

    /// How the server is started.
    pub fn launch(&self) -> Result<Launch> {
        let launch = Launch::bare(if self.is_server { &["agent", "-server"] } else { &["agent"] });
        let launch = launch.args(&["-client=0.0.0.0", "-data-dir"]);
        // New servers get their votes without the wait, unless their flags say otherwise.
        let at_once = r#"-hcl=autopilot { server_stabilization_time = "0s" }"#;
        let launch = launch.args(&[self.data()]).args(&[at_once]).args(&self.flags);
        let own = self.env.iter().map(|(name, value)| (*name, value.into()));
        let env = self.disk.env()?.into_iter().chain(own);
        let launch = env.fold(launch, |launch, (name, value)| launch.env(name, value));
        Ok(launch.under(&self.container.as_ref().unwrap_or(&self.host).enter()))
    }

    /// Starts the server, and waits until it serves HTTP. It may have no cluster yet.
    pub fn start(&mut self) -> Result<()> {
        self.start_by(&self.launch()?)
    }

    /// The same with other flags, which are kept.
    pub fn start_with(&mut self, flags: &[&str]) -> Result<()> {
        self.flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        self.start()
    }

    /// The same with a changed [`launch`](Self::launch).
    pub fn start_by(&mut self, launch: &Launch) -> Result<()> {
        let mut server = launch.listen()?;
        server.http.set_ip(self.address.into());
        server.dns.set_ip(self.address.into());
        self.server = Some(server);
        Ok(())
    }

    /// The server. Panics unless it runs.
    pub fn server(&self) -> &Server {
        self.server.as_ref().expect("the test has started this server")
    }

    /// The server, for the caller to end it. Panics unless it runs.
    pub fn take(&mut self) -> Server {
        self.server.take().expect("the test has started this server")
    }

    /// Kills the server. The disk loses what was not synced; with seed 0 all of it.
    pub fn lose_power(&mut self, seed: u64) -> Result<()> {
        self.take().kill()?;
        let violations = self.disk.lose_power(seed)?.violations;
        ensure!(violations.is_empty(), "rules for durable files violated: {violations:#?}");
        Ok(())
    }

    /// Kills the server and replaces its disk by an empty one.
    pub fn wipe(&mut self) -> Result<()> {
        self.take().kill()?;
        self.disk = Disk::new()?;
        Ok(())
    }

    /// Renames the data directory of a server that does not run, and returns where it is now.
    pub fn move_data_away(&self) -> Result<PathBuf> {
        let away = tempfile::TempDir::new_in(self.disk.path())?.keep();
        std::fs::rename(self.data(), &away)?;
        Ok(away)
    }

    /// A client of the server's HTTP API.
    pub fn http(&self) -> Http {
        self.server().client()
    }

    /// The command line, connected to the server.
    pub fn cli(&self) -> Cli {
        self.server().cli()
    }

    /// The address at which other servers reach this one.
    pub fn server_address(&self) -> String {
        format!("{}:8300", self.address)
    }

    /// The address of the leader that the server knows; empty for none.
    pub fn leader(&self) -> Result<String> {
        Ok(serde_json::from_value(self.http().get_json("/v1/status/leader")?)?)
    }

    /// The names of the servers with a vote, sorted.
    pub fn voters(&self) -> Result<Vec<String>> {
        let listed = self.http().get_json("/v1/operator/raft/configuration")?;
        let servers = listed["Servers"].as_array().context("no servers")?;
        Ok(sorted(servers.iter().filter(|one| one["Voter"] == true).map(|one| &one["Node"])))
    }

    /// The nodes of a service's passing instances, sorted.
    pub fn passing(&self, service: &str) -> Result<Vec<String>> {
        let rows = self.http().get_json(&format!("/v1/health/service/{service}?passing"))?;
        Ok(sorted(rows.as_array().context("no list")?.iter().map(|row| &row["Node"]["Node"])))
    }

    fn report(&self) -> String {
        let output = self.server.as_ref().map(|one| one.process.output()).unwrap_or_default();
        let lines: Vec<&str> = output.lines().collect();
        let last = &lines[lines.len().saturating_sub(REPORTED_LINES)..];
        format!("\n---- {}\n{}", self.name, last.join("\n"))
    }
}

fn sorted<'v>(names: impl Iterator<Item = &'v Value>) -> Vec<String> {
    let mut names: Vec<String> = names.filter_map(Value::as_str).map(str::to_owned).collect();
    names.sort();
    names
}
