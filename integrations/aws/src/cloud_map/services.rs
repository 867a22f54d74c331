//! The operations on services and on their attributes.

use super::error::Error;
use super::input::Input;
use super::paging::{Filter, Page};
use super::scope::{Response, Scope, Step, id_in, object, seconds, unless_empty};
use crate::Settings;
use crate::names::{PROTOCOLS, RECORD_TYPES, is_domain, name_of, named};
use catalog::cloud_map::{Change, distinct_name};
use model::cloud_map::{
    DnsConfig, HealthConfig, Namespace, NamespaceKind, Probe, ProbeProtocol, RecordType, Routing,
    Service,
};
use model::{ServiceName, Text, TextMap};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const ROUTINGS: [(&str, Routing); 2] =
    [("MULTIVALUE", Routing::Multivalue), ("WEIGHTED", Routing::Weighted)];

pub fn create(scope: &Scope<'_>) -> Result<Step, Error> {
    let input = scope.input;
    let dns = scope.input.part("DnsConfig");
    let namespace = match (input.optional("NamespaceId"), dns.optional("NamespaceId")) {
        (None, None) => return Err(Error::invalid("NamespaceId is required")),
        (Some(one), Some(other)) if id_in(one) != id_in(other) => {
            return Err(Error::invalid("NamespaceId and DnsConfig.NamespaceId are different"));
        }
        (Some(given), _) | (None, Some(given)) => scope.namespace(given)?,
    };
    Error::invalid_if(
        dns.is_present() && namespace.kind == NamespaceKind::Http,
        "When you create a service using a namespace that has a type of HTTP, you can't include a DnsConfig element.",
    )?;
    let is_api_only = input.optional("Type").is_some();
    Error::invalid_if(
        dns.is_present() && is_api_only,
        "A service of type HTTP can't have a DnsConfig element.",
    )?;
    let health = match (probe(input)?, input.part("HealthCheckCustomConfig").is_present()) {
        (Some(_), true) => return Err(Error::invalid(BOTH_CHECKS)),
        (Some(probe), false) => HealthConfig::Probed(probe),
        (None, true) => HealthConfig::Custom,
        (None, false) => HealthConfig::None,
    };
    let name = input.text("Name");
    let routing = named(&ROUTINGS, dns.text("RoutingPolicy")).unwrap_or_default();
    let service = Service {
        namespace: namespace.id.clone(),
        name: name.into(),
        consul_name: name_in_catalog(scope, &namespace, name),
        description: input.description(),
        dns: dns.is_present().then(|| DnsConfig { routing, records: records(dns) }),
        health,
        tags: input.tags(),
        ..Service::default()
    };
    check(&namespace, &service)?;
    scope.write(&namespace, name, Change::CreateService(Box::new(service)), Response::Service)
}

/// The name in Consul's API of a new service, which no service of another namespace has.
fn name_in_catalog(scope: &Scope<'_>, namespace: &Namespace, name: &str) -> ServiceName {
    let permissions = scope.permissions;
    let usual = permissions.name_in_catalog(namespace, &scope.settings.consul_name, name);

    let is_taken = |name: &ServiceName| {
        let mut others = scope.directory.services().filter(|it| it.namespace != namespace.id);
        others.any(|other| other.consul_name.as_str().eq_ignore_ascii_case(name.as_str()))
    };
    let distinct = distinct_name(namespace, &usual, is_taken);

    // An access key may use only the name with its namespace, which that namespace has in all regions.
    if distinct != usual && permissions.is_confined() {
        return permissions.name_in_catalog(namespace, distinct.as_str(), name);
    }
    distinct
}

/// The token under which a service is created whose `CreatorRequestId` has created another one.
///
/// `CreateService` has no error for that, and AWS's controller for App Mesh sends one id for all services. The catalog
/// rejects it, and must go on doing so for the entries that are in logs.
pub fn own_token(token: &str, name: &str) -> Text {
    format!("{token}\0{name}").into()
}

/// The `CreatorRequestId` in the token of a service.
pub fn given_token(token: &str) -> &str {
    token.rsplit_once('\0').map_or(token, |(given, _)| given)
}

const BOTH_CHECKS: &str =
    "You can specify either HealthCheckConfig or HealthCheckCustomConfig, but not both.";

