//! The routes of the catalog, from a view to the configuration.

use super::*;
use crate::routes::{Context, Reader, Surroundings};
use crate::sink::datacenters::Place;
use crate::sink::relevance::is_irrelevant;
use catalog::Command;
use catalog::routes::Change as RouteChange;
use doubles::rows::TaskRow;
use model::route::Route as StoredRoute;
use model::{Instance, Status, TaskPort};
use rutter_core::CatalogReader;

fn route(name: &str, tag: Option<&str>) -> Command {
    let mut route = StoredRoute::new(name.parse().unwrap(), "web".into());
    route.tag = tag.map(|tag| tag.parse().unwrap());

    RouteChange::Set(route, None).by_operator()
}

fn instance(node: &str, port: u16, tag: &str) -> Command {
    Command::PutInstance(Box::new(Instance {
        node: node.into(),
        id: port.to_string().as_str().into(),
        service: "web".into(),
        port: port.into(),
        tags: [tag.into()].into(),
        ..Instance::default()
    }))
}

fn place(datacenter: Option<&str>, commands: &[Command]) -> Place {
    let nodes = [rows::node("n", "10.0.0.1"), rows::node("m", "10.0.0.2")];
    let view = rows::view(nodes.into_iter().chain(commands.iter().cloned()));

    (datacenter.map(str::to_owned), Arc::new(view))
}

/// The inputs that follow `before`. The first place is the own datacenter.
fn read(places: &[Place], before: Option<&Inputs>) -> Inputs {
    let options = match before {
        Some(before) => Arc::clone(&before.options),
        None => Arc::new(Options {
            router: marathon_lb::Options {
                health_check: true,
                service_port_address: Some([127, 0, 0, 1].into()),
                ..options(false, Runtime::Dynamic).router
            },
            ..options(false, Runtime::Dynamic)
        }),
    };
    let memory = before.map(|it| Arc::clone(&it.memory)).unwrap_or_default();

    let surroundings = Surroundings {
        options: Arc::clone(&options),
        owners: Arc::default(),
        passwords: Arc::default(),
        sibling_groups: vec!["sibling".to_owned()],
    };
    let context = Context {
        view: &places[0].1,
        places,
        surroundings: &surroundings,
        lanes: &before.map(|it| it.stored.lanes.clone()).unwrap_or_default(),
        now: std::time::Instant::now(),
    };
    let mut reader = Reader::default();
    let stored = reader.read(&context).unwrap();
    Inputs::new(reader.apps(&context).unwrap(), stored, options, memory, Arc::default())
}

/// The addresses that get new connections for a key of the map.
fn served(built: &Built, key: &str) -> Vec<String> {
    let map = built.configuration.route_map.as_ref().unwrap();
    let value = &map.entries[key];
    let name = crate::routes::destination::backend_of(value);
    let backend = built.configuration.backends().find(|backend| backend.name == name).unwrap();

    let ready = backend.servers.iter().filter(|server| server.condition == Condition::Ready);
    ready.map(|server| server.address.to_string()).collect()
}

/// The rows of a task of Marathon, without labels.
fn task(node: &str) -> Vec<Command> {
    let task = TaskRow {
        id: format!("web.{node}"),
        node: node.into(),
        app: model::App { id: "/web".into(), service_ports: vec![10_000], ..model::App::default() },
        ports: vec![TaskPort { number: 31_000, service_port: 10_000, ..TaskPort::default() }],
        ..TaskRow::default()
    };
    task.commands()
}

#[test]
fn a_task_of_marathon_needs_no_label_for_a_host_or_a_service_port() {
    let commands = [task("n"), vec![route("a", Some("marathon")), route(":2000", None)]];

    let built = read(&[place(None, &commands.concat())], None).build();
    assert_eq!(served(&built, "a/"), ["10.0.0.1:31000"]);
    assert_eq!(served(&built, ":2000/"), ["10.0.0.1:31000"]);
}

#[test]
fn only_a_group_of_this_load_balancer_opens_the_port_of_a_route_to_the_network() {
    let mut before: Option<Built> = None;

    for (group, expected) in [
        (None, Some("127.0.0.1:5432")),
        (Some("external"), Some("*:5432")),
        (Some("other"), Some("127.0.0.1:5432")),
        // The agent's other sink opens it.
        (Some("sibling"), None),
    ] {
        let mut route = StoredRoute::new(":5432".parse().unwrap(), "web".into());
        route.tag = "blue".parse().ok();
        route.options.group = group.map(|group| group.parse().unwrap());
        let commands = [instance("n", 1, "blue"), RouteChange::Set(route, None).by_operator()];

        let mut inputs = read(&[place(None, &commands)], before.as_ref().map(|it| &it.inputs));
        let built = before.and_then(|it| inputs.update(&it)).unwrap_or_else(|| inputs.build());

        let binds = built.configuration.binds.iter().map(|bind| bind.address.as_str());
        let own = Vec::from_iter(binds.filter(|address| address.ends_with(":5432")));
        assert_eq!(own, Vec::from_iter(expected), "{group:?}");
        before = Some(built);
    }
}

