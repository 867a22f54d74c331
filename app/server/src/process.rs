//! Operations on the running process: leave, restart, and reload the configuration.
//!
//! A reload is atomic: all files are read and checked first, and the agent accepts all definitions or none. Settings
//! that need a restart are reported at each reload until the process is restarted.

use crate::access::Tokens;
use crate::admission::{Cache, ServicesToken};
use crate::exposure::ExposureWatch;
use crate::extensions::Extensions;
use crate::logs::LogLevel;
use crate::notify::Manager;
use crate::snapshots::LastBackup;
use crate::watches;
use crate::wiring::Successor;
use crate::zones::{self, Zones};
use algorithms::sync::lock;
use config::cluster_blocks::ClusterBlocks;
use config::{Fingerprint, Inputs, Loaded, Own};
use rutter_core::{
    BoxFuture, CompletedBackup, Datacenters, FindingKind, Lifecycle, LogMonitor, PortSecurity,
    Reader, Registrar, ReloadError, Reloaded, Reporter, RestartError, SetTokenError, Subscribers,
    TokenUse,
};
use rutter_http::rates::Rates;
use serde_json::Value;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::block_in_place;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

/// How often files are checked for changes if they are reloaded automatically.
const WATCH: Duration = Duration::from_secs(1);

/// The process.
pub struct Process {
    inputs: Inputs,
    node: model::NodeName,
    /// The settings as they were written when the process started.
    started_with: Value,
    /// The warnings about that configuration, which a reload does not repeat to its caller.
    warned_at_start: Vec<String>,
    /// The version of rutter.
    pub version: String,
    /// The last backup that this process knows to have made.
    pub last_backup: LastBackup,
    /// What strangers on the network can do with this agent.
    pub exposure: Arc<ExposureWatch>,
    /// Reports that the last reload was rejected.
    rejection: Reporter,
    /// Reports the keys that wait for a restart.
    pending_restart: Reporter,
    level: LogLevel,
    leaving: CancellationToken,
    restarting: CancellationToken,
    advertised: IpAddr,
    /// Whether the restart that has been accepted changes the advertised address.
    is_moving: AtomicBool,
    /// What a restart runs.
    pub successor: Successor,
    start_id: uuid::Uuid,
    /// The service manager, which is notified of the process's state.
    pub manager: Manager,
    /// What the integrations serve.
    pub extensions: Extensions,
    /// The DNS zones of the servers.
    pub zones: Zones,
    /// The blocks of the last reload, which a server shares with the others.
    pub cluster_blocks: tokio::sync::watch::Sender<ClusterBlocks>,
    /// The parts that accept new settings; empty until they run.
    parts: OnceLock<Parts>,
    /// The proxies of all hosts; empty until the parts run.
    proxies: OnceLock<Arc<cluster::ClusterProxies>>,
    /// The same for the sinks, which exist before them.
    pub proxies_for_sinks: Arc<OnceLock<std::sync::Weak<dyn rutter_core::Proxies>>>,
    /// Empty until the HTTP API runs.
    watches: OnceLock<watches::Running>,
    adapters: std::sync::Mutex<Adapters>,
    /// Allows one reload at a time, so that the last version of a file is the one that is applied.
    reloading: Mutex<()>,
    tokens: Arc<std::sync::Mutex<Tokens>>,
    /// The metadata of the last reload.
    node_meta: std::sync::Mutex<Option<model::TextMap>>,
    /// The limits of requests a second.
    pub rates: Arc<Rates>,
}

/// The sources and sinks that were configured last.
#[derive(Default)]
struct Adapters {
    own: Own,
    /// Whether they may run: from an incomplete catalog, they would remove what is not there yet.
    may_run: bool,
}

