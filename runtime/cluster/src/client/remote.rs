//! Another datacenter, which this node follows with the parts of a client agent.

use super::backups::ClientBackups;
use super::cache::Cache;
use super::link::{EncodedRequest, Link, Route};
use super::membership::ClientMembership;
use super::replicator::Replicator;
use super::tokens::Presenter;
use super::{ClientState, access, authority};
use crate::authority::Local;
use crate::backups::restoring::Restorer;
use crate::forward::route::TIMEOUT;
use crate::machine::Published;
use crate::options::DatacenterOptions;
use crate::protocol::agents::{self as wire, Cause, Response, RpcFailure};
use crate::protocol::federation::{KeyChange, Keyrings, Operation, Request};
use crate::tags::{server_address, servers};
use bytes::Bytes;
use catalog::{Acl, Interests};
use gossip::{Member, Status};
use model::Node;
use net::peers::{Peers, Secrets};
use prost::Message;
use rutter_core::{
    BoxFuture, Credential, DatacenterGossip, Following, KeyAction, KeyReport, MembershipError,
    RemoteDatacenter, Waiters,
};
use std::sync::Arc;
use std::time::Duration;
use supervisor::Task;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// The longest time for a request of an agent that a server passes on. The agent cancels it sooner.
const RELAY_LIMIT: Duration = Duration::from_secs(120);

/// The time for a change of the keys of all members of a datacenter.
const KEYS_LIMIT: Duration = Duration::from_secs(70);

/// How a node reaches the servers of other datacenters.
pub(crate) enum Way {
    /// A server connects to them.
    Direct(Secrets),
    /// A client agent sends its requests to its own server.
    Through(Home),
}

/// A client agent's connection to its own datacenter.
#[derive(Clone)]
pub(crate) struct Home(pub(super) Arc<ClientState>);

impl Home {
    /// Whether a server has ever responded, in this run or in a run whose rows are stored.
    pub fn has_had_contact(&self) -> bool {
        self.0.link.contact.borrow().age.is_some()
    }

    /// Waits until a server responds, and returns its version of the WAN pool's member list.
    pub async fn first_version(&self) -> u64 {
        let mut contact = self.0.link.contact.subscribe();
        contact.wait_for(|now| now.server.is_some()).await.map_or(0, |now| now.pool)
    }

    /// Waits until the agent's server reports a version of the WAN pool's member list other than
    /// `known`, and returns that version.
    pub async fn other_version(&self, known: u64) -> u64 {
        let mut contact = self.0.link.contact.subscribe();
        contact.wait_for(|now| now.pool != known).await.map_or(known, |now| now.pool)
    }

    /// Sends a request about datacenters to the agent's server.
    pub async fn request<T: Message + Default>(
        &self,
        operation: Operation,
    ) -> Result<T, RpcFailure> {
        decode(
            self.0.link.call(federation_request(operation).own(), Instant::now() + TIMEOUT).await?,
        )
    }
}

fn federation_request(operation: Operation) -> wire::Operation {
    wire::Operation::Datacenters(Request { operation: Some(operation) })
}

fn decode<T: Message + Default>(response: Response) -> Result<T, RpcFailure> {
    T::decode(response.bytes).map_err(|error| RpcFailure::new(Cause::Unknown, error.to_string()))
}

/// A datacenter that is followed until this is dropped.
pub(crate) struct Followed {
    pub remote: Arc<RemoteDatacenter>,
    shared: Arc<ClientState>,
    servers: watch::Sender<Arc<Vec<Member>>>,
    replicator: JoinHandle<()>,
}

impl Drop for Followed {
    fn drop(&mut self) {
        self.replicator.abort();
    }
}

