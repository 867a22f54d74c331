//! The hosts and ports that labels for HAProxy ask for, now and recently. A route must not take these from their services.
//!
//! The present ones are an index of the instances and apps. Their ends are rows, because a service must keep its port
//! while all its instances restart, whatever happens to the servers meanwhile. Hosts have holds instead, once the cluster
//! keeps names.

use super::Before;
use super::history::PastRow;
use super::rows::{Needed, Rows, Visible, replace, stored_in};
use crate::names::label::{Declared, Label, hosts_of_label};
use crate::routes::{LABEL_MEMORY, MAX_LABEL_ENDS};
use crate::state::{State, Tx};
use crate::{IfCached, Interest, ServiceKey, View};
use imbl::{OrdMap, OrdSet};
use model::route::{Host, RouteName};
use model::{DefinedApp, Folded, Index, Instance, Owner, Row, Tenant, Timestamp, is_haproxy_label};
use std::collections::BTreeSet;
use std::num::NonZeroU16;
use std::sync::Arc;

/// That the labels of a service ask for a host, whatever its path, or for a port.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LabelUse {
    pub name: RouteName,
    pub service: Folded,
}

/// The key is behind a pointer, because the largest key of any table decides the size of a row in the history.
pub(crate) type UseKey = (Tenant, Arc<LabelUse>);

/// The uses of labels.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Labels {
    /// The number of instances and apps with each use.
    present: OrdMap<UseKey, usize>,
    /// When the last of them went.
    ends: OrdMap<UseKey, Timestamp>,
    ends_by_time: OrdSet<(Timestamp, UseKey)>,
    /// What the present labels ask for each host and port.
    pub by_name: OrdMap<(Tenant, RouteName), OrdMap<Arc<Label>, Askers>>,
    /// The number of instances of each service whose default port is protected.
    pub protected: OrdMap<ServiceKey, usize>,
}

/// The rows that have a label, counted by the index of their creation and by their writer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Askers(OrdMap<(Index, Owner), usize>);

impl Askers {
    /// When the oldest of them was created.
    pub fn oldest(&self) -> Index {
        self.0.get_min().map_or(Index(0), |((created, _), _)| *created)
    }

    /// Whether one agent or source has written rows of both. All clients of the HTTP API share an owner, which is neither.
    pub fn share_a_writer(&self, other: &Askers) -> bool {
        let writers = BTreeSet::from_iter(self.0.keys().map(|(_, owner)| owner));

        other.0.keys().any(|(_, owner)| owner.reconciles() && writers.contains(owner))
    }
}

/// Whether a row comes or goes.
#[derive(Clone, Copy)]
enum Step {
    Add,
    Remove,
}

/// Counts a row, and keeps no key without rows.
fn count<K: Ord + Clone>(counts: &mut OrdMap<K, usize>, key: &K, step: Step) {
    let before = counts.get(key).copied().unwrap_or(0);
    let after = match step {
        Step::Add => before + 1,
        Step::Remove => before.saturating_sub(1),
    };

    replace(counts, key, Some(after).filter(|after| *after > 0));
}

/// When the labels of a service stopped asking for a name.
pub(crate) struct LabelEnds;

impl Rows for LabelEnds {
    stored_in!(labels.ends: UseKey => Timestamp);
    const INTEREST: fn(Tenant) -> Interest = |_| Interest::Everything;
    // Only servers read them.
    const NEEDED: Needed<Self> = |_, _, _, _| false;
    const VISIBLE: Visible<Self> = |_, _, _| false;
    const VISIBLE_UNFILTERED: Visible<Self> = |_, _, _| false;

    fn put(state: &mut State, key: &UseKey, end: Option<Timestamp>) {
        let labels = &mut state.labels;

        if let Some(old) = replace(&mut labels.ends, key, end) {
            labels.ends_by_time.remove(&(old, key.clone()));
        }
        if let Some(end) = end {
            labels.ends_by_time.insert((end, key.clone()));
        }
    }
}

