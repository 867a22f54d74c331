//! TLS of the running process: gives each port its settings, and new ones when a file, the configuration or the
//! certificate from the cluster's authority changes. After an error all ports keep what they have.
//!
//! | to find | look in |
//! |---|---|
//! | which port gets what | `compose` |
//! | the configured files | `files` |
//! | the certificate from the cluster's authority, and its renewal | `issued`, `renewal` |
//! | warnings before a certificate ends, and metrics | `ends` |
//! | the texts of findings | `findings` |
//!
//! Decision 0037.

mod compose;
mod ends;
mod files;
mod findings;
pub mod issued;
mod renewal;
#[cfg(test)]
mod tests;

use algorithms::sync::lock;
use compose::Inputs;
use config::Config;
use config::steps::Steps;
use config::tls::TlsConfig;
use issued::Own;
use net::tls::{Prepared, Settings, Tls};
use prometheus_client::registry::Registry;
pub use renewal::Renewal;
use rutter_core::{Finding, PortSecurity, Reporter};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tracing::{info, warn};

/// How often the files are read again.
const WATCH: Duration = Duration::from_secs(2);

/// How often a certificate that ends soon is logged.
const REPORT_PERIOD: Duration = Duration::from_secs(3600);

/// A smaller error of this machine's clock is not corrected, in seconds. Issued certificates are backdated by more.
const MIN_CORRECTION_S: u64 = 10;

/// The TLS of each kind of port.
#[derive(Debug, Clone, Default)]
pub struct Ports {
    /// `ports.http`, which also accepts TLS after `operator secure`.
    pub http: Tls,
    /// `ports.https`, and the ports in `tls.dialects`.
    pub https: Tls,
    /// `ports.dns_tls`.
    pub dns: Tls,
    /// The servers' port and the streams of gossip.
    pub nodes: Tls,
}

/// The TLS of this process. Its methods that change something read files, and block.
#[derive(Debug)]
pub struct Protection {
    /// What the servers of the ports use.
    pub ports: Ports,
    data: Option<PathBuf>,
    has_http_port: bool,
    has_https_port: bool,
    applied: Mutex<Applied>,
    /// Whether the last attempt to store the issued certificate failed. It is locked during each attempt.
    is_unstored: Mutex<bool>,
}

#[derive(Debug, Default)]
struct Applied {
    inputs: Inputs,
    settings: [Settings; 4],
    ends: ends::Ends,
}

impl Applied {
    /// Whether there is any, from a file or from the cluster's authority.
    fn has_certificates(&self) -> bool {
        !self.ends.is_empty() || self.inputs.own.roots().is_some()
    }
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

/// Reads the files, and makes the settings from them.
fn compose(inputs: &mut Inputs) -> Result<[Settings; 4], String> {
    let TlsConfig { https, dns, nodes, .. } = &inputs.config;
    inputs.files = [files::read(https)?, files::read(dns)?, files::read(nodes)?];
    Ok(compose::settings(inputs, now()))
}

/// The files of private keys that all users may read.
fn open_keys(config: &TlsConfig) -> BTreeSet<&Path> {
    [&config.https, &config.dns, &config.nodes].into_iter().filter_map(files::open_key).collect()
}

fn prepare(settings: &[Settings]) -> Result<Vec<Prepared>, String> {
    settings.iter().map(|port| port.clone().prepare().map_err(|error| error.to_string())).collect()
}

impl Protection {
    /// Reads the certificates, and logs what is wrong with them but does not prevent their use.
    pub fn start(config: &Config) -> Result<Arc<Protection>, String> {
        let protection = Protection {
            ports: Ports::default(),
            data: config.data.clone(),
            has_http_port: config.ports.http.is_some() && !config.http.is_empty(),
            has_https_port: config.ports.https.is_some(),
            applied: Mutex::default(),
            is_unstored: Mutex::default(),
        };
        let is_issued = Renewal::is_needed(config) || config.tls.auto.allows;
        let own = match &config.data {
            Some(data) if is_issued => Own::load(data)?,
            _ => Own::default(),
        };

        let server_name =
            format!("server.{}.{}", config.datacenter, config.dns.domain.trim_matches('.'));
        let inputs = Inputs {
            config: config.tls.clone(),
            own,
            steps: config.secured.clone(),
            is_server: config.server,
            server_name,
            ..Inputs::default()
        };
        protection
            .change(|old| *old = inputs)
            .map_err(|error| issued::explain(error, config.data.as_deref()))?;
        let applied = protection.applied();
        for file in open_keys(&config.tls) {
            warn!(file = %file.display(), hint = "chmod o-r", "every user of this machine can read the private key");
        }
        let name = &applied.inputs.server_name;
        if config.server
            && config.tls.verifies_server_name
            && let Some(identity) = &applied.settings[3].identity
            && !identity.chain.has_name(name)
        {
            let file = &identity.chain.origin;
            return Err(format!(
                "{file} is not valid for {name}, so with verify_server_hostname no node would accept this server; \
                 create one with `rutter tls cert create -server -dc={}`",
                config.datacenter
            ));
        }
        drop(applied);
        Ok(Arc::new(protection))
    }

