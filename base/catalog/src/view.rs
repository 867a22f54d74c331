//! Immutable views of the state, from which DNS and the HTTP APIs are served.
//!
//! A lookup has three possible results: found, absent, and *not held here*. A server holds all rows. A
//! client agent holds only the rows that were requested from it (invariant 5), so every lookup can return
//! [`NotCached`]; the caller then fetches the rows with `CatalogReader::hold`.
//!
//! Lists of instances have one row for each task, even if two sources store one (`same_task`). Only lookups by key or
//! owner, and those with `stored` in their names, return the other row.

mod kv;

use crate::acl::{Acl, Authorizer};
use crate::interest::{Holdings, IfCached, Interest, NotCached};
use crate::keys::{CheckKey, InstanceKey, KvRowKey, NodeKey, ServiceKey, ServiceKeyRef};
use crate::past::ValueDigest;
use crate::replica::Omitted;
use crate::state::{ServiceMark, State, TableIndexes};
use crate::tables::owners::Owned;
use crate::transaction::{Operation, OperationFailure, Shown};
use model::{
    Check, Folded, Index, Instance, KvEntry, KvKey, Node, NodeId, NodeName, Owner, Row, Session,
    SessionId, Status, Tenant, Timestamp,
};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// An immutable view of the state at one index.
#[derive(Debug, Clone, Default)]
pub struct View {
    state: State,
    acl: Acl,
    holdings: Holdings,
    /// On a client agent, what its server has left out.
    pub(crate) omitted: Option<Arc<Omitted>>,
    /// The names of the services, on a node that keeps them apart from the instances.
    pub(crate) service_names: Option<crate::service_names::Table>,
    /// In a view from [`View::visible_to`], the permissions for which it was filtered.
    pub(crate) reader: Option<Arc<Authorizer>>,
    /// In a past view, the keys whose values history has not kept.
    lost_values: Option<Arc<BTreeMap<KvRowKey, ValueDigest>>>,
}

/// Keys with their values, in byte order.
pub type KvRows<'v> = Vec<(&'v KvKey, &'v Arc<Row<KvEntry>>)>;

/// The nodes with an address, and the instances with it.
pub type AtAddress<'v> = (Vec<&'v Arc<Row<Node>>>, Vec<Offer<'v>>);

/// A result with the index of its last change, which is never 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Indexed<T> {
    /// The result.
    pub value: T,
    /// The index of its last change, with which a blocking query waits for the next one.
    pub index: Index,
}

/// An instance with its node, as listed for a service.
#[derive(Debug, Clone, Copy)]
pub struct Offer<'v> {
    /// The node.
    pub node: &'v Arc<Row<Node>>,
    /// The instance.
    pub instance: &'v Arc<Row<Instance>>,
}

/// All rows of one owner, each list by folded node name, then folded id.
#[derive(Debug, Clone, Default)]
pub struct OwnedRows<'v> {
    /// Nodes.
    pub nodes: Vec<&'v Arc<Row<Node>>>,
    /// Instances.
    pub instances: Vec<&'v Arc<Row<Instance>>>,
    /// Checks.
    pub checks: Vec<&'v Arc<Row<Check>>>,
}

/// The worst status of a set of checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// All checks are passing.
    Passing,
    /// At least one check is warning or has an unknown status, and none is critical.
    Warning,
    /// At least one check is critical.
    Critical,
}

impl Health {
    /// The health for these checks.
    pub fn worst<'c>(checks: impl Iterator<Item = &'c Arc<Row<Check>>>) -> Health {
        checks.map(|check| Health::of(check)).max().unwrap_or(Health::Passing)
    }

    /// The health for a single check.
    pub fn of(check: &Check) -> Health {
        match check.status {
            Status::Passing => Health::Passing,
            Status::Critical => Health::Critical,
            Status::Warning | Status::Other(_) => Health::Warning,
        }
    }
}

