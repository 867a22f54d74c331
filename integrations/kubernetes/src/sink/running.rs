//! Passes the exports of each view to the writer, which runs while this node has the lease.

use super::Neighbours;
use super::exports::{Exports, Rules, Selection};
use super::objects::Pattern;
use super::settings::Config;
use super::writer::{Progress, Writer};
use crate::connection::Connection;
use catalog::{InstanceKey, View, Watch};
use gocompat::settings::Settings;
use model::{Owner, Tenant};
use rutter_core::{Applied, BoxFuture, Diagnostic, Job, Page, Reader, RunsOn, Sink, SinkAccess};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How long a view waits for its writes before the next is taken.
const WRITE_WAIT: Duration = Duration::from_millis(500);

/// The most complaints that are reported.
const MAX_COMPLAINTS: usize = 100;

struct Running {
    config: Arc<Config>,
    datacenter: String,
    reader: Option<Arc<dyn Reader>>,
    surroundings: watch::Receiver<super::Surroundings>,
    /// The sources that read the same cluster; `None` while their files must be read again.
    skipped: Option<Vec<Owner>>,
    selection: Selection,
    wanted: watch::Sender<Option<Exports>>,
    progress: watch::Receiver<Progress>,
    /// The result of the last view, without what the selection adds.
    reported: Applied,
    runs_on: watch::Receiver<RunsOn>,
    writer: Arc<Writer>,
}

/// Makes the sink. With the lease it lists objects at once, and writes after the first view.
pub fn open(name: &str, settings: &Settings, tools: &sinks::Tools) -> Box<dyn Sink> {
    let config = Arc::new(Config::read(settings).0);
    let surroundings = tools.shared.get::<Neighbours>().cloned().unwrap_or_default().0.subscribe();
    let datacenter = tools.datacenters.as_ref().map_or("", |it| it.own()).to_owned();
    let pattern =
        Pattern::new(name, &datacenter, config.kind, surroundings.borrow().domain.clone());
    let runs_on = tools.runs_on.clone().unwrap_or_else(|| watch::channel(RunsOn::ThisNode).1);
    let ((wanted, to_write), (written, progress)) =
        (watch::channel(None), watch::channel(Progress::default()));
    let writer =
        Writer { config: Arc::clone(&config), pattern, wanted: to_write, progress: written };
    Box::new(Running {
        writer: Arc::new(writer),
        reader: tools.datacenters.as_ref().map(|it| Arc::clone(&it.here().reader)),
        config,
        datacenter,
        surroundings,
        skipped: None,
        selection: Selection::default(),
        wanted,
        progress,
        reported: Applied::default(),
        runs_on,
    })
}

impl Running {
    /// The sources with the sink's URL, and those that its block names. `None` if its own files cannot be read.
    fn own_sources(&mut self) -> Option<Vec<Owner>> {
        let url = |connection: &Connection| connection.config().ok().map(|it| it.cluster_url);
        let (own, surroundings) =
            (url(&self.config.connection)?, self.surroundings.borrow_and_update());
        let same = surroundings
            .sources
            .iter()
            .filter(|(_, it)| url(it).as_ref() == Some(&own))
            .map(|(name, _)| name);
        Some(
            same.chain(&self.config.skipped_sources)
                .map(|name| Owner::source(crate::source::FACTORY.kind, name))
                .collect(),
        )
    }

    /// A node on standby has nothing to apply. The holder's progress reaches operators through the lease.
    fn outcome(runs_on: &RunsOn, progress: &Progress, wanted: &Exports) -> Applied {
        let is_standby = matches!(runs_on, RunsOn::Other(_));
        let is_written =
            !progress.has_failed && progress.tried.as_ref().is_some_and(|it| it.ptr_eq(wanted));

        Applied { is_complete: is_standby || is_written, complaints: progress.complaints.clone() }
    }
}

impl Sink for Running {
    fn watches(&self) -> Vec<Watch> {
        [Watch::Services, Watch::Checks, Watch::Nodes].map(|watch| watch(Tenant::DEFAULT)).into()
    }

    fn apply<'a>(&'a mut self, view: &'a Arc<View>) -> BoxFuture<'a, Applied> {
        Box::pin(async {
            if self.skipped.is_none() {
                (self.skipped, self.selection) = (self.own_sources(), Selection::default());
            }
            let runs_on = self.runs_on.borrow_and_update().clone();
            let is_complete = self.reader.as_ref().is_none_or(|it| it.is_complete());
            if let Some(skipped) = self.skipped.as_deref().filter(|_| is_complete) {
                self.selection.update(
                    view,
                    &Rules { config: &self.config, datacenter: &self.datacenter, skipped },
                );
                let exports = &self.selection.exports;
                self.wanted.send_if_modified(|old| {
                    !old.replace(exports.clone()).is_some_and(|old| old.ptr_eq(exports))
                });
                let is_tried = |it: &Progress| {
                    it.has_failed || Running::outcome(&runs_on, it, exports).is_complete
                };
                drop(tokio::time::timeout(WRITE_WAIT, self.progress.wait_for(is_tried)).await);
            }
            self.reported =
                Running::outcome(&runs_on, &self.progress.borrow(), &self.selection.exports);
            let complaints = self.reported.complaints.iter().chain(self.selection.complaints());
            Applied {
                complaints: complaints.take(MAX_COMPLAINTS).cloned().collect(),
                ..self.reported
            }
        })
    }

    fn rights_changed(&mut self) {
        self.selection = Selection::default();
    }

    fn changed(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let is_waiting = self.skipped.is_none() || self.wanted.borrow().is_none();
            let runs_on = self.runs_on.borrow().clone();
            let differs = |it: &Progress| {
                Running::outcome(&runs_on, it, &self.selection.exports) != self.reported
            };
            tokio::select! {
                true = async { self.progress.wait_for(differs).await.is_ok() } => {}
                Ok(()) = self.runs_on.changed() => {}
                Ok(()) = self.surroundings.changed() => self.skipped = None,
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

struct Access(watch::Receiver<RunsOn>);

impl SinkAccess for Access {
    fn connections(&self, _: InstanceKey) -> BoxFuture<'_, Result<Option<u64>, Diagnostic>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    fn page<'a>(&'a self, page: &'a str) -> BoxFuture<'a, Option<Result<Page, Diagnostic>>> {
        let text = match &*self.0.borrow() {
            RunsOn::ThisNode => "this node writes\n".to_owned(),
            RunsOn::Other(node) => format!("{node} writes\n"),
            RunsOn::Undecided => "no node writes yet\n".to_owned(),
        };
        Box::pin(std::future::ready((page == "writer").then_some(Ok(Page::Text(text)))))
    }
}
