//! The operations on namespaces.

use super::error::Error;
use super::input::Input;
use super::paging::{Filter, Page};
use super::scope::{Response, Scope, Step, seconds, unless_empty};
use crate::names::is_domain;
use catalog::cloud_map::Change;
use model::cloud_map::{Namespace, NamespaceKind, Vpc};
use serde_json::{Value, json};
use uuid::Uuid;

/// The longest domain that leaves room for the names of its SOA record.
const DOMAIN_MAX: usize = 242;

pub fn create(scope: &Scope<'_>, kind: NamespaceKind) -> Result<Step, Error> {
    let input = scope.input;
    let region = scope.own_region();
    let name = input.text("Name");
    let mut namespace = Namespace::new(kind, name, region, random());
    namespace.description = input.description();
    namespace.tags = input.tags();
    let is_of_consul = name.eq_ignore_ascii_case(&scope.settings.consul_namespace);
    Error::invalid_if(
        is_of_consul,
        "This name is that of cloud_map.consul_namespace on the server",
    )?;
    if kind != NamespaceKind::Http {
        check_domain(scope, &namespace.domain())?;
    }
    if let Some(zone) = &mut namespace.zone {
        zone.soa_ttl = soa_ttl(input);
        if kind == NamespaceKind::Private {
            Error::invalid_if(input.text("Vpc").is_empty(), "Vpc must not be empty")?;
            zone.vpcs.push(Vpc { id: input.text("Vpc").into(), region: region.into() });
        }
    }
    let change = Change::CreateNamespace(Box::new(namespace.clone()));
    scope.write(&namespace, name, change, Response::Operation)
}

/// Random bytes. Those of a UUID are not all random, so they are hashed.
fn random() -> [u8; 32] {
    <sha2::Sha256 as sha2::Digest>::digest(Uuid::new_v4().as_bytes()).into()
}

/// Rejects a zone that DNS could not serve.
fn check_domain(scope: &Scope<'_>, domain: &str) -> Result<(), Error> {
    if !is_domain(domain) || domain.len() > DOMAIN_MAX {
        return Err(Error::invalid(format!(
            "{domain} is no valid domain name: it may have {DOMAIN_MAX} characters, in labels of 1 to 63"
        )));
    }
    let is_inside = |zone: &&String| format!(".{domain}").ends_with(&format!(".{zone}"));
    match scope.settings.reserved_domains.iter().find(is_inside) {
        Some(zone) => Err(Error::invalid(format!(
            "The server has other names in the zone {zone}; choose another name"
        ))),
        None => Ok(()),
    }
}

fn soa_ttl(input: Input<'_>) -> Option<u32> {
    input.part("Properties").part("DnsProperties").part("SOA").number("TTL")
}

pub fn update(scope: &Scope<'_>, kind: NamespaceKind) -> Result<Step, Error> {
    let namespace = scope.namespace(scope.input.text("Id"))?;
    let id = namespace.id.clone();
    let new = scope.input.part("Namespace");
    if namespace.kind != kind {
        let is = type_name(namespace.kind);
        let expected = type_name(kind);
        return Err(Error::invalid(format!("Namespace {id} has the type {is}, not {expected}")));
    }
    let soa_ttl = if kind == NamespaceKind::Http { None } else { soa_ttl(new) };
    let change = Change::UpdateNamespace { id, description: new.description(), soa_ttl };
    scope.write(&namespace, &namespace.name, change, Response::Operation)
}

pub fn delete(scope: &Scope<'_>) -> Result<Step, Error> {
    let given = scope.input.text("Id");
    let namespace = scope
        .namespace(given)
        .map_err(|absent| super::operations::running_deletion(scope, given).unwrap_or(absent))?;
    let change = Change::DeleteNamespace(namespace.id.clone());
    scope.write(&namespace, &namespace.name, change, Response::Operation)
}

pub fn get(scope: &Scope<'_>) -> Result<Step, Error> {
    let namespace = scope.namespace(scope.input.text("Id"))?;
    let mut described = summary(scope, &namespace);
    described["CreatorRequestId"] = unless_empty(&namespace.request).into();
    Ok(Step::Respond(json!({ "Namespace": described })))
}

pub fn list(scope: &Scope<'_>) -> Result<Step, Error> {
    let filters = Filter::all(scope.input, |name| match name {
        "RESOURCE_OWNER" => &["EQ"],
        _ => &["EQ", "BEGINS_WITH"],
    })?;
    let passes = |namespace: &Namespace, filter: &Filter<'_>| {
        filter.accepts(match filter.name {
            "TYPE" => type_name(namespace.kind),
            "NAME" => &namespace.name,
            "HTTP_NAME" => &namespace.http_name,
            _ => "SELF",
        })
    };
    let all = scope.namespaces().filter(|row| filters.iter().all(|filter| passes(row, filter)));
    let (rows, next) = Page::of(scope.input)?.select(all, |row| (row.created, row.id.clone()));
    let namespaces: Vec<Value> = rows.iter().map(|row| summary(scope, row)).collect();
    Ok(Step::Respond(json!({ "Namespaces": namespaces, "NextToken": next })))
}

fn summary(scope: &Scope<'_>, namespace: &Namespace) -> Value {
    let dns = match &namespace.zone {
        Some(zone) => {
            json!({ "HostedZoneId": zone.id, "SOA": zone.soa_ttl.map(|ttl| json!({ "TTL": ttl })) })
        }
        None => json!({ "SOA": {} }),
    };
    json!({
        "Id": namespace.id,
        "Arn": scope.settings.namespace_arn(namespace),
        "ResourceOwner": scope.settings.account,
        "Name": namespace.name,
        "Type": type_name(namespace.kind),
        "Description": namespace.description,
        "ServiceCount": scope.service_count(namespace),
        "Properties": { "DnsProperties": dns, "HttpProperties": { "HttpName": namespace.http_name } },
        "CreateDate": seconds(namespace.created),
    })
}

pub fn type_name(kind: NamespaceKind) -> &'static str {
    match kind {
        NamespaceKind::Http => "HTTP",
        NamespaceKind::Private => "DNS_PRIVATE",
        NamespaceKind::Public => "DNS_PUBLIC",
    }
}
