//! The entries of the log, their commands, and their outcomes.
//!
//! An entry is atomic: if one of its commands is refused, none is applied. A failed condition (such as
//! a CAS with a stale index) is not a refusal: the reply is [`Reply::ConditionFailed`], and the other
//! commands are applied.

use crate::min_healthy::SetMinimum;
use crate::{Operation, Rejection, Shown, Silence, Tenure, cloud_map};
use model::{
    Author, Check, CheckId, ConfigEntry, DefinedApp, Index, Instance, InstanceId, KvKey, Node,
    NodeCoordinate, NodeName, Owner, PreparedQuery, QueryId, RequestKey, Session, SessionId,
    Tenant, Text, Timestamp,
};
use std::sync::Arc;

/// A write, as stored in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// When the leader created it; raised to the time of the previous entry if it is earlier (invariant 3).
    pub time: Timestamp,
    /// The author of the write.
    pub author: Author,
    /// The owner of the rows that it writes.
    pub owner: Owner,
    /// Which rows of other owners it may change.
    pub claim: Claim,
    /// The tenant whose tables it changes.
    pub tenant: Tenant,
    /// Identifies retries of the same write; `None` if it may safely be applied twice.
    pub request: Option<RequestKey>,
    /// The log's time is at least this when the write or an earlier attempt of it is applied. `None` if
    /// all attempts have the same [`Entry::time`]. `tables/requests.rs` describes its use.
    pub first_tried: Option<Timestamp>,
    /// The term of the lease under which a source writes; `None` if its owner has no lease.
    pub fence: Option<Index>,
    /// The commands; either all are applied or none.
    pub commands: Vec<Command>,
}

impl Entry {
    /// An explicit write of the HTTP API, without an author, a request key or a lease.
    pub fn new(time: Timestamp, commands: Vec<Command>) -> Entry {
        Entry {
            time,
            author: Author::default(),
            owner: Owner::http(),
            claim: Claim::Explicit,
            tenant: Tenant::DEFAULT,
            request: None,
            first_tried: None,
            fence: None,
            commands,
        }
    }
}

/// Which rows of other owners an entry may change (invariant 1).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Claim {
    /// An explicit request of a client: it may replace or remove any row.
    #[default]
    Explicit,
    /// A write of a reconciler: it may not replace rows of other reconcilers, and removes only its own.
    Reconcile,
}

/// A change of the state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Write a node. If another node has its id, that node is renamed.
    PutNode(Node),
    /// Create a node of this name with an empty address, unless it exists.
    EnsureNode(NodeName),
    /// Write an instance; its node must exist.
    PutInstance(Box<Instance>),
    /// Write a check; its node and instance must exist.
    PutCheck(Box<Check>),
    /// Remove a node with its instances, checks and sessions.
    RemoveNode(NodeName),
    /// Remove an instance and its checks.
    RemoveInstance(NodeName, InstanceId),
    /// Remove a check.
    RemoveCheck(NodeName, CheckId),
    /// Write a value.
    KvPut(KvWrite),
    /// Delete a key; with an index, only if the key was last changed at that index.
    KvDelete(KvKey, Option<Index>),
    /// Delete all keys with this prefix.
    KvDeleteTree(KvKey),
    /// Create a session.
    CreateSession(Box<Session>),
    /// End a session at the request of a client.
    DestroySession(SessionId),
    /// End a session that was not renewed; a duty of the leader.
    ExpireSession(SessionId),
    /// Reap the tombstones up to this index; a duty of the leader.
    ReapTombstones(Index),
    /// Change how much history is kept.
    SetHistoryLimits(HistoryLimits),
    /// Apply all operations of a transaction or none, and report each that fails.
    Transact(Vec<Operation>),
    /// Hold an instance that its source no longer lists; `reconcile::guard` decides which.
    HoldInstance(NodeName, InstanceId),
    /// Remove the instances that have been held since this time or longer; a duty of the leader.
    EndHolds(Timestamp),
    /// Sets the time of the log, also back. It must be the only command of its entry; the leader fills in the time.
    SetTime(Timestamp),
    /// Give the lease of the entry's owner to a server, if its term is still the expected one.
    TakeLease(TakeLease),
    /// Write an app of the entry's owner.
    PutApp(Box<DefinedApp>),
    /// Remove the app of the entry's owner that has this id.
    RemoveApp(Text),
    /// Remove an instance whose task has ended, and the row that another source has for the same task.
    EndTask(NodeName, InstanceId),
    /// Change the weights, the kept drains or the service port of a service.
    Steer(Box<crate::steering::Steer>),
    /// Change a route, or the rule for a domain.
    Route(Box<crate::routes::Request>),
    /// Change the certificates of sites, or their orders.
    Site(Box<crate::sites::Change>),
    /// Change the row of the guest with this host and id.
    Guest(NodeName, InstanceId, crate::GuestChange),
    /// Change a resource of AWS Cloud Map.
    CloudMap(Box<cloud_map::Request>),
    /// Change a token, a policy or another object of access control.
    Acl(Box<crate::acl::Change>),
    /// Create a prepared query.
    CreateQuery(Box<PreparedQuery>),
    /// Replace a prepared query, if it exists.
    UpdateQuery(Box<PreparedQuery>),
    /// Remove a prepared query, if it exists.
    RemoveQuery(QueryId),
    /// Write a config entry; with an index, only if it was last changed at that index (0: never).
    PutConfigEntry(Box<ConfigEntry>, Option<Index>),
    /// Remove a config entry.
    RemoveConfigEntry {
        /// Its kind.
        kind: Text,
        /// Its name.
        name: Text,
        /// If set, it is removed only if it was last changed at this index.
        unchanged: Option<Index>,
    },
    /// Write or remove the minimum of a service.
    SetMinimum(Box<SetMinimum>),
    /// Write a silence.
    PutSilence(Box<Silence>),
    /// Remove the silence that selects the same findings as this one.
    RemoveSilence(Box<Silence>),
    /// Write the coordinates of nodes; those of unknown nodes are ignored.
    PutCoordinates(Vec<NodeCoordinate>),
    /// Assign the names of virtual IPs addresses in this range from now on. A name without instances keeps its
    /// address for this time. The condition fails if there are too many ranges.
    PutVipRange(crate::vip::Range, model::Nanos),
    /// Replace the certificate authority if it was last modified at this index; with 0, create it.
    PutAuthority(Box<model::authority::Authority>, Index),
    /// Replace the configuration of autopilot; with an index only if it was last modified at that one.
    PutAutopilot(Box<model::Autopilot>, Option<Index>),
    /// A step of restoring a backup.
    Restore(Box<crate::Restore>),
}

