//! From tasks and what they refer to, to the set.

mod ports;

use super::*;
use crate::documents::{
    Addresses, Connect, ContainerDefinition, Definition, Deployment, Host, Network, PortMapping,
    Registry, Service,
};
use crate::settings::tests::read;
use rutter_core::{CloudMapInstance, Finding, ServiceInstances, ServiceRef};
use serde_json::json;
use std::any::Any;

const NOW: Duration = Duration::from_secs(1);

/// One task, with everything that it refers to.
#[derive(Clone)]
struct Case {
    task: Task,
    definition: Definition,
    service: Service,
    host: Host,
}

/// A task of the service `Web.1` whose container `app` has these ports, each bound to the host's 30000 + port.
fn case(network: Network, ports: &[u16]) -> Case {
    let bindings: Vec<_> = ports
        .iter()
        .map(|port| json!({ "containerPort": port, "hostPort": 30000 + port }))
        .collect();
    let task = json!({
        "taskArn": "task/Prod/t1", "clusterArn": "arn:aws:ecs:r:1:cluster/Prod", "group": "service:Web.1",
        "lastStatus": "RUNNING", "taskDefinitionArn": "web:1", "startedBy": "ecs-svc/1",
        "containerInstanceArn": "container-instance/Prod/h1",
        "attachments": [{ "type": "eni", "details": [{ "name": "privateIPv4Address", "value": "10.0.0.1" }] }],
        "containers": [{ "name": "app", "networkBindings": bindings }],
    });
    let ports = ports.iter().map(|port| PortMapping {
        name: format!("p{port}").into(),
        container_port: *port,
        is_udp: false,
    });
    let container =
        ContainerDefinition { name: "app".into(), ports: ports.collect(), ..Default::default() };
    Case {
        task: serde_json::from_value(task).unwrap(),
        definition: Definition { family: "web".into(), network, containers: vec![container] },
        service: Service { name: "Web.1".into(), is_active: true, ..Service::default() },
        host: Host { machine_id: "i-1".into(), ..Host::default() },
    }
}

impl Case {
    fn labelled(mut self, labels: &[(&str, &str)]) -> Case {
        let labels =
            labels.iter().map(|(key, value)| (format!("discovery.{key}").into(), Text::new(value)));
        self.definition.containers[0].labels = labels.collect();
        self
    }

    fn registered(mut self, arn: &str, port: u16, container_port: u16) -> Case {
        self.service.registry =
            Some(Registry { arn: arn.into(), port, container_port, container_name: "app".into() });
        self
    }

    /// What is known after a poll, before any lookup.
    fn polled(&self, block: &str) -> Known {
        let mut known = Known::new(read(block).0.rules, "r".into());
        known.set_clusters(&["Prod".into()], NOW);
        let described = Descriptions { found: vec![self.task.clone()], ..Default::default() };
        let services = Ok(Descriptions { found: vec![self.service.clone()], ..Default::default() });
        let listed = vec![self.task.task_arn.clone()];
        known.apply_services("Prod", services);
        known.apply_poll("Prod", Ok(Polled { listed, described }), [NOW; 2]);
        known
    }

    /// The set after all lookups, of which those fail that `fails` selects.
    fn complete(&self, known: &mut Known, fails: fn(&Lookup) -> bool) -> Set {
        loop {
            let set = known.set(&|id| id == "srv-local", NOW);
            let due = std::mem::take(&mut known.due);
            if due.is_empty() {
                return set;
            }
            for lookup in due {
                let found = match lookup {
                    _ if fails(&lookup) => Err(Finding::failure("failed", String::new())),
                    Lookup::Definition(_) => Ok(Found::Definition(self.definition.clone())),
                    Lookup::Host(..) => Ok(Found::Host(self.host.clone())),
                    Lookup::Machine { .. } => Ok(Found::Machine(Addresses::among(["10.9.0.1"]))),
                    Lookup::DefaultNamespace(_) => Ok(Found::Namespace("arn:ns".into())),
                    Lookup::Namespace(_) => Ok(Found::Namespace("mesh".into())),
                    _ => Ok(Found::Nothing),
                };
                known.record(&lookup, found, NOW);
            }
        }
    }

    fn set(&self, block: &str) -> Set {
        self.complete(&mut self.polled(block), |_| false)
    }
}

