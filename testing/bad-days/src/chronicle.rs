//! What happened on one day: the truth, the troubles and every answer. The judge reads nothing else.
//!
//! Every time is counted from the start of the day.

mod beacons;
mod routes;
mod sites;
mod store;

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::cast::{Datacenter, Node, Orchestrator, Service, Template};
pub use beacons::{Beacon, Beacons, Edition, Probe, Question, Sighting, Signal};
pub use routes::{FAILING_HOST, RouteCommand, RouteListing, RouteVisit, Routes, Target};
pub use sites::{Entrance, Origin, Sites, Visit};
pub use store::{Listing, Lock, SESSION_TTL, Store, Tenure, Write};

/// A time after the end of every day, to which a bound can still be added.
pub const NEVER: Duration = Duration::from_secs(1_000_000);

/// The record of one day.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Chronicle {
    /// From the moment at which all observers first agreed with the truth, to the end of the day.
    pub watched: Span,
    /// When the operator began to save the backup, just before the watch.
    pub backup: Duration,
    pub has_tls: bool,
    pub instances: Vec<Instance>,
    pub mishaps: Vec<Episode>,
    pub refusals: Vec<Refusal>,
    pub troubles: Vec<TroubleSpan>,
    pub observations: Vec<Observation>,
    #[serde(default)]
    pub orders: Vec<Order>,
    #[serde(default)]
    pub weight_readings: Vec<WeightReading>,
    pub store: Store,
    /// Empty on a day with one datacenter.
    #[serde(default)]
    pub beacons: Beacons,
    #[serde(default)]
    pub sites: Sites,
    #[serde(default)]
    pub routes: Routes,
    #[serde(default)]
    pub held_connection: Option<HeldConnection>,
    pub health_reports: Vec<HealthReport>,
    /// The timeline for a reader.
    pub notes: Vec<Note>,
    /// The longest time for which the machine kept a runnable thread waiting.
    pub longest_stall: Duration,
    /// When the machine kept a runnable thread waiting for longer than a heartbeat of the servers.
    #[serde(default)]
    pub stalls: Vec<Duration>,
    /// Whether the cluster never got ready, on a machine that stalled again and again.
    #[serde(default)]
    pub is_starved_at_dawn: bool,
}

/// A period of time, which includes both ends.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    pub from: Duration,
    pub to: Duration,
}

impl Span {
    /// The period of this length that ends at `to`.
    pub fn before(to: Duration, length: Duration) -> Span {
        Span { from: to.saturating_sub(length), to }
    }

    pub fn overlaps(self, other: Span) -> bool {
        self.from <= other.to && other.from <= self.to
    }

    pub fn contains(self, time: Duration) -> bool {
        self.from <= time && time <= self.to
    }

    /// This period together with so much time before it.
    pub fn preceded(self, by: Duration) -> Span {
        Span { from: self.from.saturating_sub(by), to: self.to }
    }

    /// The same period, which ends this much later.
    pub fn extended(self, by: Duration) -> Span {
        Span { from: self.from, to: self.to + by }
    }
}

/// The life of an instance. No two instances have the same endpoint, and an instance that has failed never recovers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    pub service: Service,
    pub endpoint: SocketAddr,
    /// The node on whose machine it runs. The machines of ECS and Kubernetes run no agent.
    pub host: Option<Node>,
    /// When it first passed its check.
    pub ready: Option<Duration>,
    pub failed: Option<Duration>,
    pub ended: Option<Duration>,
    /// If it is registered through an agent's API: when that API first responded after its end. No node could be told earlier.
    pub end_announced: Option<Duration>,
    /// Whether it runs under `rutter run`, which has another token than its service.
    #[serde(default)]
    pub is_wrapped: bool,
    /// Whether it goes on responding to requests after its end, so that a proxy which still uses it can be noticed.
    #[serde(default)]
    pub responds_after_its_end: bool,
}

impl Instance {
    /// An instance that has not passed its check yet.
    pub fn new(service: Service, endpoint: SocketAddr, host: Option<Node>) -> Instance {
        Instance {
            service,
            endpoint,
            host,
            ready: None,
            failed: None,
            ended: None,
            end_announced: None,
            is_wrapped: false,
            responds_after_its_end: false,
        }
    }

    pub fn is_healthy_throughout(&self, span: Span) -> bool {
        let was_ready = self.ready.is_some_and(|ready| ready <= span.from);
        let is_later = |time: Option<Duration>| time.is_none_or(|time| time > span.to);

        was_ready && is_later(self.failed) && is_later(self.ended)
    }
}

/// An idle connection through HAProxy to a worker that is about to die.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldConnection {
    pub worker: Node,
    pub closed: Option<Duration>,
}

/// A mishap that took place.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Episode {
    pub mishap: String,
    pub span: Span,
    /// False if the cluster refused one of its steps for as long as the operator tried.
    pub is_complete: bool,
}

