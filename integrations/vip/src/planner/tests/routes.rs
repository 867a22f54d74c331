//! Plans for the routes of ports.

use super::*;
use catalog::routes::Change;
use catalog::{Token, steering};
use model::App;
use model::route::Route;
use rutter_core::RouteState;

const PORT: u16 = 5432;

/// The service `pg` has a primary on `n2` and a replica on `n3`.
fn database() -> Rig {
    let rig = rig("service_ports = true");
    rig.put(tagged("n2", "pg", "primary"));
    rig.put(tagged("n3", "pg", "replica"));
    rig
}

fn tagged(node: &str, service: &str, tag: &str) -> Instance {
    Instance { meta: None, tags: [Text::new(tag)].into(), ..instance(node, service, "") }
}

fn route(service: &str, tag: &str) -> Route {
    let mut route = Route::new(format!(":{PORT}").parse().unwrap(), service.into());
    route.tag = Some(tag.parse().unwrap());
    route
}

fn closing(service: &str, tag: &str) -> Route {
    let mut route = route(service, tag);
    route.options.closes_connections = true;
    route
}

/// A task on `n1` of an app whose second port has the service port.
fn task_of_app(service: &str) -> Instance {
    let port = |number, service_port| TaskPort {
        number,
        service_port,
        protocol: "tcp".into(),
        scope: PortScope::Host,
        ..TaskPort::default()
    };
    let app = App { id: format!("/{service}").into(), ..App::default() };
    let task = MesosTask {
        app: Some(Arc::new(app)),
        ports: vec![port(31000, 0), port(31001, PORT)],
        ..MesosTask::default()
    };

    let mut instance = tagged("n1", service, "task");
    instance.mesos = Some(Arc::new(Mesos::Task(Box::new(task))));
    instance
}

impl Rig {
    fn set(&self, route: Route) {
        self.catalog.write(vec![Change::Set(route, None).by_operator()]);
    }

    /// Each target as `ADDRESS=WEIGHT`.
    fn shares(&mut self) -> Vec<String> {
        let planned = self.planned();
        let targets = planned.plan.values().flat_map(|all| all.iter());

        targets.map(|it| format!("{}={}", it.address, it.weight)).collect()
    }

    fn route_states(&mut self) -> Vec<RouteState> {
        let in_effect = InEffect { planned: self.planned(), closed: BTreeMap::new() };

        in_effect.routes().into_iter().map(|route| route.state).collect()
    }
}

#[test]
fn an_instance_that_loses_the_tag_keeps_its_connections_until_it_ends() {
    let mut rig = database();
    rig.set(route("pg", "PRIMARY"));
    assert_eq!(rig.shares(), ["10.0.0.2:80=1"]);

    rig.put(tagged("n2", "pg", "replica"));
    assert_eq!(rig.shares(), ["10.0.0.2:80=0"]);
    assert_eq!(rig.route_states(), [RouteState::Serving(0)]);

    rig.put(tagged("n3", "pg", "primary"));
    rig.now += Duration::from_secs(3600);
    assert_eq!(rig.shares(), ["10.0.0.3:80=1", "10.0.0.2:80=0"]);

    rig.catalog.write(vec![Command::RemoveInstance("n2".into(), "pg".into())]);
    assert_eq!(rig.shares(), ["10.0.0.3:80=1"]);
}

#[test]
fn a_route_to_a_named_port_leaves_out_instances_without_it_and_keeps_connections_at_a_switch() {
    let mut rig = database();
    let port = |name: &str, number| model::NamedPort {
        name: name.into(),
        number,
        is_default: number == 80,
        ..Default::default()
    };
    let mut pooled = tagged("n3", "pg", "primary");
    pooled.name_ports(vec![port("sql", 80), port("Pooler", 6432)]).unwrap();
    rig.put(pooled);

    let mut to_pooler = route("pg", "primary");
    to_pooler.options.target_port = Some("pooler".parse().unwrap());
    rig.set(to_pooler);
    assert_eq!(rig.shares(), ["10.0.0.3:6432=1"]);

    rig.set(route("pg", "primary"));
    assert_eq!(rig.shares(), ["10.0.0.2:80=1", "10.0.0.3:80=1", "10.0.0.3:6432=0"]);
}

#[test]
fn a_switch_to_another_service_and_back_takes_one_step_each() {
    let mut rig = database();
    rig.put(tagged("n1", "mysql", "primary"));
    rig.set(route("pg", "primary"));
    rig.planned();

    rig.set(route("mysql", "primary"));
    assert_eq!(rig.shares(), ["10.0.0.1:80=1", "10.0.0.2:80=0"]);

    rig.set(route("pg", "primary"));
    assert_eq!(rig.shares(), ["10.0.0.2:80=1", "10.0.0.1:80=0"]);

    // No route names this service any more.
    rig.catalog.write(vec![Command::RemoveInstance("n1".into(), "mysql".into())]);
    assert_eq!(rig.shares(), ["10.0.0.2:80=1"]);
}

