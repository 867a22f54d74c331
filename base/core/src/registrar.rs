//! Registrations on this node.

use crate::BoxFuture;
use model::acl::Secret;
use model::{Author, Check, CheckId, Instance, InstanceId, Registration, Status};

/// What happens to the existing checks of an instance that a new registration does not contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ExistingChecks {
    /// They are kept, as in Consul.
    #[default]
    Keep,
    /// They are removed.
    Replace,
}

/// Why a registration failed. Nothing changed, unless the variant says otherwise.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RegisterError {
    /// No instance with this ID is registered on this node.
    #[error("unknown service id {0:?}")]
    UnknownInstance(String),
    /// No check with this ID is registered on this node.
    #[error("unknown check id {0:?}")]
    UnknownCheck(String),
    /// The agent runs this check itself, so it accepts no reports.
    #[error("check {0:?} does not have an associated ttl")]
    NotTtl(String),
    /// A check that is found by its ID alone would share that ID with a check of an agentless instance.
    #[error(
        "check id {0:?} is in use, and the servers could not tell whose heartbeats they get; nothing was registered, so \
         choose an id that is unique in the datacenter, or omit it"
    )]
    CheckIdTaken(String),
    /// This version does not support checks of this kind.
    #[error("{0} checks are not supported")]
    UnsupportedCheck(&'static str),
    /// The check runs a program, and this agent does not allow that for registrations through its
    /// API. An operator must enable it.
    #[error("scripts are disabled on this agent")]
    ScriptsDisabled,
    /// The registration is larger than the agent accepts.
    #[error("registration of {size} bytes is larger than the {limit} bytes that one may have")]
    TooLarge {
        /// Its size in bytes, as it would be stored.
        size: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// The instance has too many checks for the size of its tags and names.
    #[error(transparent)]
    TooManyCopies(#[from] catalog::copies::TooManyCopies),
    /// The registration could not be written to disk. An operator must check the data directory.
    #[error("the agent's store cannot be written: {0}")]
    Store(String),
    /// The disk failed while the registration was written, so it may or may not exist after the
    /// agent, which stops now, was restarted. Read before retrying.
    #[error("registration outcome unknown, the agent's store failed: {0}")]
    Unknown(String),
    /// The instance is the guest of another server, and the change could not be passed on through the log.
    #[error("the instance has registered at another server: {0}")]
    Elsewhere(crate::WriteError),
}

/// How a request names a guest.
#[derive(Debug, Clone, Copy)]
pub enum GuestId<'i> {
    /// By its own id.
    Instance(&'i str),
    /// By the id of one of its checks.
    Check(&'i str),
}

/// Registers services and checks on this node, as the agent's HTTP API does.
pub trait Registrar: Send + Sync {
    /// Registers an instance with its checks. Completes when the registration is stored and, if
    /// there is a leader, visible in this node's catalog (waits for that at most 5 s).
    ///
    /// An existing check keeps its status and output.
    fn register(
        &self,
        registration: Registration,
        existing: ExistingChecks,
        author: Author,
    ) -> BoxFuture<'_, Result<(), RegisterError>>;

    /// Removes an instance and its checks.
    fn deregister(
        &self,
        id: InstanceId,
        author: Author,
    ) -> BoxFuture<'_, Result<(), RegisterError>>;

    /// Registers a check of the node or of one of its instances, under ACLs with the token of the client.
    fn register_check(
        &self,
        check: Check,
        token: Option<Secret>,
        author: Author,
    ) -> BoxFuture<'_, Result<(), RegisterError>>;

    /// Removes a check.
    fn deregister_check(
        &self,
        id: CheckId,
        author: Author,
    ) -> BoxFuture<'_, Result<(), RegisterError>>;

    /// Reports the status of a TTL check.
    fn observe(
        &self,
        id: CheckId,
        status: Status,
        output: String,
    ) -> BoxFuture<'_, Result<(), RegisterError>>;

    /// Waits for a result of a check that is newer than this call: its probe runs at once, or its next report counts. The
    /// result is that of the probe itself, whatever the check's thresholds make of it.
    ///
    /// Returns `None` if the check has neither a probe nor a TTL. A report may never come, so callers need a timeout.
    fn fresh_result(&self, _id: CheckId) -> BoxFuture<'_, Option<Status>> {
        Box::pin(std::future::ready(None))
    }

    /// On a server: an instance without an agent that has registered at another server (decision 0000). The methods above
    /// accept its ids too, so a caller needs it only to check permissions.
    fn guest<'s>(&'s self, _id: GuestId<'s>) -> BoxFuture<'s, Option<Instance>> {
        Box::pin(std::future::ready(None))
    }

    /// The instances registered on this node, by ID.
    fn instances(&self) -> Vec<Instance>;

    /// The instances of the service with exactly this name.
    fn instances_of(&self, service: &str) -> Vec<Instance> {
        let mut instances = self.instances();
        instances.retain(|instance| instance.service.as_str() == service);
        instances
    }

    /// The checks registered on this node with their latest results, by ID.
    fn checks(&self) -> Vec<Check>;

    /// An instance by its ID, ignoring case.
    fn instance(&self, id: &InstanceId) -> Option<Instance>;

    /// A check by its ID, ignoring case.
    fn check(&self, id: &CheckId) -> Option<Check>;

    /// The checks of an instance, by ID; those of the node if `instance` is empty.
    fn checks_of(&self, instance: &InstanceId) -> Vec<Check>;

    /// Completes at the first change of a registration or a check's result after this call. To miss
    /// none, call it first, then read, then wait. It may also complete without a visible change.
    ///
    /// Never completes once the agent has stopped, so callers need a timeout.
    fn changed(&self) -> BoxFuture<'static, ()>;
}
