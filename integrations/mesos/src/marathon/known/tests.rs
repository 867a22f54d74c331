//! The recorded cluster, read and changed by events.

use super::*;
use crate::marathon::{app, events, pods, sse};
use crate::task::container;
use model::{Mesos, MesosTask, Phase, Status as CheckStatus};
use proptest::prelude::*;
use rutter_core::Listed;
use rutter_core::Set;
use serde_json::{Value, json};
use std::net::IpAddr;

mod balancing;
mod deployments;
mod own_results;

fn fixture(name: &str) -> Vec<u8> {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testing/fixtures");
    std::fs::read(format!("{directory}/{name}")).unwrap()
}

/// What is known after a full read of these apps.
fn known(apps: &[u8]) -> Known {
    let mut known = Known::default();
    known.set_framework("marathon");
    read(&mut known, apps);
    known
}

/// Reads all apps, and returns how many tasks are missing without a reason.
fn read(known: &mut Known, apps: &[u8]) -> usize {
    known.begin_read(&Scope::All);
    known.replace(&Scope::All, app::many(apps).unwrap(), Instant::now())
}

fn event(known: &mut Known, kind: &str, fields: Value) -> Vec<Scope> {
    let action = events::action(kind, &fields.to_string()).unwrap();
    known.apply(action, Instant::now())
}

/// An event about a task of `/web` on the host 10.0.0.1.
fn status(known: &mut Known, task: &str, state: &str) -> Vec<Scope> {
    let fields = json!({"appId": "/web", "taskId": task, "taskStatus": state, "host": "10.0.0.1",
        "slaveId": "x-S1", "ports": [31000], "ipAddresses": [], "version": "2"});
    event(known, "status_update_event", fields)
}

/// An app `/web` with running tasks on the host 10.0.0.1.
fn web(tasks: &[&str], more: Value) -> Vec<u8> {
    let task = |id: &&str| {
        json!({"id": id, "host": "10.0.0.1", "ports": [31000], "state": "TASK_RUNNING",
            "version": "1"})
    };
    let tasks: Vec<Value> = tasks.iter().map(task).collect();
    let mut app = json!({"id": "/web", "instances": tasks.len(), "version": "1", "tasks": tasks,
        "portDefinitions": [{"port": 10000, "name": "http", "protocol": "tcp"}]});
    app.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    json!({"apps": [app]}).to_string().into_bytes()
}

fn task_of(listed: &Listed) -> &MesosTask {
    match listed.registration.instance.mesos.as_deref() {
        Some(Mesos::Task(task)) => task,
        other => panic!("{other:?}"),
    }
}

/// One line for each instance: service, the end of the id, host, where it is reached, phase, failing checks.
fn lines(set: &Set) -> Vec<String> {
    let line = |listed: &Listed| {
        let instance = &listed.registration.instance;
        let id = instance.id.as_str().trim_start_matches("marathon:");
        let failing = listed.registration.checks.iter();
        let failing = failing.filter(|check| check.status != CheckStatus::Passing);
        let failing: Vec<&str> = failing.map(|check| check.name.as_str()).collect();
        let line = format!(
            "{} {} {} {}:{} {:?} {}",
            instance.service,
            &id[id.len().saturating_sub(5)..],
            listed.host,
            instance.address,
            instance.port,
            instance.phase,
            failing.join("+")
        );
        line.trim_end().to_owned()
    };
    set.instances().map(line).collect()
}

/// The ids of the instances, and of those that ended for a reason.
fn ids(known: &mut Known) -> (Vec<String>, Vec<String>) {
    let set = known.set();
    let short = |id: &model::InstanceId| id.as_str().trim_start_matches("marathon:").to_owned();
    let listed = set.instances().map(|listed| short(&listed.registration.instance.id));
    (listed.collect(), set.ended.iter().map(short).collect())
}

