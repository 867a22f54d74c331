//! The index from IP addresses to the nodes and instances that have them.

use super::sorted::{ById, Sorted};
use crate::keys::NodeKey;
use imbl::{OrdMap, OrdSet};
use model::{Instance, Row, Tenant, Text};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

/// The rows whose plain address is an IP address. Host names and tagged addresses are not indexed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ByAddress {
    nodes: AddressMap<NodeKey>,
    instances: AddressMap<Sorted<ById>>,
}

/// Each family has its own map, so that an IPv4 address does not take the memory of an IPv6 address.
#[derive(Debug, Clone, PartialEq, Eq)]
struct AddressMap<T: Ord> {
    v4: OrdMap<(Tenant, Ipv4Addr), Holders<T>>,
    v6: OrdMap<(Tenant, Ipv6Addr), Holders<T>>,
}

/// The address is parsed, because one IPv6 address has many spellings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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
            self.nodes.remove(old, key);
        }
        if let Some(new) = new.and_then(|text| Address::parse(key.tenant, text)) {
            self.nodes.insert(new, key.clone());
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
            self.instances.remove(address, &Sorted::new(Arc::clone(row)));
        }
        if let Some((row, address)) = new.zip(new_address) {
            self.instances.insert(address, Sorted::new(Arc::clone(row)));
        }
    }

    /// The nodes with an address, by name.
    pub fn nodes(&self, tenant: Tenant, ip: IpAddr) -> impl Iterator<Item = &NodeKey> {
        self.nodes.holders(Address { tenant, ip })
    }

    /// The instances with an address, by node and id.
    pub fn instances(
        &self,
        tenant: Tenant,
        ip: IpAddr,
    ) -> impl Iterator<Item = &Arc<Row<Instance>>> {
        self.instances.holders(Address { tenant, ip }).map(Sorted::row)
    }

    /// Whether any row has an address. It does not allocate.
    pub fn contains(&self, tenant: Tenant, ip: IpAddr) -> bool {
        let address = Address { tenant, ip };
        self.nodes.get(address).is_some() || self.instances.get(address).is_some()
    }
}

impl<T: Ord> Default for AddressMap<T> {
    fn default() -> AddressMap<T> {
        AddressMap { v4: OrdMap::new(), v6: OrdMap::new() }
    }
}

impl<T: Ord + Clone> AddressMap<T> {
    fn get(&self, Address { tenant, ip }: Address) -> Option<&Holders<T>> {
        match ip {
            IpAddr::V4(ip) => self.v4.get(&(tenant, ip)),
            IpAddr::V6(ip) => self.v6.get(&(tenant, ip)),
        }
    }

    fn holders(&self, address: Address) -> impl Iterator<Item = &T> {
        let (one, many) = match self.get(address) {
            None => (None, None),
            Some(Holders::One(one)) => (Some(one), None),
            Some(Holders::Many(many)) => (None, Some(&**many)),
        };
        one.into_iter().chain(many.into_iter().flatten())
    }

    fn insert(&mut self, Address { tenant, ip }: Address, new: T) {
        match ip {
            IpAddr::V4(ip) => insert(&mut self.v4, (tenant, ip), new),
            IpAddr::V6(ip) => insert(&mut self.v6, (tenant, ip), new),
        }
    }

    fn remove(&mut self, Address { tenant, ip }: Address, old: &T) {
        match ip {
            IpAddr::V4(ip) => remove(&mut self.v4, (tenant, ip), old),
            IpAddr::V6(ip) => remove(&mut self.v6, (tenant, ip), old),
        }
    }
}

/// Adds a holder, or replaces an equal one.
fn insert<A: Ord + Clone, T: Ord + Clone>(index: &mut OrdMap<A, Holders<T>>, address: A, new: T) {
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
fn remove<A: Ord + Clone, T: Ord + Clone>(index: &mut OrdMap<A, Holders<T>>, address: A, old: &T) {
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
