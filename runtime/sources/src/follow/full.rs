//! The full pass: it compares the whole set with everything that the source's owner has in the catalog.
//!
//! It proposes the difference, and compares again if others wrote at the same time. Only this pass asks the loss guard
//! which instances to keep.

use super::diagnostics::{self, diagnostics, subject};
use super::{
    Comparison, FULL_PASS, Failure, HOLD_LIMIT, Matched, Progress, SetWriter, ids, join_services,
    moves, removed_id, removed_instances, removed_row,
};
use crate::place::Places;
use crate::tokens;
use catalog::{Command, IfCached, View};
use model::Tenant;
use reconcile::guard::Read;
use reconcile::{Desired, Difference, reconcile};
use rutter_core::{Consistency, Coverage, Finding, Item, JoinedService, Reconciler, Set, evaluate};
use std::ops::ControlFlow;
use std::sync::Arc;
use tokio::time::Instant;
use tracing::warn;

/// After a full pass, reads cause no other one for so many times as long as it took.
const REST: u32 = 20;
/// How many times a pass compares set and catalog if others write at the same time.
const ATTEMPTS: usize = 4;

/// The result of comparing a set with a view of the catalog.
pub(super) struct Compared {
    desired: Desired,
    pub difference: Difference,
    /// How many instances are held.
    held: usize,
    /// Whether tasks stay on their old nodes until Marathon has moved them.
    is_waiting: bool,
    /// Instances that cannot be added, and those that stay although the source does not list them.
    diagnostics: Vec<Finding>,
}

impl SetWriter {
    /// Runs a full pass, reports its result and plans the next one. Breaks after a withdrawal.
    pub(super) async fn full_pass(&mut self, set: Arc<Set>, reads: u64) -> ControlFlow<()> {
        let began = Instant::now();
        self.review = None;
        self.baseline = None;

        let passed = async {
            let mut progress = self.pass(&set, reads).await?;

            let refused = self.pass_other_tables(None, &set).await?;
            if !refused.is_empty() {
                // An unchanged set would otherwise get these diagnostics again, on top of the last ones.
                self.matched = None;
                progress.diagnostics.extend(refused);
            }

            Ok::<_, Failure>(Progress { has_tried: true, is_written: true, ..progress })
        };

        let is_settled = match passed.await {
            Ok(progress) => {
                if progress.held > 0 && self.progress.borrow().held == 0 {
                    warn!(source = %self.owner, instances = progress.held, "mass loss of a source: its instances are retained");
                }
                let is_settled = !progress.is_contested;
                self.progress.send_replace(progress);
                if set.is_withdrawal {
                    return ControlFlow::Break(());
                }
                self.applied = Some(set);
                is_settled
            }
            Err(failure) => {
                self.matched = None;
                let diagnostic = Finding::failure("catalog not updated", failure.to_string());
                self.progress.send_modify(|progress| {
                    progress.has_tried = true;
                    progress.is_written = false;
                    progress.diagnostics = vec![diagnostic];
                });
                false
            }
        };

        let rest_until = began + began.elapsed() * REST;
        self.last_comparison = Comparison { reads, rest_until };
        self.earliest_move = rest_until;
        self.due = Instant::now() + if is_settled { FULL_PASS } else { self.retry.step() };
        if is_settled {
            self.retry.reset();
        }
        ControlFlow::Continue(())
    }

    /// Makes the catalog match a set. `reads` is the number of reads of the source so far.
    pub(super) async fn pass(&mut self, set: &Arc<Set>, reads: u64) -> Result<Progress, Failure> {
        let view = self.access.reader.current(Consistency::Default).await?;
        if self.is_matched(&view, set) {
            return Ok(self.progress.borrow().clone());
        }

        // It would keep the rows that the pass replaces.
        drop(view);

        self.matched = None;
        if self.pass_in_steps(set).await? {
            return Ok(Progress::default());
        }

        let whole = set.whole();
        let progress = self.pass_whole(set, &whole, reads).await?;
        self.is_simple = progress.held == 0
            && progress.diagnostics.is_empty()
            && self.kept.is_empty()
            && set.provisioner.is_none()
            && whole.instances().all(|it| {
                self.is_plain(it) && !reconcile::doctor::can_merge(&it.registration.instance)
            });
        Ok(progress)
    }

