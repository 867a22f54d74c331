//! What load balancers need: the app of a task, and whether the task may get traffic.

use super::*;
use model::{App, NO_RESULT};
use std::sync::Arc;

/// One health check, which Marathon runs.
fn checked() -> Value {
    json!({"healthChecks": [{"path": "/"}]})
}

/// A result of a health check.
fn result(is_alive: bool) -> Value {
    let at = "2026-01-05T08:10:00.000Z";
    let name = if is_alive { "lastSuccess" } else { "lastFailure" };
    json!({"alive": is_alive, name: at})
}

/// The app `/web` with these fields and tasks; each task has an id, a state, and the results of its health checks.
fn app(more: Value, tasks: &[(&str, &str, Value)]) -> Vec<u8> {
    let task = |(id, state, results): &(&str, &str, Value)| {
        json!({"id": id, "host": "10.0.0.1", "ports": [31000], "state": state, "version": "1",
            "healthCheckResults": results})
    };
    let tasks: Vec<Value> = tasks.iter().map(task).collect();
    let mut more = more;
    more["tasks"] = json!(tasks);
    web(&[], more)
}

/// One line for each instance: id, phase, and its checks with `+` for passing, `?` for no result yet, `-` otherwise.
fn verdicts(known: &mut Known) -> Vec<String> {
    let line = |listed: Listed| {
        let Listed { registration, .. } = listed;
        let id = registration.instance.id.as_str();
        let mut line =
            format!("{} {:?}", id.trim_start_matches("marathon:"), registration.instance.phase);
        for check in &registration.checks {
            let sign = match check.status {
                CheckStatus::Passing => '+',
                _ if check.output == NO_RESULT => '?',
                _ => '-',
            };
            let kind = check
                .id
                .as_str()
                .strip_prefix(id)
                .expect("the check's id begins with the instance's");
            line += &format!(" {sign}{}", &kind[1..]);
        }
        line
    };
    known.set().instances().cloned().map(line).collect()
}

fn apps(known: &mut Known) -> Vec<Arc<App>> {
    let set = known.set();
    set.instances().map(|one| task_of(one).app.clone().expect("it has an app")).collect()
}

#[test]
fn a_row_shows_whether_each_health_check_has_a_result() {
    let none = json!(null);
    let tasks = [
        ("a-alive", "TASK_RUNNING", json!([result(true)])),
        ("b-failing", "TASK_RUNNING", json!([result(false)])),
        ("c-unproven", "TASK_RUNNING", none.clone()),
        ("d-ignored", "TASK_RUNNING", json!([{"alive": false, "consecutiveFailures": 0}])),
        ("e-oldest", "TASK_RUNNING", json!([null])),
        ("f-staging", "TASK_STAGING", none.clone()),
        ("g-starting", "TASK_STARTING", json!([result(true)])),
        ("h-killing", "TASK_KILLING", json!([result(true)])),
        ("i-killed", "TASK_KILLED", json!([result(true)])),
        ("j-unreachable", "TASK_UNREACHABLE", json!([result(true)])),
        ("k-lost", "TASK_LOST", json!([result(true)])),
        ("l-unproven", "TASK_UNREACHABLE", none),
    ];
    let expected = [
        "a-alive Running +health",
        "b-failing Unhealthy -health",
        "c-unproven Unhealthy ?health",
        "d-ignored Unhealthy ?health",
        "e-oldest Unhealthy ?health",
        "f-staging Staging ?health -phase",
        "g-starting Staging +health -phase",
        "h-killing Killing +health -phase",
        "j-unreachable Unreachable +health -phase",
        "k-lost Unreachable +health -phase",
        "l-unproven Unreachable ?health -phase",
    ];
    assert_eq!(verdicts(&mut known(&app(checked(), &tasks))), expected);
    let two = json!({"healthChecks": [{"path": "/"}, {"protocol": "TCP"}]});
    let tasks = [("a", "TASK_RUNNING", json!([result(true)]))];
    assert_eq!(verdicts(&mut known(&app(two, &tasks))), ["a Unhealthy +health ?health-2"]);
    let tasks = [("a", "TASK_RUNNING", json!(null)), ("b", "TASK_UNREACHABLE", json!(null))];
    let expected = ["a Running", "b Unreachable -phase"];
    assert_eq!(verdicts(&mut known(&app(json!({}), &tasks))), expected, "without health checks");
}

