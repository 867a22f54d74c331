//! What a sink keeps closed until somebody asks for it: ports without a group, and apps with labels that are not trusted.

use super::variants::{disagreeing, summary};
use super::*;
use crate::Trusted;

const SHOP: (&str, &str) = ("HAPROXY_0_VHOST", "shop.example");
const DENY: (&str, &str) = ("HAPROXY_0_BACKEND_HTTP_OPTIONS", "  http-request deny");

/// The options of a sink in the group `external` whose other keys have their defaults.
fn sink() -> Options {
    Options {
        trusted_services: Trusted::Only(Vec::new()),
        guards_backends: true,
        ..at("127.0.0.1")
    }
}

fn at(service_port_address: &str) -> Options {
    Options { service_port_address: service_port_address.parse().ok(), ..options() }
}

/// An app with only these labels.
fn labelled(id: &str, port: u16, labels: &[(&str, &str)]) -> App {
    changed(app(id, "1", &[port], NONE), |definition| {
        definition.labels =
            labels.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
    })
}

#[test]
fn a_port_opens_to_the_network_only_by_a_group_or_by_the_key() {
    let group = ("HAPROXY_GROUP", "external");
    let address = |address| ("HAPROXY_0_BIND_ADDR", address);
    let all_groups = &Options { groups: vec!["*".into()], ..sink() };
    let internal = &at("0.0.0.0");
    let one_address = &at("fd00::5");

    for (options, app, expected) in [
        (&sink(), labelled("db", 10000, NONE), "127.0.0.1"),
        (&sink(), labelled("db", 10000, &[SHOP]), "127.0.0.1"),
        (&sink(), labelled("db", 10000, &[group]), "*"),
        (&sink(), labelled("db", 10000, &[("HAPROXY_0_GROUP", "external")]), "*"),
        (&sink(), labelled("db", 10000, &[group, ("HAPROXY_0_GROUP", "")]), "127.0.0.1"),
        (&sink(), labelled("db", 10000, &[group, address("10.0.0.5")]), "10.0.0.5"),
        (&sink(), labelled("db", 10000, &[address("0.0.0.0")]), "127.0.0.1"),
        (&sink(), labelled("db", 10000, &[address("127.0.0.5")]), "127.0.0.5"),
        (all_groups, labelled("/db", 10000, NONE), "127.0.0.1"),
        // The sink chooses the port of this app.
        (all_groups, labelled("/db", 0, NONE), "127.0.0.1"),
        (all_groups, labelled("/db", 0, &[("HAPROXY_GROUP", "any")]), "*"),
        (internal, labelled("db", 10000, NONE), "*"),
        (internal, labelled("db", 10000, &[address("10.0.0.5")]), "10.0.0.5"),
        (one_address, labelled("db", 10000, &[address("0.0.0.0")]), "[fd00::5]"),
    ] {
        let case = format!("{:?}", app.definition.labels);
        let routed = routes(&[app], options, &Memory::default());

        let [route] = &routed.routes[..] else { panic!("{case}: {routed:?}") };
        assert_eq!((route.bind_address.as_str(), route.port > 0), (expected, true), "{case}");
    }
}

#[test]
fn an_address_without_a_group_is_reported() {
    let app = labelled("db", 10000, &[("HAPROXY_0_BIND_ADDR", "10.0.0.5")]);

    assert_eq!(
        details(&routes(&[app], &sink(), &Memory::default())),
        ["app db: label HAPROXY_0_BIND_ADDR: it has no effect without HAPROXY_GROUP"]
    );
}

#[test]
fn an_app_keeps_its_port_when_the_port_moves_to_loopback() {
    let known = memory(&[app("b", "2", &[10000], NONE), app("a", "1", &[10001], NONE)]);
    let apps = [app("a", "1", &[10000], NONE), labelled("b", 10000, NONE)];

    assert_eq!(backends(&routes(&apps, &sink(), &known)), ["a_10001", "b_10000"]);
}

#[test]
fn an_app_with_an_untrusted_label_is_withheld_whatever_it_had_before() {
    let with_mistake = [SHOP, DENY, ("HAPROXY_0_BALANCE", "nonsense")];

    for labels in [&[SHOP, DENY][..], &with_mistake] {
        let apps = [app("web", "", &[10000], labels)];
        let without_label = memory(&[app("web", "", &[10000], &[SHOP])]);

        for mut known in [Memory::default(), without_label, memory(&apps)] {
            // The second round is that after a reload or a restart.
            for _ in 0..2 {
                let routed = routes(&apps, &sink(), &known);
                assert_eq!(routed.routes, []);

                let [detail] = details(&routed)[..] else { panic!("{routed:?}") };
                assert!(detail.contains(DENY.0) && detail.contains("is withheld"), "{detail}");
                assert!(
                    detail.contains("add \"web\" to the sink's `trusted_services`"),
                    "{detail}"
                );
                known.accept(&routed);
            }
        }
    }
}

#[test]
fn trust_is_needed_only_for_the_ports_that_this_sink_serves() {
    let of_second = ("HAPROXY_1_SSL_CERT", "/a.pem");

    for (options, labels, expected) in [
        (&sink(), &[of_second][..], &[][..]),
        (&sink(), &[of_second, ("HAPROXY_1_GROUP", "internal")], &["a_10000"]),
        (&sink(), &[of_second, ("HAPROXY_1_ENABLED", "false")], &["a_10000"]),
        (
            &Options { trusted_services: Trusted::Only(vec!["/a".into()]), ..sink() },
            &[of_second],
            &["a_10000", "a_10001"],
        ),
    ] {
        let apps = [app("/a", "1", &[10000, 10001], labels)];

        let routed = routes(&apps, options, &Memory::default());
        assert_eq!(backends(&routed), expected, "{labels:?}");
    }
}

#[test]
fn an_instance_with_an_untrusted_label_serves_none_of_the_other_labels() {
    let in_marathon = |app| changed(app, |definition| definition.kind = Kind::App);

    for (app, expected) in [
        (disagreeing(&[SHOP], &[SHOP, DENY]), &["10000 shop.example -> old"][..]),
        (disagreeing(&[SHOP, DENY], &[SHOP]), &["10000 shop.example -> new"]),
        (disagreeing(&[DENY], &[SHOP, DENY]), &[]),
        (in_marathon(disagreeing(&[SHOP, DENY], &[SHOP])), &[]),
    ] {
        let routed = routes(&[app], &sink(), &Memory::default());

        assert_eq!(summary(&routed), expected);
        assert!(details(&routed)[0].contains("withheld"), "{routed:?}");
    }
}

#[test]
fn a_port_whose_password_cannot_be_asked_for_is_not_opened() {
    let password = ("HAPROXY_0_AUTH", "realm:ops:$5$salt$hash");

    let routed = routes(&[app("db", "", &[10000], &[password])], &sink(), &Memory::default());

    assert_eq!(routed.routes, []);
    assert!(details(&routed)[0].contains("set HAPROXY_0_MODE=http"), "{routed:?}");
}