impl Command {
    /// Whether a leader whose disk is nearly full still appends it.
    ///
    /// These commands take instances and credentials out of use, or keep the health of existing instances true. Refusing
    /// them would make clients use what is dead.
    pub fn may_use_reserve(&self) -> bool {
        match self {
            Command::PutCheck(_)
            | Command::RemoveNode(_)
            | Command::RemoveInstance(..)
            | Command::RemoveCheck(..)
            | Command::DestroySession(_)
            | Command::ExpireSession(_)
            | Command::HoldInstance(..)
            | Command::EndHolds(_)
            | Command::EndTask(..)
            | Command::RemoveApp(_)
            | Command::TakeLease(_) => true,
            Command::Acl(change) => matches!(**change, crate::acl::Change::Remove(_)),
            Command::Steer(steer) => matches!(steer.change, crate::steering::Change::KeepDrain(_)),
            Command::Guest(_, _, change) => !matches!(change, crate::GuestChange::Host(_)),
            Command::CloudMap(request) => request.withdraws(),
            _ => false,
        }
    }
}

/// A change of the lease of a source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TakeLease {
    /// The node of the server that runs the source from now on; `None` if no server runs it.
    pub holder: Option<NodeName>,
    /// The term that the lease must have; `None` if there must be no lease yet.
    pub expected: Option<Index>,
    /// See [`Lease::tenure`](crate::Lease::tenure).
    pub tenure: Option<Tenure>,
}

/// A value to write, with a condition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KvWrite {
    /// The key.
    pub key: KvKey,
    /// The value.
    pub value: Arc<[u8]>,
    /// A number that the client chose.
    pub flags: u64,
    /// The condition.
    pub condition: KvCondition,
}

/// The condition under which a value is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KvCondition {
    /// Always.
    Always,
    /// If the key was last changed at this index; 0 means if it does not exist.
    Unchanged(Index),
    /// If the lock is free or held by this session. The session then holds it.
    Acquire(SessionId),
    /// If this session holds the lock. The lock is then free.
    Release(SessionId),
}

/// How much history is kept; the limit that is reached first applies (invariant 7).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryLimits {
    /// The number of entries.
    pub entries: u64,
    /// The size in bytes, estimated from the rows kept.
    pub bytes: u64,
    /// The age in milliseconds of log time.
    pub age_ms: u64,
}

impl Default for HistoryLimits {
    fn default() -> HistoryLimits {
        HistoryLimits { entries: 10_000, bytes: 8 << 20, age_ms: 24 * 3_600_000 }
    }
}

/// The outcome of an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// All commands were applied; with one reply each.
    Done(Vec<Reply>),
    /// The entry was refused; nothing changed.
    Refused(Rejection),
}

/// The reply to a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// It was applied.
    Done,
    /// Its condition did not hold; it changed nothing.
    ConditionFailed,
    /// A transaction was applied; with the rows that its operations returned, in order.
    Shown(Vec<Shown>),
    /// It was applied, or repeats one that was; with the id of its operation or service in Cloud Map.
    Id(Text),
}
