//! The loop that all sources use: it makes the catalog match what a source publishes.
//!
//! A `full` pass compares the whole set with the catalog. It runs after reads of the source, and every 30 seconds to
//! revert changes by others. Between those, only the items that changed are compared (`changes`). A large set gets a
//! `review` in place of most full passes, and one with recipes is written in `steps`.
//!
//! After the instances, each pass writes the source's `apps` and clears its `task_ends`. When a task goes to another
//! node, `moves` keeps its rows of Marathon and Mesos together.

mod apps;
mod changes;
mod checks;
mod diagnostics;
mod full;
mod handover;
mod ids;
mod moves;
mod review;
mod steps;
mod task_ends;

use crate::desired::desired_rows;
use crate::place::{Places, ThisNode};
use crate::tokens;
use algorithms::Backoff;
use catalog::{Command, IfCached, InstanceKey, NodeKey, TableIndexes, View};
use diagnostics::{diagnostics, unwritten};
use handover::Handover;
use model::{Author, Check, Instance, InstanceId, NodeName, Origin, Owner, Row, Tenant};
use reconcile::Desired;
use reconcile::guard::Guard;
use rutter_core::{
    CatalogAccess, Consistency, Coverage, Finding, Item, JoinedService, LoggedDiagnostics, Prober,
    Published, ReadError, Reconciler, Set, Subscription, WriteError, evaluate,
};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{info, warn};

/// The time between two passes if the source reads nothing.
const FULL_PASS: Duration = Duration::from_secs(30);
/// The first wait after a failed pass; it doubles up to [`FULL_PASS`].
const FIRST_RETRY: Duration = Duration::from_millis(200);
/// How long a pass waits for rows that this node does not hold.
const HOLD_LIMIT: Duration = Duration::from_secs(5);

/// How far the catalog matches what a source published.
#[derive(Debug, Clone, Default)]
pub struct Progress {
    /// Whether a full pass has ended since the source started.
    pub has_tried: bool,
    /// Whether the last full pass could write the catalog.
    pub is_written: bool,
    /// How many of its instances are kept by the loss guard.
    pub held: usize,
    /// Whether other owners have rows that the source lists or waits for. They may be about to remove them.
    pub is_contested: bool,
    /// What could not be written, and why.
    pub diagnostics: Vec<Finding>,
}

/// Makes the catalog match the sets of one source.
pub struct SetWriter {
    access: CatalogAccess,
    prober: Arc<dyn Prober>,
    this: Arc<ThisNode>,
    owner: Owner,
    published: watch::Receiver<Published>,
    progress: watch::Sender<Progress>,
    /// The instances that the source has listed since the start, by folded node and id, unless they were removed.
    listed: ids::Keys,
    /// The set and the catalog of the last pass, if it found no difference.
    matched: Option<Matched>,
    /// The set that the catalog has, unless the last pass failed.
    applied: Option<Arc<Set>>,
    /// The ids of that set.
    ids: ids::Counts,
    /// The nodes of hosts at the last full pass; `None` if no instance had a host.
    places: Option<Places>,
    /// The same for a later view, so that it is not computed again for each change.
    latest_places: Option<Places>,
    /// Reports changes of nodes, once the source has listed a task.
    nodes: Option<Subscription>,
    /// Until then, a change of nodes causes no full pass, so that many joining agents cannot keep the writer busy.
    earliest_move: Instant,
    /// The instances that stay in the catalog although the source does not list them, or lists them on another node.
    kept: BTreeSet<InstanceId>,
    last_comparison: Comparison,
    /// Whether the last full pass needed nothing that a pass of changes lacks, and left nothing undone; true before the first.
    is_simple: bool,
    review: Option<review::Review>,
    /// `None` if a review must compare all items.
    baseline: Option<review::Baseline>,
    /// When the next full pass is due, even if the source reads nothing.
    due: Instant,
    /// The wait after a full pass that fails or finds rows of other owners in its way.
    retry: Backoff,
    /// The definitions of the checks that the prober was given last.
    probed: Option<Vec<Check>>,
    /// Why the prober does not run some of those checks.
    not_run: Vec<Finding>,
    /// Keeps instances in the catalog if many disappear at once.
    guard: Guard,
    limit: tokens::TokenLimit,
    began: Instant,
}

/// A set that the catalog matched, and the indexes of the catalog's tables at that time.
struct Matched {
    set: Arc<Set>,
    tables: TableIndexes,
}