/// The instances and the diagnostics of a set, such as `web.prod [A] 10.0.0.1:80 Running`.
fn shown(set: &Set) -> String {
    let mut services: Vec<_> = set.items().flat_map(|item| &item.services).collect();
    services.sort_by_key(|it| it.service.key());
    let instances = services.iter().flat_map(|ServiceInstances { service, instances }| {
        let service = match service {
            ServiceRef::Id(id) => id.to_string(),
            ServiceRef::Named(is) => {
                let types: Vec<_> = is.records.iter().map(|(kind, _)| kind).collect();
                format!("{}.{} {types:?}", is.name, is.namespace)
            }
        };
        instances.iter().map(move |CloudMapInstance { attributes, phase, .. }| {
            let [ip, port] = ["AWS_INSTANCE_IPV4", "AWS_INSTANCE_PORT"]
                .map(|key| attributes.get(key).cloned().unwrap_or_default());
            format!("{service} {ip}:{port} {phase:?}")
        })
    });
    instances
        .chain(set.diagnostics().iter().map(|one| one.cause.to_owned()))
        .collect::<Vec<_>>()
        .join("; ")
}

#[track_caller]
fn check(block: &str, case: Case, expected: &str) {
    assert_eq!(shown(&case.set(block)), expected);
}

#[test]
fn the_records_of_a_service_depend_on_the_network_mode_and_the_ports() {
    use Network::{Awsvpc, Bridge, Host};
    check("", case(Awsvpc, &[]), "web-1.prod.local [A] 10.0.0.1: Running");
    check("", case(Awsvpc, &[80, 80]), "web-1.prod.local [A, Srv] 10.0.0.1:80 Running");
    check("", case(Awsvpc, &[80, 81]), "web-1.prod.local [A] 10.0.0.1:80 Running");
    check("", case(Bridge, &[80]), "web-1.prod.local [A, Srv] 10.9.0.1:30080 Running");
    check("", case(Bridge, &[80, 81]), "web-1.prod.local [Srv] 10.9.0.1:30080 Running");
    check(r#"namespace = "{region}.ecs""#, case(Host, &[]), "web-1.r.ecs [A] 10.9.0.1: Running");
    check("", case(Network::None, &[]), "");
}

#[test]
fn a_host_outside_of_ec2_needs_an_attribute_or_a_setting() {
    let external = |attribute: &str| {
        let host =
            Host { machine_id: "mi-1".into(), attribute: attribute.into(), is_draining: true };
        Case { host, ..case(Network::Bridge, &[]) }
    };
    check("", external("10.1.1.1"), "web-1.prod.local [A] 10.1.1.1: Draining");
    for name in ["h1", "mi-1", "rack"] {
        let block = format!(r#"hosts {{ "{name}" = ["10.2.2.2"] }}"#);
        check(&block, external("rack"), "web-1.prod.local [A] 10.2.2.2: Draining");
    }
    check("", external(""), "web-1.prod.local [A] : Staging; task has no address");
}

#[test]
fn a_registry_is_found_in_the_table_or_in_the_catalog_or_the_next_mode_applies() {
    let awsvpc = || case(Network::Awsvpc, &[80]);
    let bridge = || case(Network::Bridge, &[80]);
    check("", awsvpc().registered("service/srv-local", 0, 0), "srv-local 10.0.0.1:80 Running");
    check("", awsvpc().registered("service/srv-local", 443, 0), "srv-local 10.0.0.1:443 Running");
    check("", bridge().registered("service/srv-local", 0, 80), "srv-local 10.9.0.1:30080 Running");
    check(
        "",
        bridge().registered("service/srv-local", 0, 81),
        "srv-local 10.9.0.1: Staging; task has no port",
    );
    let table = r#"registries { "service/srv-local" = ["ns/api"] }"#;
    check(table, awsvpc().registered("service/srv-local", 0, 0), "api.ns [A] 10.0.0.1:80 Running");
    let far = || awsvpc().registered("service/srv-far", 0, 0);
    check("", far(), "web-1.prod.local [A, Srv] 10.0.0.1:80 Running; registry is unknown");
    let set = far().set(r#"map = ["registry"]"#);
    assert_eq!((shown(&set).as_str(), set.ended.iter().count()), ("registry is unknown", 1));
}

#[test]
fn labels_and_tags_name_the_service_and_its_records() {
    let with = |labels: &[(&str, &str)]| {
        case(Network::Bridge, &[80, 81]).labelled(&[&[("service", "api")], labels].concat())
    };
    check("", with(&[]), "api.prod.local [Srv] 10.9.0.1:30080 Running");
    check(
        "",
        with(&[("port", "81"), ("namespace", "ns")]),
        "api.ns [A, Srv] 10.9.0.1:30081 Running",
    );
    check(
        "",
        with(&[("records", "srv, aaaa")]),
        "api.prod.local [Aaaa, Srv] 10.9.0.1:30080 Running",
    );
    let mut tagged = with(&[]);
    tagged.task.tags.insert("discovery.service".into(), "tagged".into());
    check("", tagged, "tagged.prod.local [Srv] 10.9.0.1:30080 Running");
    for wrong in
        [("service", "a b"), ("namespace", ""), ("port", "0"), ("ttl", "-1"), ("records", "A,MX")]
    {
        check(r#"map = ["label"]"#, with(&[wrong]), "label cannot be used");
    }
}

#[test]
fn a_task_without_a_service_is_listed_only_in_the_mode_family() {
    let mut alone = case(Network::Awsvpc, &[]);
    alone.task.group = "family:Batch".into();
    check("", alone.clone(), "");
    check(r#"map = ["family"]"#, alone, "batch.prod.local [A] 10.0.0.1: Running");
}

#[test]
fn the_names_of_service_connect_are_added() {
    let with = |namespace: &str, port: &str| {
        let mut case = case(Network::Awsvpc, &[80, 81]);
        let connect = Connect {
            namespace: namespace.into(),
            services: vec![(port.into(), "admin".into())],
            aliases: Vec::new(),
        };
        case.service.deployments =
            vec![Deployment { connect: Some(connect), ..Deployment::default() }];
        case
    };
    let only = "map = [] service_connect = true";
    check(only, with("ns", "p81"), "admin.ns [A, Srv] 10.0.0.1:81 Running");
    check(only, with("arn:ns", "p81"), "admin.prod.local [A, Srv] 10.0.0.1:81 Running");
    check(
        &format!("{only} read_cloud_map = true"),
        with("", "p81"),
        "admin.mesh [A, Srv] 10.0.0.1:81 Running",
    );
    check(only, with("ns", "other"), "Service Connect cannot be used");
    let both = "admin.ns [A, Srv] 10.0.0.1:81 Running; web-1.prod.local [A] 10.0.0.1:80 Running";
    check("service_connect = true", with("ns", "p81"), both);
}

#[test]
fn an_instance_has_the_attributes_of_ecs_and_the_registry_of_its_task_set() {
    let mut case = case(Network::Bridge, &[80]).registered("service/srv-local", 0, 80);
    let id = "ecs-svc/1".into();
    let external_id = "blue".into();
    let registry = case.service.registry.take();
    case.service.deployments =
        vec![Deployment { id, external_id, registry, ..Deployment::default() }];
    case.task.availability_zone = "r-a".into();
    let set = case.set("named_ports = true");
    let ServiceInstances { service, instances } = &set.items().next().unwrap().services[0];
    assert_eq!(*service, ServiceRef::Id("srv-local".into()));
    let attributes: Vec<_> =
        instances[0].attributes.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let expected = "AVAILABILITY_ZONE=r-a AWS_INIT_HEALTH_STATUS=HEALTHY AWS_INSTANCE_IPV4=10.9.0.1 \
        AWS_INSTANCE_PORT=30080 EC2_INSTANCE_ID=i-1 ECS_CLUSTER_NAME=Prod ECS_SERVICE_NAME=Web.1 \
        ECS_TASK_DEFINITION_FAMILY=web ECS_TASK_SET_EXTERNAL_ID=blue PORT_p80=30080 REGION=r";
    assert_eq!((instances[0].id.as_str(), attributes.join(" ").as_str()), ("t1", expected));
}

#[test]
fn a_failed_lookup_makes_the_set_partial_or_leaves_the_earlier_rows() {
    let case = case(Network::Bridge, &[]);
    let mut known = case.polled("prune_services = true");
    let set = case.complete(&mut known, |lookup| matches!(lookup, Lookup::Machine { .. }));
    assert_eq!(
        (shown(&set).as_str(), set.is_partial()),
        ("failed; task cannot be registered", true)
    );
    let provisioner: &dyn Any = set.provisioner.as_deref().unwrap();
    assert_eq!(provisioner.downcast_ref::<CloudMap>().unwrap().origins, None, "nothing is pruned");

    let mut known = case.polled("");
    case.complete(&mut known, |_| false);
    let mut changed = Task { task_definition_arn: "web:2".into(), ..case.task.clone() };
    assert!(known.apply_event(changed.clone(), NOW));
    assert_eq!(
        shown(&case.complete(&mut known, |_| true)),
        "web-1.prod.local [A] 10.9.0.1: Running; failed"
    );
    changed.desired_status = "STOPPED".into();
    assert!(known.apply_event(changed, NOW));
    assert_eq!(
        shown(&case.complete(&mut known, |_| true)),
        "web-1.prod.local [A] 10.9.0.1: Killing; failed"
    );
}

#[test]
fn the_tasks_of_a_cluster_that_is_not_read_become_unhealthy_only_if_that_is_configured() {
    let case = case(Network::Awsvpc, &[]);
    for (block, seconds, phase) in [
        ("", 9999, "Running"),
        (r#"stale_after = "1m""#, 61, "Running"),
        (r#"stale_after = "1m""#, 62, "Unhealthy"),
    ] {
        let mut known = case.polled(block);
        case.complete(&mut known, |_| false);
        known.apply_poll(
            "Prod",
            Err(Finding::failure("", String::new())),
            [Duration::from_secs(seconds); 2],
        );
        let set = known.set(&|_| false, NOW);
        assert!(shown(&set).ends_with(phase), "{block} after {seconds} s: {}", shown(&set));
    }
}

#[test]
fn events_of_other_clusters_and_regions_are_ignored() {
    let case = case(Network::Awsvpc, &[]);
    for arn in [
        "arn:aws:ecs:r:1:cluster/other",
        "arn:aws:ecs:far:1:cluster/Prod",
        "arn:aws:ecs:r:2:cluster/Prod",
    ] {
        assert!(
            !case
                .polled("")
                .apply_event(Task { cluster_arn: arn.into(), ..case.task.clone() }, NOW),
            "{arn}"
        );
    }
}

#[test]
fn an_alias_of_service_connect_is_served_within_its_namespace() {
    for (alias, expected) in
        [("Orders", "Orders.ns"), ("a.b.ns", "a.b.ns"), ("a.example.com", "a.example.com.ns")]
    {
        let mut case = case(Network::Awsvpc, &[80]);
        let connect = Connect {
            namespace: "ns".into(),
            services: Vec::new(),
            aliases: vec![("p80".into(), alias.into())],
        };
        case.service.deployments =
            vec![Deployment { connect: Some(connect), ..Deployment::default() }];
        let diagnostic =
            if alias.ends_with(".com") { "; name of Service Connect differs" } else { "" };
        check(
            "map = [] service_connect = true",
            case,
            &format!("{expected} [A, Srv] 10.0.0.1:80 Running{diagnostic}"),
        );
    }
}

#[test]
fn a_container_that_is_not_essential_decides_no_health() {
    for (is_optional, phase) in [(true, "Running"), (false, "Unhealthy")] {
        let mut case = case(Network::Awsvpc, &[]);
        case.definition.containers[0].is_optional = is_optional;
        case.task.containers[0].health_status = "UNHEALTHY".into();
        check("", case, &format!("web-1.prod.local [A] 10.0.0.1: {phase}"));
    }
}

#[test]
fn a_task_that_was_never_read_retains_only_its_own_rows_from_before_the_start() {
    let case = case(Network::Awsvpc, &[]);
    let mut known = case.polled("");
    let listed = vec![case.task.task_arn.clone(), "task/Prod/odd".into()];
    let described =
        Descriptions { unreadable: [("odd".into(), "why".into())].into(), ..Default::default() };
    known.apply_poll("Prod", Ok(Polled { listed, described }), [NOW; 2]);

    let set = case.complete(&mut known, |_| false);
    assert_eq!(shown(&set), "web-1.prod.local [A] 10.0.0.1: Running; description cannot be read");

    for (cluster, id, is_retained) in [
        ("Prod", "odd", true),
        ("Prod", "t2", false),
        ("Prod", "lb-1", true),
        ("other", "lb-1", false),
    ] {
        let meta = [(Text::new("ECS_CLUSTER_NAME"), Text::new(cluster))].into_iter().collect();
        let row = Instance { id: id.into(), meta: Some(meta), ..Instance::default() };
        assert_eq!(set.may_lack(&row), is_retained, "{id} in {cluster}");
    }
}
