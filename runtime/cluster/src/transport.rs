//! Starts what connects a server with others: gossip, the port for other servers, and the tasks that follow both.
//!
//! That takes two steps, because the parts that answer requests need the [`Members`]: [`Transport::start`] creates the
//! members while other nodes are still kept out, and [`open`] lets those nodes in.

use crate::addresses::Addresses;
use crate::autopilot::Settings;
use crate::clock::Clock;
use crate::clones::Clones;
use crate::error::{FatalError, StartError};
use crate::following::{follow, search};
use crate::joining::{Pool, join};
use crate::local_state::LocalState;
use crate::log::established_cluster;
use crate::member_rows::ServerRow;
use crate::members::{Members, REMOVED};
use crate::network::{Messenger, OwnIdentity, secrets};
use crate::options::{Expect, Join, Network};
use crate::pool::follow_exclusions;
use crate::port::Port;
use crate::tags::{ServerTags, in_wan};
use consensus::Consensus;
use gossip::{Gossip, Member, Status, Tags};
use net::peers::Answer;
use rutter_core::CatalogReader;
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
    pub addresses: Arc<Addresses>,
    pub autopilot: Arc<Settings>,
    /// The newest format that this server reads.
    pub format: u32,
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

impl Transport<'_> {
    /// Starts gossip with the sockets of `network`. Without a network, this node is the only member.
    pub fn start(self, network: Option<&mut Network>) -> Result<Arc<Members>, StartError> {
        let own = self.own_member(network.as_deref());
        let Some(network) = network else {
            return Ok(Arc::new(self.members(own, Pools::default(), None)));
        };

        if self.kept.is_removed() {
            error!("{REMOVED}");
        }

        let pools = start_gossip(&own, network)?;
        info!(node = own.name, address = %own.address, "member joined");

        let members = self.members(own, pools, Some(network.tls.clone()));
        members.publish();
        Ok(Arc::new(members))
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
            tls,
            addresses: self.addresses,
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

/// Opens the server port and gossip, if other servers may join this one, and starts the tasks that follow the members.
/// `failed` gets the reason if this server must stop.
pub(crate) fn open(
    members: &Arc<Members>,
    network: Network,
    clones: Arc<Clones>,
    answers: Arc<dyn Answer>,
    reader: Arc<dyn CatalogReader>,
    failed: watch::Sender<Option<FatalError>>,
) -> Result<Vec<JoinHandle<()>>, StartError> {
    let is_open = may_join(&members.kept, &network)?;

    let stopping = stop_as_clone(Arc::clone(members), Arc::clone(&clones), failed.clone());
    let mut tasks = vec![Task::fatal("clone-guard").may_finish().spawn(stopping)];

    let secrets = secrets(&network.keys, &network.tls, &members.identity);
    members.port.set(network.listener, secrets, network.connections, answers)?;
    if is_open {
        members.port.open()?;
        members.gossip.iter().chain(&members.wan).for_each(Gossip::open);
    } else if !network.join.is_empty() {
        warn!("{CLOSED}");
    }

    let Some(gossip) = &members.gossip else { return Ok(tasks) };
    if is_open {
        tasks.extend(start_joining(members, gossip.clone(), network.join, failed));
    }

    let following = follow(Arc::clone(members), gossip.clone(), Arc::clone(&members.addresses));
    tasks.extend([
        Task::reported("clone-detection").may_finish().spawn(clones.follow_gossip(gossip.clone())),
        Task::reported("exclusions").spawn(follow_exclusions(reader, gossip.clone())),
        Task::fatal("members").may_finish().spawn(following),
    ]);
    Ok(tasks)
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