/// A step of a mishap that the cluster refused for as long as the operator tried.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    pub mishap: String,
    pub at: Duration,
    pub error: String,
    /// Whether this was the second attempt, after all other mishaps and remedies.
    pub is_final: bool,
}

/// A condition that a mishap causes. The judge derives from these what the cluster could know and do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trouble {
    /// The node's process is dead, paused or unable to start. Its applications go on.
    Down(Node),
    /// A client agent has left in order, which needs no attention.
    Left(Node),
    /// The machine has died with its applications, and never returns.
    Lost(Node),
    /// No packet enters or leaves the machine, so its applications cannot be reached either.
    CutOff(Node),
    /// The node reaches no server, or no other server.
    CutFromServers(Node),
    CutFromOrchestrators(Node),
    /// The node cannot gossip, but still reaches the servers.
    GossipClosed(Node),
    /// The node cannot write to its disk.
    DiskFull(Node),
    /// Syncs are slow. The server stays a working member, so this excuses no wrong answer.
    SlowDisk(Node),
    /// The node starts with an earlier copy of its data.
    RolledBack(Node),
    /// The node starts without its data.
    Wiped(Node),
    WrongClock(Node),
    Unreachable(Orchestrator),
    /// The orchestrator responds, but has no results of its health checks.
    NoCheckResults(Orchestrator),
    /// The names of the orchestrators do not resolve.
    SiteDnsDown,
    DnsTokenDeleted,
    ServiceTokenDeleted(Service),
    /// A backup replaces the catalog.
    Restore,
    /// One server becomes the whole cluster, and what it has not stored is lost.
    Recovery,
    /// No packet passes between the two datacenters.
    DatacentersCut,
    /// From the start of a datacenter's empty servers until its backup is restored and its agents are back.
    Rebuilding(Datacenter),
    /// HAProxy rejects whatever is rendered from this template file. This excuses no wrong answer.
    BadTemplate(Template),
    /// The healthy instances of a site have different labels, and none starts or ends. This excuses no wrong answer either.
    LabelsDiffer,
    /// One instance of [`FAILING_HOST`] fails its requests, and no check notices that.
    InstanceFails,
}

impl Trouble {
    /// The node that it is about.
    pub fn node(self) -> Option<Node> {
        match self {
            Trouble::Down(node)
            | Trouble::Left(node)
            | Trouble::Lost(node)
            | Trouble::GossipClosed(node)
            | Trouble::Wiped(node)
            | Trouble::CutOff(node)
            | Trouble::CutFromServers(node)
            | Trouble::CutFromOrchestrators(node)
            | Trouble::DiskFull(node)
            | Trouble::SlowDisk(node)
            | Trouble::RolledBack(node)
            | Trouble::WrongClock(node) => Some(node),
            Trouble::Unreachable(_)
            | Trouble::NoCheckResults(_)
            | Trouble::SiteDnsDown
            | Trouble::DnsTokenDeleted
            | Trouble::ServiceTokenDeleted(_)
            | Trouble::DatacentersCut
            | Trouble::Rebuilding(_)
            | Trouble::BadTemplate(_)
            | Trouble::LabelsDiffer
            | Trouble::InstanceFails
            | Trouble::Restore
            | Trouble::Recovery => None,
        }
    }

    /// Whether it takes the catalog back to an earlier state.
    pub fn is_rewind(self) -> bool {
        matches!(self, Trouble::Restore | Trouble::Recovery)
    }

    /// Whether it keeps the process of this node from running.
    pub fn stops(self, node: Node) -> bool {
        matches!(self, Trouble::Down(other) | Trouble::Left(other) | Trouble::Lost(other) if other == node)
    }

    /// Whether it keeps this node from exchanging changes with the cluster.
    pub fn separates(self, node: Node) -> bool {
        match self {
            Trouble::Down(other)
            | Trouble::Left(other)
            | Trouble::Lost(other)
            | Trouble::CutOff(other)
            | Trouble::CutFromServers(other) => other == node,
            // A server must store a change before it applies it. A client agent need not.
            Trouble::DiskFull(other) => other == node && node.is_server(),
            _ => false,
        }
    }
}

/// A trouble, and how long it lasted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TroubleSpan {
    pub trouble: Trouble,
    pub span: Span,
}

/// What an operator tells the cluster about traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Instruction {
    /// `rutter drain` for the instance at this endpoint.
    Drain(SocketAddr),
    /// `rutter maint` for a whole node.
    Maintenance(Node),
    /// `rutter weight` for all instances of a service.
    Weight { service: Service, weight: u16 },
}

impl Instruction {
    /// Whether it takes this instance out of use.
    pub fn withdraws(self, instance: &Instance) -> bool {
        match self {
            Instruction::Drain(endpoint) => instance.endpoint == endpoint,
            Instruction::Maintenance(node) => instance.host == Some(node),
            Instruction::Weight { .. } => false,
        }
    }

