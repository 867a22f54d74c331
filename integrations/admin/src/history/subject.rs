//! Finds the rows that a request for history is about.

use super::fields::may_read;
use api::HistorySubject;
use catalog::timeline::Subject;
use catalog::{KvRowKey, NodeKey, ServiceKey};
use model::{Folded, Index, NodeName, ServiceName};
use rutter_http::blocked::{Data, reject_if};
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::ReadInput;

/// The subject in the parameters `service`, `node`, `key`, `prefix`, `route` or `sessions`, or else in the path; without
/// any it is everything.
pub fn of(input: &ReadInput) -> Result<Subject, Stop> {
    let query = &input.call.query;
    let tenant = input.tenant();
    let key = |key: &str| KvRowKey::new(tenant, key.as_bytes());
    let of_registry = match (query.given("service"), query.given("node")) {
        (Some(name), on) => Some(service(input, name, on)),
        (None, on) => on.map(|name| node(input, name)),
    };
    let route = query.given("route").map(crate::routes::parse).transpose()?;
    let name = input.call.name();
    let given = [
        of_registry,
        query.given("key").map(key).map(Subject::Key),
        query.first("prefix").map(key).map(Subject::Prefix),
        route.map(|name| Subject::Route(tenant, name)),
        query.has("sessions").then_some(Subject::Sessions(tenant)),
    ];
    let mut given = given.into_iter().flatten();
    let subject = match (given.next(), given.next()) {
        (None, _) if name.is_empty() => Subject::Everything(tenant),
        (None, _) => named(input, &name)?,
        (Some(subject), None) if name.is_empty() => subject,
        _ => {
            let text = "Conflicting parameters: give one of a name, service and node, key, prefix, route or sessions";
            return Err(Problem::bad(text).into());
        }
    };
    must_read(input, &subject)?;
    Ok(subject)
}

fn service(input: &ReadInput, name: &str, on: Option<&str>) -> Subject {
    Subject::Service(ServiceKey::new(input.tenant(), &ServiceName::new(name)), on.map(Folded::new))
}

fn node(input: &ReadInput, name: &str) -> Subject {
    Subject::Node(NodeKey::new(input.tenant(), &NodeName::new(name)))
}

/// The first meaning of a name that has rows or changes: a service, `SERVICE@NODE`, `@NODE`, a node, a key, a prefix or a route.
fn named(input: &ReadInput, name: &str) -> Result<Subject, Stop> {
    let key = |key: &str| KvRowKey::new(input.tenant(), key.as_bytes());
    let of_registry = match name.rsplit_once('@') {
        Some(("", on)) => node(input, on),
        Some((name, on)) => service(input, name, Some(on)),
        None => service(input, name, None),
    };
    let mut meanings = vec![of_registry.clone(), service(input, name, None), node(input, name)];
    for name in [Some(name), name.strip_prefix("kv/")].into_iter().flatten() {
        if !name.ends_with('/') {
            meanings.push(Subject::Key(key(name)));
        }
        meanings.push(Subject::Prefix(key(&format!("{}/", name.trim_end_matches('/')))));
    }
    meanings.extend(name.parse().map(|name| Subject::Route(input.tenant(), name)));
    meanings.dedup();
    for subject in meanings {
        if is_known(input, &subject)? {
            return Ok(subject);
        }
    }
    Ok(of_registry)
}

/// Whether a subject has changes or rows that the token may read.
pub fn is_known(input: &ReadInput, subject: &Subject) -> Result<bool, Stop> {
    let view = input.view;
    let is_readable = |version: &_| may_read(input, subject, version);
    Ok(view.changes_of(subject, Index(0))?.any(|change| is_readable(change.latest()))
        || view.rows_in(subject)?.iter().any(|(_, version)| is_readable(version)))
}

/// Rejects a request for a single name that the token may not read. Lists are filtered instead.
fn must_read(input: &ReadInput, subject: &Subject) -> Result<(), Problem> {
    let blocked = |data| input.call.context.settings.blocked(data);
    reject_if(match subject {
        Subject::Service(key, _) => blocked(Data::Services).has(key.service.as_str()),
        Subject::Node(key) => blocked(Data::Nodes).has(key.node.as_str()),
        Subject::Key(row) | Subject::Prefix(row) => blocked(Data::Keys).has(row.key.as_bytes()),
        Subject::Sessions(_) => blocked(Data::Sessions).has(""),
        Subject::Everything(_) | Subject::Registry(_) | Subject::Route(..) => false,
    })?;
    let auth = input.auth;
    match subject {
        Subject::Service(key, _) => {
            let name = key.service.as_str();
            Problem::unless(auth.service_read(name), "service:read", name)
        }
        Subject::Node(key) => {
            Problem::unless(auth.node_read(key.node.as_str()), "node:read", key.node.as_str())
        }
        Subject::Key(row) => {
            let key = row.key.to_string();
            Problem::unless(auth.key_read(&key), "key:read", &key)
        }
        Subject::Prefix(row) => {
            let prefix = row.key.to_string();
            Problem::unless(auth.key_list(&prefix), "key:list", &prefix)
        }
        Subject::Everything(_)
        | Subject::Registry(_)
        | Subject::Sessions(_)
        | Subject::Route(..) => Ok(()),
    }
}

/// The kind of a subject, for the response.
pub fn kind(subject: &Subject) -> HistorySubject {
    match subject {
        Subject::Everything(_) | Subject::Registry(_) => HistorySubject::Everything,
        Subject::Service(..) => HistorySubject::Service,
        Subject::Node(_) => HistorySubject::Node,
        Subject::Key(_) => HistorySubject::Key,
        Subject::Prefix(_) => HistorySubject::Prefix,
        Subject::Sessions(_) => HistorySubject::Sessions,
        Subject::Route(..) => HistorySubject::Route,
    }
}