fn records(dns: Input<'_>) -> Vec<(RecordType, u32)> {
    let record =
        |one: Input<'_>| Some((named(&RECORD_TYPES, one.text("Type"))?, one.number("TTL")?));
    dns.items("DnsRecords").filter_map(record).collect()
}

fn probe(service: Input<'_>) -> Result<Option<Probe>, Error> {
    let given = service.part("HealthCheckConfig");
    let Some(protocol) = named(&PROTOCOLS, given.text("Type")) else { return Ok(None) };
    let path = match (protocol, given.text("ResourcePath")) {
        (ProbeProtocol::Tcp, "") => "",
        (ProbeProtocol::Tcp, _) => {
            return Err(Error::invalid(
                "TCP health checks must not have a resource path specified.",
            ));
        }
        (_, "") => "/",
        (_, path) => path,
    };
    let failure_threshold = given.number("FailureThreshold").unwrap_or(1);
    Ok(Some(Probe { protocol, path: path.into(), failure_threshold }))
}

/// The rules for the records and the health check of a new or changed service.
fn check(namespace: &Namespace, service: &Service) -> Result<(), Error> {
    let is_probed = matches!(service.health, HealthConfig::Probed(_));
    Error::invalid_if(
        is_probed && namespace.kind == NamespaceKind::Private,
        "Health check config cannot be applied to a service with private namespace",
    )?;
    let Some(dns) = &service.dns else { return Ok(()) };
    let types = types(dns);
    if types.contains(&RecordType::Cname) {
        Error::invalid_if(
            types.len() > 1,
            "DnsRecord Type CNAME cannot be combined with other types",
        )?;
        let text =
            "Health check config must not be used. Health checks are not supported for CNAME";
        Error::invalid_if(is_probed, text)?;
        let text = "WEIGHTED routing policy must be used with DNS Record Type CNAME";
        Error::invalid_if(dns.routing != Routing::Weighted, text)?;
        Error::invalid_if(
            service.name == *".",
            "A CNAME record is not permitted at the apex of a zone",
        )?;
    }
    Error::invalid_if(types.is_empty(), "DnsRecords must have at least one record")?;
    Error::invalid_if(types.len() < dns.records.len(), "DnsRecords must not have a type twice")?;
    let domain = service.domain(namespace);
    Error::invalid_if(!is_domain(&domain), &format!("{domain} is too long for a DNS name"))
}

fn types(dns: &DnsConfig) -> BTreeSet<RecordType> {
    dns.records.iter().map(|(kind, _)| *kind).collect()
}

/// As on AWS, records and a `HealthCheckConfig` that the request does not have are removed.
pub fn update(scope: &Scope<'_>) -> Result<Step, Error> {
    let (namespace, old) = scope.service(scope.input.text("Id"))?;
    let text = "A service in a namespace that has a type of HTTP can't be updated.";
    Error::invalid_if(namespace.kind == NamespaceKind::Http, text)?;
    let given = scope.input.part("Service");
    let routing = old.dns.as_ref().map(|dns| dns.routing).unwrap_or_default();
    let dns = Some(given.part("DnsConfig")).filter(|dns| dns.is_present());
    let dns = dns.map(|dns| DnsConfig { routing, records: records(dns) });
    Error::invalid_if(
        dns.is_some() && dns.as_ref().map(types) != old.dns.as_ref().map(types),
        "The types of a service's DNS records can't be changed, only their TTLs.",
    )?;
    let health = match (&old.health, probe(given)?) {
        (HealthConfig::Custom, Some(_)) => return Err(Error::invalid(BOTH_CHECKS)),
        (HealthConfig::Custom, None) => HealthConfig::Custom,
        (HealthConfig::Probed(old), Some(new)) if old.protocol != new.protocol => {
            return Err(Error::invalid("The Type of a HealthCheckConfig can't be changed."));
        }
        (_, probe) => probe.map_or(HealthConfig::None, HealthConfig::Probed),
    };
    let new = Service { dns, health, ..old.claim.clone() };
    check(&namespace, &new)?;
    let Service { id, dns, health, .. } = new;
    let change = Change::UpdateService { id, description: given.description(), dns, health };
    scope.write(&namespace, &old.name, change, Response::Operation)
}

pub fn delete(scope: &Scope<'_>) -> Result<Step, Error> {
    let (namespace, service) = scope.service(scope.input.text("Id"))?;
    let change = Change::DeleteService(service.id.clone());
    scope.write(&namespace, &service.name, change, Response::Empty)
}

