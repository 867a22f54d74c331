//! A view without the rows that a token may not read, for readers that do not check permissions themselves.
//!
//! It holds only the tables that it filters. A lookup in any other table fails, so that no reader takes a table that was
//! left out for an empty one.

use super::{Access, Authorizer, Resource};
use crate::routes::HostOwner;
use crate::service_names;
use crate::state::State;
use crate::tables::history::History;
use crate::tables::{Listed, Rows};
use crate::tables::{
    apps, checks, coordinates, holds, kv, labels, names, nodes, routes, services, steering, vips,
};
use crate::{AnyRow, Holdings, Interest, Interests, KvRowKey, View};
use model::{Instance, ServiceName, Tenant};
use std::sync::Arc;

impl Authorizer {
    /// Whether the token may read an instance: its service and its node.
    pub fn instance_read(&self, instance: &Instance) -> bool {
        self.service_read(instance.service.as_str()) && self.node_read(instance.node.as_str())
    }

    /// Whether the token may read a row that a transaction returns.
    pub fn row_read(&self, row: &AnyRow) -> bool {
        match row {
            AnyRow::Node(row) => self.node_read(row.name.as_str()),
            AnyRow::Instance(row) => self.instance_read(row),
            AnyRow::Check(row) => {
                self.node_read(row.node.as_str())
                    && (row.service.is_empty() || self.service_read(row.service.as_str()))
            }
            AnyRow::Kv(key, _) => self.key_read(&String::from_utf8_lossy(key.as_bytes())),
        }
    }

    /// Whether the token may read all nodes and services.
    pub fn reads_registry(&self) -> bool {
        [Resource::Node, Resource::Service]
            .iter()
            .all(|all| self.allows_all(*all, "", Access::Read))
    }
}

impl View {
    /// This view with only the nodes, services, checks and keys that a token may read. Reads all rows of the tables of
    /// which the token may read only a part.
    ///
    /// It also lacks the tokens, the leases and the agentless instances, whose lookups cannot fail.
    pub fn visible_to(&self, permissions: &Authorizer) -> View {
        let mut state = self.state().clone();
        if !permissions.reads_registry() {
            hide_registry(self.state(), permissions, &mut state);
        }
        if !permissions.allows_all(Resource::Key, "", Access::Read) {
            hide_keys(permissions, &mut state);
        }
        drop_other_tables(&mut state);

        let holdings = visible_holdings(self.holdings(), permissions.tenant());
        let mut visible = self.replaced_by(state).with_holdings(holdings);
        visible.service_names = self.visible_service_names(permissions);
        visible.reader = Some(Arc::new(permissions.clone()));
        visible
    }

    /// The names cannot be derived from the visible instances. A client agent holds names without their instances, and
    /// a name needs only `service:read`, as at `/v1/catalog/services`, while an instance also needs `node:read`.
    fn visible_service_names(&self, permissions: &Authorizer) -> Option<service_names::Table> {
        if permissions.reads_registry() {
            return self.service_names.clone();
        }

        let all = self.listings(permissions.tenant());
        Some(all.filter(|(key, _)| permissions.service_read(key.service.as_str())).collect())
    }
}

/// The part of a view's holdings that is left after [`drop_other_tables`].
fn visible_holdings(holdings: &Holdings, tenant: Tenant) -> Holdings {
    let kept = Interests::from_iter([
        Interest::Registry(tenant),
        Interest::Kv(KvRowKey::new(tenant, b"")),
        Interest::Coordinates(tenant),
        Interest::Authority,
    ]);
    let Holdings::Only(held) = holdings else { return Holdings::Only(kept) };

    let mut left = held.clone();
    for dropped in held.iter().filter(|interest| !kept.cover(interest)) {
        left.remove(dropped);
    }

    // A dropped interest, such as the whole catalog, may have been the one that included a kept table.
    for table in kept.iter().filter(|table| held.cover(table)) {
        left.insert(table.clone());
    }

    Holdings::Only(left)
}

fn drop_other_tables(state: &mut State) {
    state.sessions.clear();
    state.queries.clear();
    state.config_entries.clear();
    state.minimums.clear();
    state.silences.clear();
    state.cloud_map = Default::default();
    state.acl = Default::default();
    state.leases.clear();
    state.guests.clear();
    state.guest_ids.clear();
    state.history = History { dropped: state.index, ..History::default() };
}

