//! Readiness, tasks that start again, and addresses without ports.

use super::*;

fn phases(known: &mut Known) -> Vec<Phase> {
    known.set().instances().map(|it| it.registration.instance.phase).collect()
}

#[test]
fn a_new_task_waits_for_its_readiness_and_keeps_it_when_the_results_are_dropped() {
    let deploying = |tasks, results: Value| {
        web(
            tasks,
            json!({"readinessChecks": [{}], "deployments": [{}], "readinessCheckResults": results}),
        )
    };
    let mut known = known(&web(&["a"], json!({"readinessChecks": [{}]})));
    status(&mut known, "b", "TASK_RUNNING");
    assert_eq!(phases(&mut known), [Phase::Running, Phase::Unhealthy]);
    for (results, expected) in [
        (json!([]), Phase::Unhealthy),
        (json!([{"taskId": "b", "ready": false}]), Phase::Unhealthy),
        (json!([{"taskId": "b", "ready": true}]), Phase::Running),
        (json!([]), Phase::Running),
    ] {
        read(&mut known, &deploying(&["a", "b"], results));
        assert_eq!(phases(&mut known), [Phase::Running, expected]);
        assert_eq!(
            known.awaited([&"/web".into()].into_iter(), true).is_empty(),
            expected == Phase::Running
        );
    }
}

#[test]
fn a_task_that_has_ended_is_listed_again_only_with_a_new_start() {
    let started =
        |at: &str| web(&[], json!({"tasks": [{"id": "a", "host": "10.0.0.1", "startedAt": at}]}));
    let mut known = known(&started("1"));
    status(&mut known, "a", "TASK_FAILED");
    read(&mut known, &started("1"));
    assert_eq!(phases(&mut known), []);
    assert_eq!(status(&mut known, "a", "TASK_RUNNING"), [Scope::App("/web".into())]);
    read(&mut known, &started("2"));
    assert_eq!(ids(&mut known), (vec!["a".to_owned()], Vec::new()));
}

#[test]
fn a_task_without_ports_has_its_own_address_only_in_a_container_network() {
    let task = json!({"id": "a", "host": "10.0.0.1", "startedAt": "1", "ipAddresses": [{"ipAddress": "9.0.0.2"}]});
    for (mode, address) in [("container", "9.0.0.2"), ("container/bridge", ""), ("host", "")] {
        let set = known(&web(&[], json!({"networks": [{"mode": mode}], "tasks": [task]}))).set();
        assert_eq!(lines(&set), [format!("web a 10.0.0.1 {address}:0 Running")]);
    }
}

#[test]
fn a_new_reader_infers_readiness_from_the_tasks_that_a_deployment_has_left() {
    use Phase::{Running, Unhealthy};

    for (case, version, deployments, instances, started, expected) in [
        ("rolled back to a", "1", json!([{}]), 1, "2", [Running, Unhealthy]),
        ("backdated rollback", "0", json!([{}]), 1, "2", [Running, Unhealthy]),
        ("the rollback started a", "1", json!([{}]), 1, "5", [Unhealthy, Running]),
        ("stopped", "3", json!([]), 1, "2", [Running, Unhealthy]),
        ("b has replaced a task", "3", json!([]), 2, "2", [Running, Running]),
    ] {
        let tasks = json!([
            {"id": "a", "host": "10.0.0.1", "version": "1", "startedAt": started, "ports": [1]},
            {"id": "b", "host": "10.0.0.1", "version": "3", "startedAt": "4", "ports": [2]},
        ]);
        let app = json!({"readinessChecks": [{}], "deployments": deployments, "tasks": tasks,
            "version": version, "versionInfo": {"lastConfigChangeAt": version}, "instances": instances});
        let app = web(&[], app);

        let mut known = known(&app);
        assert_eq!(phases(&mut known), expected, "{case}");
        read(&mut known, &app);
        assert_eq!(phases(&mut known), expected, "{case}, read again");
    }
}
