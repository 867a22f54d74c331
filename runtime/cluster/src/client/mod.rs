//! A client agent: a member of the datacenter without a Raft log. It holds a copy of the catalog rows that its clients
//! request (invariant 5 in `docs/invariants.md`). A set of rows that is requested together is called an *interest*.
//!
//! It offers the same [`CatalogAccess`] as a server, so that DNS, HTTP and the checks run on it unchanged.
//!
//! | to find | look in |
//! |---|---|
//! | which rows are held, and for how long | `cache` |
//! | how they stay up to date | `replicator`, `exchange`; the server's end is `agents/` |
//! | which interests are large; how they are fetched | `large`; `transfer` |
//! | which server is used and when it is left; what is known of it | `follower`, `servers`, `leaderless`; `link` |
//! | reads, and writes | `reader`, `writer` |
//! | the tokens that decide which rows it gets; requests for which it lacks them | `tokens`; `api` |
//! | the same parts for another datacenter | `remote` |
//! | the same parts without gossip, for benchmarks | `bare` |
//! | saving and restoring the catalog | `backups` |
//! | the rows after a restart | `saved`, `journal` |
//! | how its findings reach the servers | `findings` |
//! | the DNS zones of the servers | `zones` |
//! | the members; how the servers are found again | `members`, `membership`; `search`, `known_servers` |
//! | what clients see when the agent returns from a network cut | `comeback` |
//!
//! Decisions 0022 and 0043.

mod api;
mod authority;
mod backups;
mod bare;
mod cache;
mod comeback;
mod exchange;
mod findings;
mod follower;
mod journal;
mod known_servers;
mod large;
mod leaderless;
mod link;
mod members;
mod membership;
mod metrics;
mod options;
mod reader;
pub(crate) mod remote;
mod replicator;
mod saved;
mod search;
pub(crate) mod servers;
mod sites;
mod tokens;
mod transfer;
mod writer;
pub(crate) mod zones;

use crate::authority::Local;
use crate::backups::restoring::Restorer;
use crate::error::{FatalError, StartError};
use crate::joining::{Pool, join};
use crate::leader::own_node::{self, OwnNode};
use crate::leases::Leases;
use crate::local_state::LocalState;
use crate::machine::Published;
use crate::network::OwnIdentity;
use crate::network::secrets;
use crate::options::DatacenterOptions;
use crate::pool::follow_exclusions;
use crate::tags::{add_failed_task, add_wrong_clock, with_standing};
use cache::Cache;
use catalog::{Interest, Interests, NodeKey};
use comeback::{Audience, Comeback, Withheld};
use consensus::DirectoryLock;
use gossip::Gossip;
use link::Link;
use members::ClientMembers;
use model::{Node, Tenant};
use net::peers::{Identity, Peers};
use prometheus_client::registry::Registry;
use replicator::Replicator;
use rutter_core::{
    Backups, BoxFuture, CatalogAccess, Join, Membership, Reporter, Standing, Surroundings, Waiters,
};
use saved::Saved;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use supervisor::Task;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tracing::{info, warn};

pub use bare::{BareClient, BareMembers, BareOptions};
pub use options::ClientOptions;

#[cfg(test)]
pub(crate) use link::SimulatedNetwork;

/// A running client agent. Cloning shares it.
#[derive(Clone)]
pub struct Client {
    own_node: watch::Sender<Node>,
    access: CatalogAccess,
    backups: Arc<dyn Backups>,
    shared: Arc<ClientState>,
    members: Arc<ClientMembers>,
    certificates: Arc<Local>,
    wan: Arc<dyn OtherDatacenters>,
    saved: Option<Arc<Saved>>,
    surroundings: watch::Receiver<Surroundings>,
    /// The tags of its configuration.
    tags: gossip::Tags,
    /// Why the configured nodes were not joined.
    failure: watch::Receiver<Option<FatalError>>,
    tasks: Arc<Vec<JoinHandle<()>>>,
    _lock: Option<Arc<DirectoryLock>>,
}

