//! The tables of AWS Cloud Map. The modules below apply a [`Request`] to them, one for each kind of resource.

mod instances;
mod namespaces;
mod operations;
mod services;
mod tags;
#[cfg(test)]
mod tests;

use super::rows::{Rows, pairs, replace};
use crate::cloud_map::{Change, Directory, Quotas, Rejection, Request, Revision};
use crate::keys::InstanceKey;
use crate::state::{State, Tx};
use crate::{Refusal, Reply};
use imbl::{OrdMap, OrdSet};
use model::cloud_map::{Namespace, Operation, Service};
use model::{Folded, Index, Row, Tenant, Text, Timestamp};
use std::sync::Arc;

/// The key of a resource: its id.
type Key = (Tenant, Text);

/// The tables, and the indexes that are derived from them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CloudMap {
    pub namespaces: OrdMap<Key, Arc<Row<Namespace>>>,
    /// The ids of namespaces by HTTP name.
    pub http_names: OrdSet<(Tenant, Folded, Text)>,
    pub services: OrdMap<Key, Arc<Row<Service>>>,
    /// The ids of services by the id of their namespace.
    pub namespace_services: OrdSet<(Tenant, Text, Text)>,
    pub revisions: OrdMap<Key, Revision>,
    pub operations: OrdMap<Key, Arc<Row<Operation>>>,
    /// The ids of operations by the entry that created them.
    pub operation_order: OrdSet<(Index, Tenant, Text)>,
    /// The ids of operations by token.
    pub tokens: OrdSet<(Tenant, Text, Text)>,
    pub pending_health: OrdMap<InstanceKey, Timestamp>,
}

impl CloudMap {
    /// Whether there is no row. The other tables have rows only if there are namespaces.
    pub fn is_empty(&self) -> bool {
        self.namespaces.is_empty() && self.operations.is_empty()
    }
}

