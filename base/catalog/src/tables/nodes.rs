//! Nodes. Their key is the name; the id distinguishes machines.
//!
//! Writing a node with the id of an existing node but another name renames that node and removes
//! everything registered on it. The name of a node with another id is reserved while that node is
//! alive, which means that its liveness check is not critical. A node without that check gives its name
//! to any id.
//!
//! A source creates nodes for addresses without an agent. It never changes nodes of other owners, any
//! owner may take over its nodes, and it removes them only if nothing is registered on them. These
//! rules are enforced here and not by the source, so that a concurrent registration is never lost.
//!
//! Source: observed on Consul 1.21 (stories 21 and 22).

use super::rows::{Name, Needed, Rows, Touch, Visible, replace, stored_in};
use crate::keys::{InstanceKey, NodeKey};
use crate::state::{State, Tx};
use crate::{Interest, Rejection, Watch};
use model::{CheckId, Folded, Index, Node, NodeName, Owner, Row, Status, Tenant};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Nodes by name; maintains the indexes by id and by address.
pub(crate) struct Nodes;

/// The index of the last change of each node or of one of its instances.
pub(crate) struct NodeMarks;

impl Rows for Nodes {
    stored_in!(nodes: NodeKey => Arc<Row<Node>>);
    const COUNTED: Option<&'static str> = Some("nodes");
    const INTEREST: fn(Tenant) -> Interest = Interest::Nodes;
    const NEEDED: Needed<Self> = |needs, key, row, gets| needs.node(key, row, gets);
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::Nodes);
    const TOUCH: Touch<Self> = |to, key, _, _| to.touch_whole_node(key.clone());
    const VISIBLE: Visible<Self> = |by, key, _| by.node(key);
    const NAME: Name<Self> = |key| Some(format!("node/{}", key.node));

    fn put(state: &mut State, key: &NodeKey, row: Option<Arc<Row<Node>>>) {
        let new = row.as_ref().and_then(|row| row.id);
        let new_owner = row.as_ref().map(|row| row.owner.clone());
        let new_address = row.as_ref().map(|row| row.address.clone());
        let old = replace(&mut state.nodes, key, row);
        let old_address = old.as_ref().map(|old| &old.address);
        state.by_address.move_node(key, old_address, new_address.as_ref());

        let old_owner = old.as_ref().map(|old| &old.owner);
        state
            .by_source
            .count(key.tenant, &key.node, old_owner, new_owner.as_ref(), |owned| &mut owned.nodes);
        let old = old.and_then(|old| old.id);
        if let Some(id) = old.filter(|id| Some(*id) != new)
            && state.node_ids.get(&(key.tenant, id)) == Some(key)
        {
            state.node_ids.remove(&(key.tenant, id));
        }
        if let Some(id) = new {
            state.node_ids.insert((key.tenant, id), key.clone());
        }
    }

    fn weight(_: &NodeKey, row: Option<&Arc<Row<Node>>>) -> u64 {
        row.map_or(0, |node| {
            let meta = node.meta.iter().flatten().map(|(k, v)| k.len() + v.len());
            256 + meta.sum::<usize>() as u64
        })
    }
}

impl Rows for NodeMarks {
    stored_in!(plain node_marks: NodeKey => Index);
    const INTEREST: fn(Tenant) -> Interest = Interest::Services;
    const NEEDED: Needed<Self> = |needs, key, _, _| needs.has_instances_of(key);
    const TOUCH: Touch<Self> = |to, key, _, _| to.touch(Watch::Node(key.clone()));
    const VISIBLE: Visible<Self> = |by, key, _| by.node(key);
}