#[test]
fn each_task_becomes_an_instance_in_its_phase() {
    let set = known(&fixture("marathon/apps.json")).set();
    let expected = [
        "99-canary-release-for-checkout app.1 10.0.1.95 :31050 Running",
        "report-batch app.1 192.168.59.2 :31990 Killing Task",
        "app1-dcos-101 app.1 192.168.59.3 :31101 Running",
        "nginx1 00001 192.168.59.2 :31575 Running",
        "nginx1 app.1 192.168.59.3 :31801 Staging health+Task",
        "nginx2 00001 192.168.59.2 :31270 Running",
        "api-product app.1 10.0.1.95 9.0.2.5:8080 Running",
        "api-product app.2 192.168.59.3 9.0.3.7:8080 Unhealthy health",
        "api-product app.1 10.0.7.1 9.0.7.2:8080 Unreachable health+Task",
        "redis app.1 192.168.59.3 :31379 Running",
        "redis-tutorial app.1 10.0.1.95 :24936 Running",
    ];
    assert_eq!(lines(&set), expected);
    assert_eq!(set.diagnostics(), []);
}

#[test]
fn the_apps_of_old_versions_are_read() {
    let set = known(&fixture("marathon/apps-legacy.json")).set();
    let expected = [
        "ipapp 00001 192.168.59.3 192.168.84.10:9000 Running",
        "nginx1 00001 192.168.59.2 :31575 Running",
        "nginx2 00001 192.168.59.2 :31270 Running",
        "oldest 00001 192.168.59.2 :31600 Running",
    ];
    assert_eq!(lines(&set), expected);
    assert_eq!(set.diagnostics(), []);
}

/// Both sources know the same of a task.
#[test]
fn a_task_has_the_facts_that_mesos_has_of_it() {
    let state: Value = serde_json::from_slice(&fixture("mesos/state.json")).unwrap();
    let tasks = state["frameworks"][0]["tasks"].as_array().unwrap();
    let set = known(&fixture("marathon/apps.json")).set();
    let mut compared = 0;
    for listed in set.instances() {
        let task = task_of(listed);
        let Some(expected) = tasks.iter().find(|expected| expected["id"] == *task.id) else {
            continue;
        };
        let label =
            |(key, value): (&Text, &Text)| json!({"key": key.as_str(), "value": value.as_str()});
        let sorted = |labels: Vec<Value>| {
            let mut labels: Vec<String> = labels.iter().map(Value::to_string).collect();
            labels.sort();
            labels
        };
        let ports = task.ports.iter().map(|port| {
            let labels = sorted(port.labels.iter().map(label).collect());
            (u64::from(port.number), port.name.to_string(), port.protocol.to_string(), labels)
        });
        let announced = expected["discovery"]["ports"]["ports"].as_array().unwrap();
        let announced = announced.iter().map(|port| {
            let text = |name: &str| port[name].as_str().unwrap_or_default().to_owned();
            let labels = port["labels"]["labels"].as_array().cloned().unwrap_or_default();
            (port["number"].as_u64().unwrap(), text("name"), text("protocol"), sorted(labels))
        });
        assert_eq!(ports.collect::<Vec<_>>(), announced.collect::<Vec<_>>(), "{}", task.id);
        assert_eq!(task.name, *expected["name"].as_str().unwrap());
        assert_eq!(task.discovery_name, *expected["discovery"]["name"].as_str().unwrap());
        assert_eq!(task.agent, *expected["slave_id"].as_str().unwrap());
        let statuses = expected["statuses"].as_array().unwrap();
        let infos = statuses.last().map(|last| &last["container_status"]["network_infos"][0]);
        let ips = infos.and_then(|info| info["ip_addresses"].as_array()).into_iter().flatten();
        let ips: Vec<IpAddr> =
            ips.map(|ip| ip["ip_address"].as_str().unwrap().parse().unwrap()).collect();
        let own = task.addresses.iter().filter(|own| own.from == model::AddressSource::NetworkInfo);
        assert_eq!(own.map(|own| own.ip).collect::<Vec<_>>(), ips, "{}", task.id);
        compared += 1;
    }
    assert_eq!(compared, 10);
}

