//! Tasks that both Marathon and Mesos list: two rows, but one endpoint.
//!
//! Each source registers a task on the same node, as `marathon:TASK` and `mesos:TASK`. While both rows exist, Marathon's
//! row stands for the task, because Marathon knows more about its own tasks. The lists of a [`View`] have only that row,
//! and the worst check of both rows determines its health. `lone` judges the tasks that Marathon does not list yet.
//!
//! So a change of one row can change the responses with the other, whose keys are touched, too. Decision 0088.

pub(crate) mod lone;

use crate::keys::{InstanceKey, NodeKey, ServiceKey};
use crate::state::{State, Tx};
use crate::tables::sorted::SortKey;
use crate::{IfCached, Interest, View};
use model::{Check, Folded, Instance, InstanceId, Row, Tenant};
use std::sync::Arc;

/// The prefixes of the ids that the sources give to tasks.
const MARATHON: &str = "marathon:";
const MESOS: &str = "mesos:";

/// The stored rows of one task.
#[derive(Debug, Clone, Copy, Default)]
pub struct TaskRows<'r> {
    /// The row of the Marathon source.
    pub marathon: Option<&'r Row<Instance>>,
    /// The row of the Mesos source.
    pub mesos: Option<&'r Row<Instance>>,
}

impl<'r> TaskRows<'r> {
    fn of(rows: impl Iterator<Item = &'r Row<Instance>>) -> TaskRows<'r> {
        let mut task = TaskRows::default();

        for row in rows {
            if row.id.as_str().starts_with(MARATHON) {
                task.marathon = Some(row);
            } else if row.id.as_str().starts_with(MESOS) {
                task.mesos = Some(row);
            }
        }

        task
    }
}

/// An id that both rows of a task share, for readers of the history, which has the stored rows.
pub fn common_id(id: &InstanceId) -> Folded {
    match id.as_str().strip_prefix(MESOS) {
        Some(task) => Folded::new(&[MARATHON, task].concat()),
        None => id.fold(),
    }
}

/// The id that the other source gives to the task with this instance id.
pub(crate) fn other_id(id: &InstanceId) -> Option<InstanceId> {
    let replaced =
        |own, other| Some(InstanceId::new([other, id.as_str().strip_prefix(own)?].concat()));

    replaced(MARATHON, MESOS).or_else(|| replaced(MESOS, MARATHON))
}

impl View {
    /// The instance with this key, or for either key of a task, the row that stands for the task.
    ///
    /// Unlike [`View::instance`], it also makes sure that the view holds all that decides about its health.
    pub fn instance_for(&self, key: &InstanceKey) -> IfCached<Option<&Arc<Row<Instance>>>> {
        let Some(stored) = self.instance(key)? else { return Ok(None) };
        let row = self.state().served_instead(key.tenant, stored).unwrap_or(stored);

        if row.is_task() {
            self.holds(|| Interest::Service(ServiceKey::new(key.tenant, &row.service)))?;
        }
        Ok(Some(row))
    }

    /// Both stored rows of a task, given one of them. This is for the sources that write them.
    pub fn rows_of_task<'v>(&'v self, tenant: Tenant, row: &'v Row<Instance>) -> TaskRows<'v> {
        let other = self.state().other_row(tenant, row).map(Arc::as_ref);

        TaskRows::of(other.into_iter().chain([row]))
    }

    /// The check of a task that only Mesos lists, although a Marathon source knows its app. It is among
    /// [`View::checks_for`], but in no table.
    #[inline]
    pub fn unconfirmed_check(&self, tenant: Tenant, row: &Instance) -> Option<&Arc<Row<Check>>> {
        self.state().lone_tasks.check_of(tenant, row)
    }
}

impl State {
    /// Whether readers get this row, because no other row stands for its task.
    #[inline]
    pub(crate) fn stands_for_itself(&self, tenant: Tenant, instance: &Instance) -> bool {
        self.served_instead(tenant, instance).is_none()
    }

    /// The row that is served instead of this one.
    #[inline]
    pub(crate) fn served_instead(
        &self,
        tenant: Tenant,
        instance: &Instance,
    ) -> Option<&Arc<Row<Instance>>> {
        if instance.is_task() { self.same_task(tenant, instance, MESOS, MARATHON) } else { None }
    }

    /// The row that is withheld because this one is served.
    #[inline]
    pub(crate) fn withheld_for(
        &self,
        tenant: Tenant,
        instance: &Instance,
    ) -> Option<&Arc<Row<Instance>>> {
        if instance.is_task() { self.same_task(tenant, instance, MARATHON, MESOS) } else { None }
    }

    /// The other row of the same task, whichever is served.
    pub(crate) fn other_row(
        &self,
        tenant: Tenant,
        instance: &Instance,
    ) -> Option<&Arc<Row<Instance>>> {
        self.withheld_for(tenant, instance).or_else(|| self.served_instead(tenant, instance))
    }

    /// The row of the task with the other prefix.
    fn same_task(
        &self,
        tenant: Tenant,
        instance: &Instance,
        own: &str,
        other: &str,
    ) -> Option<&Arc<Row<Instance>>> {
        let id = [other, instance.id.as_str().strip_prefix(own)?].concat();
        let row = self.instances.get(tenant, SortKey([instance.node.as_str(), &id, ""]))?;
        row.is_task().then_some(row)
    }
}

impl Tx<'_> {
    /// Touches the other row of a task, because this one was added or removed.
    pub(crate) fn touch_same_task(&mut self, instance: &Instance) {
        if let Some(other) = self.state.other_row(self.tenant, instance).cloned() {
            self.touch_row(other, true);
        }
    }

    /// Touches a row that is unchanged itself: its service's index of the health, and with `rows` also that
    /// of the instances.
    pub(crate) fn touch_row(&mut self, row: Arc<Row<Instance>>, rows: bool) {
        let key = NodeKey::new(self.tenant, &row.node).instance(&row.id);
        let service = ServiceKey::new(self.tenant, &row.service);
        self.touched.touch_instance(&key, Some(row));
        self.service_changed(&service, rows, 0);
    }
}

#[cfg(test)]
mod tests;
