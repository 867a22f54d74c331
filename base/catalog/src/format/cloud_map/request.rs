//! Converts Cloud Map's changes and rejections to and from their messages. The numbers of kinds never change.

use super::{Numbered, optional, pair, pairs, read_health, tags, vpc, write_health};
use crate::cloud_map::{Change, CloudMapError, Quotas, Request};
use crate::format::error::Fault;
use crate::format::wire::{cloud_map as wire, strings, text_list};
use model::Text;

impl From<&Request> for wire::Request {
    fn from(request: &Request) -> Self {
        let Quotas { namespaces, services, service_instances, namespace_instances } =
            request.quotas;
        wire::Request {
            token: request.token.to_string(),
            digest: request.digest,
            delay_ms: request.delay_ms,
            quotas: Some(wire::Quotas {
                namespaces,
                services,
                service_instances,
                namespace_instances,
            }),
            ..write_change(&request.change)
        }
    }
}

fn write_change(change: &Change) -> wire::Request {
    use wire::Request as Message;
    let of = |kind, id: &str| Message { kind, id: id.to_owned(), ..Message::default() };
    match change {
        Change::CreateNamespace(new) => Message { namespace: Some((&**new).into()), ..of(1, "") },
        Change::UpdateNamespace { id, description, soa_ttl } => {
            Message { description: optional(description), soa_ttl: *soa_ttl, ..of(2, id) }
        }
        Change::DeleteNamespace(id) => of(3, id),
        Change::AssociateVpc(id, vpc) => {
            Message { vpc: Some(pair(&vpc.id, &vpc.region)), ..of(4, id) }
        }
        Change::DisassociateVpc(id, vpc) => {
            Message { vpc: Some(pair(&vpc.id, &vpc.region)), ..of(5, id) }
        }
        Change::CreateService(new) => Message { service: Some((&**new).into()), ..of(6, "") },
        Change::UpdateService { id, description, dns, health } => Message {
            description: optional(description),
            dns: dns.as_ref().map(Into::into),
            health: write_health(health),
            ..of(7, id)
        },
        Change::DeleteService(id) => of(8, id),
        Change::ChangeAttributes { id, set, remove } => {
            Message { set: pairs(set.pairs()), remove: strings(remove), ..of(9, id) }
        }
        Change::Register(new) => Message { instance: Some((&**new).into()), ..of(10, "") },
        Change::Deregister(id, instance) => {
            Message { instance_id: instance.to_string(), ..of(11, id) }
        }
        Change::SetHealth { service, instance, is_healthy } => Message {
            instance_id: instance.to_string(),
            is_healthy: *is_healthy,
            ..of(12, service)
        },
        Change::Probed { service, instance, is_healthy, output } => Message {
            instance_id: instance.to_string(),
            is_healthy: *is_healthy,
            description: Some(output.to_string()),
            ..of(15, service)
        },
        Change::SettleHealth => of(13, ""),
        Change::ChangeTags { of: tagged, id, set, remove } => Message {
            tagged: tagged.number(),
            set: pairs(set),
            remove: strings(remove),
            ..of(14, id)
        },
    }
}

impl TryFrom<wire::Request> for Request {
    type Error = Fault;

    fn try_from(mut request: wire::Request) -> Result<Self, Fault> {
        let wire::Quotas { namespaces, services, service_instances, namespace_instances } =
            request.quotas.unwrap_or_default();
        Ok(Request {
            token: std::mem::take(&mut request.token).into(),
            digest: request.digest,
            delay_ms: request.delay_ms,
            quotas: Quotas { namespaces, services, service_instances, namespace_instances },
            change: read_change(request)?,
        })
    }
}

