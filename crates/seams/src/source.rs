//! Sources, which import instances from outside into the catalog.
//!
//! A source always publishes the complete set of its instances, not changes. Until it publishes
//! again, the last set remains valid. An empty set removes all its instances.

use crate::BoxFuture;
use model::cloud_map::{NamespaceKind, RecordType};
use model::{InstanceId, Phase, Registration, Text, TextMap};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Something outside of the catalog that lists instances, such as a directory of files or an
/// orchestrator.
pub trait Source: Send {
    /// Reads and publishes forever; dropping the future stops it.
    fn run(self: Box<Self>, publisher: Publisher) -> BoxFuture<'static, ()>;
}

/// The complete set of a source at one time.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Set {
    /// The instances, each with its checks.
    pub instances: Vec<Listed>,
    /// Errors in the parts that were skipped.
    pub complaints: Vec<Complaint>,
    /// Whether parts could not be read. Instances that are missing from the set then stay in the
    /// catalog.
    pub is_partial: bool,
    /// Whether missing instances were removed on purpose, so that the loss guard does not keep them.
    pub is_withdrawal: bool,
    /// Instances that are known to have ended, for example because their task failed or their app
    /// was deleted. They are removed at once, even if the set is partial and however many they are.
    ///
    /// A pass can be delayed, and skips sets that were replaced in the meantime. So a source must
    /// keep an id here for some minutes; an id that is listed again is not removed.
    pub ended: BTreeSet<InstanceId>,
    /// The instances that belong to services of Cloud Map. They are not in `instances`.
    pub cloud_map: Option<CloudMapSet>,
}

impl Set {
    /// The number of instances.
    pub fn listed(&self) -> usize {
        let services = self.cloud_map.iter().flat_map(|set| &set.services);
        self.instances.len() + services.map(|members| members.instances.len()).sum::<usize>()
    }
}

/// The instances of a source in Cloud Map.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct CloudMapSet {
    /// The region in which namespaces are found by name, and created.
    pub region: Text,
    /// The VPC of the private namespaces that are created.
    pub vpc: Text,
    /// The name in Consul's API of a service that is created, with `{service}` and `{namespace}` in it.
    pub consul_name: Text,
    /// The services with their instances.
    pub services: Vec<ServiceInstances>,
    /// If set, a service that was created for this source is deleted once it is empty and its
    /// [`origin`](NamedService::origin) is not among these.
    pub origins: Option<BTreeSet<Text>>,
}

/// The instances of a source in one service of Cloud Map.
#[derive(Debug, Clone, PartialEq)]
pub struct ServiceInstances {
    /// The service.
    pub service: ServiceRef,
    /// Its instances.
    pub instances: Vec<CloudMapInstance>,
}

/// A service of Cloud Map.
#[derive(Debug, Clone, PartialEq)]
pub enum ServiceRef {
    /// The one with this id, which must exist.
    Id(Text),
    /// The one with these names. It and its namespace are created if they are missing and an instance is listed.
    Named(NamedService),
}

/// A service of Cloud Map by name, with the settings for its creation. Those of an existing one are not changed.
#[derive(Debug, Clone, PartialEq)]
pub struct NamedService {
    /// The name of its namespace.
    pub namespace: Text,
    /// The kind of that namespace.
    pub kind: NamespaceKind,
    /// Its name.
    pub name: Text,
    /// The types of its DNS records, each with its TTL in seconds.
    pub records: Vec<(RecordType, u32)>,
    /// Whether a DNS response has only one instance.
    pub is_weighted: bool,
    /// Whether the health of its instances counts.
    pub has_health: bool,
    /// The object of the source for which it is created.
    pub origin: Text,
}

/// An instance of a service of Cloud Map.
#[derive(Debug, Clone, PartialEq)]
pub struct CloudMapInstance {
    /// Its id in that service.
    pub id: Text,
    /// Its attributes, with its addresses and its port.
    pub attributes: TextMap,
    /// Its phase, which is also its health.
    pub phase: Phase,
}

impl ServiceRef {
    /// What is equal for two references to one service: an empty text and its id, or the names of its namespace and
    /// of itself.
    pub fn key(&self) -> (Text, Text) {
        match self {
            ServiceRef::Id(id) => (Text::EMPTY, id.clone()),
            ServiceRef::Named(named) => (named.namespace.clone(), named.name.clone()),
        }
    }
}

impl CloudMapInstance {
    /// Whether Cloud Map shows it.
    pub fn is_listed(&self) -> bool {
        !matches!(self.phase, Phase::Staging | Phase::Killing)
    }
}

/// Where a source receives events that are sent to the HTTP API.
pub trait Inbox: Send + Sync + std::fmt::Debug {
    /// Checks the secret of a sender. Call it before the event is read.
    fn authorize(&self, secret: &[u8]) -> Result<(), EventError>;

    /// Applies an event of an authorized sender. The catalog follows later.
    fn deliver(&self, event: &[u8]) -> Result<(), EventError>;
}

