//! Which instances are local, and what holds for any order of starts, stops and reservations.

use super::local::RETENTION;
use super::*;
use catalog::steering::{Change, Steer};
use catalog::{Acl, Command};
use doubles::FakeCatalog;
use model::route::{Route, RouteName};
use model::{Folded, Instance, Node, Text};
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::BTreeMap;
use std::num::NonZeroU16;

const SERVICES: &[&str] = &["shop", "blog", "hidden"];
const NODES: &[&str] = &["here", "same-machine", "far"];
const LISTENER: u16 = 1;
const FORBIDDEN: u16 = 5;

fn catalog() -> Arc<FakeCatalog> {
    let catalog = FakeCatalog::new(Acl::Off);
    for (name, address) in NODES.iter().zip(["10.0.0.1", "10.0.0.1", "10.0.0.2"]) {
        let node = Node { name: (*name).into(), address: address.into(), ..Node::default() };
        catalog.write(vec![Command::PutNode(node)]);
    }
    catalog
}

fn machine() -> Machine {
    let addresses = [[10, 0, 0, 1], [127, 0, 0, 1]].map(IpAddr::from).into();

    Machine { node: "here".into(), addresses, ..Machine::default() }
}

fn instance(node: &str, service: &str, port: u16) -> Instance {
    Instance {
        node: node.into(),
        id: service.into(),
        service: service.into(),
        port: port.into(),
        ..Instance::default()
    }
}

#[test]
fn only_an_instance_at_an_overlapping_address_of_this_machine_displaces_a_proxy() {
    // The instance's node, address and metadata key, the proxy's address, and whether it is denied.
    let cases = [
        ("here", "", "", "0.0.0.0:80", true),
        ("here", "", "", "[::]:80", true),
        ("here", "", "", "10.0.0.1:80", true),
        ("here", "", "", "127.0.0.1:80", false),
        ("here", "", "rutter_proxy", "0.0.0.0:80", false),
        ("here", "localhost", "", "127.0.0.1:80", true),
        ("here", "HERE.example.com", "", "10.0.0.1:80", true),
        ("here", "db.example.com", "", "0.0.0.0:80", false),
        ("here", "172.17.0.2", "", "0.0.0.0:80", false),
        ("same-machine", "127.0.0.1", "", "0.0.0.0:80", true),
        ("far", "10.0.0.1", "", "0.0.0.0:80", true),
        ("far", "127.0.0.1", "", "0.0.0.0:80", false),
    ];

    for (node, address, key, proxy, is_denied) in cases {
        let catalog = catalog();
        let meta = Some([(Text::new(key), Text::new("true"))].into_iter().collect());
        let pay = Instance { address: address.into(), meta, ..instance(node, "pay", 80) };
        catalog.write(vec![Command::PutInstance(Box::new(pay))]);

        let view = catalog.view();
        let local = LocalPorts::restore(machine().ports(&view).unwrap().into_iter());
        let owners = Owners::of(&view, &PortRoutes::default(), &[], &local, None, |_| true);
        let denial = owners.denial(proxy.parse().unwrap(), "blog");
        assert_eq!(denial.is_some(), is_denied, "{node} {address} {key} {proxy}");
    }
}

#[test]
fn a_route_reserves_its_port_against_labels_also_if_it_is_hidden_or_has_a_group() {
    let name: RouteName = ":80".parse().unwrap();
    let address = "127.0.0.1:80".parse().unwrap();
    let mut route = Route::new(name, "shop".into());
    route.tag = "blue".parse().ok();
    route.options.group = "external".parse().ok();

    let catalog = catalog();
    catalog.write(vec![catalog::routes::Change::Set(route, None).by_operator()]);
    let whole = catalog.view();
    let stranger = FakeCatalog::new(Acl::DENY).view().authorizer(&catalog::Token::new("unknown"));
    let hidden = Arc::new(whole.visible_to(&stranger));

    for (view, shown) in [(whole, Some(Folded::new("shop"))), (hidden, None)] {
        let mut routes = PortRoutes::default();
        routes.follow(&view);
        let owners = Owners::of(&view, &routes, &[], &LocalPorts::default(), None, |_| true);

        assert_eq!(owners.denial(address, "blog"), Some(Denial::Reserved(shown)));
        assert_eq!(owners.denial_of_route(address), None);
    }
}

