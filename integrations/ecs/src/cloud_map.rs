//! The part of a set that belongs to Cloud Map: the namespaces and services that it needs, and its rows. Pure.
//!
//! A source creates what is missing and never changes the settings of what exists, so an operator can create a service with
//! other records first, or update it later. It deletes only services that it has created, which it finds by their description.

use super::namesakes::Names;
use catalog::cloud_map::{Change, Directory};
use catalog::{Command, IfCached, NodeKey, View};
use model::cloud_map::{DnsConfig, HealthConfig, Namespace, NamespaceKind, Routing, Service, Vpc};
use model::{Check, CheckId, Instance, Owner, Phase, Status, Tenant, Text};
use reconcile::DesiredNode;
use rutter_core::{
    CloudMapInstance, Coverage, Finding, Item, JoinedService, NamedService, Provisioner,
    ServiceInstances, ServiceRef,
};
use std::any::Any;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How the namespaces and services of a source are created and deleted.
#[derive(Debug, Clone, PartialEq)]
pub struct CloudMap {
    /// The region in which namespaces are found by name, and created.
    pub region: Text,
    /// The VPC of the private namespaces that are created.
    pub vpc: Text,
    /// The name in Consul's API of a service that is created, with `{service}` and `{namespace}` in it.
    pub consul_name: Text,

    /// If set, a service that was created for this source is deleted once it is empty and its
    /// [`origin`](NamedService::origin) is not among these.
    pub origins: Option<Arc<BTreeSet<Text>>>,
}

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

/// A service while the items are being joined.
struct Joining<'s> {
    joined: JoinedService<'s>,
    /// Whether the service is described by a task that has started. Only then are its address families known.
    is_final: bool,
}

/// A service that must be created.
struct Missing {
    namespace: Namespace,
    service: Service,
    /// How many of its tasks have started.
    tasks: usize,
}

impl CloudMap {
    /// The ids of the empty services that this source has created for an origin which is gone.
    fn unused(&self, view: &View, owner: &Owner, used: &BTreeSet<Text>) -> IfCached<Vec<Text>> {
        let Some(origins) = &self.origins else { return Ok(Vec::new()) };
        let prefix = description(owner, "");

        let mut unused = Vec::new();
        for service in view.cloud_map(Tenant::DEFAULT)?.services() {
            let origin =
                service.description.as_ref().and_then(|text| text.strip_prefix(prefix.as_str()));
            if !used.contains(&service.id)
                && origin.is_some_and(|origin| !origins.contains(origin))
                && view.instances_on(&NodeKey::new(Tenant::DEFAULT, &service.node()))?.is_empty()
            {
                unused.push(service.id.clone());
            }
        }
        Ok(unused)
    }
}