    /// Compares all of a set at once. It comes as it was published, and whole.
    async fn pass_whole(
        &mut self,
        published: &Arc<Set>,
        set: &Set,
        reads: u64,
    ) -> Result<Progress, Failure> {
        let began = Instant::now();
        let reader = Arc::clone(&self.access.reader);
        // It is at least as new as the one that the leader has just confirmed.
        let mut view = reader.view();
        self.ids = ids::Counts::default();
        set.items().flat_map(Item::ids).for_each(|id| self.ids.add(&id));

        let services = join_services(set, set.items());
        let mut refused = self.prepare(&mut view, set, &services, Coverage::AllItems).await?;

        let named = tokens::named_in(set);
        let purpose = format!("the definitions of {}", self.owner);
        let in_use =
            named.iter().map(|token| rutter_core::TokenInUse::new(token.clone(), &purpose));
        reader.configure_tokens(&purpose, in_use.collect());
        view = rutter_core::with_tokens(&*reader, view, &named).await?;
        let (permitted, denied) =
            (!named.is_empty()).then(|| tokens::permitted(&view, &self.owner, set)).unzip();
        let set = permitted.as_ref().unwrap_or(set);
        refused.extend(denied.into_iter().flatten());

        let mut progress = Progress::default();
        for attempt in 1..=ATTEMPTS {
            let tables = view.tables();
            let reconciler = Reconciler { tokens: named.clone(), ..self.reconciler(&view)? };
            let compared = evaluate(&*reader, view, HOLD_LIMIT, |view| {
                self.compare(view, set, &services, reads)
            })
            .await?;
            let Compared { desired, difference, held, is_waiting, diagnostics: wrong } = compared;
            let Difference { mut writes, removals, conflicts } = difference;
            writes.extend(removals);
            let has_nothing_to_do =
                writes.is_empty() && conflicts.is_empty() && held == 0 && refused.is_empty();

            let done = |_: &Command| {};
            let last = attempt == ATTEMPTS;
            let reconciled = reconciler.propose(&*self.access.writer, writes, last, done).await?;
            self.log_sync(reconciled.commands, began);

            progress.held = held;
            progress.is_contested = is_waiting || !conflicts.is_empty();
            progress.diagnostics = diagnostics(&conflicts, &reconciled, self.grantee());
            progress.diagnostics.extend(self.not_run.iter().cloned());
            progress.diagnostics.extend(wrong.into_iter().chain(refused.iter().cloned()));

            self.remember(&desired, held > 0);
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

    /// Compares a set with a view of the catalog.
    pub(super) fn compare(
        &mut self,
        view: &View,
        set: &Set,
        services: &[JoinedService<'_>],
        reads: u64,
    ) -> IfCached<Compared> {
        let has_hosts = set.instances().any(|listed| !listed.host.is_empty());
        self.places = has_hosts.then(|| Places::new(&self.this, view)).transpose()?;

        let (mut desired, mut diagnostics) = self.rows(view, set, set.items(), services)?;
        diagnostics
            .extend(diagnostics::of_rows(desired.nodes.iter().flat_map(|node| &node.instances)));
        self.fill_in(view, &mut desired)?;

        let mut difference = reconcile(view, Tenant::DEFAULT, &self.owner, &desired)?;
        let waiting = moves::wait_for_marathon(view, &difference.removals, &mut desired)?;
        let is_waiting = !waiting.is_empty();
        if is_waiting {
            difference = reconcile(view, Tenant::DEFAULT, &self.owner, &desired)?;
        }

        let mut kept = removed_instances(&difference.removals);
        diagnostics.extend(self.keep_unread(view, &mut difference.removals, set));

        let now = self.began.elapsed();
        let missing = difference.removals.iter().filter_map(removed_id);
        let is_withdrawal = set.is_withdrawal;
        let ended = &missing.filter(|id| self.is_no_loss(set, id)).cloned().collect();
        let read = Read { number: reads, now, is_withdrawal, ended };
        let held = self.guard.filter(view, &mut difference, read)?;

        let removed = removed_instances(&difference.removals);
        kept.retain(|key| !removed.contains(key));
        self.kept =
            kept.iter().filter_map(|key| Some(view.instance(key).ok()??.id.clone())).collect();
        self.kept.extend(waiting);

        let kept = self.checks_of(view, &kept);
        difference.writes.extend(self.changes(&kept));
        self.confirm_ends(view, set, &mut difference.removals);
        self.clear_old_nodes(view, &desired, &mut difference.removals);
        self.probe(&desired, kept);
        Ok(Compared { desired, difference, held, is_waiting, diagnostics })
    }

    /// Drops the removals that a partial set does not justify: the source may have failed to read these instances.
    /// Instances that an earlier set had, or that the source reports as ended, are removed.
    fn keep_unread(&self, view: &View, removals: &mut Vec<Command>, set: &Set) -> Option<Finding> {
        let is_unread = |command: &mut Command| match &*command {
            Command::RemoveInstance(node, id) => {
                removed_row(view, command).map_or(set.is_partial(), |row| set.may_lack(row))
                    && !set.ended.contains(id)
                    && !self.listed.contains((node.fold(), id.fold()))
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
        Some(Finding::failure("instances are kept", detail).into_note())
    }
}
