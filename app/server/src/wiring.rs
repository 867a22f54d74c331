//! Starts all parts of an agent, and ends them in reverse order.
//!
//! Ports are bound first, so that a second process with the same ports fails before it changes anything. Then the log
//! and the catalog are started, then the agent, and last the HTTP and DNS servers, so that all responses are made from
//! a complete catalog. A client agent, or a server that has yet to join a cluster, serves HTTP at once, because it is configured and
//! observed through it; its reads, sources and sinks wait for the catalog.

mod config_entries;
mod datacenters;
mod ending;
pub mod founding;
mod initial_tokens;
mod protection;
mod restart;
mod role;
mod settings;

use crate::access;
use crate::adoption::Adoption;
use crate::banner::{self, Bound};
use crate::extensions::BoundPort;
use crate::metrics::Numbers;
use crate::process::{Parts, Process};
use crate::self_check::SelfCheck;
use crate::sockets::{Sockets, add_dns_tls, local_addresses, reachable};
use crate::{identity, logs, nofile, pages, pid, sample};
use agent::Return;
use anyhow::Context;
use config::{Config, Inputs, Loaded};
use ending::{Ending, Signals};
use futures_util::FutureExt;
use net::connections::Connections;
use protection::Secrets;
use restart::Successor;
pub use restart::release_sockets;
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
use supervisor::{Supervision, Task};
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

/// What to run.
pub struct Plan {
    /// The configuration.
    pub loaded: Loaded,
    /// The files and flags of the configuration, for reloads.
    pub inputs: Inputs,
    /// Whether to run the sample service and print commands to try.
    pub sample: bool,
    /// The name by which the program was invoked.
    pub invoked_as: String,
    /// The version of rutter that other members see.
    pub version: String,
}

/// After this time, a node that has joined has run all that only its start needs.
const SETTLED: Duration = Duration::from_secs(2);

/// How long it may take to accept the connections that have queued up during a restart.
const BACKLOG_TIME: Duration = Duration::from_secs(2);

/// How long an idle blocking thread is kept. Such a thread takes over other requests while one renders a large
/// response, and its memory is released when it ends.
const THREAD_KEEP_ALIVE: Duration = Duration::from_secs(1);

/// How often free memory is returned to the system.
const TRIM_PERIOD: Duration = Duration::from_secs(5);

/// Runs an agent until a signal or a fatal error ends it.
pub fn run(plan: Plan) -> anyhow::Result<()> {
    let Plan { loaded, inputs, sample, invoked_as, version } = plan;

    // Until it is ready, this process alone holds the inherited sockets. So they close if it fails to start.
    let inherited = os::inheritance::take();
    if !inherited.is_empty() {
        release_sockets();
        restart::reap_inherited_children();
    }
    let successor = Successor::find(&inputs);

    pages::keep_small();
    let supervision = Supervision::begin();
    let level = logs::start(&loaded.config, &invoked_as)?;
    for warning in &loaded.warnings {
        warn!(warning, "configuration");
    }
    for error in &loaded.config.errors {
        tracing::error!(error, "configuration");
    }
    let process = Arc::new(Process::new(inputs, &loaded, level, version));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads())
        .thread_keep_alive(THREAD_KEEP_ALIVE)
        .enable_all()
        .build()?;
    runtime.spawn(Task::reported("memory-trim").supervise(trim_memory()));

    let done = runtime.block_on(run_until_stopped(
        loaded,
        process,
        supervision,
        inherited,
        &successor,
        sample,
        invoked_as,
    ));
    runtime.shutdown_background();

    match done? {
        Some(sockets) => Err(successor.start(&sockets)),
        None => Ok(()),
    }
}

async fn trim_memory() {
    loop {
        tokio::time::sleep(TRIM_PERIOD).await;
        os::trim_memory();
    }
}

/// The number of worker threads: one for each processor, and at least two, because one may be busy with a large
/// response.
fn threads() -> usize {
    std::thread::available_parallelism().map_or(2, usize::from).max(2)
}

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

/// Returns the sockets for the next process if the agent is to restart.
async fn run_until_stopped(
    loaded: Loaded,
    process: Arc<Process>,
    supervision: Supervision,
    inherited: Vec<OwnedFd>,
    successor: &Successor,
    sample: bool,
    invoked_as: String,
) -> anyhow::Result<Option<Vec<OwnedFd>>> {
    let mut signals = Signals::listen()?;
    let mut config = loaded.config.clone();

    let comeback = if inherited.is_empty() { Return::AfterOutage } else { Return::Seamless };
    let mut handover = net::Handover::new(inherited);
    let sockets = Sockets::bind(&config, &mut handover)?;
    let added = process.extensions.bind(&config.tls.dialects, &mut handover)?;
    let listeners = handover.finish();

    config.node_id = identity::node_id(&config)?;
    config.node.id = Some(config.node_id);
    identity::remember_address(&config);
    process.extensions.add_names(&process.extensions.setup, &mut config.dns)?;
    process.load_tokens(&mut config)?;

    let running = tokio::select! {
        biased;
        failure = supervision.fatal() => return Err(failure.into()),
        running = start(&config, &loaded, sockets, added, comeback, &process) => running?,
        signal = signals.stop.next() => {
            info!(signal, "stopped before it was ready");
            process.manager.stopping();
            return Ok(None);
        }
    };

    let pid_file = pid::File::write(config.pid_file.as_deref())?;
    if config.auto_reload {
        let process = Arc::clone(&process);
        let files = loaded.files.clone();
        Task::reported("auto-reload").spawn(async move { process.follow_files(files).await });
    }
    announce(&config, &running.bound, &invoked_as);
    process.manager.store_sockets(&listeners);
    process.manager.ready();
    if sample {
        show_sample(&config, &running).await?;
    }

    let ended =
        running.wait_for_end(&config, &process, &mut signals, &supervision, successor).await;
    drop(supervision);

    // Unless another process takes over, each port must close when its server stops.
    let ending = *ended.as_ref().unwrap_or(&Ending::Stop);
    let listeners = (ending == Ending::Restart).then_some(listeners);
    let keeps_its_id = ending == Ending::Restart && matches!(successor, Successor::InPlace { .. });
    if !keeps_its_id {
        process.manager.stopping();
    }

    tokio::select! {
        () = running.end(ending, &process) => {}
        signal = signals.stop.next() => {
            warn!(signal, "the end was cut short");
            return ended.map(|_| None);
        }
    }

    if keeps_its_id {
        pid_file.keep();
    }
    ended.map(|_| listeners)
}

