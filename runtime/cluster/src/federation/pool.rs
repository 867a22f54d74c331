//! A server's membership in the WAN pool, which is the gossip group of the servers of all datacenters. This module also
//! answers the requests that agents and other datacenters make about it.
//!
//! A server joins the other servers of its own datacenter in the pool by itself, so one `join -wan` connects two datacenters.

use super::{Datacenters, learning, order, replication, search};
use crate::error::FatalError;
use crate::joining::{self, SearchState, join};
use crate::log::all;
use crate::members::Members;
use crate::network::Kind;
use crate::protocol::agents::{self, Cause, Response, RpcFailure};
use crate::protocol::federation::{
    KeyChange, Keyrings, Listed, Operation, Pool, Replicated, Request,
};
use algorithms::Backoff;
use algorithms::sync::lock;
use gossip::{Expected, Gossip, JoinError, Key, Member, Status};
use net::peers::Peer;
use net::tls::Role;
use prost::Message;
use rutter_core::Join;
use rutter_core::{
    BoxFuture, CatalogAccess, MembershipError, RemoteDatacenter, Replication, Wan, WanMember,
};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use supervisor::Task;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tracing::debug;

/// The name that the pool uses in place of a datacenter name. No real datacenter can have angle brackets in its name.
pub(crate) const NAME: &str = "<wan>";

/// How often the other datacenters are sorted by network distance again, if there are several.
const ORDER_PERIOD: Duration = Duration::from_secs(5);

/// The first and the longest pause before servers that are not in the pool are tried again.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// The time for the leader's response.
const LEADER_LIMIT: Duration = Duration::from_secs(5);

