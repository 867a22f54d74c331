//! Gives a task one verdict if Marathon and Mesos both list it: an end that one of them confirms counts for both.
//!
//! The catalog then keeps a marker in place of the other source's row (`catalog/tables/task_ends`).

use super::{SetWriter, removed_row};
use catalog::{Command, IfCached, NodeKey, View};
use model::{InstanceId, NodeName, Tenant};
use reconcile::Desired;
use rutter_core::Set;

impl SetWriter {
    /// Extends the removals of tasks whose end is confirmed to the other row of each task.
    pub(super) fn confirm_ends(&self, view: &View, set: &Set, removals: &mut [Command]) {
        if !view.has_tenure(Tenant::DEFAULT, &self.owner) {
            return;
        }

        for command in removals {
            let is_task = removed_row(view, command).is_some_and(|row| row.is_task());

            if let Command::RemoveInstance(node, id) = command
                && is_task
                && set.ended.contains(id)
                && !set.given_up.contains(id)
            {
                *command = Command::EndTask(node.clone(), id.clone());
            }
        }
    }

    /// The commands that remove this source's markers of tasks that it no longer lists either.
    pub(super) fn obsolete_task_ends(&self, view: &View, set: &Set) -> IfCached<Vec<Command>> {
        let mut commands = Vec::new();

        for key in view.ended_tasks(Tenant::DEFAULT, &self.owner)? {
            let id = InstanceId::new(key.id.as_str());
            let is_dropped =
                !self.ids.contains(&id) && (!set.is_partial() || set.ended.contains(&id));

            if is_dropped {
                commands.push(Command::RemoveInstance(NodeName::new(key.node.as_str()), id));
            }
        }

        Ok(commands)
    }
}

/// Removes the tasks from the desired rows whose end the other source has confirmed.
pub(super) fn leave_out_ended(view: &View, desired: &mut Desired) -> IfCached<()> {
    for node in &mut desired.nodes {
        let key = NodeKey::new(Tenant::DEFAULT, &node.name);

        let mut ended = Vec::new();
        for task in node.instances.iter().filter(|instance| instance.is_task()) {
            if view.has_task_ended(&key.instance(&task.id))? {
                ended.push(task.id.clone());
            }
        }

        node.instances.retain(|instance| !ended.contains(&instance.id));
        node.checks.retain(|check| !ended.contains(&check.instance));
    }

    Ok(())
}
