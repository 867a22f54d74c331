//! Keeps the two rows of a task together when its host gets another node, for example because an agent has joined there.
//!
//! The catalog counts the rows of Marathon and Mesos as one task only while they are on the same node, but each source
//! moves its own rows in its own time. Alone, the row of Mesos would be served although Marathon knows that the task is
//! unhealthy. Therefore Marathon goes first and removes both rows from the old node, and Mesos waits for that.

use super::{SetWriter, removed_row};
use crate::place::Places;
use catalog::{Command, IfCached, NodeKey, View};
use model::{Instance, InstanceId, Row, Tenant};
use reconcile::{Desired, DesiredNode};
use rutter_core::Listed;
use std::collections::{BTreeMap, BTreeSet};

impl SetWriter {
    /// Whether one of these instances is a task whose host has got another node since the last full pass.
    pub(super) fn has_moved_task<'l>(
        &mut self,
        view: &View,
        listed: impl Iterator<Item = &'l Listed>,
    ) -> IfCached<bool> {
        let mut tasks = listed.filter(|it| it.registration.instance.is_task()).peekable();
        let Some(used) = &self.places else { return Ok(false) };
        if tasks.peek().is_none() || used.is_of(view) {
            return Ok(false);
        }

        let latest = match self.latest_places.take().filter(|latest| latest.is_of(view)) {
            Some(latest) => latest,
            None => Places::new(&self.this, view)?,
        };
        let has_moved = tasks.any(|task| used.of(&task.host).node != latest.of(&task.host).node);

        self.latest_places = Some(latest);
        Ok(has_moved)
    }

    /// Makes the removals of tasks that move also remove the row of Mesos, which would otherwise stay behind alone.
    pub(super) fn clear_old_nodes(&self, view: &View, desired: &Desired, removals: &mut [Command]) {
        if !view.has_tenure(Tenant::DEFAULT, &self.owner) {
            return;
        }

        let mut pairs = BTreeMap::new();
        for command in removals {
            if let Some(row) = removed_row(view, command)
                && view.withheld_for(Tenant::DEFAULT, row).is_some()
            {
                pairs.insert(&row.id, (row, command));
            }
        }

        for instance in desired.nodes.iter().flat_map(|node| &node.instances) {
            if let Some((row, command)) = pairs.remove(&instance.id) {
                *command = Command::EndTask(row.node.clone(), row.id.clone());
            }
        }
    }
}

/// Puts the desired tasks back on their present nodes if these removals would take them away from the row of Marathon.
///
/// Returns the ids of those tasks.
pub(super) fn wait_for_marathon(
    view: &View,
    removals: &[Command],
    desired: &mut Desired,
) -> IfCached<BTreeSet<InstanceId>> {
    // Without a tenure, no source would ever move that row.
    let has_marathon = |row: &&Row<Instance>| {
        let served = view.served_instead(Tenant::DEFAULT, row);
        served.is_some_and(|served| view.has_tenure(Tenant::DEFAULT, &served.owner))
    };
    let leaving = removals.iter().filter_map(|command| removed_row(view, command));
    let present = BTreeMap::from_iter(leaving.filter(has_marathon).map(|row| (&row.id, row)));
    if present.is_empty() {
        return Ok(BTreeSet::new());
    }

    let mut waiting = BTreeSet::new();
    let mut old_nodes = Vec::new();
    for node in &mut desired.nodes {
        for task in node.instances.extract_if(.., |task| present.contains_key(&task.id)) {
            let row = present[&task.id];
            let mut old_node = beside(view, row, task)?;

            old_node.checks.extend(node.checks.extract_if(.., |check| check.instance == row.id));
            old_node.checks.iter_mut().for_each(|check| check.node = row.node.clone());

            waiting.insert(row.id.clone());
            old_nodes.push(old_node);
        }
    }

    desired.nodes.append(&mut old_nodes);
    Ok(waiting)
}

/// The node of a row as it is, with this task in place of that row.
fn beside(view: &View, row: &Instance, task: Instance) -> IfCached<DesiredNode> {
    let node = view.node_row(&NodeKey::new(Tenant::DEFAULT, &row.node))?;
    let task = Instance { node: row.node.clone(), address: row.address.clone(), ..task };

    Ok(DesiredNode {
        name: row.node.clone(),
        address: node.map(|node| node.address.clone()).unwrap_or_default(),
        instances: vec![task],
        checks: Vec::new(),
    })
}

#[cfg(test)]
mod tests;
