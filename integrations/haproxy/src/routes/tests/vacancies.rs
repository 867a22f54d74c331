//! What stays of an app that has lost its tasks.

use super::*;
use crate::render::render;
use crate::settings::Runtime;

const SHOP: (&str, &str) = ("HAPROXY_0_VHOST", "shop.example");

fn web() -> App {
    app("web", "", &[10000], &[SHOP])
}

fn without_tasks(app: App) -> App {
    App { tasks: Vec::new(), ..app }
}

fn structure(routed: &Routed) -> String {
    render(&routed.routes, &options()).configuration.structure()
}

#[test]
fn the_structure_stays_while_an_app_loses_and_regains_its_tasks() {
    let check = AppCheck { protocol: "HTTP".into(), port: Some(8081), ..AppCheck::default() };
    let checked = changed(app("/a", "1", &[10000], NONE), |it| it.checks = vec![check]);
    let sticky = app("web", "", &[10000], &[SHOP, ("HAPROXY_0_STICKY", "true")]);
    let with_chosen_port = app("/a", "1", &[0], NONE);

    for app in [web(), sticky, checked, with_chosen_port] {
        let present = vec![app.clone()];
        let relabelled = changed(without_tasks(app.clone()), |it| it.labels = TextMap::default());
        let mut memory = memory(&present);
        let loaded = structure(&routes(&present, &options(), &memory));

        for apps in [vec![without_tasks(app.clone())], vec![], vec![], vec![relabelled], present] {
            let routed = routes(&apps, &options(), &memory);
            assert_eq!(structure(&routed), loaded, "{apps:?}");
            assert_eq!(routed.routes[0].is_vacant, apps.iter().all(|app| app.tasks.is_empty()));
            assert_eq!(details(&routed), [""; 0]);

            memory.accept(&routed);
            assert!(memory.has_holders_of(&routed));
        }
    }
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

    let by_reloads = Options { runtime: Runtime::None, ..options() };
    assert_eq!(routes(&[], &by_reloads, &memory(&[web()])).routes, []);
}

#[test]
fn an_app_that_was_never_loaded_is_not_added() {
    let empty = [without_tasks(web())];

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