/// The parts that accept new settings while they run.
pub struct Parts {
    /// The server or the client agent.
    pub role: crate::wiring::Role,
    /// The agent, for the definitions in files.
    pub files: agent::Files,
    /// The registered instances.
    pub registrar: Arc<dyn Registrar>,
    /// The sources that import services into the catalog.
    pub sources: Arc<sources::Running>,
    /// The sinks that update other programs from the catalog.
    pub sinks: Arc<sinks::Running>,
    /// The TLS of all ports.
    pub protection: Arc<crate::tls::Protection>,
    /// Takes the steps of `operator secure`; `None` without gossip.
    pub securing: Option<Arc<dyn rutter_core::Securing>>,
    /// The DNS server.
    pub dns: dns::Live,
}

impl Process {
    /// A process with this configuration.
    pub fn new(inputs: Inputs, loaded: &Loaded, level: LogLevel, version: String) -> Process {
        let rates = Arc::new(Rates::default());
        rates.set(loaded.config.http_api.rates);
        let setup = loaded.own.setup(&loaded.config);
        let extensions = Extensions::new(setup.clone());

        Process {
            successor: Successor::find(
                &inputs,
                crate::sockets::trial::needed(&loaded.config, &extensions),
            ),
            restarting: CancellationToken::new(),
            advertised: loaded.config.advertise,
            is_moving: AtomicBool::new(false),
            start_id: uuid::Uuid::new_v4(),
            inputs,
            node: loaded.config.node.name.clone(),
            started_with: loaded.typed.clone(),
            warned_at_start: loaded.warnings.clone(),
            version,
            exposure: Arc::new(ExposureWatch::new(loaded)),
            rejection: Reporter::immediate(),
            pending_restart: Reporter::immediate(),
            last_backup: LastBackup::default(),
            extensions,
            zones: Zones::new(zones::Settings { setup, choice: loaded.own.server_zones }),
            cluster_blocks: tokio::sync::watch::Sender::new(ClusterBlocks::of(loaded)),
            level,
            leaving: CancellationToken::new(),
            manager: Manager::from_environment(),
            parts: OnceLock::new(),
            proxies: OnceLock::new(),
            proxies_for_sinks: Arc::default(),
            watches: OnceLock::new(),
            adapters: Default::default(),
            reloading: Mutex::new(()),
            tokens: Arc::default(),
            node_meta: Default::default(),
            rates,
        }
    }

    /// The log, for clients that follow it.
    pub fn log(&self) -> Arc<dyn LogMonitor> {
        Arc::new(self.level.clone())
    }

    /// Sets the running parts.
    pub fn runs(&self, parts: Parts, subscribers: Vec<Arc<dyn Subscribers>>) {
        let proxies = Arc::new(cluster::ClusterProxies::start(
            self.node.to_string(),
            Arc::clone(&parts.role.access().reader),
            Arc::<sinks::Running>::clone(&parts.sinks),
            subscribers,
            parts.role.gossip(),
        ));

        // The proxies own the sinks, so a strong reference would keep both alive.
        let announcer = Arc::downgrade(&proxies);
        parts.sinks.observe_listings(move || {
            if let Some(proxies) = announcer.upgrade() {
                proxies.announce();
            }
        });

        // The parts are started once.
        let _ = self.proxies_for_sinks.set(Arc::<cluster::ClusterProxies>::downgrade(&proxies));
        let _ = self.proxies.set(proxies);
        let _ = self.parts.set(parts);
    }

    /// Starts the watches, which query this API.
    pub fn start_watches(
        &self,
        api: &rutter_http::Server,
        role: &crate::wiring::Role,
        loaded: &Loaded,
    ) {
        let here = Datacenters::only(&loaded.config.datacenter, role.access().clone());
        let agent = watches::Agent {
            api: api.local(),
            datacenters: here.with(role.wan()),
            tokens: self.tokens(),
            node: self.node.clone(),
        };

        self.watches.get_or_init(|| watches::Running::start(agent, &loaded.own.watches));
    }

