//! Builds a catalog with the rows that agents, sources and the leader write for each case.
//!
//! The ids of checks are spelled out, because they are stored and must keep their meaning across versions.

use std::sync::Arc;
use std::time::SystemTime;

use catalog::assessment::Reason;
use catalog::cloud_map::{Change, service_id};
use catalog::{Command, Entry, NodeKey, Outcome, View};
use model::cloud_map::{
    DnsConfig, HealthConfig, Namespace, NamespaceKind, RecordType, Routing, Service, attribute,
};
use model::{
    App, Check, DefinedApp, Index, Instance, Mesos, MesosTask, Node, Owner, Phase, PortScope, Row,
    Status, TaskPort, Tenant, Text, TextMap, Timestamp,
};

use crate::cases::{Case, Condition, Origin, Place};

/// The port of all instances.
pub const PORT: u16 = 31_000;

/// The namespace of the services of ECS.
pub const NAMESPACE: &str = "matrix.example";

/// A catalog under construction.
pub struct Catalog {
    pub view: View,
    namespace: Namespace,
}

impl Catalog {
    pub fn new() -> Catalog {
        let namespace = Namespace::new(NamespaceKind::Public, NAMESPACE, "us-east-1", [7; 32]);
        let creation = Change::CreateNamespace(Box::new(namespace.clone()));

        let mut catalog = Catalog { view: View::default(), namespace };
        catalog.write(Owner::http(), creation.into());
        catalog
    }

    /// A catalog with all instances of these cases.
    pub fn of(cases: &[Case]) -> Catalog {
        let mut catalog = Catalog::new();

        for &case in cases {
            for &place in case.places() {
                let row = catalog.add_instance(case, place);
                catalog.impose(&row, case.condition);
            }
            catalog.add_instance(case, Place::Neighbour);
        }

        catalog
    }

    /// The present version of a row.
    pub fn current(&self, row: &Instance) -> Arc<Row<Instance>> {
        let key = NodeKey::new(Tenant::DEFAULT, &row.node).instance(&row.id);
        Arc::clone(self.view.instance(&key).ok().flatten().expect("the row was written"))
    }

    /// Adds a healthy instance.
    pub fn add_instance(&mut self, case: Case, place: Place) -> Arc<Row<Instance>> {
        if case.origin.is_ecs() {
            let instance = self.ecs_task(case, place);
            return self.put(Owner::source("ecs", "main"), instance);
        }

        let address = case.address(place);
        let name = address.replace('.', "-");
        let node = Node { name: name.as_str().into(), address: address.into(), ..Node::default() };
        self.write(Owner::http(), Command::PutNode(node));

        let plain = Instance {
            node: name.as_str().into(),
            id: name.as_str().into(),
            service: case.service(place).as_str().into(),
            port: PORT.into(),
            meta: Some(labels(case, place)),
            ..Instance::default()
        };
        if case.origin == Origin::Catalog {
            return self.put(Owner::http(), plain);
        }

        // An instance stays unconfirmed only while its source has a lease, and is not read.
        let is_unconfirmed = case.condition == Condition::Has(Reason::Unconfirmed);
        let source = if is_unconfirmed { "unread" } else { "main" };

        let in_mesos = self.put(Owner::source("mesos", source), task(&plain, case, place, None));
        if case.origin == Origin::Mesos {
            return in_mesos;
        }

        let app = App {
            id: format!("/{}", plain.service).into(),
            service_ports: vec![case.service_port(place)],
            ..App::default()
        };
        self.put(Owner::source("marathon", source), task(&plain, case, place, Some(app)))
    }