/// What the parts of a client agent share.
struct ClientState {
    node: Node,
    published: Arc<Published>,
    cache: tokio::sync::Mutex<Cache>,
    withheld: Withheld,
    /// See `Follow::vouched`.
    vouched: AtomicU64,
    /// The last known servers that gossip does not list, while it lists no living server.
    forgotten_servers: Mutex<Vec<gossip::Member>>,
    /// Notified when a response has changed rows or interests.
    changed: Notify,
    large: large::LargeInterests,
    link: Link,
    /// The cluster of this agent, once it has followed a server; never set for another datacenter.
    cluster: watch::Sender<Option<u128>>,
    /// How this node is registered in the catalog.
    own: watch::Sender<OwnNode>,
    /// How many times a server has sent all rows, because it could not send just the changes since this agent's copy.
    histories: watch::Sender<u64>,
    metrics: metrics::Metrics,
    /// The name of the datacenter, if it is not this node's own.
    remote_datacenter: Option<String>,
}

/// The other datacenters of a client agent. `federation` follows them with the parts of this module.
pub(crate) trait OtherDatacenters: rutter_core::Wan + 'static {
    /// Begins with the datacenters of the last run.
    fn new(
        options: DatacenterOptions,
        node: &Node,
        home: remote::Home,
        kept: Arc<LocalState>,
    ) -> Self
    where
        Self: Sized;

    /// Keeps the list of datacenters up to date. Never returns.
    fn run(self: Arc<Self>) -> BoxFuture<'static, ()>;

    /// Stops following all of them.
    fn stop(&self);
}

/// Builds all parts of a client agent, and starts their background tasks.
pub(crate) fn assemble<D: OtherDatacenters>(options: ClientOptions) -> Result<Client, StartError> {
    let ClientOptions { data, node, acl, projections, gossip: network, .. } = options;
    let lock = data.as_deref().map(claim).transpose()?;
    let kept = Arc::new(LocalState::open(data.clone())?);
    let remembered = kept.members_to_rejoin(options.rejoins);
    let proof = authority::NodeProof { kept: Arc::clone(&kept), tls: network.tls.clone() };
    let tags = network.tags.clone();
    let (gossip, peers, identity) = connect(network, options.sockets)?;

    // The rows of the last run are served until a server responds.
    let published = Arc::new(Published::new(acl, projections, Waiters::default()));
    let mut pinned = options.pinned;
    pinned.insert(Interest::Node(NodeKey::new(Tenant::DEFAULT, &node.name)));
    let mut cache = Cache::new(acl, Arc::clone(&published), pinned, options.max_bytes);
    let saved = data.map(|data| Arc::new(Saved::new(&data)));
    let age = saved.as_ref().and_then(|saved| saved.load(&mut cache));
    cache.comeback = Some(Comeback::new(NodeKey::new(Tenant::DEFAULT, &node.name)));
    let cluster = kept.cluster().or(cluster_id(&cache.cluster));

    let tokens = tokens::Presenter::new(node.name.as_str(), Some(options.tokens));
    let link = Link::new(link::Route::Direct(peers), tokens, age);
    let shared = ClientState::new(node, published, cache, link, None);
    shared.cluster.send_replace(cluster);
    let access = access(&shared);

    let members = ClientMembers::open(gossip, &shared, Arc::clone(&kept), identity);
    let home = remote::Home(Arc::clone(&shared));
    let wan = Arc::new(D::new(options.remotes, &shared.node, home, kept));

    let (failed, failure) = watch::channel(None);
    let (changed, surroundings) = watch::channel(Surroundings::default());
    let replicator =
        Replicator::new(Arc::clone(&shared), members.gossip.members(), options.idle_time);
    let (own_node, desired_node) = watch::channel(shared.node.clone());
    let exclusions = follow_exclusions(Arc::clone(&access.reader), members.gossip.clone());
    let updating = follow_own_node(Arc::clone(&shared), desired_node);
    let searching = Arc::clone(&members).search(options.join.clone(), remembered);
    let joining = join_configured(members.gossip.clone(), options.join, failed);

    let mut tasks = vec![
        Task::fatal("client-replicator").spawn(replicator.run()),
        Task::reported("client-exclusions").spawn(exclusions),
        Task::reported("client-datacenters").spawn(Arc::clone(&wan).run()),
        Task::reported("client-findings").spawn(findings::send_for_ever(Arc::clone(&shared))),
        Task::reported("client-node").may_finish().spawn(updating),
        Task::fatal("client-members").may_finish().spawn(Arc::clone(&members).follow(changed)),
        Task::reported("client-search").may_finish().spawn(searching),
        Task::fatal("client-join").may_finish().spawn(joining),
    ];
    tasks.extend(start_outage_tasks(&members, saved.as_ref()));

    let restorer = Restorer::new(Arc::clone(&access.writer));
    let backups = Arc::new(backups::ClientBackups { shared: Arc::clone(&shared), restorer });
    let remote = Arc::new(authority::Remote {
        shared: Arc::clone(&shared),
        members: members.gossip.members(),
        is_pinned: false.into(),
        proof: Some(proof),
    });
    let certificates = Local::new(Arc::clone(&access.reader), remote, shared.node.name.to_string());

    Ok(Client {
        own_node,
        wan,
        certificates,
        access,
        backups,
        shared,
        members,
        saved,
        surroundings,
        tags,
        failure,
        tasks: Arc::new(tasks),
        _lock: lock.map(Arc::new),
    })
}