impl Provisioner for CloudMap {
    fn join<'s>(&self, items: &mut dyn Iterator<Item = &'s Item>) -> Vec<JoinedService<'s>> {
        let mut all = BTreeMap::new();
        for ServiceInstances { service, instances } in items.flat_map(|item| &item.services) {
            let Joining { joined, is_final } = all.entry(service.key()).or_insert(Joining {
                joined: JoinedService { service, members: BTreeMap::new() },
                is_final: false,
            });

            for member in instances {
                if !*is_final && member.is_listed() {
                    joined.service = service;
                    *is_final = true;
                }

                // The address of a load balancer is a row of each task behind it, and is as good as the best of them.
                let rank = |member: &CloudMapInstance| {
                    (member.is_listed(), member.phase == Phase::Running)
                };
                if joined.members.get(&member.id).is_none_or(|known| rank(known) < rank(member)) {
                    joined.members.insert(&member.id, member);
                }
            }
        }

        all.into_values().map(|it| it.joined).collect()
    }

    fn prepare(
        &self,
        view: &View,
        owner: &Owner,
        services: &[JoinedService<'_>],
        coverage: Coverage,
        random: [u8; 32],
    ) -> IfCached<Vec<Command>> {
        let directory = view.cloud_map(Tenant::DEFAULT)?;
        let existing = Namespaces::of(directory, &self.region);

        let mut missing = Vec::new();
        let mut new_namespaces = BTreeMap::new();
        let mut used = BTreeSet::new();
        for JoinedService { service, members } in services {
            let named = match service {
                ServiceRef::Id(id) => {
                    used.insert(id.clone());
                    continue;
                }
                ServiceRef::Named(named) => named,
            };

            // A task that has not started may not know the types of its addresses.
            let tasks = members.values().filter(|it| it.is_listed()).count();
            let namespace = match existing.find(named) {
                Some(namespace) => namespace,
                None if tasks == 0 => continue,
                None => {
                    let random = varied(random, new_namespaces.len());
                    &*new_namespaces
                        .entry(domain(named))
                        .or_insert_with(|| new_namespace(owner, self, named, random))
                }
            };

            let id = catalog::cloud_map::service_id(namespace, &named.name);
            if tasks > 0 && directory.service(&id).is_none() && !used.contains(&id) {
                let service = new_service(owner, self, namespace, named);
                missing.push(Missing { namespace: namespace.clone(), service, tasks });
            }
            used.insert(id);
        }

        let unused = match coverage {
            Coverage::SomeItems if missing.is_empty() => return Ok(Vec::new()),
            Coverage::SomeItems => Vec::new(),
            Coverage::AllItems => self.unused(view, owner, &used)?,
        };
        let mut names = Names::new(directory, description(owner, ""), &unused);
        let mut commands = names.separate(view, owner)?;

        commands.extend(unused.into_iter().map(|id| Change::DeleteService(id).into()));
        for namespace in new_namespaces.into_values() {
            commands.push(Change::CreateNamespace(Box::new(namespace)).into());
        }

        // Of namesakes that appear at once, the largest is most likely the one in production.
        missing.sort_by_key(|it| Reverse(it.tasks));
        for Missing { namespace, service, .. } in missing {
            let service = names.assign(&namespace, service);
            commands.push(Change::CreateService(Box::new(service)).into());
        }
        Ok(commands)
    }

    /// Each service has a node of its own.
    fn add_nodes(
        &self,
        view: &View,
        services: &[JoinedService<'_>],
        nodes: &mut Vec<DesiredNode>,
        diagnostics: &mut Vec<Finding>,
    ) -> IfCached<()> {
        let directory = view.cloud_map(Tenant::DEFAULT)?;
        let namespaces = Namespaces::of(directory, &self.region);
        for JoinedService { service: reference, members } in services {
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
                    let detail =
                        format!("Cloud Map has no service {id}; its instances are not listed");
                    diagnostics.push(Finding::bad_input("service does not exist", detail));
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

    fn subject(&self, command: &Command) -> String {
        let Command::CloudMap(request) = command else { return format!("{command:?}") };

        match &request.change {
            Change::CreateNamespace(namespace) => format!("namespace {}", namespace.name),
            Change::CreateService(service) => {
                format!("service {} in {}", service.name, service.namespace)
            }
            Change::DeleteService(id) => format!("service {id}"),
            other => format!("{other:?}"),
        }
    }

    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref::<CloudMap>() == Some(self)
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
    settings: &CloudMap,
    named: &NamedService,
    random: [u8; 32],
) -> Namespace {
    let mut namespace = Namespace::new(named.kind, &named.namespace, &settings.region, random);
    namespace.description = Some(format!("Created by {owner}").into());
    if let (NamespaceKind::Private, Some(zone)) = (named.kind, &mut namespace.zone) {
        zone.vpcs = vec![Vpc { id: settings.vpc.clone(), region: settings.region.clone() }];
    }
    namespace
}

fn new_service(
    owner: &Owner,
    settings: &CloudMap,
    namespace: &Namespace,
    named: &NamedService,
) -> Service {
    let routing = if named.is_weighted { Routing::Weighted } else { Routing::Multivalue };
    let has_dns = namespace.zone.is_some() && !named.records.is_empty();
    Service {
        namespace: namespace.id.clone(),
        name: named.name.clone(),
        consul_name: namespace.consul_name(&settings.consul_name, &named.name),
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

    /// What a source publishes: its provisioner and a single item.
    struct SourceSet {
        settings: CloudMap,
        item: Item,
    }

    /// A set with one instance for each `NAMESPACE/SERVICE`, which is also its origin.
    fn set(services: &[&str], phase: Phase, origins: Option<&[&str]>) -> SourceSet {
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
        let settings = CloudMap {
            region: "r".into(),
            vpc: "vpc-1".into(),
            consul_name: "{service}".into(),
            origins: origins.map(|origins| Arc::new(origins.iter().map(Text::new).collect())),
        };
        let item = Item { services: services.iter().map(service).collect(), ..Item::default() };
        SourceSet { settings, item }
    }

    /// Applies the changes for the set of a source; returns the services as `NAMESPACE/SERVICE`, sorted.
    fn apply(catalog: &Arc<FakeCatalog>, source: &str, set: &SourceSet) -> Vec<String> {
        let SourceSet { settings, item } = set;
        let services = settings.join(&mut [item].into_iter());
        let owner = Owner::source("ecs", source);
        let reader = catalog.access().reader;
        let random = [u8::try_from(100 + reader.view().index().0).unwrap(); 32];
        let commands = settings
            .prepare(&reader.view(), &owner, &services, Coverage::AllItems, random)
            .unwrap();
        if !commands.is_empty() {
            catalog.write_as(owner.clone(), commands);
        }
        let view = reader.view();
        assert_eq!(
            settings.prepare(&view, &owner, &services, Coverage::AllItems, [0; 32]).unwrap(),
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

    /// Each service as `NAMESPACE/SERVICE=NAME_IN_CONSUL`, sorted.
    fn consul_names(catalog: &Arc<FakeCatalog>) -> Vec<String> {
        let view = catalog.access().reader.view();
        let directory = view.cloud_map(Tenant::DEFAULT).unwrap();

        let mut all = Vec::new();
        for service in directory.services() {
            let namespace = directory.namespace(&service.namespace).unwrap();
            all.push(format!("{}/{}={}", namespace.name, service.name, service.consul_name));

            for row in directory.instances(&service.id) {
                assert_eq!(row.service, service.consul_name);
            }
        }
        all.sort();
        all
    }

    /// Stores a service `web` under that plain name, with this many tasks of a source.
    fn store_web(catalog: &Arc<FakeCatalog>, source: &str, namespace: &str, tasks: usize) {
        let owner = Owner::source("ecs", source);
        let SourceSet { settings, item } =
            set(&[&format!("{namespace}/web")], Phase::Running, None);
        let ServiceInstances { service: ServiceRef::Named(named), instances } = &item.services[0]
        else {
            unreachable!()
        };

        let namespace = new_namespace(&owner, &settings, named, [namespace.as_bytes()[0]; 32]);
        let mut service = new_service(&owner, &settings, &namespace, named);
        service.id = catalog::cloud_map::service_id(&namespace, "web");

        let mut commands = vec![
            Change::CreateNamespace(Box::new(namespace.clone())).into(),
            Change::CreateService(Box::new(service.clone())).into(),
            Command::EnsureNode(service.node()),
        ];
        for number in 0..tasks {
            let task = CloudMapInstance { id: format!("t{number}").into(), ..instances[0].clone() };
            commands.push(Command::PutInstance(Box::new(row(&service, &namespace, &task))));
        }
        catalog.write_as(owner, commands);
    }

    #[test]
    fn a_stored_service_keeps_its_name_and_a_namesake_gets_its_namespace() {
        let catalog = FakeCatalog::new(catalog::Acl::Off);
        apply(&catalog, "a", &set(&["prod/web"], Phase::Running, None));
        apply(&catalog, "a", &set(&["dev.local/Web", "prod/web"], Phase::Running, None));
        apply(&catalog, "b", &set(&["qa/web", "qa/api"], Phase::Running, None));

        let expected =
            ["dev.local/Web=Web--dev-local", "prod/web=web", "qa/api=api", "qa/web=web--qa"];
        assert_eq!(consul_names(&catalog), expected);
    }

    #[test]
    fn namesakes_that_appear_at_once_get_the_same_names_in_any_order() {
        for services in [["prod/web", "staging/web"], ["staging/web", "prod/web"]] {
            let catalog = FakeCatalog::new(catalog::Acl::Off);
            apply(&catalog, "a", &set(&services, Phase::Running, None));
            assert_eq!(consul_names(&catalog), ["prod/web=web", "staging/web=web--staging"]);
        }

        let mut unequal = set(&["dev/web", "prod/web"], Phase::Running, None);
        let tasks = &mut unequal.item.services[1].instances;
        tasks.push(CloudMapInstance { id: "t2".into(), ..tasks[0].clone() });

        let catalog = FakeCatalog::new(catalog::Acl::Off);
        apply(&catalog, "a", &unequal);
        assert_eq!(consul_names(&catalog), ["dev/web=web--dev", "prod/web=web"]);
    }

    #[test]
    fn clusters_of_one_name_in_several_regions_are_kept_apart() {
        let catalog = FakeCatalog::new(catalog::Acl::Off);
        for region in ["x", "y", "z"] {
            let mut set = set(&["prod/web"], Phase::Running, None);
            set.settings.region = region.into();
            apply(&catalog, region, &set);
        }

        let expected = ["prod/web=web", "prod/web=web--prod", "prod/web=web--prod--z"];
        assert_eq!(consul_names(&catalog), expected);
    }

    #[test]
    fn one_ecs_service_has_one_name_in_all_its_namespaces() {
        let mut set = set(&["mesh/web", "prod/web"], Phase::Running, None);
        for of in &mut set.item.services {
            let ServiceRef::Named(named) = &mut of.service else { unreachable!() };
            named.origin = "prod/service:web".into();
        }

        let catalog = FakeCatalog::new(catalog::Acl::Off);
        apply(&catalog, "a", &set);
        assert_eq!(consul_names(&catalog), ["mesh/web=web", "prod/web=web"]);
    }

    #[test]
    fn stored_services_that_share_a_name_are_separated_with_their_instances() {
        let catalog = FakeCatalog::new(catalog::Acl::Off);
        store_web(&catalog, "a", "empty", 0);
        store_web(&catalog, "a", "prod", 3);
        store_web(&catalog, "a", "staging", 2);
        store_web(&catalog, "b", "qa", 1);

        // Each source renames only its own services.
        apply(&catalog, "a", &set(&[], Phase::Running, None));
        let of_b = "qa/web=web";
        let expected = ["empty/web=web--empty", "prod/web=web", of_b, "staging/web=web--staging"];
        assert_eq!(consul_names(&catalog), expected);

        apply(&catalog, "b", &set(&[], Phase::Running, None));
        assert_eq!(consul_names(&catalog)[1..3], ["prod/web=web", "qa/web=web--qa"]);

        let view = catalog.access().reader.view();
        let directory = view.cloud_map(Tenant::DEFAULT).unwrap();
        let listed: u64 = directory.services().map(|it| directory.revision(&it.id).instances).sum();
        assert_eq!(listed, 6);
    }

    #[test]
    fn only_empty_services_of_this_source_whose_origin_is_gone_are_pruned() {
        let catalog = FakeCatalog::new(catalog::Acl::Off);
        apply(&catalog, "a", &set(&["n/gone", "n/idle", "n/used"], Phase::Running, None));
        apply(&catalog, "b", &set(&["n/foreign"], Phase::Running, None));
        let mut nodes = Vec::new();
        let used = set(&["n/used"], Phase::Staging, None);
        used.settings
            .add_nodes(
                &catalog.access().reader.view(),
                &used.settings.join(&mut [&used.item].into_iter()),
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
