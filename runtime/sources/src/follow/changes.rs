//! The pass between two full ones: it compares only the items that changed, so its cost does not depend on the others.
//!
//! It handles what is usual, and leaves to a full pass all that needs the whole set:
//!
//! | a change has | for which the full pass has |
//! |---|---|
//! | a missing instance whose end is not confirmed, or one that is kept | the loss guard |
//! | an id that another item has too; a row of another owner; a refused write | the order of items, and the complaints |
//! | a check that is run here; a token | the lists of all of them |
//! | a node that has another address, or whose agent has left | all nodes |

use super::{Failure, HOLD_LIMIT, SetWriter, removed_id, removed_instances};
use crate::cloud_map::{self, Joined};
use catalog::{Command, Held, NodeKey, View};
use model::Tenant;
use reconcile::{Desired, additions};
use rutter_core::{CloudMapSet, Consistency, Item, Listed, Set, evaluate};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::Instant;

/// The old and the new items of a change, all whole.
type Items<'i> = (&'i [Cow<'i, Item>], &'i [Cow<'i, Item>]);

/// What a pass over some items has done.
#[derive(Default)]
pub(super) struct Written {
    pub commands: usize,
    /// The rows of the new items; `None` if a full pass must follow.
    pub wanted: Option<Desired>,
}

impl SetWriter {
    /// Makes the catalog, which has the `earlier` set, match this one. Unless it returns true, a full pass must follow.
    pub(super) async fn pass_changes(&mut self, earlier: &Set, set: &Set) -> Result<bool, Failure> {
        let began = Instant::now();
        let mut old = Vec::new();
        let mut new = Vec::new();
        for (_, before, after) in set.changes(earlier) {
            old.extend(before.map(Item::whole));
            new.extend(after.map(Item::whole));
        }
        let frees_kept = !self.kept.is_empty()
            && (set.parts != earlier.parts || self.kept.iter().any(|id| set.ended.contains(id)));
        if frees_kept || set.is_withdrawal || set.cloud_map != earlier.cloud_map {
            return Ok(false);
        }
        if old.is_empty() && new.is_empty() {
            return Ok(true);
        }
        let written = self.pass_items(set, (&old, &new)).await?;
        self.log_sync(written.commands, began);
        Ok(written.wanted.is_some())
    }

    /// Replaces the rows of some old items by those of new ones, which are in this set.
    pub(super) async fn pass_items(
        &mut self,
        set: &Set,
        (old, new): Items<'_>,
    ) -> Result<Written, Failure> {
        self.matched = None;
        let mut instances = old.iter().chain(new).flat_map(|item| &item.instances);
        if !instances.all(|it| self.is_plain(it)) || !self.count_ids((old, new)) {
            return Ok(Written::default());
        }

        let reader = Arc::clone(&self.access.reader);
        let mut view = reader.current(Consistency::Default).await?;
        let services = cloud_map::join(new.iter().map(Cow::as_ref));
        let settings = set.cloud_map.clone().map(|it| CloudMapSet { origins: None, ..it });
        let refused = self.prepare(&mut view, settings.as_ref(), &services).await?;
        let reconciler = self.reconciler(&view)?;
        let compare = |view: &View| self.compare_items(view, set, (old, new), &services);
        let Some((wanted, commands)) = evaluate(&*reader, view, HOLD_LIMIT, compare).await? else {
            return Ok(Written::default());
        };
        let count = commands.len();
        let removed = removed_instances(&commands);
        let commands =
            reconciler.propose(&*self.access.writer, commands, false, |_| {}).await?.commands;
        self.remember(&wanted, true);
        if commands == count {
            for key in removed {
                self.listed.remove((key.node, key.id));
            }
        }
        Ok(Written {
            commands,
            wanted: (commands == count && refused.is_empty()).then_some(wanted),
        })
    }

    /// Whether an instance can be written without a full pass.
    pub(super) fn is_plain(&self, Listed { host, registration }: &Listed) -> bool {
        registration.token.is_none()
            && registration.checks.iter().all(|check| check.definition.is_none())
            && (host.is_empty() || self.places.is_some())
    }

    /// Counts the ids of the new items instead of those of the old ones. Returns whether only these items have them.
    fn count_ids(&mut self, (old, new): Items<'_>) -> bool {
        old.iter().flat_map(|item| item.ids()).for_each(|id| self.ids.subtract(&id));
        let mut all = old.iter().chain(new).flat_map(|item| item.ids());
        let is_alone = all.all(|id| !self.ids.contains(&id) && !self.kept.contains(&id));
        new.iter().flat_map(|item| item.ids()).for_each(|id| self.ids.add(&id));
        is_alone
    }

    /// The rows of the new items, and the commands that replace those of the old ones.
    pub(super) fn compare_items(
        &self,
        view: &View,
        set: &Set,
        (old, new): Items<'_>,
        services: &[Joined<'_>],
    ) -> Held<Option<(Desired, Vec<Command>)>> {
        let [old, new] = [old, new].map(|items| items.iter().map(Cow::as_ref));
        let (before, _) = self.rows(view, set, old.clone(), &cloud_map::join(old))?;
        let (wanted, complaints) = self.rows(view, set, new, services)?;
        let difference = additions(view, Tenant::DEFAULT, &self.owner, &wanted)?;
        let mut removals = self.removals(view, &before, &wanted)?;
        let changes_node = |command: &Command| {
            let Command::PutNode(node) = command else { return false };
            let is_new =
                matches!(view.node_row(&NodeKey::new(Tenant::DEFAULT, &node.name)), Ok(None));
            !is_new || node.address.is_empty() && services.is_empty()
        };
        let is_usual = complaints.is_empty()
            && difference.conflicts.is_empty()
            && !difference.writes.iter().any(changes_node)
            && removals.iter().filter_map(removed_id).all(|id| self.is_no_loss(set, id));

        self.confirm_ends(view, set, &mut removals);
        Ok(is_usual.then(|| (wanted, difference.writes.into_iter().chain(removals).collect())))
    }

    /// The commands that remove the source's rows of `before` that are not wanted, and the nodes that are empty then.
    fn removals(&self, view: &View, before: &Desired, wanted: &Desired) -> Held<Vec<Command>> {
        let mut nodes = BTreeSet::new();
        let mut instances = BTreeSet::new();
        let mut checks = BTreeSet::new();
        for node in &wanted.nodes {
            let key = NodeKey::new(Tenant::DEFAULT, &node.name);
            instances.extend(node.instances.iter().map(|it| key.instance(&it.id)));
            checks.extend(node.checks.iter().map(|it| key.check(&it.id)));
            nodes.insert(key);
        }
        let mut removals = Vec::new();
        for node in &before.nodes {
            let key = NodeKey::new(Tenant::DEFAULT, &node.name);
            let first = removals.len();
            for old in node.instances.iter().filter(|it| !instances.contains(&key.instance(&it.id)))
            {
                let row =
                    view.instance(&key.instance(&old.id))?.filter(|row| row.owner == self.owner);
                removals.extend(
                    row.map(|row| Command::RemoveInstance(row.node.clone(), row.id.clone())),
                );
            }
            let gone = removed_instances(&removals[first..]);
            for old in node.checks.iter().filter(|it| {
                !checks.contains(&key.check(&it.id)) && !gone.contains(&key.instance(&it.instance))
            }) {
                let row = view.check(&key.check(&old.id))?.filter(|row| row.owner == self.owner);
                removals
                    .extend(row.map(|row| Command::RemoveCheck(row.node.clone(), row.id.clone())));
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
