//! Converts the types of `model` to and from their messages.
//!
//! Decoded values are not validated again, because they were when they were written. Only variants that
//! this version does not know are rejected.

use super::error::{Fault, FormatError};
use super::mesos::named_task;
use super::wire::{
    self, optional_uuid, shared_tags, strings, text_list, text_map, texts, uuid, uuid_bytes,
};
use super::{encode_name, upgrade_decoded_check};
use model::cloud_map::Membership;
use model::{
    Behavior, Check, CheckDefinition, CheckDetails, CheckId, Instance, InstanceDetails, InstanceId,
    KvEntry, Locality, Mesos, NamedPort, Nanos, Node, NodeName, Opaque, Phase, ServiceAddress,
    ServiceCheck, ServiceName, Session, Status, Text, Weights,
};
use prost::Message;
use std::sync::Arc;

/// Encodes a single instance, as in the log.
pub fn encode_instance(instance: &Instance) -> Vec<u8> {
    wire::Instance::from(instance).encode_to_vec()
}

/// Decodes an instance that [`encode_instance`] encoded.
pub fn decode_instance(bytes: &[u8]) -> Result<Instance, FormatError> {
    let message = wire::Instance::decode(bytes).map_err(Fault::from);
    message.and_then(Instance::try_from).map_err(|fault| fault.of("instance"))
}

/// Encodes a single check, as in the log.
pub fn encode_check(check: &Check) -> Vec<u8> {
    wire::Check::from(check).encode_to_vec()
}

/// Decodes a check that [`encode_check`] encoded.
pub fn decode_check(bytes: &[u8]) -> Result<Check, FormatError> {
    let message = wire::Check::decode(bytes).map_err(Fault::from);
    message.and_then(Check::try_from).map_err(|fault| fault.of("check"))
}

/// The phases by their number in messages.
const PHASES: [Phase; 6] = [
    Phase::Running,
    Phase::Staging,
    Phase::Unhealthy,
    Phase::Unreachable,
    Phase::Draining,
    Phase::Killing,
];

fn phase_number(phase: Phase) -> u32 {
    match phase {
        Phase::Running => 0,
        Phase::Staging => 1,
        Phase::Unhealthy => 2,
        Phase::Unreachable => 3,
        Phase::Draining => 4,
        Phase::Killing => 5,
    }
}

fn phase(number: u32) -> Result<Phase, Fault> {
    PHASES.get(number as usize).copied().ok_or(Fault::Unknown("phase"))
}

impl From<&Locality> for wire::Locality {
    fn from(locality: &Locality) -> Self {
        wire::Locality {
            region: locality.region.as_str().to_owned(),
            availability_zone: locality.availability_zone.as_str().to_owned(),
        }
    }
}

impl From<wire::Locality> for Locality {
    fn from(locality: wire::Locality) -> Self {
        Locality {
            region: locality.region.into(),
            availability_zone: locality.availability_zone.into(),
        }
    }
}

impl From<&Node> for wire::Node {
    fn from(node: &Node) -> Self {
        wire::Node {
            name: node.name.as_str().to_owned(),
            id: node.id.as_ref().map(uuid_bytes),
            address: node.address.as_str().to_owned(),
            tagged_addresses: node.tagged_addresses.as_ref().map(texts),
            meta: node.meta.as_ref().map(texts),
            locality: node.locality.as_deref().map(Into::into),
        }
    }
}

impl TryFrom<wire::Node> for Node {
    type Error = Fault;

    fn try_from(node: wire::Node) -> Result<Self, Fault> {
        Ok(Node {
            name: NodeName::new(node.name),
            id: optional_uuid(node.id.as_ref())?,
            address: node.address.into(),
            tagged_addresses: node.tagged_addresses.map(text_map),
            meta: node.meta.map(text_map),
            locality: node.locality.map(|locality| Box::new(locality.into())),
        })
    }
}

