//! The tables of the replicated state. All are persistent maps: cloning is free, and a change copies
//! one path of the tree.
//!
//! Only [`Tx`] writes them. It records every changed row, so that an entry can be rolled back and
//! history can restore past states. Secondary indexes (`node_ids`, `service_instances`,
//! `instance_checks` …) are updated together with the rows from which they are derived, and are not in
//! snapshots.

use crate::entry::HistoryLimits;
use crate::keys::{CheckKey, ConfigEntryKey, InstanceKey, KvRowKey, NodeKey, ServiceKey};
use crate::min_healthy::Minimum;
use crate::restore::Restores;
use crate::same_task::lone::LoneTasks;
use crate::tables::Before;
use crate::tables::addresses::ByAddress;
use crate::tables::apps::AppKey;
use crate::tables::cloud_map::CloudMap;
use crate::tables::folders::Folders;
use crate::tables::history::History;
use crate::tables::leases::Lease;
use crate::tables::owners::BySource;
use crate::tables::requests::Requests;
use crate::tables::silences::{Silence, SilenceKey};
use crate::tables::sorted::{ByCheckId, ById, ByInstance, ByService, SortKey, Table};
use crate::tables::variants::Variants;
use crate::tables::vips::Vips;
use crate::watch::EntryChanges;
use imbl::{OrdMap, OrdSet};
use model::{
    Check, ConfigEntry, DefinedApp, Folded, Index, Instance, KvEntry, KvKey, Node, NodeCoordinate,
    NodeId, NodeName, Owner, PreparedQuery, QueryId, Row, Session, SessionId, Tenant, Text,
    Timestamp,
};
use std::sync::Arc;

/// All replicated state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct State {
    pub(crate) index: Index,
    pub(crate) time: Timestamp,
    pub(crate) tables: TableIndexes,
    pub(crate) nodes: OrdMap<NodeKey, Arc<Row<Node>>>,
    pub(crate) node_marks: OrdMap<NodeKey, Index>,
    pub(crate) node_ids: OrdMap<(Tenant, NodeId), NodeKey>,
    pub(crate) instances: Table<ById>,
    pub(crate) service_instances: Table<ByService>,
    pub(crate) services: OrdMap<ServiceKey, ServiceMark>,
    /// The instances that are proxies or have a block `connect`.
    pub(crate) mesh_instances: Table<ById>,
    pub(crate) variants: Variants,
    pub(crate) by_address: ByAddress,
    pub(crate) checks: Table<ByCheckId>,
    /// The checks whose status is not `passing`. They are few, and alerting tools wait for them.
    pub(crate) failing_checks: Table<ByCheckId>,
    pub(crate) instance_checks: Table<ByInstance>,
    pub(crate) by_source: BySource,
    pub(crate) holds: OrdMap<InstanceKey, Timestamp>,
    pub(crate) leases: OrdMap<(Tenant, Owner), Lease>,
    pub(crate) apps: OrdMap<AppKey, Arc<Row<DefinedApp>>>,
    pub(crate) lone_tasks: LoneTasks,
    pub(crate) task_ends: OrdMap<InstanceKey, Owner>,
    pub(crate) steering: OrdMap<ServiceKey, Arc<Row<crate::steering::Steering>>>,
    pub(crate) labels: crate::tables::labels::Labels,
    pub(crate) guests: OrdMap<InstanceKey, Arc<crate::Guest>>,
    /// The id of each guest and of each of its checks, with the key of that guest.
    pub(crate) guest_ids: OrdSet<(Folded, InstanceKey)>,
    pub(crate) kv: OrdMap<KvRowKey, Arc<Row<KvEntry>>>,
    pub(crate) tombstones: OrdMap<KvRowKey, Tombstone>,
    pub(crate) folders: Folders,
    pub(crate) lock_delays: OrdMap<KvRowKey, Timestamp>,
    pub(crate) lock_delay_ends: OrdSet<(Timestamp, KvRowKey)>,
    pub(crate) sessions: OrdMap<(Tenant, SessionId), Arc<Row<Session>>>,
    pub(crate) node_sessions: OrdSet<(NodeKey, SessionId)>,
    pub(crate) check_sessions: OrdSet<(CheckKey, SessionId)>,
    pub(crate) session_keys: OrdSet<(Tenant, SessionId, KvKey)>,
    pub(crate) queries: OrdMap<(Tenant, QueryId), Arc<Row<PreparedQuery>>>,
    pub(crate) query_names: OrdMap<(Tenant, Folded), QueryId>,
    /// The folded names of queries with their bytes in reverse order, so that a common end becomes a common prefix.
    pub(crate) query_name_ends: OrdSet<(Tenant, Vec<u8>, QueryId)>,
    pub(crate) session_queries: OrdSet<(Tenant, SessionId, QueryId)>,
    pub(crate) config_entries: OrdMap<ConfigEntryKey, Arc<Row<ConfigEntry>>>,
    pub(crate) minimums: OrdMap<ServiceKey, Arc<Row<Minimum>>>,
    pub(crate) silences: OrdMap<SilenceKey, Arc<Row<Silence>>>,
    pub(crate) coordinates: OrdMap<(NodeKey, Text), Arc<NodeCoordinate>>,
    /// Behind one pointer, because the state is cloned for each batch and most batches do not change it.
    pub(crate) cloud_map: Arc<CloudMap>,
    /// Behind one pointer for the same reason.
    pub(crate) acl: Arc<crate::tables::acl::Tables>,
    /// Behind one pointer for the same reason.
    pub(crate) vips: Arc<Vips>,
    /// Behind one pointer for the same reason.
    pub(crate) routes: Arc<crate::tables::routes::Tables>,
    /// Behind one pointer for the same reason.
    pub(crate) sites: Arc<crate::tables::sites::Tables>,
    pub(crate) authority: OrdMap<(), Arc<Row<model::authority::Authority>>>,
    pub(crate) autopilot: OrdMap<(), Arc<Row<model::Autopilot>>>,
    pub(crate) requests: Requests,
    pub(crate) history: History,
    pub(crate) restores: Restores,
}