    fn applied(&self) -> MutexGuard<'_, Applied> {
        lock(&self.applied)
    }

    /// Applies changed inputs to all ports or to none. Returns whether any has other settings now.
    fn change(&self, change: impl FnOnce(&mut Inputs)) -> Result<bool, String> {
        let mut applied = self.applied();
        let mut inputs = applied.inputs.clone();
        change(&mut inputs);
        let settings = compose(&mut inputs)?;
        let is_new = settings != applied.settings;
        let name = &inputs.config.name_for_checks;
        if is_new || *name != applied.inputs.config.name_for_checks {
            agent::use_for_checks(&settings[3], name.clone()).map_err(|error| error.to_string())?;
        }
        if is_new {
            let Ports { http, https, dns, nodes } = &self.ports;
            [http, https, dns, nodes]
                .into_iter()
                .zip(prepare(&settings)?)
                .for_each(|(port, it)| port.set(it));
            let ends = ends::of(&settings, &inputs.own);
            if ends != applied.ends {
                ends::report(&ends, now().saturating_add_signed(inputs.clock_correction_s));
            }
            applied.settings = settings;
            applied.ends = ends;
        }
        applied.inputs = inputs;
        Ok(is_new)
    }

    /// The configuration in use.
    pub fn config(&self) -> TlsConfig {
        self.applied().inputs.config.clone()
    }

    /// How the ports are secured at the moment.
    pub fn port_security(&self) -> PortSecurity {
        let applied = self.applied();
        let [http, https, _dns, nodes] = &applied.settings;
        let between = nodes.between_nodes.as_ref();

        // Nobody connects to a client agent as a server.
        let verifies_incoming = nodes.verifies_incoming || !applied.inputs.is_server;

        PortSecurity {
            accepts_plain_gossip: applied.inputs.steps.plain() != gossip::Plain::Refused,
            uses_node_tls: between.is_some_and(|it| it.verifies_outgoing),
            verifies_servers: verifies_incoming
                && between.is_some_and(|it| it.verifies_server_name),
            serves_https: self.has_https_port && https.identity.is_some()
                || self.has_http_port && http.identity.is_some(),
            serves_http: self.has_http_port,
        }
    }

    /// Whether [`Protection::reconfigure`] would succeed.
    pub fn check(&self, config: &TlsConfig) -> Result<(), String> {
        let mut inputs = self.applied().inputs.clone();
        reconfigure(&mut inputs.config, config);
        prepare(&compose(&mut inputs)?).map(drop)
    }

    /// Applies a reloaded configuration.
    pub fn reconfigure(&self, config: &TlsConfig) -> Result<(), String> {
        self.change(|inputs| reconfigure(&mut inputs.config, config)).map(drop)
    }

    /// Applies the steps of `operator secure`.
    pub fn follow_steps(&self, steps: Steps) -> Result<(), String> {
        self.change(|inputs| inputs.steps = steps).map(drop)
    }

    /// Uses what the cluster's authority has issued.
    fn use_own(&self, own: Own) -> Result<(), String> {
        self.change(|inputs| inputs.own = own).map(drop)
    }