/// The ports of running tasks are those that `/v2/tasks` returns as text.
#[test]
fn running_tasks_have_the_ports_of_the_text_form() {
    let set = known(&fixture("marathon/apps.json")).set();
    let text = String::from_utf8(fixture("marathon/tasks.txt")).unwrap();
    let mut compared = 0;
    for line in text.lines() {
        let fields: Vec<&str> = line.split('\t').filter(|field| !field.is_empty()).collect();
        let service_port: u16 = fields[1].parse().unwrap();
        let places = &fields[2..];
        // Port 0 stands for tasks that have an address of their own.
        for place in places.iter().filter(|place| !place.ends_with(":0")) {
            let has_port = |listed: &&Listed| {
                let mut ports = task_of(listed).ports.iter();
                ports.any(|port| {
                    port.service_port == service_port
                        && format!("{}:{}", listed.host, port.number) == **place
                })
            };
            assert!(set.instances().any(|listed| has_port(&listed)), "{line}");
            compared += 1;
        }
    }
    assert_eq!(compared, 6);
}

#[test]
fn events_change_at_once_what_they_prove() {
    let mut known = known(&fixture("marathon/apps.json"));
    let mut all = Vec::new();
    let stream = fixture("marathon/events.txt");
    sse::Parser::default().read(&stream, &mut |event| all.push(event)).unwrap();
    let mut changes = Vec::new();
    let mut last = lines(&known.set());
    // The responses were recorded after the 41st event.
    for (position, event) in all.iter().enumerate().skip(41) {
        let action = events::action(&event.kind, &event.data).unwrap();
        known.apply(action, Instant::now());
        let now = lines(&known.set());
        let gone = last.iter().filter(|line| !now.contains(line)).map(|line| format!("-{line}"));
        let new = now.iter().filter(|line| !last.contains(line)).map(|line| format!("+{line}"));
        let number = position + 1;
        changes.extend(gone.chain(new).map(|change| format!("{number} {change}")));
        last = now;
    }
    let expected = [
        "42 -report-batch app.1 192.168.59.2 :31990 Killing Task",
        "47 -nginx1 app.1 192.168.59.3 :31801 Staging health+Task",
        "47 +nginx1 app.1 192.168.59.3 :31801 Unhealthy health",
        "50 -nginx1 app.1 192.168.59.3 :31801 Unhealthy health",
        "50 +nginx1 app.1 192.168.59.3 :31801 Running",
        "52 -nginx1 00001 192.168.59.2 :31575 Running",
        "57 -nginx2 00001 192.168.59.2 :31270 Running",
        "57 +nginx2 00001 192.168.59.2 :31270 Unhealthy health",
        "62 -nginx2 00001 192.168.59.2 :31270 Unhealthy health",
        "62 +nginx2 00001 192.168.59.2 :31270 Killing health+Task",
        "63 -nginx2 00001 192.168.59.2 :31270 Killing health+Task",
    ];
    assert_eq!(changes, expected);
}

#[test]
fn a_task_that_ended_stays_away_and_one_that_was_lost_may_return() {
    let mut known = known(&web(&["a", "b", "c"], json!({})));
    assert_eq!(status(&mut known, "a", "TASK_KILLED"), [Scope::App("/web".into())]);
    status(&mut known, "b", "TASK_LOST");
    let all = |ids: &[&str]| ids.iter().map(|id| (*id).to_owned()).collect::<Vec<_>>();
    assert_eq!(ids(&mut known), (all(&["b", "c"]), all(&["a"])));
    assert_eq!(lines(&known.set())[0], "web b 10.0.0.1 :31000 Unreachable Task");
    // A late event, and a response that is older than the events.
    status(&mut known, "a", "TASK_RUNNING");
    assert_eq!(read(&mut known, &web(&["a", "b", "c"], json!({}))), 0);
    assert_eq!(ids(&mut known), (all(&["b", "c"]), all(&["a"])));
    // The next one is given up: no response lists it any more, although its successor has not started.
    status(&mut known, "b", "TASK_LOST");
    assert_eq!(read(&mut known, &web(&["c"], json!({"instances": 3}))), 0);
    assert_eq!(ids(&mut known), (all(&["c"]), all(&["a", "b"])));
    let now = Instant::now();
    known.forget(now, now + MEMORY);
    known.forget(now, now + MEMORY * 2);
    assert_eq!(ids(&mut known).1, [""; 0]);
}

