//! The rules, each with the apps that show it.

mod defaults;
mod laws;
mod ports;
mod vacancies;
mod variants;

use super::super::app::{Condition, Endpoint, Kind, Task};
use super::*;
use doubles::rows;
use model::{AppCheck, Index, TextMap};
use std::net::SocketAddr;

fn options() -> Options {
    Options {
        groups: vec!["external".into()],
        bind_http_https: true,
        checks: true,
        http_bind: "*:80".into(),
        https_bind: "*:443".into(),
        appid_bind: "*:9091".into(),
        admin_bind: "0.0.0.0:9090".into(),
        ip_per_task_ports: (10050, 10100),
        http: Some("127.0.0.1:8500".parse().expect("an address")),
        ..Options::default()
    }
}

fn task(id: &str, host: &str, endpoints: &[&str]) -> Task {
    let endpoint = |text: &&str| Endpoint::at(text.parse::<SocketAddr>().ok());
    Task {
        weight: None,
        instance: rows::key(host, id),
        since: Index(1),
        host: host.into(),
        endpoints: endpoints.iter().map(endpoint).collect(),
        condition: Condition::Ready,
    }
}

/// An app of the group `external` with these service ports.
fn app(id: &str, version: &str, service_ports: &[u16], labels: &[(&str, &str)]) -> App {
    let labels = [("HAPROXY_GROUP", "external")].iter().chain(labels);
    let labels: TextMap = labels.map(|(name, value)| ((*name).into(), (*value).into())).collect();
    let kind = if id.starts_with('/') { Kind::App } else { Kind::Service };
    let endpoints: Vec<String> =
        (0..service_ports.len()).map(|index| format!("10.0.0.1:{}", 31000 + index)).collect();
    let endpoints: Vec<&str> = endpoints.iter().map(String::as_str).collect();
    App {
        distance: 0,
        source: None,
        is_defined: false,
        is_suspended: false,
        variants: Vec::new(),
        unlabelled: None,
        variant_of: None,
        id: id.into(),
        definition: Arc::new(Definition {
            kind,
            version: version.into(),
            labels,
            service_ports: service_ports.into(),
            ..Definition::default()
        }),
        since: Index(1),
        tasks: vec![task(id, "10.0.0.1", &endpoints)],
    }
}

fn changed(mut app: App, change: impl FnOnce(&mut Definition)) -> App {
    change(Arc::make_mut(&mut app.definition));
    app
}

fn backends(routed: &Routed) -> Vec<&str> {
    routed.routes.iter().map(|route| route.backend.as_str()).collect()
}

fn details(routed: &Routed) -> Vec<&str> {
    routed.diagnostics.iter().map(|diagnostic| diagnostic.detail.as_str()).collect()
}

/// Checks the names of the backends, and the diagnostics.
#[track_caller]
fn check(apps: &[App], memory: &Memory, names: &[&str], diagnostics: &[&str]) -> Routed {
    let routed = routes(apps, &options(), memory);
    assert_eq!((backends(&routed), details(&routed)), (names.to_vec(), diagnostics.to_vec()));
    routed
}

/// A memory in which these apps are published.
#[track_caller]
fn memory(apps: &[App]) -> Memory {
    let mut memory = Memory::default();
    memory.accept(&routes(apps, &options(), &memory));
    let saved = serde_json::to_string(&memory).expect("it can be saved");
    assert_eq!(serde_json::from_str::<Memory>(&saved).expect("it can be read"), memory);
    memory
}

const NONE: &[(&str, &str)] = &[];