    /// The agent that stores it; `None` if the servers do.
    pub fn agent(self) -> Option<Node> {
        match self {
            Instruction::Maintenance(node) => Some(node),
            Instruction::Drain(_) | Instruction::Weight { .. } => None,
        }
    }
}

/// An instruction, and when it applied. A command that has failed may still have taken effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    pub instruction: Instruction,
    pub first_try: Duration,
    /// From the success of the command to the first try to revoke it; `None` if it never succeeded.
    pub in_force: Option<Span>,
    /// When the command that revokes it succeeded.
    pub revoked: Option<Duration>,
}

/// The distinct weights that a client got for the instances of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WeightReading {
    pub observer: Observer,
    pub service: Service,
    pub span: Span,
    pub weights: BTreeSet<u16>,
}

/// A way out of the catalog.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Way {
    ConsulDns,
    MesosDns,
    CloudMapDns,
    HealthRead,
    BlockingQuery,
    Xds,
    HaProxy,
    VirtualIp,
    Template,
    KubernetesSink,
}

impl Way {
    /// Whether it leaves out an instance whose check fails. Mesos-DNS lists every running task.
    pub fn follows_health(self) -> bool {
        self != Way::MesosDns
    }

    /// Whether an answer consists of the instances that responded to requests, and so is only a sample.
    pub fn is_proxy(self) -> bool {
        matches!(self, Way::HaProxy | Way::VirtualIp)
    }
}

/// One client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Observer {
    pub way: Way,
    /// The node that serves it; `None` if any of the servers may.
    pub node: Option<Node>,
}

impl fmt::Display for Observer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = self.node.map_or("any server", Node::name);
        write!(formatter, "{:?} at {node}", self.way)
    }
}

/// What a client was told about a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The set is empty if the service is said to have no instance, or not to exist.
    Endpoints(BTreeSet<SocketAddr>),
    /// An error, which no client takes for an answer.
    Failed(String),
}

impl Answer {
    pub fn endpoints(&self) -> Option<&BTreeSet<SocketAddr>> {
        match self {
            Answer::Endpoints(endpoints) => Some(endpoints),
            Answer::Failed(_) => None,
        }
    }

    pub fn contains(&self, instance: &Instance) -> bool {
        self.endpoints().is_some_and(|endpoints| endpoints.contains(&instance.endpoint))
    }
}

impl From<anyhow::Result<BTreeSet<SocketAddr>>> for Answer {
    fn from(result: anyhow::Result<BTreeSet<SocketAddr>>) -> Answer {
        match result {
            Ok(endpoints) => Answer::Endpoints(endpoints),
            Err(error) => Answer::Failed(format!("{error:#}")),
        }
    }
}

/// One answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observation {
    pub observer: Observer,
    pub service: Service,
    /// From the question to the answer.
    pub span: Span,
    pub answer: Answer,
}

/// What `operator health` said at a server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthReport {
    pub server: Node,
    pub span: Span,
    /// What needs attention. If the request failed, its error is the only entry, and has no kind.
    pub entries: Vec<ReportEntry>,
}

/// The findings of one kind in a report.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ReportEntry {
    pub kind: String,
    /// The names of the affected nodes.
    pub nodes: Vec<String>,
    pub text: String,
}

impl HealthReport {
    /// Each entry as a line for a reader.
    pub fn texts(&self) -> Vec<String> {
        self.entries.iter().map(|entry| format!("{}: {}", entry.kind, entry.text)).collect()
    }
}

/// A line of the timeline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    pub at: Duration,
    pub text: String,
}

impl Chronicle {
    /// The troubles that lasted for at least a moment of this period.
    pub fn troubles_during(&self, span: Span) -> impl Iterator<Item = Trouble> {
        let overlapping = self.troubles.iter().filter(move |entry| entry.span.overlaps(span));
        overlapping.map(|entry| entry.trouble)
    }

    pub fn troubles_at(&self, time: Duration) -> impl Iterator<Item = Trouble> {
        self.troubles_during(Span { from: time, to: time })
    }

    pub fn has_stall_during(&self, span: Span) -> bool {
        self.stalls.iter().any(|stall| span.contains(*stall))
    }

    /// Whether a new Raft term was first seen in this period.
    pub fn has_election_during(&self, span: Span) -> bool {
        self.store.terms.values().any(|seen| span.contains(*seen))
    }

    /// Whether this machine dies for good at some time of the day.
    pub fn loses(&self, node: Node) -> bool {
        self.troubles.iter().any(|entry| entry.trouble == Trouble::Lost(node))
    }

    pub fn instances_of(&self, service: Service) -> impl Iterator<Item = &Instance> {
        self.instances.iter().filter(move |instance| instance.service == service)
    }
}