#[test]
fn a_response_does_not_undo_events_that_came_after_the_request() {
    let mut known = known(&web(&["a", "b"], json!({})));
    known.begin_read(&Scope::All);
    status(&mut known, "a", "TASK_FAILED");
    status(&mut known, "c", "TASK_RUNNING");
    event(&mut known, "api_post_event", json!({"appDefinition": {"id": "/new"}}));
    let started = json!({"appId": "/unknown", "taskId": "u", "taskStatus": "TASK_RUNNING",
        "host": "10.0.0.1", "ports": [31000]});
    event(&mut known, "status_update_event", started);
    event(&mut known, "app_terminated_event", json!({"appId": "/old"}));
    let mut apps = app::many(&web(&["a", "b"], json!({}))).unwrap();
    let mut old = app::many(&web(&["old"], json!({"id": "/old"}))).unwrap();
    apps.apps.append(&mut old.apps);
    assert_eq!(known.replace(&Scope::All, apps, Instant::now()), 0);
    let expected = ["u", "b", "c"].map(str::to_owned).to_vec();
    assert_eq!(ids(&mut known), (expected, vec!["a".into()]));
    assert!(known.apps.contains_key("/new") && !known.apps.contains_key("/old"));
    // The next response decides.
    assert_eq!(read(&mut known, &web(&["b"], json!({}))), 1);
    assert_eq!(ids(&mut known).0, ["b"]);
}

#[test]
fn tasks_that_are_missing_without_a_reason_are_counted() {
    let full = web(&["a", "b", "c"], json!({}));
    // Scaled down: the app has as many tasks as it should.
    let mut known = known(&full);
    assert_eq!(read(&mut known, &web(&["a"], json!({}))), 0);
    assert_eq!(ids(&mut known), (vec!["a".into()], vec!["b".into(), "c".into()]));
    // Fewer than it should: nobody reported that they ended.
    let mut known = self::known(&full);
    assert_eq!(read(&mut known, &web(&["a"], json!({"instances": 3}))), 2);
    assert_eq!(ids(&mut known), (vec!["a".into()], vec![]));
    // A leader that has not loaded its apps yet.
    let mut known = self::known(&full);
    assert_eq!(read(&mut known, b"{\"apps\": []}"), 3);
    assert_eq!(ids(&mut known), (vec![], vec![]));
    // A deleted app.
    let mut known = self::known(&full);
    event(&mut known, "app_terminated_event", json!({"appId": "/web"}));
    assert_eq!(ids(&mut known).1.len(), 3);
    let mut known = self::known(&full);
    known.begin_read(&Scope::All);
    let gone = known.replace(&Scope::App("/web".into()), Apps::default(), Instant::now());
    assert_eq!((gone, ids(&mut known).1.len()), (0, 3));
}

#[test]
fn what_cannot_be_read_costs_only_itself() {
    let mut known = known(&web(&["a", "b"], json!({})));
    let labels = json!({"labels": {"good": "1", "bad": 2}});
    let mut apps: Value = serde_json::from_slice(&web(&["a"], labels)).unwrap();
    let web = &mut apps["apps"][0];
    web["tasks"].as_array_mut().unwrap().push(json!({"id": 17}));
    let good = json!({"port": 10000, "name": "http"});
    web["portDefinitions"] = json!([good, {"port": 99999}, {"port": "x"}]);
    let list = apps["apps"].as_array_mut().unwrap();
    list.push(json!({"id": "/broken", "labels": []}));
    list.push(json!({"id": "/fine", "tasks": [{"id": "f", "host": "10.0.0.2", "ports": [70000]}]}));
    assert_eq!(read(&mut known, apps.to_string().as_bytes()), 0);
    assert_eq!(ids(&mut known), (vec!["f".into(), "a".into(), "b".into()], vec![]));
    let set = known.set();
    let details: Vec<String> = set.diagnostics().into_iter().map(|one| one.detail).collect();
    let expected = [
        "app /broken: invalid type: list, expected an object",
        "app /fine: task f: 70000 is no port",
        "app /web: label \"bad\": invalid type: integer `2`, expected a string",
        "app /web: port 1: 99999 is no port",
        "app /web: port 2: invalid type: string \"x\", expected a whole number",
        "app /web: a task cannot be read: invalid type: integer `17`, expected a string",
    ];
    assert_eq!(details, expected);
    let instance = &set.instances().nth(1).unwrap().registration.instance;
    assert_eq!(instance.meta.as_ref().unwrap().len(), 1);
    assert_eq!(instance.port, 31000);
}

