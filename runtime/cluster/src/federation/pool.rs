//! A server's membership in the WAN pool, which is the gossip group of the servers of all datacenters. This module also
//! answers the requests that agents and other datacenters make about it.

use super::awaited::Awaited;
use super::forgotten::Forgotten;
use super::{Datacenters, learning, order, own_servers, replication, search};
use crate::error::FatalError;
use crate::joining::{self, SearchState, join};
use crate::members::Members;
use crate::network::Kind;
use crate::protocol::agents::{self, Cause, Response, RpcFailure};
use crate::protocol::federation::{
    KeyChange, Keyrings, Listed, Operation, Pool, Replicated, Request,
};
use crate::tags;
use algorithms::sync::lock;
use catalog::Watch;
use gossip::{Gossip, JoinError, Key, Member, Status};
use model::authority::PeerAuthority;
use net::peers::Peer;
use net::tls::Role;
use prost::Message;
use rutter_core::Join;
use rutter_core::{
    BoxFuture, CatalogAccess, MembershipError, RemoteDatacenter, Replication, Wan, WanMember,
};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use supervisor::Task;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// How often the other datacenters are sorted by network distance again, if there are several.
const ORDER_PERIOD: Duration = Duration::from_secs(5);

/// The time for the response of another server of this datacenter.
const REQUEST_LIMIT: Duration = Duration::from_secs(5);

/// The other datacenters of a server.
pub(crate) struct ServerWan {
    pub remotes: Datacenters,
    pub members: Arc<Members>,
    pub access: CatalogAccess,
    /// A hash of the pool's members and order, by which agents notice changes; 0 while there is no other datacenter.
    pub version: AtomicU64,
    pub replication: Mutex<Replication>,
    pub(super) search: SearchState,
    awaited: Mutex<Awaited>,
    forgotten: Mutex<Forgotten>,
    /// The servers of other datacenters that this server knows only from the lists of its peers; see `own_servers`.
    borrowed: Mutex<Vec<Member>>,
    /// Signals a change of `awaited`, `forgotten` or `borrowed` that gossip has not caused.
    changed: Notify,
}

impl ServerWan {
    pub fn new(
        remotes: Datacenters,
        members: Arc<Members>,
        access: &CatalogAccess,
    ) -> Arc<ServerWan> {
        Arc::new(ServerWan {
            remotes,
            members,
            access: access.clone(),
            version: AtomicU64::default(),
            replication: Mutex::default(),
            search: SearchState::default(),
            awaited: Mutex::default(),
            forgotten: Mutex::default(),
            borrowed: Mutex::default(),
            changed: Notify::new(),
        })
    }

    /// Starts the tasks. `failed` gets the reason if the configured servers cannot be joined. `configured` is `None` without
    /// a port for the pool.
    pub fn start(
        self: &Arc<Self>,
        configured: Option<Join>,
        failed: watch::Sender<Option<FatalError>>,
    ) -> Vec<JoinHandle<()>> {
        let Some(lan) = self.members.gossip.clone() else { return Vec::new() };

        let kept = &self.members.kept;
        let mut known = kept.wan_members();
        let remembered = if known.is_empty() { kept.wan_addresses() } else { Vec::new() };
        self.set_borrowed(known.extract_if(.., |it| own_servers::is_borrowed(it)).collect());
        if let Some(wan) = &self.members.wan {
            wan.enable_coordinates();
            wan.recall(known);
        }
        // This must happen before any client is served, so that known datacenters still resolve after a restart.
        self.refresh();
        self.remotes.set_known(self.access.reader.is_complete());

        let mut tasks = vec![
            Task::reported("wan-members").may_finish().spawn(Arc::clone(self).follow()),
            Task::reported("wan-own-servers")
                .may_finish()
                .spawn(own_servers::run(Arc::clone(self), lan)),
        ];

        if let Some((wan, configured)) = self.members.wan.clone().zip(configured) {
            let searching =
                search::run(Arc::clone(self), wan.clone(), configured.clone(), remembered);
            tasks.push(Task::reported("wan-search").may_finish().spawn(searching));

            tasks.push(Task::reported("wan-join").may_finish().spawn(async move {
                if let Err(reason) = join(&wan, &configured, joining::Pool::Wan).await {
                    failed.send_replace(Some(reason));
                }
            }));
        }

        if let Some(primary) = self.remotes.options.primary.clone() {
            let this = Arc::clone(self);
            tasks.push(Task::reported("acl-replication").spawn(async move {
                replication::run(&this.access, &this.remotes, &this.replication, primary).await
            }));
        }

        tasks
    }

