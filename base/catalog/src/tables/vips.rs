//! The ranges of addresses for virtual IPs, and the address of each name in each range.
//!
//! A name gets its addresses in the entry that writes its first instance, so they are the same on all nodes. After its
//! last instance it keeps them for the range's hold time. They are freed when another name needs an address, so no
//! timer is involved. Without a range nothing is written, and the data keeps its format.

use super::rows::{Rows, Touch, Visible, pairs, replace, stored_in};
use crate::entry::Reply;
use crate::keys::InstanceKey;
use crate::state::{State, Tx};
use crate::vip::Range;
use crate::{Interest, View, Watch};
use imbl::{OrdMap, OrdSet};
use model::vip::Host;
use model::{Folded, Instance, Nanos, Tenant, Text, Timestamp};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

/// The most ranges of a cluster; a further one is not added.
pub const MAX_RANGES: usize = 64;

/// A range of a tenant.
pub(crate) type RangeKey = (Tenant, Range);

/// A name in a range.
pub(crate) type NameKey = (RangeKey, Text);

/// The address of a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Assignment {
    /// The address.
    pub address: IpAddr,
    /// Since when no instance has the name.
    pub unused_since: Option<Timestamp>,
}

/// Both tables and their indexes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Vips {
    pub ranges: OrdMap<RangeKey, Nanos>,
    names: OrdMap<NameKey, Assignment>,
    /// With the name, because an agent may write a new owner of an address before it removes the old one.
    taken: OrdSet<(RangeKey, IpAddr, Text)>,
    unused: OrdSet<(RangeKey, Timestamp, Text)>,
    /// The instances that declare each name or address, as their folded nodes and ids.
    declared: OrdSet<(Tenant, Host, Folded, Folded)>,
}

/// The hold time of each range.
pub(crate) struct Ranges;

/// The addresses by range and name.
pub(crate) struct Addresses;

impl Rows for Ranges {
    stored_in!(vips.ranges: RangeKey => Nanos);
    const INTEREST: fn(Tenant) -> Interest = Interest::Services;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::Services);
    // Sinks need them before they write.
    const VISIBLE: Visible<Self> = |_, _, _| true;

    fn put(state: &mut State, key: &RangeKey, hold: Option<Nanos>) {
        replace(&mut Arc::make_mut(&mut state.vips).ranges, key, hold);
    }
}

impl Rows for Addresses {
    type Key = NameKey;
    /// Boxed, because each row of the history has the size of the largest one of any table.
    type Row = Box<Assignment>;
    const INTEREST: fn(Tenant) -> Interest = Interest::Services;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::Services);
    // The records in DNS have the address.
    const TOUCH: Touch<Self> = |to, ((tenant, _), name), _, _| {
        for key in to.state.declaring(*tenant, Host::Name(name.clone())) {
            to.changes.touch_instance(&key, to.state.instance(&key).cloned());
        }
    };
    const VISIBLE: Visible<Self> = |by, ((tenant, _), name), _| {
        by.any(|it| it.service_read(name))
            || by.state.declaring(*tenant, Host::Name(name.clone())).any(|key| by.instance_at(&key))
    };

    fn get(state: &State, key: &NameKey) -> Option<Box<Assignment>> {
        state.vips.names.get(key).copied().map(Box::new)
    }

    fn put(state: &mut State, key: &NameKey, row: Option<Box<Assignment>>) {
        let row = row.map(|row| *row);
        let vips = Arc::make_mut(&mut state.vips);
        let (range, name) = key;
        let unused = |row: Assignment| Some((*range, row.unused_since?, name.clone()));
        if let Some(old) = replace(&mut vips.names, key, row) {
            vips.taken.remove(&(*range, old.address, name.clone()));
            unused(old).map(|key| vips.unused.remove(&key));
        }
        vips.taken.extend(row.map(|row| (*range, row.address, name.clone())));
        vips.unused.extend(row.and_then(unused));
    }

    fn all(state: &State) -> impl Iterator<Item = (NameKey, Box<Assignment>)> {
        pairs(&state.vips.names).map(|(key, row)| (key, Box::new(row)))
    }

    fn count(state: &State) -> usize {
        state.vips.names.len()
    }
}

fn hosts(instance: Option<&Instance>) -> impl Iterator<Item = Host> {
    let declared = instance.map(Instance::vips).unwrap_or_default();
    declared.into_iter().filter_map(|one| Some(one.read.ok()?.0.host))
}

/// Whether an instance can have labels; most have none, and cost only this.
#[inline]
pub(super) fn has_labels(instance: &Instance) -> bool {
    instance.meta.is_some() || instance.mesos.is_some()
}

impl State {
    /// Updates the index of what instances declare.
    pub(super) fn declare(
        &mut self,
        key: &InstanceKey,
        old: Option<&Instance>,
        new: Option<&Instance>,
    ) {
        let row = |host| (key.tenant, host, key.node.clone(), key.id.clone());
        hosts(old).for_each(|host| _ = Arc::make_mut(&mut self.vips).declared.remove(&row(host)));
        hosts(new).for_each(|host| _ = Arc::make_mut(&mut self.vips).declared.insert(row(host)));
    }

