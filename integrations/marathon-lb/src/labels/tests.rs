//! Each label with values that can be used, and with others.

use super::*;
use crate::route::Auth;

fn map(labels: &[(&str, &str)]) -> TextMap {
    labels.iter().map(|(name, value)| (Text::new(name), Text::new(value))).collect()
}

/// Reads one label of the port 0.
fn port(key: &str, value: &str) -> PortLabels {
    let read = read(&map(&[(&format!("HAPROXY_0_{key}"), value)]), 1);
    assert_eq!(read.ignored, [], "{key}");
    read.ports.into_values().next().map(|port| *port).unwrap_or_default()
}

#[track_caller]
fn sets(key: &str, value: &str, change: impl Fn(&mut PortLabels)) {
    let mut expected = PortLabels::default();
    change(&mut expected);
    assert_eq!(port(key, value), expected, "{key}={value:?}");
}

#[track_caller]
fn fails(key: &str, value: &str, expected: &str) {
    assert_eq!(port(key, value).errors, [format!("label HAPROXY_0_{key}: {expected}")]);
}

#[test]
fn each_label_of_a_port_sets_its_field() {
    sets("GROUP", " a, b,", |port| port.groups = Some(vec!["a".into(), "b".into()]));
    sets("GROUP", "", |port| port.groups = Some(vec![]));
    sets("ENABLED", "Yes", |port| port.is_enabled = Some(true));
    sets("ENABLED", "off", |port| port.is_enabled = Some(false));
    sets("PORT", " 10000\n", |port| port.port = Some(10000));
    sets("BIND_ADDR", "*", |port| port.route.bind_address = "*".into());
    sets("BIND_ADDR", "10.0.0.1", |port| port.route.bind_address = "10.0.0.1".into());
    sets("BIND_ADDR", "fd00:0::1", |port| port.route.bind_address = "[fd00::1]".into());
    sets("BIND_ADDR", "[fd00::1]", |port| port.route.bind_address = "[fd00::1]".into());
    sets("BIND_OPTIONS", "no-sslv3", |port| port.route.bind_options = Some("no-sslv3".into()));
    sets("SSL_CERT", "/a b.pem", |port| port.route.certificate = Some("/a b.pem".into()));
    sets("SSL_CERT", "/a.pem alpn h2", |port| {
        port.route.certificate = Some("/a.pem".into());
        port.route.bind_options = Some("alpn h2".into());
    });
    sets("MODE", "HTTP", |port| port.is_http = Some(true));
    sets("MODE", "tcp", |port| port.is_http = Some(false));
    sets("BALANCE", "leastconn", |port| port.route.balance = "leastconn".into());
    sets("BALANCE", "", |_| {});
    sets("BALANCE", "hdr(X-User) use_domain_only", |port| {
        port.route.balance = "hdr(X-User) use_domain_only".into();
    });
    sets("VHOST", "A.example, b.example.,a.example", |port| {
        port.route.hosts = vec!["a.example".into(), "b.example".into()];
    });
    sets("PATH", "-i  /v1 /v2", |port| port.route.path = Some("-i /v1 /v2".into()));
    sets("BACKEND_WEIGHT", "-3", |port| port.route.weight = -3);
    sets("REDIRECT_TO_HTTPS", "t", |port| port.route.redirects_to_https = true);
    sets("USE_HSTS", "TRUE", |port| port.route.uses_hsts = true);
    sets("STICKY", "y", |port| port.route.is_sticky = true);
    sets("STICKY", "", |_| {});
    sets("AUTH", "My realm:ops:$6$s$h", |port| {
        let [realm, user, password] = ["My realm", "ops", "$6$s$h"].map(str::to_owned);
        port.route.auth = Some(Auth { realm, user, password });
    });
    sets("AUTH", "", |_| {});
    sets("AUTH", "r:u:abcdefghijk./", |port| {
        let [realm, user, password] = ["r", "u", "abcdefghijk./"].map(str::to_owned);
        port.route.auth = Some(Auth { realm, user, password });
    });
    sets("HTTP_BACKEND_PROXYPASS_PATH", "/a", |port| port.route.proxypass_path = Some("/a".into()));
    sets("HTTP_BACKEND_REVPROXY_PATH", "/b", |port| port.route.revproxy_path = Some("/b".into()));
    sets("HTTP_BACKEND_REDIR", "/c", |port| port.route.redirect_path = Some("/c".into()));
    sets("BACKEND_NETWORK_ALLOWED_ACL", "10.0.0.0/8 10.1.0.0/255.255.0.0 ::1 fd00::/8", |port| {
        let networks = ["10.0.0.0/8", "10.1.0.0/255.255.0.0", "::1", "fd00::/8"];
        port.route.allowed_networks = networks.map(str::to_owned).to_vec();
    });
    sets("BACKEND_HEALTHCHECK_PORT_INDEX", "1", |port| port.check_index = Some(1));
}

