//! Which rows an agent may receive: those that an HTTP API would show to one of its tokens.
//!
//! Each table declares its rule; these are the parts that several have in common.

use super::Visibility;
use super::needs::Needs;
use crate::acl::{Access, Resource};
use crate::cloud_map::Directory;
use crate::state::State;
use crate::tables::Before;
use crate::{Authorizer, InstanceKey, Interest, Interests, KvRowKey, NodeKey, ServiceKey, mesh};
use model::{Check, Folded, Instance, ServiceName, Tenant};
use std::collections::BTreeSet;

/// A visibility in a state.
#[derive(Clone, Copy)]
pub(crate) struct Readable<'r> {
    pub to: &'r Visibility,
    pub state: &'r State,
    pub interests: &'r Interests,
}

impl<'r> Readable<'r> {
    /// A row as the agent receives it; `None` if it does not exist or is left out.
    pub fn shown(self, row: &Before) -> Option<Before> {
        (row.exists() && self.row(row)).then(|| self.without_secrets(row.clone()))
    }

    /// The same for a row of the state, which the agent must also need. A node that only a hidden instance needs would reveal
    /// where that runs, and the agent would not keep it.
    pub fn sent(self, row: &Before) -> Option<Before> {
        let needs = Needs { interests: self.interests, state: self.state };
        self.shown(row).filter(|row| row.is_needed(needs, &|it| self.instance(Tenant::DEFAULT, it)))
    }

    /// Returns [`Readable::sent`] for the rows of one list.
    ///
    /// To decide whether a node or its checks are needed, `sent` searches all instances on the node. Mostly the list
    /// has the instance that needs them, which saves that search.
    pub fn sent_among(self, rows: &[Before]) -> impl Fn(&Before) -> Option<Before> + use<'r> {
        let needs = Needs { interests: self.interests, state: self.state };
        let mut nodes = BTreeSet::new();
        let mut nodes_with_checks = BTreeSet::new();
        for row in rows {
            if let Before::Instance(key, Some(instance)) = row
                && self.sent(row).is_some()
            {
                nodes.insert(key.node_key());
                if needs.has_service(key.tenant, instance) {
                    nodes_with_checks.insert(key.node_key());
                }
            }
        }

        move |row| {
            let is_needed = match row {
                Before::Node(key, _) => nodes.contains(key),
                Before::Check(key, Some(check)) if check.instance.is_empty() => {
                    nodes_with_checks.contains(&key.node_key())
                }
                _ => false,
            };
            if is_needed { self.shown(row) } else { self.sent(row) }
        }
    }

    /// Whether the agent may know of a row. For a key without a row: whether the key alone shows that.
    pub fn row(self, row: &Before) -> bool {
        row.is_visible(self)
    }

    pub fn without_secrets(self, mut row: Before) -> Before {
        if self.to.is_filtered() {
            row.redact(self);
        }
        row
    }

    pub fn node(self, key: &NodeKey) -> bool {
        self.whole_node(&key.node)
            || self.any(|it| it.node_read(key.node.as_str()))
            || self.cloud_map_service(key.tenant, key.node.as_str()) == Some(true)
            || !self.to.executions.is_empty()
                && self.state.instances_of(key).any(|row| self.is_executed(row))
    }

    /// Clients get the checks of a task's other row with the row that is served.
    pub fn instance(self, tenant: Tenant, row: &Instance) -> bool {
        let is_read =
            |row: &Instance| self.any(|it| it.instance_read(row)) || self.is_executed(row);
        self.to.reads_registry()
            || is_read(row)
            || self.whole_node(&row.node.fold())
            || row.cloud_map.is_some()
                && self.cloud_map_service(tenant, row.node.as_str()) == Some(true)
            || self.state.served_instead(tenant, row).is_some_and(|served| is_read(served))
    }

    pub fn service(self, key: &ServiceKey) -> bool {
        self.to.reads_registry() || self.any(|it| it.service_read(key.service.as_str()))
    }

    pub fn instance_at(self, key: &InstanceKey) -> bool {
        self.state.instance(key).is_some_and(|row| self.instance(key.tenant, row))
    }

    pub fn check(self, node: &NodeKey, row: &Check) -> bool {
        if row.instance.is_empty() {
            return self.node(node);
        }
        let instance = self.state.instance(&node.instance(&row.instance));
        if let Some(instance) = instance.filter(|instance| instance.service == row.service) {
            return self.instance(node.tenant, instance);
        }
        // It is in the history, or its instance has got another service since it was written.
        let is_current = self.state.check(&node.check(&row.id)).is_some_and(|it| it.claim == *row);
        self.any(|it| it.service_read(row.service.as_str()) && it.node_read(row.node.as_str()))
            || is_current && instance.is_some_and(|it| self.instance(node.tenant, it))
    }

    fn is_executed(self, row: &Instance) -> bool {
        self.to.executions.iter().any(|(service, permissions)| {
            (Folded::same(row.service.as_str(), service.as_str()) || mesh::serves(row, service))
                && permissions.instance_read(row)
        })
    }

    /// Whether a prepared query shows this service beyond the agent's tokens.
    pub fn executes(self, service: &ServiceName) -> bool {
        self.to.executions.iter().any(|(executed, permissions)| {
            Folded::same(service.as_str(), executed.as_str())
                && permissions.service_read(service.as_str())
        })
    }

    /// With `enable_key_list_policy`, the agent must know the name of a key that its token may not list.
    pub fn key(self, key: &KvRowKey) -> bool {
        let name = String::from_utf8_lossy(key.key.as_bytes());
        let is_listed = |permissions: &Authorizer| {
            let mut above = self.interests.prefixes().filter(|prefix| key.is_below(prefix));
            permissions.key_list(&name)
                || self.interests.contains(&Interest::Key(key.clone()))
                || above.any(|prefix| permissions.key_list(&prefix.key.to_string()))
        };
        !self.to.is_filtered()
            || self
                .any(|it| it.key_read(&name) && (!self.to.hides_unlisted_keys() || is_listed(it)))
    }

    pub fn cloud_map(self) -> bool {
        self.any(|it| it.operator_read() || it.allows_any(Resource::Service, Access::Read))
    }

    /// `None` if no service has this id.
    pub fn cloud_map_service(self, tenant: Tenant, id: &str) -> Option<bool> {
        let service = Directory::new(self.state, tenant).service(id)?;
        Some(self.any(|it| it.service_read(service.consul_name.as_str())))
    }

    pub fn whole_node(self, node: &Folded) -> bool {
        self.to.reads_registry() || self.to.node.as_ref() == Some(node)
    }

    pub fn any(self, allows: impl Fn(&Authorizer) -> bool) -> bool {
        self.to.readers.iter().any(allows)
    }
}