impl Followed {
    /// Prepares to follow the datacenter `name`. Nothing is sent there until a client needs it.
    pub fn start(name: &str, node: &Node, way: &Way, options: &DatacenterOptions) -> Followed {
        let route = match way {
            Way::Direct(secrets) => {
                let server_name = format!("server.{name}.{}", options.domain.trim_matches('.'));
                Route::Direct(Peers::new(secrets.clone().to_distant(name.to_owned(), server_name)))
            }
            Way::Through(home) => Route::Through(Arc::clone(&home.0), name.to_owned()),
        };
        let tokens = match way {
            Way::Direct(_) => None,
            Way::Through(home) => home.0.link.tokens.agent.clone(),
        };
        let link = Link::new(route, Presenter::new(node.name.as_str(), tokens), None);

        // `Acl::Off` is only the initial value. The datacenter's real ACL settings arrive with its
        // rows.
        let projections = options.projection.iter().map(|make| make(name)).collect();
        let published = Arc::new(Published::new(Acl::Off, projections, Waiters::default()));
        let mut cache =
            Cache::new(Acl::Off, Arc::clone(&published), Interests::default(), options.max_bytes);
        cache.translates = options.translates;
        let shared = ClientState::new(node.clone(), published, cache, link, Some(name.to_owned()));

        let (servers, members) = watch::channel(Arc::default());
        let replicator = Replicator::new(Arc::clone(&shared), members.clone(), options.idle_time);
        let replicator = Task::reported("datacenter-replicator").spawn(replicator.run());

        let access = access(&shared);
        let signer = authority::Remote {
            shared: Arc::clone(&shared),
            members: members.clone(),
            is_pinned: false.into(),
            proof: None,
        };
        let remote = RemoteDatacenter {
            name: name.to_owned(),
            membership: Arc::new(ClientMembership {
                shared: Arc::clone(&shared),
                members,
                own: None,
            }),
            backups: Arc::new(ClientBackups {
                shared: Arc::clone(&shared),
                restorer: Restorer::new(Arc::clone(&access.writer)),
            }),
            certificates: Local::new(
                Arc::clone(&access.reader),
                Arc::new(signer),
                node.name.to_string(),
            ),
            gossip: Arc::new(RemoteGossip(Arc::clone(&shared))),
            access,
        };

        Followed { remote: Arc::new(remote), shared, servers, replicator }
    }

    /// Replaces the list of the datacenter's servers.
    pub fn set_servers(&self, servers: Vec<Member>) {
        let has_failed = !servers.iter().any(|it| it.status == Status::Alive);
        self.shared.link.contact.send_if_modified(|contact| {
            let has_changed = contact.has_failed != has_failed;
            contact.has_failed = has_failed;
            has_changed
        });

        self.servers.send_if_modified(|old| {
            let has_changed = **old != servers;
            if has_changed {
                *old = Arc::new(servers);
            }
            has_changed
        });
    }

    /// By how much the clock of the datacenter's server differs from this node's; `None` while the
    /// datacenter is not actively followed.
    pub fn clocks_apart(&self) -> Option<Duration> {
        let contact = self.shared.link.contact.borrow();
        (contact.following == Following::Active).then_some(contact.clocks_apart)
    }

    /// Why the server that was tried last did not respond; empty if no server has failed.
    pub fn failure(&self) -> String {
        self.shared.link.contact.borrow().failure.clone()
    }

    /// Passes the request of a client agent on to the address `server`, which must belong to a
    /// server of this datacenter.
    pub async fn relay(&self, server: &str, request: Bytes) -> Result<Response, RpcFailure> {
        let members = Arc::clone(&self.servers.borrow());
        // A server that has failed may have left its address to a living one.
        let at_address = servers(&members).filter(|(it, tags)| server_address(it, tags) == server);
        let Some((member, tags)) = at_address.max_by_key(|(it, _)| it.status == Status::Alive)
        else {
            return Err(RpcFailure::new(Cause::Unavailable, "it is no server of that datacenter"));
        };

        let target = super::servers::target(member, &tags, None);
        let request = EncodedRequest { bytes: request, is_long_poll: false };
        self.shared.link.send_encoded(&target, request, RELAY_LIMIT).await
    }
}

/// The gossip of another datacenter, in which one of its servers acts for this node.
struct RemoteGossip(Arc<ClientState>);

impl DatacenterGossip for RemoteGossip {
    fn fire(&self, content: Vec<u8>) -> BoxFuture<'_, Result<(), MembershipError>> {
        let request = federation_request(Operation::Fire(content)).own();
        Box::pin(async move {
            self.0.link.call(request, Instant::now() + TIMEOUT).await?;
            Ok(())
        })
    }

    fn keys(
        &self,
        credential: Credential,
        change: Option<(KeyAction, Vec<u8>)>,
    ) -> BoxFuture<'_, Result<KeyReport, MembershipError>> {
        let change = match change {
            None => KeyChange { action: KeyChange::LIST, key: Vec::new() },
            Some((KeyAction::Install, key)) => KeyChange { action: KeyChange::INSTALL, key },
            Some((KeyAction::Use, key)) => KeyChange { action: KeyChange::USE, key },
            Some((KeyAction::Remove, key)) => KeyChange { action: KeyChange::REMOVE, key },
        };
        let request = federation_request(Operation::Keys(change)).authorized_by(credential);

        Box::pin(async move {
            let response =
                self.0.link.call_within(request, Instant::now() + TIMEOUT, KEYS_LIMIT).await?;
            Ok(decode::<Keyrings>(response)?.into())
        })
    }
}
