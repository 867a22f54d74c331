//! Selects the services to export from each view of the catalog, and passes them to the writer. The writer runs on one
//! node only: the node that holds the sink's lease.

use super::Neighbours;
use super::exports::{Exports, Rules, Selection};
use super::settings::Config;
use super::writer::{Desired, Progress, Writer};
use crate::connection::Connection;
use catalog::{InstanceKey, View, Watch};
use gocompat::settings::Settings;
use model::{Owner, Tenant};
use rutter_core::{
    Applied, BoxFuture, CatalogReader, Finding, Job, Page, RunsOn, Sink, SinkAccess, SystemIdentity,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tracing::debug;

/// How long `apply` waits for the writer before it returns, so that the next view can be processed.
const WRITE_WAIT: Duration = Duration::from_millis(500);

/// The most diagnostics that are reported.
const MAX_DIAGNOSTICS: usize = 100;

/// The half of the sink that runs on every node. It selects the exports, and reports the progress of the [`Writer`].
struct Running {
    config: Arc<Config>,
    reader: Option<Arc<dyn CatalogReader>>,
    /// The Kubernetes sources and the DNS domain in this node's configuration.
    surroundings: watch::Receiver<super::Surroundings>,
    /// The result of [`Running::configured_sources`]; `None` while their files must be read again.
    configured: Option<Vec<Owner>>,
    /// The identity of the Kubernetes cluster.
    system: watch::Receiver<Option<SystemIdentity>>,
    /// The sources whose instances the selection leaves out.
    skipped: Vec<Owner>,
    selection: Selection,
    desired: watch::Sender<Option<Desired>>,
    progress: watch::Receiver<Progress>,
    /// The result that was reported for the last view, without the diagnostics of the selection.
    reported: Applied,
    runs_on: watch::Receiver<RunsOn>,
    writer: Arc<Writer>,
}

/// Makes the sink. It writes once it has the lease and a complete view.
pub fn open(name: &str, settings: &Settings, tools: &sinks::Tools) -> Box<dyn Sink> {
    let (config, _errors) = Config::read(settings);
    let config = Arc::new(config);
    let surroundings = tools.shared.get::<Neighbours>().cloned().unwrap_or_default().0.subscribe();
    let datacenter = tools.datacenters.as_ref().map_or("", |it| it.own()).to_owned();
    let domain = surroundings.borrow().domain.clone();

    let desired = watch::Sender::default();
    let writer = Writer {
        config: Arc::clone(&config),
        name: name.to_owned(),
        datacenter,
        domain,
        system: watch::Sender::default(),
        desired: desired.subscribe(),
        progress: watch::Sender::default(),
    };

    Box::new(Running {
        config,
        reader: tools.datacenters.as_ref().map(|it| Arc::clone(&it.here().reader)),
        surroundings,
        configured: None,
        system: writer.system.subscribe(),
        skipped: Vec::new(),
        selection: Selection::default(),
        desired,
        progress: writer.progress.subscribe(),
        reported: Applied::default(),
        runs_on: tools.runs_on.clone().unwrap_or_else(|| watch::channel(RunsOn::ThisNode).1),
        writer: Arc::new(writer),
    })
}

impl Running {
    /// The sources on this node that use the same API server URL as the sink, and the sources in `skip_sources`.
    /// Returns `None` if the sink's own connection files cannot be read.
    fn configured_sources(&mut self) -> Option<Vec<Owner>> {
        let url = |connection: &Connection| connection.config().ok().map(|it| it.cluster_url);
        let own = url(&self.config.connection)?;

        let surroundings = self.surroundings.borrow_and_update();
        let same = surroundings
            .sources
            .iter()
            .filter(|(_, it)| url(it).as_ref() == Some(&own))
            .map(|(name, _)| name);

        let names = same.chain(&self.config.skipped_sources);
        Some(names.map(|name| Owner::source(crate::source::FACTORY.kind, name)).collect())
    }

    /// The sources that read the sink's own Kubernetes cluster, on any node. Their instances must not be exported back
    /// to where they came from. Returns `None` while they are unknown.
    fn own_sources(&mut self) -> Option<Vec<Owner>> {
        let identity = self.system.borrow_and_update().clone()?;

        if self.configured.is_none() {
            self.configured = self.configured_sources();
        }
        let mut sources = self.configured.clone()?;

        if let SystemIdentity::Known(system) = identity {
            // The full view is read here, because the view passed to `apply` lacks the leases if a token restricts it.
            let view = self.reader.as_ref()?.view();
            let same =
                view.leases(Tenant::DEFAULT).filter(|(_, lease)| lease.system() == Some(system));
            sources.extend(same.map(|(owner, _)| owner.clone()));
        }

        Some(sources)
    }

    /// The exports of a view; `None` while something that they depend on is unknown.
    fn select(&mut self, view: &View) -> Option<Desired> {
        let skipped = self.own_sources()?;
        let reader = self.reader.as_ref().filter(|reader| reader.is_complete())?;
        let cluster = reader.log_position().cluster?;

        if skipped != self.skipped {
            debug!(sink = self.writer.name, ?skipped, "Kubernetes sink leaves out sources");
            self.skipped = skipped;
            self.selection = Selection::default();
        }

        let rules = Rules {
            config: &self.config,
            datacenter: &self.writer.datacenter,
            skipped: &self.skipped,
        };
        self.selection.update(view, &rules);

        Some(Desired { exports: self.selection.exports.clone(), cluster })
    }

    /// Says whether `desired` is completely written, and what is in the way. A node on standby always counts as
    /// complete: the node that writes reports its progress through the lease.
    fn outcome(runs_on: &RunsOn, progress: &Progress, desired: &Exports) -> Applied {
        let is_standby = matches!(runs_on, RunsOn::Other(_));
        let is_written =
            !progress.has_failed && progress.tried.as_ref().is_some_and(|it| it.ptr_eq(desired));

        let diagnostics = runs_on.obstacle().into_iter().chain(&progress.diagnostics);
        Applied {
            is_complete: is_standby || is_written,
            diagnostics: diagnostics.cloned().collect(),
        }
    }
}

impl Sink for Running {
    fn watches(&self) -> Vec<Watch> {
        [Watch::Services, Watch::Checks, Watch::Nodes, Watch::Leases]
            .map(|watch| watch(Tenant::DEFAULT))
            .into()
    }

    fn apply<'a>(&'a mut self, view: &'a Arc<View>) -> BoxFuture<'a, Applied> {
        Box::pin(async {
            let runs_on = self.runs_on.borrow_and_update().clone();

            if let Some(desired) = self.select(view) {
                let exports = &self.selection.exports;
                let is_same =
                    |old: &Desired| old.cluster == desired.cluster && old.exports.ptr_eq(exports);
                if !self.desired.borrow().as_ref().is_some_and(is_same) {
                    self.desired.send_replace(Some(desired));
                }

                let is_tried = |it: &Progress| {
                    it.has_failed || Running::outcome(&runs_on, it, exports).is_complete
                };
                // If the writer needs longer, `changed` notices its result.
                drop(tokio::time::timeout(WRITE_WAIT, self.progress.wait_for(is_tried)).await);
            }

            self.reported =
                Running::outcome(&runs_on, &self.progress.borrow(), &self.selection.exports);
            let diagnostics = self.reported.diagnostics.iter().chain(self.selection.diagnostics());
            Applied {
                diagnostics: diagnostics.take(MAX_DIAGNOSTICS).cloned().collect(),
                ..self.reported
            }
        })
    }

    fn permissions_changed(&mut self) {
        self.selection = Selection::default();
    }

    fn changed(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            // No event says that the files have become readable or the catalog complete, so those are polled.
            let is_waiting = self.configured.is_none() || self.desired.borrow().is_none();
            let runs_on = self.runs_on.borrow().clone();
            let differs = |it: &Progress| {
                Running::outcome(&runs_on, it, &self.selection.exports) != self.reported
            };

            tokio::select! {
                true = async { self.progress.wait_for(differs).await.is_ok() } => {}
                Ok(()) = self.runs_on.changed() => {}
                Ok(()) = self.surroundings.changed() => self.configured = None,
                Ok(()) = self.system.changed() => {}
                () = tokio::time::sleep(Duration::from_secs(1)), if is_waiting => {}
                else => std::future::pending().await,
            }
        })
    }

    fn writer(&self) -> Option<Arc<dyn Job>> {
        Some(Arc::clone(&self.writer) as _)
    }

    fn access(&self) -> Arc<dyn SinkAccess> {
        Arc::new(Access(self.runs_on.clone()))
    }
}

/// Tells operators which node writes.
struct Access(watch::Receiver<RunsOn>);

impl SinkAccess for Access {
    fn connections(&self, _: InstanceKey) -> BoxFuture<'_, Result<Option<u64>, Finding>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    fn page<'a>(&'a self, page: &'a str) -> BoxFuture<'a, Option<Result<Page, Finding>>> {
        let text = match &*self.0.borrow() {
            RunsOn::ThisNode => "this node writes\n".to_owned(),
            RunsOn::Other(node) => format!("{node} writes\n"),
            RunsOn::Barred(why) => format!("{}: {}\n", why.cause, why.detail),
            RunsOn::Undecided => "no node writes yet\n".to_owned(),
        };
        Box::pin(std::future::ready((page == "writer").then_some(Ok(Page::Text(text)))))
    }
}