    fn ecs_task(&mut self, case: Case, place: Place) -> Instance {
        let name = case.service(place);
        let records = vec![(RecordType::A, 10)];
        let service = Service {
            id: service_id(&self.namespace, &name),
            namespace: self.namespace.id.clone(),
            name: name.as_str().into(),
            consul_name: name.as_str().into(),
            dns: Some(DnsConfig { routing: Routing::Multivalue, records }),
            health: if case.origin == Origin::Ecs {
                HealthConfig::Custom
            } else {
                HealthConfig::None
            },
            ..Service::default()
        };

        if place != Place::Neighbour {
            self.write(Owner::http(), Change::CreateService(Box::new(service.clone())).into());
            let node = Node { name: service.node(), ..Node::default() };
            self.write(Owner::http(), Command::PutNode(node));
        }

        service.instance(&self.namespace, &format!("task-{}", place as u8), labels(case, place))
    }

    /// Puts an instance into a condition.
    pub fn impose(&mut self, row: &Row<Instance>, condition: Condition) {
        match condition {
            Condition::Healthy => {}
            Condition::Has(reason) => self.cause(row, reason),
            Condition::InMesos(reason) => self.cause(&self.mesos_row(row), reason),
            Condition::UserCheck(id) => self.add_check(Owner::http(), critical(row, id)),
        }
    }

    fn cause(&mut self, row: &Row<Instance>, reason: Reason) {
        let user = Owner::http();
        let leader = Owner::leader();
        let source = row.owner.clone();

        match reason {
            Reason::Staging => self.set_phase(row, Phase::Staging),
            Reason::Unreachable => self.set_phase(row, Phase::Unreachable),
            Reason::Killing => self.set_phase(row, Phase::Killing),
            Reason::HostDraining => self.set_phase(row, Phase::Draining),
            Reason::NotReady => self.set_phase(row, Phase::Unhealthy),
            Reason::NoAddress => self.add_check(source, critical(row, "ID:phase")),
            Reason::UnhealthyInMesos => self.set_phase(&self.mesos_row(row), Phase::Unhealthy),
            Reason::DrainingInMesos => self.set_phase(&self.mesos_row(row), Phase::Draining),

            Reason::NodeMaintenance => self.add_check(user, of_node(row, "_node_maintenance")),
            Reason::Maintenance => self.add_check(user, critical(row, "_service_maintenance:ID")),
            Reason::Drained => self.add_check(user, critical(row, "_drain:ID")),

            Reason::Flapping => self.add_check(leader, flapping(row)),
            Reason::SourceStale => self.add_check(leader, critical(row, "ID:stale")),
            Reason::Unconfirmed => self.add_check(leader, critical(row, "ID:machine-gone")),
            Reason::UnconfirmedByMarathon => self.define_app(row),
            // An import writes it in this way. The leader would remove its own check from a node that is no member.
            Reason::AgentDown => self.add_check(user, of_node(row, "serfHealth")),

            Reason::NodeCritical => self.add_check(user, of_node(row, "disk")),
            Reason::NodeWarning => self.add_check(user, warning(of_node(row, "load"))),
            Reason::Warning => self.add_check(user, warning(critical(row, "ID:latency"))),
            Reason::Critical => self.add_check(source, critical(row, "ID:health")),
            Reason::PartlyCritical => {
                self.cause(row, Reason::Critical);
                let passing = Check { status: Status::Passing, ..critical(row, "ID:health-2") };
                self.add_check(source, passing);
            }
        }
    }

    /// Lets a Marathon source know the app of a task, but not the task.
    fn define_app(&mut self, row: &Instance) {
        let (path, _) = row.task().and_then(|task| task.id.split_once('.')).expect("a task's id");
        let app = DefinedApp {
            app: Arc::new(App { id: format!("/{path}").into(), ..App::default() }),
            service: row.service.clone(),
            labels: row.meta.clone().unwrap_or_default(),
            is_suspended: false,
        };

        self.write(Owner::source("marathon", "main"), Command::PutApp(Box::new(app)));
    }