#[test]
fn only_ports_of_the_routers_groups_are_published() {
    let group = |ports: usize, labels: &[(&str, &str)]| {
        let ports: Vec<u16> = (10000..).take(ports).collect();
        changed(app("/a", "1", &ports, NONE), |definition| {
            definition.labels = labels.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect();
        })
    };
    #[track_caller]
    fn check(options: &Options, app: App, expected: &[&str]) {
        assert_eq!(backends(&routes(&[app], options, &Memory::default())), expected);
    }
    let own = options();
    let all = Options { groups: vec!["*".into()], ..options() };
    let strict = Options { strict: true, ..options() };
    check(&own, group(1, NONE), &[]);
    check(&all, group(1, NONE), &["a_10000"]);
    check(&own, group(1, &[("HAPROXY_GROUP", "x, external")]), &["a_10000"]);
    check(&own, group(1, &[("HAPROXY_GROUP", "External")]), &[]);
    let split = [("HAPROXY_GROUP", "external"), ("HAPROXY_1_GROUP", "internal")];
    check(&own, group(2, &split), &["a_10000"]);
    check(&own, group(2, &[("HAPROXY_1_GROUP", "external")]), &["a_10001"]);
    let disabled = [("HAPROXY_GROUP", "external"), ("HAPROXY_0_ENABLED", "false")];
    check(&own, group(2, &disabled), &["a_10001"]);
    let enabled = [("HAPROXY_GROUP", "external"), ("HAPROXY_0_ENABLED", "true")];
    check(&strict, group(2, &enabled), &["a_10000"]);
    // The labels of ports that other routers publish are theirs to report.
    let foreign = group(2, &[("HAPROXY_1_GROUP", "external"), ("HAPROXY_0_PORT", "x")]);
    check(&own, foreign, &["a_10001"]);
    let router = Options { own_app: Some("a".into()), ..options() };
    check(&router, group(1, &[("HAPROXY_GROUP", "external")]), &[]);
}

#[test]
fn an_app_with_a_wrong_label_keeps_its_last_good_definition() {
    let good = [app("/a", "1", &[10000], NONE), app("/b", "1", &[10001], NONE)];
    let bad = [app("/a", "2", &[10000], &[("HAPROXY_0_PORT", "x")]), good[1].clone()];
    let why = "app /a: label HAPROXY_0_PORT: \"x\" is no port; use a number from 1 to 65535; \
               until this is fixed, ";
    let used = "its last good definition is used";
    let left = "it is not published";
    check(&bad, &Memory::default(), &["b_10001"], &[&format!("{why}{left}")]);
    check(&bad, &memory(&good), &["a_10000", "b_10001"], &[&format!("{why}{used}")]);
}

#[test]
fn a_value_that_was_probably_not_meant_so_is_reported_and_the_app_published() {
    #[track_caller]
    fn reports(labels: &[(&str, &str)], backends: &[&str], detail: &str) {
        let detail = format!("app /a: label HAPROXY_0_{detail}");
        check(&[app("/a", "1", &[10000], labels)], &Memory::default(), backends, &[&detail]);
    }
    let published = &["a_10000"];
    let why = "STICKY: \"1\" counts as false; use true or false";
    reports(&[("HAPROXY_0_STICKY", "1")], published, why);
    let why = "ENABLED: \"1\" counts as false; use true or false";
    reports(&[("HAPROXY_0_ENABLED", "1")], &[], why);
    let why = "AUTH: the password is not encrypted, so no client can log in; encrypt it with \
               `openssl passwd -5`";
    reports(&[("HAPROXY_0_AUTH", "realm:joe:secret")], published, why);
    let why = "PATH: \"^/re.*$\" matches no request; use the beginning of a path, such as /api";
    let path = ("HAPROXY_0_PATH", "/a ^/re.*$");
    let host = ("HAPROXY_0_VHOST", "a.example");
    reports(&[host, path], published, why);
    // A template may use it as a regular expression.
    let template = ("HAPROXY_0_HTTP_FRONTEND_ACL_WITH_PATH", "x");
    check(&[app("/a", "1", &[10000], &[host, path, template])], &Memory::default(), published, &[]);
}

