//! Starts a server or a client agent.
//!
//! Unlike `Core`, which also runs in the simulation tests, this needs real sockets and tokio's timers: gossip, the port
//! for other servers (`transport`), and the duties, which are the leader's background tasks.

use super::options::Options;
use super::rooms::{Rooms, Setup};
use super::server::Cluster;
use crate::access::{Connected, Core};
use crate::addresses::{Addresses, Located};
use crate::autopilot::Settings;
use crate::client::{self, Client, ClientOptions};
use crate::clock::Clock;
use crate::clock::comparison::Comparison;
use crate::clones::Clones;
use crate::error::StartError;
use crate::federation::learning::Learning;
use crate::leader::damping::Damping;
use crate::leader::member_sync::MemberSync;
use crate::leader::{Duties, own_node, room};
use crate::liveness::{self, Liveness};
use crate::local_state::LocalState;
use crate::log::established_cluster;
use crate::machine::Published;
use crate::members::Members;
use crate::network::{Direct, LogTransport, Messenger, OwnIdentity, secrets};
use crate::options::{Expect, Network};
use crate::peers_file;
use crate::protocol::servers::Claim;
use crate::transport::{self, Transport};
use catalog::format;
use consensus::{Consensus, Limits, Origin, Timing};
use net::peers::{Identity, Peers};
use rutter_core::{BoxFuture, CatalogAccess, Surroundings};
use std::sync::Arc;
use std::sync::atomic::Ordering::Release;
use supervisor::Task;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use uuid::Uuid;

/// Starts a server: loads the snapshot, replays the log, joins the others, and takes up the leader's duties.
pub fn start(options: Options) -> BoxFuture<'static, Result<Cluster, StartError>> {
    Box::pin(assemble(options))
}

/// Starts a client agent: loads the rows of its last run, joins the others, and follows a server.
pub fn start_client(options: ClientOptions) -> BoxFuture<'static, Result<Client, StartError>> {
    Box::pin(async move { client::assemble::<Learning>(options) })
}

/// The log after its replay, and what it needs to reach other servers.
struct Opened {
    consensus: Consensus,
    core: Core,
    kept: LocalState,
    addresses: Arc<Addresses>,
    messenger: Option<Arc<dyn Messenger>>,
    identity: OwnIdentity,
}

/// Carries out a pending recovery, then opens the log and replays it into the catalog.
async fn open_log(options: &mut Options) -> Result<Opened, StartError> {
    let Options { data, server, acl, format, limits, projections, network, .. } = options;

    if let Some(data) = data {
        peers_file::recover(data, server.node.id, &server.address(), *format)?;
        if let Some(network) = network
            && peers_file::is_rejoining(data)
        {
            // This server must wait for the recovered cluster, instead of founding another.
            network.expect = Expect::Unknown;
            network.tags.retain(|name, _| name != "expect" && name != "bootstrap");
        }
    }

    let kept = LocalState::open(data.clone())?;
    if let Some(original) = kept.original() {
        return Err(StartError::Clone(original));
    }

    let addresses = Arc::<Addresses>::default();
    let identity = OwnIdentity::default();
    let stated = Identity {
        datacenter: network.as_ref().map(|it| it.datacenter.clone()).unwrap_or_default(),
        node: server.node.id.unwrap_or_default().as_u128(),
        address: server.address(),
        ..Identity::default()
    };
    identity.store(Arc::new(stated.clone()));

    let messenger = network.as_ref().map(|network| {
        let peers = Peers::new(secrets(&network.keys, &network.tls, &identity));
        let inner = Arc::new(Direct { peers, identity: Arc::clone(&identity) });
        Arc::new(Located { inner, addresses: Arc::clone(&addresses) }) as Arc<dyn Messenger>
    });

    let core = Core::new(*acl, std::mem::take(projections), Clock::new());
    let expect = network.as_ref().map_or(Expect::Alone, |network| network.expect);
    let is_incomplete = kept.begin_incomplete(expect != Expect::Alone)?;
    core.published.is_incomplete.store(is_incomplete, Release);
    core.published.is_recovering.store(true, Release);

    let multiplier = network.as_ref().and_then(|network| network.multiplier);
    let settings = consensus::Options {
        data: data.clone(),
        format: *format,
        format_of: format::format_of,
        address: server.address(),
        owner: server.node.id.map(|id| id.as_u128()),
        origin: if expect == Expect::Alone { Origin::Found } else { Origin::Wait },
        transport: messenger.clone().map(|messenger| Arc::new(LogTransport(messenger)) as Arc<_>),
        timing: multiplier.map_or_else(Timing::default, Timing::multiplied),
        limits: below_dedup(limits.clone()),
    };
    let consensus = consensus::start(settings, Box::new(core.machine())).await?;
    core.published.end_replay();

    // Only the log knows the rest of this server's identity.
    let status = consensus.status();
    let cluster = established_cluster(&status);
    identity.store(Arc::new(Identity { cluster, log: Some(status.node_id), ..stated }));

    Ok(Opened { consensus, core, kept, addresses, messenger, identity })
}