impl From<&Instance> for wire::Instance {
    fn from(instance: &Instance) -> Self {
        wire::Instance {
            node: instance.node.as_str().to_owned(),
            id: instance.id.as_str().to_owned(),
            service: instance.service.as_str().to_owned(),
            kind: instance.kind.as_str().to_owned(),
            tags: strings(&instance.tags),
            address: instance.address.as_str().to_owned(),
            tagged_addresses: instance.tagged_addresses.as_ref().map(|map| {
                let entries =
                    map.iter().map(|(tag, address)| (tag.as_str().to_owned(), address.into()));
                wire::ServiceAddresses { entries: entries.collect() }
            }),
            meta: instance.meta.as_ref().map(texts),
            port: instance.port,
            socket_path: instance.socket_path.as_str().to_owned(),
            weights: (instance.weights != Weights::default()).then_some(wire::Weights {
                passing: instance.weights.passing,
                warning: instance.weights.warning,
            }),
            enable_tag_override: instance.enable_tag_override,
            locality: instance.locality.as_deref().map(Into::into),
            proxy: instance.proxy.as_ref().map(|opaque| opaque.0.to_string()),
            connect: instance.connect.as_ref().map(|opaque| opaque.0.to_string()),
            phase: phase_number(instance.phase),
            names: instance.cloud_map.as_deref().map(Into::into),
            ports: instance.ports.iter().map(Into::into).collect(),
            mesos: instance.mesos.as_deref().map(Into::into),
            operator_weight: wire::steering::write_number(instance.steered.weight),
            service_port: wire::steering::write_number(instance.steered.service_port),
            is_http: instance.steered.is_http,
            author: instance.author.as_ref().map(uuid_bytes),
        }
    }
}

impl TryFrom<wire::Instance> for Instance {
    type Error = Fault;

    fn try_from(mut instance: wire::Instance) -> Result<Self, Fault> {
        let names = instance.names.as_mut();
        let named = names
            .and_then(|names| named_task(names.mesos_task.take(), names.mesos_framework.take()));
        let mesos = instance.mesos.map(Mesos::try_from).transpose()?.or(named);

        // The decoder reserves room for four ports, most instances have one, and `collect` keeps the allocation.
        let mut ports: Vec<_> = instance.ports.into_iter().map(Into::into).collect();
        ports.shrink_to_fit();

        Ok(Instance {
            node: NodeName::new(instance.node),
            id: InstanceId::new(instance.id),
            service: ServiceName::new(instance.service),
            tags: shared_tags(instance.tags),
            address: instance.address.into(),
            port: instance.port,
            meta: instance.meta.map(pooled_text_map),
            details: InstanceDetails {
                kind: instance.kind.into(),
                tagged_addresses: instance.tagged_addresses.map(|map| {
                    let entries = map.entries.into_iter();
                    entries.map(|(tag, address)| (Text::from(tag), address.into())).collect()
                }),
                socket_path: instance.socket_path.into(),
                weights: instance.weights.map_or_else(Weights::default, |weights| Weights {
                    passing: weights.passing,
                    warning: weights.warning,
                }),
                enable_tag_override: instance.enable_tag_override,
                locality: instance.locality.map(|locality| Box::new(locality.into())),
                proxy: instance.proxy.map(|text| Opaque(text.into())),
                connect: instance.connect.map(|text| Opaque(text.into())),
                phase: phase(instance.phase)?,
                cloud_map: instance.names.map(|names| Box::new(names.into())),
                ports,
                mesos: mesos.map(Arc::new),
                steered: model::Steered {
                    weight: wire::steering::read_number(instance.operator_weight)?,
                    service_port: wire::steering::read_number(instance.service_port)?,
                    is_http: instance.is_http,
                },
                author: optional_uuid(instance.author.as_ref())?,
            }
            .into(),
        })
    }
}

/// The instances of different services often have the same metadata, for example the name of their machine.
fn pooled_text_map(map: wire::Texts) -> model::TextMap {
    map.entries.iter().map(|(key, value)| (Text::pooled(key), Text::pooled(value))).collect()
}

impl From<&ServiceAddress> for wire::ServiceAddress {
    fn from(address: &ServiceAddress) -> Self {
        wire::ServiceAddress { address: address.address.as_str().to_owned(), port: address.port }
    }
}

impl From<wire::ServiceAddress> for ServiceAddress {
    fn from(address: wire::ServiceAddress) -> Self {
        ServiceAddress { address: address.address.into(), port: address.port }
    }
}

impl From<&NamedPort> for wire::NamedPort {
    fn from(port: &NamedPort) -> Self {
        wire::NamedPort {
            name: port.name.as_str().to_owned(),
            number: port.number,
            is_default: port.is_default,
            protocol: port.protocol.as_str().to_owned(),
        }
    }
}

impl From<wire::NamedPort> for NamedPort {
    fn from(port: wire::NamedPort) -> Self {
        NamedPort {
            name: port.name.into(),
            number: port.number,
            is_default: port.is_default,
            protocol: port.protocol.into(),
        }
    }
}