/// The other datacenters of a server.
pub(crate) struct ServerWan {
    pub remotes: Datacenters,
    pub members: Arc<Members>,
    pub access: CatalogAccess,
    /// A hash of the pool's members and order, by which agents notice changes; 0 while there is no other datacenter.
    pub version: AtomicU64,
    pub replication: Mutex<Replication>,
    search: SearchState,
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
        })
    }

    /// Starts the tasks. `failed` gets the reason if the configured servers cannot be joined.
    pub fn start(
        self: &Arc<Self>,
        configured: Join,
        failed: watch::Sender<Option<FatalError>>,
    ) -> Vec<JoinHandle<()>> {
        let (Some(wan), Some(lan)) = (self.members.wan.clone(), self.members.gossip.clone()) else {
            return Vec::new();
        };
        wan.enable_coordinates();

        let kept = &self.members.kept;
        let known = kept.wan_members();
        let remembered = if known.is_empty() { kept.wan_addresses() } else { Vec::new() };
        wan.recall(known);
        // This must happen before any client is served, so that known datacenters still resolve after a restart.
        self.refresh(&wan);

        let mut tasks = vec![
            Task::reported("wan-members").may_finish().spawn(Arc::clone(self).follow(wan.clone())),
            Task::reported("wan-own-servers").may_finish().spawn(join_own_servers(
                lan,
                wan.clone(),
                self.members.own.id,
            )),
        ];

        let searching = {
            let this = Arc::clone(self);
            let wan = wan.clone();
            let configured = configured.clone();
            async move {
                search::run(&wan, this.own_name(), configured, remembered, &this.search).await;
            }
        };
        tasks.push(Task::reported("wan-search").may_finish().spawn(searching));

        tasks.push(Task::reported("wan-join").may_finish().spawn(async move {
            if let Err(reason) = join(&wan, &configured, joining::Pool::Wan).await {
                failed.send_replace(Some(reason));
            }
        }));

        if let Some(primary) = self.remotes.options.primary.clone() {
            let this = Arc::clone(self);
            tasks.push(Task::reported("acl-replication").spawn(async move {
                replication::run(&this.access, &this.remotes, &this.replication, primary).await
            }));
        }

        tasks
    }

    fn own_name(&self) -> &str {
        order::datacenter(&self.members.own)
    }

    /// Brings the list of datacenters up to date, and returns the members of the others.
    fn refresh(&self, wan: &Gossip) -> Vec<Member> {
        let members = Arc::clone(&wan.members().borrow());
        // Copy the coordinate to end the borrow at once. Gossip replaces it under the lock that `coordinates` takes, so a
        // longer borrow could deadlock.
        let here = *wan.coordinate().borrow();
        let order = order::by_distance(&members, self.own_name(), here, &wan.coordinates());
        self.remotes.update(&members, &order);

        let mut hasher = DefaultHasher::new();
        for member in members.iter() {
            (member.address, &member.tags, member.status as u8).hash(&mut hasher);
        }
        order.hash(&mut hasher);
        // Every version but 0 must be odd, because agents use 2 as a value that matches no pool; see `learning`.
        let version = if order.is_empty() { 0 } else { hasher.finish() | 1 };
        self.version.store(version, Relaxed);

        let is_other =
            |it: &&Member| it.status != Status::Left && order::datacenter(it) != self.own_name();
        members.iter().filter(is_other).cloned().collect()
    }

    /// Refreshes the datacenters whenever the pool changes, and remembers their servers for the next start.
    async fn follow(self: Arc<Self>, wan: Gossip) {
        let mut changes = wan.members();
        let mut has_joined = false;

        loop {
            changes.mark_unchanged();
            let others = self.refresh(&wan);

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
                () = sleep(ORDER_PERIOD), if self.remotes.remotes().len() > 1 => {}
            }
        }
    }

    /// The members of the pool and the order of the datacenters, as they are sent to agents.
    fn pool(&self) -> Pool {
        let Some(wan) = &self.members.wan else { return Pool::default() };

        let mut coordinates = wan.coordinates();
        coordinates.insert(self.members.own.id, wan.coordinate().borrow().unwrap_or_default());

        let members = wan
            .members()
            .borrow()
            .iter()
            .map(|it| Listed::new(it, coordinates.get(&it.id)))
            .collect();
        Pool {
            members,
            order: self.remotes.remotes().iter().map(|remote| remote.name.clone()).collect(),
        }
    }

    /// Whether a peer is a server of any datacenter. `stated` is the peer's own claim, which older versions do not send.
    pub fn is_server(&self, peer: &Peer, stated: Option<bool>) -> bool {
        if stated == Some(false) {
            return false;
        }

        let pool = match &self.members.wan {
            Some(wan) => Arc::clone(&wan.members().borrow()),
            None => Arc::default(),
        };
        let mut distant = pool.iter().filter(|it| order::datacenter(it) != self.own_name());

        match (peer.role, &peer.certificate) {
            (Role::Server, _) => {
                stated.unwrap_or_else(|| distant.any(|it| it.address.ip() == peer.address))
            }
            // A server of another datacenter is recognised by the name in its certificate.
            (Role::Agent, Some(certificate)) if certificate.agent.is_none() => {
                let peer_datacenter = peer.identity.iter().map(|it| it.datacenter.as_str());
                let domain = self.remotes.options.domain.trim_matches('.');
                peer_datacenter
                    .chain(distant.map(order::datacenter))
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
                Keyrings::from(lan()?.manage_keys(change).await).encode_to_vec()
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

    /// Asks the leader for the state of ACL replication.
    async fn replication_at_leader(&self) -> Result<Response, RpcFailure> {
        let address = self.access.reader.leadership().leader;
        let leader = all(&self.members.consensus.status())
            .find(|it| Some(&it.address) == address.as_ref())
            .cloned();

        let operation = agents::Operation::Datacenters(Request {
            operation: Some(Operation::Replication(true)),
        });
        let call = async {
            let messenger = self.members.messenger.as_ref()?;
            let statement = agents::Statement { is_server: true, ..Default::default() };
            let call = messenger.call(leader?, Kind::Agent, agents::encode(operation, statement));
            Response::decode(timeout(LEADER_LIMIT, call).await.ok()?.ok()?).ok()
        };

        let mut response = call.await.ok_or_else(|| RpcFailure::new(Cause::NoLeader, ""))?;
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

/// Joins the other servers of this datacenter in the WAN pool, and copies this server's tags there. Ends with gossip.
async fn join_own_servers(lan: Gossip, wan: Gossip, own: u128) {
    let mut changes = lan.members();
    let mut pauses = Backoff::new(FIRST_PAUSE, MAX_PAUSE);

    loop {
        let local = Arc::clone(&changes.borrow_and_update());
        let pool = Arc::clone(&wan.members().borrow());
        let in_pool = |member: &Member| {
            pool.iter().find(|it| it.id == member.id && it.status == Status::Alive)
        };

        let mut is_missing = false;
        for member in local.iter().filter(|it| it.status == Status::Alive) {
            let Some(port) = wan_port(member) else { continue };

            let joined = match in_pool(member) {
                Some(there) if member.id == own && there.tags != in_wan(&member.tags) => {
                    wan.set_tags(in_wan(&member.tags)).map_err(|it| it.to_string())
                }
                None if member.id != own => {
                    let address = (member.address.ip(), port).into();
                    wan.join_expecting(address, &Expected::Exactly(member.id))
                        .await
                        .map_err(|it| it.to_string())
                }
                _ => Ok(()),
            };
            if let Err(error) = joined {
                debug!(node = member.name, error, "server not joined in the WAN pool");
                is_missing = true;
            }
        }

        // Gossip can update a list in place only while nobody holds it.
        drop(local);
        drop(pool);

        if !is_missing {
            pauses.reset();
        }
        let pause = pauses.step();
        let next_change = async {
            // With thousands of agents the members change all the time.
            sleep(FIRST_PAUSE / 4).await;
            changes.changed().await
        };
        tokio::select! {
            changed = next_change => if changed.is_err() { return },
            () = sleep(pause), if is_missing => {}
        }
    }
}

/// The port on which a member gossips with other datacenters, if it does.
fn wan_port(member: &Member) -> Option<u16> {
    let port = member.tags.get("wan_join_port")?.parse().ok()?;
    (port != 0).then_some(port)
}

/// The tags that a server publishes in the WAN pool, given its tags in its own datacenter.
pub(crate) fn in_wan(tags: &gossip::Tags) -> gossip::Tags {
    tags.iter()
        .filter(|(name, _)| *name != "wan_join_port")
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

impl Wan for ServerWan {
    fn remotes(&self) -> Arc<Vec<Arc<RemoteDatacenter>>> {
        self.remotes.remotes()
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
                    self.refresh(wan);
                    Ok(())
                }
                Err(error) => Err(MembershipError::Refused(error.to_string())),
            }
        })
    }

    fn force_leave(&self, name: &str, prune: bool) -> bool {
        self.members.wan.as_ref().is_some_and(|wan| wan.force_leave(name, prune))
    }

    fn problems(&self) -> Vec<rutter_core::Finding> {
        let unjoined = self.search.causes().map(|causes| {
            let text = format!("another datacenter cannot be joined ({causes})");
            super::problem(text, "check its servers, and -retry-join-wan")
        });

        // An outdated address matters only while a datacenter is missing.
        let remotes = self.remotes.remotes();
        let is_lost = |remote: &Arc<RemoteDatacenter>| {
            remote.access.reader.following() == rutter_core::Following::Lost
        };
        let is_any_missing = remotes.is_empty() || remotes.iter().any(is_lost);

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
