//! Access to the catalogs of the datacenters.

use crate::{
    Backups, BoxFuture, Certificates, Credential, KeyAction, KeyReport, Leases, Member, Membership,
    MembershipError,
};
use crate::{CatalogReader, Sessions, Writer};
use model::{Coordinate, Index};
use std::sync::Arc;
use std::time::SystemTime;

/// Access to the catalog of one datacenter.
#[derive(Clone)]
pub struct CatalogAccess {
    /// Reads the catalog.
    pub reader: Arc<dyn CatalogReader>,
    /// Writes the catalog.
    pub writer: Arc<dyn Writer>,
    /// Renews sessions.
    pub sessions: Arc<dyn Sessions>,
    /// Decides on which node each source runs, and each sink that has one writer.
    pub leases: Arc<dyn Leases>,
}

/// Another datacenter. This node holds those of its rows that are requested, as a client agent does (decision 0076).
pub struct RemoteDatacenter {
    /// Its name, in lower case.
    pub name: String,
    /// Its catalog.
    pub access: CatalogAccess,
    /// Its servers; they are its only members here.
    pub membership: Arc<dyn Membership>,
    /// Saves and restores its catalog.
    pub backups: Arc<dyn Backups>,
    /// Its certificate authority.
    pub certificates: Arc<dyn Certificates>,
    /// Its gossip.
    pub gossip: Arc<dyn DatacenterGossip>,
}

/// What a server of another datacenter does in its gossip for this node.
pub trait DatacenterGossip: Send + Sync {
    /// Sends an event to all its members.
    fn fire(&self, content: Vec<u8>) -> BoxFuture<'_, Result<(), MembershipError>>;

    /// Lists the keys of all its members, or changes them.
    fn keys(
        &self,
        credential: Credential,
        change: Option<(KeyAction, Vec<u8>)>,
    ) -> BoxFuture<'_, Result<KeyReport, MembershipError>>;
}

/// How far a datacenter has the ACLs of the primary one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Replication {
    /// The primary's index up to which all was copied, and when.
    pub success: Option<(Index, SystemTime)>,
    /// The last error, and its time.
    pub error: Option<(String, SystemTime)>,
}

/// A server of any datacenter, named `NODE.DATACENTER`, with its coordinate among all of them if that is known.
pub type WanMember = (Member, Option<Coordinate>);

/// The pool of the servers of all datacenters.
pub trait Wan: Send + Sync {
    /// The other datacenters, the nearest first.
    fn remotes(&self) -> Arc<Vec<Arc<RemoteDatacenter>>>;

    /// Whether the list of datacenters is complete. A new client agent has an empty list until a server has responded.
    fn is_known(&self) -> bool;

    /// Waits until the list of datacenters is complete.
    fn known(&self) -> BoxFuture<'_, ()>;

    /// Waits until that list is no longer this one.
    fn changed<'w>(&'w self, since: &'w Arc<Vec<Arc<RemoteDatacenter>>>) -> BoxFuture<'w, ()>;

    /// Its members; a client agent gets them from its server. Empty if that has no port for the pool.
    fn members(&self) -> BoxFuture<'_, Result<Vec<WanMember>, MembershipError>>;

    /// Joins the server at this address.
    fn join(&self, address: std::net::SocketAddr) -> BoxFuture<'_, Result<(), MembershipError>>;

    /// Makes a failed member one that has left, or forgets it. Returns false if no member has this name.
    fn force_leave(&self, name: &str, prune: bool) -> bool;

    /// What needs an operator's attention.
    fn problems(&self) -> Vec<crate::Finding>;

    /// The state of the replication of ACLs, as the leader of the own datacenter has it.
    fn replication(&self) -> BoxFuture<'_, Result<Replication, MembershipError>>;
}

/// The datacenters that this node can reach.
#[derive(Clone)]
pub struct Datacenters {
    own: Arc<str>,
    here: CatalogAccess,
    wan: Option<Arc<dyn Wan>>,
}

impl Datacenters {
    /// A node that reaches only its own datacenter.
    pub fn only(own: &str, here: CatalogAccess) -> Datacenters {
        Datacenters { own: Arc::from(own), here, wan: None }
    }

    /// The same node with the others.
    pub fn with(self, wan: Arc<dyn Wan>) -> Datacenters {
        Datacenters { wan: Some(wan), ..self }
    }

    /// The name of this node's own datacenter.
    pub fn own(&self) -> &str {
        &self.own
    }

    /// Access to this node's own datacenter.
    pub fn here(&self) -> &CatalogAccess {
        &self.here
    }

    /// The pool of the servers of all datacenters.
    pub fn wan(&self) -> Option<&dyn Wan> {
        self.wan.as_deref()
    }

    /// The other datacenters, the nearest first.
    pub fn remotes(&self) -> Arc<Vec<Arc<RemoteDatacenter>>> {
        self.wan().map(Wan::remotes).unwrap_or_default()
    }

    /// Whether [`Datacenters::remotes`] is complete; see [`Wan::is_known`].
    pub fn are_known(&self) -> bool {
        self.wan().is_none_or(Wan::is_known)
    }

    /// Another datacenter by name, ignoring case.
    pub fn remote(&self, name: &str) -> Option<Arc<RemoteDatacenter>> {
        self.remotes().iter().find(|remote| remote.name.eq_ignore_ascii_case(name)).cloned()
    }

    /// All names: this node's own, then the others by their distance.
    pub fn names(&self) -> Vec<String> {
        std::iter::once(self.own.to_string())
            .chain(self.remotes().iter().map(|remote| remote.name.clone()))
            .collect()
    }
}