/// The index of the last change of each table; they never decrease.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TableIndexes {
    /// The last change of a node.
    pub nodes: Index,
    /// The last removal of a node.
    pub node_removed: Index,
    /// The last change of an instance.
    pub services: Index,
    /// The last removal of the last instance of a service.
    pub service_extinct: Index,
    /// The last change of a check.
    pub checks: Index,
    /// The last change or deletion of a key.
    pub kv: Index,
    /// The latest deletion whose tombstone was reaped.
    pub kv_reaped: Index,
    /// The last change of a session.
    pub sessions: Index,
    /// The last change of a prepared query.
    pub queries: Index,
    /// The last change of a config entry, a minimum or a silence.
    pub config_entries: Index,
    /// The last change of a coordinate.
    pub coordinates: Index,
    /// The last change of a token, a policy or another object of access control.
    pub acl: Index,
    /// The last change of a route or of a rule for a domain; 0 as long as all routes have been plain service ports.
    pub routes: Index,
    /// The last change of a certificate or an order, or of a route with HTTPS or a named port; 0 if there was none.
    pub sites: Index,
    /// The entry since which the servers record who holds the names of labels; 0 before it.
    pub names: Index,
    /// The entry since which service ports are rows of the routes; 0 before it.
    pub service_ports: Index,
    /// The last restore of a backup.
    pub restored: Index,
}

/// The indexes of a service that has instances.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ServiceMark {
    /// The last change of an instance or of its node.
    pub instances: Index,
    /// The last change of an instance, of its node or of a check of either.
    pub health: Index,
    /// The number of instances.
    pub count: u64,
}

/// The tombstone of a deleted key, without which the index of a list could decrease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tombstone {
    /// The index of the entry that deleted the key.
    pub index: Index,
    /// The time of that entry.
    pub time: Timestamp,
}

/// The entry that is being applied, with a record of its changes so far.
pub(crate) struct Tx<'a> {
    pub state: &'a mut State,
    pub index: Index,
    pub time: Timestamp,
    pub tenant: Tenant,
    pub owner: &'a Owner,
    pub reconciles: bool,
    pub touched: EntryChanges,
    pub before: Vec<Before>,
}

