//! The list of services: each name with the tags of its instances.
//!
//! It is derived from the instances, and is not stored. A client agent holds it in place of them, and a server keeps it for
//! such agents.

use crate::state::State;
use crate::tables::Before;
use crate::tables::history::PastRow;
use crate::{IfCached, Indexed, Interest, ServiceKey, View};
use imbl::OrdMap;
use model::{Index, Instance, Tenant, Text};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A name of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceTags {
    /// The name as instances spell it.
    pub name: Text,
    /// Their distinct tags, in the order of the first occurrence.
    pub tags: Vec<Text>,
}

/// The spellings of one service; none if it has no instance that is served.
pub(crate) type Listing = Arc<[ServiceTags]>;

/// The listings that are not empty.
pub(crate) type Table = OrdMap<ServiceKey, Listing>;

impl ServiceTags {
    /// The names of these instances, in byte order.
    pub fn of<'i>(instances: impl Iterator<Item = &'i Instance>) -> Vec<ServiceTags> {
        let mut names = BTreeMap::<&Text, (BTreeSet<&Text>, Vec<Text>)>::new();
        for row in instances {
            let (known, in_order) = names.entry(row.service.text()).or_default();
            in_order.extend(row.tags.iter().filter(|tag| known.insert(tag)).cloned());
        }
        names
            .into_iter()
            .map(|(name, (_, tags))| ServiceTags { name: name.clone(), tags })
            .collect()
    }
}

impl View {
    /// The names of all services, in byte order. The index is that of the services table.
    pub fn service_names(&self, tenant: Tenant) -> IfCached<Indexed<Vec<ServiceTags>>> {
        self.holds(|| Interest::ServiceNames(tenant))?;
        let mut value: Vec<_> = self.listings(tenant).flat_map(|(_, all)| all.to_vec()).collect();
        value.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        Ok(Indexed { value, index: self.tables().services.max(Index(1)) })
    }

    /// On a server: the same view with the names kept, so that no instance is read for them. If an earlier view has them,
    /// only the services that have changed since are read.
    pub fn with_service_names(&self, earlier: &View) -> View {
        let mut view = self.clone();
        let table = match &earlier.service_names {
            Some(table) if self.follows(earlier) => {
                let mut table = table.clone();
                for key in self.state().relisted_since(earlier.index()) {
                    let listing = self.listing(&key);
                    if listing != earlier.listing(&key) {
                        put(&mut table, key, listing);
                    }
                }
                table
            }
            _ => self.listings(Tenant::DEFAULT).collect(),
        };
        view.service_names = Some(table);
        view
    }

    /// Whether it is such a view.
    pub fn keeps_service_names(&self) -> bool {
        self.service_names.is_some()
    }

    /// Whether [`View::service_names`] is known to be the same as in an earlier view. It reads only what has changed since,
    /// and returns false if that is not enough.
    pub fn has_service_names_of(&self, earlier: &View) -> bool {
        match (&self.service_names, &earlier.service_names) {
            (Some(now), Some(then)) => now.ptr_eq(then),
            (None, None) if self.require(Interest::Everything).is_ok() && self.follows(earlier) => {
                let mut changed = self.state().relisted_since(earlier.index()).into_iter();
                changed.all(|key| self.listing(&key) == earlier.listing(&key))
            }
            _ => false,
        }
    }

    pub(crate) fn listing(&self, key: &ServiceKey) -> Listing {
        if let Some(table) = &self.service_names {
            return table.get(key).cloned().unwrap_or_default();
        }
        let rows = self.state().instances_of_service(key);
        let served = rows.filter(|row| self.state().stands_for_itself(key.tenant, row));

        // Further instances of a variant add nothing, so the search mostly ends at the first instance.
        let mut seen = BTreeSet::new();
        let firsts = served.filter(|row| seen.insert((row.service.text(), &row.tags)));
        let firsts = firsts.take(self.state().variants.count(key));

        ServiceTags::of(firsts.map(|row| &row.claim)).into()
    }

    pub(crate) fn listings(&self, tenant: Tenant) -> impl Iterator<Item = (ServiceKey, Listing)> {
        let keys: Box<dyn Iterator<Item = &ServiceKey>> = match &self.service_names {
            Some(table) => Box::new(table.keys()),
            None => Box::new(self.state().services.keys()),
        };
        let all = keys.filter(move |key| key.tenant == tenant);
        all.map(|key| (key.clone(), self.listing(key))).filter(|(_, listing)| !listing.is_empty())
    }
}

/// Replaces a listing.
pub(crate) fn put(table: &mut Table, key: ServiceKey, listing: Listing) {
    let _old = if listing.is_empty() { table.remove(&key) } else { table.insert(key, listing) };
}

impl State {
    /// The services whose listing may have changed after an index, which the history must reach.
    pub(crate) fn relisted_since(&self, index: Index) -> BTreeSet<ServiceKey> {
        let mut keys = BTreeSet::new();
        for row in self.entries_after(index).flat_map(|(_, entry)| &entry.rows) {
            let PastRow::Row(Before::Instance(key, old)) = row else { continue };
            let versions = old.iter().chain(self.instance(key));
            let rows =
                versions.flat_map(|row| self.other_row(key.tenant, row).into_iter().chain([row]));
            keys.extend(rows.map(|row| ServiceKey::new(key.tenant, &row.service)));
        }
        keys
    }
}