    pub(super) fn own_name(&self) -> &str {
        tags::datacenter(&self.members.own)
    }

    /// The members that this server knows from its own WAN gossip.
    pub(super) fn gossiped(&self) -> Arc<Vec<Member>> {
        self.members.wan.as_ref().map(|wan| Arc::clone(&wan.members().borrow())).unwrap_or_default()
    }

    /// The gossiped and the borrowed members.
    fn all_members(&self) -> Vec<Member> {
        let mut members = self.gossiped().to_vec();
        own_servers::merge(&mut members, lock(&self.borrowed).clone());
        members
    }

    pub(super) fn set_borrowed(&self, members: Vec<Member>) {
        let mut borrowed = lock(&self.borrowed);
        if *borrowed != members {
            *borrowed = members;
            self.changed.notify_one();
        }
    }

    /// Publishes the list of datacenters as complete.
    pub(super) fn declare_known(&self) {
        self.refresh();
        self.remotes.set_known(true);
    }

    /// The servers of lost datacenters that gossip has forgotten by now.
    pub(super) fn forgotten(&self) -> Vec<Member> {
        let mut forgotten = lock(&self.forgotten);
        let timeout = self.remotes.options.reconnect_timeout;
        forgotten.observe(&self.gossiped(), self.own_name(), timeout, Instant::now());
        forgotten.servers()
    }

    /// The datacenters whose roots the catalog has from invitations.
    fn peers(&self) -> Vec<PeerAuthority> {
        let view = self.access.reader.view();
        let Ok(Some(authority)) = view.authority() else { return Vec::new() };
        authority.peers.clone()
    }

    /// Brings the list of datacenters up to date, and returns the members of the others.
    fn refresh(&self) -> Vec<Member> {
        let peers = self.peers();
        // The lock is held throughout, so that a concurrent call with older members cannot drop a datacenter.
        let mut awaited = lock(&self.awaited);

        let wan = self.members.wan.as_ref();
        let members = self.all_members();
        // Copy the coordinate to end the borrow at once. Gossip replaces it under the lock that `coordinates` takes, so a
        // longer borrow could deadlock.
        let here = wan.and_then(|wan| *wan.coordinate().borrow());
        let coordinates = wan.map(Gossip::coordinates).unwrap_or_default();
        let mut order = order::by_distance(&members, self.own_name(), here, &coordinates);

        awaited.observe(&peers, &members, self.own_name());
        order.extend(awaited.names());
        self.remotes.update(&members, &order);

        let mut hasher = DefaultHasher::new();
        for member in &members {
            (member.address, &member.tags, member.status as u8).hash(&mut hasher);
        }
        order.hash(&mut hasher);
        // Every version but 0 must be odd, because agents use 2 as a value that matches no pool; see `learning`.
        let version = if order.is_empty() { 0 } else { hasher.finish() | 1 };
        self.version.store(version, Relaxed);

        let is_other =
            |it: &&Member| it.status != Status::Left && tags::datacenter(it) != self.own_name();
        members.iter().filter(is_other).cloned().collect()
    }

    /// Refreshes the datacenters whenever the pool changes, and remembers their servers for the next start.
    async fn follow(self: Arc<Self>) {
        // Without a port for the pool, gossip never changes the list.
        let unchanging = watch::Sender::default();
        let mut changes =
            self.members.wan.as_ref().map_or_else(|| unchanging.subscribe(), Gossip::members);
        let authority = self.access.reader.subscribe(&[Watch::Authority]);
        let mut has_joined = false;
        let reporter = rutter_core::Reporter::immediate();

        loop {
            changes.mark_unchanged();
            let mut others = self.refresh();
            let mut forgotten = self.forgotten();
            // A server outside the pool may have borrowed what its own gossip has forgotten.
            forgotten.retain(|it| self.remotes.get(tags::datacenter(it)).is_none());
            reporter.set(of_forgotten(&forgotten));
            others.append(&mut forgotten);

            // Until another datacenter has joined, the file keeps the servers of the last run.
            has_joined |= !others.is_empty();
            if has_joined {
                let members = Arc::clone(&self.members);
                let _ending =
                    tokio::task::spawn_blocking(move || members.kept.set_wan_members(&others))
                        .await;
            }

            tokio::select! {
                changed = changes.changed() => if changed.is_err() { return },
                () = authority.changed() => {}
                () = self.changed.notified() => {}
                () = sleep(ORDER_PERIOD), if self.remotes.remotes().len() > 1 => {}
            }
        }
    }

