//! Sources, which import instances from outside into the catalog.
//!
//! A source always publishes the complete set of its instances, not changes. Until it publishes
//! again, the last set remains valid. An empty set removes all its instances.

mod cloud_map;
mod provisioner;
mod publisher;
mod recipe;
mod set;

use crate::Finding;
use crate::{BoxFuture, SystemIdentity};
use model::{Registration, Text};
use std::sync::Arc;
use std::time::Duration;

pub use cloud_map::{
    CloudMapInstance, ConsulName, JoinedService, NamedService, ServiceInstances, ServiceRef,
};
pub use provisioner::{Coverage, Provisioner};
pub use publisher::{Earlier, Published, Publisher, publishing};
pub use recipe::{CachedInstances, Recipe};
pub use set::{Ends, Item, Part, Set, Unread};

/// Something outside of the catalog that lists instances, such as a directory of files or an
/// orchestrator.
pub trait Source: Send {
    /// Reads and publishes forever; dropping the future stops it.
    fn run(self: Box<Self>, publisher: Publisher) -> BoxFuture<'static, ()>;

    /// Finds out which system it would read.
    fn identify(&self) -> BoxFuture<'static, SystemIdentity> {
        Box::pin(std::future::ready(SystemIdentity::Anonymous))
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
    /// The instance and its checks. Their node is determined from the host, unless the instance names one: the source
    /// then makes that node, with the host as its address.
    pub registration: Registration,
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
    /// Whether a read is overdue.
    pub is_stale: bool,
    /// The parts that have a state of their own.
    pub parts: Vec<PartReport>,
    /// Those of its diagnostics that are about the name or the address of a service, each with that service.
    pub faults: Vec<(Text, Finding)>,
    /// Number of instances in the latest set.
    pub listed: usize,
    /// Number of its instances in the catalog.
    pub in_catalog: usize,
    /// Number of instances in the catalog that only the loss guard keeps.
    pub held: usize,
    /// The current errors, by cause.
    pub diagnostics: Vec<Finding>,
}

impl SourceReport {
    /// All its diagnostics. Those that are faults of a service have that service as their subject.
    pub fn findings(&self) -> Vec<Finding> {
        let faults =
            std::collections::BTreeSet::from_iter(self.faults.iter().map(|(_, fault)| fault));
        let general = self.diagnostics.iter().filter(|finding| !faults.contains(finding));
        let of_services =
            self.faults.iter().map(|(service, fault)| fault.clone().about_service(service));

        general.cloned().chain(of_services).collect()
    }
}

/// The state of a [`Part`], for operators.
#[derive(Debug, Clone, PartialEq)]
pub struct PartReport {
    /// What it is, such as `cluster prod`.
    pub name: Text,
    /// Time since it was read; `None` if it was not since the source started.
    pub age: Option<Duration>,
    /// Why the last attempt to read it failed.
    pub error: Option<String>,
    /// Whether a read is overdue.
    pub is_stale: bool,
    /// Whether all its instances are known.
    pub is_complete: bool,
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