fn hide_keys(permissions: &Authorizer, state: &mut State) {
    let is_shown =
        |key: &KvRowKey| permissions.key_read(&String::from_utf8_lossy(key.key.as_bytes()));

    keep::<kv::Values>(state, |key, _| is_shown(key));
    keep::<kv::Tombstones>(state, |key, _| is_shown(key));
}

fn hide_registry(whole: &State, permissions: &Authorizer, state: &mut State) {
    let is_shown = |key: &crate::InstanceKey| {
        whole.instance(key).is_some_and(|it| permissions.instance_read(it))
    };
    keep::<checks::Checks>(state, |key, row| match row.instance.is_empty() {
        true => permissions.node_read(row.node.as_str()),
        false => is_shown(&key.node_key().instance(&row.instance)),
    });
    keep::<holds::Holds>(state, |key, _| is_shown(key));
    keep::<services::Instances>(state, |_, row| permissions.instance_read(row));
    keep::<apps::Apps>(state, |_, row| permissions.service_read(row.service.as_str()));
    keep::<labels::LabelEnds>(state, |_, _| false);
    keep::<nodes::Nodes>(state, |key, _| permissions.node_read(key.node.as_str()));
    keep::<nodes::NodeMarks>(state, |key, _| permissions.node_read(key.node.as_str()));
    keep::<coordinates::Coordinates>(state, |(key, _), _| permissions.node_read(key.node.as_str()));
    let left = state.clone();
    keep::<services::Services>(state, |key, _| left.instances_of_service(key).next().is_some());
    keep::<vips::Addresses>(state, |((tenant, _), name), _| {
        left.declaring(*tenant, model::vip::Host::Name(name.clone())).next().is_some()
    });

    state.lone_tasks.follow(&whole.lone_tasks);

    // The id of a task names its app, which may be hidden.
    state.task_ends.clear();
    hide_steering(permissions, state);
    hide_routes(whole, permissions, state);
}

/// The names stay, because a load balancer must not give a taken name to the labels of another service.
fn hide_routes(whole: &State, permissions: &Authorizer, state: &mut State) {
    for (key, mut row) in routes::Routes::all(whole) {
        if !permissions.service_read(row.service.as_str()) {
            Arc::make_mut(&mut row).claim = row.hidden();
            routes::Routes::put(state, &key, Some(row));
        }
    }

    for (key, mut row) in routes::HostOwners::all(whole) {
        if !permissions.service_read(row.0.as_str()) {
            Arc::make_mut(&mut row).claim = HostOwner(ServiceName::default());
            routes::HostOwners::put(state, &key, Some(row));
        }
    }

    for (key, mut row) in names::NameRecords::all(whole) {
        Arc::make_mut(&mut row).claim.hide_unless(|service| permissions.service_read(service));
        names::NameRecords::put(state, &key, Some(row));
    }

    for (key, mut row) in routes::DomainRules::all(whole) {
        let rule = &mut Arc::make_mut(&mut row).claim;
        rule.retain_services(|service| permissions.service_read(service));
        routes::DomainRules::put(state, &key, Some(row));
    }
}

/// Weights and drains name nodes and instances. The reader finds their effect in the instances that it may read.
fn hide_steering(permissions: &Authorizer, state: &mut State) {
    keep::<steering::Table>(state, |key, _| permissions.service_read(key.service.as_str()));

    for (key, mut row) in state.steering.clone() {
        let settings = &mut Arc::make_mut(&mut row).claim;
        settings.weights.clear();
        settings.drains.clear();
        state.steering.insert(key, row);
    }
}

/// Removes the other rows of a table.
fn keep<T: Listed>(state: &mut State, is_kept: impl Fn(&T::Key, &T::Row) -> bool) {
    let hidden = T::all(state).filter(|(key, row)| !is_kept(key, row)).map(|(key, _)| key);
    let hidden: Vec<T::Key> = hidden.collect();
    hidden.iter().for_each(|key| <T as Rows>::put(state, key, None));
}
