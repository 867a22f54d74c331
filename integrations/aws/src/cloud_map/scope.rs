//! What an operation is evaluated with: the request, and the resources that its region has in one view.
//!
//! A request without a region, such as an unsigned one, sees those of all regions.

use super::error::{Code, Error};
use super::input::Input;
use super::protocol::Protocol;
use super::{Api, consul_namespace};
use crate::Settings;
use bytes::Bytes;
use catalog::View;
use catalog::acl::Access;
use catalog::assessment::Treatment;
use catalog::cloud_map::{Change, Directory, Revision};
use model::cloud_map::{HealthStatus, Namespace, Service};
use model::{Index, Instance, Row, Tenant, Text, TextMap, Timestamp};
use serde_json::Value;
use std::sync::Arc;

/// The function of an operation.
pub type Evaluate = fn(&Scope<'_>) -> Result<Step, Error>;

pub type NamespaceRow = Arc<Row<Namespace>>;
pub type ServiceRow = Arc<Row<Service>>;

/// The inputs of an operation.
pub struct Scope<'s> {
    pub api: &'s Api,
    pub settings: &'s Settings,
    pub view: &'s View,
    pub directory: Directory<'s>,
    /// The caller's permissions. A service that it may not read does not exist for it.
    pub permissions: &'s catalog::Authorizer,
    pub tenant: Tenant,
    /// The region of the signature.
    pub region: Option<&'s str>,
    pub now: Timestamp,
    pub protocol: Protocol,
    pub input: Input<'s>,
}

/// What an operation results in.
pub enum Step {
    /// A response; members that are null are absent.
    Respond(Value),
    /// A response in the protocol of the request.
    Encoded(Bytes),
    /// A change to propose.
    Write(Box<Write>),
}

/// A change, and what is needed to respond to its outcome.
pub struct Write {
    pub change: Change,
    /// The namespace that it is in.
    pub namespace: Namespace,
    /// What the request calls the resource, for errors.
    pub resource: String,
    pub delay_ms: u64,
    pub response: Response,
}

/// The response to a change.
#[derive(Debug, Clone, Copy)]
pub enum Response {
    Empty,
    /// The id of its operation.
    Operation,
    /// The new service.
    Service,
}

/// An instance, as the API shows it.
#[derive(Debug, Clone)]
pub struct Listed {
    pub id: Text,
    /// The `CreatorRequestId`; may be empty.
    pub request: Text,
    pub attributes: TextMap,
    pub health: HealthStatus,
    pub treatment: Treatment,
    pub created: Index,
}

