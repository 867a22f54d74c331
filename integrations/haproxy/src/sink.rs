//! The sink: applies each view to the running HAProxy, and reloads it in the background when its structure changes.
//!
//! | part | module |
//! |---|---|
//! | view → configuration | `build`, with `datacenters` and `misleading` |
//! | one HAProxy: what to do next | `edge` |
//! | the last good templates | `templates` |
//! | when vacant routes are removed | `vacancies` |
//! | findings that the clock or the machine causes | `timed_findings` |
//! | the file follows changes made at run time | `file` |
//! | which routes of the catalog are in effect | `effect` |
//! | views that change nothing here | `relevance` |
//! | whether the instances of failed nodes can be reached | `failed_nodes` |
//! | connections to dead machines, and those that a route no longer allows | `closing` |
//! | why a reload is needed | `reason` |
//! | when something is tried again | `timers`, `reviews` |
//! | pages, connections and servers, for others | `access`, `status`, `explanation`, `statistics` |

mod access;
pub mod build;
mod closing;
pub mod datacenters;
mod edge;
mod effect;
mod explanation;
mod failed_nodes;
mod file;
mod misleading;
pub mod old_workers;
mod reason;
pub mod relevance;
mod reviews;
pub mod statistics;
mod status;
mod templates;
mod timed_findings;
mod timers;
mod vacancies;

use super::process::{Process, Setup, ports};
use super::settings::{self, Options, Surroundings};
use super::sites::{KeyStore, Sites};
use super::version::Version;
use access::Access;
use catalog::{View, Watch};
use edge::Edge;
use gocompat::settings::Settings;
use model::{Index, Tenant};
use rutter_core::{Applied, BoxFuture, Finding, Sink, SinkAccess, SiteCertificates};
use sinks::outside::Outside;
use sinks::ports::PortWatch;
use sinks::{Metrics, Tools};
use std::collections::BTreeMap;
use std::net::{Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The time until HAProxy's directory is tried again.
const OPEN_AGAIN: Duration = Duration::from_secs(5);

/// `sink "haproxy"`.
pub struct HaproxySink {
    block: Block,
    site_certificates: Option<Arc<dyn SiteCertificates>>,
    access: Arc<Access>,
    edge: Option<Edge>,
}

/// The block of the configuration, and what the program provides.
#[derive(Clone)]
pub struct Block {
    name: String,
    settings: Settings,
    http: Option<SocketAddr>,
    metrics: Metrics,
    outside: Outside,
    ports: PortWatch,
    /// Whether this machine is in maintenance.
    maintenance: watch::Receiver<bool>,
}

/// Makes the sink of a block.
pub fn open(name: &str, settings: &Settings, tools: &Tools) -> Box<dyn Sink> {
    let block = Block {
        name: name.to_owned(),
        settings: settings.clone(),
        http: tools.http,
        metrics: tools.metrics.clone(),
        outside: Outside::new(tools, settings),
        ports: PortWatch::new(tools, settings),
        maintenance: tools.maintenance.clone().unwrap_or_else(|| watch::channel(false).1),
    };
    let router = settings::router_options(settings, &Surroundings::default());
    let key_store = KeyStore::new(settings, tools.node.clone());
    let access = Arc::new(Access::new(key_store, misleading::for_hosts(&router)));
    let site_certificates = tools.site_certificates.clone();

    Box::new(HaproxySink { block, site_certificates, access, edge: None })
}

impl Sink for HaproxySink {
    fn watches(&self) -> Vec<Watch> {
        let tenant = Tenant::DEFAULT;
        vec![Watch::Nodes(tenant), Watch::Services(tenant), Watch::Checks(tenant)]
    }

    /// Starts HAProxy with its last file, so that there is traffic before the sources have been read.
    fn begin(&mut self) -> BoxFuture<'_, Vec<Finding>> {
        Box::pin(async move {
            let started = match self.edge().await {
                Ok(edge) => edge.start_last().await,
                Err(diagnostic) => Err(diagnostic),
            };
            started.err().into_iter().collect()
        })
    }

    fn applied_index(&mut self) -> BoxFuture<'_, Option<Index>> {
        Box::pin(async move { self.edge().await.ok()?.applied_index().await })
    }

    fn apply<'a>(&'a mut self, view: &'a Arc<View>) -> BoxFuture<'a, Applied> {
        Box::pin(async move {
            match self.edge().await {
                Ok(edge) => edge.apply(view).await,
                Err(diagnostic) => Applied { is_complete: false, diagnostics: vec![diagnostic] },
            }
        })
    }

    fn permissions_changed(&mut self) {
        self.edge.iter_mut().for_each(Edge::permissions_changed);
    }

    fn changed(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            match &mut self.edge {
                Some(edge) => edge.changed().await,
                None => tokio::time::sleep(OPEN_AGAIN).await,
            }
        })
    }

    fn access(&self) -> Arc<dyn SinkAccess> {
        Arc::clone(&self.access) as Arc<dyn SinkAccess>
    }
}

impl HaproxySink {
    /// HAProxy with its directory, which is made at the first call that succeeds.
    async fn edge(&mut self) -> Result<&mut Edge, Finding> {
        if self.edge.is_none() {
            let process = self.block.open()?;
            let key_store = Arc::clone(&self.access.key_store);
            let sites = Sites::start(key_store, &process, self.site_certificates.clone()).await?;
            self.access.follow_sites(&sites);

            let access = Arc::clone(&self.access);
            self.edge = Some(Edge::new(self.block.clone(), process, sites, access));
        }
        Ok(self.edge.as_mut().expect("it was just made"))
    }
}

impl Block {
    fn open(&self) -> Result<Process, Finding> {
        let settings = &self.settings;
        let run_dir = settings.text(&settings::RUN_DIR);
        Process::open(Setup {
            config: PathBuf::from(settings.text(&settings::CONFIG)),
            // Nobody has chosen the default, which is also the file of Debian's package.
            replaces_others: settings.text(&settings::CONFIG) != settings::DEFAULT_CONFIG,
            program: settings.text(&settings::PROGRAM).to_owned(),
            start: settings.truth(&settings::START),
            run_dir: (!run_dir.is_empty()).then(|| PathBuf::from(run_dir)),
            reload_interval: settings.duration(&settings::RELOAD_INTERVAL),
        })
    }

    /// The options with these files of templates, and with the environment and the machine as they are now.
    fn options(&self, process: &Process, template_files: BTreeMap<String, String>) -> Options {
        let surroundings = Surroundings {
            http: self.http,
            environment: marathon_lb::environment(),
            template_files,
            socket: process.socket(),
            open_files: Some(process.open_files()),
            has_own_user: process.has_own_user(),
            haproxy: Version::of_program(&process.launch().program),
            has_ipv6: ports::is_free((Ipv6Addr::UNSPECIFIED, 0).into()),
            has_ipv6_loopback: ports::is_free((Ipv6Addr::LOCALHOST, 0).into()),
        };
        Options::new(&self.name, &self.settings, surroundings)
    }
}

#[cfg(test)]
mod tests;
