//! Computes the commands that make the catalog match the registrations on this node. Pure.
//!
//! A *pass* is one such comparison. A *reconciler* is an owner of catalog rows that keeps them in a desired state, such
//! as an agent or a source.

use crate::local::{Local, LocalCheck};
use catalog::assessment::CheckRole;
use catalog::why::{LIVENESS, is_agent_down};
use catalog::{CheckKey, Command, IfCached, InstanceKey, NodeKey, View};
use model::{
    Check, CheckDefinition, Folded, Index, Instance, Owner, Row, Tenant, Text, empty_tags,
};
use reconcile::{Conflict, Contested, Desired, DesiredNode, additions, reconcile};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The registrations that a pass compares.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Scope {
    /// Whether to compare all registrations and all rows that this agent owns.
    pub everything: bool,
    /// Instances that changed, by case-folded ID.
    pub instances: BTreeSet<Folded>,
    /// Checks that changed or whose output is to be updated.
    pub checks: BTreeSet<Folded>,
    /// Checks whose new output is scheduled for a later pass. Only set if everything is compared.
    pub delayed_outputs: BTreeSet<Folded>,
}

impl Scope {
    /// Whether no registration changed.
    pub fn is_empty(&self) -> bool {
        self.instances.is_empty() && self.checks.is_empty()
    }
}

/// Whether a row that another reconciler owns is still registered here.
pub fn is_still_registered(conflict: &Conflict, local: &Local) -> bool {
    match &conflict.row {
        Contested::Instance(key) => local.instance(&key.id).is_some(),
        Contested::Check(key) => local.check(&key.id).is_some(),
    }
}

/// Changed tags of an instance that allows others to change them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CatalogTags {
    /// Its case-folded ID.
    pub id: Folded,
    /// The instance as it was registered when the pass started.
    pub before: Arc<Instance>,
    /// The tags in the catalog.
    pub tags: Arc<[Text]>,
}

/// The changes of a pass.
#[derive(Debug, Default)]
pub struct Plan {
    /// The commands in order. Each may be proposed in an entry of its own.
    pub commands: Vec<Command>,
    /// Rows that another reconciler owns.
    pub conflicts: Vec<Conflict>,
    /// Tags in the catalog that override the registered ones.
    pub tags: Vec<CatalogTags>,
    /// The index at which the leader recorded that this node has failed, if the view has it as failed.
    pub failed_at: Option<Index>,
}

/// Compares registrations with a view. Returns an error if rows must be fetched first.
pub fn plan(view: &View, local: &Local, owner: &Owner, scope: &Scope) -> IfCached<Plan> {
    let node = NodeKey::new(Tenant::DEFAULT, local.node());
    let liveness = view.check(&node.check(&LIVENESS.into()))?;
    let failed_at = liveness.filter(|row| is_agent_down(row)).map(|row| row.modified);

    let has_failed = failed_at.is_some();
    let mut planner = Planner { view, local, owner, scope, node, has_failed, tags: Vec::new() };
    let instances = planner.desired_instances()?;
    let checks = planner.desired_checks()?;
    let here = DesiredNode { name: local.node().clone(), address: Text::EMPTY, instances, checks };
    let desired = Desired { nodes: vec![here] };

    let difference = if scope.everything {
        reconcile(view, Tenant::DEFAULT, owner, &desired)?
    } else {
        additions(view, Tenant::DEFAULT, owner, &desired)?
    };
    let mut commands = difference.writes;
    commands.extend(difference.removals);
    if !scope.everything {
        // `additions` sees only a part of the registrations, so it cannot tell which rows to remove.
        planner.add_removals(&mut commands)?;
    }

    Ok(Plan { commands, conflicts: difference.conflicts, tags: planner.tags, failed_at })
}

/// Whether a check is a drain or maintenance that an operator has written to the catalog.
fn is_operators_order(check: &Row<Check>) -> bool {
    let orders = [CheckRole::Drain, CheckRole::Maintenance, CheckRole::NodeMaintenance];
    check.owner == Owner::http() && orders.contains(&CheckRole::of(check))
}

struct Planner<'p> {
    view: &'p View,
    local: &'p Local,
    owner: &'p Owner,
    scope: &'p Scope,
    node: NodeKey,
    /// Whether the catalog has this node as failed.
    has_failed: bool,
    tags: Vec<CatalogTags>,
}

