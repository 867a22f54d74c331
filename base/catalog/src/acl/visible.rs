//! A view without the rows that a token may not read, for readers that do not check permissions themselves.

use super::{Access, Authorizer, Resource};
use crate::state::State;
use crate::tables::history::History;
use crate::tables::{Listed, Rows};
use crate::tables::{apps, checks, coordinates, holds, kv, nodes, services, vips};
use crate::{AnyRow, View};
use model::Instance;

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
    /// This view without the rows that a token may not read, without tokens and without the history. Reads all rows of
    /// the tables of which the token may read only a part.
    pub fn visible_to(&self, permissions: &Authorizer) -> View {
        let mut state = self.state().clone();
        if !permissions.reads_registry() {
            hide_registry(self.state(), permissions, &mut state);
        }
        let text = String::from_utf8_lossy;
        if !permissions.allows_all(Resource::Key, "", Access::Read) {
            keep::<kv::Values>(&mut state, |key, _| {
                permissions.key_read(&text(key.key.as_bytes()))
            });
            keep::<kv::Tombstones>(&mut state, |key, _| {
                permissions.key_read(&text(key.key.as_bytes()))
            });
        }
        // No such reader uses these.
        state.sessions.clear();
        state.queries.clear();
        state.config_entries.clear();
        state.cloud_map = Default::default();
        state.acl = Default::default();
        state.leases.clear();
        state.task_ends.clear();
        state.steering.clear();
        state.guests.clear();
        state.guest_ids.clear();
        state.history = History { dropped: state.index, ..History::default() };
        self.replaced_by(state)
    }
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
    keep::<nodes::Nodes>(state, |key, _| permissions.node_read(key.node.as_str()));
    keep::<nodes::NodeMarks>(state, |key, _| permissions.node_read(key.node.as_str()));
    keep::<coordinates::Coordinates>(state, |(key, _), _| permissions.node_read(key.node.as_str()));
    let left = state.clone();
    keep::<services::Services>(state, |key, _| left.instances_of_service(key).next().is_some());
    keep::<vips::Addresses>(state, |((tenant, _), name), _| {
        left.declaring(*tenant, model::vip::Host::Name(name.clone())).next().is_some()
    });
}

/// Removes the other rows of a table.
fn keep<T: Listed>(state: &mut State, is_kept: impl Fn(&T::Key, &T::Row) -> bool) {
    let hidden = T::all(state).filter(|(key, row)| !is_kept(key, row)).map(|(key, _)| key);
    let hidden: Vec<T::Key> = hidden.collect();
    hidden.iter().for_each(|key| <T as Rows>::put(state, key, None));
}
