//! What holds for any apps.

use super::*;
use proptest::prelude::*;
use std::collections::BTreeSet;

/// Any app, from so few ports, hosts and addresses that many want the same.
fn any_app() -> impl Strategy<Value = App> {
    let labels = [
        ("HAPROXY_0_VHOST", &["x.example", "y.example", "x.example,y.example", "bad host"][..]),
        ("HAPROXY_0_PATH", &["/a", "/b"]),
        ("HAPROXY_0_PORT", &["10001", "80", "x"]),
        ("HAPROXY_1_PORT", &["10002", "10003"]),
        ("HAPROXY_0_BIND_ADDR", &["10.0.0.1", "10.0.0.2"]),
        ("HAPROXY_0_MODE", &["tcp", "http"]),
        ("HAPROXY_1_VHOST", &["y.example"]),
    ];
    let any_label = |(name, values): (&'static str, &'static [&'static str])| {
        let value = proptest::option::weighted(0.3, proptest::sample::select(values));
        value.prop_map(move |value| value.map(|value| (name, value)))
    };
    let labels: Vec<_> = labels.into_iter().map(any_label).collect();
    let ports = proptest::collection::vec(prop_oneof![Just(0), 10000..10004_u16], 1..3);
    let id = prop_oneof![Just("/a"), Just("a"), Just("/a/b"), Just("a_b"), Just("/c"), Just("d")];
    (id, "[12]", ports, labels).prop_map(|(id, version, mut ports, labels)| {
        if !id.starts_with('/') {
            ports.fill(0);
        }
        let labels: Vec<(&str, &str)> = labels.into_iter().flatten().collect();
        app(id, &version, &ports, &labels)
    })
}

/// Up to one app of each id, in any order.
fn any_apps() -> impl Strategy<Value = Vec<App>> {
    let apps = proptest::collection::vec(any_app(), 0..10);
    apps.prop_map(|mut apps| {
        let mut ids = BTreeSet::new();
        apps.retain(|app| ids.insert(app.id.clone()));
        apps
    })
}

/// What several routes must not have in common.
fn assert_unique(routed: &Routed) {
    let routes = &routed.routes;
    let mut names = BTreeSet::new();
    let mut hosts = BTreeSet::new();
    for (at, route) in routes.iter().enumerate() {
        assert!(names.insert(&route.backend), "{}", route.backend);
        assert!(route.hosts.iter().all(|host| hosts.insert((host, &route.path))), "{hosts:?}");
        let is_any = route.bind_address == "*";
        let others = routes[..at].iter().filter(|other| route.port > 0 && other.port == route.port);
        for other in others {
            let is_other = !is_any && other.bind_address != "*";
            assert!(is_other && other.bind_address != route.bind_address, "{}", route.port);
        }
    }
}

proptest! {
    #[test]
    fn routes_depend_on_neither_order_nor_chance(before in any_apps(), mut apps in any_apps()) {
        let mut memory = Memory::default();
        memory.accept(&routes(&before, &options(), &memory));
        let routed = routes(&apps, &options(), &memory);
        assert_unique(&routed);
        apps.reverse();
        prop_assert_eq!(&routes(&apps, &options(), &memory), &routed);
        // Every app is published, or a diagnostic says why not.
        for app in &apps {
            let is_published = routed.routes.iter().any(|route| route.app == app.id);
            let name = format!("app {}: ", app.id);
            let is_reported = details(&routed).iter().any(|detail| detail.starts_with(&name));
            prop_assert!(is_published || is_reported, "{}", app.id);
        }
        // No change of a definition, its own or another's, takes a published app away.
        let is_lost = |app: &&Text| memory.good(app).is_some();
        prop_assert_eq!(routed.left_out.iter().find(is_lost), None);
        // What is accepted stays.
        memory.accept(&routed);
        prop_assert_eq!(&routes(&apps, &options(), &memory).routes, &routed.routes);
    }
}
