//! What a token may do in Cloud Map if it is confined to some namespaces, as an access key is.
//!
//! Other tokens are judged by their rules for services. Those cannot tell namespaces apart, because a service's name in
//! the catalog need not contain its namespace.
//!
//! Decision 0020.

use super::{Access, Authorizer};
use crate::cloud_map::{Change, Directory, Tagged};
use model::cloud_map::{Namespace, Service};
use model::{Instance, ServiceName, Text};

/// The name in the catalog of a service whose creator has no permission for the usual name.
///
/// With the usual name, a key could add its instances to any service of the cluster. A single hyphen would still let the
/// key for `api` reach `payment-api`.
const CONFINED_NAME: &str = "{service}--{namespace}";

/// The access that one link of a token gives to the namespaces of one name, in all regions.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct NamespaceGrant {
    pub name: Text,
    pub access: Access,
}

impl NamespaceGrant {
    /// Names are compared as DNS compares them.
    pub fn allows(&self, name: &str, access: Access) -> bool {
        let own = self.name.trim_end_matches('.');

        own.eq_ignore_ascii_case(name.trim_end_matches('.')) && self.access.includes(access)
    }
}

impl Authorizer {
    /// Whether a namespace exists for the token. Only a confined token misses any.
    pub fn sees_namespace(&self, name: &str) -> bool {
        !self.is_confined() || self.is_granted_namespace(name, Access::Read)
    }

    /// Whether the token may read a service of this namespace, and its instances.
    pub fn reads_in_namespace(&self, namespace: &Namespace, service: &Service) -> bool {
        if self.is_confined() {
            self.is_granted_namespace(&namespace.name, Access::Read)
        } else {
            self.service_read(service.consul_name.as_str())
        }
    }

    /// The name in the catalog of a service that the token creates. `pattern` is the configured one.
    pub fn name_in_catalog(
        &self,
        namespace: &Namespace,
        pattern: &str,
        service: &str,
    ) -> ServiceName {
        let usual = namespace.consul_name(pattern, service);

        if self.is_confined() && !self.service_write(usual.as_str()) {
            namespace.consul_name(CONFINED_NAME, service)
        } else {
            usual
        }
    }

    /// Whether a confined token may make a change.
    ///
    /// A client agent can send any change, so this does not rely on how the API builds one.
    pub(super) fn permits_confined(&self, directory: Directory<'_>, change: &Change) -> bool {
        let writable_namespace = |id: &Text| {
            directory.namespace(id).filter(|it| self.is_granted_namespace(&it.name, Access::Write))
        };
        let writable_service = |id: &Text| {
            let service = directory.service(id)?;
            Some((writable_namespace(&service.namespace)?, service))
        };

        match change {
            Change::CreateNamespace(new) => {
                self.is_granted_namespace(&new.name, Access::Write)
                    && directory.namespace(&new.id).is_none()
            }
            Change::UpdateNamespace { id, .. }
            | Change::DeleteNamespace(id)
            | Change::AssociateVpc(id, _)
            | Change::DisassociateVpc(id, _)
            | Change::ChangeTags { of: Tagged::Namespace | Tagged::Zone, id, .. } => {
                writable_namespace(id).is_some()
            }
            Change::CreateService(new) => writable_namespace(&new.namespace).is_some_and(|it| {
                new.consul_name == it.consul_name(CONFINED_NAME, &new.name)
                    || self.service_write(new.consul_name.as_str())
            }),
            // The node of a Cloud Map instance is named by the id of its service.
            Change::Register(instance) => writable_service(instance.node.text())
                .is_some_and(|(namespace, service)| is_instance_of(namespace, service, instance)),
            Change::UpdateService { id, .. }
            | Change::DeleteService(id)
            | Change::ChangeAttributes { id, .. }
            | Change::ChangeTags { of: Tagged::Service, id, .. }
            | Change::Deregister(id, _)
            | Change::SetHealth { service: id, .. } => writable_service(id).is_some(),
            Change::Probed { .. } | Change::SettleHealth => false,
        }
    }
}

/// Whether an instance consists of nothing but an id and attributes in this service.
fn is_instance_of(namespace: &Namespace, service: &Service, instance: &Instance) -> bool {
    let attributes = instance.meta.clone().unwrap_or_default();

    *instance == service.instance(namespace, instance.id.as_str(), attributes)
}
