//! Services and checks that are defined in configuration files.
//!
//! A file has the keys of a request, in `snake_case` or in `CamelCase`, and a block may be repeated or be a list of
//! one. The file is converted to the body of a request, which is then parsed as such. So a file and a request with the
//! same contents register the same.
//!
//! Source: Consul, "Define services", "Define health checks".

mod convert;
mod keys;
mod scope;
#[cfg(test)]
mod tests;

use crate::values::{into_items, items};
use consul_api::definitions::{self, Service};
use convert::object;
use gocompat::json::Json;
use gocompat::settings::Diagnostic;
use gocompat::tree::{Place, Tree, Value};
use keys::{LONE_CHECK, SERVICE, Shape};
pub(super) use keys::{is_key_of_service, same};
use model::Check;
use model::acl::Secret;
use scope::Scope;

/// A service or check that a file defines.
#[derive(Debug)]
pub enum Defined {
    /// A service with its checks, and with its sidecar if it defines one.
    Service(Box<Service>),
    /// A check by itself.
    Check(Box<Check>),
}

/// A definition and its position in the file.
#[derive(Debug)]
pub struct Definition {
    /// The position of its block.
    pub place: Place,
    /// The service or check.
    pub defined: Defined,
    /// The positions of a service's checks, in the order in which they are registered.
    pub checks: Vec<Place>,
    /// The body of an equivalent request.
    pub request: Json,
}

impl Definition {
    /// The token that it names.
    pub fn token(&self) -> Option<Secret> {
        let Json::Object(members) = &self.request else { return None };
        match members.iter().rfind(|(key, _)| key == "token")? {
            (_, Json::String(secret)) if !secret.is_empty() => Some(Secret(secret.as_str().into())),
            _ => None,
        }
    }
}

/// Reads the definitions under `key`, which is `service`, `services`, `check` or `checks`.
pub fn read(key: &str, tree: Tree, diagnostics: &mut Vec<Diagnostic>) -> Vec<Definition> {
    let is_service = key.starts_with("service");
    let shape: &Shape = if is_service { &SERVICE } else { &LONE_CHECK };
    let mut read = Vec::new();
    for block in into_items(tree) {
        let place = block.place;
        let scope = Scope { path: key.to_owned(), ..Scope::default() }.of(&block);
        let checks = places_of_checks(&block);
        let keys = places(&block);
        let before = diagnostics.len();
        let request = object(&scope, block, shape, diagnostics);
        if diagnostics.len() > before {
            continue;
        }
        let defined = match is_service {
            true => definitions::service(&request).map(|is| Defined::Service(Box::new(is))),
            false => definitions::check(&request).map(|check| Defined::Check(Box::new(check))),
        };
        match defined {
            Ok(defined) => read.push(Definition { place, defined, checks, request }),
            Err(why) => {
                let about = why.key().and_then(|key| keys.iter().find(|(name, _)| same(key, name)));
                let place = about.map_or(place, |(_, place)| *place);
                diagnostics.push(Diagnostic { place, what: format!("{}{why}", scope.owners) });
            }
        }
    }
    read
}

/// The keys of an object with their positions.
fn places(block: &Tree) -> Vec<(String, Place)> {
    let Value::Object(members) = &block.value else { return Vec::new() };
    members.iter().map(|member| (member.key.clone(), member.place)).collect()
}

/// The positions of a service's checks, as in Consul those of `checks` before those of `check`. Empty blocks are
/// ignored.
fn places_of_checks(service: &Tree) -> Vec<Place> {
    let Value::Object(members) = &service.value else { return Vec::new() };
    let under = |key: &'static str| {
        let members = members.iter().filter(move |member| same(key, &member.key));
        members.flat_map(|member| items(&member.tree))
    };
    let has_keys = |check: &&Tree| !matches!(&check.value, Value::Object(keys) if keys.is_empty());
    under("checks").chain(under("check")).filter(has_keys).map(|check| check.place).collect()
}