/// Defines a table. `derive` adds the entries of a row to the indexes, or with `false` removes them.
macro_rules! table {
    ($(#[$doc:meta])* $table:ident: $field:ident<$key:ty, $row:ty>, $counted:expr, $weight:expr, $derive:expr) => {
        $(#[$doc])*
        pub(crate) struct $table;

        impl Rows for $table {
            type Key = $key;
            type Row = $row;
            const COUNTED: Option<&'static str> = $counted;

            fn get(state: &State, key: &$key) -> Option<$row> {
                state.cloud_map.$field.get(key).cloned()
            }

            fn put(state: &mut State, key: &$key, row: Option<$row>) {
                let derive: fn(&mut CloudMap, &$key, &$row, bool) = $derive;
                let tables = Arc::make_mut(&mut state.cloud_map);
                if let Some(old) = replace(&mut tables.$field, key, row.clone()) {
                    derive(tables, key, &old, false);
                }
                if let Some(row) = row {
                    derive(tables, key, &row, true);
                }
            }

            fn all(state: &State) -> impl Iterator<Item = ($key, $row)> {
                pairs(&state.cloud_map.$field)
            }

            fn count(state: &State) -> usize {
                state.cloud_map.$field.len()
            }

            fn weight(_: &$key, row: Option<&$row>) -> u64 {
                let weight: fn(&$row) -> usize = $weight;
                row.map_or(0, weight) as u64
            }
        }
    };
}

table! {
    /// Namespaces by id.
    Namespaces: namespaces<Key, Arc<Row<Namespace>>>, Some("cloud_map_namespaces"),
    |row| 1024 + bytes(&row.tags) + row.zone.as_ref().map_or(0, |zone| bytes(&zone.tags)),
    |tables, (tenant, id), row, is_added| {
        set(&mut tables.http_names, (*tenant, Folded::new(&row.http_name), id.clone()), is_added);
    }
}

table! {
    /// Services by id.
    Services: services<Key, Arc<Row<Service>>>, Some("cloud_map_services"),
    |row| 1024 + bytes(&row.tags) + bytes(row.attributes.pairs()),
    |tables, (tenant, id), row, is_added| {
        set(&mut tables.namespace_services, (*tenant, row.namespace.clone(), id.clone()), is_added);
    }
}

table! {
    /// The revision of each service. It is apart from the service, which a registration would otherwise copy.
    Revisions: revisions<Key, Revision>, None, |_| 0, |_, _, _, _| {}
}

table! {
    /// Recent operations by id.
    Operations: operations<Key, Arc<Row<Operation>>>, Some("cloud_map_operations"), |_| 512,
    |tables, (tenant, id), row, is_added| {
        set(&mut tables.operation_order, (row.created, *tenant, id.clone()), is_added);
        if !row.token.is_empty() {
            set(&mut tables.tokens, (*tenant, row.token.clone(), id.clone()), is_added);
        }
    }
}

table! {
    /// When the custom status of an instance becomes the opposite one.
    PendingHealth: pending_health<InstanceKey, Timestamp>, None, |_| 0, |_, _, _, _| {}
}

fn set<T: Ord + Clone>(index: &mut OrdSet<T>, entry: T, is_added: bool) {
    match is_added {
        true => index.insert(entry),
        false => index.remove(&entry),
    };
}

fn bytes(pairs: &[(Text, Text)]) -> usize {
    pairs.iter().map(|(key, value)| key.len() + value.len()).sum()
}

/// The parts of a [`Request`] besides its change.
struct Submission {
    token: Text,
    digest: u64,
    delay_ms: u64,
    quotas: Quotas,
}

impl Tx<'_> {
    /// Applies a change of Cloud Map's resources.
    pub fn change_cloud_map(&mut self, request: Request) -> Result<Reply, Refusal> {
        let Request { change, token, digest, delay_ms, quotas } = request;
        let by = &Submission { token, digest, delay_ms, quotas };
        let done = |()| Reply::Done;
        Ok(match change {
            Change::CreateNamespace(namespace) => Reply::Id(self.create_namespace(*namespace, by)?),
            Change::UpdateNamespace { id, description, soa_ttl } => {
                Reply::Id(self.update_namespace(&id, description, soa_ttl, by)?)
            }
            Change::DeleteNamespace(id) => Reply::Id(self.delete_namespace(&id, by)?),
            Change::AssociateVpc(id, vpc) => Reply::Id(self.associate_vpc(&id, vpc, by)?),
            Change::DisassociateVpc(id, vpc) => Reply::Id(self.disassociate_vpc(&id, &vpc, by)?),
            Change::CreateService(service) => Reply::Id(self.create_service(*service, by)?),
            Change::UpdateService { id, description, dns, health } => {
                Reply::Id(self.update_service(&id, description, (dns, health), by)?)
            }
            Change::DeleteService(id) => done(self.delete_service(&id)?),
            Change::ChangeAttributes { id, set, remove } => {
                done(self.change_attributes(&id, &set, &remove)?)
            }
            Change::Register(instance) => Reply::Id(self.register(*instance, by)?),
            Change::Deregister(service, id) => Reply::Id(self.deregister(&service, &id, by)?),
            Change::SetHealth { service, instance, is_healthy } => {
                done(self.set_health(&service, &instance, is_healthy, delay_ms)?)
            }
            Change::Probed { service, instance, is_healthy, output } => {
                done(self.set_probed(&service, &instance, is_healthy, output)?)
            }
            Change::SettleHealth => done(self.settle_health()?),
            Change::ChangeTags { of, id, set, remove } => {
                done(self.change_tags(of, &id, set, &remove)?)
            }
        })
    }

    fn directory(&self) -> Directory<'_> {
        Directory::new(self.state, self.tenant)
    }

    fn key(&self, id: &Text) -> Key {
        (self.tenant, id.clone())
    }

    fn need_namespace(&self, id: &Text) -> Result<Arc<Row<Namespace>>, Rejection> {
        self.directory().namespace(id).cloned().ok_or_else(|| Rejection::NoNamespace(id.clone()))
    }

    fn need_service(&self, id: &Text) -> Result<Arc<Row<Service>>, Rejection> {
        self.directory().service(id).cloned().ok_or_else(|| Rejection::NoService(id.clone()))
    }
}
