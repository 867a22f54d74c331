//! Keeps the running cluster's tasks of Marathon and Mesos in a restore.
//!
//! They mirror an orchestrator, which the restore does not take back. The tasks of the backup are mostly dead, and would be
//! served until their source is read again, which may be never if it is unreachable.

use crate::state::{State, Tx};
use crate::watch::EntryChanges;
use crate::{NodeKey, Rejection};
use model::{Instance, Owner, Row, Tenant};
use std::collections::BTreeSet;
use std::sync::Arc;

const TENANT: Tenant = Tenant::DEFAULT;

/// Replaces the tasks of each source that has tasks or markers in the running cluster. A new cluster has none, and gets
/// the backup's.
pub(crate) fn keep(running: &State, backup: &mut State) -> Result<(), Rejection> {
    let sources = BTreeSet::from_iter(
        tasks(running).map(|task| &task.owner).chain(running.task_ends.values()),
    );

    for source in sources {
        let mut tx = Tx {
            index: backup.index,
            state: backup,
            time: running.time,
            tenant: TENANT,
            owner: source,
            // The rows are taken as they are, whoever has had their keys in the backup.
            reconciles: false,
            touched: EntryChanges::default(),
            before: Vec::new(),
        };
        tx.remove_ended_tasks(running, source);

        for task in tasks(running).filter(|task| task.owner == *source) {
            tx.copy_task(running, task)?;
        }
    }

    // A marker stands in for a row, so it must not be beside one.
    for (key, source) in &running.task_ends {
        if backup.instance(key).is_none() {
            backup.task_ends.insert(key.clone(), source.clone());
        }
    }
    Ok(())
}

fn tasks(state: &State) -> impl Iterator<Item = &Arc<Row<Instance>>> {
    state.instances.of(TENANT).filter(|row| row.is_task() && row.owner.is_source_of_cluster())
}

impl Tx<'_> {
    fn remove_ended_tasks(&mut self, running: &State, source: &Owner) {
        let has_ended = |task: &&Arc<Row<Instance>>| {
            let key = NodeKey::new(TENANT, &task.node).instance(&task.id);

            task.owner == *source && running.instance(&key).is_none()
        };

        for task in Vec::from_iter(tasks(self.state).filter(has_ended).cloned()) {
            self.remove_instance(&task.node, &task.id);
        }
    }

    fn copy_task(&mut self, running: &State, task: &Instance) -> Result<(), Rejection> {
        let node = NodeKey::new(TENANT, &task.node);
        if self.state.node(&node).is_none()
            && let Some(row) = running.node(&node)
        {
            // The backup may know the node's ID under another name. Its source or its agent writes the ID again.
            self.put_node(model::Node { id: None, ..row.claim.clone() })?;
        }
        self.put_instance(task.clone())?;

        // The other checks are an operator's drains, which the restore takes back.
        let checks = running.checks_of_instance(TENANT, task.node.as_str(), task.id.as_str());
        for check in checks.filter(|check| check.owner == *self.owner) {
            self.put_check(check.claim.clone())?;
        }
        Ok(())
    }
}
