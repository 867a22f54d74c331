//! Runs a source, with the loop that follows it, while it belongs on this server.
//!
//! A source of the whole cluster runs on one server, and the others are on standby (`rutter_core::Leases`). A server
//! that takes over begins as after a restart: the rows stay in the catalog until its first set, which
//! replaces them through the same owner. So clients notice nothing, and the loss guard has no losses yet.

use crate::follow::{Progress, SetWriter};
use crate::place::ThisNode;
use catalog::View;
use model::{Instance, Owner, Row, Tenant};
use rutter_core::{
    CatalogAccess, Diagnostic, Prober, Published, Publisher, RunsOn, Set, Source, publishing,
};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::info;

/// How often a server on standby looks for the instances of the source in the catalog.
const LOOK: Duration = Duration::from_secs(1);
/// How long it does so: the source may have no instances.
const LOOKS: u32 = 30;

/// A source of this process, with what it needs to run.
#[derive(Clone)]
pub struct Runner {
    access: CatalogAccess,
    prober: Arc<dyn Prober>,
    this: Arc<ThisNode>,
    owner: Owner,
    publisher: Publisher,
    published: watch::Receiver<Published>,
    progress: watch::Sender<Progress>,
}

impl Runner {
    /// A source with this owner, which does not run yet.
    pub fn new(
        access: CatalogAccess,
        prober: Arc<dyn Prober>,
        this: Arc<ThisNode>,
        owner: Owner,
    ) -> Runner {
        let (publisher, published) = publishing();
        let (progress, _) = watch::channel(Progress::default());
        Runner { access, prober, this, owner, publisher, published, progress }
    }

    /// What the source has published.
    pub fn published(&self) -> watch::Receiver<Published> {
        self.published.clone()
    }

    /// How far the catalog matches it.
    pub fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    /// Runs the source whenever it belongs on this server; never returns.
    pub async fn run(
        self,
        open: impl Fn() -> Box<dyn Source> + Send,
        mut runs_on: watch::Receiver<RunsOn>,
    ) {
        loop {
            let is_here = |on: &RunsOn| *on == RunsOn::ThisServer;
            if runs_on.wait_for(is_here).await.is_err() {
                return pending().await;
            }
            info!(source = %self.owner, "source started");
            self.publisher.reset(self.earlier().await);
            let mut tasks = JoinSet::new();
            tasks.spawn(read(open(), self.publisher.clone()));
            tasks.spawn(self.follower().run());
            if runs_on.wait_for(|on| !is_here(on)).await.is_err() {
                // Where the source runs never changes, so its tasks go on.
                return pending().await;
            }
            tasks.shutdown().await;
            info!(source = %self.owner, "source stopped, it runs on another server");
            // Its next set may be old by the time that this server runs the source again.
            self.publisher.reset(Vec::new());
            self.progress.send_replace(Progress::default());
            self.prober.run(&self.owner, Vec::new());
        }
    }

    /// Removes the instances of a source that is no longer configured, unless another server runs it.
    pub async fn withdraw(self) {
        let is_shared = self.owner.as_source().is_some_and(|source| source.node.is_none());
        if is_shared && self.access.leases.hand_over(&self.owner).await {
            info!(source = %self.owner, "source is not configured here any more, another server runs it");
            return;
        }
        info!(source = %self.owner, "source is not configured any more, its instances are withdrawn");
        let mut set = Set::default();
        set.is_withdrawal = true;
        self.publisher.publish(set);
        self.follower().run().await;
    }

    /// The source's instances in the catalog. Without them, the loss guard decides about those that have ended meanwhile.
    async fn earlier(&self) -> Vec<Arc<Row<Instance>>> {
        let reader = &*self.access.reader;
        let rows = |view: &View| {
            Ok(view.rows_of(Tenant::DEFAULT, &self.owner)?.instances.into_iter().cloned().collect())
        };
        rutter_core::evaluate(reader, reader.view(), LOOK, rows).await.unwrap_or_default()
    }

    fn follower(&self) -> SetWriter {
        SetWriter::new(
            self.access.clone(),
            Arc::clone(&self.prober),
            Arc::clone(&self.this),
            self.owner.clone(),
            self.published.clone(),
            self.progress.clone(),
        )
    }

    /// Waits until the catalog has the instances of the source, as far as they can be known.
    pub async fn first_read(
        access: CatalogAccess,
        owner: Owner,
        mut progress: watch::Receiver<Progress>,
        mut runs_on: watch::Receiver<RunsOn>,
    ) {
        let is_elsewhere = |on: &RunsOn| matches!(on, RunsOn::Other(_));
        let read_elsewhere = async {
            if runs_on.wait_for(is_elsewhere).await.is_err() {
                return pending().await;
            }
            for _ in 0..LOOKS {
                let view = access.reader.view();
                if view.owned(Tenant::DEFAULT, &owner).is_ok_and(|owned| owned.instances > 0) {
                    return;
                }
                tokio::time::sleep(LOOK).await;
            }
        };
        tokio::select! {
            _ = progress.changed() => {}
            () = read_elsewhere => {}
        }
    }
}

/// Reads a source. If that ever ends, its last set stays, and operators are informed.
async fn read(source: Box<dyn Source>, publisher: Publisher) {
    let mut task = JoinSet::new();
    task.spawn(source.run(publisher.clone()));
    task.join_next().await;
    let detail = "restart the agent".to_owned();
    publisher.fail(Diagnostic { cause: "source has ended", detail });
}

#[cfg(test)]
mod tests;
