//! The part of a client agent that follows the servers, without gossip, files or ports. Thousands fit into one process.

use super::cache::Cache;
use super::link::{Link, Route};
use super::replicator::{Replicator, random};
use super::tokens::Presenter;
use super::{ClientState, access};
use crate::machine::Published;
use crate::tags::ServerTags;
use catalog::{Acl, Interests};
use gossip::{Member, Status, Tags};
use model::Node;
use net::peers::{Identity, Peers, Secrets};
use rutter_core::{AgentTokens, CatalogAccess, Waiters};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The configuration of a [`BareClient`].
pub struct BareOptions {
    /// Its row in the catalog, which something else registers.
    pub node: Node,
    /// The name of the datacenter.
    pub datacenter: String,
    /// The members among which it finds its servers.
    pub members: BareMembers,
    /// Its own tokens.
    pub tokens: AgentTokens,
    /// The rows that it holds even if nobody reads them.
    pub pinned: Interests,
}

/// Members that never change, in place of gossip. Clones share them.
#[derive(Clone)]
pub struct BareMembers(watch::Sender<Arc<Vec<Member>>>);

impl BareMembers {
    /// Lists living servers with these node IDs and addresses, and `agents` client agents.
    /// `servers` must not be empty.
    pub fn new(servers: &[(u128, SocketAddr)], agents: usize) -> BareMembers {
        let mut all: Vec<_> = servers.iter().map(|&(id, address)| server(id, address)).collect();

        // Only the number of agents matters: it decides over how much time they spread their connections.
        let agent = Member { tags: Tags::new(), ..all[0].clone() };
        all.resize(all.len() + agents, agent);
        BareMembers(watch::Sender::new(Arc::new(all)))
    }
}

/// Follows the servers until it is dropped.
pub struct BareClient {
    /// The interfaces to the catalog.
    pub access: CatalogAccess,
    replicator: JoinHandle<()>,
    /// Keeps the channel open from which the replicator reads the members.
    _members: BareMembers,
}

impl BareClient {
    /// Must be called within a tokio runtime.
    pub fn start(options: BareOptions) -> BareClient {
        let identity = Identity {
            datacenter: options.datacenter.clone(),
            node: options.node.id.unwrap_or_default().as_u128(),
            ..Identity::default()
        };
        let peers = Peers::quiet(Secrets::default().with_identity(move || identity.clone()));

        BareClient::with_route(options, Route::Direct(peers), Duration::from_secs(3600), random())
    }

    /// An agent on a simulated network, which releases rows that nobody has read for `idle_time`.
    #[cfg(test)]
    pub(crate) fn simulated(
        options: BareOptions,
        network: Arc<dyn super::SimulatedNetwork>,
        idle_time: Duration,
        seed: u64,
    ) -> BareClient {
        BareClient::with_route(options, Route::Simulated(network), idle_time, seed)
    }

    fn with_route(
        options: BareOptions,
        route: Route,
        idle_time: Duration,
        seed: u64,
    ) -> BareClient {
        let BareOptions { node, members, tokens, pinned, .. } = options;
        let link = Link::new(route, Presenter::new(node.name.as_str(), Some(tokens)), None);
        let published = Arc::new(Published::new(Acl::Off, Vec::new(), Waiters::default()));
        // The cache has no practical limit on its size.
        let cache = Cache::new(Acl::Off, Arc::clone(&published), pinned, u64::MAX / 2);
        let shared = ClientState::new(node, published, cache, link, None);

        let replicator =
            Replicator::seeded(Arc::clone(&shared), members.0.subscribe(), idle_time, seed);
        BareClient {
            access: access(&shared),
            replicator: tokio::spawn(replicator.run()),
            _members: members,
        }
    }
}

impl Drop for BareClient {
    fn drop(&mut self) {
        self.replicator.abort();
    }
}

/// A living server, as gossip would list it.
pub(super) fn server(id: u128, address: SocketAddr) -> Member {
    let mut tags =
        Tags::from([("role".into(), "consul".into()), ("port".into(), address.port().to_string())]);
    ServerTags::default().add_to(&mut tags);
    Member { name: address.to_string(), id, address, tags, status: Status::Alive }
}