    /// Stores that for the next start.
    fn store_own(&self) -> Result<(), String> {
        let mut is_unstored = lock(&self.is_unstored);
        let own = self.applied().inputs.own.clone();

        let stored = self.data.as_deref().map_or(Ok(()), |data| own.store(data));
        *is_unstored = stored.is_err();
        stored
    }

    /// What is wrong with the certificates and keys in use. Also retries storing the issued certificate.
    fn examine(&self, now: u64) -> Vec<Finding> {
        let (files, issued) = self.ends();
        let mut found = Vec::from_iter(
            files.iter().filter_map(|(file, end)| findings::of_file(file, *end, now)),
        );
        if issued != 0 {
            found.extend(findings::of_issued(issued, now));
        }

        found.extend(open_keys(&self.config()).into_iter().map(findings::of_open_key));

        let is_unstored = *lock(&self.is_unstored);
        if is_unstored && let Err(error) = self.store_own() {
            found.push(findings::of_failed_store(&error));
        }

        found
    }

    /// The ends of the files, and that of the issued certificate.
    fn ends(&self) -> (ends::Ends, u64) {
        let applied = self.applied();
        let own = applied.inputs.own.identity().and_then(|it| it.chain.ends().first().copied());
        (applied.ends.clone(), own.unwrap_or(0))
    }

    /// Adds the metrics to a registry.
    pub fn register(self: &Arc<Self>, registry: &mut Registry) {
        registry.register_collector(Box::new(ends::Metrics(Arc::clone(self))));
    }

    /// For ever: uses files that were replaced, follows the cluster's time, and reports certificates that expire soon.
    ///
    /// A certificate and its key are replaced one after the other, so an error counts when it is seen twice.
    pub async fn follow_files(self: Arc<Self>, reader: Arc<dyn rutter_core::CatalogReader>) {
        let mut reported = Instant::now();
        let mut failed = Failures::default();
        let reporter = Reporter::after(2 * WATCH);

        loop {
            tokio::time::sleep(WATCH).await;
            if !self.applied().has_certificates() {
                reporter.clear();
                continue;
            }
            let this = Arc::clone(&self);
            let ahead_s = (reader.now().0 / 1000).cast_signed() - now().cast_signed();
            let correct = move |inputs: &mut Inputs| {
                if inputs.clock_correction_s.abs_diff(ahead_s) >= MIN_CORRECTION_S {
                    inputs.clock_correction_s = ahead_s;
                }
            };
            let changed = tokio::task::spawn_blocking(move || this.change(correct)).await;
            let changed = changed.unwrap_or(Ok(false));
            if changed == Ok(true) {
                info!("certificates reloaded");
            }

            let this = Arc::clone(&self);
            let now = reader.now().0 / 1000;
            let mut found =
                tokio::task::spawn_blocking(move || this.examine(now)).await.unwrap_or_default();
            if let Err(error) = &changed {
                found.push(findings::of_unusable_files(error));
            }
            reporter.set(found);

            if let Some(error) = failed.note(changed.err()) {
                warn!(error, "certificates not reloaded; the old ones stay in use");
            }
            if reported.elapsed() >= REPORT_PERIOD {
                reported = Instant::now();
                ends::report(&self.applied().ends, reader.now().0 / 1000);
            }
        }
    }
}

/// The error of the last attempt to read the files, and how many attempts in a row had it.
#[derive(Default)]
struct Failures {
    last: Option<String>,
    count: u64,
}

impl Failures {
    /// Notes the result of an attempt, and returns its error if this is the second time in a row.
    fn note(&mut self, error: Option<String>) -> Option<&str> {
        self.count = if error == self.last { self.count + 1 } else { 1 };
        self.last = error;
        if self.count == 2 { self.last.as_deref() } else { None }
    }
}

/// `auto_encrypt` and the dialects need a restart.
fn reconfigure(old: &mut TlsConfig, new: &TlsConfig) {
    *old = TlsConfig { auto: old.auto.clone(), dialects: old.dialects.clone(), ..new.clone() };
}
