//! Starts what connects a server with others: gossip, the port for other servers, and the tasks that follow both.

use crate::addresses::Addresses;
use crate::agents::{Agents, Feeds, Findings};
use crate::autopilot::Settings;
use crate::backups::ServerBackups;
use crate::client::site::Way;
use crate::clock::Clock;
use crate::clones::Clones;
use crate::error::StartError;
use crate::federation::Sites;
use crate::federation::pool::{self, ServerWan};
use crate::following::{follow, search};
use crate::forward::Connected;
use crate::forward::leading::Answering;
use crate::joining::{Pool, join};
use crate::leader::members::ServerRow;
use crate::local_state::LocalState;
use crate::members::{Members, REMOVED};
use crate::membership::Operator;
use crate::network::secrets;
use crate::network::{Messenger, OwnIdentity};
use crate::options::{Expect, Join, Network, SiteOptions};
use crate::pool::follow_exclusions;
use crate::port::{Answers, Port};
use crate::tags::ServerTags;
use consensus::Consensus;
use gossip::{Gossip, Member, Status, Tags};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::{error, info, warn};

/// The parts of a server that others reach or that reach others.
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

/// The members with the other datacenters, the tasks to abort at the end, and why this server must end.
type Started = (Arc<ServerWan>, Vec<JoinHandle<()>>, watch::Receiver<Option<String>>);

const CLOSED: &str = "no node is joined before `rutter operator allow-join`, because the data is from an older version";

/// Starts gossip in the datacenter and between datacenters, as far as there are ports for them. Both are closed, because
/// other servers connect as soon as they know this one.
fn start_gossip(
    own: &Member,
    network: &mut Network,
) -> Result<(Option<Gossip>, Option<Gossip>), StartError> {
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
    let Some(sockets) = network.gossip.take() else { return Ok((None, None)) };
    let name = format!("{}.{}", own.name, network.datacenter);
    let wan = network.wan.take().filter(|_| name.len() <= gossip::NAME_MAX).map(|wan| {
        let datacenter = pool::NAME.to_owned();
        let tags = pool::in_wan(&own.tags);
        let of_wan = gossip::Options {
            name,
            datacenter,
            advertise: wan.address,
            tags,
            is_wan: true,
            timing: wan.timing,
            ..options.clone()
        };
        gossip::start(of_wan, wan.sockets)
    });
    Ok((Some(gossip::start(options, sockets)?), wan.transpose()?))
}

impl Transport<'_> {
    /// Starts all of them; without a network, there is only this node.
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
            let members = Arc::new(self.members(own, None, None, None));
            let sites = Sites::new(SiteOptions::default(), node, Way::Direct(Default::default()));
            return Ok((ServerWan::new(sites, members, access), Vec::new(), failure));
        };
        let is_open = may_join(&self.kept, &network)?;
        if self.kept.is_removed() {
            error!("{REMOVED}");
        }
        let secrets = secrets(&network.keys, &network.tls, &self.identity);
        let addresses = Arc::clone(&self.addresses);
        let backups = Arc::clone(&self.backups);
        let of_wan = network.wan.as_ref().map(|wan| (wan.sites.clone(), wan.join.clone()));
        let (of_sites, wan_join) = of_wan.unzip();
        let (gossip, wan) = start_gossip(&own, &mut network)?;
        info!(node = own.name, address = %own.address, "member joined");
        let signer = Arc::clone(&self.signer);
        let members = Arc::new(self.members(own, gossip.clone(), wan, Some(network.tls.clone())));
        let sites = Sites::new(of_sites.unwrap_or_default(), node, Way::Direct(secrets.clone()));
        let wan = ServerWan::new(sites, Arc::clone(&members), access);
        let answers = Answers {
            consensus: members.consensus.clone(),
            forward: Arc::new(Answering(Arc::clone(&connected.leading))),
            clock: Arc::<Clock>::clone(&members.clock),
            clones: Arc::<Clones>::clone(&clones),
            addresses: Arc::clone(&addresses),
            root_keys: signer.key_handler(),
            agents: Arc::new(Agents {
                signer,
                access: connected.access.clone(),
                writer: Arc::clone(&connected.writer),
                board: Arc::clone(&connected.board),
                members: Arc::clone(&members),
                feeds: Arc::clone(feeds),
                backups,
                wan: Arc::clone(&wan),
            }),
            servers: Arc::new(Operator(Arc::clone(&members))),
        };
        members.publish();
        let mut tasks = vec![tokio::spawn(stop_as_clone(
            Arc::clone(&members),
            Arc::clone(&clones),
            failed.clone(),
        ))];
        members.port.set(network.listener, secrets, network.connections, answers)?;
        if is_open {
            members.port.open()?;
            gossip.iter().chain(&members.wan).for_each(Gossip::open);
        } else if !network.join.is_empty() {
            warn!("{CLOSED}");
        }
        tasks.extend(wan_join.map(|join| wan.start(join, failed.clone())).unwrap_or_default());
        if let Some(gossip) = gossip {
            if is_open {
                tasks.extend(start_joining(&members, gossip.clone(), network.join, failed));
            }
            tasks.push(tokio::spawn(clones.follow_gossip(gossip.clone())));
            tasks.push(tokio::spawn(follow_exclusions(Arc::clone(&access.reader), gossip.clone())));
            tasks.push(tokio::spawn(follow(members, gossip, addresses)));
        }
        Ok((wan, tasks, failure))
    }

    fn members(
        self,
        own: Member,
        gossip: Option<Gossip>,
        wan: Option<Gossip>,
        tls: Option<net::tls::Tls>,
    ) -> Members {
        Members {
            consensus: self.consensus.clone(),
            gossip,
            wan,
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
            silent: watch::Sender::default(),
            tls,
            signer: self.signer,
            api: Default::default(),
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
            cluster: status.cluster_id.filter(|_| status.last_log_index > 0),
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

/// Joins the configured nodes, and searches the others whenever they are lost.
fn start_joining(
    members: &Arc<Members>,
    gossip: Gossip,
    configured: Join,
    failed: watch::Sender<Option<String>>,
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
    [tokio::spawn(searching), tokio::spawn(joining)]
}

/// Ends this server's part in the log as soon as it has yielded to one with the same identity, and then the process.
async fn stop_as_clone(
    members: Arc<Members>,
    clones: Arc<Clones>,
    failed: watch::Sender<Option<String>>,
) {
    let original = clones.until_yielded().await;
    members.kept.set_original(&original);
    members.consensus.shutdown().await;
    failed.send_replace(Some(StartError::Clone(original).to_string()));
}

/// Whether other servers may join this one. A data directory of an older version stays closed until its operator
/// opens it: a single server must not become open to others by an upgrade.
fn may_join(kept: &LocalState, network: &Network) -> io::Result<bool> {
    if matches!(network.expect, Expect::Servers(_)) {
        kept.allow_joining()?;
    }
    Ok(kept.is_joinable() || !network.keys.is_empty())
}