/// Starts the tasks that carry this agent through restarts and network faults.
fn start_outage_tasks(members: &ClientMembers, saved: Option<&Arc<Saved>>) -> Vec<JoinHandle<()>> {
    let ClientMembers { shared, gossip, kept, .. } = members;
    let remembering = known_servers::follow(Arc::clone(shared), gossip.members(), Arc::clone(kept));

    let mut tasks = vec![
        Task::fatal("client-comeback").spawn(Arc::clone(shared).limit_comebacks()),
        Task::reported("client-servers").may_finish().spawn(remembering),
    ];
    if let Some(saved) = saved {
        let saving = Arc::clone(saved).keep(Arc::clone(shared));
        tasks.push(Task::reported("client-cache-file").spawn(saving));
    }

    tasks
}

async fn follow_own_node(shared: Arc<ClientState>, desired: watch::Receiver<Node>) {
    let access = access_for(&shared, Audience::AntiEntropy);
    own_node::follow(&access, desired, &shared.own).await;
}

/// Joins the configured nodes. A failure goes to [`Client::fatal`].
async fn join_configured(
    gossip: Gossip,
    configured: Join,
    failed: watch::Sender<Option<FatalError>>,
) {
    if let Err(reason) = join(&gossip, &configured, Pool::OwnCluster).await {
        failed.send_replace(Some(reason));
    }
}

/// Starts gossip, which is closed until this agent's cluster is known, and prepares the connections to servers.
fn connect(
    network: gossip::Options,
    sockets: gossip::Sockets,
) -> Result<(Gossip, Peers, OwnIdentity), StartError> {
    let datacenter = network.datacenter.clone();
    let node = network.id;
    let identity = OwnIdentity::default();
    identity.store(Arc::new(Identity { datacenter, node, ..Identity::default() }));
    let peers = Peers::new(secrets(&network.keys, &network.tls, &identity));
    info!(node = network.name, address = %network.advertise, "member joined");

    let tags = with_standing(&network.tags, &Standing::default());
    let gossip = gossip::start(gossip::Options { is_open: false, tags, ..network }, sockets)?;

    Ok((gossip, peers, identity))
}

/// The ID of a cluster as servers send it.
fn cluster_id(bytes: &[u8]) -> Option<u128> {
    bytes.try_into().ok().map(u128::from_be_bytes)
}

