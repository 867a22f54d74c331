//! Instances, and the indexes of their services.
//!
//! A service has a [`ServiceMark`] as long as it has instances. Afterwards the table's
//! `service_extinct` index is used instead, so that no index decreases and nothing is kept for ever.

use super::nodes::NodeMarks;
use super::rows::{Name, Needed, Rows, Touch, Visible, stored_in};
use super::vips::has_labels;
use crate::keys::{InstanceKey, NodeKey};
use crate::state::{State, Tx};
use crate::{Interest, Rejection, ServiceKey, ServiceMark, Watch};
use model::{Instance, InstanceId, NodeName, Owner, Row, Tenant};
use std::sync::Arc;

/// Instances by node and id; maintains the indexes by service, by variant and by address, and that of the mesh.
pub(crate) struct Instances;

/// The indexes of each service that has instances.
pub(crate) struct Services;

impl Rows for Instances {
    type Key = InstanceKey;
    type Row = Arc<Row<Instance>>;
    const COUNTED: Option<&'static str> = Some("instances");
    const INTEREST: fn(Tenant) -> Interest = Interest::Services;
    const NEEDED: Needed<Self> = |needs, key, row, gets| needs.instance(&key.node_key(), row, gets);
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::Services);
    const TOUCH: Touch<Self> = |to, key, old, new| {
        to.changes.touch_instance(key, old.clone());
        old.iter().chain(new).for_each(|row| to.touch_service_of(key.tenant, row));
        to.nodes.extend(old.as_ref().map(|_| key.node_key()));
        to.touch(Watch::Node(key.node_key()));
    };
    const VISIBLE: Visible<Self> = |by, key, row| {
        by.whole_node(&key.node) || row.is_some_and(|row| by.instance(key.tenant, row))
    };
    const NAME: Name<Self> = |key| Some(format!("instance/{}/{}", key.node, key.id));

    #[inline]
    fn get(state: &State, key: &InstanceKey) -> Option<Arc<Row<Instance>>> {
        state.instance(key).cloned()
    }

    fn put(state: &mut State, key: &InstanceKey, row: Option<Arc<Row<Instance>>>) {
        let old = state.instances.put(key.tenant, key.sort_key(), row.clone());
        let old_owner = old.as_ref().map(|row| &row.owner);
        let new_owner = row.as_ref().map(|row| &row.owner);
        state
            .by_source
            .count(key.tenant, &key.node, old_owner, new_owner, |owned| &mut owned.instances);

        let old_claim = old.as_ref().map(|row| &row.claim);
        let new_claim = row.as_ref().map(|row| &row.claim);
        if old_claim.into_iter().chain(new_claim).any(has_labels) {
            state.declare(key, old_claim, new_claim);
        }

        state.follow_labels(key.tenant, old.as_deref(), row.as_deref());

        let is_in_mesh = |row: &&Arc<Row<Instance>>| crate::mesh::may_serve(row);
        let was_in_mesh = old.as_ref().filter(is_in_mesh).cloned();
        let in_mesh = row.as_ref().filter(is_in_mesh).cloned();
        state.mesh_instances.replace(key.tenant, was_in_mesh, in_mesh);

        if old_claim.into_iter().chain(new_claim).any(Instance::is_task) {
            state.follow_task(key, old.as_ref());
        }

        state.variants.replace(key.tenant, old_claim, new_claim);
        state.by_address.replace_instance(key.tenant, old.as_ref(), row.as_ref());
        state.service_instances.replace(key.tenant, old, row);
    }

    fn all(state: &State) -> impl Iterator<Item = (InstanceKey, Arc<Row<Instance>>)> {
        let key = |tenant, row: &Instance| NodeKey::new(tenant, &row.node).instance(&row.id);
        state.instances.iter().map(move |(tenant, row)| (key(tenant, row), Arc::clone(row)))
    }

    fn count(state: &State) -> usize {
        state.instances.len()
    }

    fn weight(_: &InstanceKey, row: Option<&Arc<Row<Instance>>>) -> u64 {
        let Some(instance) = row else { return 0 };
        let meta = instance.meta.iter().flatten().map(|(k, v)| k.len() + v.len());
        let opaque = instance.proxy.iter().chain(&instance.connect).map(|o| o.0.len());
        let ports = instance.ports.iter().map(|port| 64 + port.name.len() + port.protocol.len());
        let tags = instance.tags.iter().map(|tag| tag.len());
        448 + meta.chain(opaque).chain(tags).chain(ports).sum::<usize>() as u64
    }
}

impl Rows for Services {
    stored_in!(plain services: ServiceKey => ServiceMark);
    const COUNTED: Option<&'static str> = Some("services");
    const INTEREST: fn(Tenant) -> Interest = Interest::Services;
    const NEEDED: Needed<Self> = |needs, key, _, _| {
        needs.has(Interest::Services(key.tenant)) || needs.has(Interest::Service(key.clone()))
    };
    const TOUCH: Touch<Self> = |to, key, _, _| to.touch(Watch::Service(key.clone()));
    const VISIBLE: Visible<Self> = |by, key, _| by.service(key);
}

