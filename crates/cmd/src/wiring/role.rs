//! Starts the part that differs between a server and a client agent. All others get the same interfaces from both.

use super::protection::Secrets;
use crate::cli::CONSUL_VERSION;
use crate::config::{Config, Own};
use crate::snapshots::Scheduled;
use anyhow::{Context, anyhow};
use cluster::{Client, ClientOptions, Cluster, Network, ServerRow};
use httpapi::Identity;
use net::connections::Connections;
use prometheus_client::registry::Registry;
use seams::{BoxFuture, CatalogAccess, Membership, Projection};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

/// The size of a log entry besides the value: key, author, request id. The real size is far lower.
const ENTRY_OVERHEAD: usize = 64 << 10;

/// How long to wait for the server's own rows before serving clients without them.
const READY_LIMIT: Duration = Duration::from_secs(5);

/// What this process is in its datacenter. Cloning shares it.
#[derive(Clone)]
pub enum Role {
    /// It has the log and the whole catalog.
    Server(Cluster),
    /// It follows a server.
    Client(Client),
}

/// How a node reaches the others and is reached by them.
pub struct Ports {
    /// The port for other servers and for agents; `None` on a client agent.
    pub server: Option<TcpListener>,
    /// The port for gossip; `None` on a server that runs alone.
    pub gossip: Option<gossip::Sockets>,
    /// The keys and the TLS for both.
    pub secrets: Secrets,
    /// Limits the connections of agents.
    pub connections: Connections,
}

/// The size limit of a log entry: the largest value and the largest transaction must fit.
pub fn largest_entry(config: &Config) -> usize {
    let usual = consensus::Limits::default().max_entry_bytes;
    usual.max(config.kv_max_value_size.max(config.txn_max_req_len) + ENTRY_OVERHEAD)
}

fn log_limits(config: &Config, own: &Own) -> consensus::Limits {
    consensus::Limits {
        disk_reserve_bytes: own.disk_reserve_bytes,
        max_entry_bytes: largest_entry(config),
        ..consensus::Limits::default()
    }
}

/// Starts a server if there is a port for one, and otherwise a client agent.
pub async fn start(
    (config, own): (&Config, &Own),
    identity: &Identity,
    ports: Ports,
    projection: Arc<dyn Projection>,
) -> anyhow::Result<Role> {
    let Ports { server, gossip, secrets: Secrets { keys, tls, switches }, connections } = ports;
    let tls = tls.ports.nodes.clone();
    let (data, members, projections) = (config.data.clone(), &config.members, vec![projection]);
    let gossip_address = SocketAddr::new(config.advertise, identity.serf_lan_port);
    let Some(listener) = server else {
        let options = ClientOptions {
            data,
            node: config.node.clone(),
            acl: config.access.acl,
            projections,
            gossip: gossip::Options {
                name: config.node.name.to_string(),
                id: config.node_id.as_u128(),
                datacenter: config.datacenter.clone(),
                advertise: gossip_address,
                tags: identity.tags(),
                keys,
                tls,
                is_open: true,
                timing: members.timing.clone(),
            },
            sockets: gossip.context("a client agent needs the port for gossip")?,
            join: members.join.clone(),
            rejoins: members.rejoins,
            pinned: own.pinned(),
            idle_time: own.replica_idle_time,
        };
        return Ok(Role::Client(cluster::start_client(options).await?));
    };
    let mut tags = identity.tags();
    tags.insert("acls".to_owned(), u8::from(config.access.acl != catalog::Acl::Off).to_string());
    let network = Network {
        listener,
        connections,
        gossip,
        gossip_address,
        datacenter: config.datacenter.clone(),
        keys,
        tls,
        tags,
        timing: members.timing.clone(),
        expect: members.expect,
        join: members.join.clone(),
        multiplier: members.multiplier,
        autopilot: members.autopilot.clone(),
    };
    let port = identity.server_address.port();
    let server = ServerRow { node: config.node.clone(), port, version: CONSUL_VERSION.into() };
    let (limits, network) = (log_limits(config, own), Some(network));
    let (acl, format) = (config.access.acl, own.format);
    let (acl_setup, authority) = setups(config, switches);
    let options = cluster::Options {
        authority,
        data,
        server,
        acl,
        acl_setup,
        format,
        limits,
        projections,
        network,
    };
    Ok(Role::Server(cluster::start(options).await?))
}

