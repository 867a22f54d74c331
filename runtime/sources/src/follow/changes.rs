//! The pass between two full ones: it compares only the items that changed, so its cost does not depend on the others.
//!
//! It handles the usual changes, and leaves those that need the whole set to a full pass:
//!
//! - An instance is kept, or is missing without a confirmed end. The loss guard must decide on it.
//! - Two items share an id, another owner has the row, or a write is refused. The order of all items decides, and the
//!   full pass reports the diagnostics.
//! - An instance has a token, or a check that this node runs. The full pass keeps the lists of both.
//! - A node's address has changed, or its agent has left. Or the host of a task has got another node.

use super::{Failure, HOLD_LIMIT, SetWriter, join_services, removed_id, removed_instances};
use catalog::{Command, IfCached, NodeKey, View};
use model::Tenant;
use reconcile::{Desired, additions};
use rutter_core::{Consistency, Coverage, Item, JoinedService, Listed, Set, evaluate};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::Instant;

/// The items on one side of a change, each made whole by [`Item::whole`].
type Items<'i> = &'i [Cow<'i, Item>];

/// What a pass over some items has done.
#[derive(Default)]
pub(super) struct Written {
    /// The number of commands that were applied.
    pub commands: usize,
    /// The rows of the new items; `None` if a full pass must follow.
    pub desired: Option<Desired>,
}

impl SetWriter {
    /// Brings the catalog from the `earlier` set to `set`. Returns false if a full pass must follow.
    pub(super) async fn pass_changes(&mut self, earlier: &Set, set: &Set) -> Result<bool, Failure> {
        let began = Instant::now();
        let mut old = Vec::new();
        let mut new = Vec::new();
        for (_, before, after) in set.changes(earlier) {
            let mut before = before.map(Item::whole);
            let mut after = after.map(Item::whole);

            // Instances that recipes have just made can be trimmed without a copy.
            if let (Some(Cow::Owned(before)), Some(Cow::Owned(after))) = (&mut before, &mut after) {
                trim_unchanged(&mut before.instances, &mut after.instances);
            }

            old.extend(before);
            new.extend(after);
        }

        // Kept instances have left the set, but stay in the catalog until their end is confirmed. A confirmation, or a
        // change in which parts of the orchestrator could be read, may allow their removal.
        let frees_kept = !self.kept.is_empty()
            && (set.parts != earlier.parts || self.kept.iter().any(|id| set.ended.contains(id)));
        if frees_kept || set.is_withdrawal || set.provisioner != earlier.provisioner {
            return Ok(false);
        }
        if old.is_empty() && new.is_empty() {
            return Ok(true);
        }

        let view = self.access.reader.view();
        let changed = old.iter().chain(&new).flat_map(|item| &item.instances);
        if self.has_moved_task(&view, changed).unwrap_or(true) {
            return Ok(false);
        }
        drop(view);

        let written = self.pass_items(set, &old, &new).await?;
        self.log_sync(written.commands, began);
        Ok(written.desired.is_some())
    }

    /// Replaces the rows of some old items by those of new ones, which are in this set.
    pub(super) async fn pass_items(
        &mut self,
        set: &Set,
        old: Items<'_>,
        new: Items<'_>,
    ) -> Result<Written, Failure> {
        // The last full comparison no longer describes the catalog.
        self.matched = None;

        let mut instances = old.iter().chain(new).flat_map(|item| &item.instances);
        if !instances.all(|it| self.is_plain(it)) || !self.count_ids(old, new) {
            return Ok(Written::default());
        }

        let reader = Arc::clone(&self.access.reader);
        let mut view = reader.current(Consistency::Default).await?;
        let services = join_services(set, new.iter().map(Cow::as_ref));
        let refused = self.prepare(&mut view, set, &services, Coverage::SomeItems).await?;

        let reconciler = self.reconciler(&view)?;
        let compare = |view: &View| self.compare_items(view, set, old, new, &services);
        let Some((desired, commands)) = evaluate(&*reader, view, HOLD_LIMIT, compare).await? else {
            return Ok(Written::default());
        };

        let planned = commands.len();
        let removed = removed_instances(&commands);
        let reconciled = reconciler.propose(&*self.access.writer, commands, false, |_| {}).await?;
        let is_all_applied = reconciled.commands == planned;

        self.remember(&desired, true);
        if is_all_applied {
            for key in removed {
                self.listed.remove((key.node, key.id));
            }
        }

        let is_complete = is_all_applied && refused.is_empty();
        Ok(Written { commands: reconciled.commands, desired: is_complete.then_some(desired) })
    }

    /// Whether an instance can be written without a full pass.
    ///
    /// It must have no token and no check to run. If it names a host, a full pass must already have mapped hosts to nodes.
    pub(super) fn is_plain(&self, Listed { host, registration }: &Listed) -> bool {
        registration.token.is_none()
            && registration.checks.iter().all(|check| check.definition.is_none())
            && (host.is_empty() || self.places.is_some())
    }

    /// Replaces the ids of the old items by those of the new items in `self.ids`. Returns whether no other item and
    /// no kept instance has any of these ids.
    fn count_ids(&mut self, old: Items<'_>, new: Items<'_>) -> bool {
        old.iter().flat_map(|item| item.ids()).for_each(|id| self.ids.subtract(&id));

        // At this point, only the ids of unchanged instances are counted.
        let mut all = old.iter().chain(new).flat_map(|item| item.ids());
        let is_alone = all.all(|id| !self.ids.contains(&id) && !self.kept.contains(&id));

        new.iter().flat_map(|item| item.ids()).for_each(|id| self.ids.add(&id));
        is_alone
    }

    /// The rows of the new items, and the commands that put them in place of the old items' rows.
    /// Returns `None` if the change needs a full pass.
    pub(super) fn compare_items(
        &self,
        view: &View,
        set: &Set,
        old: Items<'_>,
        new: Items<'_>,
        services: &[JoinedService<'_>],
    ) -> IfCached<Option<(Desired, Vec<Command>)>> {
        let old = old.iter().map(Cow::as_ref);
        let new = new.iter().map(Cow::as_ref);
        let (before, _) = self.rows(view, set, old.clone(), &join_services(set, old))?;
        let (desired, diagnostics) = self.rows(view, set, new, services)?;
        let difference = additions(view, Tenant::DEFAULT, &self.owner, &desired)?;
        let mut removals = self.removals(view, &before, &desired)?;

        // Other items may have instances on the same node, so only the creation of a node is handled here. A node
        // without an address is expected only for a provisioned service.
        let changes_node = |command: &Command| {
            let Command::PutNode(node) = command else { return false };
            let is_new =
                matches!(view.node_row(&NodeKey::new(Tenant::DEFAULT, &node.name)), Ok(None));
            !is_new || (node.address.is_empty() && services.is_empty())
        };
        let is_usual = diagnostics.is_empty()
            && difference.conflicts.is_empty()
            && !difference.writes.iter().any(changes_node)
            && removals.iter().filter_map(removed_id).all(|id| self.is_no_loss(set, id));

        self.confirm_ends(view, set, &mut removals);
        Ok(is_usual.then(|| (desired, difference.writes.into_iter().chain(removals).collect())))
    }

    /// The commands that remove the source's rows of `before` that are not desired, and the nodes that are empty then.
    fn removals(&self, view: &View, before: &Desired, desired: &Desired) -> IfCached<Vec<Command>> {
        let mut nodes = BTreeSet::new();
        let mut instances = BTreeSet::new();
        let mut checks = BTreeSet::new();
        for node in &desired.nodes {
            let key = NodeKey::new(Tenant::DEFAULT, &node.name);
            instances.extend(node.instances.iter().map(|it| key.instance(&it.id)));
            checks.extend(node.checks.iter().map(|it| key.check(&it.id)));
            nodes.insert(key);
        }

        let mut removals = Vec::new();
        for node in &before.nodes {
            let key = NodeKey::new(Tenant::DEFAULT, &node.name);
            let first = removals.len();
            for old in &node.instances {
                let instance = key.instance(&old.id);
                if !instances.contains(&instance)
                    && let Some(row) = view.instance(&instance)?
                    && row.owner == self.owner
                {
                    removals.push(Command::RemoveInstance(row.node.clone(), row.id.clone()));
                }
            }

            // Removing an instance also removes its checks.
            let gone = removed_instances(&removals[first..]);
            for old in &node.checks {
                let check = key.check(&old.id);
                if !checks.contains(&check)
                    && !gone.contains(&key.instance(&old.instance))
                    && let Some(row) = view.check(&check)?
                    && row.owner == self.owner
                {
                    removals.push(Command::RemoveCheck(row.node.clone(), row.id.clone()));
                }
            }

            if !nodes.contains(&key)
                && view.node_row(&key)?.is_some_and(|row| row.owner == self.owner)
                && !view.owns_more_on(&key, &self.owner, gone.len())?
            {
                removals.push(Command::RemoveNode(node.name.clone()));
            }
        }
        Ok(removals)
    }
}

/// Drops the instances with which both lists begin and end, so that they are treated like unchanged items.
///
/// Usually one of a service's many instances has changed, and finding the others in the catalog is most of a pass.
fn trim_unchanged(old: &mut Vec<Listed>, new: &mut Vec<Listed>) {
    while !old.is_empty() && old.last() == new.last() {
        old.pop();
        new.pop();
    }

    let common = old.iter().zip(new.iter()).take_while(|(old, new)| old == new).count();
    old.drain(..common);
    new.drain(..common);
}
