//! Tasks that both Marathon and Mesos list: two rows, but one endpoint.
//!
//! Each source registers a task on the same node, as `marathon:TASK` and `mesos:TASK`. While both rows
//! exist, [`why`](crate::why) withholds Mesos's row: Marathon knows more about its own tasks. The worst
//! check of both rows determines the health of the one that is served.
//!
//! So a change of one row can change the responses with the other, whose keys are touched, too.

use crate::keys::{NodeKey, ServiceKey};
use crate::state::{State, Tx};
use crate::tables::sorted::SortKey;
use model::{Instance, InstanceId, Row, Tenant};
use std::sync::Arc;

/// The prefix of the ids of instances that are served.
const SERVED: &str = "marathon:";
/// The prefix of the ids of instances that are withheld if the other exists.
const WITHHELD: &str = "mesos:";

/// The id that the other source gives to the task with this instance id.
pub(crate) fn other_id(id: &InstanceId) -> Option<InstanceId> {
    let replaced =
        |own, other| Some(InstanceId::new([other, id.as_str().strip_prefix(own)?].concat()));

    replaced(SERVED, WITHHELD).or_else(|| replaced(WITHHELD, SERVED))
}

impl State {
    /// The row that is served instead of this one.
    #[inline]
    pub(crate) fn served_instead(
        &self,
        tenant: Tenant,
        instance: &Instance,
    ) -> Option<&Arc<Row<Instance>>> {
        if instance.is_task() { self.same_task(tenant, instance, WITHHELD, SERVED) } else { None }
    }

    /// The row that is withheld because this one is served.
    #[inline]
    pub(crate) fn withheld_for(
        &self,
        tenant: Tenant,
        instance: &Instance,
    ) -> Option<&Arc<Row<Instance>>> {
        if instance.is_task() { self.same_task(tenant, instance, SERVED, WITHHELD) } else { None }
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
