//! Templates that labels, the environment or files replace.

use super::{Rendered, render};
use super::{nginx2, options, server};
use crate::configuration::Configuration;
use crate::settings::Options;
use marathon_lb::route::LabelRoute;

fn with_label(name: &'static str, text: &str) -> LabelRoute {
    LabelRoute {
        templates: [(name, text.to_owned())].into(),
        hosts: vec!["a.example".into()],
        ..nginx2()
    }
}

fn with_template(name: &str, text: &str) -> Options {
    options().with_templates([(name.to_owned(), text.to_owned())].into())
}

fn servers(configuration: &Configuration) -> Vec<(&str, &str)> {
    let servers = configuration.backends().flat_map(|backend| &backend.servers);
    servers.map(|server| (server.name.as_str(), server.words.as_str())).collect()
}

#[test]
fn a_label_that_cannot_be_used_leaves_out_only_its_port() {
    let check = |name, text: &str, expected: &str| {
        let other =
            LabelRoute { app: "/other".into(), port: 1, backend: "other_1".into(), ..nginx2() };
        let Rendered { configuration, refused, diagnostics, .. } =
            render(&[with_label(name, text), other.clone()], &options());
        let [only] = &refused[..] else { panic!("{refused:?}") };
        let diagnostic = only.diagnostic();
        assert_eq!((only.app.as_str(), diagnostic.detail.as_str()), ("/nginx2", expected));
        assert_eq!(diagnostics, []);
        assert_eq!(configuration, render(&[other], &options()).configuration);
    };
    check(
        "FRONTEND_BACKEND_GLUE",
        "  use_backend {backnd}\n",
        "app /nginx2: label HAPROXY_0_FRONTEND_BACKEND_GLUE: {backnd} is unknown here; use {backend}, or {{ for a brace",
    );
    check(
        "BACKEND_HTTP_OPTIONS",
        ".if 1",
        "app /nginx2: label HAPROXY_0_BACKEND_HTTP_OPTIONS: each `.if` needs one `.endif`",
    );
    check(
        "BACKEND_HTTP_OPTIONS",
        "defaults all\n",
        "app /nginx2: label HAPROXY_0_BACKEND_HTTP_OPTIONS: the line \"defaults all\" would begin another section",
    );
}

#[test]
fn an_app_whose_id_is_no_word_has_a_rule_instead_of_an_entry_of_the_map() {
    for id in ["a b", "a\nb c", "#a", "a;b"] {
        let rendered = render(&[LabelRoute { app: id.into(), ..nginx2() }], &with_maps());
        assert_eq!(rendered.configuration.maps[1].entries, []);
        assert!(rendered.configuration.text().contains("use_backend nginx2_10000 if app_"));
    }
}

#[test]
fn servers_inherit_from_the_head_and_from_their_backend() {
    let options = with_template(
        "HEAD",
        "defaults\n  default-server ssl resolvers dns\n  cookie c\nlisten x\n  default-server no\n",
    );
    let rendered = render(
        &[with_label("BACKEND_HTTP_OPTIONS", "  default-server verify none # why")],
        &options,
    );
    let backend = rendered.configuration.backends().next().unwrap();
    assert_eq!(
        (backend.default_words.as_str(), backend.accepts_servers),
        ("ssl verify none", false)
    );
}

#[test]
fn a_check_has_the_path_and_the_host_of_the_original() {
    for (protocol, path, address, lines) in [
        ("HTTP", "?a b#c", "10.0.0.1:1", ["GET /?a%20b\n", "Host %si:%sp\n"]),
        ("HTTPS", "up", "[::1]:1", ["GET /up\n", "Host [%si]:%sp\n"]),
        ("MESOS_HTTP", "", "10.0.0.1:1", ["GET /\n", "Host 127.0.0.1:%sp\n"]),
    ] {
        let check = Some(model::AppCheck {
            protocol: protocol.into(),
            path: path.into(),
            ..Default::default()
        });
        let text =
            render(&[LabelRoute { check, servers: vec![server(address)], ..nginx2() }], &options())
                .configuration
                .text();
        assert!(lines.iter().all(|line| text.contains(line)), "{text}");
    }
}

