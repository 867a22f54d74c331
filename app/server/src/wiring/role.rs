//! Starts the part that differs between a server and a client agent. All others get the same interfaces from both.

use super::protection::Secrets;
use crate::secure::Switches;
use crate::snapshots::{BackupDirectory, LastBackup, Scheduled};
use anyhow::Context;
use cluster::{Client, ClientOptions, Cluster, FatalError, Network, ServerRow};
use config::CONSUL_VERSION;
use config::{Config, Own};
use net::connections::Connections;
use prometheus_client::registry::Registry;
use rutter_core::{
    AgentTokens, BoxFuture, CatalogAccess, CatalogReader, Membership, Projection, Surroundings,
    TokenInUse, TokenUse,
};
use rutter_http::Identity;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;
use supervisor::Task;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

/// The size of a log entry besides the value: key, author, request id. The real size is far lower.
const ENTRY_OVERHEAD: usize = 64 << 10;

/// How long to wait for the server's own rows before serving clients without them.
const READY_LIMIT: Duration = Duration::from_secs(5);

/// How long a node that starts with stored rows waits for newer ones. It is well below the 5 s that resolvers wait.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(2);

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
    /// The port for gossip between datacenters.
    pub wan: Option<gossip::Sockets>,
    /// The keys and the TLS for all.
    pub secrets: Secrets,
    /// Limits the connections of agents.
    pub connections: Connections,
    /// What a client agent presents to servers.
    pub tokens: AgentTokens,
    /// The version of rutter that it announces.
    pub version: String,
}

/// The size limit of a log entry: the largest value and the largest transaction must fit.
pub fn largest_entry(config: &Config) -> usize {
    let usual = consensus::Limits::default().max_entry_bytes;
    usual.max(config.kv_max_value_size.max(config.txn_max_req_len) + ENTRY_OVERHEAD)
}

/// Starts a server if there is a port for one, and otherwise a client agent.
pub async fn start(
    config: &Config,
    own: &Own,
    identity: &Identity,
    mut ports: Ports,
    table: &Arc<dns::Table>,
) -> anyhow::Result<Role> {
    let projections = vec![Arc::clone(table) as Arc<dyn Projection>];
    let datacenters = super::datacenters::options(config, own, table, &ports.tokens);

    match ports.server.take() {
        Some(listener) => {
            start_server(config, own, identity, listener, ports, projections, datacenters).await
        }
        None => start_client(config, own, identity, ports, projections, datacenters).await,
    }
}

async fn start_client(
    config: &Config,
    own: &Own,
    identity: &Identity,
    ports: Ports,
    projections: Vec<Arc<dyn Projection>>,
    datacenters: cluster::DatacenterOptions,
) -> anyhow::Result<Role> {
    let members = &config.members;
    let timeout = members
        .advertised_timeout
        .map(|it| (gossip::REMEMBER_TAG.to_owned(), format!("{}s", it.as_secs().max(1))));
    let mut tags = identity.tags();
    tags.extend(timeout);
    tags.insert(cluster::VERSION_TAG.to_owned(), ports.version);

    let options = ClientOptions {
        data: config.data.clone(),
        node: config.node.clone(),
        acl: config.access.acl,
        projections,
        gossip: gossip_options(config, identity, &ports.secrets, tags),
        sockets: ports.gossip.context("a client agent needs the port for gossip")?,
        join: crate::admission::join_with_last_servers(config),
        rejoins: members.rejoins,
        tokens: ports.tokens,
        pinned: own.pinned(&config.node.name),
        idle_time: own.replica_idle_time,
        max_bytes: own.replica_max_bytes,
        remotes: datacenters,
    };
    Ok(Role::Client(cluster::start_client(options).await?))
}

/// How a client agent takes part in the gossip of its datacenter.
pub(super) fn gossip_options(
    config: &Config,
    identity: &Identity,
    secrets: &Secrets,
    tags: gossip::Tags,
) -> gossip::Options {
    gossip::Options {
        name: config.node.name.to_string(),
        id: config.node_id.as_u128(),
        datacenter: config.datacenter.clone(),
        advertise: SocketAddr::new(config.advertise, identity.serf_lan_port),
        tags,
        keys: secrets.keys.clone(),
        tls: secrets.tls.ports.nodes.clone(),
        is_open: true,
        is_wan: false,
        timing: config.members.timing.clone(),
    }
}