impl Tx<'_> {
    /// Writes an instance. Writing the same instance again changes nothing.
    pub fn put_instance(&mut self, mut instance: Instance) -> Result<(), Rejection> {
        let (node, node_row) = self.need_node(&instance.node)?;
        instance.details.shrink();
        instance.node.share_with(&node_row.name);
        let key = node.instance(&instance.id);
        if !self.state.task_ends.is_empty() && !self.admit_task(&key, &instance) {
            return Ok(());
        }

        if self.revives_guest(&key, &instance) {
            return Ok(());
        }

        let service = ServiceKey::new(self.tenant, &instance.service);
        instance.steer(self.state.steered(&service, &instance));
        self.state.share_with_siblings(&service, &mut instance);
        let old = self.state.instance(&key).cloned();
        let mut count = 1;
        if let Some(old) = &old {
            self.may_write(&old.owner, || {
                format!("instance {} on {}", instance.id, instance.node)
            })?;
            self.release(&key);
            if old.claim.looks_like(&instance) {
                self.take_over_instance(&key, old, instance);
                return Ok(());
            }
            let left = ServiceKey::new(self.tenant, &old.service);
            if left == service {
                count = 0;
            } else {
                self.service_changed(&left, true, -1);
            }
        }
        let row = self.row(instance, old.as_deref());
        self.replace_instance(&key, old, Some(row));
        self.service_changed(&service, true, count);
        self.instances_changed(&key);

        if count > 0 {
            self.resume_drain(&service, &key);
        }
        Ok(())
    }

    /// Removes an instance and its checks, if it exists.
    pub fn remove_instance(&mut self, node: &NodeName, id: &InstanceId) {
        let key = NodeKey::new(self.tenant, node).instance(id);
        let Some(row) = self.state.instance(&key) else { return self.forget_task_end(&key) };
        if self.may_remove(&row.owner) {
            self.remove_instance_at(&key);
        }
    }

    pub(super) fn write_instance(&mut self, key: &InstanceKey, row: Option<Row<Instance>>) {
        self.replace_instance(key, Instances::get(self.state, key), row);
    }

    /// The same if the caller has the previous version already.
    fn replace_instance(
        &mut self,
        key: &InstanceKey,
        old: Option<Arc<Row<Instance>>>,
        row: Option<Row<Instance>>,
    ) {
        self.touched.touch_instance(key, old.clone());
        let row = row.map(Arc::new);
        let task = |row: &Option<Arc<Row<Instance>>>| row.clone().filter(|row| row.is_task());
        let changed = match (task(&old), task(&row)) {
            (Some(task), None) | (None, Some(task)) => Some(task),
            _ => None,
        };
        if [&old, &row].into_iter().flatten().any(|row| row.cloud_map.is_some()) {
            let [old, row] = [&old, &row].map(|row| row.as_ref().map(|row| &row.claim));
            self.count_in_cloud_map(key, old, row);
        }
        let rows = (!self.state.vips.ranges.is_empty()).then(|| [old.clone(), row.clone()]);
        self.replace::<Instances>(key, old.clone(), row);
        if let Some(old) = old {
            self.remember_label_ends(&old.claim);
        }
        if let Some(rows) = rows {
            let [old, row] = rows.each_ref().map(|row| row.as_ref().map(|row| &row.claim));
            self.follow_vips(old, row);
        }
        if let Some(task) = changed {
            self.touch_same_task(&task);
        }
    }

    pub(super) fn remove_instance_at(&mut self, key: &InstanceKey) {
        let Some(row) = self.state.instance(key).cloned() else { return };
        let node = key.node_key();
        let checks: Vec<_> = self
            .state
            .checks_of_instance(key.tenant, key.node.as_str(), key.id.as_str())
            .map(|check| node.check(&check.id))
            .collect();
        for check in checks {
            self.remove_check_at(&check);
        }
        self.release(key);
        self.write_instance(key, None);
        self.service_changed(&ServiceKey::new(self.tenant, &row.service), true, -1);
        self.instances_changed(key);
    }

    /// Updates the indexes of a service: `health` always, `instances` only if `rows` is set. Adds
    /// `instances` to the number of instances.
    pub(crate) fn service_changed(&mut self, key: &ServiceKey, rows: bool, instances: i64) {
        let old = self.state.services.get(key).copied();
        let mut mark =
            old.unwrap_or(ServiceMark { instances: self.index, health: self.index, count: 0 });
        mark.health = self.index;
        if rows {
            mark.instances = self.index;
        }
        mark.count = mark.count.saturating_add_signed(instances);
        if mark.count == 0 {
            self.state.tables.service_extinct = self.index;
        }
        let new = (mark.count > 0).then_some(mark);
        if new != old {
            self.replace::<Services>(key, old, new);
        }
        self.touched.touch(Watch::Service(key.clone()));
    }

    pub(super) fn instances_changed(&mut self, key: &InstanceKey) {
        let node = key.node_key();
        self.state.tables.services = self.index;
        self.mark::<NodeMarks>(&node, Some(self.index));
        self.touched.touch(Watch::Node(node));
        self.touched.touch(Watch::Services(self.tenant));
    }

    /// Whoever writes an instance as it is becomes its author, and a reconciler also its owner. Readers see no change.
    fn take_over_instance(&mut self, key: &InstanceKey, old: &Row<Instance>, same: Instance) {
        let owner = if self.reconciles { self.owner } else { &old.owner };

        if *owner != old.owner || same.author != old.author {
            self.write_instance(key, Some(Row { owner: owner.clone(), ..old.with_claim(same) }));
        }
    }

    /// Invariant 1: a reconciler may replace rows of clients, but not those of other reconcilers.
    pub(super) fn may_write(
        &self,
        owner: &Owner,
        what: impl FnOnce() -> String,
    ) -> Result<(), Rejection> {
        if self.reconciles && owner != self.owner && owner.reconciles() {
            return Err(Rejection::OwnedByOther { what: what(), owner: owner.clone() });
        }
        Ok(())
    }

    /// Invariant 1: a reconciler removes only its own rows.
    pub(super) fn may_remove(&self, owner: &Owner) -> bool {
        !self.reconciles || owner == self.owner
    }
}

