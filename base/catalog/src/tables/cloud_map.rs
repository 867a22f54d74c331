//! The tables of AWS Cloud Map. The modules below apply a [`Request`] to them, one for each kind of resource.

mod instances;
mod namespaces;
mod operations;
mod services;
mod tags;

/// Replaces a row. Returns the old one with `false`, then the new one with `true`.
fn swap<T: Clone>(
    map: &mut OrdMap<Key, T>,
    key: &Key,
    row: Option<T>,
) -> impl Iterator<Item = (T, bool)> + use<T> {
    replace(map, key, row.clone()).zip(Some(false)).into_iter().chain(row.zip(Some(true)))
}

#[cfg(test)]
mod tests;

use super::rows::{Name, Rows, Touch, Visible, replace, stored_in};
use crate::cloud_map::{Change, CloudMapError, Directory, Quotas, Request, Revision};
use crate::keys::InstanceKey;
use crate::state::{State, Tx};
use crate::{Interest, Rejection, Reply, Watch};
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

/// Namespaces by id.
pub(crate) struct Namespaces;

impl Rows for Namespaces {
    stored_in!(cloud_map.namespaces: Key => Arc<Row<Namespace>>);
    const COUNTED: Option<&'static str> = Some("cloud_map_namespaces");
    const INTEREST: fn(Tenant) -> Interest = Interest::CloudMap;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::Namespaces);
    const VISIBLE: Visible<Self> = |by, _, _| by.cloud_map();
    const NAME: Name<Self> = |(_, id)| Some(format!("cloud-map/{id}"));

    fn put(state: &mut State, key: &Key, row: Option<Self::Row>) {
        let tables = Arc::make_mut(&mut state.cloud_map);
        let (tenant, id) = key;
        for (row, is_added) in swap(&mut tables.namespaces, key, row) {
            set(
                &mut tables.http_names,
                (*tenant, Folded::new(&row.http_name), id.clone()),
                is_added,
            );
        }
    }

    fn weight(_: &Key, row: Option<&Self::Row>) -> u64 {
        row.map_or(0, |row| {
            1024 + bytes(&row.tags) + row.zone.as_ref().map_or(0, |zone| bytes(&zone.tags))
        }) as u64
    }
}

/// Services by id.
pub(crate) struct Services;

impl Rows for Services {
    stored_in!(cloud_map.services: Key => Arc<Row<Service>>);
    const COUNTED: Option<&'static str> = Some("cloud_map_services");
    const INTEREST: fn(Tenant) -> Interest = Interest::CloudMap;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::CloudMapServices);
    // The records of its instances depend on it.
    const TOUCH: Touch<Self> =
        |to, key, _, _| to.touch_whole_node(Directory::new(to.state, key.0).node(&key.1));
    const VISIBLE: Visible<Self> =
        |by, _, row| row.is_some_and(|row| by.any(|it| it.service_read(row.consul_name.as_str())));
    const NAME: Name<Self> = |(_, id)| Some(format!("cloud-map/{id}"));

    fn put(state: &mut State, key: &Key, row: Option<Self::Row>) {
        let tables = Arc::make_mut(&mut state.cloud_map);
        let (tenant, id) = key;
        for (row, is_added) in swap(&mut tables.services, key, row) {
            set(
                &mut tables.namespace_services,
                (*tenant, row.namespace.clone(), id.clone()),
                is_added,
            );
        }
    }

    fn weight(_: &Key, row: Option<&Self::Row>) -> u64 {
        row.map_or(0, |row| 1024 + bytes(&row.tags) + bytes(row.attributes.pairs())) as u64
    }
}

/// The revision of each service. It is apart from the service, which a registration would otherwise copy.
pub(crate) struct Revisions;

impl Rows for Revisions {
    stored_in!(cloud_map.revisions: Key => Revision);
    const INTEREST: fn(Tenant) -> Interest = Interest::CloudMap;
    const VISIBLE: Visible<Self> = |by, key, _| by.cloud_map_service(key.0, &key.1) == Some(true);

    fn put(state: &mut State, key: &Key, row: Option<Self::Row>) {
        replace(&mut Arc::make_mut(&mut state.cloud_map).revisions, key, row);
    }
}

/// Recent operations by id.
pub(crate) struct Operations;

impl Rows for Operations {
    stored_in!(cloud_map.operations: Key => Arc<Row<Operation>>);
    const COUNTED: Option<&'static str> = Some("cloud_map_operations");
    const INTEREST: fn(Tenant) -> Interest = Interest::CloudMap;
    const VISIBLE: Visible<Self> = |by, key, row| {
        row.is_some_and(|it| {
            by.cloud_map_service(key.0, &it.service).unwrap_or_else(|| by.cloud_map())
        })
    };

    fn put(state: &mut State, key: &Key, row: Option<Self::Row>) {
        let tables = Arc::make_mut(&mut state.cloud_map);
        let (tenant, id) = key;
        for (row, is_added) in swap(&mut tables.operations, key, row) {
            set(&mut tables.operation_order, (row.created, *tenant, id.clone()), is_added);
            if !row.token.is_empty() {
                set(&mut tables.tokens, (*tenant, row.token.clone(), id.clone()), is_added);
            }
        }
    }

    fn weight(_: &Key, row: Option<&Self::Row>) -> u64 {
        row.map_or(0, |_| 512)
    }
}

/// When the custom status of an instance becomes the opposite one.
pub(crate) struct PendingHealth;

impl Rows for PendingHealth {
    stored_in!(cloud_map.pending_health: InstanceKey => Timestamp);
    const INTEREST: fn(Tenant) -> Interest = Interest::CloudMap;
    const WATCH: Option<fn(Tenant) -> Watch> = Some(Watch::CloudMapServices);
    const VISIBLE: Visible<Self> = |by, key, _| by.instance_at(key);

    fn put(state: &mut State, key: &InstanceKey, row: Option<Self::Row>) {
        replace(&mut Arc::make_mut(&mut state.cloud_map).pending_health, key, row);
    }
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
    pub fn change_cloud_map(&mut self, request: Request) -> Result<Reply, Rejection> {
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
                Reply::Id(self.update_service(&id, description, dns, health, by)?)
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

    fn need_namespace(&self, id: &Text) -> Result<Arc<Row<Namespace>>, CloudMapError> {
        self.directory()
            .namespace(id)
            .cloned()
            .ok_or_else(|| CloudMapError::NoNamespace(id.clone()))
    }

    fn need_service(&self, id: &Text) -> Result<Arc<Row<Service>>, CloudMapError> {
        self.directory().service(id).cloned().ok_or_else(|| CloudMapError::NoService(id.clone()))
    }
}
