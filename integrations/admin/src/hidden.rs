//! The notice that a response may be incomplete, so that commands and the web UI do not show hidden rows as absent.
//!
//! The notice depends only on the request, the token's rules and the configuration, never on rows. So it reveals nothing
//! about them, and is the same on an agent that does not hold them. Only requests with the header pay for it.

use super::rows;
use catalog::Interest;
use catalog::acl::Resource::{Event, Intention, Key, Mesh, Node, Query, Service, Session};
use catalog::acl::{Access, Resource};
use http::{HeaderName, HeaderValue, Method};
use rutter_http::blocked::Data;
use rutter_http::call::Call;

/// A client requests the notice by this header, with any value, and receives it in the same.
const HEADER: HeaderName = HeaderName::from_static("x-rutter-hidden");

/// Names of which a response omits those that the token may not read.
enum Scope {
    One(Resource, String),
    Below(Resource, String),
}

/// Why the response to a request may be incomplete, if its client wants to know.
pub fn notice(call: &Call) -> Option<Box<(HeaderName, HeaderValue)>> {
    let head = &call.request.head;
    let is_guarded = call.caller.is_some() || !call.context.settings.block_endpoints.is_empty();
    if !is_guarded || !head.headers.contains_key(HEADER) || head.method != Method::GET {
        return None;
    }
    let path = call.endpoint.pattern.trim_start_matches("/v1/").trim_end_matches('/');
    let is_history = matches!(path, "rutter/history" | "rutter/diff" | "rutter/blame");
    let scopes = if is_history { of_history(call) } else { of_endpoint(call, path) };
    let permissions = call.authorizer();
    let lacking = scopes.iter().filter_map(|scope| {
        let (resource, is_shown) = match scope {
            Scope::One(resource, name) => {
                (resource, permissions.allows(*resource, name, Access::Read))
            }
            Scope::Below(Key, prefix) if !permissions.key_list(prefix) => {
                return Some("key:list".to_owned());
            }
            Scope::Below(resource, prefix) => {
                (resource, permissions.allows_all(*resource, prefix, Access::Read))
            }
        };
        (!is_shown).then(|| format!("{}:read", resource.as_str()))
    });
    let lacking = Vec::from_iter(lacking.collect::<std::collections::BTreeSet<_>>()).join(", ");
    let text = if !lacking.is_empty() {
        format!("ACLs may hide results: the token lacks {lacking} for some names")
    } else if (is_history || path == "kv") && scopes.iter().any(|it| is_blocked(call, it)) {
        "http_config.block_endpoints may hide results".to_owned()
    } else {
        return None;
    };
    HeaderValue::try_from(text).ok().map(|text| Box::new((HEADER, text)))
}

fn all(resources: &[Resource]) -> Vec<Scope> {
    resources.iter().map(|resource| Scope::Below(*resource, String::new())).collect()
}

fn of_service(name: &str) -> Vec<Scope> {
    vec![Scope::One(Service, name.to_owned()), Scope::Below(Node, String::new())]
}

fn of_node(name: &str) -> Vec<Scope> {
    vec![Scope::One(Node, name.to_owned()), Scope::Below(Service, String::new())]
}

fn of_endpoint(call: &Call, path: &str) -> Vec<Scope> {
    let name = call.name();
    match path {
        "kv" if call.hints.lists => vec![Scope::Below(Key, name)],
        "catalog/service" | "catalog/connect" => of_service(&name),
        "health/service" | "health/connect" | "health/checks" => of_service(&name),
        "catalog/node" | "catalog/node-services" | "health/node" => of_node(&name),
        "agent/services" | "agent/checks" => of_node(call.context.identity.node_name.as_str()),
        "agent/members" | "catalog/nodes" | "coordinate/nodes" => all(&[Node]),
        "catalog/services" | "health/state" => all(&[Service, Node]),
        "rutter/overview" | "rutter/why" => all(&[Service, Node]),
        "rutter/instances" | "rutter/labels" | "rutter/trend" => all(&[Service, Node]),
        _ if call.endpoint.shows == [Data::Services] => all(&[Service, Node]),
        "rutter/rows" => rows::requested(call).iter().flatten().flat_map(of_rows).collect(),
        "session/list" | "session/node" => all(&[Session]),
        "event/list" => match call.query.given("name") {
            Some(name) => vec![Scope::One(Event, name.to_owned())],
            None => all(&[Event]),
        },
        "query" if name.is_empty() => all(&[Query]),
        "connect/intentions" => all(&[Intention]),
        "config" if !name.contains('/') => match name.as_str() {
            "proxy-defaults" | "mesh" => Vec::new(),
            "service-intentions" => all(&[Intention]),
            kind if kind.starts_with("service-") || kind.ends_with("-gateway") => all(&[Service]),
            _ => all(&[Mesh]),
        },
        _ => Vec::new(),
    }
}

fn of_rows(interest: &Interest) -> Vec<Scope> {
    match interest {
        Interest::Key(_) => Vec::new(),
        Interest::Kv(row) => vec![Scope::Below(Key, row.key.to_string())],
        Interest::Service(key) => of_service(key.service.as_str()),
        Interest::ServiceNames(_) => all(&[Service]),
        Interest::Nodes(_) | Interest::Coordinates(_) => all(&[Node]),
        _ => all(&[Service, Node]),
    }
}

fn of_history(call: &Call) -> Vec<Scope> {
    let query = &call.query;
    let name = call.name();
    match (query.given("service"), query.given("node"), query.first("prefix")) {
        (Some(service), ..) => of_service(service),
        (_, Some(node), _) => of_node(node),
        (.., Some(prefix)) => vec![Scope::Below(Key, prefix.to_owned())],
        _ if query.given("key").is_some() => Vec::new(),
        _ if query.has("sessions") => all(&[Session]),
        _ if name.is_empty() => all(&[Service, Node, Key, Session, Query, Intention, Mesh]),
        // A name may mean a service, a node, a key or a prefix.
        _ => {
            let mut scopes = if name.contains('/') { Vec::new() } else { all(&[Service, Node]) };
            scopes.push(Scope::Below(Key, name.strip_prefix("kv/").unwrap_or(&name).to_owned()));
            scopes
        }
    }
}

fn is_blocked(call: &Call, scope: &Scope) -> bool {
    let Scope::Below(resource, prefix) = scope else { return false };
    let data = match resource {
        Key => Data::Keys,
        Service => Data::Services,
        Node => Data::Nodes,
        Session => Data::Sessions,
        Query => Data::Queries,
        _ => Data::ConfigEntries,
    };
    call.context.settings.blocked(data).has_below(prefix)
}