/// Locks the data directory. A server's directory is refused, because its cluster would lose that server unnoticed.
fn claim(data: &Path) -> Result<DirectoryLock, StartError> {
    let lock = consensus::claim(data)?;
    if data.join("identity").exists() {
        return Err(StartError::DataOfServer(data.to_owned()));
    }
    Ok(lock)
}

/// The interfaces to the catalog. One writer also renews sessions and leases.
fn access(shared: &Arc<ClientState>) -> CatalogAccess {
    access_for(shared, Audience::Clients)
}

fn access_for(shared: &Arc<ClientState>, audience: Audience) -> CatalogAccess {
    let reader: Arc<dyn rutter_core::CatalogReader> =
        Arc::new(reader::ClientReader { shared: Arc::clone(shared), audience });
    let sessions = Arc::new(writer::Writer::new(Arc::clone(shared), audience));
    let writer: Arc<dyn rutter_core::Writer> = Arc::clone(&sessions) as _;

    let node = shared.node.name.clone();
    let board = Arc::clone(&sessions);
    let leases = Arc::new(Leases::new(Arc::clone(&reader), Arc::clone(&writer), board, node));
    CatalogAccess { reader, writer, sessions, leases }
}

impl Client {
    /// The interfaces to the catalog.
    pub fn access(&self) -> &CatalogAccess {
        &self.access
    }

    /// The interfaces for this node's anti-entropy, which learns of the node's failure before the clients do.
    pub fn anti_entropy_access(&self) -> CatalogAccess {
        let CatalogAccess { reader, writer, .. } = access_for(&self.shared, Audience::AntiEntropy);
        CatalogAccess { reader, writer, ..self.access.clone() }
    }

    /// The other datacenters.
    pub fn wan(&self) -> Arc<dyn rutter_core::Wan> {
        Arc::clone(&self.wan) as _
    }

    /// The certificate authority.
    pub fn certificates(&self) -> Arc<dyn rutter_core::Certificates> {
        Arc::<Local>::clone(&self.certificates)
    }

    /// The members of the datacenter and the servers of the log.
    pub fn membership(&self) -> Arc<dyn Membership> {
        Arc::new(membership::ClientMembership {
            shared: Arc::clone(&self.shared),
            members: self.members.gossip.members(),
            own: Some(Arc::clone(&self.members)),
        })
    }

    /// Saves and restores the catalog.
    pub fn backups(&self) -> Arc<dyn Backups> {
        Arc::clone(&self.backups)
    }

    /// The HTTP API of its server.
    pub fn server_api(&self) -> Arc<dyn rutter_core::ServerApi> {
        Arc::new(api::Api(Arc::clone(&self.shared)))
    }

    /// This node's part in gossip.
    pub fn gossip(&self) -> Gossip {
        self.members.gossip.clone()
    }

    /// What anti-entropy depends on, and its changes.
    pub fn surroundings(&self) -> watch::Receiver<Surroundings> {
        self.surroundings.clone()
    }

    /// Keeps this node's gossip tags up to date with the state of its registrations (its *standing*), its clock and its
    /// failed tasks. The task ends when the sender of `standing` is dropped.
    pub fn publish_standing(&self, mut standing: watch::Receiver<Standing>) {
        let gossip = self.gossip();
        let shared = Arc::clone(&self.shared);
        let configured = self.tags.clone();
        let mut has_wrong_clock = self.shared.published.clock.is_wrong();
        let mut failed_tasks = supervisor::failed_tasks();
        let mut published = with_standing(&configured, &Standing::default());
        let reporter = Reporter::immediate();

        Task::fatal("client-tags").may_finish().spawn(async move {
            loop {
                let mut tags = with_standing(&configured, &standing.borrow_and_update());
                if *has_wrong_clock.borrow_and_update() {
                    add_wrong_clock(&mut tags);
                }
                add_failed_task(&mut tags, &failed_tasks.borrow_and_update());

                let vouched = standing.borrow().vouched.unwrap_or_default().0;
                if shared.vouched.swap(vouched, Relaxed) != vouched {
                    shared.link.wake();
                }

                if tags != published {
                    reporter.clear();
                    if let Err(error) = gossip.set_tags(tags.clone()) {
                        warn!(%error, "this agent cannot publish what the leader must know of it");
                        reporter.set([crate::tags::of_unpublished_tags(error)]);
                    }
                    published = tags;
                }

                let changed = tokio::select! {
                    changed = standing.changed() => changed,
                    changed = has_wrong_clock.changed() => changed,
                    changed = failed_tasks.changed() => changed,
                };
                if changed.is_err() {
                    return;
                }
            }
        });
    }

