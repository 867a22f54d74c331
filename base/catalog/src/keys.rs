//! The keys of the tables. Each begins with the tenant; names are folded.

use crate::tables::sorted::SortKey;
use equivalent::{Comparable, Equivalent};
use model::{CheckId, Folded, InstanceId, KvKey, NodeName, ServiceName, Tenant};
use std::cmp::Ordering;

/// The key of a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeKey {
    /// The tenant.
    pub tenant: Tenant,
    /// The node's folded name.
    pub node: Folded,
}

/// The key of an instance (invariant 1).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InstanceKey {
    /// The tenant.
    pub tenant: Tenant,
    /// The node's folded name.
    pub node: Folded,
    /// The folded instance id.
    pub id: Folded,
}

/// The key of a check.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CheckKey {
    /// The tenant.
    pub tenant: Tenant,
    /// The node's folded name.
    pub node: Folded,
    /// The folded check id.
    pub id: Folded,
}

/// The key of a service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServiceKey {
    /// The tenant.
    pub tenant: Tenant,
    /// The folded name.
    pub service: Folded,
}

/// A [`ServiceKey`] whose name is borrowed, for lookups that must not allocate.
pub(crate) struct ServiceKeyRef<'k> {
    pub tenant: Tenant,
    pub service: &'k [u8],
}

impl Equivalent<ServiceKey> for ServiceKeyRef<'_> {
    fn equivalent(&self, key: &ServiceKey) -> bool {
        self.compare(key).is_eq()
    }
}

impl Comparable<ServiceKey> for ServiceKeyRef<'_> {
    fn compare(&self, key: &ServiceKey) -> Ordering {
        self.tenant.cmp(&key.tenant).then_with(|| self.service.cmp(key.service.as_str().as_bytes()))
    }
}

/// The key of a row of the KV store.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KvRowKey {
    /// The tenant.
    pub tenant: Tenant,
    /// The key in the KV store.
    pub key: KvKey,
}

/// The key of a config entry.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigEntryKey {
    /// The tenant.
    pub tenant: Tenant,
    /// The folded kind.
    pub kind: Folded,
    /// The folded name.
    pub name: Folded,
}

impl NodeKey {
    /// The key of the node of that name.
    pub fn new(tenant: Tenant, node: &NodeName) -> NodeKey {
        NodeKey { tenant, node: node.fold() }
    }

    /// The key of one of the node's instances.
    pub fn instance(&self, id: &InstanceId) -> InstanceKey {
        InstanceKey { tenant: self.tenant, node: self.node.clone(), id: id.fold() }
    }

    /// The key of one of the node's checks.
    pub fn check(&self, id: &CheckId) -> CheckKey {
        CheckKey { tenant: self.tenant, node: self.node.clone(), id: id.fold() }
    }
}

impl InstanceKey {
    /// The key of the instance's node.
    pub fn node_key(&self) -> NodeKey {
        NodeKey { tenant: self.tenant, node: self.node.clone() }
    }

    pub(crate) fn sort_key(&self) -> SortKey<'_> {
        SortKey([self.node.as_str(), self.id.as_str(), ""])
    }

    /// A key that sorts before those of all instances of the node.
    pub(crate) fn of_node(node: &NodeKey) -> InstanceKey {
        InstanceKey { tenant: node.tenant, node: node.node.clone(), id: Folded::default() }
    }
}

impl CheckKey {
    pub(crate) fn sort_key(&self) -> SortKey<'_> {
        SortKey([self.node.as_str(), self.id.as_str(), ""])
    }

    /// The key of the check's node.
    pub fn node_key(&self) -> NodeKey {
        NodeKey { tenant: self.tenant, node: self.node.clone() }
    }
}

impl ServiceKey {
    /// The key of the service of that name.
    pub fn new(tenant: Tenant, service: &ServiceName) -> ServiceKey {
        ServiceKey { tenant, service: service.fold() }
    }
}

impl ConfigEntryKey {
    /// The key of the entry of that kind and name.
    pub fn new(tenant: Tenant, kind: &str, name: &str) -> ConfigEntryKey {
        ConfigEntryKey { tenant, kind: Folded::new(kind), name: Folded::new(name) }
    }

    /// The name of the entry in the audit.
    pub(crate) fn path(&self) -> String {
        format!("config/{}/{}", self.kind, self.name)
    }
}

impl KvRowKey {
    /// The key of a value.
    pub fn new(tenant: Tenant, key: &[u8]) -> KvRowKey {
        KvRowKey { tenant, key: KvKey::new(key) }
    }

    /// The first key after all keys that begin with this prefix; `None` if there is no such key.
    pub fn after_prefix(&self) -> Option<KvRowKey> {
        let prefix = self.key.as_bytes();
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;

        let mut next = prefix[..=last].to_vec();
        next[last] += 1;
        Some(KvRowKey::new(self.tenant, &next))
    }

    /// Whether the key begins with a prefix.
    pub(crate) fn is_below(&self, prefix: &KvRowKey) -> bool {
        self.tenant == prefix.tenant && self.key.starts_with(prefix.key.as_bytes())
    }
}