/// The last full pass or review, which decides when a read of the source causes the next one.
struct Comparison {
    /// How many times the source had been read by then.
    reads: u64,
    /// Until then, further reads cause no comparison, so that a source that polls often cannot keep the writer busy.
    rest_until: Instant,
}

/// What a pass leaves for the loop to do.
enum AfterPass {
    /// The diagnostics are as before. Collecting them from the whole set would only cost time.
    Wait,
    /// The diagnostics may have changed.
    LogDiagnostics,
    /// The source has withdrawn, and its instances are removed.
    Stop,
}

/// Why a pass failed. It is repeated.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("the catalog cannot be read: {0}")]
    Read(#[from] ReadError),
    #[error("the catalog cannot be written: {0}")]
    Write(#[from] WriteError),
    #[error("the source runs on {0} now")]
    RunsOn(NodeName),
    #[error("there are no random numbers for new ids: {0}")]
    Random(getrandom::Error),
}

impl SetWriter {
    /// A follower for the sets that are `published` for this owner. It does nothing until [`SetWriter::run`].
    pub fn new(
        access: CatalogAccess,
        prober: Arc<dyn Prober>,
        this: Arc<ThisNode>,
        owner: Owner,
        published: watch::Receiver<Published>,
        progress: watch::Sender<Progress>,
    ) -> SetWriter {
        SetWriter {
            guard: Guard::new(Tenant::DEFAULT, owner.clone()),
            limit: tokens::TokenLimit::default(),
            access,
            prober,
            this,
            owner,
            published,
            progress,
            listed: ids::Keys::default(),
            matched: None,
            applied: None,
            ids: ids::Counts::default(),
            places: None,
            latest_places: None,
            nodes: None,
            earliest_move: Instant::now(),
            kept: BTreeSet::new(),
            last_comparison: Comparison { reads: 0, rest_until: Instant::now() },
            is_simple: true,
            review: None,
            baseline: None,
            due: Instant::now(),
            retry: Backoff::new(FIRST_RETRY, FULL_PASS),
            probed: None,
            not_run: Vec::new(),
            began: Instant::now(),
        }
    }

    /// The same follower, limited to the services that the source's token may write.
    pub fn limited_by(self, limit: tokens::TokenLimit) -> SetWriter {
        SetWriter { limit, ..self }
    }

    /// Follows the source. Returns only if the source withdraws, once its instances are removed.
    pub async fn run(mut self) {
        let mut logged = LoggedDiagnostics::default();
        let mut handover = Handover::default();
        let mut checked = self.prober.changed();
        let mut permissions = Box::pin(self.this.tokens.changed());
        let mut restores = rutter_core::Restores::of(&self.access.reader);

        loop {
            let published = self.published.borrow_and_update().clone();

            match self.apply_published(&published, &mut handover).await {
                AfterPass::Wait => {}
                AfterPass::LogDiagnostics => self.log(&published, &mut logged),
                AfterPass::Stop => return,
            }

            self.plan_moves();

            // Forgetting the applied set makes the next pass a full one.
            let due = self.next_wake_up(&handover);
            tokio::select! {
                // A source that ended has published its last set, which stays.
                Ok(()) = self.published.changed() => {}
                () = &mut checked => {
                    // A new result of a probe is in neither the set nor the catalog, so an earlier match proves nothing.
                    checked = self.prober.changed();
                    self.matched = None;
                    self.applied = None;
                }
                () = &mut permissions => {
                    // What the servers have denied may be granted now.
                    permissions = Box::pin(self.this.tokens.changed());
                    self.applied = None;
                }
                () = restores.next() => self.applied = None,
                () = moves::next_change(self.nodes.as_ref()) => {}
                () = tokio::time::sleep_until(due), if published.set.is_some() => {}
            }
        }
    }

    /// Writes the published set to the catalog: with a quick pass if that is enough, otherwise with a full one.
    async fn apply_published(
        &mut self,
        published: &Published,
        handover: &mut Handover,
    ) -> AfterPass {
        // A source that has no set yet may still have a failure to report.
        let Some(set) = &published.set else { return AfterPass::LogDiagnostics };
        let set = handover.filter(set, published.reads, Instant::now());

        if let Some(earlier) = self.applied.take()
            && self.quick_pass(&earlier, &set, published.reads).await
        {
            let must_log = published.failure.is_some() || diagnostics::differ(&earlier, &set);
            self.applied = Some(set);
            return if must_log { AfterPass::LogDiagnostics } else { AfterPass::Wait };
        }

        match self.full_pass(set, published.reads).await {
            ControlFlow::Continue(()) => AfterPass::LogDiagnostics,
            ControlFlow::Break(()) => AfterPass::Stop,
        }
    }

    /// The earliest of the next full pass, the next step of a review, and the end of a handover's delay.
    fn next_wake_up(&self, handover: &Handover) -> Instant {
        let review_step = self.review.as_ref().map(|review| review.due);
        [handover.due(), review_step].into_iter().flatten().fold(self.due, Instant::min)
    }

    /// Writes the changes since the `earlier` set, and reviews the others if that is due. Returns false if a full pass must follow.
    async fn quick_pass(&mut self, earlier: &Set, set: &Arc<Set>, reads: u64) -> bool {
        let now = Instant::now();
        let view = self.access.reader.view();
        if self.is_comparison_due(reads, now) {
            if !self.can_review(&view) {
                return false;
            }
            self.begin_review(&view, set, reads);
        }

        // The view would keep the rows alive that the pass replaces.
        drop(view);

        // An error is not lost: the full pass that follows tries again, and reports its own failure.
        if !self.pass_changes(earlier, set).await.unwrap_or(false) {
            return false;
        }

        // Only a full pass reports what the catalog has refused.
        let refused = self.pass_other_tables(Some(earlier), set).await;
        if !refused.is_ok_and(|refused| refused.is_empty()) {
            return false;
        }

        self.continue_review(set)
    }

    /// Whether the whole set must be compared with the catalog, by a full pass or a review.
    fn is_comparison_due(&self, reads: u64, now: Instant) -> bool {
        let has_new_read = reads != self.last_comparison.reads;
        let has_rested = self.last_comparison.rest_until <= now;
        self.due <= now || (has_new_read && has_rested)
    }

    /// Writes what the source has besides nodes, instances and checks. Returns what the catalog has refused.
    async fn pass_other_tables(
        &self,
        earlier: Option<&Set>,
        set: &Set,
    ) -> Result<Vec<Finding>, Failure> {
        let reader = &*self.access.reader;
        let view = reader.view();

        // Only a lease with a tenure shows that all servers know these tables.
        if !view.has_tenure(Tenant::DEFAULT, &self.owner) {
            return Ok(Vec::new());
        }

        let reconciler = self.reconciler(&view)?;
        let compare = |view: &View| {
            let mut commands = apps::changes(view, &self.owner, earlier, set)?;
            commands.extend(self.obsolete_task_ends(view, set)?);
            Ok(commands)
        };
        let commands = evaluate(reader, view, HOLD_LIMIT, compare).await?;

        let reconciled = reconciler.propose(&*self.access.writer, commands, true, |_| {}).await?;
        Ok(diagnostics(&[], &reconciled, self.grantee()))
    }

    /// This machine's name, if the source writes with the machine's grants.
    fn grantee(&self) -> Option<&str> {
        let uses_grants = !self.limit.has_token() && self.this.tokens.writes_with_grants();

        uses_grants.then(|| self.this.name.as_str())
    }

    /// Whether the catalog has matched this set, and neither has changed since.
    fn is_matched(&self, view: &View, set: &Arc<Set>) -> bool {
        self.matched.as_ref().is_some_and(|it| it.tables == view.tables() && it.set == *set)
    }

    /// Writes the commands with which the set's provisioner prepares these services, and replaces the view by one that has
    /// these changes. Returns the changes that the catalog refuses.
    async fn prepare(
        &self,
        view: &mut Arc<View>,
        set: &Set,
        services: &[JoinedService<'_>],
        coverage: Coverage,
    ) -> Result<Vec<Finding>, Failure> {
        let Some(provisioner) = &set.provisioner else { return Ok(Vec::new()) };

        let mut random = [0; 32];
        getrandom::fill(&mut random).map_err(Failure::Random)?;

        let reader = &*self.access.reader;
        let changes =
            |view: &View| provisioner.prepare(view, &self.owner, services, coverage, random);
        let commands = evaluate(reader, Arc::clone(view), HOLD_LIMIT, changes).await?;
        if commands.is_empty() {
            return Ok(Vec::new());
        }

        let reconciler = self.reconciler(view)?;
        let writer = &*self.access.writer;
        let reconciled = reconciler.propose(writer, commands, true, |_| {}).await?;
        *view = reader.current(Consistency::Default).await?;
        let subject = |command: &Command| provisioner.subject(command);
        Ok(unwritten(&reconciled, &subject, self.grantee()).collect())
    }

    /// The identity under which the differences to this view are written.
    ///
    /// They are computed for the lease that the view has. If it changes before they are applied, the
    /// catalog refuses them.
    fn reconciler(&self, view: &View) -> Result<Reconciler, Failure> {
        let lease = view.lease(Tenant::DEFAULT, &self.owner);
        let holder = lease.and_then(|lease| lease.holder.as_ref());
        if let Some(other) = holder.filter(|holder| holder.fold() != self.this.name.fold()) {
            return Err(Failure::RunsOn(other.clone()));
        }

        let actor = self.owner.as_str().into();
        Ok(Reconciler {
            owner: self.owner.clone(),
            author: Author { actor, origin: Origin::Agent, ..Author::default() },
            fence: lease.map(|lease| lease.term),
            tokens: Vec::new(),
        })
    }

    /// The rows of these items of a set, whose joined services are `services`.
    fn rows<'s>(
        &self,
        view: &View,
        set: &Set,
        items: impl Iterator<Item = &'s Item>,
        services: &[JoinedService<'_>],
    ) -> IfCached<(Desired, Vec<Finding>)> {
        let local = Places::local(&self.this);
        let mut gate = self.limit.gate(view, &self.owner);
        let admitted = items.flat_map(|item| &item.instances).filter(|listed| gate.admits(listed));
        let (mut desired, mut diagnostics) =
            desired_rows(self.places.as_ref().unwrap_or(&local), admitted);
        diagnostics.append(&mut gate.diagnostics);

        task_ends::leave_out_ended(view, &mut desired)?;
        if let Some(provisioner) = &set.provisioner {
            provisioner.add_nodes(view, services, &mut desired.nodes, &mut diagnostics)?;
        }
        Ok((desired, diagnostics))
    }

    /// Whether a missing instance has ended, or has moved to another service of the set's provisioner.
    fn is_no_loss(&self, set: &Set, id: &InstanceId) -> bool {
        set.ended.contains(id) || set.provisioner.is_some() && self.ids.contains(id)
    }

    /// Remembers the instances of a set. Without `keeps_others`, earlier ones were removed from the catalog.
    fn remember(&mut self, desired: &Desired, keeps_others: bool) {
        if !keeps_others {
            self.listed = ids::Keys::default();
        }

        for instance in desired.nodes.iter().flat_map(|node| &node.instances) {
            self.listed.insert((instance.node.fold(), instance.id.fold()));
        }

        self.watch_nodes_of_tasks(desired);
    }

    fn log_sync(&self, commands: usize, began: Instant) {
        if commands > 0 {
            let elapsed_s = began.elapsed().as_secs_f64();
            info!(source = %self.owner, commands, elapsed_s, "source synced");
        }
    }

    /// Logs the diagnostics that are new since the last call.
    fn log(&self, published: &Published, logged: &mut LoggedDiagnostics) {
        let progress = self.progress.borrow();
        let of_set = published.set.as_deref().map(Set::diagnostics).unwrap_or_default();
        let all = published.failure.iter().chain(&of_set).chain(&progress.diagnostics);

        let (new, is_over) = logged.update(all);
        for Finding { cause, detail, .. } in new {
            warn!(source = %self.owner, cause, detail, "source has a complaint");
        }
        if is_over {
            info!(source = %self.owner, "source has no complaints any more");
        }
    }
}

/// The services of these items of a set, each once. A set without a provisioner has none.
fn join_services<'s>(
    set: &Set,
    mut items: impl Iterator<Item = &'s Item>,
) -> Vec<JoinedService<'s>> {
    match &set.provisioner {
        Some(provisioner) => provisioner.join(&mut items),
        None => Vec::new(),
    }
}

/// The instances that these commands remove.
fn removed_instances(removals: &[Command]) -> BTreeSet<InstanceKey> {
    let removed = removals.iter().filter_map(|command| match command {
        Command::RemoveInstance(node, id) | Command::EndTask(node, id) => {
            Some(NodeKey::new(Tenant::DEFAULT, node).instance(id))
        }
        _ => None,
    });
    removed.collect()
}

fn removed_id(command: &Command) -> Option<&InstanceId> {
    match command {
        Command::RemoveInstance(_, id) => Some(id),
        _ => None,
    }
}

/// The row that a command removes, if it is a plain removal of an instance.
fn removed_row<'v>(view: &'v View, command: &Command) -> Option<&'v Row<Instance>> {
    let Command::RemoveInstance(node, id) = command else { return None };
    let key = NodeKey::new(Tenant::DEFAULT, node).instance(id);

    view.instance(&key).ok()?.map(|row| &**row)
}

#[cfg(test)]
pub(crate) mod tests;
