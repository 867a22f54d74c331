//! Plans for catalogs.

mod routes;

use super::*;
use crate::explanation::InEffect;
use crate::settings::tests::read;
use catalog::{Acl, Command, drain};
use doubles::FakeCatalog;
use model::{Check, Instance, Mesos, MesosTask, Node, PortScope, Status, TaskPort, Weights};
use rutter_core::{AtEdge, CatalogReader};
use std::time::Duration;

struct Rig {
    catalog: Arc<FakeCatalog>,
    planner: Planner,
    now: Instant,
}

/// Nodes `n1` and `n2` are in one zone, `n3` in another; this one is `n1`.
fn rig(block: &str) -> Rig {
    let catalog = FakeCatalog::new(Acl::Off);
    let options = read(block).0;
    for (number, zone) in [(1, "a"), (2, "a"), (3, "b")] {
        catalog.write(vec![Command::PutNode(Node {
            name: format!("n{number}").as_str().into(),
            address: format!("10.0.0.{number}").into(),
            meta: Some([(Text::new("availability_zone"), Text::new(zone))].into_iter().collect()),
            ..Node::default()
        })]);
    }
    catalog.write(vec![Command::PutVipRange(options.ranges[0], options.address_hold)]);
    Rig {
        catalog,
        planner: Planner::new(options, "n1".into(), BTreeSet::new()),
        now: Instant::now(),
    }
}

fn instance(node: &str, service: &str, label: &str) -> Instance {
    let meta = Some([(Text::new("VIP_0"), Text::new(label))].into_iter().collect());
    Instance {
        node: node.into(),
        id: service.into(),
        service: service.into(),
        port: 80,
        meta,
        ..Instance::default()
    }
}

/// A task of Mesos whose port has a virtual IP.
fn task(node: &str) -> Instance {
    let port = TaskPort {
        number: 31000,
        protocol: "tcp".into(),
        scope: PortScope::Host,
        labels: [(Text::new("VIP_0"), Text::new("/web:80"))].into_iter().collect(),
        ..TaskPort::default()
    };
    let task =
        MesosTask { framework: "marathon".into(), ports: vec![port], ..MesosTask::default() };

    let mut instance = Instance {
        node: node.into(),
        id: "web".into(),
        service: "web".into(),
        ..Instance::default()
    };
    instance.mesos = Some(Arc::new(Mesos::Task(Box::new(task))));
    instance
}

impl Rig {
    fn put(&self, instance: Instance) {
        self.catalog.write(vec![Command::PutInstance(Box::new(instance))]);
    }

    fn planned(&mut self) -> Arc<Planned> {
        self.planner.follow(&self.catalog.view(), self.now)
    }

    /// The weight of each target, and whether it is near.
    fn targets(&mut self) -> Vec<(u16, bool)> {
        self.planned()
            .plan
            .values()
            .flat_map(|all| all.iter())
            .map(|it| (it.weight, it.is_near))
            .collect()
    }
}

#[test]
fn prefer_selects_the_endpoints_on_this_node_or_in_its_zone() {
    for (prefer, near) in [("none", 0), ("node", 1), ("availability_zone", 2)] {
        let mut rig = rig(&format!("prefer = {prefer:?}"));
        ["n1", "n2", "n3"].into_iter().for_each(|node| rig.put(instance(node, "web", "web:80")));
        assert_eq!(rig.targets(), [0, 1, 2].map(|at| (1, at < near)), "{prefer}");
    }
}

#[test]
fn a_name_is_not_served_at_an_address_of_this_machine() {
    let mut rig = rig("");
    rig.put(instance("n1", "web", "web:80"));
    let assigned = rig.planned().addresses.clone();
    rig.planner.set_own(assigned);
    let planned = rig.planned();
    assert_eq!((planned.plan.len(), planned.addresses.len(), planned.refused.len()), (0, 0, 1));
}

/// The states of an instance on `n2`, if these fronts could not be opened.
fn states(rig: &mut Rig, id: &str, closed: &[Front]) -> Vec<AtEdge> {
    let failure = Finding::failure("port cannot be opened", "it is in use".to_owned());
    let closed = closed.iter().map(|front| (*front, failure.clone())).collect();
    let in_effect = InEffect { planned: rig.planned(), closed };

    let key = NodeKey::new(TENANT, &"n2".into()).instance(&id.into());
    in_effect.explain(&BTreeSet::from([key])).into_iter().map(|(_, state)| state).collect()
}