#[test]
fn all_mistakes_of_an_app_are_reported_at_once() {
    let labels = [("HAPROXY_0_PORT", "x"), ("HAPROXY_0_STICKY", "on"), ("HAPROXY_0_VHOTS", "a")];
    let detail = "app /a: label HAPROXY_0_PORT: \"x\" is no port; use a number from 1 to 65535; \
                  label HAPROXY_0_STICKY: \"on\" counts as false; use true or false; \
                  label HAPROXY_0_VHOTS: there is no such label; did you mean HAPROXY_0_VHOST?; \
                  until this is fixed, it is not published";
    check(&[app("/a", "1", &[10000], &labels)], &Memory::default(), &[], &[detail]);
}

#[test]
fn an_app_that_haproxy_refuses_keeps_its_last_good_definition_until_it_changes() {
    let first = app("/a", "1", &[10000], NONE);
    let second = app("/a", "2", &[10000], &[("HAPROXY_0_SSL_CERT", "/missing.pem")]);
    let third = app("/a", "3", &[10000], NONE);
    let why = "app /a: HAProxy refuses it: no file; until this is fixed, ";
    let used = format!("{why}its last good definition is used");
    let left = format!("{why}it is not published");

    let mut known = memory(std::slice::from_ref(&first));
    let refused = routes(std::slice::from_ref(&second), &options(), &known);
    assert_eq!(refused.routes[0].certificate.as_deref(), Some("/missing.pem"));
    known.refuse(&refused, "/a", "HAProxy refuses it: no file");
    let fallback = check(std::slice::from_ref(&second), &known, &["a_10000"], &[&used]);
    assert_eq!(fallback.routes[0].certificate, None);
    known.accept(&fallback);
    check(std::slice::from_ref(&second), &known, &["a_10000"], &[&used]);
    check(std::slice::from_ref(&third), &known, &["a_10000"], &[]);

    // The last good definition can be refused too, for example because a file was removed.
    known.refuse(&fallback, "/a", "HAProxy refuses it: no file");
    let nothing = check(std::slice::from_ref(&second), &known, &[], &[&left]);
    known.accept(&nothing);
    check(std::slice::from_ref(&second), &known, &[], &[&left]);
    known.forget_refusals();
    check(std::slice::from_ref(&second), &known, &["a_10000"], &[]);
}

#[test]
fn one_app_gets_a_port_or_host_that_several_want() {
    let old = app("/z", "1", &[10000], NONE);
    let new = app("/a", "2", &[10000], NONE);
    let why = |app: &str, holder: &str, result: &str| {
        format!(
            "app {app}: port 10000 belongs to app {holder}; set HAPROXY_0_PORT to another one; \
             until this is fixed, {result}"
        )
    };
    let left = "it is not published";
    // The older definition gets it, but an app that has it keeps it.
    let both = [new.clone(), old.clone()];
    let refused = why("/a", "/z", left);
    check(&both, &Memory::default(), &["z_10000"], &[&refused]);
    let refused = why("/z", "/a", left);
    check(&both, &memory(std::slice::from_ref(&new)), &["a_10000"], &[&refused]);
    // One that moves to the port of another stays where it is.
    let before = [app("/a", "1", &[10001], NONE), old.clone()];
    let refused = why("/a", "/z", "its last good definition is used");
    check(&both, &memory(&before), &["a_10001", "z_10000"], &[&refused]);
    // Two can exchange their ports.
    let swapped = [app("/a", "2", &[10000], NONE), app("/z", "2", &[10001], NONE)];
    check(&swapped, &memory(&before), &["a_10000", "z_10001"], &[]);
}

#[test]
fn an_app_that_cannot_move_keeps_its_port_from_one_that_wants_it() {
    let before = [("/a", 10000), ("/b", 10001), ("/c", 10002)];
    let known = memory(&before.map(|(id, port)| app(id, "1", &[port], NONE)));
    // `/a` wants the port of `/b`, which wants that of `/c`, which stays.
    let apps = [("/a", "2", 10001), ("/b", "3", 10002), ("/c", "1", 10002), ("/new", "0", 10000)];
    let apps = apps.map(|(id, version, port)| app(id, version, &[port], NONE));
    let routed = routes(&apps, &options(), &known);
    assert_eq!(backends(&routed), ["a_10000", "b_10001", "c_10002"]);
    assert_eq!(routed.left_out, ["/new".into()].into());
}

