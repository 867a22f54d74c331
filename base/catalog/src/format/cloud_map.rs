//! Converts Cloud Map's resources to and from their messages. `request` does so for changes and rejections.

mod request;

use super::error::Fault;
use super::wire::{cloud_map as wire, text_map, texts};
use crate::cloud_map::{Quota, Revision, Tagged};
use model::cloud_map::{
    Conflict, DnsConfig, HealthConfig, HostedZone, Namespace, NamespaceKind, Operation,
    OperationKind, Probe, ProbeProtocol, RecordType, Routing, Service, Tags, Vpc,
};
use model::{ServiceName, Text, Timestamp};

/// An enum without fields, whose variants have numbers that never change.
trait Numbered: Sized {
    fn number(self) -> u32;
    fn of(number: u32) -> Result<Self, Fault>;
}

macro_rules! numbered {
    ($($type:ident $what:literal { $($number:literal $variant:ident),* })*) => {$(
        impl Numbered for $type {
            fn number(self) -> u32 {
                match self {
                    $($type::$variant => $number,)*
                }
            }

            fn of(number: u32) -> Result<Self, Fault> {
                match number {
                    $($number => Ok($type::$variant),)*
                    _ => Err(Fault::Unknown($what)),
                }
            }
        }
    )*};
}

numbered! {
    NamespaceKind "type of namespace" { 0 Http, 1 Private, 2 Public }
    Routing "routing policy" { 0 Multivalue, 1 Weighted }
    RecordType "type of record" { 0 A, 1 Aaaa, 2 Srv, 3 Cname }
    ProbeProtocol "protocol of a probe" { 0 Http, 1 Https, 2 Tcp }
    OperationKind "type of operation" {
        0 CreateNamespace, 1 UpdateNamespace, 2 DeleteNamespace, 3 UpdateService,
        4 RegisterInstance, 5 DeregisterInstance, 6 ChangeVpcs
    }
    Tagged "resource with tags" { 0 Namespace, 1 Zone, 2 Service }
    Quota "quota" { 0 Namespaces, 1 Services, 2 ServiceInstances, 3 NamespaceInstances }
}

fn pair(first: &Text, second: &Text) -> wire::Pair {
    wire::Pair { first: first.to_string(), second: second.to_string() }
}

fn pairs(tags: &[(Text, Text)]) -> Vec<wire::Pair> {
    tags.iter().map(|(key, value)| pair(key, value)).collect()
}

fn tags(pairs: Vec<wire::Pair>) -> Tags {
    pairs.into_iter().map(|pair| (pair.first.into(), pair.second.into())).collect()
}

fn vpc(pair: wire::Pair) -> Vpc {
    Vpc { id: pair.first.into(), region: pair.second.into() }
}

fn optional(text: &Option<Text>) -> Option<String> {
    text.as_ref().map(Text::to_string)
}

impl From<&Namespace> for wire::Namespace {
    fn from(namespace: &Namespace) -> Self {
        wire::Namespace {
            id: namespace.id.to_string(),
            name: namespace.name.to_string(),
            http_name: namespace.http_name.to_string(),
            region: namespace.region.to_string(),
            kind: namespace.kind.number(),
            description: optional(&namespace.description),
            created: namespace.created.0,
            request: namespace.request.to_string(),
            tags: pairs(&namespace.tags),
            zone: namespace.zone.as_ref().map(|zone| wire::HostedZone {
                id: zone.id.to_string(),
                caller_reference: zone.caller_reference.to_string(),
                soa_ttl: zone.soa_ttl,
                vpcs: zone.vpcs.iter().map(|vpc| pair(&vpc.id, &vpc.region)).collect(),
                tags: pairs(&zone.tags),
            }),
        }
    }
}

impl TryFrom<wire::Namespace> for Namespace {
    type Error = Fault;

    fn try_from(namespace: wire::Namespace) -> Result<Self, Fault> {
        Ok(Namespace {
            id: namespace.id.into(),
            name: namespace.name.into(),
            http_name: namespace.http_name.into(),
            region: namespace.region.into(),
            kind: Numbered::of(namespace.kind)?,
            description: namespace.description.map(Into::into),
            created: Timestamp(namespace.created),
            request: namespace.request.into(),
            tags: tags(namespace.tags),
            zone: namespace.zone.map(|zone| HostedZone {
                id: zone.id.into(),
                caller_reference: zone.caller_reference.into(),
                soa_ttl: zone.soa_ttl,
                vpcs: zone.vpcs.into_iter().map(vpc).collect(),
                tags: tags(zone.tags),
            }),
        })
    }
}

