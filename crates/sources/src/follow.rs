//! The loop that all sources use: it makes the catalog match what a source publishes.
//!
//! A pass compares the whole set with everything that the source's owner has in the catalog, proposes the
//! difference, and repeats that if others wrote at the same time. It runs after each read of the source,
//! and every 30 seconds to revert changes by others. It is skipped if neither the set nor the catalog changed
//! since a pass that found no difference: most reads of a large source change nothing.

mod checks;

use crate::place::ThisNode;
use crate::wanted::wanted;
use crate::{cloud_map, tokens};
use catalog::guard::{Guard, Read};
use catalog::{
    Command, Conflict, Difference, Held, InstanceKey, NodeKey, TableIndexes, View, Wanted,
    reconcile,
};
use model::{Author, Check, Folded, NodeName, Origin, Owner, Tenant};
use seams::{
    CatalogAccess, Complaint, Consistency, LoggedComplaints, Prober, Published, ReadError,
    Reconciled, Reconciler, Set, WriteError, evaluate,
};
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{info, warn};

/// The time between two passes if the source reads nothing.
const FULL_PASS: Duration = Duration::from_secs(30);
/// The first wait after a failed pass; it doubles up to [`FULL_PASS`].
const FIRST_RETRY: Duration = Duration::from_millis(200);
/// How many times a pass compares set and catalog if others write at the same time.
const ATTEMPTS: usize = 4;
/// How long a pass waits for rows that this node does not hold.
const HOLD_LIMIT: Duration = Duration::from_secs(5);

/// How far the catalog matches what a source published.
#[derive(Debug, Clone, Default)]
pub struct Progress {
    /// How many of its instances are kept by the loss guard.
    pub held: usize,
    /// Whether other owners have rows that the source lists. They may be about to remove them.
    pub is_contested: bool,
    /// What could not be written, and why.
    pub complaints: Vec<Complaint>,
}

/// Makes the catalog match the sets of one source.
pub struct Follower {
    access: CatalogAccess,
    prober: Arc<dyn Prober>,
    this: Arc<ThisNode>,
    owner: Owner,
    published: watch::Receiver<Published>,
    progress: watch::Sender<Progress>,
    /// The instances that the source has listed since the start, by folded node and id, unless they were removed.
    listed: HashSet<(Folded, Folded)>,
    /// The set and the catalog of the last pass, if it found no difference.
    matched: Option<Matched>,
    /// The definitions of the checks that the prober was given last.
    probed: Option<Vec<Check>>,
    /// Those of them that it does not run.
    not_run: Vec<Complaint>,
    /// Keeps instances in the catalog if many disappear at once.
    guard: Guard,
    began: Instant,
}

/// A set that the catalog matched, and the indexes of the catalog's tables at that time.
struct Matched {
    set: Arc<Set>,
    tables: TableIndexes,
}

/// The result of comparing a set with a view of the catalog.
struct Compared {
    wanted: Wanted,
    difference: Difference,
    /// How many instances are held.
    held: usize,
    /// Instances that cannot be added, and those that stay although the source does not list them.
    complaints: Vec<Complaint>,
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

impl Follower {
    /// A follower for the sets that are `published` for this owner. It does nothing until [`Follower::run`].
    pub fn new(
        access: CatalogAccess,
        prober: Arc<dyn Prober>,
        this: Arc<ThisNode>,
        owner: Owner,
        published: watch::Receiver<Published>,
        progress: watch::Sender<Progress>,
    ) -> Follower {
        Follower {
            guard: Guard::new(Tenant::DEFAULT, owner.clone()),
            access,
            prober,
            this,
            owner,
            published,
            progress,
            listed: HashSet::new(),
            matched: None,
            probed: None,
            not_run: Vec::new(),
            began: Instant::now(),
        }
    }

