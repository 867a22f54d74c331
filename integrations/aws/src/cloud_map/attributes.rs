//! The rules for the attributes of an instance, which depend on the records and the health check of its service.
//!
//! Source: AWS Cloud Map API Reference, `RegisterInstance`.

use super::error::Error;
use super::namespaces::type_name;
use crate::Settings;
use crate::names::is_domain;
use model::TextMap;
use model::cloud_map::attribute::{ALIAS, CNAME, EC2_INSTANCE, INITIAL_HEALTH, IPV4, IPV6, PORT};
use model::cloud_map::{HealthConfig, Namespace, NamespaceKind, RecordType, Routing, Service};
use std::net::{Ipv4Addr, Ipv6Addr};

/// The maximum number of attributes without the prefix `AWS_`.
const CUSTOM_MAX: usize = 30;

/// The maximum length of all keys and values together.
const LENGTH_MAX: usize = 5_000;

/// The attributes to store, if they are valid for the service.
pub fn checked(
    settings: &Settings,
    namespace: &Namespace,
    service: &Service,
    mut attributes: TextMap,
) -> Result<TextMap, Error> {
    check_keys(&attributes)?;
    if let Some(id) = attributes.get(EC2_INSTANCE) {
        let address = ec2_address(settings, namespace, id, &attributes)?;
        attributes.insert(IPV4.into(), address.to_string().into());
    }
    check_values(&attributes)?;
    if attributes.get(ALIAS).is_some() {
        check_alias(service, &attributes)?;
        return Ok(attributes);
    }
    check_required(service, &attributes)?;
    if matches!(service.health, HealthConfig::Probed(_)) {
        check_target(settings, &attributes)?;
    }
    Ok(attributes)
}

fn check_keys(attributes: &TextMap) -> Result<(), Error> {
    let keys = attributes.iter().map(|(key, _)| key.as_str());
    let is_reserved =
        |key: &&str| key.get(..4).is_some_and(|begin| begin.eq_ignore_ascii_case("aws_"));
    let (reserved, custom): (Vec<&str>, Vec<&str>) = keys.partition(is_reserved);
    let known = [IPV4, IPV6, PORT, CNAME, ALIAS, EC2_INSTANCE, INITIAL_HEALTH];
    if let Some(key) = reserved.iter().find(|key| !known.contains(key)) {
        let text =
            format!("Invalid attribute: [{key}]. [aws_] prefix is reserved for AWS attributes.");
        return Err(Error::invalid(text));
    }
    if custom.len() > CUSTOM_MAX {
        let first = custom[..=CUSTOM_MAX].join(", ");
        let text =
            format!("Too many attributes provided: [{first}]. The current limit is {CUSTOM_MAX}");
        return Err(Error::invalid(text));
    }
    let length: usize = attributes.iter().map(|(key, value)| key.len() + value.len()).sum();
    let text =
        "Instance attributes too large. Maximum allowed size of all attributes is 5000 characters.";
    Error::invalid_if(length > LENGTH_MAX, text)
}

fn check_values(attributes: &TextMap) -> Result<(), Error> {
    let is_port = |text: &str| {
        text.bytes().all(|byte| byte.is_ascii_digit())
            && text.parse::<u16>().is_ok_and(|port| port > 0)
    };
    let is_name = |text: &str| is_domain(text) && !text.contains([' ', '\t']);
    for (key, value) in attributes {
        let must_be = match key.as_str() {
            PORT if !is_port(value) => {
                return Err(Error::invalid("A valid port number must be supplied."));
            }
            IPV4 if value.parse::<Ipv4Addr>().is_err() => "an IPv4 address",
            IPV6 if value.parse::<Ipv6Addr>().is_err() => "an IPv6 address",
            CNAME | ALIAS if !is_name(value) => "a domain name",
            INITIAL_HEALTH if !matches!(value.as_str(), "HEALTHY" | "UNHEALTHY") => {
                "HEALTHY or UNHEALTHY"
            }
            _ => continue,
        };
        return Err(Error::invalid(format!("{key} must be {must_be}, but is '{value}'.")));
    }
    Ok(())
}