impl From<&Service> for wire::Service {
    fn from(service: &Service) -> Self {
        wire::Service {
            id: service.id.to_string(),
            namespace: service.namespace.to_string(),
            name: service.name.to_string(),
            consul_name: service.consul_name.to_string(),
            description: optional(&service.description),
            created: service.created.0,
            request: service.request.to_string(),
            digest: service.digest,
            dns: service.dns.as_ref().map(Into::into),
            health: write_health(&service.health),
            attributes: Some(texts(&service.attributes)),
            tags: pairs(&service.tags),
        }
    }
}

impl TryFrom<wire::Service> for Service {
    type Error = Fault;

    fn try_from(service: wire::Service) -> Result<Self, Fault> {
        Ok(Service {
            id: service.id.into(),
            namespace: service.namespace.into(),
            name: service.name.into(),
            consul_name: ServiceName::new(service.consul_name),
            description: service.description.map(Into::into),
            created: Timestamp(service.created),
            request: service.request.into(),
            digest: service.digest,
            dns: service.dns.map(TryInto::try_into).transpose()?,
            health: read_health(service.health)?,
            attributes: text_map(service.attributes.unwrap_or_default()),
            tags: tags(service.tags),
        })
    }
}

impl From<&DnsConfig> for wire::DnsConfig {
    fn from(dns: &DnsConfig) -> Self {
        let record =
            |&(kind, ttl): &(RecordType, u32)| wire::DnsRecord { kind: kind.number(), ttl };
        let records = dns.records.iter().map(record).collect();
        wire::DnsConfig { routing: dns.routing.number(), records }
    }
}

impl TryFrom<wire::DnsConfig> for DnsConfig {
    type Error = Fault;

    fn try_from(dns: wire::DnsConfig) -> Result<Self, Fault> {
        let record = |record: wire::DnsRecord| Ok((Numbered::of(record.kind)?, record.ttl));
        let records = dns.records.into_iter().map(record).collect::<Result<_, Fault>>()?;
        Ok(DnsConfig { routing: Numbered::of(dns.routing)?, records })
    }
}

fn write_health(health: &HealthConfig) -> Option<wire::HealthConfig> {
    match health {
        HealthConfig::None => None,
        HealthConfig::Custom => Some(wire::HealthConfig::default()),
        HealthConfig::Probed(probe) => Some(wire::HealthConfig {
            protocol: Some(probe.protocol.number()),
            path: probe.path.to_string(),
            failure_threshold: probe.failure_threshold,
        }),
    }
}

fn read_health(health: Option<wire::HealthConfig>) -> Result<HealthConfig, Fault> {
    let Some(health) = health else { return Ok(HealthConfig::None) };
    let Some(protocol) = health.protocol else { return Ok(HealthConfig::Custom) };
    Ok(HealthConfig::Probed(Probe {
        protocol: Numbered::of(protocol)?,
        path: health.path.into(),
        failure_threshold: health.failure_threshold,
    }))
}

impl From<&Revision> for wire::Revision {
    fn from(revision: &Revision) -> Self {
        wire::Revision { number: revision.number, instances: revision.instances }
    }
}

impl From<wire::Revision> for Revision {
    fn from(revision: wire::Revision) -> Self {
        Revision { number: revision.number, instances: revision.instances }
    }
}

impl From<&Operation> for wire::Operation {
    fn from(operation: &Operation) -> Self {
        wire::Operation {
            id: operation.id.to_string(),
            kind: operation.kind.number(),
            region: operation.region.to_string(),
            namespace: operation.namespace.to_string(),
            service: operation.service.to_string(),
            instance: operation.instance.to_string(),
            created: operation.created.0,
            delay_ms: operation.delay_ms,
            conflict: operation.conflict.as_ref().map(|with| pair(&with.vpc, &with.domain)),
            change: optional(&operation.change),
            token: operation.token.to_string(),
            digest: operation.digest,
        }
    }
}

impl TryFrom<wire::Operation> for Operation {
    type Error = Fault;

    fn try_from(operation: wire::Operation) -> Result<Self, Fault> {
        let conflict =
            |with: wire::Pair| Conflict { vpc: with.first.into(), domain: with.second.into() };
        Ok(Operation {
            id: operation.id.into(),
            kind: Numbered::of(operation.kind)?,
            region: operation.region.into(),
            namespace: operation.namespace.into(),
            service: operation.service.into(),
            instance: operation.instance.into(),
            created: Timestamp(operation.created),
            delay_ms: operation.delay_ms,
            conflict: operation.conflict.map(conflict),
            change: operation.change.map(Into::into),
            token: operation.token.into(),
            digest: operation.digest,
        })
    }
}