#[test]
fn a_value_that_cannot_be_used_is_reported_with_the_solution() {
    fails("PORT", "x", "\"x\" is no port; use a number from 1 to 65535");
    fails("PORT", "0", "\"0\" is no port; use a number from 1 to 65535");
    fails("PORT", "65536", "\"65536\" is no port; use a number from 1 to 65535");
    fails("BIND_ADDR", "a b", "\"a b\" is no address; use one of this machine, or *");
    fails("MODE", "udp", "\"udp\" is no mode; use http or tcp");
    let algorithms = "roundrobin, leastconn, first, random, source, uri, url_param, hdr, hash, rdp-cookie, static-rr";
    fails("BALANCE", "fastest", &format!("\"fastest\" is no algorithm; use one of {algorithms}"));
    for (host, hint) in
        [("bücher.example", "Punycode"), ("*.a", "HTTP_FRONTEND_ACL"), ("http://a", "use letters")]
    {
        assert!(host_doubt(host).unwrap().contains(hint));
    }
    assert_eq!(host_doubt("b:80"), None);
    fails("PATH", &"/a ".repeat(501), "501 prefixes are too many; use at most 500");
    fails("BACKEND_WEIGHT", "1.5", "\"1.5\" is no whole number");
    fails("AUTH", "secret", "use REALM:USER:PASSWORD with an encrypted password");
    fails("AUTH", "r:u:p:x", "use REALM:USER:PASSWORD with an encrypted password");
    fails("AUTH", "r:u:", "use REALM:USER:PASSWORD with an encrypted password");
    for network in ["10.0.0.0/33", "::/129", "10.0.0.256", "10.0.0.0/x"] {
        let why = format!("{network:?} is no network; use one like 10.0.0.0/8");
        fails("BACKEND_NETWORK_ALLOWED_ACL", network, &why);
    }
    let why = "\"-1\" is no index of a port; the first one is 0";
    fails("BACKEND_HEALTHCHECK_PORT_INDEX", "-1", why);
}

#[test]
fn no_value_can_contain_a_line_end() {
    for label in LABELS {
        let Some(key) = label.key() else { continue };
        for value in ["a\nb", "a\rb", "a\0b", "a\u{85}b"] {
            let why = format!("{value:?} has a line end or another control character");
            fails(key, value, &why);
        }
    }
    let long = format!("{}\n.", "x".repeat(100));
    let why = format!("\"{}\"… has a line end or another control character", "x".repeat(60));
    fails("BALANCE", &long, &why);
}

#[test]
fn labels_that_replace_templates_keep_their_lines() {
    let port = port("BACKEND_HTTP_OPTIONS", "  option forwardfor\r\n  option httplog\n");
    let text = "  option forwardfor\n  option httplog\n".to_owned();
    assert_eq!(port.route.templates, BTreeMap::from([("BACKEND_HTTP_OPTIONS", text)]));
}

#[test]
fn labels_without_effect_are_reported() {
    #[track_caller]
    fn check(name: &str, expected: &[&str]) {
        let read = read(&map(&[(name, "x")]), 2);
        let ignored: Vec<String> = read.ignored.iter().map(Ignored::to_string).collect();
        assert_eq!(ignored, expected);
    }
    check(
        "HAPROXY_1_VHSOT",
        &["label HAPROXY_1_VHSOT: there is no such label; did you mean HAPROXY_1_VHOST?"],
    );
    check(
        "HAPROXY_GROUPS",
        &["label HAPROXY_GROUPS: there is no such label; did you mean HAPROXY_GROUP?"],
    );
    check(
        "HAPROXY_O_MODE",
        &["label HAPROXY_O_MODE: there is no such label; did you mean HAPROXY_0_MODE?"],
    );
    check(
        "HAPROXY_PORT",
        &["label HAPROXY_PORT: there is no such label; did you mean HAPROXY_0_PORT?"],
    );
    check("HAPROXY_0_\n", &["label HAPROXY_0_\\n: there is no such label"]);
    check("HAPROXY_2_VHOST", &["label HAPROXY_2_VHOST: the app has no port 2"]);
    check(
        "HAPROXY_99999999999999999999_VHOST",
        &["label HAPROXY_99999999999999999999_VHOST: the app has no port 18446744073709551615"],
    );
    check("HAPROXY_DEPLOYMENT_COLOUR", &[]);
    check(
        "HAPROXY_DEPLOYMENT_NEW_INSTANCES",
        &["label HAPROXY_DEPLOYMENT_NEW_INSTANCES: \"x\" is no number, so no old task is drained"],
    );
    check("OTHER", &[]);
}

#[test]
fn names_in_small_letters_are_labels_too() {
    #[track_caller]
    fn check(given: &[(&str, &str)], expected: &[(&str, &str)], messages: &[&str]) {
        let mut ignored = Vec::new();
        let found = normalised(given.iter().copied(), &mut ignored);
        assert_eq!(
            (found, ignored),
            (map(expected), messages.iter().map(|m| (*m).into()).collect())
        );
    }
    let group = [("HAPROXY_GROUP", "a")];
    check(&[("haproxy_group", "a"), ("team", "b"), ("Ö", "c")], &group, &[]);
    check(&[("haproxy_group", "a"), ("HAPROXY_GROUP", "a")], &group, &[]);
    check(
        &[("haproxy_group", "b"), ("HAPROXY_GROUP", "a")],
        &group,
        &["label haproxy_group is given twice; \"a\" is used"],
    );
}