#[test]
fn a_host_name_that_cannot_be_resolved_is_reported_with_its_app() {
    let mut known =
        known(&web(&["a"], json!({"tasks": [{"id": "a", "host": "db1", "ports": [1]}]})));
    assert_eq!(known.set().diagnostics(), []);
    assert_eq!(known.hosts.due(Duration::ZERO), ["db1"]);
    assert!(known.set_host(&"db1".into(), Err("no such host".to_owned()), Duration::ZERO));
    let set = known.set();
    assert_eq!(set.diagnostics()[0].detail, "app /web: host db1: no such host");
    assert_eq!(task_of(set.instances().next().unwrap()).host_addresses, [] as [IpAddr; 0]);
    let later = known.hosts.due(Duration::from_secs(60));
    assert_eq!(later, ["db1"]);
    let found = vec!["10.0.0.7".parse().unwrap()];
    assert!(known.set_host(&"db1".into(), Ok(found.clone()), Duration::from_secs(60)));
    let set = known.set();
    assert_eq!(
        (task_of(set.instances().next().unwrap()).host_addresses.clone(), set.diagnostics()),
        (found, vec![])
    );
}

/// A service port that two apps define is reported with the later one.
#[test]
fn a_service_port_of_two_apps_is_reported_without_an_owner() {
    let app = |id: &str, version: &str| {
        let apps = web(&[id], json!({"id": id, "version": version}));
        let mut apps: Value = serde_json::from_slice(&apps).unwrap();
        apps["apps"][0].take()
    };
    let old = app("/old", "3");
    let new = app("/a", "4");
    let mut known = known(json!({"apps": [new, old]}).to_string().as_bytes());
    let ports = |known: &mut Known| {
        let set = known.set();
        let port = |listed: &Listed| task_of(listed).ports[0].service_port;
        (set.instances().map(port).collect::<Vec<_>>(), set.diagnostics())
    };
    let (given, diagnostics) = ports(&mut known);
    assert_eq!(given, [10000, 10000], "a load balancer decides who gets it");
    let conflict = "app /a: service port 10000 is also that of /old; give one of them another port";
    assert_eq!(diagnostics[0].detail, conflict);
    // The report depends only on the present definitions, so it is the same on each server.
    read(&mut known, json!({"apps": [app("/old", "5"), app("/a", "4")]}).to_string().as_bytes());
    assert!(
        ports(&mut known).1[0]
            .detail
            .starts_with("app /old: service port 10000 is also that of /a")
    );
    event(&mut known, "app_terminated_event", json!({"appId": "/old"}));
    assert_eq!(ports(&mut known), (vec![10000], vec![]));
}

#[test]
fn tasks_keep_the_definition_with_which_they_started() {
    let container = |port: u16| {
        json!({"networks": [{"mode": "container", "name": "net"}],
        "container": {"portMappings": [{"containerPort": port, "servicePort": 10000}]}})
    };
    let mut known = known(&web(&["a"], container(80)));
    let mut definition = container(90);
    definition["id"] = "/web".into();
    definition["version"] = "2".into();
    event(&mut known, "api_post_event", json!({"appDefinition": definition}));
    status(&mut known, "b", "TASK_RUNNING");
    let numbers = |known: &mut Known| {
        let set = known.set();
        set.instances().map(|listed| task_of(listed).ports[0].number).collect::<Vec<_>>()
    };
    assert_eq!(numbers(&mut known), [80, 90]);
    let mut apps: Value = serde_json::from_slice(&web(&["a", "b"], container(90))).unwrap();
    apps["apps"][0]["version"] = "2".into();
    apps["apps"][0]["tasks"][1]["version"] = "2".into();
    read(&mut known, apps.to_string().as_bytes());
    assert_eq!(numbers(&mut known), [80, 90]);
}

