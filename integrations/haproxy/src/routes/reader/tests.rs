//! Whatever changes, in whatever order: a reader that has followed the views has the result of a new one.

use super::*;
use catalog::routes::Change;
use catalog::steering::{self, Selector, Steer, WeightRule};
use catalog::{Command, names};
use doubles::{FakeCatalog, rows};
use model::route::Route;
use model::{Instance, Status, Timestamp};
use proptest::prelude::*;
use proptest::sample::select;
use rutter_core::CatalogReader;
use std::num::NonZeroU16;

const SERVICES: [&str; 3] = ["web", "api", "db"];
const NAMES: [&str; 9] = [
    "a.test",
    "a.test/api",
    "b.test",
    "b.test/x/y",
    "c.test",
    "*.w.test",
    "x.w.test",
    "y.w.test/api",
    ":2000",
];
const TAGS: [&[&str]; 7] = [
    &["blue"],
    &["green"],
    &[],
    &["HAPROXY_GROUP=external", "HAPROXY_0_VHOST=a.test"],
    &[
        "HAPROXY_GROUP=external",
        "HAPROXY_0_VHOST=b.test,x.w.test",
        "HAPROXY_0_AUTH=staff:ann:$5$hash",
    ],
    &["HAPROXY_0_BACKEND_NETWORK_ALLOWED_ACL=10.0.0.0/8"],
    &["HAPROXY_GROUP=external", "HAPROXY_0_PORT=2000"],
];

/// A catalog, and a reader that follows it.
struct Follower {
    catalog: Arc<FakeCatalog>,
    reader: Reader,
    surroundings: Surroundings,
    last: Stored,
}

impl Follower {
    fn new() -> Follower {
        let catalog = FakeCatalog::new(catalog::Acl::Off);
        catalog.write(vec![rows::node("n", "10.0.0.1"), rows::node("x", "x.example")]);

        let router = marathon_lb::Options {
            groups: vec!["external".into()],
            bind_http_https: true,
            health_check: true,
            ..Default::default()
        };
        let surroundings = Surroundings {
            options: Arc::new(Options { router, ..Options::default() }),
            owners: Arc::default(),
            passwords: Arc::default(),
            sibling_groups: Vec::new(),
        };
        Follower { catalog, reader: Reader::default(), surroundings, last: Stored::default() }
    }

    /// Reads the present view, and compares the result with that of a new reader.
    fn read(&mut self) -> Stored {
        let view = self.catalog.view();
        let context = Context {
            view: &view,
            places: &[(None, Arc::clone(&view))],
            surroundings: &self.surroundings,
            lanes: &self.last.lanes,
            now: Instant::now(),
        };

        let stored = self.reader.read(&context).unwrap();
        let mut new = Reader::default();
        assert_eq!(stored, new.read(&context).unwrap());
        assert_eq!(self.reader.apps(&context), new.apps(&context));

        self.last = stored.clone();
        stored
    }
}

fn route(name: &str, service: &str) -> Route {
    Route::new(name.parse().unwrap(), service.into())
}

fn instance(node: &str, service: &str, port: u16, tags: &[&str]) -> Command {
    Command::PutInstance(Box::new(Instance {
        node: node.into(),
        id: port.to_string().as_str().into(),
        service: service.into(),
        port: port.into(),
        tags: tags.iter().map(|tag| (*tag).into()).collect(),
        ..Instance::default()
    }))
}

fn any_route() -> impl Strategy<Value = Route> {
    (select(&NAMES[..]), select(&SERVICES[..]), 0..10).prop_map(|(name, service, variant)| {
        let mut route = route(name, service);
        let options = &mut route.options;

        match variant {
            0 => route.tag = "blue".parse().ok(),
            1 => options.group = "internal".parse().ok(),
            2 => options.is_https = true,
            3 => options.closes_connections = true,
            4 => options.site.aliases = ["c.test".parse().unwrap()].into(),
            5 => options.site.is_paused = true,
            6 => options.is_grpc = true,
            _ => {}
        }
        route
    })
}

fn any_steering() -> impl Strategy<Value = Command> {
    let selector = Selector { tag: Folded::new("blue"), ..Selector::default() };
    let changes = vec![
        steering::Change::SetWeight(WeightRule {
            selector: selector.clone(),
            weight: NonZeroU16::new(9).unwrap(),
        }),
        steering::Change::RemoveWeight(selector),
        steering::Change::SetPort(NonZeroU16::new(2000)),
        steering::Change::SetPort(NonZeroU16::new(2001)),
        steering::Change::SetPort(None),
    ];

    (select(&SERVICES[..]), select(changes)).prop_map(|(service, change)| {
        Command::Steer(Box::new(Steer { service: service.into(), change }))
    })
}

/// `None` is a round in which the leader records the names.
fn any_command() -> impl Strategy<Value = Option<Command>> {
    let node = select(&["n", "n", "n", "x"][..]);
    let status = select(&[Status::Passing, Status::Critical][..]);

    let command = prop_oneof![
        4 => any_route().prop_map(|route| Change::Set(route, None).by_operator()),
        2 => select(&NAMES[..]).prop_map(|name| Change::Remove(name.parse().unwrap()).by_operator()),
        4 => (node, select(&SERVICES[..]), 1..5_u16, select(&TAGS[..]))
            .prop_map(|(node, service, port, tags)| instance(node, service, port, tags)),
        1 => (select(&["", "1", "2"][..]), status).prop_map(|(id, status)| rows::check("n", id, &format!("c{id}"), status)),
        2 => any_steering(),
    ];
    proptest::option::weighted(0.9, command)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn following_the_views_equals_reading_the_last(commands in proptest::collection::vec(any_command(), 1..40)) {
        let mut follower = Follower::new();

        for command in commands {
            let recorded = || names::changes(&follower.catalog.view(), Timestamp(0));
            follower.catalog.write(command.map_or_else(recorded, |command| vec![command]));
            follower.read();
        }
    }
}

#[test]
fn only_the_lane_of_a_change_is_built_again() {
    let set = |name, service| Change::Set(route(name, service), None).by_operator();
    let mut follower = Follower::new();
    follower.catalog.write(vec![set("a.test", "web"), set("b.test", "api")]);

    for (command, expected) in [
        (set("c.test", "db"), ["db"]),
        (instance("n", "web", 1, &[]), ["web"]),
        (set("b.test/x", "api"), ["api"]),
    ] {
        let before = follower.read();
        follower.catalog.write(vec![command]);
        let after = follower.read();

        let pairs = before.backends.iter().zip(&after.backends);
        let built = pairs.filter(|(old, new)| !Arc::ptr_eq(old, new) && new.name != NOWHERE);
        assert_eq!(Vec::from_iter(built.map(|(_, lane)| lane.service.as_str())), expected);
    }
}
