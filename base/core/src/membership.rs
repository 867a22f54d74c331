//! The members of the datacenter, and its servers.

use crate::{BoxFuture, Credential, Finding};
use model::{Autopilot, Index};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, SystemTime};

/// A node of the datacenter, as gossip knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its name.
    pub name: String,
    /// The address that it advertises.
    pub address: IpAddr,
    /// Its port for gossip.
    pub port: u16,
    /// What it publishes about itself, with the names of Consul.
    pub tags: BTreeMap<String, String>,
    /// Whether it is alive.
    pub status: MemberStatus,
    /// Its version of rutter; `None` for a member of 0.1, which is reported as outdated.
    pub version: Option<String>,
    /// The newest backup that it has saved or delivered.
    pub last_backup: Option<crate::CompletedBackup>,
}

/// Whether a member is alive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberStatus {
    /// It answers.
    Alive,
    /// It has announced that it leaves.
    Leaving,
    /// It has left in order.
    Left,
    /// It does not answer any more.
    Failed,
}

/// What the anti-entropy of a node depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Surroundings {
    /// The number of members.
    pub members: usize,
    /// The index at which the leader registered this node; `None` while it has not. After a new registration, the catalog
    /// has none of the node's services.
    pub registered: Option<Index>,
    /// The index at which the leader recorded that this node has failed; `None` while it takes the node for alive.
    pub failed_at: Option<Index>,
    /// How often this agent had to fetch all its rows again, as after a restore, a recovery or a move to another cluster.
    pub histories: u64,
}

/// What a client agent tells the other members about its registrations.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Standing {
    /// The [`Surroundings::failed_at`] after which the agent has corrected all its rows. The leader serves the
    /// instances of a failed node again only then.
    pub vouched: Option<Index>,
    /// Why the agent cannot write its data directory.
    pub disk_fault: Option<String>,
}

/// A server of the replicated log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogServer {
    /// The node's ID; the ID in the log if the node is not known.
    pub id: String,
    /// The node's name; `None` if it is not known.
    pub name: Option<String>,
    /// The address for other servers, as `ip:port`.
    pub address: String,
    /// Whether it is the leader.
    pub is_leader: bool,
    /// Whether it has a vote. A new server gets one when it has caught up.
    pub has_vote: bool,
}

/// A server of the log with its state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerHealth {
    /// The server.
    pub server: LogServer,
    /// The index of its last entry; 0 if it does not respond.
    pub last_index: u64,
    /// The term of that entry.
    pub last_term: u64,
    /// The time since its last contact with the leader; zero for the leader, `None` if it does not respond.
    pub last_contact: Option<Duration>,
    /// Since when it has been healthy without interruption; `None` if it is not, or if that is not known.
    pub stable_since: Option<SystemTime>,
    /// The file system of its data; `None` if it has none, or does not report it.
    pub disk: Option<DiskSpace>,
}

/// The space on a server's file system, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// What the server can still use.
    pub free: u64,
    /// With less, it rejects writes as the leader.
    pub reserve: u64,
}

/// How an operator selects a server of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServerRef {
    /// By [`LogServer::id`].
    Id(String),
    /// By [`LogServer::address`].
    Address(String),
}

/// Why the members or servers were not changed. Nothing changed, except with [`MembershipError::Unknown`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// There is no leader at the moment. Retry.
    #[error("no cluster leader")]
    NoLeader,
    /// No member or server has this name, ID or address.
    #[error("{0} is not known")]
    NotFound(String),
    /// The change is not possible; the message says why.
    #[error("{0}")]
    Refused(String),
    /// The response of the leader was lost. Read the members before retrying.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
}

/// The most time for [`Membership::leave`]. After it the process ends without waiting any longer.
pub const LEAVE_LIMIT: Duration = Duration::from_secs(3);

/// The members of this node's datacenter.
pub trait Membership: Send + Sync {
    /// All known members, by name.
    fn members(&self) -> Vec<Member>;

    /// Joins the cluster of the node at this address.
    fn join(&self, address: SocketAddr) -> BoxFuture<'_, Result<(), MembershipError>>;

    /// Makes a failed member one that has left. With `prune`, it is also forgotten.
    fn force_leave(&self, name: String, prune: bool) -> BoxFuture<'_, Result<(), MembershipError>>;

    /// Leaves the cluster in order, before the process ends.
    fn leave(&self) -> BoxFuture<'_, ()>;

    /// The servers of the log, as this server knows them.
    fn servers(&self) -> Vec<LogServer>;

    /// The servers of the log with their state; an error if there is no leader.
    fn servers_at_leader(
        &self,
        credential: Credential,
    ) -> BoxFuture<'_, Result<Vec<ServerHealth>, MembershipError>>;

    /// The faults that this node and the servers see now, also without a leader.
    fn findings(&self, credential: Credential) -> BoxFuture<'_, Vec<Finding>>;

    /// The configuration of autopilot, and the index of its last change. With `is_stale`, a server does not request the
    /// leader's confirmation.
    fn autopilot(
        &self,
        credential: Credential,
        is_stale: bool,
    ) -> BoxFuture<'_, Result<(Autopilot, Index), MembershipError>>;

    /// Removes a server from the log. It cannot return with the same data.
    fn remove_server(
        &self,
        credential: Credential,
        server: ServerRef,
    ) -> BoxFuture<'_, Result<(), MembershipError>>;

    /// Makes another server the leader: that one, or the one that has caught up best.
    fn transfer_leadership(
        &self,
        credential: Credential,
        to: Option<ServerRef>,
    ) -> BoxFuture<'_, Result<(), MembershipError>>;

    /// Allows other servers to join a cluster that a program without clusters has created.
    fn allow_joining(&self) -> BoxFuture<'_, Result<(), MembershipError>>;
}