    fn set_phase(&mut self, row: &Row<Instance>, phase: Phase) {
        let mut instance = row.claim.clone();
        instance.phase = phase;
        self.put(row.owner.clone(), instance);

        let check = critical(row, "ID:phase");
        match phase {
            // ECS has no check for these.
            Phase::Draining | Phase::Unreachable if !row.is_task() => {
                self.write(row.owner.clone(), Command::RemoveCheck(check.node, check.id));
            }
            Phase::Draining => self.add_check(row.owner.clone(), warning(check)),
            _ => self.add_check(row.owner.clone(), check),
        }
    }

    fn mesos_row(&self, row: &Row<Instance>) -> Arc<Row<Instance>> {
        self.current(self.view.rows_of_task(Tenant::DEFAULT, row).mesos.expect("Mesos lists it"))
    }

    fn put(&mut self, owner: Owner, instance: Instance) -> Arc<Row<Instance>> {
        self.write(owner, Command::PutInstance(Box::new(instance.clone())));
        self.current(&instance)
    }

    fn add_check(&mut self, owner: Owner, check: Check) {
        self.write(owner, Command::PutCheck(Box::new(check)));
    }

    fn write(&mut self, owner: Owner, command: Command) {
        let entry = Entry { owner, ..Entry::new(now(), vec![command]) };
        let applied = catalog::apply(&self.view, [(Index(self.view.index().0 + 1), entry)]);

        assert!(matches!(applied.outcomes[..], [Outcome::Done(_)]), "{:?}", applied.outcomes);
        self.view = applied.view;
    }
}

fn now() -> Timestamp {
    let since_1970 = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set");
    Timestamp(since_1970.as_secs() * 1000)
}

/// The labels that publish an instance in every sink.
fn labels(case: Case, place: Place) -> TextMap {
    let labels = [
        ("HAPROXY_GROUP", "external".to_owned()),
        ("HAPROXY_0_PORT", case.service_port(place).to_string()),
        ("VIP_0", format!("/{}:80", case.service(place))),
        (attribute::IPV4, case.address(place)),
        (attribute::PORT, PORT.to_string()),
    ];
    labels.into_iter().map(|(name, value)| (Text::new(name), Text::from(value))).collect()
}

/// The instance as a task: with an app in Marathon's row, and without one in Mesos's row.
fn task(plain: &Instance, case: Case, place: Place, app: Option<App>) -> Instance {
    let source = if app.is_some() { "marathon" } else { "mesos" };
    let framework = if case.origin == Origin::Marathon { "marathon" } else { "other" };

    let port = TaskPort {
        number: PORT,
        protocol: "tcp".into(),
        scope: PortScope::Host,
        service_port: case.service_port(place),
        labels: labels(case, place),
        ..TaskPort::default()
    };
    let task = MesosTask {
        id: format!("{}.1", plain.id).into(),
        name: plain.service.text().clone(),
        framework: framework.into(),
        agent: "agent-S1".into(),
        host_addresses: vec![case.address(place).parse().expect("it is an address")],
        host_ports: vec![PORT],
        ports: vec![port],
        app: app.map(Arc::new),
        ..MesosTask::default()
    };

    let mut instance = plain.clone();
    instance.id = format!("{source}:{}", plain.id).as_str().into();
    instance.mesos = Some(Arc::new(Mesos::Task(Box::new(task))));
    instance
}

/// A critical check of an instance. `ID` in its id stands for the instance.
fn critical(row: &Instance, id: &str) -> Check {
    Check { instance: row.id.clone(), ..of_node(row, &id.replace("ID", row.id.as_str())) }
}

/// A critical check of an instance's node.
fn of_node(row: &Instance, id: &str) -> Check {
    Check { node: row.node.clone(), id: id.into(), status: Status::Critical, ..Check::default() }
}

fn warning(check: Check) -> Check {
    Check { status: Status::Warning, ..check }
}

/// The check of a suppression that has just begun.
fn flapping(row: &Instance) -> Check {
    let Timestamp(now) = now();
    let end = now + 600_000;

    let mut check = critical(row, "_flapping:ID");
    check.notes =
        format!("failures=3 first={now} began={now} up_since={now} end={end} index=1").into();
    check
}