#[test]
fn a_route_that_closes_connections_spares_not_even_a_drained_instance() {
    let mut rig = database();
    rig.set(closing("pg", "primary"));
    let check = drain::check(&tagged("n2", "pg", "primary"), "", model::Timestamp(0));
    rig.catalog.write(vec![Command::PutCheck(Box::new(check))]);
    assert_eq!(rig.shares(), ["10.0.0.2:80=0"]);

    rig.put(tagged("n2", "pg", "replica"));
    rig.put(tagged("n3", "pg", "primary"));
    assert_eq!(rig.shares(), ["10.0.0.3:80=1"]);

    rig.set(closing("pg", "nobody"));
    assert!(rig.planned().plan.is_empty());
}

#[test]
fn a_service_port_is_a_route_and_can_get_a_tag() {
    let mut rig = database();
    let change = steering::Change::SetPort(PORT.try_into().ok());
    let steer = steering::Steer { service: "pg".into(), change };
    rig.catalog.write(vec![Command::Steer(Box::new(steer))]);
    assert_eq!(rig.route_states(), [RouteState::Serving(2)]);

    rig.set(route("pg", "primary"));
    assert_eq!(rig.shares(), ["10.0.0.2:80=1", "10.0.0.3:80=0"]);

    rig.catalog.write(vec![Change::Remove(route("pg", "primary").name).by_operator()]);
    assert!(rig.planned().plan.is_empty() && rig.route_states().is_empty());
}

#[test]
fn a_route_outranks_an_app_also_without_instances() {
    let mut rig = database();
    rig.put(task_of_app("shop"));
    assert_eq!(rig.shares(), ["10.0.0.1:31001=1"]);

    rig.set(closing("shop", "nobody"));
    assert!(rig.planned().plan.is_empty());

    rig.set(closing("shop", "task"));
    assert_eq!(rig.shares(), ["10.0.0.1:31001=1"], "the task's port for this service port");
}

#[test]
fn a_port_opens_on_loopback_whatever_its_group() {
    for group in [None, Some("external")] {
        let mut rig = database();
        let mut route = route("pg", "primary");
        route.options.group = group.map(|name| name.parse().unwrap());

        rig.set(route);

        let fronts = Vec::from_iter(rig.planned().plan.keys().map(|it| it.address.to_string()));
        assert_eq!(fronts, ["127.0.0.1:5432"]);
        assert_eq!(rig.shares(), ["10.0.0.2:80=1"]);
        assert_eq!(rig.route_states(), [RouteState::Serving(1)]);
    }
}

#[test]
fn a_hidden_route_and_a_port_in_use_are_reported_with_the_routes_version() {
    let mut rig = database();
    rig.set(route("pg", "primary"));
    let whole = rig.catalog.view();

    let planned = rig.planned();
    let failure = Finding::failure("port cannot be opened", "it is in use".to_owned());
    let closed = planned.plan.keys().map(|front| (*front, failure.clone())).collect();
    let routes = InEffect { planned, closed }.routes();
    assert_eq!(routes[0].state, RouteState::Refused("it is in use".to_owned()));
    assert_eq!(routes[0].modified, whole.index());

    let stranger = FakeCatalog::new(Acl::DENY).view().authorizer(&Token::new("unknown"));
    rig.planner.forget_view();
    let planned = rig.planner.follow(&Arc::new(whole.visible_to(&stranger)), rig.now);
    assert!(planned.plan.is_empty());
    assert_eq!(
        InEffect { planned, ..InEffect::default() }.routes()[0].state,
        RouteState::Unreadable
    );
}

#[test]
fn a_change_of_another_service_makes_no_new_plan() {
    let mut rig = database();
    rig.set(route("pg", "primary"));
    let before = rig.planned();

    rig.put(tagged("n1", "cache", "primary"));

    assert!(Arc::ptr_eq(&before, &rig.planned()));
}

#[test]
fn a_failed_primary_loses_its_connections_to_a_successor_or_to_silence() {
    let failure = |id| doubles::rows::check("n2", "", id, Status::Critical);

    for (route, check, has_successor, is_silent, keeps) in [
        (closing("pg", "primary"), "disk", false, false, true),
        (closing("pg", "primary"), "disk", true, false, false),
        (route("pg", "primary"), "disk", true, false, true),
        (route("pg", "primary"), "serfHealth", true, false, true),
        (route("pg", "primary"), "serfHealth", false, true, false),
    ] {
        let mut rig = database();
        rig.set(route);
        let primary = rig.planned().plan.values().next().unwrap()[0].address;

        rig.catalog.write(vec![failure(check)]);
        if has_successor {
            rig.put(tagged("n3", "pg", "primary"));
        }
        if is_silent {
            let watched = rig.planned().on_failed_nodes();
            rig.planner.set_silent(watched);
        }

        let has_primary = rig.shares().contains(&format!("{primary}=0"));
        assert_eq!(has_primary, keeps, "{check} {has_successor} {is_silent}");
    }
}
