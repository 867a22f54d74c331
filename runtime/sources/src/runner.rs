//! The job of a source: it reads the source, and makes the catalog match what was read.
//!
//! The lease decides when the job runs on this node (`rutter_core::Leases`). Each run begins from the source's rows in
//! the catalog. They stay there until its first set replaces them through the same owner, so clients notice nothing.

use crate::follow::{Progress, SetWriter};
use crate::place::ThisNode;
use crate::tokens::TokenLimit;
use algorithms::sync::lock;
use catalog::View;
use model::{Index, Owner, Tenant};
use rutter_core::{
    BoxFuture, CatalogAccess, Consistency, Earlier, Finding, Job, JobStatus, Prober, Published,
    Publisher, RunsOn, Set, Source, SystemIdentity, Trial, publishing,
};
use std::future::pending;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use supervisor::Task;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{debug, info};

/// How often a node looks for the rows of the source in the catalog.
const LOOK: Duration = Duration::from_secs(1);
/// How many times a node on standby does so: the source may have no instances.
const LOOKS: u32 = 30;

/// How long a freed lease waits for another node after a restart: as long as after the removal of its block.
const OFFERED_AGAIN: Duration = Duration::from_secs(15);

/// The channels and the access to the catalog that a source has in this process.
#[derive(Clone)]
pub struct Runner {
    access: CatalogAccess,
    prober: Arc<dyn Prober>,
    this: Arc<ThisNode>,
    owner: Owner,
    publisher: Publisher,
    published: watch::Receiver<Published>,
    progress: watch::Sender<Progress>,
    limit: TokenLimit,
}

/// A configured source.
struct SourceJob {
    runner: Runner,
    open: Box<dyn Fn() -> Box<dyn Source> + Send + Sync>,
    summary: Mutex<Summary>,
}

/// What the status says about a set. It is kept, because the status is requested every second and a set can be large.
#[derive(Default)]
struct Summary {
    of: Weak<Set>,
    listed: usize,
    diagnostics: Vec<Finding>,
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

        Runner {
            access,
            prober,
            this,
            owner,
            publisher,
            published,
            progress,
            limit: TokenLimit::default(),
        }
    }

    /// The same source, limited to the services that its token may write.
    pub fn limited_by(self, limit: TokenLimit) -> Runner {
        Runner { limit, ..self }
    }

    /// What the source has published.
    pub fn published(&self) -> watch::Receiver<Published> {
        self.published.clone()
    }

    /// How far the catalog matches it.
    pub fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    /// The job that reads the source. `open` makes a new reader for each run and each trial.
    pub fn job(self, open: impl Fn() -> Box<dyn Source> + Send + Sync + 'static) -> Arc<dyn Job> {
        Arc::new(SourceJob { runner: self, open: Box::new(open), summary: Mutex::default() })
    }

    /// Removes the instances of a source that is no longer configured, unless another node runs it.
    pub async fn withdraw(self) {
        if self.owner.is_source_of_cluster() && self.access.leases.hand_over(&self.owner).await {
            info!(source = %self.owner, "source is not configured here any more, another server runs it");
            return;
        }

        self.remove_rows().await;
    }

    /// Completes a withdrawal that a restart has interrupted after the lease was freed in this `term`.
    ///
    /// A freed lease does not say who has freed it, so any server does this, unless a node takes the lease meanwhile.
    pub async fn resume_withdrawal(self, term: Index) {
        sleep(OFFERED_AGAIN).await;

        let current_term = loop {
            match self.access.reader.current(Consistency::Default).await {
                Ok(view) => break view.lease(Tenant::DEFAULT, &self.owner).map(|lease| lease.term),
                Err(_) => sleep(LOOK).await,
            }
        };
        if current_term != Some(term) {
            debug!(source = %self.owner, "lease has changed, so its withdrawal is left to others");
            return;
        }

        self.remove_rows().await;
    }

    async fn remove_rows(self) {
        info!(source = %self.owner, "source is not configured any more, its instances are withdrawn");
        let mut set = Set::default();
        set.is_withdrawal = true;
        self.publisher.publish(set);
        self.follower().run().await;
    }

    /// The source's rows in the catalog.
    async fn earlier(&self) -> Earlier {
        let reader = &*self.access.reader;
        let read = |view: &View| {
            let rows = view.rows_of(Tenant::DEFAULT, &self.owner)?;
            let mut earlier = Earlier {
                instances: rows.instances.into_iter().cloned().collect(),
                checks: rows.checks.into_iter().cloned().collect(),
                apps: Vec::new(),
            };

            if self.owner.is_source_of_cluster() {
                earlier.apps = view.apps_of(Tenant::DEFAULT, &self.owner)?.cloned().collect();
            }

            Ok(earlier)
        };

        loop {
            match rutter_core::evaluate(reader, reader.view(), LOOK, read).await {
                Ok(earlier) => return earlier,
                // Without its rows, such a source would overwrite what the last reader knew.
                Err(_) if self.owner.is_source_of_cluster() => sleep(LOOK).await,
                // The source of a node starts without a server too. The loss guard decides about what has ended meanwhile.
                Err(_) => return Earlier::default(),
            }
        }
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
        .limited_by(self.limit.clone())
    }

    /// Waits until the catalog has the instances of the source, as far as they can be known.
    pub async fn first_read(
        access: CatalogAccess,
        owner: Owner,
        mut progress: watch::Receiver<Progress>,
        mut runs_on: watch::Receiver<RunsOn>,
    ) {
        let is_elsewhere = |on: &RunsOn| matches!(on, RunsOn::Other(_) | RunsOn::Barred(_));
        let read_elsewhere = async {
            if runs_on.wait_for(is_elsewhere).await.is_err() {
                return pending().await;
            }

            for _ in 0..LOOKS {
                let owned = access.reader.view().owned(Tenant::DEFAULT, &owner);
                if owned.is_ok_and(|owned| owned.instances > 0) {
                    return;
                }
                sleep(LOOK).await;
            }
        };

        tokio::select! {
            _ = progress.wait_for(|progress| progress.has_tried) => {}
            () = read_elsewhere => {}
        }
    }
}