#[test]
fn a_task_keeps_its_last_results_while_marathon_has_none() {
    let all = |state, results: [Value; 2]| {
        let [a, b] = results;
        app(checked(), &[("a", state, a), ("b", state, b)])
    };
    let none = || [json!(null), json!([{"alive": false}])];
    let mut known = known(&all("TASK_RUNNING", [json!([result(true)]), json!([result(false)])]));
    // A new leader of Marathon begins without results.
    read(&mut known, &all("TASK_RUNNING", none()));
    assert_eq!(verdicts(&mut known), ["a Running +health", "b Unhealthy -health"]);
    read(&mut known, &all("TASK_UNREACHABLE", none()));
    let unreachable = ["a Unreachable +health -phase", "b Unreachable -health"];
    assert_eq!(verdicts(&mut known), [unreachable[0], "b Unreachable -health -phase"]);
    status(&mut known, "a", "TASK_LOST");
    read(&mut known, &all("TASK_LOST", none()));
    assert_eq!(verdicts(&mut known)[0], unreachable[0]);
    // The next result counts.
    read(&mut known, &all("TASK_RUNNING", [json!([result(false)]), json!([result(true)])]));
    assert_eq!(verdicts(&mut known), ["a Unhealthy -health", "b Running +health"]);
}

#[test]
fn the_tasks_of_a_definition_share_their_app() {
    let started = |id| (id, "TASK_RUNNING", json!(null));
    let mut known = known(&app(checked(), &[started("a"), started("b")]));
    read(&mut known, &app(checked(), &[started("a"), started("b"), started("c")]));
    let found = apps(&mut known);
    assert!(found.len() == 3 && found.iter().all(|app| Arc::ptr_eq(app, &found[0])));
    let App { id, version, instances, service_ports, checks, .. } = &*found[0];
    assert_eq!((id.as_str(), version.as_str(), *instances), ("/web", "1", 0));
    assert_eq!((&service_ports[..], checks[0].path.as_str()), (&[10000][..], "/"));
}

#[test]
fn a_scaling_changes_no_task_of_an_ordinary_app() {
    let scaled = |instances: u32, labels: &Value| {
        let info = json!({"lastScalingAt": instances.to_string(), "lastConfigChangeAt": "1"});
        let more = json!({"instances": instances, "version": instances.to_string(),
            "versionInfo": info, "labels": labels});
        app(more, &[("a", "TASK_RUNNING", json!(null))])
    };
    let blue = json!({"HAPROXY_DEPLOYMENT_GROUP": "pay"});
    for (labels, expected) in [(json!({}), [0, 0]), (blue, [2, 3])] {
        let mut known = known(&scaled(2, &labels));
        let before = apps(&mut known);
        // The event has the version of the scaling, without that of the last change.
        let definition = json!({"id": "/web", "version": "3", "instances": 3, "labels": labels,
            "portDefinitions": [{"port": 10000, "name": "http", "protocol": "tcp"}]});
        event(&mut known, "api_post_event", json!({"appDefinition": definition}));
        assert_eq!(apps(&mut known), before);
        read(&mut known, &scaled(3, &labels));
        let after = apps(&mut known);
        assert_eq!([before[0].instances, after[0].instances], expected);
        assert_eq!(before == after, expected == [0, 0]);
    }
}

#[test]
fn a_new_definition_changes_only_new_tasks() {
    let checks = json!([{"path": "/new"}]);
    let mut known = known(&app(checked(), &[("a", "TASK_RUNNING", json!(null))]));
    let definition = json!({"id": "/web", "version": "2", "healthChecks": checks,
        "portDefinitions": [{"port": 10001, "name": "http", "protocol": "tcp"}]});
    event(&mut known, "api_post_event", json!({"appDefinition": definition}));
    status(&mut known, "b", "TASK_RUNNING");
    let found = |known: &mut Known| {
        let apps = apps(known);
        let line = |app: &Arc<App>| format!("{} {}", app.service_ports[0], app.checks[0].path);
        apps.iter().map(line).collect::<Vec<_>>()
    };
    assert_eq!(found(&mut known), ["10000 /", "10001 /new"], "an event counts as much as a read");
    let mut read: Value = serde_json::from_slice(&web(&["a", "b"], definition)).unwrap();
    read["apps"][0]["tasks"][1]["version"] = "2".into();
    self::read(&mut known, read.to_string().as_bytes());
    assert_eq!(found(&mut known), ["10000 /", "10001 /new"]);
}
