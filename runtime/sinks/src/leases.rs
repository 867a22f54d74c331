//! Decides which node updates a thing that several have a sink for, by the leases that sources have too.

use crate::factory::{Configured, Tools};
use crate::permissions::TOKEN;
use crate::running::Progress;
use catalog::Token;
use model::{Owner, Tenant};
use rutter_core::{
    Application, BoxFuture, Candidacy, CatalogReader, Credential, Job, JobStatus, Leases, NoLeases,
    Position, RunsOn, SystemIdentity, Trial, sink_of, sink_owner,
};
use std::sync::Arc;
use tokio::sync::watch;

/// The writer of a sink, with what the loop around the sink knows about its progress.
pub(crate) struct SinkJob {
    pub writer: Arc<dyn Job>,
    pub reader: Arc<dyn CatalogReader>,
    pub position: Arc<Position>,
    pub progress: watch::Receiver<Progress>,
}

impl Job for SinkJob {
    fn work(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Arc::clone(&self.writer).work()
    }

    fn try_out(&self) -> BoxFuture<'_, Trial> {
        self.writer.try_out()
    }

    fn identify(&self) -> BoxFuture<'_, SystemIdentity> {
        self.writer.identify()
    }

    fn status(&self) -> JobStatus {
        let status = self.writer.status();

        // On standby, the position has followed the catalog without any write. It counts once this node has written.
        let newest = self.reader.view().index();
        let applied = status.since_success.and_then(|_| self.position.index(newest));

        JobStatus {
            applied,
            behind: self.position.behind(),
            diagnostics: JobStatus::excerpt(&self.progress.borrow().diagnostics),
            ..status
        }
    }
}

fn owner(sink: &Configured) -> Owner {
    sink_owner(sink.factory.kind, &sink.name)
}

/// Competes for the lease of a sink that has one writer.
pub(crate) fn compete(
    sink: &Configured,
    tools: &Tools,
    job: SinkJob,
    runs_on: watch::Sender<RunsOn>,
) -> Candidacy {
    let application =
        Application { owner: owner(sink), stale_after: None, job: Arc::new(job), runs_on };
    let Some(datacenters) = &tools.datacenters else { return NoLeases.compete(application) };

    let credential = Credential::configured(&Token::new(sink.settings.text(&TOKEN)));
    datacenters.here().acting_as(credential).leases.compete(application)
}

/// Frees the leases that this node has for other sinks than these, perhaps from before its start.
pub(crate) fn free_others(desired: &[Configured], tools: &Tools) {
    let Some(access) = tools.datacenters.as_ref().map(|it| it.here()) else { return };

    for (held, lease) in access.reader.view().leases(Tenant::DEFAULT) {
        let is_desired = desired.iter().any(|sink| owner(sink) == *held);

        if sink_of(held).is_some() && lease.names(&tools.node) && !is_desired {
            tokio::spawn(access.leases.hand_over(held));
        }
    }
}
