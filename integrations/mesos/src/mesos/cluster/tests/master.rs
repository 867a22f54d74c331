//! Sequences of states and events as `src/master/master.cpp` of Mesos produces them, and the instances that result.

use super::{Cluster, Duration, Effect, apply, state, update};
use crate::hosts::Hosts;
use crate::mesos::listing::Listing;
use crate::mesos::masters::Masters;
use serde_json::{Value, json};

const AGENT_ADDED: &str = r#"{"type":"AGENT_ADDED","agent_added":{"agent":{"agent_info":{"id":{"value":"a"},"hostname":"10.0.0.1"}}}}"#;

#[derive(Default)]
struct Reader {
    cluster: Cluster,
    listing: Listing,
}

impl Reader {
    fn of(tasks: &[Value]) -> Reader {
        let mut reader = Reader::default();
        reader.read(&listing(tasks), 0);
        reader.instances();
        reader
    }

    fn read(&mut self, json: &Value, second: u64) -> Effect {
        self.cluster.replace(state(&json.to_string()), Duration::from_secs(second))
    }

    fn receive(&mut self, event: &str) -> Effect {
        apply(&mut self.cluster, event)
    }

    /// The service and phase of each task and agent.
    fn instances(&mut self) -> String {
        let masters = Masters::default();
        let set =
            self.listing.set(&mut self.cluster, &masters, &mut Hosts::default(), Duration::ZERO);

        let rows = set.instances().map(|listed| &listed.registration.instance);
        let rows = rows.filter(|row| row.service.as_str() != "mesos-framework");
        rows.map(|row| format!("{} {:?}", row.service, row.phase)).collect::<Vec<_>>().join(", ")
    }
}

fn listing(tasks: &[Value]) -> Value {
    json!({
        "elected_time": 1,
        "slaves": [{"id": "a", "hostname": "10.0.0.1"}],
        "frameworks": [{"id": "f", "name": "marathon", "tasks": tasks}],
    })
}

fn blank(elected_time: u32) -> Value {
    json!({"elected_time": elected_time, "slaves": [], "recovered_slaves": [], "frameworks": []})
}

fn task(id: &str) -> Value {
    json!({"id": id, "name": id, "framework_id": "f", "slave_id": "a", "state": "TASK_RUNNING"})
}

fn checked(timestamp: u32, healthy: Option<bool>) -> Value {
    let mut task = task("t");
    task["health_check"] = json!({"type": "TCP"});
    task["statuses"] =
        json!([{"state": "TASK_RUNNING", "timestamp": timestamp, "healthy": healthy}]);
    task
}

fn container(name: &str, port: u16) -> Value {
    let mut task = task(&format!("shop.instance-1.{name}.1"));
    task["name"] = json!(name);
    task["discovery"] = json!({"name": "shop", "ports": {"ports": [{"number": port}]}});
    task
}

fn added(task: &Value) -> String {
    json!({"type": "TASK_ADDED", "task_added": {"task": task}}).to_string()
}

#[test]
fn a_new_leader_without_its_registry_removes_nothing() {
    let mut reader = Reader::of(&[task("t")]);

    for second in [1000, 1080] {
        assert!(reader.read(&blank(2), second).needs_read);
        assert_eq!(reader.instances(), "t Running, mesos-agent Running");
    }

    reader.read(&blank(2), 1090);
    assert_eq!(reader.instances(), "");
}

#[test]
fn a_leader_that_has_listed_agents_is_believed_when_it_lists_none() {
    let mut reader = Reader::of(&[task("t")]);

    reader.read(&blank(1), 1);

    assert_eq!(reader.instances(), "");
}

#[test]
fn an_agent_that_returns_after_a_failover_causes_a_read() {
    let mut reader = Reader::of(&[task("t")]);
    assert!(!reader.receive(AGENT_ADDED).needs_read);

    reader.read(&json!({"slaves": [], "recovered_slaves": [{"id": "a"}], "frameworks": []}), 1);

    assert!(reader.receive(AGENT_ADDED).needs_read);
}

#[test]
fn an_agent_is_lost_without_an_event_and_returns_with_some_of_its_tasks() {
    for lost in ["UNREACHABLE", "LOST"] {
        let mut reader = Reader::of(&[task("t"), task("u")]);

        for id in ["t", "u"] {
            reader.receive(&update(id, lost, r#","reason":"REASON_AGENT_REMOVED""#));
        }
        assert_eq!(reader.instances(), "t Unreachable, u Unreachable");

        reader.receive(&added(&task("t")));
        reader.receive(AGENT_ADDED);
        assert_eq!(reader.instances(), "t Running, mesos-agent Running");

        reader.receive(&update("t", "GONE_BY_OPERATOR", ""));
        assert_eq!(reader.instances(), "");
    }
}

#[test]
fn a_task_that_is_being_killed_stays_so_when_its_agent_is_lost() {
    let mut reader = Reader::of(&[task("t")]);

    reader.receive(&update("t", "KILLING", r#","state":"TASK_KILLING""#));
    reader.receive(&update("t", "UNREACHABLE", r#","state":"TASK_UNREACHABLE""#));

    assert_eq!(reader.instances(), "t Killing");
}

#[test]
fn a_health_result_outlasts_a_resent_status_but_not_a_new_start() {
    let mut reader = Reader::of(&[checked(10, Some(true))]);

    reader.read(&listing(&[checked(9, None)]), 1);
    assert_eq!(reader.instances(), "t Running, mesos-agent Running");

    reader.read(&listing(&[checked(11, None)]), 2);
    assert_eq!(reader.instances(), "t Unhealthy, mesos-agent Running");
}

#[test]
fn a_health_result_counts_after_the_agents_clock_was_set_back() {
    let mut reader = Reader::of(&[checked(3600, Some(true))]);
    let failed = r#","state":"TASK_RUNNING","healthy":false,"reason":"REASON_TASK_HEALTH_CHECK_STATUS_UPDATED""#;

    reader.receive(&update("t", "RUNNING", failed));

    assert_eq!(reader.instances(), "t Unhealthy, mesos-agent Running");
}

#[test]
fn only_one_container_of_a_pod_gets_its_clients() {
    let mut reader = Reader::of(&[container("exporter", 31001)]);

    reader.receive(&added(&container("web", 31000)));
    assert_eq!(reader.instances(), "exporter-shop Running, shop Running, mesos-agent Running");

    reader.receive(&update("shop.instance-1.web.1", "FAILED", ""));
    reader.receive(&update("shop.instance-1.exporter.1", "RUNNING", ""));
    assert_eq!(reader.instances(), "exporter-shop Running, mesos-agent Running");
}