impl From<&Membership> for wire::ProtocolNames {
    fn from(names: &Membership) -> Self {
        let string = |name: &Text| (!name.is_empty()).then(|| name.to_string());
        wire::ProtocolNames {
            mesos_task: None,
            mesos_framework: None,
            cloud_map_namespace: string(&names.namespace),
            cloud_map_service: string(&names.service),
            cloud_map_instance: string(&names.instance),
            cloud_map_request: string(&names.request),
        }
    }
}

impl From<wire::ProtocolNames> for Membership {
    fn from(names: wire::ProtocolNames) -> Self {
        let text = |name: Option<String>| Text::from(name.unwrap_or_default());
        Membership {
            namespace: text(names.cloud_map_namespace),
            service: text(names.cloud_map_service),
            instance: text(names.cloud_map_instance),
            request: text(names.cloud_map_request),
        }
    }
}

impl From<&Check> for wire::Check {
    fn from(check: &Check) -> Self {
        wire::Check {
            node: check.node.as_str().to_owned(),
            id: check.id.as_str().to_owned(),
            name: encode_name(check),
            status: check.status.as_str().to_owned(),
            notes: check.notes.as_str().to_owned(),
            output: check.output.as_str().to_owned(),
            instance: check.instance.as_str().to_owned(),
            service: check.service.as_str().to_owned(),
            service_tags: strings(&check.service_tags),
            kind: check.kind.as_str().to_owned(),
            interval: check.interval.as_str().to_owned(),
            timeout: check.timeout.as_str().to_owned(),
            exposed_port: check.exposed_port,
            definition: check.definition.as_deref().map(|definition| Box::new(definition.into())),
            fact: check.fact.as_deref().map(Into::into),
        }
    }
}

impl TryFrom<wire::Check> for Check {
    type Error = Fault;

    fn try_from(check: wire::Check) -> Result<Self, Fault> {
        let fact = check.fact.map(model::Fact::try_from).transpose()?;

        let mut check = Check {
            node: NodeName::new(check.node),
            id: CheckId::new(check.id),
            name: check.name.into(),
            status: Status::parse(&check.status),
            output: check.output.into(),
            instance: InstanceId::new(check.instance),
            service: ServiceName::new(check.service),
            service_tags: shared_tags(check.service_tags),
            definition: check.definition.map(|definition| Box::new((*definition).into())),
            details: CheckDetails {
                fact: fact.map(Box::new),
                notes: check.notes.into(),
                kind: check.kind.into(),
                interval: check.interval.into(),
                timeout: check.timeout.into(),
                exposed_port: check.exposed_port,
            }
            .into(),
        };

        upgrade_decoded_check(&mut check);
        Ok(check)
    }
}

impl From<&CheckDefinition> for wire::CheckDefinition {
    fn from(definition: &CheckDefinition) -> Self {
        let header = |(name, values): (&Text, &Vec<Text>)| wire::Header {
            name: name.as_str().to_owned(),
            values: strings(values),
        };
        wire::CheckDefinition {
            http: definition.http.as_str().to_owned(),
            tls_server_name: definition.tls_server_name.as_str().to_owned(),
            tls_skip_verify: definition.tls_skip_verify,
            header: definition.header.iter().map(header).collect(),
            method: definition.method.as_str().to_owned(),
            body: definition.body.as_str().to_owned(),
            disable_redirects: definition.disable_redirects,
            tcp: definition.tcp.as_str().to_owned(),
            tcp_use_tls: definition.tcp_use_tls,
            udp: definition.udp.as_str().to_owned(),
            h2ping: definition.h2ping.as_str().to_owned(),
            h2ping_use_tls: definition.h2ping_use_tls,
            os_service: definition.os_service.as_str().to_owned(),
            session_name: definition.session_name.as_str().to_owned(),
            interval: definition.interval.0,
            output_max_size: definition.output_max_size,
            timeout: definition.timeout.0,
            deregister_critical_service_after: definition.deregister_critical_service_after.0,
            script_args: strings(&definition.script_args),
            docker_container_id: definition.docker_container_id.as_str().to_owned(),
            shell: definition.shell.as_str().to_owned(),
            grpc: definition.grpc.as_str().to_owned(),
            grpc_use_tls: definition.grpc_use_tls,
            alias_node: definition.alias_node.as_str().to_owned(),
            alias_service: definition.alias_service.as_str().to_owned(),
            ttl: definition.ttl.0,
            success_before_passing: definition.success_before_passing,
            failures_before_warning: definition.failures_before_warning,
            failures_before_critical: definition.failures_before_critical,
        }
    }
}