#[cfg(test)]
mod tests {
    use crate::entry::Command;
    use crate::tables::rig::{HELD, Rig, put_check, put_instance, put_node, service_key};
    use crate::{Rejection, ServiceMark};
    use model::Index;

    #[track_caller]
    fn check_mark(rig: &Rig, service: &str, instances: u64, health: u64, count: u64) {
        let instances = Index(instances);
        let health = Index(health);
        let mark = rig.view.service_mark(&service_key(service)).expect(HELD);
        assert_eq!(mark, ServiceMark { instances, health, count }, "{service}");
    }

    #[test]
    fn an_instance_needs_its_node() {
        let refusal = Rig::new().refuses(put_instance("n1", "web", "web"));
        assert_eq!(refusal, Rejection::MissingNode("n1".into()));
    }

    /// Story 25: what moves the index of a service, for `catalog/service` and for `health/service`.
    #[test]
    fn the_indexes_of_a_service_follow_its_instances_their_nodes_and_checks() {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 0, "10.0.0.1"));
        rig.does(put_node("n2", 0, "10.0.0.2"));
        rig.does(put_instance("n1", "web-1", "web"));
        check_mark(&rig, "web", 3, 3, 1);
        rig.does(put_instance("n2", "cache", "cache"));
        rig.does(put_instance("n1", "web-1", "Web"));
        check_mark(&rig, "web", 5, 5, 1);
        rig.does(put_check("n1", "http", "web-1", "passing"));
        check_mark(&rig, "WEB", 5, 6, 1);
        rig.does(put_check("n1", "alive", "", "passing"));
        check_mark(&rig, "web", 5, 7, 1);
        rig.does(put_check("n2", "alive", "", "passing"));
        check_mark(&rig, "web", 5, 7, 1);
        rig.does(put_node("n1", 0, "10.0.0.9"));
        check_mark(&rig, "web", 9, 9, 1);
        rig.does(put_instance("n2", "web-2", "web"));
        check_mark(&rig, "web", 10, 10, 2);
        rig.does(Command::RemoveInstance("n1".into(), "WEB-1".into()));
        check_mark(&rig, "web", 11, 11, 1);
        assert!(rig.check("n1", "http").is_none(), "its checks are removed with it");
        assert!(rig.check("n1", "alive").is_some(), "those of the node are kept");
    }

    #[test]
    fn a_missing_service_has_the_index_at_which_a_service_last_disappeared() {
        let mut rig = Rig::new();
        check_mark(&rig, "web", 1, 1, 0);
        rig.does(put_node("n1", 0, "10.0.0.1"));
        rig.does(put_instance("n1", "a", "web"));
        check_mark(&rig, "never", 2, 2, 0);
        rig.does(Command::RemoveInstance("n1".into(), "a".into()));
        rig.does(put_instance("n1", "b", "cache"));
        check_mark(&rig, "web", 3, 3, 0);
        check_mark(&rig, "never", 3, 3, 0);
        check_mark(&rig, "cache", 4, 4, 1);
    }

    #[test]
    fn an_instance_that_changes_its_service_is_removed_from_the_old_one() {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 0, "10.0.0.1"));
        rig.does(put_instance("n1", "a", "web"));
        rig.does(put_check("n1", "http", "a", "passing"));
        rig.does(put_instance("n1", "a", "cache"));
        check_mark(&rig, "web", 4, 4, 0);
        check_mark(&rig, "cache", 4, 4, 1);
        rig.does(Command::RemoveCheck("n1".into(), "http".into()));
        check_mark(&rig, "cache", 4, 5, 1);
    }
}
