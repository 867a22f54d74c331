//! The keys whose changes a reader can wait for, and the keys that a batch of entries changed.

use crate::{InstanceKey, KvRowKey, NodeKey, ServiceKey};
use model::{Instance, Row, Tenant};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A key whose changes a reader can wait for. A blocking query waits for all keys from which its result
/// is computed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Watch {
    /// The rows of all nodes.
    Nodes(Tenant),
    /// A node, its instances and its checks. The node need not exist yet.
    Node(NodeKey),
    /// The instances of all services.
    Services(Tenant),
    /// The instances of a service, their nodes and their checks. The service need not exist yet.
    Service(ServiceKey),
    /// All checks.
    Checks(Tenant),
    /// A key of the KV store. It need not exist yet.
    Kv(KvRowKey),
    /// All keys with this prefix.
    KvPrefix(KvRowKey),
    /// All sessions.
    Sessions(Tenant),
    /// All namespaces of Cloud Map, with their zones.
    Namespaces(Tenant),
    /// All services of Cloud Map without their instances, and the custom statuses that are about to change.
    CloudMapServices(Tenant),
    /// All prepared queries.
    Queries(Tenant),
    /// All config entries.
    ConfigEntries(Tenant),
    /// The coordinates of all nodes.
    Coordinates(Tenant),
    /// The leases of all sources and sinks.
    Leases(Tenant),
    /// The guests of all servers. Only servers see their changes.
    Guests(Tenant),
    /// The certificates of sites, their orders, and the routes. Only servers see their changes.
    Sites(Tenant),
    /// The roots and the settings of the certificate authority.
    Authority,
    /// All objects of access control.
    Acl(Tenant),
    /// The permissions of a group of tokens, which a part of their digests selects.
    Permissions(u64),
    /// No row: it is touched only with everything, as by a restore.
    Everything,
}

impl Watch {
    /// The number of groups of tokens. It bounds the keys that an edit of a policy touches, however many tokens link it.
    pub(crate) const TOKEN_GROUPS: u64 = 4096;

    pub(crate) fn permissions(digest: model::acl::SecretDigest) -> Watch {
        Watch::Permissions(digest.0[0] as u64 % Watch::TOKEN_GROUPS)
    }
}

/// The keys and rows that a batch changed, or everything after a snapshot was loaded.
///
/// It never contains a [`Watch::KvPrefix`]; the code that wakes waiters finds the prefixes of each
/// changed key. It also lists the changed instances, so that a projection can update single rows: on a
/// node with 5,000 instances, a change of one must not cost 5,000 updates.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Touched {
    everything: bool,
    keys: BTreeSet<Watch>,
    instances: BTreeMap<InstanceKey, Option<Arc<Row<Instance>>>>,
    whole_nodes: BTreeSet<NodeKey>,
}

impl Touched {
    /// Everything is changed, because the state was replaced.
    pub fn everything() -> Touched {
        Touched { everything: true, ..Touched::default() }
    }

    /// Adds keys whose rows are unchanged, but were not held before.
    pub fn extend(&mut self, keys: impl IntoIterator<Item = Watch>) {
        self.keys.extend(keys.into_iter().filter(|key| !matches!(key, Watch::KvPrefix(_))));
    }

    /// Adds the changes of a later batch.
    pub fn merge(&mut self, later: &Touched) {
        self.everything |= later.everything;
        self.keys.extend(later.keys.iter().cloned());
        self.whole_nodes.extend(later.whole_nodes.iter().cloned());
        for (key, before) in &later.instances {
            self.instances.entry(key.clone()).or_insert_with(|| before.clone());
        }
    }

    /// Whether the whole state was replaced.
    pub fn is_everything(&self) -> bool {
        self.everything
    }

    /// Whether nothing was changed.
    pub fn is_empty(&self) -> bool {
        !self.everything && self.keys.is_empty()
    }

    /// The changed keys, in order.
    pub fn keys(&self) -> impl Iterator<Item = &Watch> {
        self.keys.iter()
    }

    /// The changed services, in order.
    pub fn services(&self) -> impl Iterator<Item = &ServiceKey> {
        self.keys.iter().filter_map(|key| match key {
            Watch::Service(service) => Some(service),
            _ => None,
        })
    }

    /// The instances whose row or own checks may have changed, each with its row before the batch;
    /// in order.
    pub fn instances(&self) -> impl Iterator<Item = (&InstanceKey, Option<&Arc<Row<Instance>>>)> {
        self.instances.iter().map(|(key, before)| (key, before.as_ref()))
    }

    /// The nodes whose row or own checks may have changed, which affects all instances on them; in order.
    pub fn whole_nodes(&self) -> impl Iterator<Item = &NodeKey> {
        self.whole_nodes.iter()
    }

