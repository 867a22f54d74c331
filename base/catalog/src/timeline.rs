//! The changes of the recent history, each with the row before and after it.
//!
//! History has only the rows before each entry. The row after it is the one before the next entry that changed it, or
//! the present one, so the history is read from its end.

mod version;

pub use version::Version;

use crate::tables::history::PastRow;
use crate::tables::{Before, RowKey};
use crate::{HistoryEntry, IfCached, InstanceKey, Interest, KvRowKey, NodeKey, ServiceKey, View};
use model::route::RouteName;
use model::{Folded, Index, Instance, NodeName, Tenant};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The rows whose changes are wanted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// Nodes, instances, checks, keys, sessions, prepared queries, config entries, tokens, policies, roles, invitations,
    /// routes and rules for domains.
    Everything(Tenant),
    /// Nodes, instances and checks.
    Registry(Tenant),
    /// The instances of a service, with their nodes and all checks that apply to them, and its routes. With a node, only
    /// the rows on that node.
    Service(ServiceKey, Option<Folded>),
    /// A node with its instances and checks.
    Node(NodeKey),
    /// One key.
    Key(KvRowKey),
    /// The keys with a prefix.
    Prefix(KvRowKey),
    /// All sessions.
    Sessions(Tenant),
    /// The route with this name, and those with paths below it.
    Route(Tenant, RouteName),
}

/// What an entry did to one row. At least one of the versions exists.
#[derive(Debug, Clone)]
pub struct Change {
    /// The index of the entry.
    pub index: Index,
    /// Its author and time.
    pub entry: Arc<HistoryEntry>,
    /// The row before it; `None` if it created the row.
    pub before: Option<Version>,
    /// The row after it; `None` if it removed the row.
    pub after: Option<Version>,
    /// The row's identity.
    pub row: RowId,
}

/// Identifies a row among those of all tables.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowId(RowKey);

impl Change {
    /// The row after the entry, or the removed one.
    pub fn latest(&self) -> &Version {
        self.after.as_ref().or(self.before.as_ref()).expect("a change has a version")
    }
}

impl Subject {
    /// The rows that a client agent must hold for it.
    pub fn interest(&self) -> Interest {
        match self {
            Subject::Everything(_) => Interest::Everything,
            Subject::Registry(tenant) => Interest::Registry(*tenant),
            // An instance may have moved to another service.
            Subject::Service(key, _) => Interest::Registry(key.tenant),
            Subject::Node(key) => Interest::Node(key.clone()),
            Subject::Key(key) => Interest::Key(key.clone()),
            Subject::Prefix(prefix) => Interest::Kv(prefix.clone()),
            Subject::Sessions(tenant) => Interest::Sessions(*tenant),
            Subject::Route(tenant, _) => Interest::Services(*tenant),
        }
    }

    /// The keys that are touched when it changes.
    pub fn watches(&self) -> Vec<crate::Watch> {
        match self {
            Subject::Service(key, _) => Interest::Service(key.clone()).watches(),
            other => other.interest().watches(),
        }
    }

    /// Whether a row of the history can belong to it.
    fn may_have(&self, row: &PastRow) -> bool {
        match (self, row) {
            (
                Subject::Everything(requested)
                | Subject::Route(requested, _)
                | Subject::Service(ServiceKey { tenant: requested, .. }, None),
                PastRow::Row(
                    Before::Route((of, _), _) | Before::Steering(ServiceKey { tenant: of, .. }, _),
                ),
            ) => of == requested,
            (Subject::Everything(requested), PastRow::Row(Before::DomainRule((of, _), _))) => {
                of == requested
            }
            (Subject::Service(key, only), _) => row.node().is_some_and(|(tenant, node)| {
                tenant == key.tenant && only.as_ref().is_none_or(|only| only == node)
            }),
            (Subject::Node(key), _) => row.node() == Some((key.tenant, &key.node)),
            (Subject::Key(requested), PastRow::Kv(key, _)) => key == requested,
            (Subject::Prefix(prefix), PastRow::Kv(key, _)) => key.is_below(prefix),
            (Subject::Sessions(requested), PastRow::Row(Before::Session((of, _), _))) => {
                of == requested
            }
            (Subject::Everything(requested), PastRow::Row(Before::Acl((of, _), _))) => {
                of == requested
            }
            (Subject::Everything(requested), PastRow::Kv(key, _)) => key.tenant == *requested,
            (Subject::Everything(requested), PastRow::Row(Before::ConfigEntry(key, _))) => {
                key.tenant == *requested
            }
            (Subject::Everything(requested), PastRow::Row(Before::Minimum(key, _))) => {
                key.tenant == *requested
            }
            (Subject::Everything(requested), PastRow::Row(Before::Silence(key, _))) => {
                key.tenant == *requested
            }
            (
                Subject::Everything(requested),
                PastRow::Row(Before::Session((of, _), _) | Before::Query((of, _), _)),
            ) => of == requested,
            (Subject::Everything(requested) | Subject::Registry(requested), _) => {
                row.node().is_some_and(|(of, _)| of == *requested)
            }
            _ => false,
        }
    }
}

