//! Which permissions hide nothing of a read. All tokens that have them share one cached response.
//!
//! Each function must imply every permission that its reads check. `tests/it/sharing.rs` compares them with the reads.

use catalog::Authorizer;
use catalog::acl::{Access, Resource};
use rutter_http::call::Call;

fn reads_all(auth: &Authorizer, resource: Resource) -> bool {
    auth.allows_all(resource, "", Access::Read)
}

/// For the list of nodes.
pub fn nodes(auth: &Authorizer, _: &Call) -> bool {
    reads_all(auth, Resource::Node)
}

/// For the list of services.
pub fn services(auth: &Authorizer, _: &Call) -> bool {
    reads_all(auth, Resource::Service)
}

/// For the instances of the service in the path, which may be on any node.
pub fn service(auth: &Authorizer, call: &Call) -> bool {
    let may_read_service = call.required_name("").is_ok_and(|name| auth.service_read(&name));
    may_read_service && reads_all(auth, Resource::Node)
}

/// For lists of checks. A check may name another service than that of its instance.
pub fn registry(auth: &Authorizer, _: &Call) -> bool {
    auth.reads_registry()
}

/// For the keys below the prefix in the path.
pub fn keys(auth: &Authorizer, call: &Call) -> bool {
    // Rules are about text, and a prefix that ends within a character has no text of its own.
    let Ok(prefix) = std::str::from_utf8(&call.rest) else { return false };
    auth.key_list(prefix)
        && auth.key_read(prefix)
        && auth.allows_all(Resource::Key, prefix, Access::Read)
}
