//! Tables that store no separate keys, but sort rows by their content.
//!
//! Instances and checks are the largest tables. A key of two or three names beside each row would take
//! six times the memory of the pointer to the row, and would be copied with it at each change. So these
//! tables contain only the pointers, and compare the rows themselves. The separators in the tree's
//! inner nodes are such pointers too, so up to a tenth of the rows can stay allocated for a while after
//! they were replaced.

use equivalent::{Comparable, Equivalent};
use imbl::{OrdMap, OrdSet};
use model::{Check, Folded, Instance, Row, Tenant};
use std::cmp::Ordering;
use std::fmt::Debug;
use std::ops::Bound;
use std::sync::Arc;

/// Up to three names, compared one after the other by their folded forms; unused ones are empty.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SortKey<'a>(pub [&'a str; 3]);

/// The order of the rows of a table.
pub(crate) trait Order: Debug + Clone + 'static {
    /// The value in the rows.
    type Claim: Debug + Clone;

    /// The sort key of a row.
    fn sort_key(claim: &Self::Claim) -> SortKey<'_>;
}

/// Instances by node, then id.
#[derive(Debug, Clone)]
pub(crate) struct ById;

/// Checks by node, then id.
#[derive(Debug, Clone)]
pub(crate) struct ByCheckId;

/// Instances by service, then node and id: the order in which they are returned.
#[derive(Debug, Clone)]
pub(crate) struct ByService;

/// Checks by node, then instance, then id; an empty instance is the node itself.
#[derive(Debug, Clone)]
pub(crate) struct ByInstance;

impl Order for ById {
    type Claim = Instance;

    #[inline]
    fn sort_key(instance: &Instance) -> SortKey<'_> {
        SortKey([instance.node.as_str(), instance.id.as_str(), ""])
    }
}

impl Order for ByCheckId {
    type Claim = Check;

    #[inline]
    fn sort_key(check: &Check) -> SortKey<'_> {
        SortKey([check.node.as_str(), check.id.as_str(), ""])
    }
}

impl Order for ByService {
    type Claim = Instance;

    #[inline]
    fn sort_key(instance: &Instance) -> SortKey<'_> {
        SortKey([instance.service.as_str(), instance.node.as_str(), instance.id.as_str()])
    }
}

impl Order for ByInstance {
    type Claim = Check;

    #[inline]
    fn sort_key(check: &Check) -> SortKey<'_> {
        SortKey([check.node.as_str(), check.instance.as_str(), check.id.as_str()])
    }
}

/// A row in a table. Two are equal if they have the same sort key.
#[derive(Debug, Clone)]
pub(crate) struct Sorted<O: Order>(Arc<Row<O::Claim>>);

impl<O: Order> Sorted<O> {
    pub fn new(row: Arc<Row<O::Claim>>) -> Sorted<O> {
        Sorted(row)
    }

    pub fn row(&self) -> &Arc<Row<O::Claim>> {
        &self.0
    }
}

impl SortKey<'_> {
    #[inline]
    fn order(self, other: SortKey<'_>) -> Ordering {
        let [a, b, c] = self.0;
        let [x, y, z] = other.0;
        Folded::order(a, x).then_with(|| Folded::order(b, y)).then_with(|| Folded::order(c, z))
    }
}

impl<O: Order> Ord for Sorted<O> {
    fn cmp(&self, other: &Self) -> Ordering {
        O::sort_key(&self.0).order(O::sort_key(&other.0))
    }
}

impl<O: Order> PartialOrd for Sorted<O> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<O: Order> PartialEq for Sorted<O> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl<O: Order> Eq for Sorted<O> {}

impl<O: Order> Equivalent<Sorted<O>> for SortKey<'_> {
    fn equivalent(&self, row: &Sorted<O>) -> bool {
        self.compare(row).is_eq()
    }
}

impl<O: Order> Comparable<Sorted<O>> for SortKey<'_> {
    fn compare(&self, row: &Sorted<O>) -> Ordering {
        self.order(O::sort_key(&row.0))
    }
}

/// A table with a separate tree for each tenant, so that the rows need not contain their tenant.
#[derive(Debug, Clone)]
pub(crate) struct Table<O: Order>(OrdMap<Tenant, OrdSet<Sorted<O>>>);

impl<O: Order> Default for Table<O> {
    fn default() -> Self {
        Table(OrdMap::new())
    }
}

/// Compares the rows completely, not only their sort keys.
impl<O: Order<Claim: PartialEq>> PartialEq for Table<O> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<O: Order<Claim: Eq>> Eq for Table<O> {}

impl<O: Order> Table<O> {
    /// The row with this sort key.
    pub fn get(&self, tenant: Tenant, sort_key: SortKey<'_>) -> Option<&Arc<Row<O::Claim>>> {
        let Sorted(row) = self.0.get(&tenant)?.get(&sort_key)?;
        Some(row)
    }

    /// How many rows there are.
    pub fn len(&self) -> usize {
        self.0.values().map(OrdSet::len).sum()
    }

    /// All rows, tenant by tenant.
    pub fn iter(&self) -> impl Iterator<Item = (Tenant, &Arc<Row<O::Claim>>)> {
        self.0.iter().flat_map(|(tenant, rows)| rows.iter().map(|Sorted(row)| (*tenant, row)))
    }