fn at<T>(value: T, index: Index) -> Indexed<T> {
    Indexed { value, index: index.max(Index(1)) }
}

impl View {
    /// An empty view with this access control.
    pub fn new(acl: Acl) -> View {
        View { acl, ..View::default() }
    }

    /// A view of the same state that holds only some of its rows.
    pub fn restricted(&self, holdings: Holdings) -> View {
        View { holdings, ..self.clone() }
    }

    /// A view of another state with the same access control and holdings.
    pub fn replaced_by(&self, state: State) -> View {
        let holdings = self.holdings.clone();
        let omitted = self.omitted.clone();
        View {
            state,
            acl: self.acl,
            holdings,
            omitted,
            service_names: None,
            reader: None,
            lost_values: None,
        }
    }

    pub(crate) fn with_holdings(self, holdings: Holdings) -> View {
        View { holdings, ..self }
    }

    pub(crate) fn without_values(self, digests: BTreeMap<KvRowKey, ValueDigest>) -> View {
        View { lost_values: Some(Arc::new(digests)), ..self }
    }

    /// Whether it was restored from the history.
    pub fn is_past(&self) -> bool {
        self.lost_values.is_some()
    }

    /// The digest of a key's value, if this is a past view that no longer knows the value itself.
    pub fn lost_value(&self, key: &KvRowKey) -> Option<ValueDigest> {
        self.lost_values.as_ref()?.get(key).copied()
    }

    /// The tables.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The index of the last entry applied.
    pub fn index(&self) -> Index {
        self.state.index
    }

    /// The time of the last entry applied.
    pub fn time(&self) -> Timestamp {
        self.state.time
    }

    /// The indexes of the tables.
    pub fn tables(&self) -> TableIndexes {
        self.state.tables
    }

