//! Finds the instances that serve a service in a mesh: those with native support, and sidecar proxies.
//!
//! rutter does not run a mesh. It only evaluates the registrations of a mesh that others run. A proxy has
//! its own service name, so all instances of the mesh are searched.

use crate::{IfCached, Interest, Offer, ServiceKey, View};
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
    if instance.kind != CONNECT_PROXY {
        return None;
    }

    match member(instance.proxy.as_ref(), "DestinationServiceName")? {
        Json::String(name) if !name.is_empty() => Some(name),
        _ => None,
    }
}

/// Whether an instance has one of the blocks that can make it serve a service in a mesh.
pub(crate) fn may_serve(instance: &Instance) -> bool {
    instance.proxy.is_some() || instance.connect.is_some()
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
    pub fn mesh_service(
        &self,
        key: &ServiceKey,
    ) -> IfCached<(Vec<Offer<'_>>, BTreeSet<ServiceKey>)> {
        self.require(Interest::Services(key.tenant))?;
        let candidates = self.state().mesh_instances.of(key.tenant);
        let serving: Vec<_> = candidates.filter(|row| serves(row, &key.service)).collect();

        let names: BTreeSet<_> =
            serving.iter().map(|row| ServiceKey::new(key.tenant, &row.service)).collect();
        // Callers also read the checks of these instances.
        for name in &names {
            self.require(Interest::Service(name.clone()))?;
        }

        let offers = serving.into_iter().filter_map(|row| self.offer(key.tenant, row)).collect();
        Ok((offers, names))
    }
}
