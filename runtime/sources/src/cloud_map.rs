//! The part of a set that belongs to Cloud Map: the namespaces and services that it needs, and its rows. Pure.
//!
//! A source creates what is missing and never changes what exists, so an operator can create a service with other
//! records first, or update it later. It deletes only services that it has created, which it finds by their description.

use catalog::cloud_map::{Change, Directory};
use catalog::{Command, Held, NodeKey, View};
use model::cloud_map::{DnsConfig, HealthConfig, Namespace, NamespaceKind, Routing, Service, Vpc};
use model::{Check, CheckId, Instance, Owner, Phase, Status, Tenant, Text};
use reconcile::DesiredNode;
use rutter_core::{
    CloudMapInstance, CloudMapSet, Diagnostic, Item, NamedService, ServiceInstances, ServiceRef,
};
use std::collections::{BTreeMap, BTreeSet};

/// The namespaces of a region by domain name, each with those of the same name.
struct Namespaces<'v>(BTreeMap<String, Vec<&'v Namespace>>);

impl<'v> Namespaces<'v> {
    fn of(directory: Directory<'v>, region: &str) -> Namespaces<'v> {
        let mut found: BTreeMap<String, Vec<&Namespace>> = BTreeMap::new();
        for namespace in directory.namespaces().filter(|one| one.region == region) {
            found.entry(namespace.domain()).or_default().push(namespace);
        }
        Namespaces(found)
    }

    /// The namespace of a service. Of several with its name, the oldest counts, so that a new one moves no instances.
    fn find(&self, service: &NamedService) -> Option<&'v Namespace> {
        let named = self.0.get(&domain(service))?;
        named.iter().copied().min_by_key(|one| (one.created, &one.id))
    }
}

/// A service with the instances that all items have in it.
pub struct Joined<'s> {
    pub service: &'s ServiceRef,
    /// Whether `service` is that of a task that has started. Only then are its address families known.
    is_final: bool,
    pub members: BTreeMap<&'s Text, &'s CloudMapInstance>,
}

/// The services of these items, each once.
pub fn join<'s>(items: impl Iterator<Item = &'s Item>) -> Vec<Joined<'s>> {
    let mut all = BTreeMap::new();
    for ServiceInstances { service, instances } in items.flat_map(|item| &item.services) {
        let joined = all.entry(service.key()).or_insert(Joined {
            service,
            is_final: false,
            members: BTreeMap::new(),
        });
        for member in instances {
            if !joined.is_final && member.is_listed() {
                joined.service = service;
                joined.is_final = true;
            }
            // The address of a load balancer is a row of each task behind it, and is as good as the best of them.
            let rank =
                |member: &CloudMapInstance| (member.is_listed(), member.phase == Phase::Running);
            if joined.members.get(&member.id).is_none_or(|known| rank(known) < rank(member)) {
                joined.members.insert(&member.id, member);
            }
        }
    }
    all.into_values().collect()
}