#[test]
fn the_health_of_a_task_follows_events() {
    let phase =
        |known: &mut Known| known.set().instances().next().unwrap().registration.instance.phase;
    let instance = "web.marathon-3369d035-9740-11e9-a1b2-70b3d5800001";
    let task = "web.3369d035-9740-11e9-a1b2-70b3d5800001";
    for checks in [1, 2] {
        let checks = json!({"healthChecks": vec![json!({}); checks]});
        let mut known = known(&web(&[task], checks.clone()));
        assert_eq!(phase(&mut known), Phase::Unhealthy, "no result yet");
        let mut health = |kind, field: &str, is: Value| {
            let fields = json!({"appId": "/web", "instanceId": instance, field: is});
            let desired = event(&mut known, kind, fields);
            (phase(&mut known), desired.len())
        };
        // Of several health checks, the event does not say which, so the app is read.
        let (alive, reads) = match checks["healthChecks"].as_array().unwrap().len() {
            1 => (Phase::Running, 0),
            _ => (Phase::Unhealthy, 1),
        };
        for (kind, field) in
            [("instance_health_changed_event", "healthy"), ("health_status_changed_event", "alive")]
        {
            assert_eq!(health(kind, field, json!(true)), (alive, reads));
            assert_eq!(health(kind, field, json!(null)), (alive, 0), "it keeps the last result");
            assert_eq!(health(kind, field, json!(false)), (Phase::Unhealthy, reads));
        }
        assert_eq!(health("unhealthy_instance_kill_event", "x", json!(0)), (Phase::Killing, 0));
    }
}

#[test]
fn a_task_that_is_not_ready_is_unhealthy_during_a_deployment() {
    let not_ready = json!([{"taskId": "a", "ready": false}]);
    let deploying = json!({"readinessCheckResults": not_ready, "deployments": [{"id": "1"}]});
    let set = known(&web(&["a", "b"], deploying)).set();
    assert_eq!(
        lines(&set),
        ["web a 10.0.0.1 :31000 Unhealthy readiness", "web b 10.0.0.1 :31000 Running"]
    );
    let done = json!({"readinessCheckResults": not_ready, "deployments": []});
    assert!(lines(&known(&web(&["a"], done)).set())[0].ends_with("Running"));
}

