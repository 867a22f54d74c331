//! Starts all parts of an agent. The module `ending` ends them in reverse order, and `life` decides when.
//!
//! Ports are bound first, so that a second process with the same ports fails before it changes anything. Then the log
//! and the catalog are started, then the agent, and last the HTTP and DNS servers, so that all responses are made from
//! a complete catalog. A client agent, or a server that has yet to join a cluster, serves HTTP at once, because it is configured and
//! observed through it; its reads, sources and sinks wait for the catalog.

mod address;
mod config_entries;
mod datacenters;
mod ending;
pub mod founding;
mod initial_tokens;
mod life;
mod outdated;
mod protection;
mod restart;
mod role;
mod settings;

use crate::access;
use crate::adoption::Adoption;
use crate::banner::Bound;
use crate::extensions::BoundPort;
use crate::metrics::Numbers;
use crate::nofile;
use crate::process::{Parts, Process};
use crate::self_check::SelfCheck;
use crate::sockets::{ContainerApi, Sockets, add_dns_tls, local_addresses, reachable};
use agent::Return;
use anyhow::Context;
use config::{Config, Loaded};
pub use life::{Plan, run};
use net::connections::Connections;
use protection::Secrets;
pub(crate) use restart::Successor;
pub use restart::{SIGNAL as RESTART_SIGNAL, own_program, release_sockets};
use role::Ports;
pub use role::Role;
use rutter_core::{CatalogAccess, Datacenters};
use rutter_http::Listener;
use rutter_http::{Identity, Settings};
use settings::{dns_settings, http_limits, http_settings, identity_of};
use std::net::{SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;
use supervisor::Task;
use tokio_util::task::AbortOnDropHandle;
use tracing::info;

/// After this time, a node that has joined has run all that only its start needs.
const SETTLED: Duration = Duration::from_secs(2);

/// How long it may take to accept the connections that have queued up during a restart.
const BACKLOG_TIME: Duration = Duration::from_secs(2);

/// The limits that depend on file descriptors, lowered if the system has too few.
fn shares() -> nofile::Shares {
    let http = net::http::Limits::default();
    nofile::divide_all(nofile::Shares {
        http: http.connections,
        refusing: http.refusing,
        dns_tcp: dns::Limits::default().tcp_connections,
        probes: agent::MAX_PROBES,
        recursions: dns::Limits::default().sent_to_recursors,
    })
}

/// All running parts.
struct Running {
    cluster: Role,
    agent: agent::Agent,
    dns: dns::Server,
    http: rutter_http::Server,
    bound: Bound,
    /// Waits until this node has joined its cluster.
    joining: Option<AbortOnDropHandle<()>>,
    /// Saves the scheduled backups.
    snapshots: Option<AbortOnDropHandle<()>>,
    /// The tasks of the integrations.
    tasks: tokio::task::JoinSet<()>,
}

async fn start(
    config: &Config,
    loaded: &Loaded,
    mut sockets: Sockets,
    added: Vec<BoundPort>,
    comeback: Return,
    process: &Arc<Process>,
) -> anyhow::Result<Running> {
    // Checks get the limit that this process was started with.
    let open_files = nofile::soft_limit();
    let shares = shares();
    let secrets = Secrets::load(config)?;
    let identity = identity_of(config, &sockets, !secrets.keys.is_empty())?;
    outdated::note_start(config, &identity, &secrets, process).await?;

    let bound = Bound {
        http: local_addresses(&sockets.http)?,
        https: local_addresses(&sockets.https)?,
        added,
        dns: sockets.dns.addresses(),
        dns_public: sockets.dns.public_addresses(),
        dns_tls: add_dns_tls(&mut sockets.dns, sockets.dns_tls, &secrets.tls.ports)?,
        server: sockets.server.as_ref().map(TcpListener::local_addr).transpose()?,
        gossip_port: identity.serf_lan_port,
        wan_port: identity.serf_wan_port,
        encrypted: identity.encrypted,
    };

    // The connections of agents need file descriptors from the share of HTTP.
    let mut http_limits = http_limits(config, &shares);
    if comeback == Return::Seamless {
        http_limits.backlog_time = BACKLOG_TIME;
    }
    let connections = Connections::in_pool(usize::MAX, shares.http, &http_limits.pool);
    let ports = Ports {
        server: sockets.server,
        gossip: sockets.gossip,
        wan: sockets.wan,
        secrets: secrets.clone(),
        connections,
        tokens: process.tokens(),
        version: process.version.clone(),
    };

    let table = dns::table(&config.dns);
    let cluster = role::start(config, &loaded.own, &identity, ports, &table).await?;
    let started = tokio::time::Instant::now();

    let access = cluster.access().clone();
    let surroundings = Some(cluster.surroundings());
    let settings = agent_settings(config, shares.probes, open_files);
    let sources = start_sources(config, process, &settings, access)?;
    let checks = settings.clone();
    let settings = agent::Config { surroundings, tokens: process.tokens(), ..settings };
    let adoption = config.data.as_deref().and_then(Adoption::begin);
    let agent = agent::start(settings, cluster.anti_entropy_access()).await;
    let agent = agent.context("the agent's own registrations")?;
    cluster.report_on(&agent, process.tokens());

    // A node whose certificate has ended while it was down needs a new one before it can update its rows.
    let securing = secrets.maintain(config, &loaded.own, &cluster);
    let is_complete = cluster.wait_until_ready(started).await?;
    config_entries::start(config, cluster.access()).await;
    initial_tokens::start(config, cluster.access());
    register_at_start(&agent, loaded, adoption).await?;
    address::follow(config, &agent, process).await;
    agent.resume(comeback).await;

    let core =
        Core { cluster, agent, sources, checks, table, shares, http_limits, secrets, securing };
    let mut http =
        [sockets.http, sockets.https].map(|all| Vec::from_iter(all.into_iter().map(OwnedFd::from)));
    http[0].extend(sockets.unix);
    let sockets = ClientSockets { http, containers: sockets.containers, dns: sockets.dns, bound };
    let mut running = serve(config, loaded, identity, core, sockets, process)?;

    process.follow(&loaded.own);
    running.cluster.serve_api(&running.http);
    process.start_watches(&running.http, &running.cluster, loaded);
    publish_own_state(config, &running.cluster, process);
    crate::admission::start(config, &running.cluster, process);
    running.joining = Some(complete(is_complete, &running.cluster, process));
    Ok(running)
}

/// Starts the tasks that tell other nodes this node's last backup and its network coordinate.
fn publish_own_state(config: &Config, cluster: &Role, process: &Process) {
    let Some(gossip) = cluster.gossip() else { return };

    if config.coordinates {
        let access = cluster.access().clone();
        let node = config.node.name.clone();
        Task::reported("coordinates")
            .may_finish()
            .spawn(cluster::publish_coordinate(&gossip, access, node));
    }

    Task::reported("last-backup").spawn(process.last_backup.clone().announce(gossip));
}

/// Registers what the configuration defines, and what the agent of Consul has left in the data directory.
async fn register_at_start(
    agent: &agent::Agent,
    loaded: &Loaded,
    mut adoption: Option<Adoption>,
) -> anyhow::Result<()> {
    let registrar = agent.registrar();
    if let Some(adoption) = &mut adoption {
        adoption.register(&registrar).await;
    }

    let registered = registrar.instances();
    let definitions = loaded.definitions(registered.clone())?;
    let followed = agent.files().follow(definitions).await;
    followed.map_err(|error| loaded.refused(error, &registered))?;

    if let Some(adoption) = adoption {
        adoption.finish(&registrar).await;
    }
    Ok(())
}

/// The parts that run before clients are served.
struct Core {
    cluster: Role,
    agent: agent::Agent,
    sources: Arc<sources::Running>,
    checks: agent::Config,
    table: Arc<dns::Table>,
    shares: nofile::Shares,
    http_limits: net::http::Limits,
    secrets: Secrets,
    securing: Option<Arc<dyn rutter_core::Securing>>,
}

/// The sockets for clients, and the addresses of all ports.
struct ClientSockets {
    /// Without and with TLS.
    http: [Vec<OwnedFd>; 2],
    containers: Option<ContainerApi>,
    dns: dns::Sockets,
    bound: Bound,
}

/// Serves DNS and HTTP.
fn serve(
    config: &Config,
    loaded: &Loaded,
    mut identity: Identity,
    core: Core,
    sockets: ClientSockets,
    process: &Arc<Process>,
) -> anyhow::Result<Running> {
    let Core { cluster, agent, sources, checks, table, shares, http_limits, secrets, securing } =
        core;
    let access = cluster.access().clone();
    let datacenters = Datacenters::only(&config.datacenter, access.clone()).with(cluster.wan());
    let (mut tasks, shared) =
        process.extensions.start(&sockets.bound.added, &access, sources.clone(), &checks, process);
    let given =
        sinks::Tools { shared, maintenance: Some(agent.maintenance()), ..sinks::Tools::default() };
    let sinks =
        start_sinks(config, &sockets.bound, given, &datacenters, &cluster, &sources, process);
    sinks.expect(&loaded.own.sinks);

    let mut numbers = numbers(&cluster, &agent, &sources, &sinks);
    secrets.tls.register(&mut numbers.registry);
    process.rates.register(&mut numbers.registry);
    cluster.share_blocks(process);
    let snapshots =
        cluster.schedule(config, &loaded.own, &process.last_backup, &mut numbers.registry);

    let dns = start_dns(config, sockets.dns, &shares, &table, &cluster, &numbers.dns)?;
    crate::zones::start(config, &cluster, dns.live(), process);
    SelfCheck::start(config, process, &access.reader, &numbers.dns, &http_limits.pool);

    let mut bound = sockets.bound;
    identity.dns_port = bound.dns.first().map_or(0, SocketAddr::port);
    let access = access::settings(&config.access, process.tokens(), cluster.client())?;
    let rates = Arc::clone(&process.rates);
    let dns_addresses = bound.dns.clone();
    let settings = Settings { access, rates, dns_addresses, ..http_settings(config) };
    let own = integration::OwnPorts {
        sockets: Vec::new(),
        tls: &secrets.tls.ports.https,
        connections: Connections::in_pool(usize::MAX, shares.http, &http_limits.pool),
        datacenters: &datacenters,
        dns: dns.live(),
        access: &settings.access,
        registry: &mut numbers.registry,
    };
    let subscribers = process.extensions.serve(&mut bound.added, &mut tasks, own)?;
    let parts = Parts {
        role: cluster.clone(),
        files: agent.files(),
        registrar: agent.registrar(),
        sources: Arc::clone(&sources),
        sinks: Arc::clone(&sinks),
        protection: Arc::clone(&secrets.tls),
        securing,
        dns: dns.live(),
    };
    process.runs(parts, subscribers.clone());

    let context = rutter_http::Context {
        identity,
        settings,
        limits: http_limits,
        datacenters,
        membership: Some(cluster.membership()),
        certificates: Some(cluster.certificates()),
        backups: Some(process.last_backup.recording(cluster.backups())),
        pool: cluster.pool(&config.node.name),
        log: Some(process.log()),
        names: Some(Arc::new(dns.live())),
        registrar: cluster.registrar(&agent, &mut tasks),
        sources: Some(sources),
        sinks: Some(sinks),
        subscribers,
        lifecycle: Arc::<Process>::clone(process),
        metrics: numbers.http,
        exposition: crate::metrics::expose(numbers.registry, config)?,
    };
    let http =
        serve_http(sockets.http, sockets.containers, &mut bound, &secrets, process, context)?;
    Ok(Running { cluster, agent, dns, http, bound, joining: None, tasks, snapshots })
}

/// Serves DNS, and starts the tasks that look after it.
fn start_dns(
    config: &Config,
    sockets: dns::Sockets,
    shares: &nofile::Shares,
    table: &Arc<dns::Table>,
    cluster: &Role,
    metrics: &dns::Metrics,
) -> anyhow::Result<dns::Server> {
    let reader = Arc::clone(&cluster.access().reader);
    let wan = cluster.wan();
    let others = wan.is_known().then(|| datacenters::readers(&wan.remotes()));
    let dns = dns::start(sockets, &dns_settings(config, shares), table, reader, others, metrics)?;

    Task::reported("dns-datacenters").spawn(datacenters::follow(wan, dns.live()));
    Task::reported("dns-findings").spawn(dns.live().report_findings());
    Ok(dns)
}

/// Serves the agent's own ports without and with TLS, and those of the integrations.
fn serve_http(
    own: [Vec<OwnedFd>; 2],
    containers: Option<ContainerApi>,
    bound: &mut Bound,
    secrets: &Secrets,
    process: &Process,
    context: rutter_http::Context,
) -> anyhow::Result<rutter_http::Server> {
    let consul = consul_api::Consul::with(integration::all());
    let tls = &secrets.tls.ports;
    let dialects = &Vec::from_iter(process.extensions.dialects().chain([Arc::clone(&consul)]));
    let own = own.into_iter().zip([&tls.http, &tls.https]).flat_map(|(sockets, tls)| {
        sockets.into_iter().map(|it| Listener::new(it, dialects.clone()).secured(Some(tls)))
    });
    let added = bound.added.iter_mut().flat_map(|port| port.take_listeners(&tls.https));
    let containers = containers.map(|api| api.into_listener(Arc::clone(&consul)));

    rutter_http::serve(own.chain(added).chain(containers).collect(), consul, context)
        .context("cannot serve HTTP")
}

/// Starts what needs the whole catalog: now, or when this node has joined its cluster.
fn complete(is_complete: bool, cluster: &Role, process: &Arc<Process>) -> AbortOnDropHandle<()> {
    if is_complete {
        process.catalog_is_complete();
    }
    let cluster = cluster.clone();
    let process = Arc::clone(process);
    AbortOnDropHandle::new(Task::fatal("readiness").may_finish().spawn(async move {
        if !is_complete {
            cluster.ready().await;
            info!("the catalog is complete");
            process.catalog_is_complete();
        }
        tokio::time::sleep(SETTLED).await;
        os::release_program_pages();
    }))
}

/// The metrics of all parts.
fn numbers(
    cluster: &Role,
    agent: &agent::Agent,
    sources: &Arc<sources::Running>,
    sinks: &Arc<sinks::Running>,
) -> Numbers {
    let mut numbers = Numbers::default();
    cluster.register(&mut numbers.registry);
    numbers.registry.register_collector(Box::new(datacenters::Metrics(cluster.wan())));
    agent.register(&mut numbers.registry);
    numbers.dns.register(&mut numbers.registry);
    numbers.http.register(&mut numbers.registry);
    sources.register(&mut numbers.registry);
    sinks.register(&mut numbers.registry);
    numbers
}

fn agent_settings(config: &Config, most_probes: usize, open_files: Option<u64>) -> agent::Config {
    let checks = config.checks;
    agent::Config {
        data: config.data.clone(),
        check_update_interval: checks.update_interval,
        output_max_size: checks.output_max_size,
        scripts: checks.scripts,
        discard_output: checks.discard_output,
        most_probes,
        open_files,
        ..agent::Config::new(config.node.name.clone())
    }
}

/// The sources of this process, not started yet.
fn start_sources(
    config: &Config,
    process: &Process,
    settings: &agent::Config,
    access: CatalogAccess,
) -> anyhow::Result<Arc<sources::Running>> {
    let mut addresses = net::host::addresses().context("the addresses of this host")?;
    addresses.push(config.advertise);
    let tokens = process.tokens();
    let this = sources::ThisNode { name: config.node.name.clone(), addresses, tokens };
    let blocks = process.extensions.setup.blocks.clone();
    let catalog = Arc::clone(&access.reader);
    let definitions = config::read_definitions;
    let node = this.name.clone();
    let name = String::new();
    let address = config.advertise;
    let tools = sources::Tools { name, definitions, catalog, blocks, node, address };
    let prober = Arc::new(agent::start_prober(settings));
    Ok(Arc::new(sources::Running::new(access, prober, this, tools)))
}

/// The sinks of this process, not started yet. `given` has the tools that only the caller can provide.
fn start_sinks(
    config: &Config,
    bound: &Bound,
    given: sinks::Tools,
    datacenters: &Datacenters,
    cluster: &Role,
    sources: &Arc<sources::Running>,
    process: &Process,
) -> Arc<sinks::Running> {
    let sources: Arc<dyn rutter_core::Sources> = Arc::<sources::Running>::clone(sources);
    let certificates = cluster.certificates();
    let access = datacenters.here();

    let ports = sinks::ports::NodePorts::open(
        Arc::clone(&access.reader),
        bound.listeners(),
        cluster.gossip().map(|gossip| Arc::new(cluster::AnnouncedLoadBalancers(gossip)) as _),
        config.data.as_deref(),
    );

    let tools = sinks::Tools {
        http: reachable(&bound.http),
        ports: Arc::new(ports),
        tokens: sinks::Tokens::new(process.tokens(), config.node.name.clone()),
        node: config.node.name.clone(),
        address: Some(config.advertise),
        writer: Some(Arc::clone(&access.writer)),
        datacenters: Some(datacenters.clone()),
        certificates: (!config.connect.guards.lacks_authority).then_some(certificates),
        site_certificates: Some(cluster.site_certificates()),
        proxies: Arc::clone(&process.proxies_for_sinks),
        ..given
    };
    Arc::new(sinks::Running::new(Arc::clone(&access.reader), sources, tools))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(listening: &[&str], expected: Option<&str>) {
        let listening = listening.iter().map(|address| address.parse().expect("an address"));
        let found = reachable(&listening.collect::<Vec<SocketAddr>>());
        assert_eq!(found.map(|address| address.to_string()).as_deref(), expected);
    }

    #[test]
    fn programs_on_this_machine_reach_the_api_on_loopback_if_possible() {
        check(&["0.0.0.0:8500"], Some("127.0.0.1:8500"));
        check(&["[::]:8500"], Some("[::1]:8500"));
        check(&["10.0.0.1:8500", "127.0.0.1:8500"], Some("127.0.0.1:8500"));
        check(&["10.0.0.1:8500", "10.0.0.2:8500"], Some("10.0.0.1:8500"));
        check(&[], None);
    }
}
