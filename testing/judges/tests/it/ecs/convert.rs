//! Converts the SDK's types to the source's documents, so that both readings of a response can be compared.

use aws_sdk_ecs::types;
use ecs::judged::{
    Attachment, Balancer, Binding, Connect, Container, ContainerDefinition, Definition, Deployment,
    Detail, Host, Interface, Network, PortMapping, Registry, Service, Task, last_segment,
    port_range,
};
use model::{Text, is_sink_label};

/// Only these tags and labels are kept, and those for HAProxy and virtual IPs.
const LABEL_PREFIX: &str = "discovery.";

/// A task.
pub fn task(task: &types::Task) -> Task {
    let tags = task.tags().iter().filter_map(|tag| label(tag.key()?, tag.value()?));
    Task {
        task_arn: text(task.task_arn()),
        cluster_arn: text(task.cluster_arn()),
        group: text(task.group()),
        started_by: text(task.started_by()),
        last_status: text(task.last_status()),
        desired_status: text(task.desired_status()),
        health_status: text(task.health_status()),
        connectivity: text(task.connectivity()),
        availability_zone: text(task.availability_zone()),
        container_instance_arn: text(task.container_instance_arn()),
        task_definition_arn: text(task.task_definition_arn()),
        version: task.version(),
        attachments: task.attachments().iter().map(attachment).collect(),
        containers: task.containers().iter().map(container).collect(),
        stop_code: text(task.stop_code()),
        tags: tags.collect(),
    }
}

fn attachment(attachment: &types::Attachment) -> Attachment {
    let detail =
        |pair: &types::KeyValuePair| Detail { name: text(pair.name()), value: text(pair.value()) };
    Attachment {
        kind: text(attachment.r#type()),
        details: attachment.details().iter().map(detail).collect(),
    }
}

fn container(container: &types::Container) -> Container {
    let interface = |one: &types::NetworkInterface| Interface {
        private_ipv4_address: text(one.private_ipv4_address()),
        ipv6_address: text(one.ipv6_address()),
    };
    let binding = |one: &types::NetworkBinding| Binding {
        bind_ip: text(one.bind_ip()),
        container_port: port(one.container_port()),
        host_port: port(one.host_port()),
        protocol: text(one.protocol()),
        container_port_range: text(one.container_port_range()),
        host_port_range: text(one.host_port_range()),
    };
    Container {
        name: text(container.name()),
        health_status: text(container.health_status()),
        network_interfaces: container.network_interfaces().iter().map(interface).collect(),
        network_bindings: container.network_bindings().iter().map(binding).collect(),
    }
}

/// A task definition.
pub fn definition(definition: &types::TaskDefinition) -> Definition {
    let mapping = |one: &types::PortMapping| {
        let first = one.container_port_range().and_then(port_range).map(|(first, _)| first);
        let container_port = first.unwrap_or(port(one.container_port()));
        let is_udp = one.protocol() == Some(&types::TransportProtocol::Udp);
        (container_port > 0).then(|| PortMapping { name: text(one.name()), container_port, is_udp })
    };
    let container = |one: &types::ContainerDefinition| ContainerDefinition {
        name: text(one.name()),
        is_optional: one.essential() == Some(false),
        has_health_check: one.essential() != Some(false)
            && one.health_check().is_some_and(|check| check.command() != ["NONE"]),
        labels: one
            .docker_labels()
            .into_iter()
            .flatten()
            .filter_map(|(key, value)| label(key, value))
            .collect(),
        ports: one.port_mappings().iter().filter_map(mapping).collect(),
    };
    Definition {
        family: text(definition.family()),
        network: match definition.network_mode() {
            Some(types::NetworkMode::Awsvpc) => Network::Awsvpc,
            Some(types::NetworkMode::Host) => Network::Host,
            Some(types::NetworkMode::None) => Network::None,
            _ => Network::Bridge,
        },
        containers: definition.container_definitions().iter().map(container).collect(),
    }
}

/// A service.
pub fn service(service: &types::Service) -> Service {
    let deployments = service.deployments().iter().map(|one| Deployment {
        id: text(one.id()),
        is_superseded: matches!(one.status(), Some("ACTIVE" | "INACTIVE")),
        connect: one.service_connect_configuration().filter(|is| is.enabled()).map(connect),
        ..Deployment::default()
    });
    let task_sets = service.task_sets().iter().map(|one| Deployment {
        id: text(one.id()),
        external_id: text(one.external_id()),
        is_superseded: false,
        registry: one.service_registries().first().map(registry),
        balancers: one.load_balancers().iter().flat_map(balancers).collect(),
        connect: None,
    });
    Service {
        name: text(service.service_name()),
        is_active: !matches!(service.status(), Some("DRAINING" | "INACTIVE")),
        registry: service.service_registries().first().map(registry),
        balancers: service.load_balancers().iter().flat_map(balancers).collect(),
        deployments: deployments.chain(task_sets).collect(),
    }
}

fn registry(registry: &types::ServiceRegistry) -> Registry {
    Registry {
        arn: text(registry.registry_arn()),
        port: port(registry.port()),
        container_name: text(registry.container_name()),
        container_port: port(registry.container_port()),
    }
}

/// In a blue/green deployment, the tasks of every other revision are in the alternate target group.
fn balancers(balancer: &types::LoadBalancer) -> impl Iterator<Item = Balancer> {
    let alternate =
        balancer.advanced_configuration().and_then(|it| it.alternate_target_group_arn());
    [balancer.target_group_arn().unwrap_or_default()].into_iter().chain(alternate).map(|group| {
        Balancer {
            target_group: group.into(),
            container_name: text(balancer.container_name()),
            container_port: port(balancer.container_port()),
        }
    })
}

fn connect(connect: &types::ServiceConnectConfiguration) -> Connect {
    let names = |one: &types::ServiceConnectService| {
        (one.port_name().into(), one.discovery_name().unwrap_or(one.port_name()).into())
    };
    let aliases = connect.services().iter().flat_map(|one| {
        one.client_aliases()
            .iter()
            .filter_map(|it| Some((one.port_name().into(), it.dns_name()?.into())))
    });
    Connect {
        aliases: aliases.collect(),
        namespace: text(connect.namespace()),
        services: connect.services().iter().map(names).collect(),
    }
}

/// A container instance, with its id. `attribute` is the name of the attribute with its address.
pub fn host(host: &types::ContainerInstance, attribute: &str) -> (Text, Host) {
    let attribute = host.attributes().iter().find(|one| one.name() == attribute);
    let converted = Host {
        machine_id: text(host.ec2_instance_id()),
        is_draining: host.status() == Some("DRAINING"),
        attribute: text(attribute.and_then(|one| one.value())),
    };
    (last_segment(host.container_instance_arn().unwrap_or_default()).into(), converted)
}

fn text(value: Option<impl AsRef<str>>) -> Text {
    value.map(Text::new).unwrap_or_default()
}

fn port(value: Option<i32>) -> u16 {
    value.and_then(|value| value.try_into().ok()).unwrap_or(0)
}

fn label(key: &str, value: &str) -> Option<(Text, Text)> {
    (key.starts_with(LABEL_PREFIX) || is_sink_label(key)).then(|| (key.into(), value.into()))
}
