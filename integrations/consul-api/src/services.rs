//! Parses service definitions for the agent and for the catalog.

mod ports;
pub mod validation;

use super::checks::{DefinedIn, Definition};
use super::json::{FieldPath, each_member, members};
use super::proxy;
use crate::InputError;
use gocompat::json::Json;
use model::acl::Secret;
use model::{
    Check, Instance, InstanceId, Locality, Opaque, Registration, ServiceAddress, ServiceName, Text,
    Weights,
};
use rutter_http::problem::Problem;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use validation::{is_unspecified, validate, validate_weights, validation_error};

pub use validation::node_meta_error;

/// Parses a member that both endpoints accept. Returns whether the key is known.
fn member(
    instance: &mut Instance,
    key: &str,
    value: &Json,
    path: &FieldPath,
) -> Result<bool, Problem> {
    match key {
        "kind" => path.text("Kind", value, &mut instance.kind)?,
        "id" => instance.id = InstanceId::new(path.string("ID", value)?),
        // `null` leaves the value of an earlier member with this key.
        "tags" if *value == Json::Null => {}
        "tags" => {
            let mut tags = Vec::new();
            path.texts("Tags", value, &mut tags)?;
            instance.tags = Arc::from(tags);
        }
        "address" => path.text("Address", value, &mut instance.address)?,
        "taggedaddresses" => {
            instance.tagged_addresses = tagged_addresses(path, value)?;
        }
        "meta" => path.map("Meta", value, &mut instance.meta)?,
        "port" => path.number("Port", value, &mut instance.port)?,
        "ports" => instance.ports = ports::read(path, value)?,
        "socketpath" => path.text("SocketPath", value, &mut instance.socket_path)?,
        "enabletagoverride" => {
            path.boolean("EnableTagOverride", value, &mut instance.enable_tag_override)?;
        }
        "weights" => weights(path, value, &mut instance.weights)?,
        "locality" => instance.locality = locality(path, value)?,
        "proxy" => instance.proxy = proxy::read(path, value)?,
        "connect" => instance.connect = connect(path, value)?,
        _ => return Ok(false),
    }
    Ok(true)
}

/// The service of a catalog registration; `None` if it has neither a name nor an id.
pub fn catalog_service(path: &FieldPath, json: &Json) -> Result<Option<Instance>, Problem> {
    let Some(given) = path.object("Service", json, "structs.NodeService")? else {
        return Ok(None);
    };
    let (mut instance, _) = node_service(&path.inside("Service", "NodeService"), given, &[])?;
    if let Some(validation_error) = validation_error(&instance, None) {
        return Err(Problem::Invalid(validation_error));
    }
    if instance.service.is_empty() {
        return match instance.id.is_empty() {
            true => Ok(None),
            false => Err(Problem::invalid(
                "Must provide service name (Service.Service) when service ID is provided",
            )),
        };
    }
    if instance.id.is_empty() {
        instance.id = InstanceId::from(instance.service.as_str());
    }
    match is_unspecified(&instance.address) {
        true => Err(Problem::invalid("Invalid service address")),
        false => Ok(Some(instance)),
    }
}

/// The members of a service in the catalog, and its `ModifyIndex`. `ignored` are keys that have no meaning
/// here.
pub fn node_service(
    inside: &FieldPath,
    given: &[(String, Json)],
    ignored: &[&str],
) -> Result<(Instance, u64), Problem> {
    let mut instance = Instance::default();
    let mut modified = 0;
    each_member(given, true, &mut |key, value| {
        match key {
            "service" => instance.service = ServiceName::new(inside.string("Service", value)?),
            "modifyindex" => inside.unsigned("ModifyIndex", value, &mut modified)?,
            "peername" | "createindex" => {}
            key if ignored.contains(&key) => {}
            key => return member(&mut instance, key, value, inside),
        }
        Ok(true)
    })?;
    ports::set_default_port(&mut instance);
    // Consul's Go client sends weights of 0 if none were set. They are replaced, because DNS cannot represent
    // them.
    if validate_weights(instance.weights).is_err() {
        instance.weights = Weights::default();
    }
    Ok((instance, modified))
}

const AGENT_SERVICE: &str = concat!(
    "struct { EnableTagOverrideSnake bool \"json:\\\"enable_tag_override\\\"\"; ",
    "TaggedAddressesSnake map[string]structs.ServiceAddress \"json:\\\"tagged_addresses\\\"\"; ",
    "*structs.Alias }"
);

/// A service definition for the agent.
#[derive(Debug, Clone, Default)]
pub struct ServiceDefinition {
    /// The service; its id is empty if none was given.
    pub instance: Instance,
    /// Its checks, `Check` before `Checks`.
    pub checks: Vec<Definition>,
    /// The sidecar in `Connect.SidecarService`.
    pub sidecar: Option<Box<ServiceDefinition>>,
    has_weights: bool,
    /// It counts in files. A request has the token of its client, as in Consul.
    token: Secret,
}

