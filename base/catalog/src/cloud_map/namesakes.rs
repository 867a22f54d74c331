//! Keeps services of one name in several namespaces apart in Consul's API, which has no namespaces.
//!
//! The name is chosen before a service is proposed, and stored with it. So it never depends on who reads it, or when.

use model::ServiceName;
use model::cloud_map::Namespace;

/// The name in Consul's API for a service of this namespace: `usual`, unless another namespace has taken it.
///
/// Two hyphens separate the parts, so that `web` in `api` does not join a service `web-api`.
pub fn distinct_name(
    namespace: &Namespace,
    usual: &ServiceName,
    is_taken: impl Fn(&ServiceName) -> bool,
) -> ServiceName {
    let with_namespace = namespace.consul_name("{service}--{namespace}", usual.as_str());

    // Namespaces of one name can exist in several regions, and even in several VPCs of one region.
    let with_region = ServiceName::new(format!("{with_namespace}--{}", namespace.region));
    let with_id = ServiceName::new(format!("{usual}--{}", namespace.id));

    [usual.clone(), with_namespace, with_region]
        .into_iter()
        .find(|name| !is_taken(name))
        .unwrap_or(with_id)
}
