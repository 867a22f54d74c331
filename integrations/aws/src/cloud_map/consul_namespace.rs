//! The read-only HTTP namespace in which clients of Cloud Map find the other services of the catalog.
//!
//! It exists in every region if `consul_namespace` names it. Nothing of it is stored: its services and instances are
//! made from the view. Instances that belong to Cloud Map are not in it, because they have their own namespace.

use super::scope::{Listed, NamespaceRow, Scope, ServiceRow};
use catalog::acl::Access;
use catalog::assessment::{Treatment, policy};
use catalog::cloud_map::{Revision, service_id};
use catalog::{Offer, ServiceKey};
use model::cloud_map::{
    HealthConfig, HealthStatus, Namespace, NamespaceKind, Service, attribute, base32,
};
use model::{Folded, Index, Owner, Row, ServiceName, Text};
use sha2::{Digest, Sha256};
use std::net::IpAddr;
use std::sync::Arc;

pub const READ_ONLY: &str = "This namespace shows the services of Consul's API and is read-only; change them through that API";

/// Its id. It has the usual form.
const ID: &str = "ns-consulcatalog222";

/// The maximum length of an instance id in requests.
const ID_MAX: usize = 64;

pub fn is_it(namespace: &Namespace) -> bool {
    namespace.id == *ID
}

pub fn has(service: &Service) -> bool {
    service.namespace == *ID
}

pub fn namespace(scope: &Scope<'_>) -> Option<NamespaceRow> {
    let name = Some(&scope.settings.consul_namespace).filter(|name| !name.is_empty())?;
    let namespace = Namespace::new(NamespaceKind::Http, name, scope.own_region(), [0; 32]);
    let description = Some("The services of Consul's API; read-only".into());
    Some(row(Namespace { id: ID.into(), description, ..namespace }))
}

pub fn namespace_named(scope: &Scope<'_>, name: &str) -> Option<NamespaceRow> {
    (name == scope.settings.consul_namespace).then(|| namespace(scope)).flatten()
}

pub fn services<'s>(
    scope: &'s Scope<'_>,
    namespace: &'s Namespace,
) -> impl Iterator<Item = ServiceRow> + 's {
    let keys = scope.view.service_keys(scope.tenant).into_iter().flatten();
    keys.filter_map(|key| service(scope, namespace, key.service.as_str()))
}

/// A service, if the settings show it. One that they name exists also while it has no instances.
pub fn service(scope: &Scope<'_>, namespace: &Namespace, name: &str) -> Option<ServiceRow> {
    let name = Folded::new(name);
    let named = &scope.settings.consul_services;
    let service = Service {
        id: service_id(namespace, name.as_str()),
        namespace: ID.into(),
        name: name.text().clone(),
        consul_name: ServiceName::new(name.text().clone()),
        health: HealthConfig::Custom,
        ..Service::default()
    };
    let is_shown = match named.is_empty() {
        true => offers(scope, &service).next().is_some(),
        false => named.iter().any(|known| Folded::same(known, name.as_str())),
    };
    (is_shown && scope.may_read(namespace, &service)).then(|| row(service))
}

pub fn instances(scope: &Scope<'_>, service: &Service) -> Vec<Listed> {
    offers(scope, service).map(|offer| listed(scope, offer)).collect()
}

/// The revision is the index of the last change of an instance.
pub fn revision(scope: &Scope<'_>, service: &Service) -> Revision {
    let mark = scope.view.service_mark(&key(scope, service)).unwrap_or_default();
    Revision { number: mark.instances.0, instances: mark.count }
}

fn key(scope: &Scope<'_>, service: &Service) -> ServiceKey {
    ServiceKey::new(scope.tenant, &service.consul_name)
}

fn offers<'s>(
    scope: &'s Scope<'_>,
    service: &Service,
) -> impl Iterator<Item = Offer<'s>> + use<'s> {
    let view = scope.view;
    let permissions = scope.permissions;
    // A key for this namespace has no rules for nodes.
    let sees_all_nodes =
        permissions.is_granted_namespace(&scope.settings.consul_namespace, Access::Read);

    let all = view.service(&key(scope, service)).unwrap_or_default().into_iter();
    all.filter(move |Offer { instance, .. }| {
        (sees_all_nodes || permissions.node_read(instance.node.as_str()))
            && instance.cloud_map.is_none()
    })
}

fn listed(scope: &Scope<'_>, Offer { node, instance }: Offer<'_>) -> Listed {
    let address = if instance.address.is_empty() { &node.address } else { &instance.address };
    let address_key = match address.parse() {
        Ok(IpAddr::V4(_)) => attribute::IPV4,
        Ok(IpAddr::V6(_)) => attribute::IPV6,
        Err(_) => attribute::CNAME,
    };
    let tags: Vec<&str> = instance.tags.iter().map(Text::as_str).collect();
    let own = [
        (address_key, address.to_string()),
        (
            attribute::PORT,
            if instance.port > 0 { instance.port.to_string() } else { String::new() },
        ),
        ("CONSUL_NODE", node.name.to_string()),
        ("CONSUL_ID", instance.id.to_string()),
        ("CONSUL_TAGS", tags.join(",")),
    ];
    let own = own.into_iter().filter(|(_, value)| !value.is_empty());
    let meta = instance.meta.iter().flatten().map(|(key, value)| (key.clone(), value.clone()));

    let treatment = policy::CONSUL_NAMESPACE.treat(scope.view.assess(scope.tenant, instance));
    let is_healthy = treatment == Treatment::Serve;

    Listed {
        id: instance_id(format!("{}:{}", node.name, instance.id)),
        request: Text::EMPTY,
        attributes: meta.chain(own.map(|(key, value)| (key.into(), value.into()))).collect(),
        health: if is_healthy { HealthStatus::Healthy } else { HealthStatus::Unhealthy },
        treatment,
        created: instance.created,
    }
}

/// An id that requests can name: a long one ends with a hash of itself.
fn instance_id(mut id: String) -> Text {
    if id.len() > ID_MAX {
        let hash = base32(&Sha256::digest(&id)[..10]);
        id.truncate(id.floor_char_boundary(ID_MAX - hash.len() - 1));
        id = format!("{id}-{hash}");
    }
    id.into()
}

fn row<T>(claim: T) -> Arc<Row<T>> {
    Arc::new(Row { claim, owner: Owner::nobody(), created: Index(0), modified: Index(0) })
}
