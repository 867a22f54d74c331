//! The permissions whose lack withholds instances of a service: from the caller over HTTP, and from everybody over DNS.

use catalog::acl::{Access, Resource};
use catalog::{Authorizer, Held, ServiceKey};
use rutter_core::TokenUse;
use rutter_http::read::ReadInput;
use serde::Serialize;
use std::collections::BTreeSet;

/// The most permissions that are listed for one protocol.
const MOST: usize = 10;

/// A right that a token lacks.
#[derive(Serialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "PascalCase")]
pub struct DeniedShape {
    /// `dns` or `http`.
    protocol: &'static str,
    /// `service:read` or `node:read`.
    right: String,
    /// The deciding rule; empty unless the caller may read ACLs.
    reason: String,
}

/// The permissions that are lacking for a service which the caller may read. Without the right to read ACLs, it does not
/// learn of nodes that are hidden from it.
pub fn of(input: &ReadInput, key: &ServiceKey) -> Held<Vec<DeniedShape>> {
    if !input.auth.is_enforced() {
        return Ok(Vec::new());
    }
    let Some(caller) = input.call.caller.as_deref() else { return Ok(Vec::new()) };

    let may_inspect = caller.may_inspect(input.view);
    let offers = input.view.service(key)?;
    let nodes = offers.iter().map(|offer| offer.node.name.as_str());
    let nodes = nodes.filter(|node| may_inspect || input.auth.node_read(node));
    let needed: BTreeSet<_> = nodes
        .map(|node| (Resource::Node, node))
        .chain([(Resource::Service, key.service.as_str())])
        .collect();
    let lacking = |protocol, permissions: &Authorizer| {
        let denied = needed
            .iter()
            .filter(|(resource, name)| !permissions.allows(*resource, name, Access::Read));
        let shapes = denied.map(|(resource, name)| DeniedShape {
            protocol,
            right: format!("{}:read", resource.as_str()),
            reason: if may_inspect {
                permissions.reason(*resource, name, Access::Read)
            } else {
                String::new()
            },
        });
        shapes.collect::<BTreeSet<_>>().into_iter().take(MOST)
    };
    let of_dns =
        input.view.authorizer(&input.call.context.settings.access.tokens.get(TokenUse::Dns));
    Ok(lacking("dns", &of_dns).chain(lacking("http", input.auth)).collect())
}