impl Planner<'_> {
    /// The instances in scope as they should be in the catalog. Collects overridden tags in `self.tags`.
    fn desired_instances(&mut self) -> IfCached<Vec<Instance>> {
        let ids: BTreeSet<Folded> = if self.scope.everything {
            self.local.instances().map(|(id, _)| id.clone()).collect()
        } else {
            // A check cannot exist without its instance, so that is included.
            let of_checks = self.scope.checks.iter().filter_map(|id| self.local.check(id));
            let of_checks = of_checks.map(|held| held.check.instance.fold());
            self.scope.instances.iter().cloned().chain(of_checks).collect()
        };

        let mut desired = Vec::with_capacity(ids.len());
        for id in ids {
            let Some(before) = self.local.instance(&id) else { continue };
            let row = self.view.instance(&self.node.instance(&before.id))?;
            let mut instance = Instance::clone(before);

            // With `enable_tag_override` the catalog's tags win, unless the instance has just been registered again or
            // another reconciler owns the row.
            if let Some(row) = row
                && before.enable_tag_override
                && before.tags != row.tags
                && !self.scope.instances.contains(&id)
                && (row.owner == *self.owner || !row.owner.reconciles())
            {
                instance.tags = row.tags.clone();
                self.tags.push(CatalogTags {
                    id,
                    before: Arc::clone(before),
                    tags: row.tags.clone(),
                });
            }
            desired.push(instance);
        }
        Ok(desired)
    }

    /// The checks in scope as they should be in the catalog.
    fn desired_checks(&mut self) -> IfCached<Vec<Check>> {
        let ids: Vec<Folded> = if self.scope.everything {
            self.local.checks().map(|(id, _)| id.clone()).collect()
        } else {
            self.scope.checks.iter().cloned().collect()
        };

        let mut desired = Vec::with_capacity(ids.len());
        for id in ids {
            let Some(held) = self.local.check(&id) else { continue };
            let row = self.view.check(&self.node.check(&held.check.id))?;
            if row.is_some_and(|row| is_operators_order(row)) && !held.is_maintenance() {
                // Writing the check would take over the row, and so put the instance back into use.
                continue;
            }

            let existing = row.filter(|row| row.owner == *self.owner).map(|row| &row.claim);
            desired.push(self.desired_check(&id, held, existing));
        }
        Ok(desired)
    }

    /// The check as it should be in the catalog, given the existing row.
    fn desired_check(&self, id: &Folded, held: &LocalCheck, existing: Option<&Check>) -> Check {
        // The catalog takes the tags from the instance, so the entry need not repeat them for each check.
        let mut check = Check { service_tags: empty_tags(), ..held.check.clone() };

        // Only `deregister_critical_service_after` goes into the catalog, because the leader applies it if the agent is
        // gone. The rest of the definition may contain secrets.
        let limit = held.definition.as_deref().map(|it| it.deregister_critical_service_after);
        check.definition = limit.filter(|limit| limit.positive().is_some()).map(|limit| {
            let empty = CheckDefinition::default();
            Box::new(CheckDefinition { deregister_critical_service_after: limit, ..empty })
        });

        let Some(existing) = existing else { return check };
        // An unproven check has not run since the agent restarted. A restart is usually brief, so the catalog keeps the
        // last status, unless the node was recorded as failed.
        let is_unknown = held.unproven && !self.has_failed;
        // A new output alone is not urgent, provided that a later pass is scheduled for it.
        let is_delayed = self.scope.delayed_outputs.contains(id) && !self.scope.checks.contains(id);
        let can_wait = is_delayed && check.status == existing.status && check.fact == existing.fact;

        if is_unknown || can_wait {
            check.take_result_of(existing);
        }
        check
    }

    /// Removes rows that this agent owns and that are no longer registered.
    fn add_removals(&self, commands: &mut Vec<Command>) -> IfCached<()> {
        let NodeKey { tenant, node } = self.node.clone();
        let name = self.local.node();

        for id in self.scope.instances.iter().filter(|id| self.local.instance(id).is_none()) {
            let key = InstanceKey { tenant, node: node.clone(), id: id.clone() };
            if let Some(row) = self.view.instance(&key)?.filter(|row| row.owner == *self.owner) {
                commands.push(Command::RemoveInstance(name.clone(), row.id.clone()));
            }
        }

        for id in self.scope.checks.iter().filter(|id| self.local.check(id).is_none()) {
            let key = CheckKey { tenant, node: node.clone(), id: id.clone() };
            if let Some(row) = self.view.check(&key)?.filter(|row| row.owner == *self.owner) {
                commands.push(Command::RemoveCheck(name.clone(), row.id.clone()));
            }
        }
        Ok(())
    }
}