fn ec2_address(
    settings: &Settings,
    namespace: &Namespace,
    id: &str,
    attributes: &TextMap,
) -> Result<Ipv4Addr, Error> {
    if namespace.kind != NamespaceKind::Http {
        let kind = type_name(namespace.kind);
        return Err(Error::invalid(format!(
            "{EC2_INSTANCE} provided in namespace type {kind}. It is only supported in HTTP namespace"
        )));
    }
    let keys = attributes.iter().map(|(key, _)| key.as_str());
    let others: Vec<&str> =
        keys.filter(|key| ![EC2_INSTANCE, INITIAL_HEALTH].contains(key)).collect();
    if !others.is_empty() {
        return Err(combination(EC2_INSTANCE, &others));
    }
    settings.ec2_instances.get(id).copied().ok_or_else(|| {
        Error::invalid(format!(
            "The address of EC2 instance {id} is not known; register with {IPV4}, or add it to \
             cloud_map.ec2_instances on the server"
        ))
    })
}

fn check_alias(service: &Service, attributes: &TextMap) -> Result<(), Error> {
    let others: Vec<&str> =
        [IPV4, IPV6, PORT, CNAME].into_iter().filter(|key| attributes.get(key).is_some()).collect();
    if !others.is_empty() {
        return Err(combination(ALIAS, &others));
    }
    Error::invalid_if(
        service.dns.as_ref().is_none_or(|dns| dns.routing != Routing::Weighted),
        "ALIAS instance can be registered only in services with WEIGHTED routing policy",
    )?;
    Error::invalid_if(
        service.has_record(RecordType::Srv) || service.has_record(RecordType::Cname),
        "ALIAS instance can be registered only in services with records of type A and AAAA",
    )
}

fn combination(key: &str, others: &[&str]) -> Error {
    let others = others.join(", ");
    Error::invalid(format!(
        "Invalid combination of attributes received. {key} is not supported with [{others}]."
    ))
}

/// Rejects attributes from which the records of the service cannot be made. With A and AAAA one address is enough.
fn check_required(service: &Service, attributes: &TextMap) -> Result<(), Error> {
    let has = |key| attributes.get(key).is_some();
    let is_dual = service.has_record(RecordType::A) && service.has_record(RecordType::Aaaa);
    let needs = [
        (RecordType::A, IPV4, !is_dual),
        (RecordType::Aaaa, IPV6, !is_dual),
        (RecordType::Srv, PORT, true),
        (RecordType::Cname, CNAME, true),
    ];
    let missing = needs
        .into_iter()
        .filter(|&(kind, key, is_needed)| is_needed && service.has_record(kind) && !has(key));
    let missing: Vec<&str> = missing.map(|(_, key, _)| key).collect();
    Error::invalid_if(
        !missing.is_empty(),
        &format!("Required attribute(s) {} are missing.", missing.join(" ")),
    )?;
    let needs_address = is_dual || service.has_record(RecordType::Srv);
    Error::invalid_if(needs_address && !has(IPV4) && !has(IPV6), NO_ADDRESS)
}

const NO_ADDRESS: &str = "At least one of AWS_INSTANCE_IPV4 AWS_INSTANCE_IPV6 is required.";

/// Rejects an instance that cannot be probed.
fn check_target(settings: &Settings, attributes: &TextMap) -> Result<(), Error> {
    Error::invalid_if(
        attributes.get(PORT).is_none(),
        "A port must be supplied in order to register this instance.",
    )?;
    let Some(address) = attributes.get(IPV4).and_then(|text| text.parse::<Ipv4Addr>().ok()) else {
        return Error::invalid_if(attributes.get(IPV6).is_none(), NO_ADDRESS);
    };
    let is_forbidden = !settings.allow_private_targets && !is_routable(address);
    Error::invalid_if(
        is_forbidden,
        &format!("IPv4 address {address} is forbidden for healthChecks"),
    )
}

/// Source: RFC 5735 and RFC 6598, to which Route 53 refers.
fn is_routable(address: Ipv4Addr) -> bool {
    let is_special = matches!(
        address.octets(),
        [0 | 224.., ..] | [100, 64..128, ..] | [192, 0, 0, _] | [198, 18 | 19, ..]
    );
    !(is_special
        || address.is_private()
        || address.is_loopback()
        || address.is_link_local()
        || address.is_documentation())
}
