//! Looks up Cloud Map's resources in a view.

use super::{change_index, service_id, variant_id};
use crate::assessment::{Treatment, policy};
use crate::keys::{InstanceKey, NodeKey};
use crate::state::State;
use crate::{IfCached, Interest, View};
use model::cloud_map::{HealthConfig, HealthStatus, Namespace, NamespaceKind, Operation, Service};
use model::{Folded, Index, Instance, InstanceId, Row, Tenant, Text, Timestamp};
use std::sync::Arc;

/// The resources of one tenant.
#[derive(Debug, Clone, Copy)]
pub struct Directory<'v> {
    state: &'v State,
    tenant: Tenant,
}

/// The instances of a service in numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Revision {
    /// How many registrations and deregistrations there were. Health does not change it.
    pub number: u64,
    /// How many instances are listed.
    pub instances: u64,
}

impl View {
    /// Cloud Map's resources.
    pub fn cloud_map(&self, tenant: Tenant) -> IfCached<Directory<'_>> {
        self.holds(|| Interest::CloudMap(tenant))?;
        Ok(Directory::new(self.state(), tenant))
    }
}

impl<'v> Directory<'v> {
    pub(crate) fn new(state: &'v State, tenant: Tenant) -> Directory<'v> {
        Directory { state, tenant }
    }

    /// A namespace.
    pub fn namespace(self, id: &str) -> Option<&'v Arc<Row<Namespace>>> {
        self.state.cloud_map.namespaces.get(&(self.tenant, id.into()))
    }

    /// The namespaces of all regions, by id.
    pub fn namespaces(self) -> impl Iterator<Item = &'v Arc<Row<Namespace>>> + use<'v> {
        let rows = self.state.cloud_map.namespaces.range((self.tenant, Text::EMPTY)..);
        rows.take_while(move |((tenant, _), _)| *tenant == self.tenant).map(|(_, row)| row)
    }

    /// The namespaces of all regions that have this HTTP name. Only HTTP namespaces distinguish case.
    pub fn namespaces_named(self, name: &str) -> impl Iterator<Item = &'v Arc<Row<Namespace>>> {
        let folded = Folded::new(name);
        let keys =
            self.state.cloud_map.http_names.range((self.tenant, folded.clone(), Text::EMPTY)..);
        keys.take_while(move |(tenant, name, _)| *tenant == self.tenant && *name == folded)
            .filter_map(move |(.., id)| self.namespace(id))
            .filter(move |row| row.kind != NamespaceKind::Http || row.http_name.as_str() == name)
    }

    /// A service.
    pub fn service(self, id: &str) -> Option<&'v Arc<Row<Service>>> {
        self.state.cloud_map.services.get(&(self.tenant, id.into()))
    }

    /// The service of this name in a namespace.
    pub fn service_named(self, namespace: &Namespace, name: &str) -> Option<&'v Arc<Row<Service>>> {
        self.service(&service_id(namespace, name))
    }

    /// The services of all namespaces, by id.
    pub fn services(self) -> impl Iterator<Item = &'v Arc<Row<Service>>> + use<'v> {
        let rows = self.state.cloud_map.services.range((self.tenant, Text::EMPTY)..);
        rows.take_while(move |((tenant, _), _)| *tenant == self.tenant).map(|(_, row)| row)
    }

    /// The services of a namespace, by id.
    pub fn services_in(
        self,
        namespace: &str,
    ) -> impl Iterator<Item = &'v Arc<Row<Service>>> + use<'v> {
        self.service_ids(namespace).filter_map(move |id| self.service(id))
    }

    /// The ids of the services of a namespace, in order.
    pub fn service_ids(self, namespace: &str) -> impl Iterator<Item = &'v Text> + use<'v> {
        let namespace = Text::new(namespace);
        let first = (self.tenant, namespace.clone(), Text::EMPTY);
        let keys = self.state.cloud_map.namespace_services.range(first..);
        keys.take_while(move |(tenant, of, _)| *tenant == self.tenant && *of == namespace)
            .map(|(.., id)| id)
    }

    /// The revision of a service's instances; zero if it does not exist.
    pub fn revision(self, service: &str) -> Revision {
        let revision = self.state.cloud_map.revisions.get(&(self.tenant, service.into()));
        revision.copied().unwrap_or_default()
    }

    /// The listed instances of a service, by folded id.
    pub fn instances(self, service: &str) -> Vec<&'v Arc<Row<Instance>>> {
        let node = self.node(service);
        let rows = self.state.instances_of(&node);
        rows.filter(|row| row.listed_in_cloud_map().is_some()).collect()
    }

    /// A listed instance of a service, by its case-sensitive id.
    pub fn instance(self, service: &str, id: &str) -> Option<&'v Arc<Row<Instance>>> {
        let node = self.node(service);
        let at = |row_id: InstanceId| {
            let row = self.state.instance(&node.instance(&row_id))?;
            (row.listed_in_cloud_map()?.instance.as_str() == id).then_some(row)
        };
        at(id.into()).or_else(|| at(variant_id(id)))
    }

    /// Whether Cloud Map serves an instance of this service.
    pub fn treatment(self, service: &Service, instance: &Instance) -> Treatment {
        policy::of_cloud_map(service).treat(self.state.assess(self.tenant, instance))
    }

    /// The health of an instance of this service.
    pub fn health(self, service: &Service, instance: &Instance) -> HealthStatus {
        match self.treatment(service, instance) {
            Treatment::Serve if service.health == HealthConfig::None => HealthStatus::Unknown,
            Treatment::Serve => HealthStatus::Healthy,
            Treatment::LastResort | Treatment::Drain | Treatment::Omit => HealthStatus::Unhealthy,
        }
    }

    /// The instances whose custom status is about to change, each with the time of the change.
    pub fn pending_health(self) -> impl Iterator<Item = (&'v InstanceKey, Timestamp)> + use<'v> {
        let all = self.state.cloud_map.pending_health.iter();
        all.filter(move |(key, _)| key.tenant == self.tenant).map(|(key, due)| (key, *due))
    }

    /// An operation.
    pub fn operation(self, id: &str) -> Option<&'v Arc<Row<Operation>>> {
        self.state.cloud_map.operations.get(&(self.tenant, id.into()))
    }

    /// The operations that were created by the entry with this index or before, the newest first.
    pub fn operations(
        self,
        until: Index,
    ) -> impl Iterator<Item = &'v Arc<Row<Operation>>> + use<'v> {
        let after = (Index(until.0.saturating_add(1)), Tenant::DEFAULT, Text::EMPTY);
        let keys = self.state.cloud_map.operation_order.range(..after).rev();
        keys.filter(move |(_, tenant, _)| *tenant == self.tenant)
            .filter_map(move |(.., id)| self.operation(id))
    }

    /// The operation that made a change of Route 53.
    pub fn change(self, id: &str) -> Option<&'v Arc<Row<Operation>>> {
        let index = change_index(id)?;
        let mut of_entry = self.operations(index).take_while(|row| row.created == index);
        of_entry.find(|row| row.change.as_deref() == Some(id))
    }

    pub(crate) fn node(self, service: &str) -> NodeKey {
        NodeKey { tenant: self.tenant, node: Folded::new(service) }
    }
}
