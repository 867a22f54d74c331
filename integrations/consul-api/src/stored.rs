//! Accepts paths with unprintable characters if they name a stored object.
//!
//! Such paths are rejected by default, as in Consul. But objects with such names may exist, and it must be
//! possible to read and remove them.

use catalog::{KvRowKey, NodeKey, ServiceKey, Token};
use model::{CheckId, InstanceId, NodeName, ServiceName};
use rutter_http::context::Context;
use rutter_http::routes::{PathMatch, Routes};
use rutter_http::target::{decode, is_clean};

/// Whether the end of a path is the name of a key, a prefix of keys, a node, a service, or an instance or
/// check of this agent. The endpoint checks the caller's permissions.
pub fn names_stored_object(routes: &Routes, context: &Context, path: &str) -> bool {
    if !is_clean(path) {
        return false;
    }
    let PathMatch::Endpoint(_, rest) = routes.find(path) else { return false };
    let Some(name) = decode(rest, false).filter(|name| !name.is_empty()) else { return false };
    let view = context.datacenters.here().reader.view();
    let tenant = view.authorizer(&Token::default()).tenant();
    let text = String::from_utf8_lossy(&name);
    let node = NodeKey::new(tenant, &NodeName::from(&*text));
    let service = ServiceKey::new(tenant, &ServiceName::from(&*text));
    view.kv_list(&KvRowKey::new(tenant, &name)).is_ok_and(|list| !list.value.is_empty())
        || view.node(&node).is_ok_and(|node| node.value.is_some())
        || view.service_mark(&service).is_ok_and(|mark| mark.count > 0)
        || context.registrar.instance(&InstanceId::from(&*text)).is_some()
        || context.registrar.check(&CheckId::from(&*text)).is_some()
}