#[test]
fn no_app_is_lost_in_a_long_chain_of_apps_that_cannot_move() {
    let numbers = 0..3 * u16::try_from(MAX_ROUNDS).expect("it is small");
    let at = |number: u16, port| app(&format!("/{number:02}"), "1", &[11000 + port], NONE);
    let before: Vec<App> = numbers.clone().map(|number| at(number, number)).collect();
    // Each wants the port of the next, and the last one stays.
    let last = numbers.end - 1;
    let apps: Vec<App> = numbers.map(|number| at(number, last.min(number + 1))).collect();
    let known = memory(&before);
    let was = routes(&before, &options(), &known);
    let is = routes(&apps, &options(), &known);
    assert_eq!(backends(&is), backends(&was));
}

#[test]
fn an_app_keeps_its_new_host_once_another_has_moved_to_its_old_one() {
    let host = ("HAPROXY_0_VHOST", "x.example");
    let path = ("HAPROXY_0_PATH", "/b");
    let port = ("HAPROXY_0_PORT", "10001");
    let generation = |labels: [&[(&str, &str)]; 3]| -> Vec<App> {
        let apps = ["a", "b", "/c"].into_iter().zip(labels);
        apps.map(|(id, labels)| app(id, "1", &[0], labels)).collect()
    };
    let known = memory(&generation([NONE, &[host, path], &[port]]));
    let routed = routes(&generation([&[port, host], &[host], &[host, path]]), &options(), &known);
    assert_eq!(routed.left_out, [].into());
    let diagnostic = "app a: label HAPROXY_0_VHOST: x.example belongs to app b; use another host or \
                     path; until this is fixed, its last good definition is used";
    assert_eq!(details(&routed), [diagnostic]);
}

#[test]
fn ports_at_different_addresses_do_not_conflict() {
    let at = |id: &str, address: &str| app(id, "1", &[10000], &[("HAPROXY_0_BIND_ADDR", address)]);
    let count = |one: &str, other: &str| {
        let apps = [at("/a", one), at("/b", other)];
        routes(&apps, &options(), &Memory::default()).routes.len()
    };
    assert_eq!(count("10.0.0.1", "10.0.0.2"), 2);
    assert_eq!(count("10.0.0.1", "10.0.0.1"), 1);
    assert_eq!(count("10.0.0.1", "*"), 1);
    assert_eq!(count("fd00::1", "::"), 1);
}

#[test]
fn two_apps_can_share_a_host_with_different_paths() {
    let host = |id: &str, port: u16, path: &str| {
        app(id, id, &[port], &[("HAPROXY_0_VHOST", "x.example"), ("HAPROXY_0_PATH", path)])
    };
    let apps = [host("/a", 10000, ""), host("/b", 10001, "/v1"), host("/c", 10002, "/v1")];
    let why = "app /c: label HAPROXY_0_VHOST: x.example /v1 belongs to app /b; use another host or \
               path; until this is fixed, it is not published";
    check(&apps, &Memory::default(), &["a_10000", "b_10001"], &[why]);
}

#[test]
fn apps_cannot_have_reserved_ports() {
    for port in [80, 443, 9090, 9091, 8500] {
        let routed = routes(&[app("/a", "1", &[port], NONE)], &options(), &Memory::default());
        let holder = if port == 8500 { "this agent" } else { "the shared ports of the router" };
        let why = format!(
            "app /a: port {port} belongs to {holder}; set HAPROXY_0_PORT to another one; until \
             this is fixed, it is not published"
        );
        assert_eq!((routed.routes.len(), details(&routed)), (0, vec![why.as_str()]));
    }
    let options = Options { bind_http_https: false, ..options() };
    let routed = routes(&[app("/a", "1", &[80], NONE)], &options, &Memory::default());
    assert_eq!(backends(&routed), ["a_80"]);
}