    /// The members of the pool and the order of the datacenters, as they are sent to agents.
    fn pool(&self) -> Pool {
        let mut coordinates = BTreeMap::new();
        if let Some(wan) = &self.members.wan {
            coordinates = wan.coordinates();
            coordinates.insert(self.members.own.id, wan.coordinate().borrow().unwrap_or_default());
        }

        let members =
            self.all_members().iter().map(|it| Listed::new(it, coordinates.get(&it.id))).collect();
        Pool {
            members,
            order: self.remotes.remotes().iter().map(|remote| remote.name.clone()).collect(),
        }
    }

    /// Whether a peer that claims to be a server can be one, in any datacenter.
    pub fn is_server(&self, peer: &Peer) -> bool {
        match (peer.role, &peer.certificate) {
            (Role::Server, _) => true,
            // A server of another datacenter is recognised by the name in its certificate.
            (Role::Agent, Some(certificate)) if certificate.agent.is_none() => {
                let pool = self.gossiped();
                let distant = pool.iter().filter(|it| tags::datacenter(it) != self.own_name());
                let peer_datacenter = peer.identity.iter().map(|it| it.datacenter.as_str());
                let domain = self.remotes.options.domain.trim_matches('.');
                peer_datacenter
                    .chain(distant.map(tags::datacenter))
                    .any(|name| certificate.has_name(&format!("server.{name}.{domain}")))
            }
            _ => false,
        }
    }

    /// Executes the request of an agent or of another datacenter.
    pub async fn execute(&self, operation: Operation) -> Result<Response, RpcFailure> {
        let lan = || {
            self.members
                .gossip
                .as_ref()
                .ok_or_else(|| RpcFailure::new(Cause::Refused, "the server has no gossip"))
        };

        let bytes = match operation {
            Operation::Members(()) => self.pool().encode_to_vec(),
            Operation::Relay(relay) => {
                let unknown = || RpcFailure::new(Cause::Unavailable, "No path to datacenter");
                let datacenter = self.remotes.get(&relay.datacenter).ok_or_else(unknown)?;
                return datacenter.relay(&relay.server, relay.request).await;
            }
            Operation::Fire(content) => {
                lan()?
                    .fire_for_another(content)
                    .map_err(|error| RpcFailure::new(Cause::Refused, error.to_string()))?;
                Vec::new()
            }
            Operation::Keys(request) => {
                let change = decode_key_change(&request)?;
                let node = &self.members.own.name;
                let report =
                    crate::pool::manage_keys(lan()?, &*self.access.reader, node, change).await;
                Keyrings::from(report).encode_to_vec()
            }
            // Only the leader replicates. A request is forwarded at most once, so that it cannot go round in circles.
            Operation::Replication(is_forwarded)
                if !is_forwarded && !self.access.reader.leadership().is_leader =>
            {
                return self.replication_at_leader().await;
            }
            Operation::Replication(_) => {
                Replicated::from(lock(&self.replication).clone()).encode_to_vec()
            }
        };

        Ok(Response { bytes: bytes.into(), ..Response::default() })
    }

    /// Sends a request to another server of this datacenter. Returns `None` if that server does not respond.
    pub(super) async fn request(
        &self,
        server: consensus::Server,
        operation: Operation,
    ) -> Option<Response> {
        let operation = agents::Operation::Datacenters(Request { operation: Some(operation) });
        let statement = agents::Statement { is_server: true, ..Default::default() };

        let messenger = self.members.messenger.as_ref()?;
        let call = messenger.call(server, Kind::Agent, agents::encode(operation, statement));
        Response::decode(timeout(REQUEST_LIMIT, call).await.ok()?.ok()?).ok()
    }

    /// Asks the leader for the state of ACL replication.
    async fn replication_at_leader(&self) -> Result<Response, RpcFailure> {
        let leader = self.members.leader().await?;
        if leader.id == self.members.consensus.status().node_id {
            // This server has won the election for which the request waited.
            let bytes = Replicated::from(lock(&self.replication).clone()).encode_to_vec().into();
            return Ok(Response { bytes, ..Response::default() });
        }

        let response = self.request(leader, Operation::Replication(true)).await;
        let mut response = response.ok_or_else(|| RpcFailure::new(Cause::NoLeader, ""))?;
        match response.failure.take() {
            Some(failure) => Err(failure),
            None => Ok(response),
        }
    }
}

