//! Writes the catalog.

use crate::{BoxFuture, Credential, Denied};
use catalog::{Claim, Command, Outcome};
use model::{Author, Index, Owner, RequestKey, Tenant};

/// A write to the catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// The author of the write.
    pub author: Author,
    /// The permissions with which a client agent sends it.
    pub credential: Credential,
    /// The owner of the written rows.
    pub owner: Owner,
    /// Which rows of other owners the write may change.
    pub claim: Claim,
    /// The tenant whose tables are written.
    pub tenant: Tenant,
    /// A key from a client that may repeat the request; `None` lets the writer generate one.
    pub request: Option<RequestKey>,
    /// The term of the lease under which a source writes; `None` if its owner has no lease.
    pub fence: Option<Index>,
    /// The commands; either all are applied or none.
    pub commands: Vec<Command>,
}

impl Proposal {
    /// A write to the default tenant that may replace or remove any row, without a request key or a lease.
    pub fn explicit(author: Author, owner: Owner, commands: Vec<Command>) -> Proposal {
        let claim = Claim::Explicit;
        let tenant = Tenant::DEFAULT;
        Proposal {
            author,
            credential: Credential::OWN,
            owner,
            claim,
            tenant,
            request: None,
            fence: None,
            commands,
        }
    }

    /// The same for a reconciler, which leaves the rows of other reconcilers as they are.
    pub fn reconcile(author: Author, owner: Owner, commands: Vec<Command>) -> Proposal {
        Proposal { claim: Claim::Reconcile, ..Proposal::explicit(author, owner, commands) }
    }
}

/// The result of a write that was committed to the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// The index of its log entry.
    pub index: Index,
    /// The result of applying it. The change is visible on this node, unless it is a server that is several
    /// seconds behind the leader.
    pub outcome: Outcome,
}

/// Why a write was not committed to the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// There is no leader at the moment. Nothing changed; retry.
    #[error("no cluster leader")]
    NoLeader,
    /// Too many writes are waiting. Nothing changed; retry later.
    #[error("too many writes are waiting, try again later")]
    Busy,
    /// The write is larger than a log entry may be. Nothing changed.
    #[error("write of {size} bytes is larger than the {limit} bytes that one entry may have")]
    TooLarge {
        /// Its size in bytes.
        size: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// The disk is nearly full. Nothing changed; an operator must free space.
    #[error(
        "the disk of the data directory is nearly full ({free} bytes free, {reserve} kept in \
         reserve); writes are refused until there is room"
    )]
    DiskFull {
        /// Bytes free.
        free: u64,
        /// Bytes that must stay free.
        reserve: u64,
    },
    /// The leader runs an older version that does not know this write. Nothing changed; upgrade all servers.
    #[error("the leader cannot execute this write: {0}")]
    Unsupported(String),
    /// The server of this client agent does not allow it. Nothing changed.
    #[error("permission denied: {0}")]
    Denied(Box<Denied>),
    /// The write may or may not be committed later. Read before retrying.
    #[error("write outcome unknown: {0}")]
    Unknown(String),
    /// This process is shutting down. Nothing changed; send the request to another node.
    #[error("shutting down")]
    Stopped,
}

/// Writes the catalog of one datacenter.
pub trait Writer: Send + Sync {
    /// Appends a write to the log and waits until it is visible on this node.
    fn propose(&self, proposal: Proposal) -> BoxFuture<'_, Result<Committed, WriteError>>;
}