async fn start_server(
    config: &Config,
    own: &Own,
    identity: &Identity,
    listener: TcpListener,
    ports: Ports,
    projections: Vec<Arc<dyn Projection>>,
    datacenters: cluster::DatacenterOptions,
) -> anyhow::Result<Role> {
    let Ports { gossip, wan, secrets: Secrets { keys, tls, switches }, connections, .. } = ports;
    let members = &config.members;
    let tls = tls.ports.nodes.clone();
    let gossip_address = SocketAddr::new(config.advertise, identity.serf_lan_port);
    let mut tags = identity.tags();
    tags.insert(cluster::VERSION_TAG.to_owned(), ports.version);
    tags.extend(consul_api::mesh_tags(config.connect.guards));
    tags.insert("acls".to_owned(), u8::from(config.access.acl != catalog::Acl::Off).to_string());
    let address = SocketAddr::new(config.advertise_wan(), identity.serf_wan_port);
    let timing = config.wan.timing.clone();
    let join = config.wan.join.clone();
    let wan = wan.map(|sockets| cluster::WanOptions { sockets, address, timing, join });
    let network = Network {
        listener,
        connections,
        gossip,
        gossip_address,
        datacenter: config.datacenter.clone(),
        keys,
        tls,
        wan,
        remotes: datacenters,
        tags,
        timing: members.timing.clone(),
        expect: members.expect,
        join: members.join.clone(),
        multiplier: members.multiplier,
        autopilot: members.autopilot.clone(),
    };

    let mut options = server_options(config, own, switches);
    options.server.port = identity.server_address.port();
    options.projections = projections;
    options.network = Some(network);
    Ok(Role::Server(cluster::start(options).await?))
}

/// The options of a server without a network, including what it needs for ACLs, and as the certificate authority.
pub(super) fn server_options(config: &Config, own: &Own, switches: Switches) -> cluster::Options {
    let acl_setup = cluster::AclSetup {
        datacenter: config.datacenter.as_str().into(),
        initial_management: config.access.initial_management.clone(),
        later: switches.acl,
    };
    let authority = cluster::AuthoritySetup {
        is_enabled: switches.authority,
        datacenter: config.datacenter.clone(),
        primary: Some(config.primary_datacenter.to_ascii_lowercase())
            .filter(|name| *name != config.datacenter),
        domain: config.dns.domain.clone(),
        cluster_id: config.connect.cluster_id.clone(),
        first: config.connect.first.clone(),
    };
    let limits = consensus::Limits {
        disk_reserve_bytes: own.disk_reserve_bytes,
        max_entry_bytes: largest_entry(config),
        ..consensus::Limits::default()
    };
    let port = config.ports.server;

    cluster::Options {
        data: config.data.clone(),
        server: ServerRow { node: config.node.clone(), port, version: CONSUL_VERSION.into() },
        acl: config.access.acl,
        acl_setup,
        authority,
        damping: own.flap_damping,
        format: own.format,
        limits,
        projections: Vec::new(),
        network: None,
    }
}

