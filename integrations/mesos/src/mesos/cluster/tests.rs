//! The golden stream, and events that masters send in an order of their own.

mod master;

use super::super::loose;
use super::super::records::{Received, Records};
use super::super::state::{STATE, StateReader};
use super::*;

const STREAM: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../testing/fixtures/mesos/operator-stream.recordio");

fn apply(cluster: &mut Cluster, event: &str) -> Effect {
    cluster.apply(&loose::parse(event).expect(event))
}

fn state(json: &str) -> Snapshot {
    let mut reader = StateReader::new(&STATE, Arc::default());
    reader.push(json.as_bytes()).expect(json);
    reader.state().expect(json)
}

/// A state with agent `a` and framework `f`, which has these tasks.
fn with_tasks(tasks: &[(&str, &str)]) -> Snapshot {
    let task = |(id, state): &(&str, &str)| {
        format!(r#"{{"id":"{id}","slave_id":"a","state":"TASK_{state}"}}"#)
    };
    let tasks = tasks.iter().map(task).collect::<Vec<_>>().join(",");
    state(&format!(
        r#"{{"slaves":[{{"id":"a","hostname":"h"}}],"frameworks":[{{"id":"f","tasks":[{tasks}]}}]}}"#
    ))
}

fn update(task: &str, state: &str, status: &str) -> String {
    format!(
        r#"{{"type":"TASK_UPDATED","task_updated":{{"framework_id":{{"value":"f"}},"state":"TASK_{state}",
            "status":{{"task_id":{{"value":"{task}"}},"timestamp":5{status}}}}}}}"#
    )
}

fn tasks(cluster: &Cluster) -> Vec<(&str, State)> {
    cluster.tasks.iter().map(|task| (task.id.as_str(), task.state)).collect()
}

#[test]
fn the_cluster_follows_the_stream() {
    let mut cluster = Cluster::default();
    let stream = std::fs::read(STREAM).expect(STREAM);
    let mut unexplained = 0;
    for received in Records::default().push(&stream).expect("a valid stream") {
        match received {
            Received::Snapshot(snapshot) => drop(cluster.replace(*snapshot, Duration::ZERO)),
            Received::Event(json) => {
                let json = String::from_utf8(json).expect("text");
                unexplained += usize::from(apply(&mut cluster, &json).needs_read);
            }
            Received::Unreadable(error) => panic!("{error}"),
        }
    }
    assert_eq!(unexplained, 0);
    let found: Vec<(&str, State)> = tasks(&cluster);
    let expected = [
        ("dcos-101_app1.instance-37f6e5d1-9770-11e9-a1b2-70b3d5800001._app.1", State::Running),
        ("ghost.3da740d4-9600-11e9-a1b2-70b3d5800001", State::Running),
        ("nginx1.3369d035-9740-11e9-a1b2-70b3d5800001", State::Running),
        ("nginx1.instance-348d159c-9779-11e9-a1b2-70b3d5800001._app.1", State::Running),
        ("nginx2.35b05b03-9741-11e9-a1b2-70b3d5800001", State::Running),
        ("product_api.instance-3a3d709f-9770-11e9-a1b2-70b3d5800001._app.2", State::Running),
        ("product_api.instance-3c83fb6d-9770-11e9-a1b2-70b3d5800001._app.1", State::Unreachable),
        ("redis.instance-31234567-9770-11e9-a1b2-70b3d5800001._app.1", State::Running),
        ("redis.instance-3fa1b2c3-9779-11e9-a1b2-70b3d5800001._app.2", State::Running),
    ];
    assert_eq!(found, expected);
    let redis = cluster.tasks.iter().last().expect("it is there");
    assert_eq!(redis.running.healthy, Some(true));
    assert_eq!(redis.running.addresses[0].ip.to_string(), "172.17.0.5");
    let agents: Vec<&str> = cluster.agents.values().map(|agent| agent.host.as_str()).collect();
    assert_eq!(agents, ["192.168.59.2", "192.168.59.3", "10.9.9.9"]);
    assert_eq!(cluster.frameworks.len(), 1);
    let ended = &cluster.ended;
    for id in [
        "mesos:batch_report.instance-3b60b606-9770-11e9-a1b2-70b3d5800001._app.1",
        "mesos:redis-tutorial.instance-8b8663fa-9770-11e9-a1b2-70b3d5800001._app.1",
        "mesos:broker-0__3c1f7e0a-6b7c-4a3e-9a53-0d6cf0c2b1aa",
        "mesos-agent:d34d0b5b-c3b1-4020-9bb2-bb8582252bf3-S1",
        "mesos-framework:d34d0b5b-c3b1-4020-9bb2-bb8582252bf3-0001",
    ] {
        assert!(ended.contains(&InstanceId::from(id)), "{id}");
    }
}

