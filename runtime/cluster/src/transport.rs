//! Starts what connects a server with others: gossip, the port for other servers, and the tasks that follow both.

use crate::access::Connected;
use crate::addresses::Addresses;
use crate::agents::{Agents, Feeds, Findings};
use crate::autopilot::Settings;
use crate::backups::ServerBackups;
use crate::client::remote::Way;
use crate::clock::Clock;
use crate::clones::Clones;
use crate::error::{FatalError, StartError};
use crate::federation::Datacenters;
use crate::federation::pool::ServerWan;
use crate::following::{follow, search};
use crate::forward::leading::Answering;
use crate::invitations::Reception;
use crate::joining::{Pool, join};
use crate::local_state::LocalState;
use crate::log::established_cluster;
use crate::member_rows::ServerRow;
use crate::members::{Members, REMOVED};
use crate::network::{Messenger, OwnIdentity, secrets};
use crate::node::answers::Answers;
use crate::node::membership::Operator;
use crate::options::{DatacenterOptions, Expect, Join, Network};
use crate::pool::follow_exclusions;
use crate::port::Port;
use crate::tags::{ServerTags, in_wan};
use consensus::Consensus;
use gossip::{Gossip, Member, Status, Tags};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use supervisor::Task;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::{error, info, warn};

/// Everything that is needed to start a server's communication with other nodes.
pub(crate) struct Transport<'s> {
    pub consensus: &'s Consensus,
    pub server: &'s ServerRow,
    pub messenger: Option<Arc<dyn Messenger>>,
    pub identity: OwnIdentity,
    pub clock: Arc<Clock>,
    pub clones: Option<Arc<Clones>>,
    pub kept: LocalState,
    pub signer: Arc<crate::authority::Signer>,
    pub addresses: Arc<Addresses>,
    pub autopilot: Arc<Settings>,
    /// The newest format that this server reads.
    pub format: u32,
    pub backups: Arc<ServerBackups>,
    pub agents: Findings,
}

/// The running connections of a server.
pub(crate) struct Started {
    /// The connection to other datacenters. Its field `members` holds the members of this datacenter.
    pub wan: Arc<ServerWan>,
    /// The tasks to abort at shutdown.
    pub tasks: Vec<JoinHandle<()>>,
    /// Receives the reason if this server must stop.
    pub failure: watch::Receiver<Option<FatalError>>,
}

/// A server's gossip within its datacenter, and between datacenters.
#[derive(Default)]
struct Pools {
    lan: Option<Gossip>,
    wan: Option<Gossip>,
}

/// The name that the WAN pool uses in place of a datacenter name. No real datacenter can have angle brackets in its name.
const WAN_POOL: &str = "<wan>";

const CLOSED: &str = "no node is joined before `rutter operator allow-join`, because the data is from an older version";

/// Starts gossip in the datacenter and between datacenters, as far as there are ports for them. Both pools start closed
/// to other nodes: servers connect as soon as they learn of this server, so the server port must be opened first.
fn start_gossip(own: &Member, network: &mut Network) -> Result<Pools, StartError> {
    let Some(sockets) = network.gossip.take() else { return Ok(Pools::default()) };

    let options = gossip::Options {
        name: own.name.clone(),
        id: own.id,
        datacenter: network.datacenter.clone(),
        advertise: own.address,
        tags: own.tags.clone(),
        keys: network.keys.clone(),
        tls: network.tls.clone(),
        is_open: false,
        is_wan: false,
        timing: network.timing.clone(),
    };

    // A server whose name is too long with this suffix stays out of the WAN pool.
    let name = format!("{}.{}", own.name, network.datacenter);
    let wan = match network.wan.take() {
        Some(wan) if name.len() <= gossip::NAME_MAX => {
            let wan_options = gossip::Options {
                name,
                datacenter: WAN_POOL.to_owned(),
                advertise: wan.address,
                tags: in_wan(&own.tags),
                is_wan: true,
                timing: wan.timing,
                ..options.clone()
            };
            Some(gossip::start(wan_options, wan.sockets))
        }
        _ => None,
    };
    let lan = gossip::start(options, sockets)?;

    Ok(Pools { lan: Some(lan), wan: wan.transpose()? })
}