    /// The number of rows of each table, for all tenants, with the name of the table.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, usize)> {
        self.state.counts()
    }

    /// The access control in this node's configuration.
    pub fn configured_acl(&self) -> Acl {
        self.acl
    }

    /// The entries of the recent history, the oldest first.
    pub fn history(&self) -> impl DoubleEndedIterator<Item = (&Index, &Arc<crate::HistoryEntry>)> {
        self.state.history.entries.iter()
    }

    /// The number of instances of the services whose folded name has a prefix.
    pub fn instances_with_prefix(&self, tenant: Tenant, prefix: &str) -> IfCached<u64> {
        self.holds(|| Interest::Services(tenant))?;
        let marks =
            self.state.services.range(ServiceKey { tenant, service: Folded::new(prefix) }..);
        let marks = marks.take_while(|(key, _)| {
            key.tenant == tenant && key.service.as_str().starts_with(prefix)
        });
        Ok(marks.map(|(_, mark)| mark.count).sum())
    }

    pub(crate) fn holds(&self, interest: impl FnOnce() -> Interest) -> IfCached<()> {
        let Holdings::Only(held) = &self.holdings else { return Ok(()) };
        let interest = interest();
        let is_held = Omitted::cover(self.omitted.as_deref(), held, &interest);
        if is_held { Ok(()) } else { Err(NotCached(interest)) }
    }

    /// Checks that the view holds these rows, for a reader that will read many of them.
    pub fn require(&self, interest: Interest) -> IfCached<()> {
        self.holds(|| interest)
    }

    /// The rows that the view holds.
    pub fn holdings(&self) -> &Holdings {
        &self.holdings
    }

    /// All nodes, by folded name.
    pub fn nodes(&self, tenant: Tenant) -> IfCached<Indexed<Vec<&Arc<Row<Node>>>>> {
        self.holds(|| Interest::Nodes(tenant))?;
        let first = NodeKey { tenant, node: Folded::default() };
        let nodes = self
            .state
            .nodes
            .range(first..)
            .take_while(|(key, _)| key.tenant == tenant)
            .map(|(_, row)| row)
            .collect();
        Ok(at(nodes, self.state.tables.nodes.max(self.state.tables.services)))
    }

    /// A node. The index is that of the last change of the node or of one of its instances.
    pub fn node(&self, key: &NodeKey) -> IfCached<Indexed<Option<&Arc<Row<Node>>>>> {
        self.holds(|| Interest::Node(key.clone()))?;
        let row = self.state.nodes.get(key);
        let mark = self.state.node_marks.get(key).copied();
        Ok(at(row, mark.unwrap_or(self.state.tables.node_removed)))
    }

    /// A node without an index, which the list of all nodes has too.
    pub fn node_row(&self, key: &NodeKey) -> IfCached<Option<&Arc<Row<Node>>>> {
        let listed = self.holds(|| Interest::Nodes(key.tenant));
        listed.or_else(|_| self.holds(|| Interest::Node(key.clone())))?;
        Ok(self.state.nodes.get(key))
    }

    /// The nodes with this address, and the instances with it with their nodes.
    pub fn at_address(&self, tenant: Tenant, ip: IpAddr) -> IfCached<AtAddress<'_>> {
        self.holds(|| Interest::Address(tenant, ip))?;
        let instances = self.state.by_address.instances(tenant, ip);
        let offers = instances.filter_map(|row| self.offer(tenant, row));
        Ok((self.nodes_at(tenant, ip).collect(), offers.collect()))
    }

    /// The nodes with this address among the rows that the view has, by folded name.
    pub(crate) fn nodes_at(
        &self,
        tenant: Tenant,
        ip: IpAddr,
    ) -> impl Iterator<Item = &Arc<Row<Node>>> {
        self.state.by_address.nodes(tenant, ip).filter_map(|key| self.state.nodes.get(key))
    }

    /// Whether any of the view's rows has this address. It does not allocate.
    pub fn has_address(&self, tenant: Tenant, ip: IpAddr) -> bool {
        self.state.by_address.contains(tenant, ip)
    }

    /// Whether the view has instances of the service with this folded name. It does not allocate.
    pub fn has_service(&self, tenant: Tenant, service: &[u8]) -> bool {
        self.state.services.contains_key(&ServiceKeyRef { tenant, service })
    }

    /// The key of the node with this id.
    pub fn node_by_id(&self, tenant: Tenant, id: NodeId) -> IfCached<Option<&NodeKey>> {
        self.holds(|| Interest::Nodes(tenant))?;
        Ok(self.state.node_ids.get(&(tenant, id)))
    }

    /// The instances on a node, by folded id. For the index, see [`View::node`].
    pub fn instances_on(&self, key: &NodeKey) -> IfCached<Vec<&Arc<Row<Instance>>>> {
        self.holds(|| Interest::Node(key.clone()))?;
        Ok(self.state.listed_on(key).collect())
    }

    /// The rows of the instances on a node, with both rows of a task. This is for writers.
    pub fn stored_on(&self, key: &NodeKey) -> IfCached<Vec<&Arc<Row<Instance>>>> {
        self.holds(|| Interest::Node(key.clone()))?;
        Ok(self.state.instances_of(key).collect())
    }

    /// All checks on a node, by folded id. The index is that of the checks table.
    pub fn checks_on(&self, key: &NodeKey) -> IfCached<Indexed<Vec<&Arc<Row<Check>>>>> {
        self.holds(|| Interest::Node(key.clone()))?;
        let checks = self.state.checks_of(key).collect();
        Ok(at(checks, self.state.tables.checks))
    }

    /// An instance.
    pub fn instance(&self, key: &InstanceKey) -> IfCached<Option<&Arc<Row<Instance>>>> {
        self.holds(|| Interest::Node(key.node_key()))?;
        Ok(self.state.instance(key))
    }

    /// A check.
    pub fn check(&self, key: &CheckKey) -> IfCached<Option<&Arc<Row<Check>>>> {
        self.holds(|| Interest::Node(key.node_key()))?;
        Ok(self.state.check(key))
    }

    /// The instances of all services, by folded service name. The index is that of the services table.
    pub fn services(&self, tenant: Tenant) -> IfCached<Indexed<Vec<&Arc<Row<Instance>>>>> {
        self.holds(|| Interest::Services(tenant))?;
        let stored = self.state.service_instances.of(tenant);
        let rows = stored.filter(|row| self.state.stands_for_itself(tenant, row)).collect();
        Ok(at(rows, self.state.tables.services))
    }

    /// The keys of all services that have instances.
    pub fn service_keys(&self, tenant: Tenant) -> IfCached<impl Iterator<Item = &ServiceKey>> {
        self.holds(|| Interest::Services(tenant))?;
        let first = ServiceKey { tenant, service: Folded::default() };
        let keys = self.state.services.range(first..).map(|(key, _)| key);
        Ok(keys.take_while(move |key| key.tenant == tenant))
    }

    /// All instances of a service with their nodes, by folded node name, then folded id. Unhealthy
    /// instances are included. Empty if the service does not exist.
    pub fn service(&self, key: &ServiceKey) -> IfCached<Vec<Offer<'_>>> {
        self.holds(|| Interest::Service(key.clone()))?;
        let rows = self.state.instances_of_service(key);
        Ok(rows.filter_map(|row| self.offer(key.tenant, row)).collect())
    }

    /// The rows of the instances of a service, with both rows of a task. This is for writers, and for the history.
    pub fn stored_of(&self, key: &ServiceKey) -> IfCached<Vec<&Arc<Row<Instance>>>> {
        self.holds(|| Interest::Service(key.clone()))?;
        Ok(self.state.instances_of_service(key).collect())
    }

    /// The instances of a service on a node.
    pub fn service_on(&self, key: &ServiceKey, node: &NodeName) -> IfCached<Vec<Offer<'_>>> {
        self.holds(|| Interest::Service(key.clone()))?;
        let rows = self.state.instances_of_service_on(key, node);
        Ok(rows.filter_map(|row| self.offer(key.tenant, row)).collect())
    }

    /// An instance that another read of this view has listed, with its node. A client agent need not hold all of that node,
    /// so `None` does not prove that the instance is absent.
    pub fn listed(&self, key: &InstanceKey) -> Option<Offer<'_>> {
        let instance = self.state.instance(key)?;

        Some(Offer { node: self.state.node(&key.node_key())?, instance })
    }

    /// An instance of this view with its node; `None` if another row stands for its task.
    pub fn offer<'v>(
        &'v self,
        tenant: Tenant,
        instance: &'v Arc<Row<Instance>>,
    ) -> Option<Offer<'v>> {
        if !self.state.stands_for_itself(tenant, instance) {
            return None;
        }

        let node = self.state.nodes.get(&NodeKey::new(tenant, &instance.node));
        // `apply` guarantees that the node of every instance exists.
        debug_assert!(node.is_some(), "instance {} without node", instance.id);
        node.map(|node| Offer { node, instance })
    }

    /// The indexes of a service. For one without instances, it is the index at which any service
    /// last lost its last instance, or if that never happened, the index of the services table.
    pub fn service_mark(&self, key: &ServiceKey) -> IfCached<ServiceMark> {
        self.holds(|| Interest::Service(key.clone()))?;
        if let Some(mark) = self.state.services.get(key) {
            return Ok(self.with_index_of_apps(key, *mark));
        }

        let tables = &self.state.tables;
        let index = match tables.service_extinct {
            Index(0) => tables.services,
            extinct => extinct,
        };
        let index = index.max(Index(1));
        Ok(ServiceMark { instances: index, health: index, count: 0 })
    }

    /// The indexes of all services that have instances, in the order of their keys.
    pub fn service_marks(&self) -> impl Iterator<Item = (&ServiceKey, ServiceMark)> {
        self.state.services.iter().map(|(key, mark)| (key, self.with_index_of_apps(key, *mark)))
    }

    /// A new app can make tasks unconfirmed, without a write to their service.
    #[inline]
    fn with_index_of_apps(&self, key: &ServiceKey, mark: ServiceMark) -> ServiceMark {
        match self.state.lone_tasks.unconfirmed_since(key) {
            Some(index) => ServiceMark { health: mark.health.max(index), ..mark },
            None => mark,
        }
    }

    /// The checks of an instance, by folded id.
    pub fn instance_checks(&self, key: &InstanceKey) -> impl Iterator<Item = &Arc<Row<Check>>> {
        self.state.checks_of_instance(key.tenant, key.node.as_str(), key.id.as_str())
    }

    /// The checks of a node itself, without those of its instances, by folded id.
    pub fn node_checks(&self, key: &NodeKey) -> impl Iterator<Item = &Arc<Row<Check>>> {
        self.state.checks_of_instance(key.tenant, key.node.as_str(), "")
    }

    /// All checks that determine the health of an instance: those of its node that count for it, then
    /// its own.
    pub fn checks_for<'v>(
        &'v self,
        tenant: Tenant,
        instance: &Instance,
    ) -> impl Iterator<Item = &'v Arc<Row<Check>>> {
        let of_node = self.state.node_checks_for(tenant, instance);
        of_node.chain(self.own_checks(tenant, instance))
    }

    /// The checks of an instance. For a task, those of its other row follow, or the check that it is unconfirmed.
    pub(crate) fn own_checks<'v>(
        &'v self,
        tenant: Tenant,
        instance: &Instance,
    ) -> impl Iterator<Item = &'v Arc<Row<Check>>> {
        let node = instance.node.as_str();
        let own = self.state.checks_of_instance(tenant, node, instance.id.as_str());
        let of_task = if instance.is_task() { self.checks_of_task(tenant, instance) } else { None };

        own.chain(of_task.into_iter().flatten())
    }

    /// Boxed, because few instances are tasks, and the others would move the room for this iterator.
    fn checks_of_task<'v>(
        &'v self,
        tenant: Tenant,
        instance: &Instance,
    ) -> Option<Box<dyn Iterator<Item = &'v Arc<Row<Check>>> + 'v>> {
        if let Some(check) = self.unconfirmed_check(tenant, instance) {
            return Some(Box::new(std::iter::once(check)));
        }

        let other = self.state.withheld_for(tenant, instance)?;
        let node = other.node.as_str();
        Some(Box::new(self.state.checks_of_instance(tenant, node, other.id.as_str())))
    }

    /// The stored checks of a service's instances, without those of their nodes. A task has those of both its rows.
    pub fn service_checks(&self, key: &ServiceKey) -> IfCached<Vec<&Arc<Row<Check>>>> {
        let mut checks = Vec::new();

        for offer in self.service(key)? {
            let rows = self.state.withheld_for(key.tenant, offer.instance).into_iter();
            for row in rows.chain([offer.instance]) {
                let node = row.node.as_str();
                checks.extend(self.state.checks_of_instance(key.tenant, node, row.id.as_str()));
            }
        }

        Ok(checks)
    }

    /// The health of an instance: the worst of its node's checks and its own.
    pub fn health(&self, tenant: Tenant, instance: &Instance) -> Health {
        if self.unconfirmed_check(tenant, instance).is_some() {
            return Health::Critical;
        }

        // Nearly all checks pass, so this small index saves two searches in the large table.
        if !self.state.has_failing_check_on(tenant, instance.node.as_str()) {
            return Health::Passing;
        }

        Health::worst(self.checks_for(tenant, instance))
    }

    /// The sources that own any of the rows that the view has, in order of their text.
    pub fn sources(&self, tenant: Tenant) -> impl Iterator<Item = &Owner> {
        self.state.by_source.owners(tenant)
    }

    /// The number of rows that a source owns.
    pub fn owned(&self, tenant: Tenant, source: &Owner) -> IfCached<Owned> {
        self.holds(|| Interest::Owner(tenant, source.clone()))?;
        let nodes = self.state.by_source.nodes(tenant, source);
        Ok(nodes.fold(Owned::default(), |sum, (_, here)| Owned {
            nodes: sum.nodes + here.nodes,
            instances: sum.instances + here.instances,
            checks: sum.checks + here.checks,
        }))
    }

    /// Whether an owner has more than this number of instances on a node.
    pub fn owns_more_on(&self, key: &NodeKey, owner: &Owner, count: usize) -> IfCached<bool> {
        self.holds(|| Interest::Node(key.clone()))?;
        Ok(self.state.instances_of(key).filter(|row| row.owner == *owner).nth(count).is_some())
    }

    /// All rows of an owner. Those of an agent are on its node, and those of a source can be on any node.
    ///
    /// For agents and sources this reads only the nodes with their rows, for other owners it scans
    /// the whole catalog.
    pub fn rows_of(&self, tenant: Tenant, owner: &Owner) -> IfCached<OwnedRows<'_>> {
        let mut rows = OwnedRows::default();
        if let Some(node) = owner.as_agent() {
            self.holds(|| Interest::Node(NodeKey { tenant, node: node.clone() }))?;
            self.add_rows_on(&NodeKey { tenant, node }, owner, &mut rows);
            return Ok(rows);
        }
        self.holds(|| Interest::Owner(tenant, owner.clone()))?;
        if owner.is_source() {
            for (node, _) in self.state.by_source.nodes(tenant, owner) {
                self.add_rows_on(&NodeKey { tenant, node: node.clone() }, owner, &mut rows);
            }
        } else {
            let first = NodeKey { tenant, node: Folded::default() };
            let nodes = self.state.nodes.range(first..).map(|(key, _)| key);
            for key in nodes.take_while(|key| key.tenant == tenant) {
                self.add_rows_on(key, owner, &mut rows);
            }
        }
        Ok(rows)
    }

    fn add_rows_on<'v>(&'v self, key: &NodeKey, owner: &Owner, rows: &mut OwnedRows<'v>) {
        rows.nodes.extend(self.state.nodes.get(key).filter(|row| row.owner == *owner));
        rows.instances.extend(self.state.instances_of(key).filter(|row| row.owner == *owner));
        rows.checks.extend(self.state.checks_of(key).filter(|row| row.owner == *owner));
    }

    /// All checks, by node, then folded id.
    pub fn checks(&self, tenant: Tenant) -> IfCached<Indexed<Vec<&Arc<Row<Check>>>>> {
        self.holds(|| Interest::Checks(tenant))?;
        let rows = self.state.checks.of(tenant).collect();
        Ok(at(rows, self.state.tables.checks))
    }

    /// The checks that do not pass.
    pub fn failing_checks(
        &self,
        tenant: Tenant,
    ) -> IfCached<impl Iterator<Item = &Arc<Row<Check>>>> {
        self.holds(|| Interest::Checks(tenant))?;
        Ok(self.state.failing_checks.of(tenant))
    }

    /// The checks with a status, by node, then folded id.
    pub fn checks_in_state(&self, tenant: Tenant, status: &str) -> IfCached<Vec<&Arc<Row<Check>>>> {
        self.holds(|| Interest::Checks(tenant))?;
        let table = match status == Status::Passing.as_str() {
            true => &self.state.checks,
            false => &self.state.failing_checks,
        };
        Ok(table.of(tenant).filter(|row| row.status.as_str() == status).collect())
    }

    /// Evaluates the conditions and selections of operations, without applying their commands.
    /// Returns the selected rows, or the failed operations with the reasons.
    pub fn evaluate(
        &self,
        tenant: Tenant,
        operations: &[Operation],
    ) -> IfCached<Result<Vec<Shown>, Vec<OperationFailure>>> {
        for interest in operations.iter().flat_map(|operation| operation.interests(tenant)) {
            self.holds(|| interest)?;
        }
        Ok(self.state.evaluate(tenant, operations))
    }

    /// All sessions, by id.
    pub fn sessions(&self, tenant: Tenant) -> IfCached<Indexed<Vec<&Arc<Row<Session>>>>> {
        self.holds(|| Interest::Sessions(tenant))?;
        let rows = self
            .state
            .sessions
            .range((tenant, SessionId::nil())..)
            .take_while(|((of, _), _)| *of == tenant)
            .map(|(_, row)| row)
            .collect();
        Ok(at(rows, self.state.tables.sessions))
    }

    /// The sessions of a node, by id. The index is that of the sessions table.
    pub fn sessions_on(&self, node: &NodeKey) -> IfCached<Indexed<Vec<&Arc<Row<Session>>>>> {
        self.holds(|| Interest::Sessions(node.tenant))?;
        let ids = self.state.node_sessions.range((node.clone(), SessionId::nil())..);
        let ids = ids.take_while(|(key, _)| key == node);
        let rows = ids.filter_map(|(_, id)| self.state.sessions.get(&(node.tenant, *id)));
        Ok(at(rows.collect(), self.state.tables.sessions))
    }

    /// A session. The index is that of the sessions table.
    pub fn session(
        &self,
        tenant: Tenant,
        id: SessionId,
    ) -> IfCached<Indexed<Option<&Arc<Row<Session>>>>> {
        self.holds(|| Interest::Session(tenant, id))?;
        Ok(at(self.state.sessions.get(&(tenant, id)), self.state.tables.sessions))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::rig::{
        Rig, instance_key, kv_key, node_key, put_instance, put_node, service_key,
    };

    fn agents_view(held: &[Interest]) -> View {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 0, "10.0.0.1"));
        rig.does(put_instance("n1", "a", "web"));
        rig.view.restricted(Holdings::Only(held.iter().cloned().collect()))
    }

    /// Checks which lookups succeed: node, instance, service, services, key, keys, sessions.
    #[track_caller]
    fn check(held: &[Interest], expected: [bool; 7]) {
        let view = agents_view(held);
        let tenant = Tenant::DEFAULT;
        let succeeded = [
            view.node(&node_key("n1")).is_ok(),
            view.instance(&instance_key("n1", "a")).is_ok(),
            view.service(&service_key("web")).is_ok(),
            view.services(tenant).is_ok(),
            view.kv(&kv_key("a/b")).is_ok(),
            view.kv_list(&kv_key("a")).is_ok(),
            view.sessions(tenant).is_ok(),
        ];
        assert_eq!(succeeded, expected, "{held:?}");
    }

    #[test]
    fn a_lookup_of_rows_that_are_not_held_returns_an_error() {
        let tenant = Tenant::DEFAULT;
        let y = true;
        let n = false;
        check(&[], [n, n, n, n, n, n, n]);
        check(&[Interest::Node(node_key("N1"))], [y, y, n, n, n, n, n]);
        check(&[Interest::Service(service_key("web"))], [n, n, y, n, n, n, n]);
        check(&[Interest::Services(tenant)], [n, n, n, y, n, n, n]);
        check(&[Interest::Kv(kv_key("a/"))], [n, n, n, n, y, n, n]);
        check(&[Interest::Kv(kv_key(""))], [n, n, n, n, y, y, n]);
        check(&[Interest::Sessions(tenant)], [n, n, n, n, n, n, y]);
        let missing = agents_view(&[]).service(&service_key("web")).expect_err("not held");
        assert_eq!(missing, NotCached(Interest::Service(service_key("web"))));
    }

    #[test]
    fn a_lookup_of_held_rows_that_do_not_exist_returns_none() {
        let view = agents_view(&[Interest::Node(node_key("n2"))]);
        assert_eq!(view.node(&node_key("n2")).map(|node| node.value), Ok(None));
        assert!(view.node(&node_key("n1")).is_err());
    }
}
