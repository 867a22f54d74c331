//! The permissions whose lack withholds instances of a service: from the caller over HTTP, from everybody over DNS, and from
//! the clients of this agent's proxies.

use super::own;
use api::{Denied, DeniedToProxy, ProtocolName};
use catalog::acl::{Access, Resource};
use catalog::{Authorizer, IfCached, ServiceKey};
use rutter_core::Reader;
use rutter_http::read::ReadInput;
use std::collections::BTreeSet;

/// The most permissions that are listed for one token.
const MOST: usize = 10;

/// What the tokens between a service and its clients lack.
#[derive(Default)]
pub struct Denials {
    pub protocols: Vec<Denied>,
    pub proxies: Vec<DeniedToProxy>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct MissingPermission {
    /// `service:read` or `node:read`.
    right: String,
    /// The deciding rule; empty unless the caller may read ACLs.
    reason: String,
}

/// What a token must be able to read to see all instances of a service.
struct Needs<'a> {
    service: &'a str,
    nodes: BTreeSet<&'a str>,
    /// Whether the caller may learn which rule denies a permission.
    shows_rules: bool,
}

impl Needs<'_> {
    fn unmet_by(&self, permissions: &Authorizer) -> Vec<MissingPermission> {
        let nodes = self.nodes.iter().map(|node| (Resource::Node, *node));

        let mut missing = BTreeSet::new();
        for (resource, name) in nodes.chain([(Resource::Service, self.service)]) {
            if permissions.allows(resource, name, Access::Read) {
                continue;
            }

            let reason = if self.shows_rules {
                permissions.reason(resource, name, Access::Read)
            } else {
                String::new()
            };
            missing
                .insert(MissingPermission { right: format!("{}:read", resource.as_str()), reason });
        }

        missing.into_iter().take(MOST).collect()
    }
}

/// The permissions that are lacking for a service which the caller may read. Without the right to read ACLs, the caller does
/// not learn of nodes that are hidden from it.
pub fn of(input: &ReadInput, key: &ServiceKey) -> IfCached<Denials> {
    let mut denials = Denials::default();
    if !input.auth.is_enforced() {
        return Ok(denials);
    }
    let Some(caller) = input.call.caller.as_deref() else { return Ok(denials) };

    let may_inspect = caller.may_inspect(input.view);
    let offers = own::offers(input, key, None)?;
    let nodes = offers.iter().map(|offer| offer.node.name.as_str());
    let needs = Needs {
        service: key.service.as_str(),
        nodes: nodes.filter(|node| may_inspect || input.auth.node_read(node)).collect(),
        shows_rules: may_inspect,
    };

    let context = &input.call.context;
    let of_dns = input.view.authorizer(&context.settings.access.tokens.of_reader(Reader::Dns));
    for (protocol, permissions) in [(ProtocolName::Dns, &of_dns), (ProtocolName::Http, input.auth)]
    {
        for MissingPermission { right, reason } in needs.unmet_by(permissions) {
            denials.protocols.push(Denied { protocol: protocol.clone(), right, reason });
        }
    }

    // Nobody knows which proxies ran in the past, or with which tokens.
    if !input.view.is_past()
        && let Some(sinks) = own::sinks(input.call)
    {
        for proxy in sinks.proxy_tokens() {
            for MissingPermission { right, reason } in
                needs.unmet_by(&input.view.authorizer(&proxy.token))
            {
                denials.proxies.push(DeniedToProxy { sink: proxy.sink.clone(), right, reason });
            }
        }
    }

    Ok(denials)
}
