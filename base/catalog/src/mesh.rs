//! Finds the instances that serve a service in a mesh: those with native support, and sidecar proxies.
//!
//! rutter does not run a mesh. It only evaluates the registrations of a mesh that others run. A proxy has
//! its own service name, so all instances are searched.

use crate::{Held, Offer, ServiceKey, View};
use gocompat::json::{Json, parse};
use model::{Folded, Instance, Opaque};
use std::collections::BTreeSet;

/// The kind of a sidecar proxy.
pub const CONNECT_PROXY: &str = "connect-proxy";

fn member(block: Option<&Opaque>, name: &str) -> Option<Json> {
    let Ok(Json::Object(members)) = parse(block?.0.as_bytes()) else { return None };
    members.into_iter().rfind(|(key, _)| key == name).map(|(_, value)| value)
}

/// Whether an instance supports the mesh natively.
pub fn is_native(instance: &Instance) -> bool {
    member(instance.connect.as_ref(), "Native") == Some(Json::Bool(true))
}

/// The service that a proxy forwards to.
pub fn destination(instance: &Instance) -> Option<String> {
    let proxy = instance.proxy.as_ref().filter(|_| instance.kind == CONNECT_PROXY);
    match member(proxy, "DestinationServiceName")? {
        Json::String(name) if !name.is_empty() => Some(name),
        _ => None,
    }
}

/// Whether an instance serves this service in a mesh.
pub(crate) fn serves(instance: &Instance, service: &Folded) -> bool {
    match destination(instance) {
        Some(name) => Folded::same(&name, service.as_str()),
        None => Folded::same(instance.service.as_str(), service.as_str()) && is_native(instance),
    }
}

impl View {
    /// The instances that serve a service in a mesh, by folded node name and id, and the services under
    /// which they are registered.
    pub fn mesh_service(&self, key: &ServiceKey) -> Held<(Vec<Offer<'_>>, BTreeSet<ServiceKey>)> {
        let all = self.services(key.tenant)?.value.into_iter();
        let serving = all.filter(|row| serves(row, &key.service));
        let names: BTreeSet<_> =
            serving.map(|row| ServiceKey::new(key.tenant, &row.service)).collect();
        let mut offers = Vec::new();
        for name in &names {
            let of_name = self.service(name)?.into_iter();
            offers.extend(of_name.filter(|offer| serves(offer.instance, &key.service)));
        }
        offers.sort_by_cached_key(|offer| (offer.node.name.fold(), offer.instance.id.fold()));
        Ok((offers, names))
    }
}