impl Tx<'_> {
    /// Writes a node. Writing the same node again changes nothing.
    pub fn put_node(&mut self, node: Node) -> Result<(), Rejection> {
        let key = NodeKey::new(self.tenant, &node.name);
        if self.reconciles && self.owner.is_source() && self.has_other_owner(&key) {
            return Ok(());
        }
        let renamed = node.id.and_then(|id| {
            self.state.node_ids.get(&(self.tenant, id)).filter(|held| **held != key).cloned()
        });
        self.check_name(&key, &node, renamed.is_some())?;
        let mut old = self.state.nodes.get(&key).cloned();
        if let Some(old) = &old {
            self.may_write_node(old)?;
            if old.claim == node {
                self.take_over_node(&key, old);
                return Ok(());
            }
        }
        if let Some(from) = renamed {
            old = self.state.nodes.get(&from).cloned();
            if let Some(old) = &old {
                self.may_write_node(old)?;
            }
            self.release_name(&from);
        }
        let row = self.row(node, old.as_deref());
        self.write_node(&key, Some(row));
        self.node_changed(&key);
        Ok(())
    }

    /// Creates a node, unless it exists.
    ///
    /// The new node has no owner, so that any writer may replace it, also a reconciler: a write
    /// that only needs the name must not prevent the registration of the address.
    pub fn ensure_node(&mut self, name: NodeName) {
        let key = NodeKey::new(self.tenant, &name);
        if self.state.nodes.contains_key(&key) {
            return;
        }
        let row = self.row(Node { name, ..Node::default() }, None);
        self.write_node(&key, Some(Row { owner: Owner::nobody(), ..row }));
        self.node_changed(&key);
    }

    /// Removes a node with its instances, checks and sessions, if it exists.
    pub fn remove_node(&mut self, name: &NodeName) {
        let key = NodeKey::new(self.tenant, name);
        let Some(row) = self.state.nodes.get(&key) else { return };
        if !self.may_remove(&row.owner) {
            return;
        }
        if self.reconciles && self.owner.is_source() {
            self.release_node(&key);
        } else if !(self.reconciles && self.has_rows_of_others(&key)) {
            self.remove_node_at(&key);
        }
    }

    /// Removes a source's node if nothing is registered on it. If it only has rows of other owners,
    /// the first source among them becomes its owner and removes it later; without a source it has
    /// no owner.
    fn release_node(&mut self, key: &NodeKey) {
        let instances = self.state.instances_of(key).map(|row| &row.owner);
        let owners: BTreeSet<&Owner> =
            instances.chain(self.state.checks_of(key).map(|row| &row.owner)).collect();
        if owners.is_empty() {
            return self.remove_node_at(key);
        }
        if owners.contains(self.owner) {
            return;
        }
        let next_owner = owners.into_iter().find(|owner| owner.is_source());
        let owner = next_owner.cloned().unwrap_or_else(Owner::nobody);
        let Some(old) = self.state.nodes.get(key) else { return };
        let row = Row { owner, ..Row::clone(old) };
        self.write_node(key, Some(row));
    }

    /// Removes the former name of a renamed node with everything registered on it. If the writer is a
    /// reconciler and the node has rows of other owners, it only removes the node's id.
    fn release_name(&mut self, from: &NodeKey) {
        if !(self.reconciles && self.has_rows_of_others(from)) {
            return self.remove_node_at(from);
        }
        let Some(old) = self.state.nodes.get(from).cloned() else { return };
        let without_id = Node { id: None, ..old.claim.clone() };
        let row = Row { owner: Owner::nobody(), ..self.row(without_id, Some(&old)) };
        self.write_node(from, Some(row));
        self.node_changed(from);
    }

    /// Whether the node exists and has an owner other than the writer.
    fn has_other_owner(&self, key: &NodeKey) -> bool {
        let row = self.state.nodes.get(key);
        row.is_some_and(|row| row.owner != *self.owner && row.owner != Owner::nobody())
    }

    /// Invariant 1, except that any writer may take over the nodes of a source.
    fn may_write_node(&self, old: &Row<Node>) -> Result<(), Rejection> {
        if old.owner.is_source() {
            return Ok(());
        }
        self.may_write(&old.owner, || format!("node {}", old.name))
    }

    /// Whether an instance or a check on the node has another owner. By invariant 1, a reconciler does
    /// not remove such a node.
    fn has_rows_of_others(&self, key: &NodeKey) -> bool {
        let owner = self.owner;
        self.state.instances_of(key).any(|row| row.owner != *owner)
            || self.state.checks_of(key).any(|row| row.owner != *owner)
    }

    /// A reconciler that writes exactly what a client had registered becomes the owner of the row.
    fn take_over_node(&mut self, key: &NodeKey, old: &Row<Node>) {
        if self.reconciles && old.owner != *self.owner {
            self.write_node(key, Some(Row { owner: self.owner.clone(), ..old.clone() }));
        }
    }

    fn write_node(&mut self, key: &NodeKey, row: Option<Row<Node>>) {
        self.touched.touch_whole_node(key.clone());
        self.write::<Nodes>(key, row.map(Arc::new));
    }

    fn remove_node_at(&mut self, key: &NodeKey) {
        let instances: Vec<InstanceKey> =
            self.state.instances_of(key).map(|row| key.instance(&row.id)).collect();
        for instance in instances {
            self.remove_instance_at(&instance);
        }
        let checks: Vec<_> = self.state.checks_of(key).map(|row| key.check(&row.id)).collect();
        for check in checks {
            self.remove_check_at(&check);
        }
        self.end_sessions_of(key);
        self.remove_coordinates_of(key);
        self.write_node(key, None);
        self.mark::<NodeMarks>(key, None);
        self.state.tables.nodes = self.index;
        self.state.tables.node_removed = self.index;
        self.touched.touch(Watch::Node(key.clone()));
        self.touched.touch(Watch::Nodes(self.tenant));
    }

    fn check_name(&self, key: &NodeKey, node: &Node, renames: bool) -> Result<(), Rejection> {
        let Some(id) = node.id else { return Ok(()) };
        let Some(holder) = self.state.nodes.get(key).filter(|row| row.id != node.id) else {
            return Ok(());
        };
        let gets_its_first_id = holder.id.is_none() && !renames;
        // The owner may change the id, for example after a server's data directory was replaced.
        let is_its_own = self.reconciles && holder.owner == *self.owner;
        if gets_its_first_id || is_its_own || !self.is_alive(key) {
            return Ok(());
        }
        Err(Rejection::NodeNameReserved {
            id,
            name: node.name.clone(),
            renames: renames.then(|| node.address.clone()),
            holder: holder.id,
            holder_name: holder.name.clone(),
            address: holder.address.clone(),
        })
    }

    fn is_alive(&self, key: &NodeKey) -> bool {
        let liveness = key.check(&CheckId::from(crate::why::LIVENESS));
        self.state.check(&liveness).is_some_and(|check| check.status != Status::Critical)
    }

    /// Updates the indexes of the node and of all services on it.
    fn node_changed(&mut self, key: &NodeKey) {
        self.state.tables.nodes = self.index;
        self.mark::<NodeMarks>(key, Some(self.index));
        self.touched.touch(Watch::Node(key.clone()));
        self.touched.touch(Watch::Nodes(self.tenant));
        for service in self.services_on(key) {
            self.service_changed(&service, true, 0);
        }
    }

    /// The node on which something is to be registered; an error if it does not exist.
    pub fn need_node(&self, name: &NodeName) -> Result<(NodeKey, Arc<Row<Node>>), Rejection> {
        let key = NodeKey::new(self.tenant, name);
        match self.state.nodes.get(&key) {
            // A key made from the row's own text, so that rows registered on the node share it.
            Some(row) => Ok((NodeKey::new(self.tenant, &row.name), Arc::clone(row))),
            None => Err(Rejection::MissingNode(name.clone())),
        }
    }

    pub(super) fn services_on(&self, key: &NodeKey) -> Vec<crate::ServiceKey> {
        let mut services: Vec<Folded> =
            self.state.instances_of(key).map(|row| row.service.fold()).collect();
        services.sort_unstable();
        services.dedup();
        services
            .into_iter()
            .map(|service| crate::ServiceKey { tenant: key.tenant, service })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::Rejection;
    use crate::entry::Command;
    use crate::tables::rig::{Rig, node_id, node_key, put_check, put_instance, put_node};
    use model::{Index, Owner, Text};

    #[test]
    fn writing_a_node_again_changes_its_modify_index_only_if_the_node_changed() {
        let mut rig = Rig::new();
        let made = rig.does(put_node("n1", 0, "10.0.0.1"));
        rig.does(put_node("n1", 0, "10.0.0.1"));
        assert_eq!(rig.node("N1").map(|row| (row.created, row.modified)), Some((made, made)));
        let moved = rig.does(put_node("N1", 0, "10.0.0.2"));
        assert_eq!(rig.node("n1").map(|row| (row.created, row.modified)), Some((made, moved)));
    }

    #[test]
    fn an_ensured_node_has_no_address_until_it_is_registered() {
        let mut rig = Rig::new();
        rig.does(Command::EnsureNode("new".into()));
        assert_eq!(rig.node("new").map(|row| row.address.as_str()), Some(""));
        rig.does(put_node("new", 0, "10.0.0.1"));
        rig.does(Command::EnsureNode("NEW".into()));
        assert_eq!(rig.node("new").map(|row| row.address.as_str()), Some("10.0.0.1"));
    }

    /// Story 21: the same id under another name is a rename, after which the node has no registrations.
    #[test]
    fn an_id_under_another_name_renames_its_node_and_removes_its_registrations() {
        let mut rig = Rig::new();
        let made = rig.does(put_node("id1", 7, "10.0.0.1"));
        rig.does(put_instance("id1", "web", "web"));
        let renamed = rig.does(put_node("id2", 7, "10.0.0.2"));
        assert!(rig.node("id1").is_none() && rig.instance("id1", "web").is_none());
        assert_eq!(rig.node("id2").map(|row| (row.created, row.modified)), Some((made, renamed)));
        let another_id = rig.does(put_node("id2", 8, "10.0.0.2"));
        let row = rig.node("id2").expect("it stays");
        assert_eq!((row.id, row.created, row.modified), (Some(node_id(8)), made, another_id));
    }

    #[test]
    fn a_name_is_reserved_while_its_agent_is_alive() {
        // id of the node with the name, its liveness check, whether the writer's id has another
        // name, refused
        for (holder, alive, renames, refused) in [
            (1, "passing", false, true),
            (1, "passing", true, true),
            (1, "warning", false, true),
            (1, "critical", false, false),
            (1, "critical", true, false),
            (1, "", false, false),
            (1, "", true, false),
            (0, "passing", false, false),
            (0, "passing", true, true),
            (0, "", true, false),
        ] {
            let mut rig = Rig::new();
            rig.does(put_node("n1", holder, "127.0.0.1"));
            if !alive.is_empty() {
                rig.does(put_check("n1", "serfHealth", "", alive));
            }
            if renames {
                rig.does(put_node("elsewhere", 2, "10.0.0.7"));
            }
            let write = put_node("N1", 2, "10.0.0.7");
            if !refused {
                rig.does(write);
                assert_eq!(rig.node("n1").and_then(|row| row.id), Some(node_id(2)));
                assert!(rig.node("elsewhere").is_none());
                continue;
            }
            let reserved = Rejection::NodeNameReserved {
                id: node_id(2),
                name: "N1".into(),
                renames: renames.then(|| Text::new("10.0.0.7")),
                holder: (holder > 0).then(|| node_id(holder)),
                holder_name: "n1".into(),
                address: Text::new("127.0.0.1"),
            };
            assert_eq!(rig.refuses(write), reserved);
            assert_eq!(rig.node("elsewhere").is_some(), renames, "nothing was changed");
        }
    }

    #[test]
    fn an_ensured_node_can_be_taken_over_by_any_owner() {
        for owner in ["http", "leader", "agent/n1", "source/marathon/main"] {
            let mut rig = Rig::new();
            rig.does(Command::EnsureNode("n1".into()));
            assert_eq!(rig.node("n1").map(|row| &row.owner), Some(&Owner::nobody()));
            rig.reconciles(owner, put_node("n1", 1, "10.0.0.1"));
            assert_eq!(rig.node("n1").map(|row| row.owner.as_str()), Some(owner));
        }
    }

    #[test]
    fn a_reconciler_that_renames_its_node_keeps_the_old_one_for_rows_of_others() {
        let mut rig = Rig::new();
        rig.reconciles("agent/old", put_node("old", 1, "10.0.0.1"));
        rig.reconciles("source/marathon/main", put_instance("old", "task", "web"));
        rig.reconciles("agent/old", put_node("new", 1, "10.0.0.1"));
        let left = rig.node("old").expect("it has an instance of another owner");
        assert_eq!((left.id, left.owner.as_str()), (None, "nobody"));
        assert!(rig.instance("old", "task").is_some());
        assert_eq!(rig.node("new").and_then(|row| row.id), Some(node_id(1)));
    }

    /// A write without an id is never refused, as in Consul, and removes the id.
    #[test]
    fn a_write_without_id_removes_the_id() {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 1, "127.0.0.1"));
        rig.does(put_check("n1", "serfHealth", "", "passing"));
        rig.does(put_node("n1", 0, "127.0.0.1"));
        assert_eq!(rig.node("n1").map(|row| row.id), Some(None));
        let found = rig.view.node_by_id(model::Tenant::DEFAULT, node_id(1));
        assert_eq!(found.expect("held"), None);
        rig.does(put_node("other", 1, "127.0.0.1"));
        assert!(rig.node("n1").is_some(), "no node is renamed");
    }

    #[test]
    fn removing_a_node_removes_everything_registered_on_it() {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 1, "127.0.0.1"));
        rig.does(put_instance("n1", "web", "web"));
        rig.does(put_check("n1", "alive", "", "passing"));
        let gone = rig.does(Command::RemoveNode("N1".into()));
        assert!(rig.node("n1").is_none() && rig.instance("n1", "web").is_none());
        assert!(rig.check("n1", "alive").is_none());
        assert_eq!(rig.view.node(&node_key("n1")).expect("held").index, gone);
        assert_eq!(rig.view.node(&node_key("never")).expect("held").index, gone);
        rig.does(Command::RemoveNode("n1".into()));
        assert_eq!(rig.view.tables().node_removed, Index(4), "removing nothing changes nothing");
    }
}
