//! Keeps the two rows of a task together when its host gets another node, for example because an agent has joined there.
//!
//! The catalog counts the rows of Marathon and Mesos as one task only while they are on the same node, but each source
//! moves its own rows in its own time. Alone, the row of Mesos would be served although Marathon knows that the task is
//! unhealthy. Therefore Marathon goes first and removes both rows from the old node, and Mesos waits for that.
//!
//! Both sources move as soon as the agent has joined. If a task ended while only Marathon had a row, no marker would tell
//! Mesos so, and the source of an unreachable Mesos would bring the task back.

use super::{SetWriter, removed_row};
use crate::place::Places;
use catalog::{Command, IfCached, NodeKey, View, Watch};
use model::{Instance, InstanceId, Row, Tenant};
use reconcile::{Desired, DesiredNode};
use rutter_core::{Listed, Subscription};
use std::collections::{BTreeMap, BTreeSet};

impl SetWriter {
    /// Subscribes to the nodes if these rows have a task. Other sources can move their rows in their regular full pass.
    pub(super) fn watch_nodes_of_tasks(&mut self, desired: &Desired) {
        let mut instances = desired.nodes.iter().flat_map(|node| &node.instances);

        if self.nodes.is_none() && instances.any(Instance::is_task) {
            self.nodes = Some(self.access.reader.subscribe(&[Watch::Nodes(Tenant::DEFAULT)]));
        }
    }

    /// Brings the next full pass forward if an agent has joined or left since the last one.
    pub(super) fn plan_moves(&mut self) {
        let has_tasks = self.nodes.is_some();
        let is_planned = self.due <= self.earliest_move;
        // A failed pass is repeated after a backoff, which this must not shorten.
        let has_failed = self.applied.is_none();
        if !has_tasks || is_planned || has_failed {
            return;
        }

        let view = self.access.reader.view();
        if self.update_latest_places(&view).is_ok()
            && let (Some(used), Some(latest)) = (&self.places, &self.latest_places)
            && !used.serves_as(latest)
        {
            self.matched = None;
            self.due = self.earliest_move;
        }
    }

    /// Makes `latest_places` those of this view, or `None` if no node has changed since the last full pass.
    fn update_latest_places(&mut self, view: &View) -> IfCached<()> {
        if self.places.as_ref().is_none_or(|used| used.is_of(view)) {
            self.latest_places = None;
        } else if !self.latest_places.as_ref().is_some_and(|latest| latest.is_of(view)) {
            self.latest_places = Some(Places::new(&self.this, view)?);
        }

        Ok(())
    }

    /// Whether one of these instances is a task whose host has got another node since the last full pass.
    pub(super) fn has_moved_task<'l>(
        &mut self,
        view: &View,
        listed: impl Iterator<Item = &'l Listed>,
    ) -> IfCached<bool> {
        let mut tasks = listed.filter(|it| it.registration.instance.is_task()).peekable();
        if tasks.peek().is_none() {
            return Ok(false);
        }

        self.update_latest_places(view)?;
        let (Some(used), Some(latest)) = (&self.places, &self.latest_places) else {
            return Ok(false);
        };

        Ok(tasks.any(|task| used.of(&task.host).node != latest.of(&task.host).node))
    }

    /// Makes the removals of tasks that move also remove the row of Mesos, which would otherwise stay behind alone.
    pub(super) fn clear_old_nodes(&self, view: &View, desired: &Desired, removals: &mut [Command]) {
        if !view.has_tenure(Tenant::DEFAULT, &self.owner) {
            return;
        }

        let mut pairs = BTreeMap::new();
        for command in removals {
            if let Some(row) = removed_row(view, command)
                && view.rows_of_task(Tenant::DEFAULT, row).mesos.is_some_and(|it| it.id != row.id)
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

/// Waits for a change of these nodes, and for ever without a subscription.
pub(super) async fn next_change(nodes: Option<&Subscription>) {
    match nodes {
        Some(nodes) => nodes.changed().await,
        None => std::future::pending().await,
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
        let marathon = view.rows_of_task(Tenant::DEFAULT, row).marathon;
        marathon.is_some_and(|it| it.id != row.id && view.has_tenure(Tenant::DEFAULT, &it.owner))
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
