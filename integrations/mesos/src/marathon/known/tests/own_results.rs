//! Cases of the recordings' classes that no recording has: long waits, failed lookups, and odd pods.

use super::*;
use crate::marathon::app::OldVersion;

const INSTANCE: &str = "web.instance-3369d035-9740-11e9-a1b2-70b3d5800001";

/// Reads all apps so many seconds from now, and returns the phases of the tasks.
fn phases_after(known: &mut Known, seconds: u64, apps: &[u8]) -> Vec<Phase> {
    let now = Instant::now() + Duration::from_secs(seconds);
    known.begin_read(&Scope::All);
    known.replace(&Scope::All, app::many(apps).unwrap(), now);

    known.set().instances().map(|it| it.registration.instance.phase).collect()
}

#[test]
fn a_replacement_is_polled_until_it_has_a_result_of_its_own() {
    let mut known = Known::default();

    for (checked_at, phase, polls) in [("1", Phase::Unhealthy, 1), ("3", Phase::Running, 0)] {
        let task = json!({"id": "a._app.2", "host": "10.0.0.1", "startedAt": "2",
            "healthCheckResults": [{"alive": true, "lastSuccess": checked_at}]});
        let apps = web(&[], json!({"healthChecks": [{}], "tasks": [task]}));

        assert_eq!(phases_after(&mut known, 0, &apps), [phase]);
        assert_eq!(known.awaited([&"/web".into()].into_iter(), true).len(), polls);
    }
}

#[test]
fn a_kill_that_never_happens_is_forgotten_once_the_app_needs_the_task() {
    let needed = web(&[INSTANCE], json!({}));
    let surplus = web(&[INSTANCE], json!({"instances": 0}));
    let mut known = known(&needed);
    let running = json!({"runSpecId": "/web", "instanceId": INSTANCE, "condition": "Running"});
    event(&mut known, "instance_changed_event", running);

    assert_eq!(phases_after(&mut known, 100, &needed), [Phase::Killing]);
    assert_eq!(phases_after(&mut known, 1000, &surplus), [Phase::Killing]);
    assert_eq!(phases_after(&mut known, 1001, &needed), [Phase::Running]);
}

#[test]
fn an_abandoned_task_is_withheld_until_marathon_has_kept_it() {
    for (tasks, seconds) in [(&["a"][..], 30), (&["a", "b"][..], 300)] {
        let results = json!([{"taskId": "a", "ready": false}]);
        let mut known =
            known(&web(tasks, json!({"deployments": [{}], "readinessCheckResults": results})));
        let plan = json!({"version": "1", "steps": [{"actions": [{"app": "/web"}]}]});
        event(&mut known, "deployment_failed", json!({"plan": plan}));

        let stopped = web(tasks, json!({}));
        assert_eq!(phases_after(&mut known, seconds - 20, &stopped)[0], Phase::Unhealthy);
        assert_eq!(known.set().diagnostics()[0].cause, "task never became ready");
        assert_eq!(phases_after(&mut known, seconds, &stopped)[0], Phase::Running);
        assert_eq!(known.set().diagnostics(), []);
    }
}

#[test]
fn a_task_is_ready_when_its_step_succeeds_although_the_deployment_goes_on() {
    let deploying = web(&["a"], json!({"deployments": [{}], "readinessChecks": [{}]}));
    let mut known = known(&deploying);
    assert_eq!(phases_after(&mut known, 0, &deploying), [Phase::Unhealthy]);

    let step = json!({"plan": {"version": "1"}, "currentStep": {"actions": [{"app": "/web"}]}});
    event(&mut known, "deployment_step_success", step);
    assert_eq!(phases_after(&mut known, 0, &deploying), [Phase::Running]);
}

#[test]
fn a_task_keeps_its_ports_whatever_versions_its_app_gets() {
    let mut known = known(&web(&["a"], json!({})));

    // A rollback, a scaling after it, and another rollback that has the version of the task.
    for (changed, scaled) in [("0", "0"), ("0", "5"), ("1", "1")] {
        let app = json!({"version": scaled, "versionInfo": {"lastConfigChangeAt": changed},
            "deployments": [{}], "portDefinitions": [{"port": 10001, "name": "admin"}]});
        read(&mut known, &web(&["a"], app));

        let set = known.set();
        assert_eq!(task_of(set.instances().next().unwrap()).ports[0].name, "http", "{scaled}");
    }
}

#[test]
fn ports_that_contradict_a_guessed_definition_stay_unnamed() {
    let ports = json!([{"port": 10000}, {"port": 10001}]);
    let mut apps =
        app::many(&web(&["a"], json!({"version": "0", "portDefinitions": ports}))).unwrap();
    apps.apps[0].tasks[0].old_version = OldVersion::Forgotten;
    let mut known = Known::default();
    known.replace(&Scope::All, apps, Instant::now());

    let set = known.set();
    assert_eq!(task_of(set.instances().next().unwrap()).app_ports(), [None, None]);
    assert!(set.diagnostics()[0].detail.starts_with("app /web: task a: its version"));
}

#[test]
fn an_odd_task_is_named_and_retains_only_itself() {
    let mut known = known(&web(&["a", "b"], json!({})));
    read(&mut known, &web(&["a"], json!({"tasks": [{"id": "a", "ports": 1}]})));

    assert_eq!(ids(&mut known), (vec!["a".into()], vec!["b".into()]));
    assert!(known.set().diagnostics()[0].detail.starts_with("app /web: task a cannot be read"));
}

#[test]
fn the_health_of_a_sidecar_and_an_odd_neighbour_do_not_affect_a_pod() {
    let names = ["main", "side"];
    let defined =
        names.map(|name| json!({"name": name, "healthCheck": {}, "endpoints": [{"name": name}]}));
    let running = names.map(|name| {
        json!({"name": name, "status": "TASK_RUNNING", "conditions": [{"name": "healthy", "value": "true"}],
            "endpoints": [{"name": name, "allocatedHostPort": 80}]})
    });
    let good = json!({"id": INSTANCE, "agentHostname": "10.0.0.1", "containers": running});
    let status = json!([
        {"id": "/web", "spec": {"containers": defined}, "instances": [good, {"id": "odd", "containers": 1}]},
        {"id": "/odd", "spec": 1},
    ]);

    let mut known = Known::default();
    known.replace(&Scope::Pods, pods::many(status.to_string().as_bytes()).unwrap(), Instant::now());
    let failing = json!({"runSpecId": "/web", "instanceId": INSTANCE, "healthy": false});
    assert_eq!(event(&mut known, "instance_health_changed_event", failing), [Scope::Pods]);

    let set = known.set();
    assert_eq!(
        lines(&set),
        ["web .main 10.0.0.1 :80 Running", "side-web .side 10.0.0.1 :80 Running"]
    );
    assert!(set.diagnostics()[0].detail.starts_with("pod /odd cannot be read"));
    assert!(set.diagnostics()[1].detail.starts_with("pod /web: pod instance odd cannot be read"));
}

#[test]
fn a_service_port_that_marathon_has_yet_to_choose_is_not_published() {
    let mut known = known(&web(&["a"], json!({})));
    let before = known.set();

    let posted = json!({"id": "/web", "version": "2", "portDefinitions": [{"port": 0}]});
    let reads = event(&mut known, "api_post_event", json!({"appDefinition": posted}));
    assert_eq!(reads, [Scope::App("/web".into())]);
    assert_eq!(known.set(), before);
}