#[test]
fn the_state_of_an_update_counts_and_not_that_of_its_status() {
    let mut cluster = Cluster::default();
    cluster.replace(with_tasks(&[("t", "RUNNING")]), Duration::ZERO);
    let effect = apply(&mut cluster, &update("t", "KILLING", r#","state":"TASK_RUNNING""#));
    assert_eq!(effect, Effect::CHANGED);
    assert_eq!(tasks(&cluster), [("t", State::Killing)]);
}

#[test]
fn an_update_of_an_unknown_task_needs_a_read_unless_the_task_has_ended() {
    let mut cluster = Cluster::default();
    assert!(apply(&mut cluster, &update("t", "RUNNING", "")).needs_read);
    assert_eq!(apply(&mut cluster, &update("t", "FINISHED", "")), Effect::NONE);
}

#[test]
fn a_task_that_is_lost_with_its_agent_is_unreachable() {
    let mut cluster = Cluster::default();
    cluster.replace(with_tasks(&[("t", "RUNNING"), ("u", "RUNNING")]), Duration::ZERO);
    apply(&mut cluster, &update("t", "LOST", r#","reason":"REASON_AGENT_REMOVED""#));
    apply(&mut cluster, &update("u", "LOST", r#","reason":"REASON_RECONCILIATION""#));
    assert_eq!(tasks(&cluster), [("t", State::Unreachable)]);
    let removed = r#"{"type":"AGENT_REMOVED","agent_removed":{"agent_id":{"value":"a"}}}"#;
    apply(&mut cluster, removed);
    assert!(cluster.tasks.iter().len() == 0 && cluster.agents.is_empty());
}

#[test]
fn a_master_that_still_recovers_its_agents_removes_nothing() {
    let mut cluster = Cluster::default();
    cluster.replace(with_tasks(&[("t", "RUNNING"), ("u", "RUNNING")]), Duration::ZERO);
    let recovering = r#"{"slaves":[],"recovered_slaves":[{"id":"a"}],"frameworks":[
        {"id":"f","tasks":[{"id":"v","slave_id":"b","state":"TASK_RUNNING"}]}]}"#;
    assert!(cluster.replace(state(recovering), Duration::ZERO).is_changed);
    assert!(cluster.is_recovering);
    assert_eq!((cluster.tasks.iter().len(), cluster.agents.len()), (3, 1));
    cluster.replace(with_tasks(&[("t", "RUNNING")]), Duration::ZERO);
    assert_eq!((cluster.tasks.iter().len(), cluster.is_recovering), (1, false));
}

#[test]
fn a_loss_without_a_reason_is_confirmed_by_another_read() {
    let mut cluster = Cluster::default();
    let mut read = |tasks: &[(&str, &str)]| cluster.replace(with_tasks(tasks), Duration::ZERO);
    assert_eq!(read(&[("t", "RUNNING"), ("u", "RUNNING"), ("v", "RUNNING")]), Effect::CHANGED);
    assert_eq!(read(&[("t", "RUNNING"), ("u", "RUNNING"), ("v", "RUNNING")]), Effect::NONE);
    assert_eq!(read(&[("t", "RUNNING"), ("u", "RUNNING"), ("v", "FINISHED")]), Effect::CHANGED);
    let lost = Effect { is_changed: true, needs_read: true };
    assert_eq!(read(&[("t", "RUNNING")]), lost);
    assert_eq!(read(&[("t", "RUNNING")]), Effect::NONE);
}

#[test]
fn unreachable_tasks_stay_on_their_host_while_the_master_lists_them() {
    let mut cluster = Cluster::default();
    cluster.replace(with_tasks(&[("t", "RUNNING")]), Duration::ZERO);
    let unreachable = r#"{"slaves":[],"frameworks":[{"id":"f","unreachable_tasks":[
        {"id":"t","slave_id":"a","state":"TASK_UNREACHABLE"}]}]}"#;
    for _ in 0..2 {
        cluster.replace(state(unreachable), Duration::ZERO);
        let agent = &cluster.agents[&Text::new("a")];
        assert_eq!((agent.host.as_str(), agent.is_gone), ("h", true));
    }
    cluster.replace(state(r#"{"slaves":[],"frameworks":[]}"#), Duration::ZERO);
    assert!(cluster.agents.is_empty());
}

#[test]
fn the_operator_api_does_not_remove_the_address_of_a_scheduler() {
    let mut cluster = Cluster::default();
    let json = r#"{"slaves":[],
        "frameworks":[{"id":"f","name":"n","hostname":"h","pid":"s@10.0.0.1:80"}]}"#;
    cluster.replace(state(json), Duration::ZERO);
    let updated = r#"{"type":"FRAMEWORK_UPDATED","framework_updated":{"framework":{"active":false,
        "framework_info":{"id":{"value":"f"},"name":"n","hostname":"h"}}}}"#;
    assert_eq!(apply(&mut cluster, updated), Effect::CHANGED);
    let framework = &cluster.frameworks[&Text::new("f")];
    assert_eq!(
        (framework.is_active, framework.pid.as_ref().map(|pid| pid.port)),
        (false, Some(80))
    );
    let added = updated.replace("\"f\"", "\"g\"").replace("UPDATED", "ADDED");
    let added = added.replace("framework_updated", "framework_added");
    assert!(apply(&mut cluster, &added).needs_read);
}

#[test]
fn a_task_that_is_listed_as_completed_has_ended() {
    let mut cluster = Cluster::default();
    cluster.replace(
        with_tasks(&[("t", "RUNNING"), ("u", "RUNNING"), ("v", "RUNNING")]),
        Duration::ZERO,
    );
    let json = r#"{"slaves":[],"frameworks":[{"id":"f","completed_tasks":[{"id":"t"}]}],
        "completed_frameworks":[{"completed_tasks":[{"name":"x", "id": "u"}]}]}"#;
    assert!(cluster.replace(state(json), Duration::ZERO).needs_read);
    assert_eq!(
        ["mesos:t", "mesos:u", "mesos:v"].map(|id| cluster.ended.contains(&id.into())),
        [true, true, false]
    );
}