fn read_change(from: wire::Request) -> Result<Change, Fault> {
    let id = Text::from(from.id);
    let instance = Text::from(from.instance_id);
    let description = from.description.map(Text::from);
    let set = tags(from.set);
    let remove = text_list(from.remove);
    Ok(match from.kind {
        1 => Change::CreateNamespace(Box::new(from.namespace.unwrap_or_default().try_into()?)),
        2 => Change::UpdateNamespace { id, description, soa_ttl: from.soa_ttl },
        3 => Change::DeleteNamespace(id),
        4 => Change::AssociateVpc(id, vpc(from.vpc.unwrap_or_default())),
        5 => Change::DisassociateVpc(id, vpc(from.vpc.unwrap_or_default())),
        6 => Change::CreateService(Box::new(from.service.unwrap_or_default().try_into()?)),
        7 => {
            let dns = from.dns.map(TryInto::try_into).transpose()?;
            Change::UpdateService { id, description, dns, health: read_health(from.health)? }
        }
        8 => Change::DeleteService(id),
        9 => Change::ChangeAttributes { id, set: set.into_iter().collect(), remove },
        10 => Change::Register(Box::new(from.instance.unwrap_or_default().try_into()?)),
        11 => Change::Deregister(id, instance),
        12 => Change::SetHealth { service: id, instance, is_healthy: from.is_healthy },
        13 => Change::SettleHealth,
        14 => Change::ChangeTags { of: Numbered::of(from.tagged)?, id, set, remove },
        15 => {
            let is_healthy = from.is_healthy;
            let output = description.unwrap_or_default();
            Change::Probed { service: id, instance, is_healthy, output }
        }
        _ => return Err(Fault::Unknown("change of Cloud Map")),
    })
}

impl From<&CloudMapError> for wire::CloudMapError {
    fn from(rejection: &CloudMapError) -> Self {
        use wire::CloudMapError as Message;
        let of = |kind, id: &str| Message { kind, id: id.to_owned(), ..Message::default() };
        match rejection {
            CloudMapError::NoNamespace(id) => of(1, id),
            CloudMapError::NoService(id) => of(2, id),
            CloudMapError::NoInstance(id) => of(3, id),
            CloudMapError::NoCustomHealth(id) => of(4, id),
            CloudMapError::NamespaceExists(id, request) => {
                Message { request: request.to_string(), ..of(5, id) }
            }
            CloudMapError::ServiceExists(id, request) => {
                Message { request: request.to_string(), ..of(6, id) }
            }
            CloudMapError::InProgress(kind, id) => Message { of: kind.number(), ..of(7, id) },
            CloudMapError::TokenUsed(kind, id) => Message { of: kind.number(), ..of(8, id) },
            CloudMapError::TokenUsedForService(id) => of(9, id),
            CloudMapError::HasServices => of(10, ""),
            CloudMapError::HasInstances => of(11, ""),
            CloudMapError::OverQuota(quota, limit) => {
                Message { of: quota.number(), limit: *limit, ..of(12, "") }
            }
            CloudMapError::TooManyTags => of(13, ""),
            CloudMapError::TooManyAttributes => of(14, ""),
            CloudMapError::NotPrivate => of(15, ""),
            CloudMapError::VpcHasZone(id) => of(16, id),
            CloudMapError::NoVpc => of(17, ""),
            CloudMapError::LastVpc => of(18, ""),
        }
    }
}

impl TryFrom<wire::CloudMapError> for CloudMapError {
    type Error = Fault;

    fn try_from(from: wire::CloudMapError) -> Result<Self, Fault> {
        let id = Text::from(from.id);
        let request = Text::from(from.request);
        Ok(match from.kind {
            1 => CloudMapError::NoNamespace(id),
            2 => CloudMapError::NoService(id),
            3 => CloudMapError::NoInstance(id),
            4 => CloudMapError::NoCustomHealth(id),
            5 => CloudMapError::NamespaceExists(id, request),
            6 => CloudMapError::ServiceExists(id, request),
            7 => CloudMapError::InProgress(Numbered::of(from.of)?, id),
            8 => CloudMapError::TokenUsed(Numbered::of(from.of)?, id),
            9 => CloudMapError::TokenUsedForService(id),
            10 => CloudMapError::HasServices,
            11 => CloudMapError::HasInstances,
            12 => CloudMapError::OverQuota(Numbered::of(from.of)?, from.limit),
            13 => CloudMapError::TooManyTags,
            14 => CloudMapError::TooManyAttributes,
            15 => CloudMapError::NotPrivate,
            16 => CloudMapError::VpcHasZone(id),
            17 => CloudMapError::NoVpc,
            18 => CloudMapError::LastVpc,
            _ => return Err(Fault::Unknown("rejection of Cloud Map")),
        })
    }
}