impl From<wire::CheckDefinition> for CheckDefinition {
    fn from(definition: wire::CheckDefinition) -> Self {
        let header = |header: wire::Header| (Text::from(header.name), text_list(header.values));
        CheckDefinition {
            http: definition.http.into(),
            tls_server_name: definition.tls_server_name.into(),
            tls_skip_verify: definition.tls_skip_verify,
            header: definition.header.into_iter().map(header).collect(),
            method: definition.method.into(),
            body: definition.body.into(),
            disable_redirects: definition.disable_redirects,
            tcp: definition.tcp.into(),
            tcp_use_tls: definition.tcp_use_tls,
            udp: definition.udp.into(),
            h2ping: definition.h2ping.into(),
            h2ping_use_tls: definition.h2ping_use_tls,
            os_service: definition.os_service.into(),
            session_name: definition.session_name.into(),
            interval: Nanos(definition.interval),
            output_max_size: definition.output_max_size,
            timeout: Nanos(definition.timeout),
            deregister_critical_service_after: Nanos(definition.deregister_critical_service_after),
            script_args: text_list(definition.script_args),
            docker_container_id: definition.docker_container_id.into(),
            shell: definition.shell.into(),
            grpc: definition.grpc.into(),
            grpc_use_tls: definition.grpc_use_tls,
            alias_node: definition.alias_node.into(),
            alias_service: definition.alias_service.into(),
            ttl: Nanos(definition.ttl),
            success_before_passing: definition.success_before_passing,
            failures_before_warning: definition.failures_before_warning,
            failures_before_critical: definition.failures_before_critical,
        }
    }
}

impl From<&KvEntry> for wire::KvEntry {
    fn from(entry: &KvEntry) -> Self {
        wire::KvEntry {
            value: entry.value.to_vec(),
            flags: entry.flags,
            lock_index: entry.lock_index,
            session: entry.session.as_ref().map(uuid_bytes),
        }
    }
}

impl TryFrom<wire::KvEntry> for KvEntry {
    type Error = Fault;

    fn try_from(entry: wire::KvEntry) -> Result<Self, Fault> {
        Ok(KvEntry {
            value: entry.value.into(),
            flags: entry.flags,
            lock_index: entry.lock_index,
            session: optional_uuid(entry.session.as_ref())?,
        })
    }
}

impl From<&Session> for wire::Session {
    fn from(session: &Session) -> Self {
        let service_check = |check: &ServiceCheck| wire::ServiceCheck {
            id: check.id.as_str().to_owned(),
            namespace: check.namespace.as_str().to_owned(),
        };
        wire::Session {
            id: uuid_bytes(&session.id),
            name: session.name.as_str().to_owned(),
            node: session.node.as_str().to_owned(),
            lock_delay: session.lock_delay.0,
            behavior: match session.behavior {
                Behavior::Release => 0,
                Behavior::Delete => 1,
            },
            ttl: session.ttl.as_str().to_owned(),
            ttl_nanos: session.ttl_nanos.0,
            node_checks: session.node_checks.iter().map(CheckId::to_string).collect(),
            service_checks: session.service_checks.as_ref().map(|checks| wire::ServiceChecks {
                checks: checks.iter().map(service_check).collect(),
            }),
        }
    }
}

impl TryFrom<wire::Session> for Session {
    type Error = Fault;

    fn try_from(session: wire::Session) -> Result<Self, Fault> {
        let service_check = |check: wire::ServiceCheck| ServiceCheck {
            id: CheckId::new(check.id),
            namespace: check.namespace.into(),
        };
        Ok(Session {
            id: uuid(&session.id)?,
            name: session.name.into(),
            node: NodeName::new(session.node),
            lock_delay: Nanos(session.lock_delay),
            behavior: match session.behavior {
                0 => Behavior::Release,
                1 => Behavior::Delete,
                _ => return Err(Fault::Unknown("session behaviour")),
            },
            ttl: session.ttl.into(),
            ttl_nanos: Nanos(session.ttl_nanos),
            node_checks: session.node_checks.into_iter().map(CheckId::new).collect(),
            service_checks: session
                .service_checks
                .map(|checks| checks.checks.into_iter().map(service_check).collect()),
        })
    }
}