#[test]
fn an_instance_is_explained_as_served_or_refused_only_if_it_asks_for_a_front() {
    let mut rig = rig("");
    rig.put(instance("n2", "web", "web:80"));
    rig.put(instance("n2", "stray", "10.0.0.3:80"));
    rig.put(Instance { meta: None, ..instance("n2", "plain", "") });

    assert!(states(&mut rig, "web", &[])[0].is_served);
    assert_eq!(states(&mut rig, "plain", &[]), []);

    let stray = states(&mut rig, "stray", &[]);
    assert!(stray[0].is_refusal() && stray[0].diagnostics[0].contains("10.0.0.3"), "{stray:?}");

    let all_fronts = Vec::from_iter(rig.planned().plan.keys().copied());
    let closed = states(&mut rig, "web", &all_fronts);
    assert!(closed[0].is_refusal() && closed[0].diagnostics == ["it is in use"], "{closed:?}");
}

#[test]
fn high_weights_are_scaled_and_none_becomes_zero() {
    let mut rig = rig("");
    for (node, passing) in [("n1", 1000), ("n2", 500), ("n3", 1)] {
        let mut instance = instance(node, "web", "web:80");
        instance.weights = Weights { passing, warning: 1 };
        rig.put(instance);
    }
    assert_eq!(rig.targets(), [(100, false), (50, false), (1, false)]);
}

#[test]
fn a_task_is_a_last_resort_while_its_agent_is_down_and_until_its_source_confirms_it() {
    let critical = |instance: &str, id: &str| Check {
        node: "n1".into(),
        id: id.into(),
        instance: instance.into(),
        status: Status::Critical,
        ..Check::default()
    };

    for check in [critical("", "serfHealth"), critical("web", "web:agent-returned")] {
        let mut rig = rig("");
        rig.put(task("n1"));
        rig.catalog.write_as(model::Owner::leader(), vec![Command::PutCheck(Box::new(check))]);
        assert_eq!(rig.targets(), [(1, false)]);

        rig.put(task("n2"));
        assert_eq!(rig.targets(), [(0, false), (1, false)]);
    }
}

#[test]
fn only_a_drained_endpoint_keeps_its_connections_after_its_removal() {
    let mut rig = rig("");
    ["n1", "n2"].into_iter().for_each(|node| rig.put(instance(node, "web", "web:80")));
    let check = drain::check(&instance("n1", "web", ""), "", model::Timestamp(0));
    rig.catalog.write(vec![Command::PutCheck(Box::new(check))]);
    assert_eq!(rig.targets(), [(0, false), (1, false)]);
    let addresses = rig.planned().addresses.clone();
    rig.catalog.write(["n1", "n2"].map(|node| Command::RemoveNode(node.into())).into());
    assert_eq!(rig.targets(), [(0, false)]);
    rig.now += Duration::from_secs(60);
    assert_eq!((rig.targets(), &rig.planned().addresses), (vec![], &addresses), "the name is held");
}

#[test]
fn by_default_no_label_diverts_an_address() {
    let mut rig = rig("");

    for (service, label) in [("a", "192.0.2.7:443"), ("b", "127.0.0.1:6379"), ("c", "11.0.0.9:80")]
    {
        rig.put(instance("n2", service, label));
    }

    let planned = rig.planned();
    assert!(planned.plan.is_empty() && planned.addresses.is_empty(), "{planned:?}");
    assert_eq!(planned.refused.len(), 3);
}

#[test]
fn an_explicit_address_that_cannot_be_served_costs_only_itself() {
    let mut rig = rig(r#"explicit_ranges = ["10.0.0.0/7"]"#);
    rig.put(instance("n1", "named", "web:80"));
    let taken =
        rig.planned().plan.keys().map(|front| front.address.to_string()).collect::<String>();
    for (service, label) in
        [("a", "8.8.8.8:53"), ("b", "10.0.0.3:22"), ("c", &taken), ("d", "10.9.0.1:80")]
    {
        rig.put(instance("n2", service, label));
    }
    let planned = rig.planned();
    let causes: Vec<&str> = planned.refused.iter().map(|(_, it)| it.cause).collect();
    assert_eq!(causes, ["address is not allowed", "address is not allowed", "address is taken"]);
    assert_eq!(planned.plan.len(), 2);
}