/// Connects each kind of request on the server port with the part that handles it.
fn answers(
    wan: &Arc<ServerWan>,
    connected: &Connected,
    feeds: &Arc<Feeds>,
    clones: &Arc<Clones>,
    addresses: &Arc<Addresses>,
    backups: Arc<ServerBackups>,
) -> Answers {
    let members = &wan.members;
    let recovery_secret = Arc::new(backups.secret.clone());
    let agents = Agents {
        signer: Arc::clone(&members.signer),
        access: connected.access.clone(),
        writer: Arc::clone(&connected.writer),
        board: Arc::clone(&connected.board),
        members: Arc::clone(members),
        feeds: Arc::clone(feeds),
        backups,
        wan: Arc::clone(wan),
    };

    Answers {
        consensus: members.consensus.clone(),
        forward: Arc::new(Answering(Arc::clone(&connected.leading))),
        clock: Arc::<Clock>::clone(&members.clock),
        clones: Arc::<Clones>::clone(clones),
        addresses: Arc::clone(addresses),
        root_keys: members.signer.key_handler(),
        recovery_secret,
        agents: Arc::new(agents),
        reception: Some(Arc::new(Reception::new(connected.access.clone(), Arc::clone(members)))),
        reader: Some(Arc::clone(&connected.access.reader)),
        servers: Arc::new(Operator(Arc::clone(members))),
    }
}

impl Transport<'_> {
    /// Starts gossip, the server port and their tasks. Without a network, this node is the only member.
    pub fn start(
        self,
        network: Option<Network>,
        connected: &Connected,
        feeds: &Arc<Feeds>,
    ) -> Result<Started, StartError> {
        let (failed, failure) = watch::channel(None);
        let own = self.own_member(network.as_ref());
        let node = self.server.node.clone();
        let access = &connected.access;

        let Some((mut network, clones)) = network.zip(self.clones.clone()) else {
            let members = Arc::new(self.members(own, Pools::default(), None));
            let datacenters = Datacenters::new(
                DatacenterOptions::default(),
                node,
                Way::Direct(Default::default()),
            );
            let wan = ServerWan::new(datacenters, members, access);
            return Ok(Started { wan, tasks: Vec::new(), failure });
        };

        let is_open = may_join(&self.kept, &network)?;
        if self.kept.is_removed() {
            error!("{REMOVED}");
        }

        let secrets = secrets(&network.keys, &network.tls, &self.identity);
        let addresses = Arc::clone(&self.addresses);
        let backups = Arc::clone(&self.backups);
        let wan_options = network.remotes.clone();
        let wan_join = network.wan.as_ref().map(|wan| wan.join.clone());

        let pools = start_gossip(&own, &mut network)?;
        let gossip = pools.lan.clone();
        info!(node = own.name, address = %own.address, "member joined");

        let members = Arc::new(self.members(own, pools, Some(network.tls.clone())));
        let datacenters = Datacenters::new(wan_options, node, Way::Direct(secrets.clone()));
        let wan = ServerWan::new(datacenters, Arc::clone(&members), access);
        let answers = answers(&wan, connected, feeds, &clones, &addresses, backups);
        members.publish();

        let stopping = stop_as_clone(Arc::clone(&members), Arc::clone(&clones), failed.clone());
        let mut tasks = vec![Task::fatal("clone-guard").may_finish().spawn(stopping)];

        members.port.set(network.listener, secrets, network.connections, Arc::new(answers))?;
        if is_open {
            members.port.open()?;
            gossip.iter().chain(&members.wan).for_each(Gossip::open);
        } else if !network.join.is_empty() {
            warn!("{CLOSED}");
        }

        tasks.extend(wan.start(wan_join, failed.clone()));
        if let Some(gossip) = gossip {
            if is_open {
                tasks.extend(start_joining(&members, gossip.clone(), network.join, failed));
            }
            tasks.push(
                Task::reported("clone-detection")
                    .may_finish()
                    .spawn(clones.follow_gossip(gossip.clone())),
            );
            tasks.push(
                Task::reported("exclusions")
                    .spawn(follow_exclusions(Arc::clone(&access.reader), gossip.clone())),
            );
            tasks.push(
                Task::fatal("members").may_finish().spawn(follow(members, gossip, addresses)),
            );
        }

        Ok(Started { wan, tasks, failure })
    }

    fn members(self, own: Member, pools: Pools, tls: Option<net::tls::Tls>) -> Members {
        Members {
            consensus: self.consensus.clone(),
            gossip: pools.lan,
            wan: pools.wan,
            messenger: self.messenger,
            published: Mutex::new(ServerTags::of(&own).unwrap_or_default()),
            own,
            identity: self.identity,
            clock: self.clock,
            clones: self.clones,
            search: Default::default(),
            kept: self.kept,
            port: Port::default(),
            agents: self.agents,
            liveness: Default::default(),
            tls,
            signer: self.signer,
            zones: Default::default(),
            api: Default::default(),
            host: Default::default(),
            autopilot: self.autopilot,
            changing: Arc::default(),
        }
    }

    /// This node as others see it.
    fn own_member(&self, network: Option<&Network>) -> Member {
        let node = &self.server.node;
        let status = self.consensus.status();

        let tags = ServerTags {
            log: status.node_id,
            cluster: established_cluster(&status),
            former: status.former_cluster,
            format: self.format,
            is_removed: self.kept.is_removed(),
            ..ServerTags::default()
        };
        let mut shown = network.map_or_else(Tags::new, |network| network.tags.clone());
        tags.add_to(&mut shown);

        let ip = node.address.parse().unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
        Member {
            name: node.name.as_str().to_owned(),
            id: node.id.unwrap_or_default().as_u128(),
            address: network.map_or(SocketAddr::new(ip, 0), |network| network.gossip_address),
            tags: shown,
            status: Status::Alive,
        }
    }
}

