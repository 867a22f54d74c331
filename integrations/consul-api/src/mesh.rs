//! The instances that serve a service in a mesh, with the index and the keys of a blocking query.
//!
//! The result is watched under each name that was found and under the list of all services, because a new proxy
//! may have any name.

use catalog::{Offer, ServiceKey, ServiceMark, Watch};
use model::Index;
use rutter_http::problem::Stop;
use rutter_http::read::ReadInput;

pub use catalog::mesh::{CONNECT_PROXY, destination, is_native};

/// The kinds of gateways.
pub const GATEWAYS: [&str; 4] =
    ["mesh-gateway", "terminating-gateway", "ingress-gateway", "api-gateway"];

/// The instances that serve a service in a mesh.
pub struct ServiceInstances<'v> {
    /// The instances, sorted by node name and id in lower case.
    pub offers: Vec<Offer<'v>>,
    /// The keys whose changes affect the result.
    pub watches: Vec<Watch>,
    /// The index of the last change.
    pub index: Index,
}

/// Finds the instances. `mark` selects the index of a service that counts.
pub fn mesh_instances<'v>(
    input: &ReadInput<'v>,
    key: &ServiceKey,
    mark: fn(&ServiceMark) -> Index,
) -> Result<ServiceInstances<'v>, Stop> {
    let view = input.view;
    let tenant = input.tenant();
    let (offers, names) = view.mesh_service(key)?;
    let mut index = mark(&view.service_mark(key)?);
    let requested_index = input.call.query.given("index").and_then(|index| index.parse().ok());
    // If there are no instances, only the index of the service itself counts, as in Consul. But a client with
    // a higher index has seen instances before, and must not wait for an index that has decreased.
    if !names.is_empty()
        || requested_index.is_some_and(|requested_index: u64| requested_index > index.0)
    {
        index = index.max(view.tables().services);
    }
    let mut watches = vec![Watch::Service(key.clone()), Watch::Services(tenant)];
    for name in names {
        index = index.max(mark(&view.service_mark(&name)?));
        if name != *key {
            watches.push(Watch::Service(name));
        }
    }
    Ok(ServiceInstances { offers, watches, index })
}