    /// Whether a node is one of [`Touched::whole_nodes`].
    pub fn is_whole(&self, node: &NodeKey) -> bool {
        self.whole_nodes.contains(node)
    }

    /// Whether a reader that waits for `watch` must be woken.
    pub fn concerns(&self, watch: &Watch) -> bool {
        if self.everything || self.keys.contains(watch) {
            return true;
        }
        let Watch::KvPrefix(prefix) = watch else { return false };
        self.keys
            .range(Watch::Kv(prefix.clone())..)
            .next()
            .is_some_and(|key| matches!(key, Watch::Kv(row) if row.tenant == prefix.tenant && row.key.starts_with(prefix.key.as_bytes())))
    }

    /// Adds the changes of an entry. For each instance, the row before the first change is kept.
    pub(crate) fn add(&mut self, entry: EntryChanges) {
        self.keys.extend(entry.keys);
        self.whole_nodes.extend(entry.whole_nodes);
        for (key, before) in entry.instances {
            self.instances.entry(key).or_insert(before);
        }
    }
}

/// The changes of one entry, in order and possibly with duplicates.
///
/// These are lists, not sets, because most entries change little, and [`Touched::add`] removes the
/// duplicates.
#[derive(Debug, Default)]
pub(crate) struct EntryChanges {
    keys: Vec<Watch>,
    instances: Vec<(InstanceKey, Option<Arc<Row<Instance>>>)>,
    whole_nodes: Vec<NodeKey>,
}

impl EntryChanges {
    pub(crate) fn touch(&mut self, watch: Watch) {
        self.keys.push(watch);
    }

    /// Records an instance with its row before the change.
    pub(crate) fn touch_instance(&mut self, key: &InstanceKey, before: Option<Arc<Row<Instance>>>) {
        self.instances.push((key.clone(), before));
    }

    pub(crate) fn touch_whole_node(&mut self, key: NodeKey) {
        self.whole_nodes.push(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kv(tenant: u32, key: &str) -> KvRowKey {
        KvRowKey::new(Tenant(tenant), key.as_bytes())
    }

    #[test]
    fn each_instance_is_listed_once_with_its_row_before_the_batch() {
        let node =
            |tenant, name: &str| NodeKey { tenant: Tenant(tenant), node: model::Folded::new(name) };
        let [n1, n2] = ["n1", "n2"].map(|name| node(0, name));
        let id = |id: &str| model::InstanceId::from(id);
        let owner = model::Owner::nobody();
        let created = model::Index(1);
        let modified = created;
        let row = Arc::new(Row { claim: Instance::default(), owner, created, modified });
        let mut first = EntryChanges::default();
        first.touch_instance(&n1.instance(&id("b")), Some(Arc::clone(&row)));
        first.touch_instance(&n1.instance(&id("b")), None);
        first.touch_instance(&n1.instance(&id("a")), None);
        first.touch_instance(&n2.instance(&id("c")), None);
        let mut later = EntryChanges::default();
        later.touch_instance(&n1.instance(&id("b")), None);
        later.touch_instance(&node(1, "n1").instance(&id("d")), None);
        later.touch_whole_node(n2.clone());
        let mut touched = Touched::default();
        touched.add(first);
        touched.add(later);
        let on_n1: Vec<(&str, bool)> = touched
            .instances()
            .filter(|(key, _)| key.node_key() == n1)
            .map(|(key, before)| (key.id.as_str(), before.is_some()))
            .collect();
        assert_eq!(on_n1, [("a", false), ("b", true)]);
        assert_eq!(touched.instances().count(), 4);
        assert!(touched.is_whole(&n2) && !touched.is_whole(&n1));
        assert!(touched.whole_nodes().eq([&n2]));
    }

    #[test]
    fn a_watch_on_a_prefix_is_woken_by_exactly_the_keys_with_that_prefix() {
        let mut touched = Touched::default();
        assert!(touched.is_empty() && !touched.concerns(&Watch::KvPrefix(kv(0, ""))));
        let mut changes = EntryChanges::default();
        changes.touch(Watch::Kv(kv(0, "a/b")));
        changes.touch(Watch::Kv(kv(1, "z")));
        touched.add(changes);
        for (tenant, prefix, concerned) in [
            (0, "", true),
            (0, "a", true),
            (0, "a/b", true),
            (0, "a/b/c", false),
            (0, "a/a", false),
            (0, "z", false),
            (1, "", true),
            (1, "a", false),
            (2, "", false),
        ] {
            let watch = Watch::KvPrefix(kv(tenant, prefix));
            assert_eq!(touched.concerns(&watch), concerned, "{tenant} {prefix}");
        }
        assert!(!touched.concerns(&Watch::Kv(kv(0, "a"))), "a key is not a prefix");
        assert!(!touched.concerns(&Watch::Nodes(Tenant(0))));
    }
}