/// A row that can have labels.
pub(super) trait Labelled {
    fn label_uses(&self) -> Vec<LabelUse>;
    fn declared(&self) -> Declared;
    fn service(&self) -> Folded;
}

impl Labelled for Instance {
    fn declared(&self) -> Declared {
        Declared::by_instance(self)
    }

    fn service(&self) -> Folded {
        self.service.fold()
    }

    fn label_uses(&self) -> Vec<LabelUse> {
        let meta = self.meta.iter().flatten().map(|(name, value)| (name.as_str(), value.as_str()));
        let tags = self.tags.iter().filter_map(|tag| tag.split_once('='));
        let names = meta.chain(tags).flat_map(|(name, value)| names_in_label(name, value));

        names.map(|name| LabelUse { name, service: self.service.fold() }).collect()
    }
}

impl Labelled for DefinedApp {
    fn declared(&self) -> Declared {
        Declared::by_app(self)
    }

    fn service(&self) -> Folded {
        self.service.fold()
    }

    fn label_uses(&self) -> Vec<LabelUse> {
        let labelled = self.labels.iter().flat_map(|(name, value)| names_in_label(name, value));
        let ports = self.app.service_ports.iter().copied().filter_map(NonZeroU16::new);
        let names = labelled.chain(ports.map(RouteName::Port));

        names.map(|name| LabelUse { name, service: self.service.fold() }).collect()
    }
}

/// The hosts in `HAPROXY_0_VHOST`, or the port in `HAPROXY_0_PORT`. `apply` depends on this, so it is part of the format.
fn names_in_label(label: &str, value: &str) -> Vec<RouteName> {
    let label = label.trim();
    if !is_haproxy_label(label) {
        return Vec::new();
    }

    let last_word = label.rsplit('_').next().unwrap_or_default();
    if last_word.eq_ignore_ascii_case("PORT") {
        return Vec::from_iter(value.trim().parse().map(RouteName::Port));
    }
    if !last_word.eq_ignore_ascii_case("VHOST") {
        return Vec::new();
    }

    hosts_of_label(value).map(RouteName::from).collect()
}

/// The entries of a map for one name.
fn of_name<'m, V: Clone>(
    map: &'m OrdMap<UseKey, V>,
    tenant: Tenant,
    name: &'m RouteName,
) -> impl Iterator<Item = (&'m Folded, &'m V)> {
    let first = LabelUse { name: name.clone(), service: Folded::default() };
    let rows = map.range((tenant, Arc::new(first))..);

    rows.take_while(move |((of, found), _)| *of == tenant && found.name == *name)
        .map(|((_, found), value)| (&found.service, value))
}

impl View {
    /// The services whose labels ask for this host or port now, whether or not they get it.
    pub fn labelled(&self, tenant: Tenant, name: &RouteName) -> IfCached<BTreeSet<Folded>> {
        self.holds(|| Interest::Services(tenant))?;

        Ok(self.state().labelled(tenant, name))
    }

    /// All hosts and ports that labels ask for, or did so within [`LABEL_MEMORY`] before the last entry.
    pub fn recently_labelled_names(&self, tenant: Tenant) -> IfCached<BTreeSet<RouteName>> {
        self.holds(|| Interest::Services(tenant))?;

        let state = self.state();
        let ends = state.labels.ends.iter().filter(|(_, end)| is_remembered(**end, state.time));
        let stored = ends.map(|(key, _)| key).chain(state.labels.present.keys());
        let mut names = BTreeSet::from_iter(state.past_uses(tenant, state.time).map(|it| it.name));

        names.extend(stored.filter(|(of, _)| *of == tenant).map(|(_, found)| found.name.clone()));
        Ok(names)
    }
}

