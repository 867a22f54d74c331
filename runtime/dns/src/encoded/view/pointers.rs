//! Keeps the reverse index and the empty non-terminals up to date as rows change.

use super::{EncodedView, NodeEntry, NodeFacts, Pointer, Reverse};
use crate::encoded::encoder::{ReadableView, TENANT};
use catalog::NodeKey;
use model::{Folded, Instance, Node, Row};
use std::net::IpAddr;
use std::sync::Arc;

/// An instance and its node, if both exist.
type InstanceOnNode<'p> = (Option<&'p Arc<Row<Node>>>, Option<&'p Arc<Row<Instance>>>);

impl EncodedView {
    /// Adds or replaces a node. Does not update the names of its instances.
    pub(in crate::encoded) fn put_node(&mut self, row: Arc<Row<Node>>, facts: Arc<NodeFacts>) {
        let (node, new) = (facts.key.clone(), plain_address(&row));
        let before = self.nodes.insert((&node).into(), Arc::new(NodeEntry { facts, row }));
        if before.is_none() {
            self.parents.add(&node);
        }
        self.update_node_pointer(&node, before.as_deref(), new);
    }

    pub(in crate::encoded) fn drop_node(&mut self, node: &Folded) {
        let before = self.nodes.remove(node.as_str().as_bytes());
        if before.is_some() {
            self.parents.remove(node);
        }
        self.update_node_pointer(node, before.as_deref(), None);
    }

    fn update_node_pointer(
        &mut self,
        node: &Folded,
        before: Option<&NodeEntry>,
        new: Option<IpAddr>,
    ) {
        let old = before.and_then(|entry| plain_address(&entry.row));
        // Most changes affect health only, and leave the address as it is.
        if old != new {
            let name = Pointer::Node(node.clone());
            old.into_iter().for_each(|ip| self.reverse.remove(ip, &name));
            new.into_iter().for_each(|ip| self.reverse.add(ip, &name));
        }
    }

    /// Updates the reverse index for one instance, given its node and row before and after.
    pub(in crate::encoded) fn update_service_pointer(
        &mut self,
        readable: &ReadableView<'_>,
        before: InstanceOnNode<'_>,
        now: InstanceOnNode<'_>,
    ) {
        let name = |(node, instance): InstanceOnNode<'_>| {
            let (node, instance) = (node?, instance?);
            let ip = service_address(readable, node, instance)?;
            Some((ip, Pointer::Service(instance.service.fold())))
        };
        let (old, new) = (name(before), name(now));
        if old != new {
            old.into_iter().for_each(|(ip, name)| self.reverse.remove(ip, &name));
            new.into_iter().for_each(|(ip, name)| self.reverse.add(ip, &name));
        }
    }

    /// Builds the reverse index from scratch.
    pub(in crate::encoded) fn rebuild_pointers(&mut self, readable: &ReadableView<'_>) {
        self.reverse = Reverse::new();
        let entries: Vec<Arc<NodeEntry>> = self.nodes.values().cloned().collect();
        for entry in entries {
            self.update_node_pointer(&entry.facts.key, None, plain_address(&entry.row));
            let key = NodeKey { tenant: TENANT, node: entry.facts.key.clone() };
            for instance in readable.view.instances_on(&key).unwrap_or_default() {
                self.update_service_pointer(
                    readable,
                    (None, None),
                    (Some(&entry.row), Some(instance)),
                );
            }
        }
    }
}

/// The address whose reverse look-up returns the instance's service, whatever its health. `None` if it is the
/// node's own address, which has the node's name.
fn service_address(
    readable: &ReadableView<'_>,
    node: &Node,
    instance: &Instance,
) -> Option<IpAddr> {
    let own: IpAddr = instance.address.as_str().parse().ok()?;
    let is_served = Some(own) != plain_address(node)
        && readable.authorizer.service_read(instance.service.as_str());
    is_served.then_some(own)
}

/// The address whose reverse look-up returns the node: its plain one, not a tagged one.
fn plain_address(node: &Node) -> Option<IpAddr> {
    node.address.parse().ok()
}