    /// Ends the sources and sinks, which hand their leases over, and the watches with their running handlers.
    pub async fn stop_followers(&self) {
        self.adapt(|adapters| adapters.may_run = false);
        if let Some(parts) = self.parts.get() {
            tokio::join!(parts.sinks.stop(), parts.sources.stop());
        }
        self.stop_watches().await;
    }

    /// Ends the watches with their running handlers.
    pub async fn stop_watches(&self) {
        if let Some(watches) = self.watches.get() {
            watches.stop().await;
        }
    }

    /// Opens and closes sources and sinks as configured, once the catalog is complete.
    pub fn follow(&self, own: &Own) {
        self.adapt(|adapters| adapters.own = own.clone());

        if let Some(parts) = self.parts.get() {
            parts.role.access().reader.configure_tokens("watches", watches::tokens(&own.watches));
        }
    }

    /// Sources and sinks may run from now on.
    pub fn catalog_is_complete(&self) {
        self.adapt(|adapters| adapters.may_run = true);
        if let Some(parts) = self.parts.get() {
            parts.sources.withdraw_leftovers();
        }
    }

    fn adapt(&self, change: impl FnOnce(&mut Adapters)) {
        let mut adapters = lock(&self.adapters);
        change(&mut adapters);
        if adapters.may_run
            && let Some(parts) = self.parts.get()
        {
            parts.sources.follow(&adapters.own.sources);
            parts.sinks.follow(&adapters.own.sinks);
            if let Some(proxies) = self.proxies.get() {
                proxies.announce();
            }
        }
    }

    /// Keeps reloads and changes of tokens away until the result is dropped.
    pub async fn between_reloads(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.reloading.lock().await
    }

    /// Waits for a request to leave.
    pub async fn leaving(&self) {
        self.leaving.cancelled().await;
    }

    /// Waits for a restart that has been accepted.
    pub async fn restarting(&self) {
        self.restarting.cancelled().await;
    }

    /// Whether the next start advertises another address.
    pub fn is_moving(&self) -> bool {
        self.is_moving.load(Ordering::Acquire)
    }

    /// Reloads the configuration whenever its files differ from those that were applied; never returns.
    ///
    /// The files are polled every second. The kernel's notifications would miss links that are replaced, and changes on
    /// some network file systems. A changed file is read when it was unchanged between two polls, so that it is
    /// complete.
    pub async fn follow_files(&self, applied: Fingerprint) {
        let fingerprint = || {
            let inputs = self.inputs.clone();
            async move { tokio::task::spawn_blocking(move || inputs.fingerprint()).await.ok() }
        };
        let mut applied = Some(applied);
        let mut last = applied.clone();
        loop {
            tokio::time::sleep(WATCH).await;
            let seen = fingerprint().await;
            if seen != applied && seen == last {
                info!("configuration files changed");
                // The reload logs its own result.
                drop(self.reload().await);
                applied = seen.clone();
            }
            last = seen;
        }
    }