#[test]
fn a_pod_that_cannot_be_read_is_reported_until_it_can() {
    let mut known = Known::default();
    let mut causes = |status: &[u8]| {
        known.replace(&Scope::Pods, pods::many(status).unwrap(), Instant::now());
        read(&mut known, &web(&["a"], json!({})));
        known.set().diagnostics().iter().map(|diagnostic| diagnostic.cause).collect::<Vec<_>>()
    };
    assert_eq!(causes(br#"[{"id": "/pod", "instances": 1}]"#), ["pod cannot be read"]);
    assert_eq!(causes(br#"[{"id": "/pod", "instances": []}]"#), [""; 0]);
}

#[test]
fn the_containers_of_a_pod_are_tasks() {
    let status = json!([{
        "id": "/group/pod",
        "spec": {
            "labels": {"team": "a", "tier": "pod"},
            "networks": [{"mode": "container", "name": "net"}],
            "containers": [
                {"name": "web", "labels": {"tier": "web"}, "healthCheck": {"http": {}}, "endpoints": [
                    {"name": "http", "containerPort": 80, "hostPort": 0, "protocol": ["tcp"]},
                    {"name": "admin", "containerPort": 81, "protocol": ["tcp", "udp"]},
                ]},
                {"name": "side"},
            ],
        },
        "instances": [{
            "id": "group_pod.instance-3369d035-9740-11e9-a1b2-70b3d5800001",
            "agentHostname": "10.0.0.1", "agentId": "x-S1",
            "networks": [{"name": "net", "addresses": ["9.0.0.7"]}],
            "containers": [
                {"name": "web", "status": "TASK_RUNNING", "containerId": "t1",
                    "endpoints": [{"name": "admin"}, {"name": "http", "allocatedHostPort": 31080}],
                    "conditions": [{"name": "healthy", "value": "true", "reason": "health-reported-by-mesos"}]},
                {"name": "side", "status": "TASK_STAGING"},
            ],
        }],
    }]);
    let mut known = known(b"{\"apps\": []}");
    let read = pods::many(status.to_string().as_bytes()).unwrap();
    known.begin_read(&Scope::All);
    known.replace(&Scope::Pods, read, Instant::now());
    let set = known.set();
    let expected = [
        "side-pod-group .side 10.0.0.1 9.0.0.7:0 Staging Task",
        "pod-group t1 10.0.0.1 :31080 Running",
    ];
    assert_eq!(lines(&set), expected);
    let web = set.instances().find(|one| task_of(one).name == "web").unwrap();
    assert_eq!(task_of(web).discovery_name, "pod.group");
    let ports = task_of(web).ports.iter();
    let ports: Vec<_> = ports.map(|port| format!("{} {}", port.number, port.protocol)).collect();
    assert_eq!(ports, ["31080 tcp", "81 tcp", "81 udp"]);
    assert_eq!(web.registration.instance.meta.as_ref().unwrap().get("tier").unwrap(), "web");
    // An event about the pod has the pods read, and a read of all apps leaves them alone.
    let changed = json!({"runSpecId": "/group/pod"});
    assert_eq!(event(&mut known, "instance_changed_event", changed), [Scope::Pods]);
    assert_eq!(self::read(&mut known, b"{\"apps\": []}"), 0);
    assert_eq!(known.set().listed(), 2);
}

#[test]
fn the_container_and_the_instance_are_parts_of_a_tasks_id() {
    let uuid = "3369d035-9740-11e9-a1b2-70b3d5800001";
    let own = |text: &str| text.replace("UUID", uuid);
    for (task, expected) in [
        ("web.UUID", None),
        ("web_UUID", None),
        ("web.UUID.2", None),
        ("web.marathon-UUID", None),
        ("web.instance-UUID._app.1", None),
        ("web.instance-UUID.side", Some("side")),
        ("web.instance-UUID.side.3", Some("side")),
    ] {
        assert_eq!(container(&own(task)), expected, "{task}");
        assert!(is_of_instance(&own(task), &own("web.instance-UUID")), "{task}");
        assert!(!is_of_instance(&own(task), "web.instance-3369d035-9740-11e9-a1b2-70b3d5800002"));
    }
    assert!(!is_of_instance("web", "web2"));
}

proptest! {
    #[test]
    fn a_response_that_is_cut_is_an_error(at in 0usize..19_000) {
        let whole = fixture("marathon/apps.json");
        prop_assert!(app::many(&whole[..at]).is_err());
    }
}

#[test]
fn a_task_that_changes_while_its_app_is_read_gets_its_definition() {
    let mut known = known(b"{\"apps\": []}");
    status(&mut known, "web.1", "TASK_RUNNING");
    let ports = |known: &mut Known| {
        let set = known.set();
        let task = task_of(set.instances().next().unwrap());
        task.ports.iter().map(|port| port.name.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(ports(&mut known), [""; 0]);
    known.begin_read(&Scope::All);
    let healthy = json!({"appId": "/web", "taskId": "web.1", "alive": true});
    assert_eq!(event(&mut known, "health_status_changed_event", healthy), []);
    let scope = Scope::App("/web".into());
    known.replace(&scope, app::many(&web(&["web.1"], json!({}))).unwrap(), Instant::now());
    assert_eq!(ports(&mut known), ["http"]);
}