    /// Follows the source. Returns only if the source withdraws, once its instances are removed.
    pub async fn run(mut self) {
        let mut retry = FIRST_RETRY;
        let mut logged = LoggedComplaints::default();
        let mut checked = self.prober.changed();
        let mut restores = seams::Restores::of(&self.access.reader);
        loop {
            let published = self.published.borrow_and_update().clone();
            let mut wait = FULL_PASS;
            if let Some(set) = &published.set {
                match self.pass(set, published.reads).await {
                    Ok(progress) => {
                        let before = self.progress.borrow().held;
                        if progress.held > 0 && before == 0 {
                            warn!(
                                source = %self.owner,
                                instances = progress.held,
                                "mass loss of a source: its instances are held"
                            );
                        }
                        let is_contested = progress.is_contested;
                        self.progress.send_replace(progress);
                        if set.is_withdrawal {
                            return;
                        }
                        if is_contested {
                            (wait, retry) = (retry, (retry * 2).min(FULL_PASS));
                        } else {
                            retry = FIRST_RETRY;
                        }
                    }
                    Err(failure) => {
                        self.matched = None;
                        let complaint =
                            Complaint { cause: "catalog not updated", detail: failure.to_string() };
                        self.progress.send_modify(|progress| progress.complaints = vec![complaint]);
                        (wait, retry) = (retry, (retry * 2).min(FULL_PASS));
                    }
                }
            }
            self.log(&published, &mut logged);
            tokio::select! {
                // A source that ended has published its last set, which stays.
                Ok(()) = self.published.changed() => {}
                () = &mut checked => {
                    checked = self.prober.changed();
                    self.matched = None;
                }
                () = restores.next() => {}
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    /// Makes the catalog match a set. `reads` is the number of reads of the source so far.
    async fn pass(&mut self, set: &Arc<Set>, reads: u64) -> Result<Progress, Failure> {
        let began = Instant::now();
        let reader = Arc::clone(&self.access.reader);
        let mut view = reader.current(Consistency::Default).await?;
        let is_same =
            |matched: &Matched| Arc::ptr_eq(&matched.set, set) && matched.tables == view.tables();
        if self.matched.as_ref().is_some_and(is_same) {
            return Ok(self.progress.borrow().clone());
        }
        self.matched = None;
        let mut refused = self.prepare(&mut view, set).await?;
        let (published, named) = (set, tokens::named_in(set));
        reader.configure_tokens(&format!("{} definitions", self.owner), named.clone());
        view = seams::with_tokens(&*reader, view, &named).await?;
        let (permitted, denied) =
            (!named.is_empty()).then(|| tokens::permitted(&view, set)).unzip();
        let set = permitted.as_ref().unwrap_or(set);
        refused.extend(denied.into_iter().flatten());
        let mut progress = Progress::default();
        for attempt in 1..=ATTEMPTS {
            let (tables, reconciler) =
                (view.tables(), Reconciler { tokens: named.clone(), ..self.reconciler(&view)? });
            let compared =
                evaluate(&*reader, view, HOLD_LIMIT, |view| self.compare(view, set, reads)).await?;
            let Compared { wanted, difference, held, complaints: wrong } = compared;
            let Difference { mut writes, removals, conflicts } = difference;
            writes.extend(removals);
            let has_nothing_to_do =
                writes.is_empty() && conflicts.is_empty() && held == 0 && refused.is_empty();
            let done = |_: &Command| {};
            let last = attempt == ATTEMPTS;
            let reconciled = reconciler.propose(&*self.access.writer, writes, last, done).await?;
            if reconciled.commands > 0 {
                let (commands, elapsed_s) = (reconciled.commands, began.elapsed().as_secs_f64());
                info!(source = %self.owner, commands, elapsed_s, "source synced");
            }
            progress.held = held;
            progress.is_contested = !conflicts.is_empty();
            progress.complaints = complaints(&conflicts, &reconciled);
            progress.complaints.extend(self.not_run.iter().cloned());
            progress.complaints.extend(wrong.into_iter().chain(refused.iter().cloned()));
            self.remember(&wanted, set.is_partial || held > 0);
            if has_nothing_to_do {
                self.matched = Some(Matched { set: Arc::clone(published), tables });
            }
            if !reconciled.is_stale {
                break;
            }
            view = reader.view();
        }
        Ok(progress)
    }

    /// Creates and deletes the namespaces and services of Cloud Map for a set, and replaces the view by one that has
    /// these changes. Returns those that the catalog refuses.
    async fn prepare(&self, view: &mut Arc<View>, set: &Set) -> Result<Vec<Complaint>, Failure> {
        let Some(wanted) = &set.cloud_map else { return Ok(Vec::new()) };
        let mut random = [0; 32];
        getrandom::fill(&mut random).map_err(Failure::Random)?;
        let reader = &*self.access.reader;
        let changes = |view: &View| cloud_map::changes(view, &self.owner, wanted, random);
        let commands = evaluate(reader, Arc::clone(view), HOLD_LIMIT, changes).await?;
        if commands.is_empty() {
            return Ok(Vec::new());
        }
        let (reconciler, writer) = (self.reconciler(view)?, &*self.access.writer);
        let reconciled = reconciler.propose(writer, commands, true, |_| {}).await?;
        *view = reader.current(Consistency::Default).await?;
        Ok(complaints(&[], &reconciled))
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

    /// Compares a set with a view of the catalog.
    fn compare(&mut self, view: &View, set: &Set, reads: u64) -> Held<Compared> {
        let (mut wanted, mut complaints) = wanted(&self.this, view, set)?;
        if let Some(set) = &set.cloud_map {
            cloud_map::add_nodes(view, set, &mut wanted.nodes, &mut complaints)?;
        }
        self.fill_in(view, &mut wanted)?;
        let mut difference = reconcile(view, Tenant::DEFAULT, &self.owner, &wanted)?;
        let mut kept = removed_instances(&difference.removals);
        complaints.extend(self.keep_unread(&mut difference.removals, set));
        let now = self.began.elapsed();
        let (is_withdrawal, ended) =
            (set.is_withdrawal, &cloud_map::not_lost(set, &difference.removals));
        let read = Read { number: reads, now, is_withdrawal, ended };
        let held = self.guard.filter(view, &mut difference, read)?;
        let removed = removed_instances(&difference.removals);
        kept.retain(|key| !removed.contains(key));
        let kept = self.checks_of(view, &kept);
        difference.writes.extend(self.changes(&kept));
        self.probe(&wanted, kept);
        Ok(Compared { wanted, difference, held, complaints })
    }

    /// Drops the removals that a partial set does not justify: the source may have failed to read these instances.
    /// Instances that an earlier set had, or that the source reports as ended, are removed.
    fn keep_unread(&self, removals: &mut Vec<Command>, set: &Set) -> Option<Complaint> {
        let is_unread = |command: &mut Command| match command {
            Command::RemoveInstance(node, id) => {
                set.is_partial
                    && !set.ended.contains(id)
                    && !self.listed.contains(&(node.fold(), id.fold()))
            }
            // The catalog removes a source's node only if nothing is registered on it.
            _ => false,
        };
        let kept: Vec<Command> = removals.extract_if(.., is_unread).collect();
        let first = subject(kept.first()?);
        let detail = format!(
            "{} that the source does not list, such as {first}, until all of it can be read",
            kept.len()
        );
        Some(Complaint { cause: "instances are kept", detail })
    }

    /// Remembers the instances of a set. Without `keeps_others`, earlier ones were removed from the catalog.
    fn remember(&mut self, wanted: &Wanted, keeps_others: bool) {
        if !keeps_others {
            self.listed.clear();
        }
        let instances = wanted.nodes.iter().flat_map(|node| &node.instances);
        self.listed.extend(instances.map(|instance| (instance.node.fold(), instance.id.fold())));
    }

    /// Logs the complaints that are new since the last call.
    fn log(&self, published: &Published, logged: &mut LoggedComplaints) {
        let progress = self.progress.borrow();
        let wrong = published.set.iter().flat_map(|set| &set.complaints);
        let all = published.failure.iter().chain(wrong).chain(&progress.complaints);
        let (new, is_over) = logged.update(all);
        for Complaint { cause, detail } in new {
            warn!(source = %self.owner, cause, detail, "source has a complaint");
        }
        if is_over {
            info!(source = %self.owner, "source has no complaints any more");
        }
    }
}

/// The rows that could not be written, with the reason.
fn complaints(conflicts: &[Conflict], reconciled: &Reconciled) -> Vec<Complaint> {
    let conflicts = conflicts.iter().map(|conflict| Complaint {
        cause: "row belongs to another owner",
        detail: format!(
            "{} belongs to {}; give one of them another id",
            conflict.row, conflict.owner
        ),
    });
    let refused = reconciled.refused.iter().map(|(command, refusal)| Complaint {
        cause: "catalog refuses a row",
        detail: format!("{}: {refusal}", subject(command)),
    });
    let too_large = reconciled.too_large.iter().map(|(command, error)| Complaint {
        cause: "row is too large",
        detail: format!("{}: {error}", subject(command)),
    });
    let denied = reconciled.denied.iter().map(|(command, why)| Complaint {
        cause: "permission denied",
        detail: format!("{}: {why}; set the source's `token`", subject(command)),
    });
    conflicts.chain(refused).chain(too_large).chain(denied).collect()
}

/// The instances that these commands remove.
fn removed_instances(removals: &[Command]) -> BTreeSet<InstanceKey> {
    let removed = removals.iter().filter_map(|command| match command {
        Command::RemoveInstance(node, id) => Some(NodeKey::new(Tenant::DEFAULT, node).instance(id)),
        _ => None,
    });
    removed.collect()
}

/// What a command is about.
fn subject(command: &Command) -> String {
    match command {
        Command::PutInstance(instance) => format!("instance {} on {}", instance.id, instance.node),
        Command::PutCheck(check) => format!("check {} on {}", check.id, check.node),
        Command::PutNode(node) => format!("node {}", node.name),
        Command::RemoveInstance(node, id) | Command::HoldInstance(node, id) => {
            format!("instance {id} on {node}")
        }
        Command::CloudMap(request) => cloud_map::subject(&request.change),
        other => format!("{other:?}"),
    }
}

#[cfg(test)]
pub(crate) mod tests;