impl Opened {
    /// Fails if this server is a copy of another server that still runs. Must be called before any client is served.
    ///
    /// Returns the detector that keeps watching for copies, or `None` for a server without a network.
    async fn look_for_original(
        &self,
        options: &Options,
    ) -> Result<Option<Arc<Clones>>, StartError> {
        let Some(network) = &options.network else { return Ok(None) };

        let peers = Peers::quiet(secrets(&network.keys, &network.tls, &self.identity));
        let messenger = Arc::new(Direct { peers, identity: Arc::clone(&self.identity) });

        let name = options.server.node.name.to_string();
        let address = options.server.address();
        let own = Claim { run: Uuid::new_v4().as_u64_pair().1, name, address, ..Claim::default() };
        let clones = Clones::new(own, self.consensus.clone(), messenger, self.core.clock());

        let Some(original) = clones.find_winner().await else { return Ok(Some(clones)) };

        self.kept.set_original(&original);
        self.consensus.shutdown().await;
        Err(StartError::Clone(original))
    }
}

/// Opens the log, builds all parts of a server on it, and starts their background tasks.
async fn assemble(mut options: Options) -> Result<Cluster, StartError> {
    let opened = open_log(&mut options).await?;
    let clones = opened.look_for_original(&options).await?;
    let Opened { consensus, core, kept, addresses, messenger, identity } = opened;
    let Options { authority, data, server, acl_setup, format, limits, mut network, .. } = options;

    // The comparison of this server's clock with the other servers' clocks must exist before anything can append an
    // entry.
    let comparison =
        messenger.clone().map(|it| Comparison::new(core.clock(), consensus.clone(), it));
    let node = server.node.name.clone();
    let connected =
        core.connect(consensus.clone(), messenger.clone(), limits.max_entry_bytes, node);
    let access = connected.access.clone();
    let gossip_timing = network.as_ref().map(|network| network.timing.clone()).unwrap_or_default();
    let wan_join = network.as_ref().and_then(|network| Some(network.wan.as_ref()?.join.clone()));

    let transport = Transport {
        consensus: &consensus,
        server: &server,
        messenger,
        identity,
        clock: core.clock(),
        clones: clones.clone(),
        kept,
        addresses,
        autopilot: autopilot_settings(network.as_ref(), &access),
        format,
    };
    let members = transport.start(network.as_mut())?;
    let liveness = Arc::new(Liveness::new(Arc::clone(&members)));
    connected.leading.format.follow(consensus.clone(), members.watch(), format);

    let setup = Setup {
        authority,
        data,
        node: &server.node,
        network: network.as_ref(),
        wan_join: wan_join.as_ref(),
    };
    let rooms = Rooms::new(setup, &core, &connected, &members, &liveness);

    let (failed, failure) = watch::channel(None);
    let mut tasks = Vec::new();
    if let Some((network, clones)) = network.zip(clones) {
        let answers = Arc::new(rooms.answers(&connected, &members, Arc::clone(&clones)));
        let reader = Arc::clone(&access.reader);
        tasks.extend(transport::open(&members, network, clones, answers, reader, failed.clone())?);
        tasks.extend(rooms.wan.start(wan_join, failed));
    }

    let comparing = Task::reported("clock-comparison").may_finish();
    tasks.extend(comparison.map(|comparison| comparing.spawn(comparison.run())));
    tasks.extend(rooms.start_upkeep());
    tasks.extend(follow_log(&core, &members));
    let surroundings = follow_nodes(&members, &liveness, &access, &server.node, &mut tasks);

    let member_sync =
        MemberSync::new(server, acl_setup, &members, &liveness, gossip_timing.remember);
    let own_node = member_sync.own_node.clone();
    let damping = Damping::new(options.damping);
    let duties = Arc::new(start_duties(&connected, &members, member_sync, damping.clone()));

    let tasks = Arc::new(tasks);
    Ok(Cluster {
        consensus,
        access,
        duties,
        own_node,
        surroundings,
        damping,
        core,
        members,
        rooms,
        failure,
        tasks,
    })
}

