//! What stays of an app that has lost its tasks.

use super::*;

const SHOP: (&str, &str) = ("HAPROXY_0_VHOST", "shop.example");

fn web() -> App {
    app("web", "", &[10000], &[SHOP])
}

#[test]
fn a_vacant_route_gives_way_without_a_word() {
    let known = memory(&[web()]);

    check(&[app("new", "", &[10000], NONE)], &known, &["new_10000"], &[]);
    check(&[app("new", "", &[10001], &[SHOP])], &known, &["new_10001"], &[]);
    check(&[app("new", "", &[10001], NONE)], &known, &["new_10001", "web_10000"], &[]);
}

#[test]
fn a_route_is_removed_if_its_absence_is_meant() {
    let disabled = app("web", "", &[10000], &[SHOP, ("HAPROXY_0_ENABLED", "false")]);
    check(&[disabled], &memory(&[web()]), &[], &[]);

    let source = Some(Owner::http());
    let of_marathon = App { is_defined: true, source, ..app("/a", "1", &[10000], NONE) };
    check(&[], &memory(&[of_marathon]), &[], &[]);

    let by_reloads = Options { always_reloads: true, ..options() };
    assert_eq!(routes(&[], &by_reloads, &memory(&[web()])).routes, []);
}

#[test]
fn an_app_that_was_never_loaded_is_not_added() {
    let empty = [App { tasks: Vec::new(), ..web() }];

    check(&empty, &memory(&empty), &[], &[]);
}

#[test]
fn a_refused_vacant_route_is_dropped_and_its_app_can_return() {
    let mut known = memory(&[web()]);
    let routed = routes(&[], &options(), &known);
    assert!(!known.is_good(&routed, &"web".into()));

    known.refuse(&routed, "web", "no");
    check(&[], &known, &[], &[]);
    check(&[web()], &known, &["web_10000"], &[]);
}