/// What a server needs for ACLs, and as the certificate authority.
fn setups(
    config: &Config,
    switches: crate::secure::Switches,
) -> (cluster::AclSetup, cluster::AuthoritySetup) {
    let acl = cluster::AclSetup {
        datacenter: config.datacenter.as_str().into(),
        initial_management: config.access.initial_management.clone(),
        later: switches.acl,
    };
    let authority = cluster::AuthoritySetup {
        is_enabled: switches.authority,
        datacenter: config.datacenter.clone(),
        domain: config.dns.domain.clone(),
        cluster_id: config.connect.cluster_id.clone(),
        first: config.connect.first.clone(),
    };
    (acl, authority)
}

/// Calls the method of the same name of a server or a client agent.
macro_rules! either {
    ($role:expr, $method:ident($($argument:expr),*)) => {
        match $role {
            Role::Server(server) => server.$method($($argument),*),
            Role::Client(client) => client.$method($($argument),*),
        }
    };
}

impl Role {
    /// The client agent, if it is one.
    pub fn client(&self) -> Option<&Client> {
        match self {
            Role::Server(_) => None,
            Role::Client(client) => Some(client),
        }
    }

    /// The interfaces to the catalog.
    pub fn access(&self) -> &CatalogAccess {
        either!(self, access())
    }

    /// The members of the datacenter and the servers of the log.
    pub fn membership(&self) -> Arc<dyn Membership> {
        either!(self, membership())
    }

    /// Saves and restores the catalog.
    pub fn backups(&self) -> Arc<dyn seams::Backups> {
        either!(self, backups())
    }

    /// Starts the scheduled backups if there are any; they end when the result is dropped.
    pub fn schedule(
        &self,
        (config, own): (&Config, &Own),
        registry: &mut Registry,
    ) -> Option<AbortOnDropHandle<()>> {
        let scheduled = Scheduled::new(own.snapshot.clone()?, config.node.name.as_str(), registry);
        let this = self.clone();
        let run = async move { scheduled.run(this.backups(), this.ready()).await };
        Some(AbortOnDropHandle::new(tokio::spawn(run)))
    }

    /// The certificate authority.
    pub fn certificates(&self) -> Arc<dyn seams::Certificates> {
        either!(self, certificates())
    }

    /// This node's gossip; `None` on a server without a port for it.
    pub fn gossip(&self) -> Option<gossip::Gossip> {
        match self {
            Role::Server(server) => server.gossip(),
            Role::Client(client) => Some(client.gossip()),
        }
    }

    /// Adds the metrics to a registry.
    pub fn register(&self, registry: &mut Registry) {
        either!(self, register(registry));
    }

    /// Waits until the catalog has this node.
    pub fn ready(&self) -> BoxFuture<'_, ()> {
        either!(self, ready())
    }

    /// Waits for an error after which the process must exit; returns its message.
    pub fn fatal(&self) -> BoxFuture<'static, String> {
        either!(self, fatal())
    }

    /// Ends it.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        either!(self, shutdown())
    }

    /// Waits until the catalog is complete and has the server's own rows. If they cannot be written, as on a full disk or
    /// without a majority of the servers, the server starts with the data that it has. Returns false at once for a client
    /// agent, and for a server that has yet to receive the catalog from a cluster.
    pub async fn wait_until_ready(&self) -> anyhow::Result<bool> {
        if self.client().is_some() || !self.access().reader.is_complete() {
            return Ok(false);
        }
        tokio::select! {
            () = self.ready() => {}
            message = self.fatal() => return Err(anyhow!("{message}")),
            () = tokio::time::sleep(READY_LIMIT) => {
                warn!("this server's own rows could not be written yet; serving what is there");
            }
        }
        Ok(true)
    }
}