/// For ever: names the configured tokens that a server depends on. It needs no token for its own requests.
async fn name_tokens(reader: Arc<dyn CatalogReader>, tokens: AgentTokens) {
    loop {
        let changed = tokens.changed();
        let uses = [TokenUse::Default, TokenUse::Dns, TokenUse::Registration];
        reader.configure_tokens("acl.tokens", tokens.in_use(&uses));

        changed.await;
    }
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

    /// On a server: has its HTTP API handle what agents pass on.
    pub fn serve_api(&self, api: &rutter_http::Server) {
        if let Role::Server(server) = self {
            server.serve_api(api.for_agents());
        }
    }

    /// The registrar behind the agent API. That of a server shares its guests, for which it starts a task.
    pub fn registrar(
        &self,
        agent: &agent::Agent,
        tasks: &mut tokio::task::JoinSet<()>,
    ) -> Arc<dyn rutter_core::Registrar> {
        let Role::Server(server) = self else { return agent.registrar() };

        let guests = agent.with_guests(server.access().clone());
        tasks.spawn(
            Task::reported("agentless-instances")
                .may_finish()
                .supervise(Arc::clone(&guests).run(server.membership())),
        );
        guests
    }

    /// Applies the settings of a reload.
    pub fn reconfigure(&self, config: &Config, own: &Own) {
        either!(self, set_node_meta(config.node.meta.clone()));
        match self {
            Role::Server(server) => server.configure_damping(own.flap_damping),
            Role::Client(client) => client.pin(own.pinned(&config.node.name)),
        }
    }

    /// The interfaces to the catalog.
    pub fn access(&self) -> &CatalogAccess {
        either!(self, access())
    }

    /// The interfaces through which this node keeps its own rows correct.
    pub fn anti_entropy_access(&self) -> CatalogAccess {
        match self {
            Role::Server(server) => server.access().clone(),
            Role::Client(client) => client.anti_entropy_access(),
        }
    }

    /// What the anti-entropy of this node depends on.
    pub fn surroundings(&self) -> watch::Receiver<Surroundings> {
        either!(self, surroundings())
    }

    /// From now on, lets the findings see the state of this node's agent and its tokens.
    pub fn report_on(&self, agent: &agent::Agent, tokens: AgentTokens) {
        match self {
            // A client agent presents its tokens to its server anyway.
            Role::Client(client) => client.publish_standing(agent.standing()),
            Role::Server(server) => {
                _ = Task::reported("tokens-in-use")
                    .spawn(name_tokens(Arc::clone(&server.access().reader), tokens))
            }
        }
    }

    /// The members of the datacenter and the servers of the log.
    pub fn membership(&self) -> Arc<dyn Membership> {
        either!(self, membership())
    }

    /// Saves and restores the catalog.
    pub fn backups(&self) -> Arc<dyn rutter_core::Backups> {
        either!(self, backups())
    }

    /// Lets the other servers and the backups have a server's blocks for the whole cluster.
    pub fn share_blocks(&self, process: &crate::process::Process) {
        if let Role::Server(server) = self {
            crate::cluster_blocks::start(server, process.cluster_blocks.subscribe());
        }
    }

    /// Starts the scheduled backups if there are any; they end when the result is dropped.
    pub fn schedule(
        &self,
        config: &Config,
        own: &Own,
        last: &LastBackup,
        registry: &mut Registry,
    ) -> Option<AbortOnDropHandle<()>> {
        let (mut schedule, path) = config::Schedule::in_effect(own.snapshot.as_ref(), config)?;

        // Only the servers know which recovery secret is current.
        schedule.secret_file = crate::snapshots::own_secret_file(config, &schedule);
        if let (Role::Server(server), Some(file)) = (self, &schedule.secret_file) {
            server.note_secret_file(file);
        }

        // A server saves its backups without a token.
        if self.client().is_some() {
            let token = TokenInUse::new(schedule.token.clone(), "scheduled snapshots");
            self.access().reader.configure_tokens("snapshot", vec![token]);
        }

        let directory = BackupDirectory {
            path,
            data: config.data.clone(),
            disk_reserve_bytes: own.disk_reserve_bytes,
            is_configured: own.snapshot.is_some(),
        };
        let scheduled =
            Scheduled::new(schedule, directory, config.node.name.as_str(), last.clone(), registry);
        let this = self.clone();
        let run = async move { scheduled.run(this.backups(), this.ready()).await };
        Some(AbortOnDropHandle::new(Task::reported("scheduled-backups").spawn(run)))
    }

    /// The certificate authority.
    pub fn certificates(&self) -> Arc<dyn rutter_core::Certificates> {
        either!(self, certificates())
    }

    /// The certificates for this node's load balancer.
    pub fn site_certificates(&self) -> Arc<dyn rutter_core::SiteCertificates> {
        either!(self, site_certificates())
    }

    /// The other datacenters.
    pub fn wan(&self) -> Arc<dyn rutter_core::Wan> {
        either!(self, wan())
    }

    /// This node's gossip; `None` on a server without a port for it.
    pub fn gossip(&self) -> Option<gossip::Gossip> {
        match self {
            Role::Server(server) => server.gossip(),
            Role::Client(client) => Some(client.gossip()),
        }
    }

    /// Each gossip pool of this node: that of its datacenter and, on a server, the WAN pool.
    pub fn gossip_pools(&self) -> Vec<gossip::Gossip> {
        let wan = match self {
            Role::Server(server) => server.wan_gossip(),
            Role::Client(_) => None,
        };

        self.gossip().into_iter().chain(wan).collect()
    }

    /// What the HTTP API needs of the gossip of this node.
    pub fn pool(&self, node: &model::NodeName) -> Option<Arc<dyn rutter_core::GossipPool>> {
        let reader = Arc::clone(&self.access().reader);
        Some(cluster::pool(self.gossip()?, reader, node.clone()))
    }

    /// Adds the metrics to a registry.
    pub fn register(&self, registry: &mut Registry) {
        either!(self, register(registry));
    }

    /// Waits until the catalog has this node.
    pub fn ready(&self) -> BoxFuture<'_, ()> {
        either!(self, ready())
    }

    /// Waits for an error after which the process must exit.
    pub fn fatal(&self) -> BoxFuture<'static, FatalError> {
        either!(self, fatal())
    }

    /// Ends it.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        either!(self, shutdown())
    }

    /// Waits until the catalog is complete and has the server's own rows. If they cannot be written, as on a full disk or
    /// without a majority of the servers, the server starts with the data that it has. Returns false for a client
    /// agent, and for a server that has yet to receive the catalog from a cluster.
    ///
    /// The time counts from `started`, because the server has been catching up since then, and a slow disk may have
    /// delayed this call by seconds.
    pub async fn wait_until_ready(&self, started: tokio::time::Instant) -> anyhow::Result<bool> {
        if self.client().is_some() {
            self.catch_up().await;
            return Ok(false);
        }
        if !self.access().reader.is_complete() {
            return Ok(false);
        }

        tokio::select! {
            biased;
            _ = async { tokio::join!(self.ready(), self.catch_up()) } => {}
            error = self.fatal() => return Err(error.into()),
            () = tokio::time::sleep_until(started + READY_LIMIT) => {
                warn!("this server's own rows could not be written yet; serving what is there");
            }
        }
        Ok(true)
    }

    /// Gives the leader a moment to update the rows from the disk. They can be older than what this node has served before,
    /// after a crash or from the snapshot of a volume. Meanwhile, the first requests wait in the queues of the sockets.
    async fn catch_up(&self) {
        let reader = &self.access().reader;

        if reader.view().index().0 > 0 {
            let _ = tokio::time::timeout(
                CATCH_UP_LIMIT,
                reader.current(rutter_core::Consistency::Default),
            )
            .await;
        }
    }
}