impl Labels {
    fn count_row<T: Labelled>(&mut self, tenant: Tenant, row: &Row<T>, step: Step) {
        for found in row.claim.label_uses() {
            count(&mut self.present, &(tenant, Arc::new(found)), step);
        }

        let declared = row.claim.declared();
        if declared.is_protected {
            count(&mut self.protected, &ServiceKey { tenant, service: row.claim.service() }, step);
        }

        for (name, label) in declared.names {
            let key = (tenant, name);
            let label = Arc::new(label);
            let mut labels = self.by_name.remove(&key).unwrap_or_default();
            let mut askers = labels.remove(&label).unwrap_or_default();

            count(&mut askers.0, &(row.created, row.owner.clone()), step);
            if !askers.0.is_empty() {
                labels.insert(label, askers);
            }
            if !labels.is_empty() {
                self.by_name.insert(key, labels);
            }
        }
    }
}

impl State {
    /// Updates the indexes for a row that is replaced.
    pub(super) fn follow_labels<T: Labelled>(
        &mut self,
        tenant: Tenant,
        old: Option<&Row<T>>,
        new: Option<&Row<T>>,
    ) {
        for (row, step) in [(new, Step::Add), (old, Step::Remove)] {
            if let Some(row) = row {
                self.labels.count_row(tenant, row, step);
            }
        }
    }

    fn labelled(&self, tenant: Tenant, name: &RouteName) -> BTreeSet<Folded> {
        let services = of_name(&self.labels.present, tenant, name).map(|(service, _)| service);

        services.filter(|service| self.admits_label(tenant, service, name)).cloned().collect()
    }

    /// A label that the rule for its domain refuses serves nothing, so it must not keep the name from the allowed services.
    fn admits_label(&self, tenant: Tenant, service: &Folded, name: &RouteName) -> bool {
        let Some(host) = name.host() else { return true };

        self.routes
            .rule_for(tenant, host)
            .is_none_or(|rule| self.rule_admits_label(rule, service, host))
    }

    /// The services whose labels ask for a host or port, or did so within [`LABEL_MEMORY`].
    pub(crate) fn recently_labelled(
        &self,
        tenant: Tenant,
        name: &RouteName,
        now: Timestamp,
    ) -> BTreeSet<Folded> {
        let mut services = self.labelled(tenant, name);

        for (service, end) in of_name(&self.labels.ends, tenant, name) {
            if is_remembered(*end, now) && self.admits_label(tenant, service, name) {
                services.insert(service.clone());
            }
        }
        services
    }

    /// The hosts of a domain that labels ask for, or did so within [`LABEL_MEMORY`], each after its service.
    pub(super) fn recent_labels_in(
        &self,
        tenant: Tenant,
        domain: &Host,
        now: Timestamp,
    ) -> BTreeSet<(Folded, Host)> {
        let ends = self.labels.ends.iter().filter(|(_, end)| is_remembered(**end, now));
        let mut labels = BTreeSet::new();

        for (of, found) in ends.map(|(key, _)| key).chain(self.labels.present.keys()) {
            if let Some(host) = found.name.host()
                && *of == tenant
                && host.domains().any(|above| above == *domain)
            {
                labels.insert((found.service.clone(), host.clone()));
            }
        }
        labels
    }

    /// The services of the rows that asked for a host or port until they were replaced within [`LABEL_MEMORY`].
    pub(crate) fn labelled_in_history(
        &self,
        tenant: Tenant,
        name: &RouteName,
        now: Timestamp,
    ) -> BTreeSet<Folded> {
        let uses = self.past_uses(tenant, now).filter(|found| found.name == *name);

        uses.map(|found| found.service).filter(|it| self.admits_label(tenant, it, name)).collect()
    }

    fn past_uses(&self, tenant: Tenant, now: Timestamp) -> impl Iterator<Item = LabelUse> {
        let history = &self.history;
        let entries =
            history.with_labels.iter().rev().filter_map(|index| history.entries.get(index));
        let recent = entries.take_while(move |entry| is_remembered(entry.time, now));

        let rows = recent.flat_map(|entry| &entry.rows).filter_map(uses_of_past_row);
        rows.filter(move |(of, _)| *of == tenant).flat_map(|(_, uses)| uses)
    }
}

