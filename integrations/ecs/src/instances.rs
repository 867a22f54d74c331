//! Converts a task to its instances, with the attributes that ECS itself would register.

use super::cluster::{Cluster, Tracked};
use super::documents::{Addresses, Balancer, Network, Service, Task, last_segment};
use super::lookups::{Found, Lookup, Unknown};
use super::mapping::{Mapped, Mapper};
use super::ports::Port;
use super::settings::{Alias, Mode};
use super::task::{Described, given_addresses};
use model::cloud_map::{RecordType, attribute};
use model::{Phase, Text, is_sink_label};
use rutter_core::{CloudMapInstance, ServiceInstances, ServiceRef};
use std::collections::BTreeMap;
use std::time::Duration;

/// The most attributes `PORT_name`. With the others they stay below Cloud Map's limit of 30.
const MAX_NAMED_PORTS: usize = 20;

/// The most labels for HAProxy and virtual IPs of one task: more than all labels that exist for one port.
const MAX_SINK_LABELS: usize = 100;

type Attributes = Vec<(Text, Text)>;

/// The rows of a task, or the error if something that they depend on is unknown.
pub fn rows(
    mapper: &mut Mapper<'_, '_>,
    cluster: &Cluster,
    tracked: &Tracked,
) -> Result<Vec<ServiceInstances>, Unknown> {
    let Tracked { task, is_described, .. } = tracked;
    let name = mapper.cluster;
    // All three are requested before any error is returned, so that they are read at the same time.
    let tags = match !is_described && mapper.rules.modes.contains(&Mode::Label) {
        true => mapper.finder.optional(Lookup::Task(name.clone(), task.task_arn.clone())).map(drop),
        false => Ok(()),
    };
    let service = task.service().map(|service| match cluster.services.get(service) {
        // A new deployment may come with other settings, so the service is read again before its first task is listed.
        Some(service) if service.lacks_deployment_of(task) => {
            let lookup = Lookup::Service(name.clone(), service.name.clone());
            mapper.finder.newer(lookup, tracked.since).map(|_| Some(service))
        }
        Some(service) => Ok(Some(service)),
        None => mapper.finder.required(Lookup::Service(name.clone(), service.into())).map(|_| None),
    });
    let of = describe(mapper, task)?;
    let service = service.transpose()?.flatten();
    let () = tags?;
    let Some(of) = of else { return Ok(Vec::new()) };
    let services = mapper.services(of, service)?;
    if services.is_empty() {
        return Ok(Vec::new());
    }
    let balancers = service.map(|service| service.balancers_of(task)).unwrap_or_default();
    let phase = of.phase(mapper.rules, fails_at_balancer(mapper, of, balancers, tracked.since)?);
    let aliases = &mapper.rules.aliases;
    let alias = task.service().and_then(|name| aliases.get(name));
    let mut rows = Vec::with_capacity(services.len());
    for mapped in services {
        let default_alias = if balancers.is_empty() { None } else { aliases.get("") };
        match alias.or(default_alias) {
            Some(alias) => rows.extend(of_balancer(mapper, of, mapped.service, alias, phase)?),
            None => rows.push(of_task(mapper, of, service, mapped, phase)),
        }
    }
    Ok(rows)
}

/// The task with its definition and host; `None` if it has no network.
fn describe<'l: 't, 't>(
    mapper: &mut Mapper<'_, 'l>,
    task: &'t Task,
) -> Result<Option<Described<'t>>, Unknown> {
    let Mapper { finder, cluster, rules, .. } = mapper;
    let lookup = Lookup::Host((*cluster).clone(), task.container_instance_arn.clone());
    let host = match task.container_instance_arn.is_empty() {
        true => Ok(&Found::Nothing),
        false => finder.required(lookup),
    };
    let found = finder.required(Lookup::Definition(task.task_definition_arn.clone()))?;
    let Found::Definition(definition) = found else { return Err(Unknown::Failed) };
    let has_own_address = definition.network == Network::Awsvpc;
    let host = match host {
        _ if definition.network == Network::None => return Ok(None),
        Ok(Found::Host(host)) => Some(host),
        Ok(_) => None,
        Err(Unknown::Failed) if has_own_address => None,
        Err(unknown) => return Err(unknown),
    };
    let mut machine = Addresses::default();
    if let Some(host) =
        host.filter(|host| !has_own_address && given_addresses(task, host, rules).is_none())
        && let Some(id) = host.ec2_id()
        && let Found::Machine(addresses) = finder
            .required(Lookup::Machine { zone: task.availability_zone.clone(), id: id.clone() })?
    {
        machine = *addresses;
    }
    Ok(Some(Described { task, definition, host, machine }))
}