#[test]
fn a_last_resort_gives_way_only_to_an_instance_with_the_same_tag() {
    let mut commands = task("m");
    commands.extend([
        rows::check("m", "", "disk", Status::Critical),
        instance("n", 1, "blue"),
        route("all", None),
        route("tasks", Some("marathon")),
    ]);

    let built = read(&[place(None, &commands)], None).build();
    assert_eq!(served(&built, "all/"), ["10.0.0.1:1"]);
    assert_eq!(served(&built, "tasks/"), ["10.0.0.2:31000"]);
}

#[test]
fn each_tag_comes_from_the_first_datacenter_that_has_it() {
    let own = [instance("n", 1, "blue"), route("b", Some("blue")), route("g", Some("green"))];
    let distant = [instance("n", 2, "blue"), instance("n", 3, "green"), route("far", None)];

    let built = read(&[place(None, &own), place(Some("dc2"), &distant)], None).build();
    assert_eq!(served(&built, "b/"), ["10.0.0.1:1"]);
    assert_eq!(served(&built, "g/"), ["10.0.0.1:3"]);
    assert_eq!(built.inputs.stored.routes.len(), 2, "only the own routes count");
}

#[test]
fn the_instance_of_a_dead_agent_gives_way_to_another_datacenter() {
    let dead = rows::check("n", "", "serfHealth", Status::Critical);
    let own = [instance("n", 1, "blue"), dead, route("a", None)];

    for (distant, expected) in
        [(vec![], "10.0.0.1:1"), (vec![instance("m", 2, "blue")], "10.0.0.2:2")]
    {
        let built = read(&[place(None, &own), place(Some("dc2"), &distant)], None).build();

        assert_eq!(served(&built, "a/"), [expected]);
    }
}

#[test]
fn only_a_service_without_routes_and_labels_is_irrelevant() {
    let of_other = |tag: &str| {
        Command::PutInstance(Box::new(Instance {
            node: "n".into(),
            id: "other".into(),
            service: "other".into(),
            tags: [tag.into()].into(),
            ..Instance::default()
        }))
    };
    let plain = of_other("plain");
    let labelled = of_other("HAPROXY_GROUP=external");

    for (earlier, change, expected) in [
        (None, plain.clone(), true),
        (Some(plain.clone()), rows::check("n", "other", "c", Status::Critical), true),
        (None, labelled.clone(), false),
        (Some(labelled), plain, false),
        (None, instance("n", 2, "green"), false),
        (None, rows::check("n", "", "disk", Status::Critical), false),
        (None, rows::node("n", "10.0.0.9"), false),
        (None, route("b", None), false),
    ] {
        let rows = [instance("n", 1, "blue"), route("a", None)].into_iter().chain(earlier);
        let catalog = doubles::FakeCatalog::new(catalog::Acl::Off);
        catalog.write(vec![rows::node("n", "10.0.0.1")]);
        rows.for_each(|row| drop(catalog.write(vec![row])));
        let before = catalog.view();

        catalog.write(vec![change.clone()]);

        assert_eq!(is_irrelevant(&before, &catalog.view()), expected, "{change:?}");
    }
}

#[test]
fn an_instance_without_an_ip_address_is_reported() {
    let commands = [rows::node("x", "x.example"), instance("x", 1, "blue"), route("a", None)];

    let built = read(&[place(None, &commands)], None).build();
    assert!(built.diagnostics.iter().any(|it| it.cause == "instance cannot be reached"));
}

#[test]
fn instances_and_tags_change_no_structure_and_an_update_equals_a_whole_build() {
    let mut commands = vec![route("a", Some("blue")), route(":2000", Some("green"))];
    let mut last = read(&[place(None, &commands)], None).build();

    for (change, is_update) in [
        (instance("n", 1, "blue"), true),
        (instance("n", 2, "green"), false),
        (instance("n", 3, "green"), true),
        (route("a", Some("green")), true),
        (instance("n", 3, "blue"), true),
        (route("b", Some("blue")), true),
        (route("b/api", None), true),
        (route(":2000", Some("blue")), true),
    ] {
        commands.push(change);
        let mut inputs = read(&[place(None, &commands)], Some(&last.inputs));
        let updated = inputs.update(&last);
        let whole = inputs.build();

        assert_eq!(updated.is_some(), is_update, "{:?}", commands.last());
        assert_eq!(whole.structure, last.structure);

        last = updated.unwrap_or_else(|| whole.clone());
        assert_eq!(last.configuration, whole.configuration);
    }
}
