//! What is published while the tasks of an app declare different labels.

use super::*;
use crate::app::Variant;

type Labels<'l> = &'l [(&'l str, &'l str)];

const SHOP: (&str, &str) = ("HAPROXY_0_VHOST", "shop.example");
const PREVIEW: (&str, &str) = ("HAPROXY_0_VHOST", "preview.example");

/// The service `web` at port 10000, with an old and a new task.
pub(super) fn disagreeing(old: Labels<'_>, new: Labels<'_>) -> App {
    let old_task = task("old", "10.0.0.1", &["10.0.0.1:1"]);
    let new_task = task("new", "10.0.0.2", &["10.0.0.2:2"]);
    let variant = Variant {
        definition: app("web", "", &[10000], new).definition,
        instances: vec![new_task.instance.clone()],
    };

    App {
        tasks: vec![old_task, new_task],
        variants: vec![variant],
        ..app("web", "", &[10000], old)
    }
}

/// Each route that has servers as `PORT HOSTS -> TASKS`.
pub(super) fn summary(routed: &Routed) -> Vec<String> {
    let describe = |route: &LabelRoute| {
        let tasks = Vec::from_iter(route.servers.iter().map(|server| server.instance.id.as_str()));
        format!("{} {} -> {}", route.port, route.hosts.join(","), tasks.join(","))
    };

    routed.routes.iter().filter(|route| !route.is_vacant).map(describe).collect()
}

#[test]
fn a_new_task_adds_hosts_and_ports_and_changes_none() {
    let whole = "10000 shop.example -> old,new";
    let cases: [(Labels<'_>, &[&str]); 9] = [
        (&[PREVIEW], &[whole, "0 preview.example -> new"]),
        (&[("HAPROXY_0_VHOST", "shop.example,b.example")], &[whole, "0 b.example -> new"]),
        (&[SHOP, ("HAPROXY_0_PORT", "10001")], &[whole, "10001  -> new"]),
        (&[SHOP, ("HAPROXY_0_PATH", "/api")], &[whole]),
        (&[SHOP, ("HAPROXY_0_MODE", "tcp")], &[whole]),
        (&[SHOP, ("HAPROXY_0_ENABLED", "false")], &[whole]),
        (&[PREVIEW, ("HAPROXY_0_GROUP", "internal")], &[whole]),
        (&[PREVIEW, ("HAPROXY_0_BALANCE", "nonsense")], &[whole]),
        (&[("HAPROXY_0_VHOSTS", "shop.example")], &[whole]),
    ];

    for (new, expected) in cases {
        let apps = [disagreeing(&[SHOP], new)];

        // A load balancer that starts now publishes the same as one that has seen the rollout begin.
        for known in
            [Memory::default(), memory(&[app("web", "", &[10000], &[SHOP])]), memory(&apps)]
        {
            assert_eq!(summary(&routes(&apps, &options(), &known)), expected, "{new:?}");
        }
    }
}

#[test]
fn a_mistake_of_the_old_task_does_not_hold_back_its_correction() {
    let cases: [(Labels<'_>, &[&str]); 2] = [
        (&[SHOP, ("HAPROXY_0_BALANCE", "nonsense")], &["10000 shop.example -> new"]),
        (&[("HAPROXY_0_GROUP", "internal")], &["10000 shop.example -> old,new"]),
    ];

    for (old, expected) in cases {
        let routed = routes(&[disagreeing(old, &[SHOP])], &options(), &Memory::default());
        assert_eq!(summary(&routed), expected, "{old:?}");
    }
}

#[test]
fn a_variant_takes_nothing_from_another_app_and_is_reported_under_its_name() {
    let other = app("blog", "", &[10001], &[PREVIEW]);

    check(
        &[other, disagreeing(&[SHOP], &[PREVIEW])],
        &Memory::default(),
        &["blog_10001", "web_10000"],
        &[
            "app web: label HAPROXY_0_VHOST: preview.example belongs to app blog; use another host or path; until \
           this is fixed, only the labels of its other tasks are used",
        ],
    );
}

#[test]
fn a_rollout_ends_with_the_routes_of_the_new_labels_alone() {
    let finished = [app("web", "", &[10000], &[PREVIEW])];
    let during = memory(&[disagreeing(&[SHOP], &[PREVIEW])]);

    let expected = routes(&finished, &options(), &Memory::default()).routes;
    assert_eq!(routes(&finished, &options(), &during).routes, expected);
}

#[test]
fn a_variant_that_hands_its_host_to_another_is_not_emptied_before_the_reload() {
    let last = disagreeing(&[PREVIEW], &[SHOP]);
    let mut before = last.clone();
    let leaving = task("leaving", "10.0.0.3", &["10.0.0.3:3"]);
    let definition = app("web", "", &[10000], &[SHOP, ("HAPROXY_0_PORT", "10050")]).definition;
    before.variants.insert(0, Variant { definition, instances: vec![leaving.instance.clone()] });
    before.tasks.push(leaving);

    let routed = routes(&[last], &options(), &memory(&[before]));

    assert_eq!(summary(&routed), ["10000 preview.example -> old,new", "0 shop.example -> new"]);
    assert_eq!(routed.vacant, BTreeSet::new());
}