fn start_duties(
    connected: &Connected,
    members: &Members,
    member_sync: MemberSync,
    damping: Damping,
) -> Duties {
    Duties::start(
        connected.access.clone(),
        members.consensus.leadership(),
        Arc::clone(&connected.timers),
        Arc::clone(&connected.leading.board),
        member_sync,
        Arc::clone(&members.clock),
        damping,
    )
}

/// Starts the tasks that record when this server has caught up, and count elections.
fn follow_log(core: &Core, members: &Arc<Members>) -> [JoinHandle<()>; 2] {
    let catching_up = end_recovery(Arc::clone(members), Arc::clone(&core.published));
    let counting = core.metrics.clone().count_leaders(members.consensus.leadership());

    [
        Task::fatal("catching-up").may_finish().spawn(catching_up),
        Task::reported("leader-metrics").may_finish().spawn(counting),
    ]
}

/// Starts the tasks that watch this node, its disk and the client agents. Returns what the node's own agent depends on.
fn follow_nodes(
    members: &Arc<Members>,
    liveness: &Arc<Liveness>,
    access: &CatalogAccess,
    own: &model::Node,
    tasks: &mut Vec<JoinHandle<()>>,
) -> watch::Receiver<Surroundings> {
    let (publish, surroundings) = watch::channel(Surroundings::default());
    let reader = || Arc::clone(&access.reader);

    tasks.push(Task::fatal("own-node").spawn(own_node::follow_registration(
        reader(),
        own.clone(),
        publish,
    )));
    tasks.push(
        Task::fatal("liveness")
            .may_finish()
            .spawn(liveness::follow(Arc::clone(liveness), reader())),
    );
    tasks.push(
        Task::reported("failed-members")
            .may_finish()
            .spawn(crate::recall::recall_failed(Arc::clone(members), reader())),
    );
    tasks.push(Task::reported("disk-space").may_finish().spawn(room::follow(Arc::clone(members))));

    surroundings
}

/// How this server manages the other servers while it leads.
fn autopilot_settings(network: Option<&Network>, access: &CatalogAccess) -> Arc<Settings> {
    let configured = network.map(|network| network.autopilot.clone()).unwrap_or_default();
    Arc::new(Settings::new(Arc::clone(&access.reader), configured))
}

/// Records when this server has caught up with a leader.
async fn end_recovery(members: Arc<Members>, published: Arc<Published>) {
    members.consensus.caught_up().await;

    published.is_recovering.store(false, Release);
    if published.is_incomplete.swap(false, Release) {
        // An error means that the process ends.
        let _ = tokio::task::spawn_blocking(move || members.kept.end_incomplete()).await;
    }
}

/// Limits the proposals in flight to fewer than the outcomes that are remembered (invariant 6).
///
/// The catalog detects a repeated write by remembering a limited number of outcomes. With this cap, that limit evicts
/// no outcome while its entry, or an entry with an earlier timestamp, is in flight.
fn below_dedup(limits: Limits) -> Limits {
    let max_in_flight = catalog::REQUESTS_KEPT / 2;
    Limits { queue_entries: limits.queue_entries.min(max_in_flight), ..limits }
}