/// Whether one of its load balancers does not use a task. A target group has addresses or ids of EC2 instances.
fn fails_at_balancer(
    mapper: &mut Mapper<'_, '_>,
    of: Described<'_>,
    balancers: &[Balancer],
    since: Duration,
) -> Result<bool, Unknown> {
    let mut fails = false;
    for balancer in balancers
        .iter()
        .filter(|one| mapper.rules.has_target_health && !one.target_group.is_empty())
    {
        let found = mapper.finder.newer(Lookup::Targets(balancer.target_group.clone()), since)?;
        let port = of.port(&balancer.container_name, balancer.container_port);
        let (Found::Targets(unhealthy), Some(port)) = (found, port) else { continue };
        let Addresses { v4, v6 } = of.addresses(mapper.rules);
        let machine = match of.definition.network {
            Network::Awsvpc => None,
            _ => of.host.and_then(|host| host.ec2_id()),
        };
        let ids = [v4.map(shown), v6.map(shown), machine.cloned()];
        fails |= ids.into_iter().flatten().any(|id| unhealthy.contains(&(id, port)));
    }
    Ok(fails)
}

fn of_task(
    mapper: &mut Mapper<'_, '_>,
    of: Described<'_>,
    service: Option<&Service>,
    mapped: Mapped,
    mut phase: Phase,
) -> ServiceInstances {
    let addresses = of.addresses(mapper.rules);
    let port = mapped.port.number(of);
    let lacks_port = port.is_none() && mapped.port != Port::None;
    if (addresses.is_empty() || lacks_port) && !matches!(phase, Phase::Staging | Phase::Killing) {
        phase = Phase::Staging;
        if of.task.last_status == "RUNNING" {
            explain(mapper, of, addresses, &mapped.port);
            let fault = mapper.item.diagnostics.pop().map(|it| (mapped.service.key().1, it));
            mapper.item.faults.extend(fault);
        }
    }
    let mut attributes = common_attributes(mapper, of, addresses, port);
    let has_check = of.definition.containers.iter().any(|one| one.has_health_check);
    let task_set = service.and_then(|service| service.deployment_of(of.task));
    let others = [
        (attribute::AVAILABILITY_ZONE, Some(of.task.availability_zone.clone())),
        (attribute::INITIAL_HEALTH, Some(if has_check { "UNHEALTHY" } else { "HEALTHY" }.into())),
        ("EC2_INSTANCE_ID", of.host.and_then(|host| host.ec2_id()).cloned()),
        ("ECS_TASK_DEFINITION_FAMILY", Some(of.definition.family.clone())),
        ("ECS_TASK_SET_EXTERNAL_ID", task_set.map(|set| set.external_id.clone())),
    ];
    attributes.extend(given(others));
    if mapper.rules.has_named_ports {
        let named = of.definition.ports().filter(|(_, port)| !port.name.is_empty());
        let named = named.filter_map(|(owner, port)| {
            let number = of.port(&owner.name, port.container_port)?;
            Some((format!("PORT_{}", port.name).into(), shown(number)))
        });
        attributes.extend(named.take(MAX_NAMED_PORTS));
    }
    attributes.extend(sink_labels(mapper, of, port));
    let member = CloudMapInstance {
        id: of.task.id().into(),
        attributes: attributes.into_iter().collect(),
        phase,
    };
    ServiceInstances { service: mapped.service, instances: vec![member] }
}