    /// The rows of a tenant.
    pub fn of(&self, tenant: Tenant) -> impl Iterator<Item = &Arc<Row<O::Claim>>> {
        self.0.get(&tenant).into_iter().flatten().map(|Sorted(row)| row)
    }

    /// The rows of a tenant from this sort key on.
    pub fn from(
        &self,
        tenant: Tenant,
        first: SortKey<'_>,
    ) -> impl Iterator<Item = &Arc<Row<O::Claim>>> + use<'_, O> {
        let bounds = (Bound::Included(&first), Bound::Unbounded);
        let rows = self.0.get(&tenant).map(|rows| rows.range::<_, SortKey<'_>>(bounds));
        rows.into_iter().flatten().map(|Sorted(row)| row)
    }

    /// Replaces the previous version of a row, which may have another sort key. Either version can
    /// be `None`.
    pub fn replace(
        &mut self,
        tenant: Tenant,
        old: Option<Arc<Row<O::Claim>>>,
        new: Option<Arc<Row<O::Claim>>>,
    ) {
        let new_key = new.as_deref().map(|new| O::sort_key(new));
        let has_other_key =
            |old: &Row<O::Claim>| new_key.is_none_or(|new| O::sort_key(old).order(new).is_ne());
        if let Some(old) = old.filter(|old| has_other_key(old)) {
            self.remove(tenant, O::sort_key(&old));
        }
        if let Some(new) = new {
            self.insert(tenant, new);
        }
    }

    /// Writes or removes the row with this sort key; returns the previous one.
    pub fn put(
        &mut self,
        tenant: Tenant,
        sort_key: SortKey<'_>,
        row: Option<Arc<Row<O::Claim>>>,
    ) -> Option<Arc<Row<O::Claim>>> {
        match row {
            Some(row) => self.insert(tenant, row),
            None => self.remove(tenant, sort_key),
        }
    }

    fn insert(&mut self, tenant: Tenant, row: Arc<Row<O::Claim>>) -> Option<Arc<Row<O::Claim>>> {
        let old = self.0.entry(tenant).or_default().insert(Sorted(row));
        old.map(|Sorted(row)| row)
    }

    /// Also removes the tree of a tenant without rows, so that equal states compare as equal.
    fn remove(&mut self, tenant: Tenant, sort_key: SortKey<'_>) -> Option<Arc<Row<O::Claim>>> {
        let rows = self.0.get_mut(&tenant)?;
        let old = rows.remove(&sort_key);
        if rows.is_empty() {
            self.0.remove(&tenant);
        }
        old.map(|Sorted(row)| row)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::NodeKey;
    use crate::state::State;
    use crate::tables::Rows;
    use crate::tables::services::Instances;
    use model::{Index, InstanceId, NodeName, Owner, ServiceName};
    use proptest::prelude::*;

    const NAMES: [&str; 5] = ["web", "Web", "db", "ÖL", "öl"];

    fn row(node: &str, id: &str, service: &str) -> Arc<Row<Instance>> {
        let claim = Instance {
            node: NodeName::from(node),
            id: InstanceId::from(id),
            service: ServiceName::from(service),
            ..Instance::default()
        };
        let created = Index(1);
        let modified = Index(1);
        Arc::new(Row { claim, owner: Owner::http(), created, modified })
    }

    /// The addresses of the rows, sorted.
    fn addresses<'a>(
        rows: impl Iterator<Item = &'a Arc<Row<Instance>>>,
    ) -> Vec<*const Row<Instance>> {
        let mut addresses: Vec<_> = rows.map(Arc::as_ptr).collect();
        addresses.sort_unstable();
        addresses
    }

    proptest! {
        #[test]
        fn the_index_by_service_contains_the_same_rows_as_the_table(
            steps in prop::collection::vec((0..5usize, 0..5usize, 0..5usize, any::<bool>()), 1..60)
        ) {
            let mut state = State::default();
            let mut model = std::collections::BTreeMap::new();
            for (node, id, service, stays) in steps {
                let row = stays.then(|| row(NAMES[node], NAMES[id], NAMES[service]));
                let node = NodeName::from(NAMES[node]);
                let key = NodeKey::new(Tenant::DEFAULT, &node).instance(&InstanceId::from(NAMES[id]));
                let sort_key = (key.node.clone(), key.id.clone());
                match &row {
                    Some(row) => model.insert(sort_key, Arc::clone(row)),
                    None => model.remove(&sort_key),
                };
                Instances::put(&mut state, &key, row);
                let found = model.get(&(key.node.clone(), key.id.clone())).map(Arc::as_ptr);
                prop_assert_eq!(state.instance(&key).map(Arc::as_ptr), found);
            }
            let expected = addresses(model.values());
            prop_assert_eq!(addresses(state.instances.of(Tenant::DEFAULT)), expected.clone());
            prop_assert_eq!(addresses(state.service_instances.of(Tenant::DEFAULT)), expected);
            prop_assert_eq!(state.instances.len(), model.len());
            let order: Vec<_> = state.service_instances.of(Tenant::DEFAULT).map(|row| {
                (row.service.fold(), row.node.fold(), row.id.fold())
            }).collect();
            prop_assert!(order.is_sorted());
        }
    }
}