impl View {
    /// The changes of a subject after the index `since`, the newest entry first.
    pub fn changes_of(
        &self,
        subject: &Subject,
        since: Index,
    ) -> IfCached<impl Iterator<Item = Change> + use<'_>> {
        self.walk(subject, since, None)
    }

    /// The same for all rows on the nodes where a service has had an instance; none if the service has not changed.
    pub fn changes_near(
        &self,
        service: &ServiceKey,
        since: Index,
    ) -> IfCached<impl Iterator<Item = Change> + use<'_>> {
        let all = Subject::Registry(service.tenant);
        self.walk(&Subject::Service(service.clone(), None), since, Some(all))
    }

    /// With `wider`, the changes are of that subject, on the nodes of the first.
    fn walk(
        &self,
        subject: &Subject,
        since: Index,
        wider: Option<Subject>,
    ) -> IfCached<impl Iterator<Item = Change> + use<'_>> {
        self.require(subject.interest())?;
        self.require(Interest::History)?;
        let since = since.max(self.state().window().oldest);
        let since = if self.last_change(subject)? > since { since } else { self.index() };
        let mut walk = Walk::new(self, subject.clone(), since);
        walk.subject = wider.unwrap_or(walk.subject);
        let entries = self.state().history.entries.range(Index(since.0.saturating_add(1))..).rev();
        Ok(entries.flat_map(move |(index, entry)| walk.undo(*index, entry)))
    }

    /// An index after which a subject has not changed.
    pub fn last_change(&self, subject: &Subject) -> IfCached<Index> {
        let tables = self.tables();
        Ok(match subject {
            Subject::Service(key, None) => self.service_mark(key)?.health.max(tables.routes),
            Subject::Service(key, Some(_)) => self.service_mark(key)?.health,
            // A plain service port changes the index of no table.
            Subject::Route(..) => self.index(),
            Subject::Node(key) => self.node(key)?.index.max(tables.checks),
            Subject::Key(key) => self.kv(key)?.index,
            Subject::Prefix(_) => tables.kv,
            Subject::Sessions(_) => tables.sessions,
            Subject::Registry(_) => tables.nodes.max(tables.services).max(tables.checks),
            Subject::Everything(_) => self.index(),
        })
    }

    /// The rows of a subject that differ from those at the index `since`, each with its last change. `before` is the
    /// row at that index.
    pub fn difference(&self, subject: &Subject, since: Index) -> IfCached<Vec<Change>> {
        let mut rows: BTreeMap<RowId, Change> = BTreeMap::new();
        for change in self.changes_of(subject, since)? {
            match rows.get_mut(&change.row) {
                Some(later) => later.before = change.before,
                None => drop(rows.insert(change.row.clone(), change)),
            }
        }
        let differs = |change: &Change| match (&change.before, &change.after) {
            (Some(before), Some(after)) => !before.has_content_of(after),
            (before, after) => before.is_some() || after.is_some(),
        };
        Ok(rows.into_values().filter(differs).collect())
    }

    /// The present rows of a subject; none for those that have all instances.
    pub fn rows_in(&self, subject: &Subject) -> IfCached<Vec<(RowId, Version)>> {
        self.require(subject.interest())?;
        let instance = |tenant, row: &Instance| NodeKey::new(tenant, &row.node).instance(&row.id);
        let check = |tenant, node: &NodeName, id| NodeKey::new(tenant, node).check(id);
        let mut keys = Vec::new();
        match subject {
            Subject::Service(service, only) => {
                let tenant = service.tenant;
                let rows = self.state().instances_of_service(service);
                for row in rows.filter(|row| only.as_ref().is_none_or(|on| *on == row.node.fold()))
                {
                    keys.push(RowKey::Node(NodeKey::new(tenant, &row.node)));
                    keys.push(RowKey::Instance(instance(tenant, row)));
                    let checks = self.checks_for(tenant, row);
                    keys.extend(checks.map(|it| RowKey::Check(check(tenant, &it.node, &it.id))));
                }
            }
            Subject::Node(node) => {
                let instances = self.stored_on(node)?;
                let checks = self.checks_on(node)?.value;
                keys.push(RowKey::Node(node.clone()));
                keys.extend(instances.iter().map(|row| RowKey::Instance(node.instance(&row.id))));
                keys.extend(checks.iter().map(|row| RowKey::Check(node.check(&row.id))));
            }
            Subject::Key(key) => keys.push(RowKey::Kv(key.clone())),
            Subject::Prefix(prefix) => keys.extend(
                self.kv_below(prefix, None)
                    .map(|(key, _)| RowKey::Kv(KvRowKey { key: key.clone(), ..*prefix })),
            ),
            Subject::Sessions(tenant) => {
                let sessions = self.sessions(*tenant)?.value;
                keys.extend(sessions.iter().map(|row| RowKey::Session((*tenant, row.id))));
            }
            Subject::Route(tenant, name) => {
                let routes = self.routes(*tenant)?.into_iter();
                for stored in routes.filter(|stored| name.includes(&stored.route.name)) {
                    if stored.is_service_port {
                        let service = ServiceKey::new(*tenant, &stored.route.service);
                        keys.push(RowKey::Steering(service));
                    }
                    keys.push(RowKey::Route((*tenant, stored.route.name)));
                }
            }
            Subject::Everything(_) | Subject::Registry(_) => {}
        }
        let with_version = |key| Version::present(self, &key).map(|version| (RowId(key), version));
        Ok(BTreeSet::from_iter(keys).into_iter().filter_map(with_version).collect())
    }
}