impl ServiceDefinition {
    /// Parses a service and its sidecar.
    pub fn read(json: &Json) -> Result<ServiceDefinition, Problem> {
        let mut given = ServiceDefinition::default();
        let path = FieldPath::alias();

        // The key may be repeated, and inserting each of these checks at the front would take quadratic time.
        let mut single_checks = Vec::new();
        members(json, AGENT_SERVICE, true, &mut |key, value| {
            if key != "check" {
                return given.member(key, value, &path);
            }
            single_checks.push(embedded(value)?);
            Ok(true)
        })?;

        if !single_checks.is_empty() {
            single_checks.reverse();
            single_checks.append(&mut given.checks);
            given.checks = single_checks;
        }

        ports::set_default_port(&mut given.instance);
        Ok(given)
    }

    fn member(&mut self, key: &str, value: &Json, path: &FieldPath) -> Result<bool, Problem> {
        let instance = &mut self.instance;
        match key {
            "name" => instance.service = ServiceName::new(path.string("Name", value)?),
            "checks" => {
                let checks = path.items("Checks", value, "structs.CheckTypes")?;
                for check in checks.unwrap_or_default() {
                    self.checks.push(embedded(check)?);
                }
            }
            "token" => path.text("Token", value, &mut self.token.0)?,
            "enable_tag_override" => {
                path.boolean("EnableTagOverride", value, &mut instance.enable_tag_override)?;
            }
            "tagged_addresses" => instance.tagged_addresses = tagged_addresses(path, value)?,
            "socket_path" => path.text("SocketPath", value, &mut instance.socket_path)?,
            "connect" => {
                self.sidecar = sidecar_of(value)?.map(Box::new);
                return member(instance, key, value, path);
            }
            "proxy" => instance.proxy = proxy::read_of_agent(path, value)?,
            key => {
                self.has_weights |= key == "weights" && *value != Json::Null;
                return member(instance, key, value, path);
            }
        }
        Ok(true)
    }

    /// The registration that results from the definition, or why it is invalid.
    pub fn registration(self) -> Result<Registration, Problem> {
        let ServiceDefinition { mut instance, checks, token, .. } = self;
        fill_addresses(&mut instance);
        let checks = embedded_checks(&instance, checks)?;
        Ok(Registration { instance, checks, token: Some(token).filter(|it| !it.0.is_empty()) })
    }
}

/// Parses and validates the body of a registration at the agent, with the errors in Consul's order. The
/// sidecar is returned separately, because it is completed from its service later.
pub fn agent_service(
    json: &Json,
) -> Result<(Registration, Option<Box<ServiceDefinition>>), InputError> {
    let mut given = ServiceDefinition::read(json)?;
    validate(&given)?;
    if given.instance.id.is_empty() {
        given.instance.id = InstanceId::from(given.instance.service.as_str());
    }
    let sidecar = given.sidecar.take();
    Ok((given.registration()?, sidecar))
}

fn embedded(json: &Json) -> Result<Definition, Problem> {
    Definition::read(json, DefinedIn::Service, &FieldPath::alias())
}

fn names_sidecar(key: &str) -> bool {
    ["SidecarService", "sidecar_service"].iter().any(|name| name.eq_ignore_ascii_case(key))
}

/// The sidecar that a `Connect` block defines.
fn sidecar_of(connect: &Json) -> Result<Option<ServiceDefinition>, Problem> {
    let Json::Object(members) = connect else { return Ok(None) };
    match members.iter().rfind(|(key, _)| names_sidecar(key)) {
        Some((_, value)) if *value != Json::Null => ServiceDefinition::read(value).map(Some),
        _ => Ok(None),
    }
}

/// Adds the service's address under the tags by which clients select an address family, as Consul's agent
/// does.
fn fill_addresses(instance: &mut Instance) {
    let Ok(ip) = instance.address.parse::<IpAddr>() else { return };
    let tags = if ip.is_ipv4() { ["lan_ipv4", "wan_ipv4"] } else { ["lan_ipv6", "wan_ipv6"] };
    let own = ServiceAddress { address: instance.address.clone(), port: instance.port };
    let addresses = instance.tagged_addresses.get_or_insert_default();
    for tag in tags {
        addresses.entry(Text::new(tag)).or_insert_with(|| own.clone());
    }
}

fn embedded_checks(
    instance: &Instance,
    definitions: Vec<Definition>,
) -> Result<Vec<Check>, Problem> {
    let definitions: Vec<_> = definitions.into_iter().filter(|check| !check.is_empty()).collect();
    for check in &definitions {
        check.validate()?;
    }

    // This comes first, because the default id and name of each check contain those of the service.
    catalog::copies::admit_instance(instance, definitions.len())?;

    let are_several = definitions.len() > 1;
    let number = |(n, check): (usize, Definition)| {
        check.validate_status()?;
        let id = match (check.id.is_empty(), are_several) {
            (false, _) => check.id.clone(),
            (true, false) => Text::from(format!("service:{}", instance.id)),
            (true, true) => Text::from(format!("service:{}:{}", instance.id, n + 1)),
        };
        let name = match check.name.is_empty() {
            false => check.name.clone(),
            true => Text::from(format!("Service '{}' check", instance.service)),
        };
        let mut check = check.into_check(id, name, DefinedIn::Service);
        check.instance = instance.id.clone();
        check.service = instance.service.clone();
        check.service_tags = Arc::clone(&instance.tags);
        Ok(check)
    };
    definitions.into_iter().enumerate().map(number).collect()
}