    /// The instances that declare a name or an address.
    pub(crate) fn declaring(
        &self,
        tenant: Tenant,
        host: Host,
    ) -> impl Iterator<Item = InstanceKey> {
        let rows = self
            .vips
            .declared
            .range((tenant, host.clone(), Folded::default(), Folded::default())..);
        rows.take_while(move |row| row.0 == tenant && row.1 == host)
            .map(move |(_, _, node, id)| InstanceKey { tenant, node: node.clone(), id: id.clone() })
    }
}

/// An agent holds these rows together with the instances of all services.
impl View {
    /// The ranges, each with the time for which a name without instances keeps its address.
    pub fn vip_ranges(&self, tenant: Tenant) -> impl Iterator<Item = (Range, Nanos)> {
        let ranges = self.state().vips.ranges.iter().filter(move |((of, _), _)| *of == tenant);
        ranges.map(|((_, range), hold)| (*range, *hold))
    }

    /// The address of a name in a range.
    pub fn vip_address(&self, tenant: Tenant, range: Range, name: &Text) -> Option<IpAddr> {
        self.state().vips.names.get(&((tenant, range), name.clone())).map(|row| row.address)
    }

    /// The names that have an address in a range, also those without instances.
    pub fn vip_names(
        &self,
        tenant: Tenant,
        range: Range,
    ) -> impl Iterator<Item = (&Text, &Assignment)> {
        let rows = self.state().vips.names.range(((tenant, range), Text::EMPTY)..);
        rows.take_while(move |((of, _), _)| *of == (tenant, range))
            .map(|((_, name), row)| (name, row))
    }

    /// Whether the ranges and addresses are certainly those of another view.
    pub fn has_vips_of(&self, other: &View) -> bool {
        let own = &self.state().vips;
        let other = &other.state().vips;
        own.ranges.ptr_eq(&other.ranges) && own.names.ptr_eq(&other.names)
    }
}

impl Tx<'_> {
    /// Adds a range and gives each name an address in it, older instances first; or changes its hold time.
    pub fn put_vip_range(&mut self, range: Range, hold: Nanos) -> Reply {
        let key = (self.tenant, range);
        let vips = Arc::clone(&self.state.vips);
        if !vips.ranges.contains_key(&key) && vips.ranges.len() >= MAX_RANGES {
            return Reply::ConditionFailed;
        }
        self.mark::<Ranges>(&key, Some(hold));
        self.touched.touch(Watch::Services(self.tenant));
        let mut names = BTreeSet::new();
        for (tenant, host, node, id) in vips.declared.iter().filter(|row| row.0 == self.tenant) {
            let instance = InstanceKey { tenant: *tenant, node: node.clone(), id: id.clone() };
            if let (Host::Name(name), Some(row)) = (host, self.state.instance(&instance)) {
                names.insert((row.created, name));
            }
        }
        names.into_iter().for_each(|(_, name)| self.settle(&(key, name.clone())));
        Reply::Done
    }

    /// Follows a change of an instance, which is written already.
    pub(super) fn follow_vips(&mut self, old: Option<&Instance>, new: Option<&Instance>) {
        let ranges = self.state.vips.ranges.keys().filter(|(tenant, _)| *tenant == self.tenant);
        let ranges: Vec<RangeKey> = ranges.copied().collect();
        for host in hosts(old).chain(hosts(new)) {
            let Host::Name(name) = host else { continue };
            ranges.iter().for_each(|range| self.settle(&(*range, name.clone())));
        }
    }

    /// Gives a name an address, or records whether it is in use.
    fn settle(&mut self, key: &NameKey) {
        let host = || Host::Name(key.1.clone());
        let is_used = self.state.declaring(self.tenant, host()).next().is_some();
        if let Some(row) = Addresses::get(self.state, key) {
            let unused_since = (!is_used).then_some(row.unused_since.unwrap_or(self.time));
            return self
                .mark::<Addresses>(key, Some(Box::new(Assignment { unused_since, ..*row })));
        }
        let Some(address) = is_used.then(|| self.free_address(key)).flatten() else { return };
        self.write::<Addresses>(key, Some(Box::new(Assignment { address, unused_since: None })));
        // Their records in DNS have the address.
        for instance in self.state.declaring(self.tenant, host()) {
            self.touched.touch_instance(&instance, self.state.instance(&instance).cloned());
        }
    }

    fn free_address(&mut self, (range, name): &NameKey) -> Option<IpAddr> {
        let hold = Ranges::get(self.state, range)?;
        let unused = self.state.vips.unused.range((*range, Timestamp(0), Text::EMPTY)..);
        let expired =
            unused.take_while(|(of, since, _)| of == range && since.after(hold) <= self.time);
        for name in expired.map(|(_, _, name)| name.clone()).collect::<Vec<_>>() {
            self.write::<Addresses>(&(*range, name), None);
        }
        range.1.candidates(name).find(|ip| {
            let next = self.state.vips.taken.get_next(&(*range, *ip, Text::EMPTY));
            next.is_none_or(|(of, taken, _)| (of, taken) != (range, ip))
                && self.state.declaring(self.tenant, Host::Address(*ip)).next().is_none()
        })
    }
}