#[derive(Debug, Clone, Copy)]
enum Event {
    Start,
    Stop,
    Reserve,
    Release,
    RestartAgent,
    LongPause,
}

/// What users may expect after the events so far, written down without the catalog.
#[derive(Default)]
struct Expected {
    /// The port of each local instance, by its node and service.
    running: BTreeMap<(&'static str, &'static str), u16>,
    /// The ports that local instances have had since the last long pause.
    recent: BTreeSet<u16>,
    reserved: BTreeMap<&'static str, u16>,
}

impl Expected {
    /// Notes an event, and returns its command for the catalog.
    fn note(
        &mut self,
        event: Event,
        node: &'static str,
        service: &'static str,
        port: u16,
    ) -> Option<Command> {
        let set_port = |port| {
            Command::Steer(Box::new(Steer {
                service: service.into(),
                change: Change::SetPort(port),
            }))
        };

        match event {
            Event::Start => {
                if node != "far" {
                    self.running.insert((node, service), port);
                    self.recent.insert(port);
                }
                Some(Command::PutInstance(Box::new(instance(node, service, port))))
            }
            Event::Stop => {
                self.running.remove(&(node, service));
                Some(Command::RemoveInstance(node.into(), service.into()))
            }
            Event::Reserve => {
                if self.reserved.values().all(|taken| *taken != port) {
                    self.reserved.insert(service, port);
                }
                Some(set_port(NonZeroU16::new(port)))
            }
            Event::Release => {
                self.reserved.remove(service);
                Some(set_port(None))
            }
            Event::LongPause => {
                self.recent = self.running.values().copied().collect();
                None
            }
            Event::RestartAgent => None,
        }
    }

    fn check(&self, owners: &Owners) {
        for port in LISTENER..=FORBIDDEN {
            let is_usable = port != LISTENER && port != FORBIDDEN && !self.recent.contains(&port);

            for service in SERVICES {
                let is_foreign =
                    self.reserved.iter().any(|(other, taken)| other != service && *taken == port);
                let denial = owners.denial(SocketAddr::from(([0, 0, 0, 0], port)), service);

                assert_eq!(
                    denial.is_none(),
                    is_usable && !is_foreign,
                    "{service} at {port}: {denial:?}"
                );
                assert!(
                    denial.is_none_or(|denial| !denial.finding(port).detail.contains("hidden"))
                );
            }
        }
    }
}

const EVENTS: &[Event] = &[
    Event::Start,
    Event::Stop,
    Event::Reserve,
    Event::Release,
    Event::RestartAgent,
    Event::LongPause,
];

proptest! {
    #[test]
    fn a_proxy_gets_exactly_the_ports_that_nobody_else_owns(
        steps in prop::collection::vec((select(EVENTS), select(NODES), select(SERVICES), LISTENER..=FORBIDDEN), 1..40),
    ) {
        let catalog = catalog();
        let listeners = [SocketAddr::from(([127, 0, 0, 1], LISTENER))];
        let mut expected = Expected::default();
        let mut routes = PortRoutes::default();
        let mut local = LocalPorts::default();
        let mut saved = String::new();
        let mut now = Instant::now();

        for (event, node, service, port) in steps {
            if let Some(command) = expected.note(event, node, service, port) {
                catalog.write(vec![command]);
            }
            match event {
                Event::RestartAgent => local = LocalPorts::restore(saved.lines().filter_map(LocalPort::parse)),
                Event::LongPause => now += RETENTION,
                _ => now += Duration::from_secs(1),
            }

            let view = catalog.view();
            if local.follow(machine().ports(&view).unwrap(), now) {
                saved = local.all().map(LocalPort::line).collect();
            }

            let allowed = Some(LISTENER..=FORBIDDEN - 1);
            let may_read = |name: &str| name != "hidden";
            routes.follow(&view);
            expected.check(&Owners::of(&view, &routes, &listeners, &local, allowed, may_read));
        }
    }
}
