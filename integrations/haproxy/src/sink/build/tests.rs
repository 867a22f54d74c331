//! Whatever changes, in whatever order: an update has the same result as a whole build.

mod stored;

use super::*;
use crate::settings::Runtime;
use doubles::rows;
use marathon_lb::app::{App, Condition, Definition, Endpoint, Kind, Task};
use marathon_lb::routes::routes;
use model::{AppCheck, Index};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// Definitions that want the same ports and hosts, or are wrong.
fn definition(number: usize) -> Definition {
    let (kind, service_ports, labels): (_, &[u16], &[(&str, &str)]) = match number % 8 {
        0 => (Kind::App, &[10000], &[]),
        1 => (Kind::App, &[10001], &[("HAPROXY_0_VHOST", "a.example")]),
        2 => (Kind::App, &[10000, 10002], &[("HAPROXY_0_BACKEND_HEALTHCHECK_PORT_INDEX", "1")]),
        3 => (Kind::App, &[0], &[("HAPROXY_0_VHOST", "b.example")]),
        4 => (Kind::Service, &[0], &[("HAPROXY_0_PORT", "10000"), ("HAPROXY_0_STICKY", "true")]),
        5 => (Kind::Service, &[0], &[("HAPROXY_0_VHOST", "a.example")]),
        6 => (Kind::Service, &[0, 0], &[("HAPROXY_0_PORT", "none")]),
        _ => (Kind::Service, &[0], &[("HAPROXY_0_PORT", "1"), ("HAPROXY_0_BIND_OPTIONS", "\"")]),
    };
    let group = ("HAPROXY_GROUP", "external");
    let check = AppCheck { protocol: "HTTP".into(), port_index: Some(1), ..AppCheck::default() };
    Definition {
        kind,
        version: Text::default(),
        labels: labels
            .iter()
            .chain([&group])
            .map(|(name, value)| ((*name).into(), (*value).into()))
            .collect(),
        service_ports: service_ports.to_vec(),
        ports: Vec::new(),
        checks: vec![check],
    }
}

fn app(id: usize, number: usize) -> App {
    let definition = definition(number).into();
    App { id: format!("/{id}").into(), definition, ..App::default() }
}

fn task(number: u16, condition: Condition) -> Task {
    let endpoint = |port| Some(SocketAddr::from(([10, 0, 0, 1], port + number)));
    Task {
        weight: None,
        instance: rows::key("n", &number.to_string()),
        since: Index(number.into()),
        host: "10.0.0.1".into(),
        // Not every task has the second port.
        endpoints: [endpoint(100), if number.is_multiple_of(4) { None } else { endpoint(200) }]
            .map(Endpoint::at)
            .into(),
        condition,
    }
}

/// A new state of one of a few apps.
#[derive(Debug, Clone)]
struct Change {
    app: usize,
    /// Another definition, or the end of the app; mostly neither.
    definition: Option<Option<usize>>,
    tasks: Vec<(u16, Condition)>,
    since: u64,
    /// Whether HAProxy has loaded the result.
    is_accepted: bool,
}

fn any_change() -> impl Strategy<Value = Change> {
    let conditions = [Condition::Ready, Condition::Ready, Condition::Draining, Condition::Leaving];
    let task = (0..9_u16, proptest::sample::select(conditions.to_vec()));
    let definition = proptest::option::weighted(0.2, proptest::option::weighted(0.8, 0..8_usize));
    let tasks = proptest::collection::vec(task, 0..4);
    (0..5_usize, definition, tasks, 0..3_u64, proptest::bool::weighted(0.2)).prop_map(
        |(app, definition, tasks, since, is_accepted)| Change {
            app,
            definition,
            tasks,
            since,
            is_accepted,
        },
    )
}

fn options(keep_empty: bool, runtime: Runtime) -> Options {
    Options {
        router: marathon_lb::Options {
            groups: vec!["external".into()],
            bind_http_https: true,
            checks: true,
            http_bind: "*:80".into(),
            https_bind: "*:443".into(),
            ip_per_task_ports: (10000, 10003),
            keep_empty,
            ..Default::default()
        },
        // Enough for some servers only.
        open_files: Some(275),
        maxconn: 10,
        runtime,
        ..Options::default()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn an_update_has_the_result_of_a_whole_build(
        changes in proptest::collection::vec(any_change(), 1..20),
        keep_empty: bool,
        has_slots: bool,
    ) {
        let runtime = if has_slots { Runtime::Slots } else { Runtime::Dynamic };
        let options = Arc::new(options(keep_empty, runtime));
        let mut apps: BTreeMap<usize, App> = (0..5).map(|id| (id, app(id, id))).collect();
        let mut memory = Arc::new(Memory::default());
        let mut last: Option<Built> = None;
        for change in changes {
            match change.definition {
                Some(None) => drop(apps.remove(&change.app)),
                Some(Some(number)) => drop(apps.insert(change.app, app(change.app, number))),
                None => {}
            }
            if let Some(app) = apps.get_mut(&change.app) {
                let mut tasks = change.tasks.clone();
                tasks.sort_by_key(|(number, _)| *number);
                tasks.dedup_by_key(|(number, _)| *number);
                let tasks = tasks.into_iter();
                app.tasks = tasks.map(|(number, condition)| task(number, condition)).collect();
                app.since = Index(change.since);
            }
            let now = Apps { apps: apps.values().cloned().collect(), diagnostics: Vec::new() };
            let mut inputs = Inputs {
                index: model::Index(0),
                owners: Arc::default(),
                stored: Arc::default(),
                fallback: None,
                apps: Arc::new(now),
                options: Arc::clone(&options),
                memory: Arc::clone(&memory),
            };
            let updated = last.as_ref().and_then(|last| inputs.update(last));
            let whole = inputs.build();
            if let Some(updated) = &updated {
                prop_assert_eq!(&updated.configuration, &whole.configuration);
                prop_assert_eq!(&updated.structure, &whole.structure);
                prop_assert_eq!(&updated.diagnostics, &whole.diagnostics);
                prop_assert_eq!(&updated.left_out, &whole.left_out);
            }
            memory = inputs.memory;
            let built = updated.unwrap_or(whole);
            if change.is_accepted {
                Arc::make_mut(&mut memory).accept(&built.routed);
            }
            last = Some(built);
        }
    }
}

#[test]
fn the_structure_stays_while_an_app_loses_and_regains_its_tasks() {
    let options = options(false, Runtime::Dynamic);
    let structure = |routed: &Routed| {
        render(&Plan::of_labels(&routed.routes), &options).configuration.structure()
    };
    let route = |apps: &[App], memory: &Memory| routes(apps, &options.router, memory);

    let mut checked = definition(0);
    checked.checks[0].port = Some(8081);

    for definition in (0..6).map(definition).chain([checked]) {
        let empty = App { definition: definition.into(), ..app(0, 0) };
        let present = vec![App { tasks: vec![task(1, Condition::Ready)], ..empty.clone() }];
        let relabelled = App { definition: Arc::default(), ..empty.clone() };

        let mut memory = Memory::default();
        memory.accept(&route(&present, &memory));
        let loaded = structure(&route(&present, &memory));

        for apps in [vec![empty], vec![], vec![], vec![relabelled], present] {
            let routed = route(&apps, &memory);
            assert_eq!(structure(&routed), loaded, "{apps:?}");
            assert_eq!(routed.routes[0].is_vacant, apps.iter().all(|app| app.tasks.is_empty()));
            assert_eq!(routed.diagnostics, []);
            memory.accept(&routed);
        }
    }
}
