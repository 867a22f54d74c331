//! `DiscoverInstances`, which clients call all the time, and its revision.
//!
//! The instances of a service are encoded at the first request after a change. Each response is a random selection of
//! these chunks.

use super::error::{Code, Error};
use super::instances::status_name;
use super::protocol::Protocol;
use super::scope::{Listed, NamespaceRow, Scope, ServiceRow, Step, object};
use algorithms::sync::lock;
use bytes::Bytes;
use catalog::ServiceKey;
use catalog::assessment::Treatment;
use foldhash::HashMap;
use model::cloud_map::HealthConfig;
use model::{Index, Tenant, Text, TextMap};
use serde_json::json;
use std::sync::{Arc, Mutex};
use std::time::Instant;

/// The number of instances in a response if the request names none.
const DEFAULT_RESULTS: u32 = 100;

/// The maximum size of all encoded instances, in bytes. At this size the cache is emptied.
const CACHE_BYTES: usize = 32 << 20;

/// The encoded instances of the services that were discovered.
#[derive(Default)]
pub struct Cache(Mutex<Cached>);

/// The permissions count only in Consul's namespace, where they may hide nodes.
type Key = (Tenant, Text, Text, Protocol, Option<catalog::Authorizer>);

#[derive(Default)]
struct Cached {
    /// By the name of the namespace and the id of the service.
    services: HashMap<Key, Arc<Prepared>>,
    bytes: usize,
}

/// The instances of a service.
struct Prepared {
    /// The last change of the service, and of its instances or their checks.
    valid_for: (Index, Index),
    instances: Vec<Encoded>,
    bytes: usize,
}

struct Encoded {
    attributes: TextMap,
    treatment: Treatment,
    bytes: Bytes,
}

pub fn instances(scope: &Scope<'_>) -> Result<Step, Error> {
    let rate = scope.settings.discover_rate;
    admit(scope.api.discover_rate.try_acquire(rate, rate.saturating_mul(2), Instant::now()))?;
    let input = scope.input;
    let (namespace, service) = find(scope)?;
    let prepared = prepared(scope, &namespace, &service);
    let required: Vec<_> = input.entries("QueryParameters").collect();
    let mut selected: Vec<&Encoded> =
        prepared.instances.iter().filter(|one| one.has(&required)).collect();
    let is_healthy = |one: &Encoded| one.treatment == Treatment::Serve;
    // Without a health check the filter is ignored, and only instances that an operator has withdrawn are unhealthy.
    let has_check = service.health != HealthConfig::None;
    let health_filter = if has_check { input.optional("HealthStatus") } else { None };
    match health_filter {
        Some("ALL") => {}
        Some("UNHEALTHY") => selected.retain(|one| !is_healthy(one)),
        Some("HEALTHY_OR_ELSE_ALL") => {
            selected
                .retain(|one| matches!(one.treatment, Treatment::Serve | Treatment::LastResort));
            prefer(&mut selected, is_healthy);
        }
        _ => selected.retain(|one| is_healthy(one)),
    }
    let optional: Vec<_> = input.entries("OptionalParameters").collect();
    prefer(&mut selected, |one| one.has(&optional));
    fastrand::shuffle(&mut selected);
    let limit = input.number("MaxResults").unwrap_or(DEFAULT_RESULTS) as usize;
    let chunks: Vec<&Bytes> = selected.iter().take(limit).map(|one| &one.bytes).collect();
    Ok(Step::Encoded(scope.protocol.join(&chunks, scope.revision(&service).number)))
}

pub fn revision(scope: &Scope<'_>) -> Result<Step, Error> {
    let rate = scope.settings.revision_rate;
    admit(scope.api.revision_rate.try_acquire(rate, rate, Instant::now()))?;
    let (_, service) = find(scope)?;
    Ok(Step::Respond(json!({ "InstancesRevision": scope.revision(&service).number })))
}

fn admit(is_within_rate: bool) -> Result<(), Error> {
    is_within_rate
        .then_some(())
        .ok_or_else(|| Error::new(Code::RequestLimitExceeded, "Rate exceeded"))
}

fn find(scope: &Scope<'_>) -> Result<(NamespaceRow, ServiceRow), Error> {
    if !scope.is_own_account() {
        return Err(Error::new(
            Code::NamespaceNotFound,
            "No namespace of another account exists here",
        ));
    }
    let namespace = scope.namespace_named(scope.input.text("NamespaceName"))?;
    let service = scope.service_named(&namespace, scope.input.text("ServiceName"))?;
    Ok((namespace, service))
}

/// Keeps only the preferred instances, if there are any.
fn prefer(selected: &mut Vec<&Encoded>, is_preferred: impl Fn(&Encoded) -> bool) {
    if selected.iter().any(|one| is_preferred(one)) {
        selected.retain(|one| is_preferred(one));
    }
}

impl Encoded {
    fn has(&self, requested: &[(&str, &str)]) -> bool {
        requested
            .iter()
            .all(|(key, value)| self.attributes.get(key).is_some_and(|own| own == *value))
    }
}

/// The instances of a service, from the cache if it has them for this view.
fn prepared(scope: &Scope<'_>, namespace: &NamespaceRow, service: &ServiceRow) -> Arc<Prepared> {
    let mark = scope.view.service_mark(&ServiceKey::new(scope.tenant, &service.consul_name));
    let valid_for = (service.modified, mark.map_or(scope.view.index(), |mark| mark.health));
    let permissions = super::consul_namespace::has(service).then(|| scope.permissions.clone());
    let key = (
        scope.tenant,
        namespace.http_name.clone(),
        service.id.clone(),
        scope.protocol,
        permissions,
    );
    let cache = || lock(&scope.api.prepared.0);
    if let Some(known) = cache().services.get(&key).filter(|known| known.valid_for == valid_for) {
        return Arc::clone(known);
    }
    let encode = |Listed { id, attributes, health, treatment, .. }| {
        let bytes = scope.protocol.encode(json!({
            "InstanceId": id,
            "NamespaceName": namespace.http_name,
            "ServiceName": service.name,
            "HealthStatus": status_name(health),
            "Attributes": object(&attributes),
        }));
        Encoded { attributes, treatment, bytes }
    };
    let instances: Vec<Encoded> = scope.instances(service).into_iter().map(encode).collect();
    let bytes =
        instances.iter().map(|one| size_of::<Encoded>() + one.bytes.len()).sum::<usize>() + 256;
    let prepared = Arc::new(Prepared { valid_for, instances, bytes });
    let mut cache = cache();
    if cache.bytes + bytes > CACHE_BYTES {
        *cache = Cached::default();
    }
    let replaced = cache.services.insert(key, Arc::clone(&prepared));
    cache.bytes = cache.bytes + bytes - replaced.map_or(0, |old| old.bytes);
    prepared
}