impl State {
    /// A node.
    pub fn node(&self, key: &NodeKey) -> Option<&Arc<Row<Node>>> {
        self.nodes.get(key)
    }

    /// An instance.
    pub fn instance(&self, key: &InstanceKey) -> Option<&Arc<Row<Instance>>> {
        self.instances.get(key.tenant, key.sort_key())
    }

    /// Since when each instance is held by the loss guard.
    pub fn holds(&self) -> &OrdMap<InstanceKey, Timestamp> {
        &self.holds
    }

    /// A check.
    pub(crate) fn check(&self, key: &CheckKey) -> Option<&Arc<Row<Check>>> {
        self.checks.get(key.tenant, key.sort_key())
    }

    /// The instances of a node, by folded id, with one row for each task.
    pub fn listed_on(&self, node: &NodeKey) -> impl Iterator<Item = &Arc<Row<Instance>>> {
        self.instances_of(node).filter(|row| self.stands_for_itself(node.tenant, row))
    }

    /// The stored rows of the instances of a node, by folded id.
    pub(crate) fn instances_of(&self, node: &NodeKey) -> impl Iterator<Item = &Arc<Row<Instance>>> {
        let name = node.node.as_str();
        let rows = self.instances.from(node.tenant, SortKey([name, "", ""]));
        rows.take_while(move |row| Folded::same(row.node.as_str(), name))
    }

    /// The checks of a node and of its instances, by folded id.
    pub(crate) fn checks_of(&self, node: &NodeKey) -> impl Iterator<Item = &Arc<Row<Check>>> {
        let name = node.node.as_str();
        let rows = self.checks.from(node.tenant, SortKey([name, "", ""]));
        rows.take_while(move |row| Folded::same(row.node.as_str(), name))
    }

    /// Whether a check of a node or of one of its instances does not pass.
    pub(crate) fn has_failing_check_on(&self, tenant: Tenant, node: &str) -> bool {
        let first = self.failing_checks.from(tenant, SortKey([node, "", ""])).next();
        first.is_some_and(|row| Folded::same(row.node.as_str(), node))
    }

    /// The checks of an instance, or with an empty id those of the node itself, by folded id.
    pub(crate) fn checks_of_instance(
        &self,
        tenant: Tenant,
        node: &str,
        id: &str,
    ) -> impl Iterator<Item = &Arc<Row<Check>>> {
        let rows = self.instance_checks.from(tenant, SortKey([node, id, ""]));
        rows.take_while(move |row| {
            Folded::same(row.instance.as_str(), id) && Folded::same(row.node.as_str(), node)
        })
    }

    /// The instances of a service, by folded node name, then folded id.
    pub(crate) fn instances_of_service(
        &self,
        service: &ServiceKey,
    ) -> impl Iterator<Item = &Arc<Row<Instance>>> {
        let name = service.service.as_str();
        let rows = self.service_instances.from(service.tenant, SortKey([name, "", ""]));
        rows.take_while(move |row| Folded::same(row.service.as_str(), name))
    }

    /// The instances of a service on one node, by folded id.
    pub(crate) fn instances_of_service_on(
        &self,
        service: &ServiceKey,
        node: &NodeName,
    ) -> impl Iterator<Item = &Arc<Row<Instance>>> {
        let name = service.service.as_str();
        let node = node.as_str();
        let rows = self.service_instances.from(service.tenant, SortKey([name, node, ""]));
        rows.take_while(move |row| {
            Folded::same(row.service.as_str(), name) && Folded::same(row.node.as_str(), node)
        })
    }
}

impl Tx<'_> {
    /// The row for a new value, given the existing row with the same key.
    pub fn row<T>(&self, claim: T, old: Option<&Row<T>>) -> Row<T> {
        let created = old.map_or(self.index, |old| old.created);
        Row { claim, owner: self.owner.clone(), created, modified: self.index }
    }
}

impl Default for History {
    fn default() -> History {
        History::new(HistoryLimits::default())
    }
}