impl Job for SourceJob {
    fn work(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let runner = &self.runner;
            info!(source = %runner.owner, "source started");

            runner.publisher.reset(runner.earlier().await);
            let _run = Run(runner);

            let mut tasks = JoinSet::new();
            tasks.spawn(read((self.open)(), runner.publisher.until_reset()));
            tasks.spawn(
                Task::reported("source-writer").may_finish().supervise(runner.follower().run()),
            );

            pending().await
        })
    }

    fn try_out(&self) -> BoxFuture<'_, Trial> {
        Box::pin(async move {
            let (publisher, mut published) = publishing();
            publisher.begin_trial();

            let mut task = JoinSet::new();
            task.spawn(read((self.open)(), publisher));

            let has_result = |now: &Published| now.read_at.is_some() || now.failure.is_some();
            match published.wait_for(has_result).await.as_deref() {
                Ok(Published { failure: None, .. }) => Trial::Succeeded,
                Ok(Published { read_at: Some(_), .. }) => Trial::PartlyFailed,
                _ => Trial::Failed,
            }
        })
    }

    fn identify(&self) -> BoxFuture<'_, SystemIdentity> {
        (self.open)().identify()
    }

    fn status(&self) -> JobStatus {
        let published = self.runner.published.borrow().clone();
        let progress = self.runner.progress.borrow().clone();

        let mut summary = lock(&self.summary);
        let set = published.set.as_ref().map(Arc::downgrade).unwrap_or_default();
        if !summary.of.ptr_eq(&set) {
            let listed = published.set.as_deref().map_or(0, Set::listed);
            let diagnostics = published.set.as_deref().map(Set::diagnostics).unwrap_or_default();
            *summary = Summary { of: set, listed, diagnostics };
        }

        // A part that fails ages by the source's own rule, as long as another part is read.
        let newest_read = published.newest_read();
        let is_recent = newest_read.is_some() && !published.is_overdue(newest_read);

        let failure = published.failure_or_delay();
        let diagnostics = failure.iter().chain(&progress.diagnostics).chain(&summary.diagnostics);
        JobStatus {
            is_failing: failure.is_some(),
            since_success: published.read_at.map(|at| at.elapsed()),
            confirms_rows: is_recent && progress.is_written,
            listed: summary.listed,
            held: progress.held,
            diagnostics: JobStatus::excerpt(diagnostics),
            ..JobStatus::default()
        }
    }
}

/// One run of a source. When it ends, what it has published is forgotten, because that is old by the next run.
struct Run<'r>(&'r Runner);

impl Drop for Run<'_> {
    fn drop(&mut self) {
        let runner = self.0;
        runner.publisher.reset(Earlier::default());
        runner.progress.send_replace(Progress::default());

        // The checks of a node's own source go on, because only a new block or the end of the process ends its run.
        if runner.owner.is_source_of_cluster() {
            info!(source = %runner.owner, "source stopped");
            runner.prober.run(&runner.owner, Vec::new());
        }
    }
}

/// Reads a source. If that ever ends, its last set stays, and operators are informed.
async fn read(source: Box<dyn Source>, publisher: Publisher) {
    let mut task = JoinSet::new();
    task.spawn(Task::reported("source").may_finish().supervise(source.run(publisher.clone())));
    task.join_next().await;

    let detail = "restart the agent".to_owned();
    publisher.fail(Finding::failure("source has ended", detail));
}

#[cfg(test)]
mod tests;