/// Whether a replaced row had a label for a host or port.
pub(super) fn asks_for_name(row: &PastRow) -> bool {
    uses_of_past_row(row).is_some_and(|(_, uses)| !uses.is_empty())
}

/// `None` for the rows of tables without labels.
fn uses_of_past_row(row: &PastRow) -> Option<(Tenant, Vec<LabelUse>)> {
    match row {
        PastRow::Row(Before::Instance(key, Some(row))) => Some((key.tenant, row.label_uses())),
        PastRow::Row(Before::App(((tenant, _), _), Some(row))) => Some((*tenant, row.label_uses())),
        _ => None,
    }
}

fn is_remembered(end: Timestamp, now: Timestamp) -> bool {
    now < end.after(LABEL_MEMORY)
}

impl Tx<'_> {
    /// Remembers the uses that have ended with a row. Call it after that row was replaced.
    pub(super) fn remember_label_ends(&mut self, old: &impl Labelled) {
        // These rows need the format of routes, which nothing but a route may raise.
        if self.state.tables.routes == Index(0) {
            return;
        }

        for ended in old.label_uses() {
            let key = (self.tenant, Arc::new(ended));
            if self.state.labels.present.contains_key(&key) {
                continue;
            }

            self.forget_old_label_ends();
            if self.state.labels.ends.len() < MAX_LABEL_ENDS {
                self.write::<LabelEnds>(&key, Some(self.time));
            }
        }
    }

    /// Each new row removes up to two old ones, so the table shrinks without an entry that has much to do.
    fn forget_old_label_ends(&mut self) {
        let oldest = self.state.labels.ends_by_time.iter().take(2);
        let expired = oldest.filter(|(end, _)| !is_remembered(*end, self.time));

        for key in Vec::from_iter(expired.map(|(_, key)| key.clone())) {
            self.write::<LabelEnds>(&key, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::rig::{Rig, put_instance, put_node};
    use crate::{Command, HistoryLimits};

    #[test]
    fn the_history_knows_a_replaced_label_until_its_entry_is_dropped() {
        let mut rig = Rig::new();
        rig.does(put_node("n", 1, "10.0.0.1"));
        rig.does(Command::PutInstance(Box::new(Instance {
            node: "n".into(),
            id: "web".into(),
            service: "web".into(),
            tags: ["HAPROXY_0_VHOST=shop.example".into()].into(),
            ..Instance::default()
        })));
        let replaced = rig.does(put_instance("n", "web", "web"));
        rig.does(put_instance("n", "api", "api"));

        let state = rig.view.state();
        let shop = "shop.example".parse().unwrap();
        let services = state.labelled_in_history(Tenant::DEFAULT, &shop, state.time);
        assert_eq!(services, [Folded::new("web")].into());
        assert_eq!(state.history.with_labels, OrdSet::unit(replaced));

        rig.does(Command::SetHistoryLimits(HistoryLimits { entries: 1, ..Default::default() }));
        assert!(rig.view.state().history.with_labels.is_empty());
    }

    #[test]
    fn a_label_asks_for_its_hosts_or_its_port() {
        let cases = [
            ("HAPROXY_0_VHOST", "Shop.Example.", "shop.example"),
            (
                "haproxy_1_vhost",
                "a.example, b.example:8080 c.example",
                "a.example b.example c.example",
            ),
            ("HAPROXY_0_VHOST", "*.example,-m,", ""),
            (" HAPROXY_0_PORT ", " 5432", ":5432"),
            ("HAPROXY_0_PORT", "0", ""),
            ("HAPROXY_0_PATH", "a.example", ""),
            ("VHOST", "a.example", ""),
        ];

        for (label, value, expected) in cases {
            let names =
                Vec::from_iter(names_in_label(label, value).iter().map(ToString::to_string));
            assert_eq!(names.join(" "), expected, "{label}={value}");
        }
    }
}