/// The tags and Docker labels for HAProxy and virtual IPs. Tags take precedence, then the labels of the container that has
/// the instance's `port`.
fn sink_labels(mapper: &mut Mapper<'_, '_>, of: Described<'_>, port: Option<u16>) -> Attributes {
    let mut containers: Vec<_> = of.definition.containers.iter().collect();
    containers.sort_by_key(|container| {
        let mut mappings = container.ports.iter();
        !mappings.any(|mapping| of.port(&container.name, mapping.container_port) == port)
    });

    let mut found = BTreeMap::new();
    let mut conflict = None;
    for container in containers {
        for (key, value) in container.labels.iter().filter(|(key, _)| is_sink_label(key)) {
            let name = Text::from(key.to_ascii_uppercase());
            let used = found.entry(name).or_insert_with(|| value.clone());
            if *used != *value && conflict.is_none() {
                conflict = Some(format!(
                    "{key:?} of container {} is ignored, because it is already set to {used:?} and a task is \
                     published with one port; remove the label, or run that container in a separate task",
                    container.name
                ));
            }
        }
    }
    if let Some(why) = conflict {
        mapper.diagnose(of, "label cannot be used", &why);
    }

    // In other modes, a task that an event has brought is registered before its tags are known.
    if mapper.rules.modes.contains(&Mode::Label) {
        let tags: Vec<_> = of.task.tags.iter().filter(|(key, _)| is_sink_label(key)).collect();
        // Of two spellings of a tag, the first wins.
        for (key, value) in tags.iter().rev() {
            found.insert(Text::from(key.to_ascii_uppercase()), Text::clone(value));
        }
    }

    if found.len() > MAX_SINK_LABELS {
        let why = format!(
            "it has more than {MAX_SINK_LABELS} labels for HAProxy and virtual IPs; remove some"
        );
        mapper.diagnose(of, "labels for HAProxy are ignored", &why);
        return Vec::new();
    }
    found.into_iter().collect()
}

/// Reports a task that runs and cannot be reached.
fn explain(mapper: &mut Mapper<'_, '_>, of: Described<'_>, addresses: Addresses, port: &Port) {
    if !addresses.is_empty()
        && let Port::OfContainer(_, port) = port
    {
        let why = format!(
            "no port of the host leads to the container's port {port} in task {}",
            of.task.id()
        );
        return mapper.diagnose(of, "task has no port", &why);
    }
    let why = match of.definition.network {
        Network::Awsvpc => format!("ECS reports no network interface for task {}", of.task.id()),
        _ => format!(
            "the address of container instance {} is unknown; give it the attribute {}, or add it to hosts",
            last_segment(&of.task.container_instance_arn),
            mapper.rules.host_attribute
        ),
    };
    mapper.diagnose(of, "task has no address", &why);
}

/// A row for each address of a load balancer. The ports of tasks mean nothing there.
fn of_balancer(
    mapper: &mut Mapper<'_, '_>,
    of: Described<'_>,
    mut service: ServiceRef,
    alias: &Alias,
    phase: Phase,
) -> Result<Vec<ServiceInstances>, Unknown> {
    let Found::Alias(addresses) = mapper.finder.required(Lookup::Alias(alias.host.clone()))? else {
        return Err(Unknown::Failed);
    };
    if let ServiceRef::Named(named) = &mut service
        && let Some((_, ttl)) = named.records.first().copied()
    {
        let has_v6 = addresses.iter().any(|ip| ip.is_ipv6());
        let types = [
            Some(RecordType::A),
            has_v6.then_some(RecordType::Aaaa),
            alias.port.map(|_| RecordType::Srv),
        ];
        named.records = types.into_iter().flatten().map(|kind| (kind, ttl)).collect();
    }
    let rows = addresses.iter().map(|ip| {
        let attributes = common_attributes(mapper, of, [*ip].into_iter().collect(), alias.port);
        let id = format!("lb-{}", ip.to_string().replace(['.', ':'], "-")).into();
        let member = CloudMapInstance { id, attributes: attributes.into_iter().collect(), phase };
        ServiceInstances { service: service.clone(), instances: vec![member] }
    });
    Ok(rows.collect())
}

fn common_attributes(
    mapper: &Mapper<'_, '_>,
    of: Described<'_>,
    addresses: Addresses,
    port: Option<u16>,
) -> Attributes {
    let all = [
        (attribute::IPV4, addresses.v4.map(shown)),
        (attribute::IPV6, addresses.v6.map(shown)),
        (attribute::PORT, port.map(shown)),
        ("ECS_CLUSTER_NAME", Some(mapper.cluster.clone())),
        ("ECS_SERVICE_NAME", of.task.service().map(Text::new)),
        ("REGION", Some(mapper.region.into())),
    ];
    given(all).collect()
}

/// The attributes that have a value.
fn given<const N: usize>(all: [(&str, Option<Text>); N]) -> impl Iterator<Item = (Text, Text)> {
    all.into_iter()
        .filter_map(|(key, value)| Some((key.into(), value.filter(|value| !value.is_empty())?)))
}

fn shown(value: impl ToString) -> Text {
    value.to_string().into()
}
