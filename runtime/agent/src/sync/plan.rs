//! Computes the commands that make the catalog match the registrations on this node. Pure.

use crate::local::{Local, LocalCheck};
use catalog::why::{LIVENESS, is_agent_down};
use catalog::{CheckKey, Command, Held, InstanceKey, NodeKey, View};
use model::{Check, CheckDefinition, Folded, Index, Instance, Owner, Tenant, Text};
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
}

impl Scope {
    /// Whether no registration changed.
    pub fn is_empty(&self) -> bool {
        self.instances.is_empty() && self.checks.is_empty()
    }
}

/// Whether a row that another reconciler owns is still registered here.
pub fn is_wanted(conflict: &Conflict, local: &Local) -> bool {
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
pub fn plan(view: &View, local: &Local, owner: &Owner, scope: &Scope) -> Held<Plan> {
    let node = NodeKey::new(Tenant::DEFAULT, local.node());
    let liveness = view.check(&node.check(&LIVENESS.into()))?;
    let failed_at = liveness.filter(|row| is_agent_down(row)).map(|row| row.modified);

    let has_failed = failed_at.is_some();
    let mut planner = Planner { view, local, owner, scope, node, has_failed, tags: Vec::new() };
    let instances = planner.instances()?;
    let checks = planner.checks()?;
    let here = DesiredNode { name: local.node().clone(), address: Text::EMPTY, instances, checks };
    let wanted = Desired { nodes: vec![here] };
    let found = if scope.everything {
        reconcile(view, Tenant::DEFAULT, owner, &wanted)?
    } else {
        additions(view, Tenant::DEFAULT, owner, &wanted)?
    };
    let mut commands = found.writes;
    commands.extend(found.removals);
    if !scope.everything {
        planner.removals(&mut commands)?;
    }
    Ok(Plan { commands, conflicts: found.conflicts, tags: planner.tags, failed_at })
}

struct Planner<'p> {
    view: &'p View,
    local: &'p Local,
    owner: &'p Owner,
    scope: &'p Scope,
    node: NodeKey,
    has_failed: bool,
    tags: Vec<CatalogTags>,
}

impl Planner<'_> {
    fn instances(&mut self) -> Held<Vec<Instance>> {
        let ids: BTreeSet<Folded> = if self.scope.everything {
            self.local.instances().map(|(id, _)| id.clone()).collect()
        } else {
            // A check cannot exist without its instance, so that is included.
            let of_checks = self.scope.checks.iter().filter_map(|id| self.local.check(id));
            let of_checks = of_checks.map(|held| held.check.instance.fold());
            self.scope.instances.iter().cloned().chain(of_checks).collect()
        };
        let mut wanted = Vec::with_capacity(ids.len());
        for id in ids {
            let Some(before) = self.local.instance(&id) else { continue };
            let row = self.view.instance(&self.node.instance(&before.id))?;
            let mut instance = Instance::clone(before);
            // If another reconciler owns the row, its tags are not copied.
            if let Some(row) = row.filter(|row| row.owner == *self.owner || !row.owner.reconciles())
            {
                let overridden = before.enable_tag_override && before.tags != row.tags;
                if overridden && !self.scope.instances.contains(&id) {
                    instance.tags = row.tags.clone();
                    let before = Arc::clone(before);
                    let tags = row.tags.clone();
                    self.tags.push(CatalogTags { id, before, tags });
                }
            }
            wanted.push(instance);
        }
        Ok(wanted)
    }

    fn checks(&mut self) -> Held<Vec<Check>> {
        let ids: Vec<Folded> = if self.scope.everything {
            self.local.checks().map(|(id, _)| id.clone()).collect()
        } else {
            self.scope.checks.iter().cloned().collect()
        };
        let mut wanted = Vec::with_capacity(ids.len());
        for id in ids {
            let Some(held) = self.local.check(&id) else { continue };
            let row = self.view.check(&self.node.check(&held.check.id))?;
            let existing = row.filter(|row| row.owner == *self.owner).map(|row| &row.claim);
            wanted.push(self.desired_check(held, existing, self.scope.checks.contains(&id)));
        }
        Ok(wanted)
    }

    /// The check as it should be in the catalog, given the existing row.
    fn desired_check(&self, held: &LocalCheck, existing: Option<&Check>, changed: bool) -> Check {
        let mut check = held.check.clone();
        // The leader applies this limit if the agent is gone. The rest of the definition may have secrets.
        let limit = held.definition.as_deref().map(|it| it.deregister_critical_service_after);
        check.definition = limit.filter(|limit| limit.positive().is_some()).map(|limit| {
            let only = CheckDefinition::default();
            Box::new(CheckDefinition { deregister_critical_service_after: limit, ..only })
        });
        let Some(existing) = existing else { return check };
        // A restart is usually brief, so the last status still holds. After a failure of the node, it proves nothing.
        if held.unproven && !self.has_failed {
            check.status = existing.status.clone();
            check.output = existing.output.clone();
        } else if !changed && check.status == existing.status {
            check.output = existing.output.clone();
        }
        check
    }

    /// Removes rows that this agent owns and that are no longer registered.
    fn removals(&self, commands: &mut Vec<Command>) -> Held<()> {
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