    async fn apply(&self, loaded: &Loaded) -> anyhow::Result<Reloaded> {
        self.watches.get().map(|running| running.check(&loaded.own.watches)).transpose()?;
        if let Some(parts) = self.parts.get() {
            let mut config = loaded.config.clone();
            let started = &self.extensions.setup.dns;
            config.dns.domain.clone_from(&started.domain);
            config.dns.alt_domain.clone_from(&started.alt_domain);
            config.dns.datacenter.clone_from(&started.datacenter);
            config.dns.translates_wan = started.translates_wan;
            let setup = loaded.own.setup(&config);
            self.extensions.add_names(&setup, &mut config.dns)?;
            let zones = zones::Settings { setup: setup.clone(), choice: loaded.own.server_zones };
            config.dns.adopted = zones::adopted(self, &zones);
            block_in_place(|| parts.protection.check(&config.tls)).map_err(anyhow::Error::msg)?;
            let registered = parts.registrar.instances();
            let definitions = loaded.definitions(registered.clone())?;
            let followed = parts.files.follow(definitions).await;
            followed.map_err(|error| loaded.refused(error, &registered))?;
            block_in_place(|| parts.protection.reconfigure(&config.tls))
                .map_err(anyhow::Error::msg)?;
            // DNS must not find its old or its new token unknown for a moment.
            let reader = &*parts.role.access().reader;
            reader.present(&self.tokens().of_reader(Reader::Dns));
            lock(&self.tokens).follow(&config.access);
            rutter_core::introduce(reader, &self.tokens().of_reader(Reader::Dns)).await;
            config.dns.token = self.tokens().of_reader(Reader::Dns);
            parts.dns.reconfigure(&config.dns)?;
            parts.role.reconfigure(&config, &loaded.own);
            lock(&self.node_meta).clone_from(&config.node.meta);
            self.rates.set(config.http_api.rates);
            self.follow(&loaded.own);
            self.extensions.reconfigure(&setup);
            self.zones.reconfigure(zones);
            self.cluster_blocks.send_replace(ClusterBlocks::of(loaded));
        }
        if let Some(running) = self.watches.get() {
            running.follow(&loaded.own.watches);
        }
        for warning in &loaded.warnings {
            warn!(warning, "configuration");
        }
        self.level.set(loaded.config.log_level);
        self.exposure.reload(loaded);

        let warnings = self.report_unapplied(loaded);
        self.rejection.clear();
        crate::adoption::acknowledge_losses();
        info!("configuration reloaded");
        Ok(Reloaded { warnings })
    }

    fn report_rejection(&self, error: &str) {
        let first = error.lines().next().unwrap_or_default();
        let detail =
            format!("the last reload was rejected, and the next start may fail too: {first}");
        let remedy = "correct the configuration and run `rutter reload` on that node, which prints all errors";

        self.rejection.set([FindingKind::ReloadRejected.finding(detail).with_remedy(remedy)]);
    }

    /// Reports what an accepted configuration asks for in vain, and returns it as warnings for the caller of the reload.
    fn report_unapplied(&self, loaded: &Loaded) -> Vec<String> {
        let mut keys = config::keys_needing_restart(&self.started_with, &loaded.typed);
        keys.extend(self.extensions.changed_ports(&loaded.own.setup(&loaded.config)));

        // Operators change `encrypt` after a rotation, for new nodes. A restart would use the stored keyring again.
        let ignores_gossip_key =
            keys.iter().any(|key| key == "encrypt") && crate::keyring::is_stored(&loaded.config);
        if ignores_gossip_key {
            keys.retain(|key| key != "encrypt");
        }

        for key in &keys {
            warn!(key, "configuration changed, and this key needs a restart");
        }

        let restart = (!keys.is_empty())
            .then(|| format!("these changed keys need a restart: {}", keys.join(", ")));
        self.pending_restart.set(restart.as_deref().map(|detail| {
            let remedy = "run `rutter restart` on that node, or undo the change and run `rutter reload` there";
            FindingKind::RestartNeeded.finding(detail).with_remedy(remedy)
        }));

        let mut warnings = Vec::from_iter(restart);
        if ignores_gossip_key {
            let text = "encrypt has changed, but this node uses its stored keyring; `rutter keyring` changes that";
            warnings.push(text.to_owned());
        }
        warnings.extend(lock(&self.tokens).overridden());
        warnings.extend(loaded.own.watches.diagnostics());
        warnings.extend(
            loaded.warnings.iter().filter(|it| !self.warned_at_start.contains(it)).cloned(),
        );
        warnings
    }
}

impl Process {
    /// Loads the agent's tokens at the start, and gives DNS its own.
    pub fn load_tokens(&self, config: &mut config::Config) -> anyhow::Result<()> {
        *lock(&self.tokens) = Tokens::load(&config.access, config.data.as_deref())?;
        if let Some(cache) = Cache::of(config) {
            self.tokens().mark_as_joined();
            self.use_services_token(cache.services_token());
        }

        config.dns.token = self.tokens().of_reader(Reader::Dns);
        Ok(())
    }