    /// Adds interests that are held although nobody requests them.
    pub fn pin(&self, interests: Interests) {
        let shared = Arc::clone(&self.shared);
        tokio::spawn(async move {
            shared.cache.lock().await.pin(&interests);
            shared.link.wake();
        });
    }

    /// Replaces the metadata of this node.
    pub fn set_node_meta(&self, meta: Option<model::TextMap>) {
        own_node::set_meta(&self.own_node, meta);
    }

    /// Adds the metrics to a registry; `docs/manual/metrics.md` lists them.
    pub fn register(&self, registry: &mut Registry) {
        metrics::register(registry, &self.shared, &self.members.gossip);
        self.certificates.register(registry, None);
    }

    /// Waits until this agent holds its own node, as the leader has registered it.
    pub fn ready(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.shared.registered())
    }

    /// Waits until the servers say that an operator has removed this machine.
    pub async fn removed(&self) {
        /// A server that is behind the others may not know yet that the machine was admitted again.
        const CONFIRMATION: Duration = Duration::from_secs(2);

        let mut is_removed = self.shared.link.is_removed.subscribe();
        loop {
            is_removed.wait_for(|is| *is).await.map(drop).expect("this client has the sender");

            let contradiction = is_removed.wait_for(|is| !is);
            if tokio::time::timeout(CONFIRMATION, contradiction).await.is_err() {
                return;
            }
        }
    }

    /// Waits for an error after which the process must exit.
    pub fn fatal(&self) -> BoxFuture<'static, FatalError> {
        Box::pin(rutter_core::first_failure(self.failure.clone()))
    }

    /// Stops following, saves the rows, and ends gossip.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.tasks.iter().for_each(JoinHandle::abort);
            self.wan.stop();
            if let Some(saved) = &self.saved {
                saved.finish(&self.shared).await;
            }
            self.members.gossip.shutdown().await;
        })
    }
}

impl ClientState {
    fn new(
        node: Node,
        published: Arc<Published>,
        cache: Cache,
        link: Link,
        remote_datacenter: Option<String>,
    ) -> Arc<ClientState> {
        Arc::new(ClientState {
            node,
            published,
            withheld: cache.withheld.clone(),
            vouched: AtomicU64::new(0),
            forgotten_servers: Mutex::default(),
            cache: cache.into(),
            changed: Notify::new(),
            large: large::LargeInterests::default(),
            link,
            cluster: watch::Sender::default(),
            own: watch::Sender::default(),
            histories: watch::Sender::default(),
            metrics: metrics::Metrics::default(),
            remote_datacenter,
        })
    }

    fn cluster(&self) -> Option<u128> {
        *self.cluster.borrow()
    }

    /// Makes this the agent's cluster. If it had another, that is logged with the reason.
    fn set_cluster(&self, id: u128, reason: &str) {
        self.cluster.send_if_modified(|own| {
            if let Some(former) = own.filter(|former| *former != id) {
                let cluster = format!("{id:032x}");
                let former = format!("{former:032x}");
                warn!(cluster, former, reason, "this agent moves to another cluster");
            }
            own.replace(id) != Some(id)
        });
    }

    /// Waits until the catalog has this node as a member.
    async fn registered(&self) {
        // This cannot fail, because the sender is part of `self`.
        let _ = self.own.subscribe().wait_for(|own| own.registered.is_some()).await;
    }
}