/// Starts two tasks: to join the configured nodes, and to search for the other members whenever contact with them is
/// lost.
fn start_joining(
    members: &Arc<Members>,
    gossip: Gossip,
    configured: Join,
    failed: watch::Sender<Option<FatalError>>,
) -> [JoinHandle<()>; 2] {
    let remembered = members.kept.members();
    let is_solitary = remembered.is_empty() && members.consensus.status().voters.len() == 1;
    let pool = if is_solitary { Pool::AnyCluster } else { Pool::OwnCluster };

    let searching = search(Arc::clone(members), gossip.clone(), configured.clone(), remembered);
    let joining = async move {
        if let Err(reason) = join(&gossip, &configured, pool).await {
            failed.send_replace(Some(reason));
        }
    };

    [
        Task::reported("search").may_finish().spawn(searching),
        Task::fatal("join").may_finish().spawn(joining),
    ]
}

/// Waits until this server loses to another server with the same identity (see `clones`). Then stops the log at once,
/// and reports the failure that ends the process.
async fn stop_as_clone(
    members: Arc<Members>,
    clones: Arc<Clones>,
    failed: watch::Sender<Option<FatalError>>,
) {
    let original = clones.until_yielded().await;

    members.kept.set_original(&original);
    members.consensus.shutdown().await;
    failed.send_replace(Some(FatalError::Clone(original)));
}

/// Whether other servers may join this one. A data directory of an older version stays closed until its operator
/// opens it: a single server must not become open to others by an upgrade.
fn may_join(kept: &LocalState, network: &Network) -> io::Result<bool> {
    if matches!(network.expect, Expect::Servers(_)) {
        kept.allow_joining()?;
    }
    Ok(kept.is_joinable() || !network.keys.is_empty())
}