#[test]
fn a_template_for_servers_may_add_words() {
    let text = "  server {serverName} {host}:{port} id {serverId}{cookieOptions}{healthCheckOptions}{otherOptions} maxconn 5\n";
    let configuration =
        render(&[with_label("BACKEND_SERVER_OPTIONS", text)], &options()).configuration;
    let [(name, words)] = servers(&configuration)[..] else { panic!("{configuration:?}") };
    assert_eq!(name, "192_168_59_2_31270");
    let (id, rest) = words.strip_prefix("id ").unwrap().split_once(' ').unwrap();
    assert!(id.parse::<u32>().unwrap() > 0);
    assert_eq!(rest, "check inter 60s fall 4 maxconn 5");
}

#[test]
fn another_server_changes_neither_the_structure_nor_other_lines() {
    for template in ["  server {serverName} {host_ipv4}:{port} id {serverId}\n", ""] {
        let options = match template {
            "" => options(),
            text => with_template("BACKEND_SERVER_OPTIONS", text),
        };
        let one = render(&[nginx2()], &options).configuration;
        let servers = vec![server("10.0.0.1:1"), server("10.0.0.2:2")];
        let other = render(&[LabelRoute { servers, ..nginx2() }], &options).configuration;
        assert_ne!(one.text(), other.text());
        assert_eq!(one.structure(), other.structure());
        let check = nginx2().check.map(|check| model::AppCheck { interval_s: 5, ..check });
        let changed = render(&[LabelRoute { check, ..nginx2() }], &options).configuration;
        assert_eq!(one.structure() != changed.structure(), template.is_empty());
    }
}

#[test]
fn in_map_mode_a_label_gives_the_app_its_own_rule() {
    let maps = with_maps();
    let plain = render(&[with_label("BACKEND_HSTS_OPTIONS", "")], &maps).configuration;
    let entry = |key: &str| vec![(key.to_owned(), "nginx2_10000".to_owned())];
    assert_eq!(plain.maps[0].entries, entry("a.example"));
    assert_eq!(plain.maps[1].entries, entry("/nginx2"));
    for name in ["HTTP_FRONTEND_ACL", "MAP_HTTP_FRONTEND_ACL"] {
        let own =
            "  use_backend {backend} if { path /own }\n".replace("{ ", "{{ ").replace(" }", " }}");
        let text = render(&[with_label(name, &own)], &maps).configuration.text();
        let own = text.find("use_backend nginx2_10000 if { path /own }\n").expect(name);
        let lookup = text.find("use_backend %[req.hdr(host)").expect("the rule for all others");
        assert!(own < lookup, "{text}");
    }
}

#[test]
fn a_head_of_ones_own_follows_the_section_that_rutter_needs() {
    let head = "global\n  maxconn 5\n  log stdout local0\ndefaults\n  maxconn 7\n";
    let text = render(&[], &with_template("HEAD", head)).configuration.text();
    assert!(text.starts_with("# Written by rutter"), "{text}");
    assert!(
        text.contains(
            "  maxconn 100\n\nglobal\n  log stdout local0\ndefaults\n  maxconn 7\n\nlisten stats\n"
        ),
        "{text}"
    );
    let with_stats = format!("{head}listen  stats\n  bind :1\n");
    let text = render(&[], &with_template("HEAD", &with_stats)).configuration.text();
    assert_eq!(text.matches("stats\n").count(), 1, "{text}");
}

#[test]
fn workers_have_haproxys_own_user_unless_the_head_has_another() {
    let check = |head: &str, has_own_user: bool, expected: bool| {
        let options = Options { has_own_user, ..with_template("HEAD", head) };
        let text = render(&[], &options).configuration.text();
        let user = "  user haproxy\n  group haproxy\n";
        assert_eq!(text.contains(user), expected, "{text}");
    };
    check("defaults\n", true, true);
    check("defaults\n", false, false);
    check("global\n  user nobody\n", true, false);
    check("global\n  gid 99\n", true, false);
}

#[test]
fn a_task_is_drained_whatever_its_template_has() {
    let mut route =
        with_label("BACKEND_SERVER_OPTIONS", "server {serverName} {host_ipv4}:{port} agent-check");
    route.servers[0].condition = marathon_lb::app::Condition::Draining;
    assert!(render(&[route], &options()).configuration.text().ends_with(" agent-check disabled\n"));
}

fn with_maps() -> Options {
    let mut options = options();

    options.router.haproxy_map = true;
    options
}
