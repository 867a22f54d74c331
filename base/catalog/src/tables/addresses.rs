//! The index from IP addresses to the nodes and instances that have them.

use super::sorted::{ById, Sorted};
use crate::keys::NodeKey;
use imbl::{OrdMap, OrdSet};
use model::{Instance, Row, Tenant, Text};
use std::net::IpAddr;
use std::sync::Arc;

/// The rows whose plain address is an IP address. Host names and tagged addresses are not indexed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ByAddress {
    nodes: OrdMap<Address, Holders<NodeKey>>,
    instances: OrdMap<Address, Holders<Sorted<ById>>>,
}

/// The address is parsed, because one IPv6 address has many spellings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Address {
    tenant: Tenant,
    ip: IpAddr,
}

/// The rows with one address. Most addresses have one, and a set for it would be larger than the row itself.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Holders<T: Ord> {
    One(T),
    /// At least two, so that equal content has one representation.
    Many(Box<OrdSet<T>>),
}

impl Address {
    fn parse(tenant: Tenant, text: &Text) -> Option<Address> {
        Some(Address { tenant, ip: text.parse().ok()? })
    }
}

impl ByAddress {
    /// Follows a node from its old address to its new one. `None` stands for a node that does not exist.
    pub fn move_node(&mut self, key: &NodeKey, old: Option<&Text>, new: Option<&Text>) {
        if old == new {
            return;
        }

        if let Some(old) = old.and_then(|text| Address::parse(key.tenant, text)) {
            remove(&mut self.nodes, old, key);
        }
        if let Some(new) = new.and_then(|text| Address::parse(key.tenant, text)) {
            insert(&mut self.nodes, new, key.clone());
        }
    }

    /// Replaces the previous version of an instance.
    pub fn replace_instance(
        &mut self,
        tenant: Tenant,
        old: Option<&Arc<Row<Instance>>>,
        new: Option<&Arc<Row<Instance>>>,
    ) {
        let old_address = old.and_then(|row| Address::parse(tenant, &row.address));
        let new_address = new.and_then(|row| Address::parse(tenant, &row.address));

        // At the same address, the insertion overwrites the old version.
        if old_address != new_address
            && let Some((row, address)) = old.zip(old_address)
        {
            remove(&mut self.instances, address, &Sorted::new(Arc::clone(row)));
        }
        if let Some((row, address)) = new.zip(new_address) {
            insert(&mut self.instances, address, Sorted::new(Arc::clone(row)));
        }
    }

    /// The nodes with an address, by name.
    pub fn nodes(&self, tenant: Tenant, ip: IpAddr) -> impl Iterator<Item = &NodeKey> {
        holders(&self.nodes, Address { tenant, ip })
    }

    /// The instances with an address, by node and id.
    pub fn instances(
        &self,
        tenant: Tenant,
        ip: IpAddr,
    ) -> impl Iterator<Item = &Arc<Row<Instance>>> {
        holders(&self.instances, Address { tenant, ip }).map(Sorted::row)
    }

    /// Whether any row has an address. It does not allocate.
    pub fn contains(&self, tenant: Tenant, ip: IpAddr) -> bool {
        let address = Address { tenant, ip };
        self.nodes.contains_key(&address) || self.instances.contains_key(&address)
    }
}

fn holders<T: Ord>(
    index: &OrdMap<Address, Holders<T>>,
    address: Address,
) -> impl Iterator<Item = &T> {
    let (one, many) = match index.get(&address) {
        None => (None, None),
        Some(Holders::One(one)) => (Some(one), None),
        Some(Holders::Many(many)) => (None, Some(&**many)),
    };
    one.into_iter().chain(many.into_iter().flatten())
}

/// Adds a holder, or replaces an equal one.
fn insert<T: Ord + Clone>(index: &mut OrdMap<Address, Holders<T>>, address: Address, new: T) {
    let Some(holders) = index.get_mut(&address) else {
        index.insert(address, Holders::One(new));
        return;
    };

    match holders {
        Holders::One(one) if *one == new => *one = new,
        Holders::One(one) => {
            *holders = Holders::Many(Box::new(OrdSet::from_iter([one.clone(), new])))
        }
        Holders::Many(many) => _ = many.insert(new),
    }
}

/// Removes a holder that was inserted.
fn remove<T: Ord + Clone>(index: &mut OrdMap<Address, Holders<T>>, address: Address, old: &T) {
    let Some(Holders::Many(many)) = index.get_mut(&address) else {
        index.remove(&address);
        return;
    };

    many.remove(old);
    if many.len() == 1
        && let Some(last) = many.get_min().cloned()
    {
        index.insert(address, Holders::One(last));
    }
}