/// The change of the keyring that a request asks for; `None` if it only lists the keys.
fn decode_key_change(request: &KeyChange) -> Result<Option<gossip::KeyChange>, RpcFailure> {
    let key = || Key::new(&request.key).ok_or_else(RpcFailure::too_new);
    match request.action {
        KeyChange::LIST => Ok(None),
        KeyChange::INSTALL => Ok(Some(gossip::KeyChange::Install(key()?))),
        KeyChange::USE => Ok(Some(gossip::KeyChange::Use(key()?))),
        KeyChange::REMOVE => Ok(Some(gossip::KeyChange::Remove(key()?))),
        _ => Err(RpcFailure::too_new()),
    }
}

/// A finding for each datacenter that these forgotten servers belong to.
fn of_forgotten(servers: &[Member]) -> Vec<rutter_core::Finding> {
    let datacenters =
        BTreeMap::from_iter(servers.iter().map(|it| (tags::datacenter(it), &it.name)));

    let findings = datacenters.into_iter().map(|(name, server)| {
        super::problem(
            format!("no server of the datacenter {name} has responded within reconnect_timeout_wan"),
            &format!("check the link to its ports 8300 and 8302, or if it is gone for good run `rutter force-leave -wan {server}` on each server"),
        )
    });
    findings.collect()
}

impl Wan for ServerWan {
    fn remotes(&self) -> Arc<Vec<Arc<RemoteDatacenter>>> {
        self.remotes.remotes()
    }

    fn is_known(&self) -> bool {
        self.remotes.is_known()
    }

    fn known(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.remotes.known())
    }

    fn changed<'w>(&'w self, since: &'w Arc<Vec<Arc<RemoteDatacenter>>>) -> BoxFuture<'w, ()> {
        Box::pin(self.remotes.changed(since))
    }

    fn members(&self) -> BoxFuture<'_, Result<Vec<WanMember>, MembershipError>> {
        Box::pin(std::future::ready(Ok(learning::listed(&self.pool()))))
    }

    fn join(&self, address: SocketAddr) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move {
            let closed = || {
                MembershipError::Refused(
                    "this server has no port for other datacenters; set ports.serf_wan".to_owned(),
                )
            };
            let wan = self.members.wan.as_ref().ok_or_else(closed)?;

            match wan.join(address).await {
                Ok(()) | Err(JoinError::Itself) => {
                    self.refresh();
                    Ok(())
                }
                Err(error) => Err(MembershipError::Refused(error.to_string())),
            }
        })
    }

    fn force_leave(&self, name: &str, prune: bool) -> bool {
        let was_listed = self.members.wan.as_ref().is_some_and(|wan| wan.force_leave(name, prune));
        let was_awaited = lock(&self.awaited).give_up(name);
        let was_forgotten = lock(&self.forgotten).remove(name);
        let was_borrowed =
            lock(&self.borrowed).extract_if(.., |it| it.name.eq_ignore_ascii_case(name)).count()
                > 0;

        self.changed.notify_one();
        was_listed || was_awaited || was_forgotten || was_borrowed
    }

    fn problems(&self) -> Vec<rutter_core::Finding> {
        let unjoined = self.search.causes().map(|causes| {
            let text = format!("another datacenter cannot be joined ({causes})");
            let remedy = "check its servers, and -retry-join-wan; after a rebuild, first wait about a minute until the \
                          former servers count as failed";
            super::problem(text, remedy)
        });

        // An outdated address matters only while a datacenter is missing.
        let remotes = self.remotes.remotes();
        let is_lost = |remote: &Arc<RemoteDatacenter>| {
            remote.access.reader.following() == rutter_core::Following::Lost
        };
        let is_any_missing = if remotes.is_empty() {
            // Invited datacenters are listed until an operator removes them, but their addresses stay configured.
            let peers = self.peers();
            peers.is_empty() || peers.iter().any(|peer| !peer.is_shut_out)
        } else {
            remotes.iter().any(|it| is_lost(it) || self.remotes.get(&it.name).is_none())
        };

        let mut problems = self.remotes.problems();
        if is_any_missing {
            problems.extend(unjoined);
        }
        problems
    }

    fn replication(&self) -> BoxFuture<'_, Result<Replication, MembershipError>> {
        Box::pin(async move {
            let response = self.execute(Operation::Replication(false)).await?;
            Ok(Replicated::decode(response.bytes).unwrap_or_default().into())
        })
    }
}