fn tagged_addresses(
    path: &FieldPath,
    json: &Json,
) -> Result<Option<BTreeMap<Text, ServiceAddress>>, Problem> {
    let expected = "map[string]structs.ServiceAddress";
    let Some(tags) = path.object("TaggedAddresses", json, expected)? else { return Ok(None) };
    let inside = path.inside("TaggedAddresses", "ServiceAddress");
    let mut addresses = BTreeMap::new();
    for (tag, json) in tags {
        let mut at = ServiceAddress::default();
        members(json, "structs.ServiceAddress", true, &mut |key, value| {
            match key {
                "address" => inside.text("Address", value, &mut at.address)?,
                "port" => inside.number("Port", value, &mut at.port)?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        addresses.insert(Text::new(tag), at);
    }
    Ok(Some(addresses))
}

fn weights(path: &FieldPath, json: &Json, out: &mut Weights) -> Result<(), Problem> {
    let Some(given) = path.object("Weights", json, "structs.Weights")? else { return Ok(()) };
    let inside = path.inside("Weights", "Weights");
    *out = Weights { passing: 0, warning: 0 };
    each_member(given, true, &mut |key, value| {
        match key {
            "passing" => inside.number("Passing", value, &mut out.passing)?,
            "warning" => inside.number("Warning", value, &mut out.warning)?,
            _ => return Ok(false),
        }
        Ok(true)
    })
}

/// The region and availability zone.
pub fn locality(path: &FieldPath, json: &Json) -> Result<Option<Box<Locality>>, Problem> {
    let Some(given) = path.object("Locality", json, "structs.Locality")? else { return Ok(None) };
    let inside = path.inside("Locality", "Locality");
    let mut locality = Locality::default();
    each_member(given, true, &mut |key, value| {
        match key {
            "region" => inside.text("Region", value, &mut locality.region)?,
            "zone" => inside.text("Zone", value, &mut locality.availability_zone)?,
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    Ok(Some(Box::new(locality)))
}

/// The `Connect` block without the sidecar, which is registered as its own service.
fn connect(path: &FieldPath, json: &Json) -> Result<Option<Opaque>, Problem> {
    let Some(given) = path.object("Connect", json, "structs.ServiceConnect")? else {
        return Ok(None);
    };
    let shown: Vec<(String, Json)> = given
        .iter()
        .filter(|(key, value)| {
            !names_sidecar(key) && !matches!(value, Json::Bool(false) | Json::Null)
        })
        .map(|(key, value)| match key.eq_ignore_ascii_case("native") {
            true => ("Native".to_owned(), value.clone()),
            false => (key.clone(), value.clone()),
        })
        .collect();
    match shown.is_empty() {
        true => Ok(None),
        false => Ok(Some(Opaque(Arc::from(Json::Object(shown).canonical())))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(body: &str) -> Result<Registration, Problem> {
        let read =
            agent_service(&gocompat::json::parse(body.as_bytes()).unwrap()).map_err(Problem::from);
        read.map(|(registration, _)| registration)
    }

    #[test]
    fn checks_are_named_after_their_service() {
        let ids = |body: &str| {
            let registration = read(body).unwrap();
            let shown = |check: &Check| format!("{} {} {}", check.id, check.name, check.status);
            registration.checks.iter().map(shown).collect::<Vec<_>>()
        };
        assert_eq!(
            ids(r#"{"ID":"w1","Name":"w","check":{"ttl":"1s"}}"#),
            ["service:w1 Service 'w' check critical"]
        );
        assert_eq!(
            ids(
                r#"{"Name":"w","Checks":[{"TTL":"1s","Status":"passing"},{"CheckID":"own","Name":"n","TTL":"1s"},{"TTL":"2s"}]}"#
            ),
            [
                "service:w:1 Service 'w' check passing",
                "own n critical",
                "service:w:3 Service 'w' check critical"
            ]
        );
        assert!(ids(r#"{"Name":"w","Check":{}}"#).is_empty());
    }

    #[test]
    fn an_address_is_also_a_tagged_address_of_its_family() {
        let instance = read(r#"{"Name":"w","Address":"10.1.1.1","Port":81}"#).unwrap().instance;
        let tags = instance.tagged_addresses.clone().unwrap();
        assert_eq!(tags.keys().map(Text::as_str).collect::<Vec<_>>(), ["lan_ipv4", "wan_ipv4"]);
        assert_eq!(tags["wan_ipv4"], ServiceAddress { address: "10.1.1.1".into(), port: 81 });
        assert_eq!(read(r#"{"Name":"w","Address":"h"}"#).unwrap().instance.tagged_addresses, None);
    }
}