/// Reads the history backwards.
struct Walk<'v> {
    view: &'v View,
    subject: Subject,
    /// The rows as they were before the entries that were read.
    earlier: BTreeMap<RowKey, Option<Version>>,
    /// The instances that the subject's service had then.
    instances: BTreeSet<InstanceKey>,
    /// The nodes on which it has had any, so that the rows of others cost no lookup.
    nodes: Option<BTreeSet<Folded>>,
}

impl<'v> Walk<'v> {
    fn new(view: &'v View, subject: Subject, since: Index) -> Walk<'v> {
        let (earlier, instances) = Default::default();
        let mut walk = Walk { view, subject, earlier, instances, nodes: None };
        let Subject::Service(service, _) = &walk.subject else { return walk };
        if since >= view.index() {
            return walk;
        }
        let rows = view.state().instances_of_service(service);
        walk.instances =
            rows.map(|it| NodeKey::new(service.tenant, &it.node).instance(&it.id)).collect();
        let entries = view.state().history.entries.range(Index(since.0 + 1)..);
        let former = entries.flat_map(|(_, entry)| &entry.rows).filter_map(|row| match row {
            PastRow::Row(Before::Instance(key, Some(row))) => {
                Folded::same(row.service.as_str(), service.service.as_str()).then_some(key)
            }
            _ => None,
        });
        walk.nodes =
            Some(walk.instances.iter().chain(former).map(|key| key.node.clone()).collect());
        walk
    }

    /// Whether a row can belong to the subject.
    fn may_have(&self, row: &PastRow) -> bool {
        let is_on = |nodes: &BTreeSet<Folded>| row.node().is_none_or(|(_, on)| nodes.contains(on));
        self.nodes.as_ref().is_none_or(is_on) && self.subject.may_have(row)
    }

    /// The changes of the next older entry.
    fn undo(&mut self, index: Index, entry: &Arc<HistoryEntry>) -> Vec<Change> {
        // An entry may write a row several times; its first record is the row before the entry.
        let mut first = BTreeMap::new();
        for row in entry.rows.iter().filter(|row| self.may_have(row)) {
            first.entry(row.key()).or_insert(row);
        }
        let mut changes = Vec::new();
        for (key, row) in first {
            let before = Version::past(row);
            let after = self.earlier.insert(key.clone(), before.clone());
            let after = after.unwrap_or_else(|| Version::present(self.view, &key));
            if before.is_some() || after.is_some() {
                let entry = Arc::clone(entry);
                let row = RowId(key);
                changes.push(Change { index, entry, before, after, row });
            }
        }
        self.keep_those_of_service(&mut changes);
        changes.retain(|change| self.keeps_route(change));
        changes
    }

    /// The row of a plain service port also changes with weights and drains, and its key does not tell the port.
    fn keeps_route(&self, change: &Change) -> bool {
        let [before, after] = [&change.before, &change.after].map(|version| match version {
            Some(Version::Route(row)) => Some(&row.claim),
            _ => None,
        });
        if before.is_some() && before == after {
            return false;
        }

        match &self.subject {
            Subject::Route(_, name) => {
                before.iter().chain(&after).any(|it| name.includes(&it.name))
            }
            // The copies for aliases would repeat each change.
            _ => after.or(before).is_none_or(|it| it.alias_of.is_none()),
        }
    }

    /// A node and its own checks belong to a service while it has an instance there.
    fn keep_those_of_service(&mut self, changes: &mut Vec<Change>) {
        let Subject::Service(service, _) = &self.subject else { return };
        let instances = &mut self.instances;
        let is_of_service = |version: &Option<Version>| {
            let name = version.as_ref().and_then(Version::service);
            name.is_some_and(|name| Folded::same(name, service.service.as_str()))
        };
        let mut created = Vec::new();
        for change in changes.iter() {
            match &change.row.0 {
                RowKey::Instance(key) if is_of_service(&change.before) => {
                    instances.insert(key.clone());
                }
                RowKey::Instance(key) => created.push(key.clone()),
                _ => {}
            }
        }
        let has_instance = |node: NodeKey| {
            let first = instances.range(InstanceKey::of_node(&node)..).next();
            first.is_some_and(|key| key.node_key() == node)
        };
        changes.retain(|change| match &change.row.0 {
            RowKey::Node(node) => has_instance(node.clone()),
            RowKey::Check(key) if change.latest().service().is_none() => {
                has_instance(key.node_key())
            }
            _ => is_of_service(&change.before) || is_of_service(&change.after),
        });
        created.iter().for_each(|key| _ = instances.remove(key));
    }
}

#[cfg(test)]
mod tests;