/// Why an event was not applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EventError {
    /// No such source is configured.
    #[error("this server has no such source")]
    NoSource,
    /// The source does not accept events; the text says how to enable them.
    #[error("the source accepts no events; {0}")]
    Disabled(&'static str),
    /// The source runs on the server of this node.
    #[error("the source runs on {0}; send the event there, or a poll finds the change")]
    RunsOn(String),
    /// The source has not started yet.
    #[error("the source is not running; send the event again later")]
    NotRunning,
    /// The secret is missing or wrong.
    #[error("the secret is missing or wrong")]
    WrongSecret,
    /// The event cannot be parsed, for this reason.
    #[error("the event cannot be parsed: {0}")]
    Malformed(String),
}

/// An instance in the set of a source.
#[derive(Debug, Clone, PartialEq)]
pub struct Listed {
    /// Where it runs, as an IP address or a host name; empty for this node.
    pub host: Text,
    /// The instance and its checks. Their node is determined from the host.
    pub registration: Registration,
}

/// An error in the input of a source.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Complaint {
    /// The kind of error, the same text for all errors of a kind, such as `file cannot be parsed`.
    pub cause: &'static str,
    /// The location and the fix, such as `web.hcl:3: …`.
    pub detail: String,
}

/// The state of a source's publications.
#[derive(Debug, Clone, Default)]
pub struct Published {
    /// The latest set.
    pub set: Option<Arc<Set>>,
    /// How many times a set was published, including unchanged ones.
    pub reads: u64,
    /// When the latest set was read.
    pub read_at: Option<Instant>,
    /// Why the last attempt to read failed; `None` if it succeeded.
    pub failure: Option<Complaint>,
    /// Where the source receives events, while it runs here.
    pub inbox: Option<Arc<dyn Inbox>>,
}

/// The sending end, with which a source publishes.
#[derive(Debug, Clone)]
pub struct Publisher(watch::Sender<Published>);

/// Creates the channel between a source and the loop that follows it.
pub fn publishing() -> (Publisher, watch::Receiver<Published>) {
    let (sender, receiver) = watch::channel(Published::default());
    (Publisher(sender), receiver)
}

impl Publisher {
    /// Publishes the set that was read. An unchanged set must be published, too: it confirms the
    /// last one.
    pub fn publish(&self, set: Set) {
        self.0.send_modify(|published| {
            // Most reads change nothing, and a comparison is cheaper than processing a change.
            if published.set.as_deref() != Some(&set) {
                published.set = Some(Arc::new(set));
            }
            published.reads += 1;
            published.read_at = Some(Instant::now());
            published.failure = None;
        });
    }

    /// Publishes a set after a change that was reported rather than read. It does not confirm that
    /// missing instances are gone.
    pub fn change(&self, set: Set) {
        self.0.send_if_modified(|published| {
            let is_new = published.set.as_deref() != Some(&set);
            if is_new {
                published.set = Some(Arc::new(set));
            }
            is_new
        });
    }

    /// Reports that everything was read again and that the last set has not changed.
    pub fn confirm(&self) {
        self.0.send_modify(|published| {
            published.reads += 1;
            published.read_at = Some(Instant::now());
            published.failure = None;
        });
    }

    /// Reports that the last set is still current although nothing was read, because the source would have reported
    /// a change. This does not count as a read.
    pub fn keep_current(&self) {
        self.0.send_if_modified(|published| {
            published.read_at = published.read_at.map(|_| Instant::now());
            published.failure.take().is_some()
        });
    }

    /// Makes the HTTP API pass the events for this source to an inbox.
    pub fn accept_events(&self, inbox: Arc<dyn Inbox>) {
        self.0.send_modify(|published| published.inbox = Some(inbox));
    }

    /// Forgets everything that was published, because the source no longer runs here.
    pub fn forget(&self) {
        self.0.send_replace(Published::default());
    }

    /// Reports that reading failed; the last set remains valid.
    pub fn fail(&self, failure: Complaint) {
        self.0.send_modify(|published| published.failure = Some(failure));
    }
}

/// The state of a source, for operators.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct SourceReport {
    /// The kind of source, such as `file`.
    pub kind: &'static str,
    /// The name, unique among sources of this kind.
    pub name: String,
    /// The owner of its rows in the catalog.
    pub owner: String,
    /// The node of the server that runs it, if that is another one; this server is on standby.
    pub runs_on: Option<String>,
    /// Time since the latest set was read; `None` before the first one.
    pub age: Option<Duration>,
    /// Whether the last attempt to read failed.
    pub is_failing: bool,
    /// Number of instances in the latest set.
    pub listed: usize,
    /// Number of its instances in the catalog.
    pub in_catalog: usize,
    /// Number of instances in the catalog that only the loss guard keeps.
    pub held: usize,
    /// The current errors, by cause.
    pub complaints: Vec<Complaint>,
}

/// The sources of this process.
pub trait Sources: Send + Sync {
    /// The state of each source, by kind and name.
    fn reports(&self) -> Vec<SourceReport>;

    /// Waits until the catalog has the instances of each source, as far as they can be known: from its first read, or
    /// from before this process started.
    fn first_reads(&self) -> BoxFuture<'static, ()>;

    /// Where the source of this kind and name receives events.
    fn inbox(&self, _kind: &str, _name: &str) -> Result<Arc<dyn Inbox>, EventError> {
        Err(EventError::NoSource)
    }
}
