//! The permissions that config entries need.
//!
//! Source: Consul, "Config HTTP API", and `canWriteDiscoveryChain`.

use super::{Access, Authorizer, Lack, Resource};
use crate::tables::shown_as_entries::SILENCE;
use gocompat::json::{Json, parse};
use model::ConfigEntry;

/// The kind of the entries that have intentions.
pub(crate) const INTENTIONS: &str = "service-intentions";

/// Where the entries that direct traffic name other services; `*` stands for all items of a list or an object.
const TARGETS: [(&str, &[&str]); 5] = [
    ("service-resolver", &["Redirect", "Service"]),
    ("service-resolver", &["Failover", "*", "Service"]),
    ("service-resolver", &["Failover", "*", "Targets", "*", "Service"]),
    ("service-router", &["Routes", "*", "Destination", "Service"]),
    ("service-splitter", &["Splits", "*", "Service"]),
];

/// Checks that a token may read an entry.
pub fn read(permissions: &Authorizer, kind: &str, name: &str) -> Result<(), Lack> {
    match kind {
        // Every proxy reads them.
        "proxy-defaults" | "mesh" => Ok(()),
        ConfigEntry::IMPORT => permissions.require(Resource::Acl, "", Access::Write),
        // The history shows a silence as a config entry.
        SILENCE => permissions.require(Resource::Operator, "", Access::Read),
        // The intentions of `*` concern every service.
        INTENTIONS if name == "*" && permissions.allows_any(Resource::Intention, Access::Read) => {
            Ok(())
        }
        INTENTIONS => permissions.require(Resource::Intention, name, Access::Read),
        _ if kind.starts_with("service-") || kind.ends_with("-gateway") => {
            permissions.require(Resource::Service, name, Access::Read)
        }
        _ => permissions.require(Resource::Mesh, name, Access::Read),
    }
}

/// Checks that a token may replace or remove an entry.
pub fn write(permissions: &Authorizer, kind: &str, name: &str) -> Result<(), Lack> {
    match kind {
        ConfigEntry::IMPORT => permissions.require(Resource::Acl, "", Access::Write),
        INTENTIONS if name == "*" => permissions
            .require_all(Resource::Intention, "", Access::Write)
            .map_err(|lack| Lack { name: name.to_owned(), ..lack }),
        INTENTIONS => permissions.require(Resource::Intention, name, Access::Write),
        _ if kind.starts_with("service-") => {
            permissions.require(Resource::Service, name, Access::Write)
        }
        _ => permissions.require(Resource::Mesh, name, Access::Write),
    }
}

/// Checks that a token may write this entry, and read the services to which it directs traffic.
pub(super) fn put(permissions: &Authorizer, entry: &ConfigEntry) -> Result<(), Lack> {
    write(permissions, &entry.kind, &entry.name)?;
    let body = parse(entry.body.as_bytes()).unwrap_or(Json::Null);
    let paths = TARGETS.iter().filter(|(kind, _)| entry.kind == **kind);
    let mut targets = paths.flat_map(|(_, path)| names_at(&body, path));
    targets.try_for_each(|name| permissions.require(Resource::Service, name, Access::Read))
}

fn names_at<'j>(json: &'j Json, path: &[&str]) -> Vec<&'j str> {
    match (json, path) {
        (Json::String(name), []) if !name.is_empty() => vec![name],
        (Json::Array(items), ["*", rest @ ..]) => {
            items.iter().flat_map(|it| names_at(it, rest)).collect()
        }
        (Json::Object(members), [step, rest @ ..]) => {
            let members =
                members.iter().filter(|(key, _)| *step == "*" || key.eq_ignore_ascii_case(step));
            members.flat_map(|(_, it)| names_at(it, rest)).collect()
        }
        _ => Vec::new(),
    }
}
