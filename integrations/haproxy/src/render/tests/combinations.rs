//! All combinations of labels with all ways to write the shared frontends.

use super::program::Directory;
use super::{Rendered, render};
use super::{nginx2, options, server};
use crate::settings::{Options, Runtime, Traffic};
use marathon_lb::Trusted;
use marathon_lb::route::{Auth, LabelRoute};

/// A port for each combination of hosts, path, authentication and redirect.
fn routes() -> Vec<LabelRoute> {
    let mut routes = Vec::new();
    for number in 0..24u16 {
        let has = |bit: u16| number & 1 << bit != 0;
        let hosts = ["a", "b"].iter().take(usize::from(number / 8));
        routes.push(LabelRoute {
            app: format!("/app/{number}").into(),
            port: 20_000 + number,
            backend: format!("app_{number}_{}", 20_000 + number),
            hosts: hosts.map(|host| format!("{host}{number}.example")).collect(),
            path: has(0).then(|| "-i /one /two".to_owned()),
            auth: has(1).then(|| Auth {
                realm: "a \"realm\"".to_owned(),
                user: "me".to_owned(),
                password: "$6$x$y".to_owned(),
            }),
            redirects_to_https: has(2),
            weight: i64::from(number % 3),
            is_sticky: has(0),
            uses_hsts: has(1),
            proxypass_path: has(0).then(|| "/one".to_owned()),
            revproxy_path: has(1).then(|| "/100%\\1".to_owned()),
            redirect_path: has(2).then(|| "/start".to_owned()),
            allowed_networks: vec!["10.0.0.0/8".to_owned(), "::1".to_owned()],
            servers: vec![server("10.0.0.1:80"), server("[::1]:80")],
            ..nginx2()
        });
    }
    routes
}

/// The keys that add lines to the file.
fn with_new_keys(options: &mut Options) {
    options.router.guards_backends = true;
    options.traffic = Traffic {
        reuses_connections: true,
        streams_responses: true,
        logs_only_failures: true,
        is_dual_stack: true,
        trusted_proxies: Trusted::Only(vec!["10.0.0.0/8".to_owned()]),
        ..Traffic::default()
    };
}

#[test]
#[ignore = "full tier: other programs"]
fn haproxy_accepts_all_combinations_without_a_warning() {
    let directory = Directory::new();
    let variants: [fn(&mut Options); 10] = [
        |_| {},
        |options| options.router.haproxy_map = true,
        |options| options.router.group_https_by_vhost = true,
        |options| (options.router.haproxy_map, options.router.group_https_by_vhost) = (true, true),
        |options| options.router.bind_http_https = false,
        |options| options.runtime = Runtime::Slots,
        |options| options.router.guards_backends = true,
        |options| (options.check_host, options.router.http) = (true, None),
        with_new_keys,
        |options| {
            with_new_keys(options);
            options.router.group_https_by_vhost = true;
        },
    ];
    for (number, change) in variants.into_iter().enumerate() {
        let mut options = directory.options();
        change(&mut options);
        let Rendered { configuration, refused, diagnostics, .. } = render(&routes(), &options);
        assert_eq!((refused, diagnostics), (vec![], vec![]), "variant {number}");
        let said = directory.validate(&configuration);
        assert_eq!(said, "", "variant {number}\n{}", configuration.text());
    }
}

/// The rules of one port in a shared frontend, without the names of access control lists.
#[track_caller]
fn check(change: impl Fn(&mut LabelRoute), http: &[&str], https: &[&str]) {
    let mut route = LabelRoute { hosts: vec!["a.example".to_owned()], ..nginx2() };
    change(&mut route);
    let text = render(&[route], &options()).configuration.text();
    for (frontend, expected) in [("marathon_http_in", http), ("marathon_https_in", https)] {
        let (_, section) = text.split_once(&format!("frontend {frontend}\n")).unwrap();
        let (section, _) = section.split_once("\n\n").unwrap();
        let lines: Vec<&str> = section.lines().skip(2).map(str::trim).collect();
        assert_eq!(lines, expected, "{frontend}");
    }
}

const HOST: &str = "acl host_a_example_nginx2_10000 req.hdr(host),field(1,:) -i a.example";
const PATH: &str = "acl path_nginx2_10000 path_beg /one /two";
const USER: &str = "acl auth_a_example_nginx2_10000 http_auth(user_nginx2_10000)";

#[test]
fn a_host_selects_the_backend_on_both_ports() {
    check(
        |_| {},
        &[HOST, "use_backend nginx2_10000 if host_a_example_nginx2_10000"],
        &["use_backend nginx2_10000 if { req.hdr(host),field(1,:) -i a.example }"],
    );
    check(
        |route| route.hosts.push("b.example".to_owned()),
        &[
            HOST,
            "acl host_a_example_nginx2_10000 req.hdr(host),field(1,:) -i b.example",
            "use_backend nginx2_10000 if host_a_example_nginx2_10000",
        ],
        &[
            "use_backend nginx2_10000 if { req.hdr(host),field(1,:) -i a.example }",
            "use_backend nginx2_10000 if { req.hdr(host),field(1,:) -i b.example }",
        ],
    );
}

#[test]
fn redirects_and_authentication_stand_before_the_choice_of_the_backend() {
    let auth = |route: &mut LabelRoute| {
        route.auth = Some(Auth { realm: "r".to_owned(), ..Auth::default() });
        route.path = Some("/one /two".to_owned());
    };
    check(
        |route| route.redirects_to_https = true,
        &[
            HOST,
            "redirect scheme https code 301 if !{ ssl_fc } host_a_example_nginx2_10000",
            "use_backend nginx2_10000 if host_a_example_nginx2_10000",
        ],
        &["use_backend nginx2_10000 if { req.hdr(host),field(1,:) -i a.example }"],
    );
    check(
        auth,
        &[
            HOST,
            USER,
            PATH,
            "http-request auth realm \"r\" if host_a_example_nginx2_10000 path_nginx2_10000 !auth_a_example_nginx2_10000",
            "use_backend nginx2_10000 if host_a_example_nginx2_10000 path_nginx2_10000",
        ],
        &[
            PATH,
            USER,
            "http-request auth realm \"r\" if { req.hdr(host),field(1,:) -i a.example } path_nginx2_10000 \
             !auth_a_example_nginx2_10000",
            "use_backend nginx2_10000 if { req.hdr(host),field(1,:) -i a.example } path_nginx2_10000",
        ],
    );
}

#[test]
fn a_backend_that_asks_for_the_password_leaves_replaced_templates_in_effect() {
    let mut options = options();
    options.router.guards_backends = true;
    let auth = Auth { realm: "r".into(), user: "u".into(), password: "$5$s$h".into() };
    let mut route =
        LabelRoute { hosts: vec!["a.example".to_owned()], auth: Some(auth), ..nginx2() };

    let plain = render(std::slice::from_ref(&route), &options).configuration.text();
    assert_eq!(plain.matches("http-request auth").count(), 1, "{plain}");

    route.templates.insert("HTTP_FRONTEND_ACL_WITH_AUTH", "  http-request deny\n".to_owned());
    let replaced = render(&[route], &options).configuration.text();
    assert!(replaced.contains("  http-request deny\n"), "{replaced}");
    assert!(replaced.contains("auth realm r unless"), "{replaced}");
}