#[test]
fn an_app_without_tasks_has_no_port_unless_it_is_kept() {
    let present = app("/a", "1", &[10000], NONE);
    let empty = [App { tasks: Vec::new(), ..present.clone() }];
    let keep = Options { keep_empty: true, ..options() };
    let known = memory(&[present]);
    let shown = |apps: &[App], options: &Options| {
        routes(apps, options, &known).routes.iter().filter(|route| !route.is_vacant).count()
    };
    assert_eq!(shown(&empty, &options()), 0);
    assert_eq!(shown(&empty, &keep), 1);
    assert_eq!(shown(&[], &keep), 1);
    assert_eq!(shown(&[], &options()), 0);
    // It still has its port.
    let mut known = known.clone();
    known.accept(&routes(&empty, &options(), &known));
    let other = app("/b", "0", &[10000], NONE);
    let [empty] = empty;
    assert_eq!(routes(&[empty, other], &options(), &known).left_out, ["/b".into()].into());
}

#[test]
fn a_path_that_an_earlier_rule_takes_is_reported() {
    let at = |id, path, weight| {
        let labels = [
            ("HAPROXY_0_VHOST", "x.example"),
            ("HAPROXY_0_PATH", path),
            ("HAPROXY_0_BACKEND_WEIGHT", weight),
        ];
        app(id, "", &[0], &labels)
    };
    let shadowed = "app b: label HAPROXY_0_PATH: the requests for x.example/api/v2 go to app a, whose rule comes \
                    first; set HAPROXY_0_BACKEND_WEIGHT to 2 or more";

    for (apps, expected) in [
        ([at("a", "/api", "0"), at("b", "/api/v2", "0")], &[shadowed][..]),
        ([at("a", "", "1"), at("b", "/api/v2", "0")], &[shadowed]),
        ([at("a", "/api", "0"), at("b", "/api/v2", "2")], &[]),
        ([at("a", "/api/v2", "0"), at("b", "/api", "0")], &[]),
        ([at("a", "", "0"), at("b", "/api/v2", "0")], &[]),
    ] {
        check(&apps, &Memory::default(), &["a-0", "b-0"], expected);
    }
}

#[test]
fn a_service_without_port_is_reached_by_host_or_name() {
    let host = ("HAPROXY_0_VHOST", "x.example");
    let check = |ports: &[u16], labels: &[(&str, &str)], expected: &[(&str, u16, bool)]| {
        let routed = routes(&[app("web", "", ports, labels)], &options(), &Memory::default());
        let found: Vec<(&str, u16, bool)> = routed
            .routes
            .iter()
            .map(|route| (route.backend.as_str(), route.port, route.is_http))
            .collect();
        assert_eq!(found, expected, "{labels:?}");
    };
    check(&[0], &[], &[("web-0", 0, true)]);
    check(&[0, 0], &[], &[("web-0", 0, true)]);
    check(&[0, 0], &[("HAPROXY_1_VHOST", "x.example")], &[("web-0", 0, true), ("web-1", 0, true)]);
    check(&[0], &[("HAPROXY_0_PORT", "10000")], &[("web_10000", 10000, false)]);
    check(&[0], &[("HAPROXY_0_PORT", "10000"), host], &[("web_10000", 10000, true)]);
    check(&[0], &[("HAPROXY_0_MODE", "tcp")], &[]);
}