pub fn get(scope: &Scope<'_>) -> Result<Step, Error> {
    let (namespace, service) = scope.service(scope.input.text("Id"))?;
    let count = scope.revision(&service).instances;
    Ok(Step::Respond(json!({ "Service": describe(scope.settings, &namespace, &service, count) })))
}

pub fn list(scope: &Scope<'_>) -> Result<Step, Error> {
    let filters = Filter::all(scope.input, |_| &["EQ"])?;
    let passes = |namespace: &Namespace, filter: &Filter<'_>| match filter.name {
        "NAMESPACE_ID" => namespace.id == *id_in(filter.values[0]),
        _ => filter.accepts("SELF"),
    };
    let namespaces =
        scope.namespaces().filter(|row| filters.iter().all(|filter| passes(row, filter)));
    let all = namespaces.flat_map(|namespace| {
        scope.services_in(&namespace).into_iter().map(move |service| (namespace.clone(), service))
    });
    let (rows, next) = Page::of(scope.input)?.select(all, |(_, row)| (row.created, row.id.clone()));
    let summaries = rows.iter().map(|(namespace, service)| {
        let mut summary =
            describe(scope.settings, namespace, service, scope.revision(service).instances);
        for absent in ["/NamespaceId", "/CreatorRequestId", "/DnsConfig/NamespaceId"] {
            summary.pointer_mut(absent).map(Value::take);
        }
        summary
    });
    Ok(Step::Respond(json!({ "Services": summaries.collect::<Value>(), "NextToken": next })))
}

/// A service as the API shows it.
pub fn describe(
    settings: &Settings,
    namespace: &Namespace,
    service: &Service,
    instances: u64,
) -> Value {
    let dns = service.dns.as_ref().map(|dns| {
        let record = |(kind, ttl): &(RecordType, u32)| json!({ "Type": name_of(&RECORD_TYPES, *kind), "TTL": ttl });
        json!({
            "NamespaceId": namespace.id,
            "RoutingPolicy": name_of(&ROUTINGS, dns.routing),
            "DnsRecords": dns.records.iter().map(record).collect::<Value>(),
        })
    });
    let probe = match &service.health {
        HealthConfig::Probed(probe) => json!({
            "Type": name_of(&PROTOCOLS, probe.protocol),
            "ResourcePath": unless_empty(&probe.path),
            "FailureThreshold": probe.failure_threshold,
        }),
        _ => Value::Null,
    };
    json!({
        "Id": service.id,
        "Arn": settings.service_arn(namespace, &service.id),
        "ResourceOwner": settings.account,
        "Name": service.name,
        "NamespaceId": namespace.id,
        "Description": service.description,
        "InstanceCount": instances,
        "Type": if dns.is_some() { "DNS_HTTP" } else { "HTTP" },
        "DnsConfig": dns,
        "HealthCheckConfig": probe,
        "HealthCheckCustomConfig": (service.health == HealthConfig::Custom).then(|| json!({ "FailureThreshold": 1 })),
        "CreateDate": seconds(service.created),
        "CreatorRequestId": unless_empty(given_token(&service.request)),
        "CreatedByAccount": settings.account,
    })
}

pub fn get_attributes(scope: &Scope<'_>) -> Result<Step, Error> {
    let (namespace, service) = scope.service(scope.input.text("ServiceId"))?;
    Ok(Step::Respond(json!({ "ServiceAttributes": {
        "ServiceArn": scope.settings.service_arn(&namespace, &service.id),
        "ResourceOwner": scope.settings.account,
        "Attributes": object(&service.attributes),
    }})))
}

pub fn update_attributes(scope: &Scope<'_>) -> Result<Step, Error> {
    change_attributes(scope, scope.input.map("Attributes"), Vec::new())
}

pub fn delete_attributes(scope: &Scope<'_>) -> Result<Step, Error> {
    let remove = scope.input.texts("Attributes").map(Text::new).collect();
    change_attributes(scope, TextMap::new(), remove)
}

fn change_attributes(scope: &Scope<'_>, set: TextMap, remove: Vec<Text>) -> Result<Step, Error> {
    let (namespace, service) = scope.service(scope.input.text("ServiceId"))?;
    let change = Change::ChangeAttributes { id: service.id.clone(), set, remove };
    scope.write(&namespace, &service.name, change, Response::Empty)
}
