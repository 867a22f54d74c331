//! Tasks whose end one source has confirmed, while the other source of the same task still lists it.
//!
//! Marathon and Mesos each have a row for a task (`same_task`). The first confirmed end removes both rows. The other
//! source may be unreachable for days and would then write its row again, so a marker takes the place of that row. The
//! marker is removed when that source drops the task too, or when the first source lists the task again.

use super::rows::{Rows, Visible, stored_in};
use crate::keys::{InstanceKey, NodeKey};
use crate::same_task::other_id;
use crate::state::{State, Tx};
use crate::{IfCached, Interest, View};
use model::{Instance, InstanceId, NodeName, Owner, Tenant};

/// The source that must not write each of these instances again.
pub(crate) struct TaskEnds;

impl Rows for TaskEnds {
    stored_in!(plain task_ends: InstanceKey => Owner);
    const COUNTED: Option<&'static str> = Some("task_ends");
    const INTEREST: fn(Tenant) -> Interest = Interest::Services;
    // The id of a task names its app. A source needs these permissions in any case.
    const VISIBLE: Visible<Self> = |by, _, _| by.any(|permissions| permissions.reads_registry());
}

impl View {
    /// The instances of a source that were removed because another source has confirmed the end of their task.
    pub fn ended_tasks<'v>(
        &'v self,
        tenant: Tenant,
        source: &'v Owner,
    ) -> IfCached<impl Iterator<Item = &'v InstanceKey>> {
        self.holds(|| Interest::Services(tenant))?;

        let ends = self.state().task_ends.iter();
        let own = ends.filter(move |(key, owner)| key.tenant == tenant && *owner == source);
        Ok(own.map(|(key, _)| key))
    }

    /// Whether this instance is one of them, for any source.
    pub fn has_task_ended(&self, key: &InstanceKey) -> IfCached<bool> {
        self.holds(|| Interest::Services(key.tenant))?;

        Ok(self.state().task_ends.contains_key(key))
    }
}

impl Tx<'_> {
    /// Removes an instance together with the other row of its task.
    pub fn end_task(&mut self, node: &NodeName, id: &InstanceId) {
        let node_key = NodeKey::new(self.tenant, node);
        let own = self.state.instance(&node_key.instance(id));
        let own = own.filter(|row| self.may_remove(&row.owner));
        let other = own.and_then(|row| self.state.other_row(self.tenant, row)).cloned();

        self.remove_instance(node, id);

        // Stored logs have sources without a tenure, which never removed the marker.
        if let Some(other) = other.filter(|row| self.state.has_tenure(self.tenant, &row.owner)) {
            let key = node_key.instance(&other.id);
            self.remove_instance_at(&key);
            self.write::<TaskEnds>(&key, Some(other.owner.clone()));
        }
    }

    /// Decides whether an instance may be written, and removes the markers that the write contradicts.
    pub(super) fn admit_task(&mut self, key: &InstanceKey, instance: &Instance) -> bool {
        if self.reconciles && self.state.task_ends.contains_key(key) {
            return false;
        }

        self.mark::<TaskEnds>(key, None);

        // A task with a persistent volume starts again under its id.
        if let Some(other) = other_id(&instance.id) {
            self.mark::<TaskEnds>(&key.node_key().instance(&other), None);
        }

        true
    }

    /// Removes the marker of an instance that its source no longer lists.
    pub(super) fn forget_task_end(&mut self, key: &InstanceKey) {
        if self.state.task_ends.get(key).is_some_and(|owner| self.may_remove(owner)) {
            self.write::<TaskEnds>(key, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::entry::{Command, TakeLease};
    use crate::tables::leases::Tenure;
    use crate::tables::rig::{Rig, put_node};
    use model::{Instance, Mesos, Owner, Tenant};
    use std::sync::Arc;

    /// Executes steps such as `mesos ends`, and returns the sources that have a row or a marker afterwards.
    fn after(steps: &str) -> String {
        rows_and_markers(run(steps).view.state())
    }

    fn run(steps: &str) -> Rig {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 0, "10.0.0.1"));

        for step in steps.split(", ") {
            let (kind, action) = step.split_once(' ').expect("a source and an action");
            let owner = Owner::source(kind, "main");
            let fence = rig.view.lease(Tenant::DEFAULT, &owner).map(|lease| lease.term);
            rig.run_fenced(owner, fence, command(kind, action));
        }
        rig
    }

    fn rows_and_markers(state: &crate::State) -> String {
        let rows = state.instances.iter().map(|(_, row)| row.id.to_string());
        let markers = state.task_ends.keys().map(|key| format!("no {}", key.id));
        rows.chain(markers).collect::<Vec<_>>().join(", ")
    }

    fn command(kind: &str, action: &str) -> Command {
        let (action, task) = action.split_once(' ').unwrap_or((action, "t"));
        let id = format!("{kind}:{task}").as_str().into();

        match action {
            "starts" => Command::TakeLease(TakeLease {
                holder: Some("n1".into()),
                expected: None,
                tenure: Some(Tenure::default()),
            }),
            "lists" => {
                let mut task = Instance { node: "n1".into(), id, ..Instance::default() };
                task.mesos = Some(Arc::new(Mesos::Task(Box::default())));
                Command::PutInstance(Box::new(task))
            }
            "ends" => Command::EndTask("n1".into(), id),
            "drops" => Command::RemoveInstance("n1".into(), id),
            _ => panic!("{action}"),
        }
    }

    #[test]
    fn a_restore_keeps_the_tasks_and_the_ends_that_the_cluster_knows() {
        let saved = "marathon starts, mesos starts, marathon lists, mesos lists";

        for (later, expected) in [
            ("marathon lists u", "marathon:t, marathon:u, mesos:t"),
            ("marathon lists u, marathon drops", "marathon:u, mesos:t"),
            ("mesos lists u, mesos ends", "mesos:u, no marathon:t"),
        ] {
            let mut backup = run(saved).view.state().clone();
            crate::restore::tasks::keep(
                run(&format!("{saved}, {later}")).view.state(),
                &mut backup,
            )
            .unwrap();
            assert_eq!(rows_and_markers(&backup), expected, "{later}");
        }

        // A new cluster whose sources have read nothing yet.
        let mut backup = run(saved).view.state().clone();
        crate::restore::tasks::keep(run("marathon starts").view.state(), &mut backup).unwrap();
        assert_eq!(rows_and_markers(&backup), "marathon:t, mesos:t");
    }

    #[test]
    fn the_first_confirmed_end_counts_for_both_rows() {
        let both = "marathon starts, mesos starts, marathon lists, mesos lists";

        for (steps, expected) in [
            ("mesos drops", "marathon:t"),
            ("mesos ends", "no marathon:t"),
            ("marathon ends", "no mesos:t"),
            ("mesos ends, marathon lists", "no marathon:t"),
            ("mesos ends, marathon drops", ""),
            ("mesos ends, marathon ends", ""),
            ("mesos ends, mesos lists, marathon lists", "marathon:t, mesos:t"),
        ] {
            assert_eq!(after(&format!("{both}, {steps}")), expected, "{steps}");
        }
    }

    #[test]
    fn the_row_of_an_older_version_stays() {
        assert_eq!(after("mesos starts, marathon lists, mesos lists, mesos ends"), "marathon:t");
    }
}