/// Prints and logs that the agent runs, and what is open to others.
fn announce(config: &Config, bound: &Bound, invoked_as: &str) {
    banner::print(config, bound, invoked_as);
    access::warn_of_open_ports(config, bound.encrypted);
    info!(http = ?bound.http, dns = ?bound.dns, "agent running");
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
    let bound = Bound {
        http: local_addresses(&sockets.http)?,
        https: local_addresses(&sockets.https)?,
        added,
        dns: sockets.dns.addresses(),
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
    let sources =
        start_sources(config, process.extensions.setup.blocks.clone(), &settings, access)?;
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
    agent.resume(comeback).await;

    let core =
        Core { cluster, agent, sources, checks, table, shares, http_limits, secrets, securing };
    let mut http =
        [sockets.http, sockets.https].map(|all| Vec::from_iter(all.into_iter().map(OwnedFd::from)));
    http[0].extend(sockets.unix);
    let sockets = ClientSockets { http, dns: sockets.dns, bound };
    let mut running = serve(config, loaded, identity, core, sockets, process)?;

    process.follow(&loaded.own);
    running.cluster.serve_api(&running.http);
    process.start_watches(&running.http, &loaded.own);
    publish_own_state(config, &running.cluster, process);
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
        process.extensions.start(&sockets.bound.added, &access, sources.clone(), &checks);
    let sinks =
        start_sinks(config, &sockets.bound, shared, &datacenters, &cluster, &sources, process);

    let mut numbers = numbers(&cluster, &agent, &sources, &sinks);
    secrets.tls.register(&mut numbers.registry);
    process.rates.register(&mut numbers.registry);
    let snapshots =
        cluster.schedule(config, &loaded.own, &process.last_backup, &mut numbers.registry);

    let dns = start_dns(config, sockets.dns, &shares, &table, &cluster, &numbers.dns)?;
    SelfCheck::start(config, process, &access.reader, &numbers.dns, &http_limits.pool);
    process.runs(Parts {
        role: cluster.clone(),
        files: agent.files(),
        registrar: agent.registrar(),
        sources: Arc::clone(&sources),
        sinks: Arc::clone(&sinks),
        protection: Arc::clone(&secrets.tls),
        securing,
        dns: dns.live(),
    });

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
    let http = serve_http(sockets.http, &mut bound, &secrets, process, context)?;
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
    let others = wan.known().now_or_never().map(|()| datacenters::readers(&wan.remotes()));
    let dns = dns::start(sockets, &dns_settings(config, shares), table, reader, others, metrics)?;

    Task::reported("dns-datacenters").spawn(datacenters::follow(wan, dns.live()));
    Task::reported("dns-findings").spawn(dns.live().report_findings());
    Ok(dns)
}

/// Serves the agent's own ports without and with TLS, and those of the integrations.
fn serve_http(
    own: [Vec<OwnedFd>; 2],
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
    rutter_http::serve(own.chain(added).collect(), consul, context).context("cannot serve HTTP")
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
    blocks: http::Extensions,
    settings: &agent::Config,
    access: CatalogAccess,
) -> anyhow::Result<Arc<sources::Running>> {
    let mut addresses = net::host::addresses().context("the addresses of this host")?;
    addresses.push(config.advertise);
    let this = sources::ThisNode { name: config.node.name.clone(), addresses };
    let catalog = Arc::clone(&access.reader);
    let definitions = config::read_definitions;
    let node = this.name.clone();
    let name = String::new();
    let address = config.advertise;
    let tools = sources::Tools { name, definitions, catalog, blocks, node, address };
    let prober = Arc::new(agent::start_prober(settings));
    Ok(Arc::new(sources::Running::new(access, prober, this, tools)))
}

/// The sinks of this process, not started yet.
fn start_sinks(
    config: &Config,
    bound: &Bound,
    shared: http::Extensions,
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
        config.data.as_deref(),
    );

    let tools = sinks::Tools {
        http: reachable(&bound.http),
        ports: Arc::new(ports),
        shared,
        tokens: sinks::Tokens::new(process.tokens()),
        node: config.node.name.clone(),
        address: Some(config.advertise),
        writer: Some(Arc::clone(&access.writer)),
        datacenters: Some(datacenters.clone()),
        certificates: (!config.connect.guards.lacks_authority).then_some(certificates),
        ..sinks::Tools::default()
    };
    Arc::new(sinks::Running::new(Arc::clone(&access.reader), sources, tools))
}

async fn show_sample(config: &Config, running: &Running) -> anyhow::Result<()> {
    sample::start(&*running.agent.registrar(), &config.node.name).await?;
    let http = running.bound.http.first().copied();
    let dns = running.bound.dns.first().copied();
    tokio::spawn(sample::show(http, dns));
    Ok(())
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