#[test]
fn the_mode_depends_on_labels_and_health_checks() {
    let check = |protocol: &str, index: u16, labels: &[(&str, &str)], expected: (bool, bool)| {
        let app = changed(app("/a", "1", &[10000, 10001], labels), |definition| {
            let protocol = protocol.into();
            let port_index = Some(index);
            definition.checks = vec![AppCheck { protocol, port_index, ..AppCheck::default() }];
        });
        let routed = routes(&[app], &options(), &Memory::default());
        let route = &routed.routes[0];
        assert_eq!((route.is_http, route.check.is_some()), expected, "{protocol} {labels:?}");
    };
    let other = ("HAPROXY_0_BACKEND_HEALTHCHECK_PORT_INDEX", "1");
    let tcp = ("HAPROXY_0_MODE", "tcp");
    check("HTTP", 0, &[], (true, true));
    check("MESOS_HTTP", 0, &[], (false, true));
    check("TCP", 0, &[("HAPROXY_0_VHOST", "x.example")], (true, true));
    check("HTTP", 0, &[tcp], (false, true));
    check("HTTP", 1, &[], (false, false));
    check("HTTP", 1, &[other], (true, true));
    check("MESOS_HTTPS", 1, &[other, tcp], (false, true));
    check("TCP", 1, &[other], (false, true));
}

#[test]
fn servers_are_sorted_and_have_an_address_once() {
    let mut app = app("/a", "1", &[10000, 10001], NONE);
    let lost = task("lost", "10.0.1.8", &["10.0.1.8:1", "10.0.1.8:9"]);
    app.tasks = vec![
        lost.clone(),
        Task { since: Index(2), ..task("new", "10.0.1.8", &["10.0.1.8:1", "10.0.1.8:3"]) },
        task("b", "10.0.1.11", &["10.0.1.11:1"]),
        task("c", "web1.example", &["9.0.0.1:80", "[fd00::1]:80"]),
    ];
    let routed = routes(&[app], &options(), &Memory::default());
    let servers = |route: &LabelRoute| -> Vec<String> {
        route.servers.iter().map(|s| format!("{}={}", s.name, s.instance.id)).collect()
    };
    let [first, second] = &routed.routes[..] else { panic!("{routed:?}") };
    assert_eq!(servers(first), ["10_0_1_11_1=b", "10_0_1_8_1=new", "web1_example_9_0_0_1_80=c"]);
    assert_eq!(servers(second), ["10_0_1_8_3=new", "10_0_1_8_9=lost", "web1_example_fd00__1_80=c"]);
}

#[test]
fn ports_are_chosen_for_apps_with_an_address_for_each_task() {
    let apps =
        |ids: &[&str]| -> Vec<App> { ids.iter().map(|id| app(id, "1", &[0], NONE)).collect() };
    let ports = |apps: &[App], memory: &Memory| -> Vec<u16> {
        routes(apps, &options(), memory).routes.iter().map(|route| route.port).collect()
    };
    let alone = ports(&apps(&["/b"]), &Memory::default());
    assert!((10050..=10100).contains(&alone[0]));
    // An app that wants the same port first does not move the one that has it.
    let known = memory(&apps(&["/b"]));
    let taken = app("/a", "0", &alone, NONE);
    let both = [taken, apps(&["/b"]).remove(0)];
    let routed = routes(&both, &options(), &known);
    assert_eq!(routed.routes.iter().map(|route| route.port).collect::<Vec<_>>(), alone);
    assert_eq!(routed.routes[0].app, "/b");
    // Without memory, the port that is defined comes first.
    assert_ne!(ports(&both, &Memory::default())[1], alone[0]);
    // All ports are different until the range is full.
    let ids: Vec<String> = (0..60).map(|number| format!("/{number:02}")).collect();
    let many = apps(&ids.iter().map(String::as_str).collect::<Vec<_>>());
    let mut found = ports(&many, &Memory::default());
    found.sort_unstable();
    assert_eq!(found, (10050..=10100).collect::<Vec<u16>>());
    let routed = routes(&many, &options(), &Memory::default());
    let why = "app /59: port 0: all ports from 10050 to 10100 belong to other apps";
    assert_eq!((routed.diagnostics.len(), details(&routed)[8]), (9, why));
}