/// The commands that create the missing namespaces and services of a set, and delete those services that are left over.
/// The ids of new namespaces are made from `random`.
pub fn changes(
    view: &View,
    owner: &Owner,
    set: &CloudMapSet,
    services: &[Joined<'_>],
    random: [u8; 32],
) -> Held<Vec<Command>> {
    let directory = view.cloud_map(Tenant::DEFAULT)?;
    let existing = Namespaces::of(directory, &set.region);
    let mut changes = Vec::new();
    let mut new_namespaces = BTreeMap::new();
    let mut used = BTreeSet::new();
    for Joined { service, members, .. } in services {
        let named = match service {
            ServiceRef::Id(id) => {
                used.insert(id.clone());
                continue;
            }
            ServiceRef::Named(named) => named,
        };
        // A task that has not started may not know the types of its addresses.
        let is_needed = members.values().any(|it| it.is_listed());
        let namespace = match existing.find(named) {
            Some(namespace) => namespace,
            None if !is_needed => continue,
            None => {
                let number = new_namespaces.len();
                &*new_namespaces.entry(domain(named)).or_insert_with(|| {
                    let namespace = new_namespace(owner, set, named, varied(random, number));
                    changes.push(Change::CreateNamespace(Box::new(namespace.clone())));
                    namespace
                })
            }
        };
        let id = catalog::cloud_map::service_id(namespace, &named.name);
        if is_needed && directory.service(&id).is_none() && !used.contains(&id) {
            changes
                .push(Change::CreateService(Box::new(new_service(owner, set, namespace, named))));
        }
        used.insert(id);
    }
    if let Some(origins) = &set.origins {
        let prefix = description(owner, "");
        for service in directory.services().filter(|service| !used.contains(&service.id)) {
            let origin =
                service.description.as_ref().and_then(|text| text.strip_prefix(prefix.as_str()));
            if origin.is_some_and(|origin| !origins.contains(origin))
                && view.instances_on(&NodeKey::new(Tenant::DEFAULT, &service.node()))?.is_empty()
            {
                changes.push(Change::DeleteService(service.id.clone()));
            }
        }
    }
    Ok(changes.into_iter().map(Command::from).collect())
}

/// Adds the rows of the instances whose services exist, each on the node of its service.
pub fn add_nodes(
    view: &View,
    set: &CloudMapSet,
    services: &[Joined<'_>],
    nodes: &mut Vec<DesiredNode>,
    diagnostics: &mut Vec<Diagnostic>,
) -> Held<()> {
    let directory = view.cloud_map(Tenant::DEFAULT)?;
    let namespaces = Namespaces::of(directory, &set.region);
    for Joined { service: reference, members, .. } in services {
        let service = match reference {
            ServiceRef::Id(id) => directory.service(id),
            ServiceRef::Named(named) => namespaces
                .find(named)
                .and_then(|namespace| directory.service_named(namespace, &named.name)),
        };
        let Some((service, namespace)) =
            service.and_then(|one| Some((one, directory.namespace(&one.namespace)?)))
        else {
            if let ServiceRef::Id(id) = reference {
                let detail = format!("Cloud Map has no service {id}; its instances are not listed");
                diagnostics.push(Diagnostic { cause: "service does not exist", detail });
            }
            continue;
        };
        let instances: Vec<_> =
            members.values().map(|member| row(service, namespace, member)).collect();
        let checks = instances.iter().filter_map(check).collect();
        nodes.push(DesiredNode {
            name: service.node(),
            instances,
            checks,
            ..DesiredNode::default()
        });
    }
    Ok(())
}

/// What a change is about, for messages.
pub fn subject(change: &Change) -> String {
    match change {
        Change::CreateNamespace(namespace) => format!("namespace {}", namespace.name),
        Change::CreateService(service) => {
            format!("service {} in {}", service.name, service.namespace)
        }
        Change::DeleteService(id) => format!("service {id}"),
        other => format!("{other:?}"),
    }
}

fn row(service: &Service, namespace: &Namespace, member: &CloudMapInstance) -> Instance {
    let mut instance = service.instance(namespace, &member.id, member.attributes.clone());
    instance.phase = member.phase;
    instance
}

/// The check of a task that must get no traffic. Cloud Map reads the phase, but clients of Consul and sinks read checks.
fn check(row: &Instance) -> Option<Check> {
    let output = match row.phase {
        Phase::Staging => "the task has not started yet",
        Phase::Unhealthy => "the task is unhealthy, or its check has no result yet",
        Phase::Killing => "the task is being stopped",
        Phase::Running | Phase::Draining | Phase::Unreachable => return None,
    };
    let id = CheckId::new(format!("{}:phase", row.id));
    Some(Check {
        node: row.node.clone(),
        id,
        instance: row.id.clone(),
        name: "Task".into(),
        status: Status::Critical,
        output: output.into(),
        ..Check::default()
    })
}

fn domain(service: &NamedService) -> String {
    service.namespace.trim_end_matches('.').to_ascii_lowercase()
}

fn description(owner: &Owner, origin: &str) -> Text {
    format!("Created by {owner} for {origin}").into()
}

/// Other random bytes for each number, in the parts for the ids of both the namespace and its zone.
fn varied(mut random: [u8; 32], number: usize) -> [u8; 32] {
    for (byte, mask) in random.iter_mut().zip(number.to_le_bytes().into_iter().cycle()) {
        *byte ^= mask;
    }
    random
}

fn new_namespace(
    owner: &Owner,
    set: &CloudMapSet,
    named: &NamedService,
    random: [u8; 32],
) -> Namespace {
    let mut namespace = Namespace::new(named.kind, &named.namespace, &set.region, random);
    namespace.description = Some(format!("Created by {owner}").into());
    if let (NamespaceKind::Private, Some(zone)) = (named.kind, &mut namespace.zone) {
        zone.vpcs = vec![Vpc { id: set.vpc.clone(), region: set.region.clone() }];
    }
    namespace
}

fn new_service(
    owner: &Owner,
    set: &CloudMapSet,
    namespace: &Namespace,
    named: &NamedService,
) -> Service {
    let routing = if named.is_weighted { Routing::Weighted } else { Routing::Multivalue };
    let has_dns = namespace.zone.is_some() && !named.records.is_empty();
    Service {
        namespace: namespace.id.clone(),
        name: named.name.clone(),
        consul_name: namespace.consul_name(&set.consul_name, &named.name),
        description: Some(description(owner, &named.origin)),
        dns: has_dns.then(|| DnsConfig { routing, records: named.records.clone() }),
        health: if named.has_health { HealthConfig::Custom } else { HealthConfig::None },
        ..Service::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use doubles::FakeCatalog;
    use model::cloud_map::RecordType;
    use model::{Phase, TextMap};
    use std::sync::Arc;

    /// A set with one instance for each `NAMESPACE/SERVICE`, which is also its origin.
    fn set(services: &[&str], phase: Phase, origins: Option<&[&str]>) -> (CloudMapSet, Item) {
        let service = |names: &&str| {
            let (namespace, name) = names.split_once('/').unwrap();
            let named = NamedService {
                namespace: namespace.into(),
                kind: NamespaceKind::Private,
                name: name.into(),
                records: vec![(RecordType::A, 10)],
                is_weighted: false,
                has_health: true,
                origin: Text::new(names),
            };
            let instance = CloudMapInstance { id: "t1".into(), attributes: TextMap::new(), phase };
            ServiceInstances { service: ServiceRef::Named(named), instances: vec![instance] }
        };
        let settings = CloudMapSet {
            region: "r".into(),
            vpc: "vpc-1".into(),
            consul_name: "{service}".into(),
            origins: origins.map(|origins| Arc::new(origins.iter().map(Text::new).collect())),
        };
        (settings, Item { services: services.iter().map(service).collect(), ..Item::default() })
    }

    /// Applies the changes for the set of a source; returns the services as `NAMESPACE/SERVICE`, sorted.
    fn apply(
        catalog: &Arc<FakeCatalog>,
        source: &str,
        (settings, item): &(CloudMapSet, Item),
    ) -> Vec<String> {
        let services = join([item].into_iter());
        let owner = Owner::source("ecs", source);
        let reader = catalog.access().reader;
        let commands =
            changes(&reader.view(), &owner, settings, &services, [source.as_bytes()[0]; 32])
                .unwrap();
        if !commands.is_empty() {
            catalog.write_as(owner.clone(), commands);
        }
        let view = reader.view();
        assert_eq!(
            changes(&view, &owner, settings, &services, [0; 32]).unwrap(),
            [],
            "one pass is enough"
        );
        let directory = view.cloud_map(Tenant::DEFAULT).unwrap();
        let names = |one: &Service| {
            format!("{}/{}", directory.namespace(&one.namespace).unwrap().name, one.name)
        };
        let mut all: Vec<String> = directory.services().map(|one| names(one)).collect();
        all.sort();
        all
    }

    #[test]
    fn what_is_missing_is_created_once_a_task_runs() {
        let catalog = FakeCatalog::new(catalog::Acl::Off);
        let existing = [("Old", "r", 1), ("new", "far", 2)].map(|(name, region, random)| {
            let namespace = Namespace::new(NamespaceKind::Public, name, region, [random; 32]);
            Change::CreateNamespace(Box::new(namespace)).into()
        });
        catalog.write(existing.into());
        let desired = ["old/a", "new/a", "new/A", "new/b", "other/a"];
        assert_eq!(apply(&catalog, "a", &set(&desired, Phase::Staging, None)), [""; 0]);
        let created = apply(&catalog, "a", &set(&desired, Phase::Running, None));
        assert_eq!(created, ["Old/a", "new/A", "new/b", "other/a"]);
        let view = catalog.access().reader.view();
        assert_eq!(view.cloud_map(Tenant::DEFAULT).unwrap().namespaces().count(), 4);
    }

    #[test]
    fn only_empty_services_of_this_source_whose_origin_is_gone_are_pruned() {
        let catalog = FakeCatalog::new(catalog::Acl::Off);
        apply(&catalog, "a", &set(&["n/gone", "n/idle", "n/used"], Phase::Running, None));
        apply(&catalog, "b", &set(&["n/foreign"], Phase::Running, None));
        let mut nodes = Vec::new();
        let used = set(&["n/used"], Phase::Staging, None);
        add_nodes(
            &catalog.access().reader.view(),
            &used.0,
            &join([&used.1].into_iter()),
            &mut nodes,
            &mut Vec::new(),
        )
        .unwrap();
        let DesiredNode { name, mut instances, .. } = nodes.remove(0);
        catalog.write(vec![
            Command::EnsureNode(name),
            Command::PutInstance(Box::new(instances.remove(0))),
        ]);

        assert_eq!(apply(&catalog, "a", &set(&[], Phase::Running, None)).len(), 4);
        let left = apply(&catalog, "a", &set(&[], Phase::Running, Some(&["n/idle"])));
        assert_eq!(left, ["n/foreign", "n/idle", "n/used"]);
    }
}