    /// Applies the token that this node's record has for its services.
    pub fn use_services_token(&self, token: Option<ServicesToken>) {
        lock(&self.tokens).follow_record(token);
    }

    /// The token that the configuration names for services; empty if it names none.
    pub fn configured_services_token(&self) -> model::acl::Secret {
        lock(&self.tokens).written_for_services.clone()
    }

    /// The agent's tokens.
    pub fn tokens(&self) -> rutter_core::AgentTokens {
        lock(&self.tokens).present.clone()
    }
}

impl Lifecycle for Process {
    fn set_token(
        &self,
        of: TokenUse,
        secret: model::acl::Secret,
    ) -> BoxFuture<'_, Result<(), SetTokenError>> {
        Box::pin(async move {
            let _turn = self.reloading.lock().await;
            // DNS uses its old token a moment longer.
            self.parts.get().inspect(|it| {
                it.role.access().reader.present(&self.tokens().of_reader(Reader::Dns))
            });
            let tokens = Arc::clone(&self.tokens);
            let dns = self.parts.get().map(|parts| parts.dns.clone());
            let set = tokio::task::spawn_blocking(move || {
                let mut tokens = lock(&tokens);
                tokens.set(of, &secret)?;
                dns.inspect(|dns| dns.set_token(tokens.present.of_reader(Reader::Dns)));
                info!(token = of.names()[0], "token of the agent replaced");
                Ok(())
            });
            set.await.unwrap_or_else(|error| Err(error.to_string())).map_err(SetTokenError)
        })
    }

    fn securing(&self) -> Option<Arc<dyn rutter_core::Securing>> {
        self.parts.get()?.securing.clone()
    }

    fn port_security(&self) -> Option<PortSecurity> {
        Some(self.parts.get()?.protection.port_security())
    }

    fn proxies(&self) -> Option<Arc<dyn rutter_core::Proxies>> {
        Some(Arc::<cluster::ClusterProxies>::clone(self.proxies.get()?))
    }

    fn drain_scope(&self) -> Option<catalog::drain::Scope> {
        lock(&self.adapters).own.drain_scope
    }

    fn last_backup(&self) -> Option<CompletedBackup> {
        self.last_backup.get()
    }

    fn node_meta(&self) -> Option<model::TextMap> {
        lock(&self.node_meta).clone()
    }

    fn leave(&self) {
        self.leaving.cancel();
    }

    fn restart(&self) -> BoxFuture<'_, Result<(), RestartError>> {
        Box::pin(async move {
            let next = self.successor.check().await.map_err(|error| {
                let error = format!("{error:#}");
                warn!(error, "not restarted, the agent keeps running");
                RestartError(error)
            })?;

            self.is_moving.store(next.advertise != self.advertised, Ordering::Release);
            self.restarting.cancel();
            Ok(())
        })
    }

    fn start_id(&self) -> String {
        self.start_id.to_string()
    }

    fn reload(&self) -> BoxFuture<'_, Result<Reloaded, ReloadError>> {
        Box::pin(async move {
            let _turn = self.reloading.lock().await;
            let _told = self.manager.reloading();
            let inputs = self.inputs.clone();
            let read = tokio::task::spawn_blocking(move || inputs.load()).await;
            let applied = match read.map_err(anyhow::Error::from).flatten() {
                Ok(loaded) => self.apply(&loaded).await,
                Err(error) => Err(error),
            };
            applied.map_err(|error| {
                let error = format!("{error:#}");
                warn!(error, "configuration not reloaded");
                self.report_rejection(&error);
                ReloadError(format!("configuration not reloaded: {error}"))
            })
        })
    }
}