impl Scope<'_> {
    /// Whether the caller may read a service of this namespace, and its instances.
    pub fn may_read(&self, namespace: &Namespace, service: &Service) -> bool {
        self.permissions.reads_in_namespace(namespace, service)
    }

    /// A stored service with its namespace, if the caller may read it.
    pub fn stored_service(&self, id: &str) -> Option<(NamespaceRow, ServiceRow)> {
        let service = self.directory.service(id)?;
        let namespace = self.directory.namespace(&service.namespace)?;

        self.may_read(namespace, service).then(|| (Arc::clone(namespace), Arc::clone(service)))
    }

    /// The region in which namespaces are created.
    pub fn own_region(&self) -> &str {
        self.region.unwrap_or(&self.settings.region)
    }

    /// Whether resources of this region are visible.
    pub fn sees(&self, region: &str) -> bool {
        self.region.is_none_or(|own| own == region)
    }

    /// Whether the request names no other owner than the one account.
    pub fn is_own_account(&self) -> bool {
        self.input.optional("OwnerAccount").is_none_or(|owner| owner == self.settings.account)
    }

    /// All visible namespaces.
    pub fn namespaces(&self) -> impl Iterator<Item = NamespaceRow> {
        let stored = self.directory.namespaces().filter(|row| self.sees(&row.region));
        let all = consul_namespace::namespace(self).into_iter().chain(stored.cloned());

        all.filter(|row| self.permissions.sees_namespace(&row.name))
    }

    /// A namespace by its id or ARN.
    pub fn namespace(&self, given: &str) -> Result<NamespaceRow, Error> {
        let id = id_in(given);
        let found = self.directory.namespace(id).cloned();
        let found = found.or_else(|| consul_namespace::namespace(self).filter(|row| row.id == *id));
        let found = found.filter(|row| self.permissions.sees_namespace(&row.name));

        let region = found.as_ref().map(|row| row.region.as_str());
        self.check_visible(Code::NamespaceNotFound, "namespace", given, region)?;
        Ok(found.expect("only an existing namespace is visible"))
    }

    /// A namespace by its HTTP name or ARN.
    pub fn namespace_named(&self, name: &str) -> Result<NamespaceRow, Error> {
        if name.starts_with("arn:") {
            return self.namespace(name);
        }

        let is_seen = |row: &NamespaceRow| self.permissions.sees_namespace(&row.name);
        if let Some(of_consul) = consul_namespace::namespace_named(self, name).filter(is_seen) {
            return Ok(of_consul);
        }

        let named = self.directory.namespaces_named(name).filter(|row| is_seen(row));
        let best =
            named.min_by_key(|row| (row.region != *self.own_region(), row.http_name != *name));
        // The error is the same whether such a namespace exists or not.
        if best.is_none() && !self.permissions.sees_namespace(name) {
            return Err(Error::outside_of_key("read", name));
        }

        let region = best.map(|row| row.region.as_str());
        match best.filter(|row| self.sees(&row.region)) {
            Some(found) => Ok(Arc::clone(found)),
            None => Err(self.absent(
                Code::NamespaceNotFound,
                &format!("namespace exists with name {name}"),
                region,
            )),
        }
    }

    /// The services of a namespace.
    pub fn services_in(&self, namespace: &Namespace) -> Vec<ServiceRow> {
        match consul_namespace::is_it(namespace) {
            true => consul_namespace::services(self, namespace).collect(),
            false => self
                .directory
                .services_in(&namespace.id)
                .filter(|row| self.may_read(namespace, row))
                .cloned()
                .collect(),
        }
    }

    /// The number of services of a namespace.
    pub fn service_count(&self, namespace: &Namespace) -> usize {
        match consul_namespace::is_it(namespace) {
            true => consul_namespace::services(self, namespace).count(),
            false if self.permissions.is_enforced() => self.services_in(namespace).len(),
            false => self.directory.service_ids(&namespace.id).count(),
        }
    }

    /// A service by its id or ARN, with its namespace.
    pub fn service(&self, given: &str) -> Result<(NamespaceRow, ServiceRow), Error> {
        let id = id_in(given);
        let found = self.stored_service(id).or_else(|| {
            let namespace = consul_namespace::namespace(self)?;
            let service = consul_namespace::services(self, &namespace).find(|row| row.id == *id)?;
            Some((namespace, service))
        });
        let region = found.as_ref().map(|(namespace, _)| namespace.region.as_str());
        self.check_visible(Code::ServiceNotFound, "service", given, region)?;
        Ok(found.expect("only an existing service is visible"))
    }

    /// The service of this name in a namespace.
    pub fn service_named(&self, namespace: &Namespace, name: &str) -> Result<ServiceRow, Error> {
        let found = match consul_namespace::is_it(namespace) {
            true => consul_namespace::service(self, namespace, name),
            false => self
                .directory
                .service_named(namespace, name)
                .filter(|row| self.may_read(namespace, row))
                .cloned(),
        };
        found.ok_or_else(|| {
            let text =
                format!("No service exists with name {name} in namespace {}", namespace.http_name);
            Error::new(Code::ServiceNotFound, text)
        })
    }

    /// The instances of a service.
    pub fn instances(&self, service: &Service) -> Vec<Listed> {
        if consul_namespace::has(service) {
            return consul_namespace::instances(self, service);
        }
        let rows = self.directory.instances(&service.id).into_iter();
        rows.filter_map(|row| self.listed(service, row)).collect()
    }

    /// An instance of a service.
    pub fn instance(&self, service: &Service, id: &str) -> Result<Listed, Error> {
        let found = match consul_namespace::has(service) {
            true => self.instances(service).into_iter().find(|listed| listed.id == *id),
            false => {
                self.directory.instance(&service.id, id).and_then(|row| self.listed(service, row))
            }
        };
        found.ok_or_else(|| Error::no_instance(id))
    }

    /// The revision and the number of the instances of a service.
    pub fn revision(&self, service: &Service) -> Revision {
        match consul_namespace::has(service) {
            true => consul_namespace::revision(self, service),
            false => self.directory.revision(&service.id),
        }
    }

    /// A change within a namespace. `resource` is what the request calls the changed resource.
    pub fn write(
        &self,
        namespace: &Namespace,
        resource: &str,
        change: Change,
        response: Response,
    ) -> Result<Step, Error> {
        Error::invalid_if(consul_namespace::is_it(namespace), consul_namespace::READ_ONLY)?;

        // The catalog's rules would refuse it too, but could not name the namespace.
        let is_granted = self.permissions.is_granted_namespace(&namespace.name, Access::Write);
        if self.permissions.is_confined() && !is_granted {
            return Err(Error::outside_of_key("change", &namespace.name));
        }

        let delay_ms = match change {
            Change::SetHealth { .. } => self.settings.custom_health_delay_ms,
            _ => self.settings.operation_delay_ms,
        };
        let namespace = namespace.clone();
        let resource = resource.to_owned();
        Ok(Step::Write(Box::new(Write { change, namespace, resource, delay_ms, response })))
    }

    fn listed(&self, service: &Service, row: &Row<Instance>) -> Option<Listed> {
        let names = row.listed_in_cloud_map()?;
        Some(Listed {
            id: names.instance.clone(),
            request: names.request.clone(),
            attributes: row.meta.clone().unwrap_or_default(),
            health: self.directory.health(service, row),
            treatment: self.directory.treatment(service, row),
            created: row.created,
        })
    }

    /// Rejects an id or ARN unless its resource exists in a visible region, and the ARN is exactly its own.
    fn check_visible(
        &self,
        code: Code,
        kind: &str,
        given: &str,
        region: Option<&str>,
    ) -> Result<(), Error> {
        let id = id_in(given);
        match region {
            Some(region)
                if self.sees(region)
                    && (id == given || given == self.settings.arn(region, kind, id)) =>
            {
                Ok(())
            }
            _ => Err(self.absent(code, &format!("{kind} exists with id {given}"), region)),
        }
    }

    /// The error for a missing resource. If it is in another region, the message names that.
    fn absent(&self, code: Code, what: &str, region: Option<&str>) -> Error {
        match region.filter(|region| !self.sees(region)) {
            Some(other) => Error::new(
                code,
                format!("No {what} in region {}; it is in {other}", self.own_region()),
            ),
            None => Error::new(code, format!("No {what}")),
        }
    }
}

/// The id in an ARN, or the id itself.
pub fn id_in(given: &str) -> &str {
    match given.strip_prefix("arn:").and_then(|arn| arn.rsplit_once('/')) {
        Some((_, id)) => id,
        None => given,
    }
}

/// A time as seconds since 1970, with a fraction.
pub fn seconds(time: Timestamp) -> f64 {
    time.0 as f64 / 1000.0
}

/// A member that is absent if it is empty.
pub fn unless_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

/// A map as a member.
pub fn object(map: &TextMap) -> Value {
    map.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect()
}
