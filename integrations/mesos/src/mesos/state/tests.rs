//! Both APIs describe one cluster, and every form that masters have sent is read.

use super::super::cluster::Cluster;
use super::super::records::{Received, Records};
use super::*;
use model::{AddressSource, PortScope};
use std::assert_matches;
use std::time::Duration;

const MESOS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testing/fixtures/mesos");

fn fixture(name: &str) -> Vec<u8> {
    std::fs::read(format!("{MESOS}/{name}")).expect(name)
}

fn read(json: &[u8], known: &Arc<Marks>) -> Result<Snapshot, ReadError> {
    let mut reader = StateReader::new(&STATE, Arc::clone(known));
    for part in json.chunks(1000) {
        reader.push(part)?;
    }
    reader.state()
}

/// The tasks of a state with one framework `f`, which has these tasks.
fn tasks(tasks: &str) -> Snapshot {
    let json =
        format!(r#"{{"slaves":[],"frameworks":[{{"id":"f","name":"n","tasks":[{tasks}]}}]}}"#);
    read(json.as_bytes(), &Arc::default()).expect(&json)
}

#[test]
fn both_apis_describe_the_same_cluster() {
    let mut state = Cluster::default();
    let mut stream = Cluster::default();
    let snapshot = read(&fixture("state.json"), &Arc::default()).expect("a valid state");
    assert_eq!(snapshot.state.as_ref().expect("a state").leader, "master@192.168.59.1:5050");
    state.replace(snapshot, Duration::ZERO);
    let mut received =
        Records::default().push(&fixture("operator-stream.recordio")).expect("valid");
    let Received::Snapshot(snapshot) = received.remove(0) else { panic!("{:?}", received[0]) };
    stream.replace(*snapshot, Duration::ZERO);
    assert_eq!(state.tasks.iter().len(), 14);
    assert_eq!(state.tasks, stream.tasks);
    assert_eq!((state.agents.len(), &state.agents), (3, &stream.agents));
    let names = |cluster: &Cluster| {
        let frameworks = cluster.frameworks.values();
        frameworks.map(|is| (is.id.clone(), is.name.clone(), is.is_active)).collect::<Vec<_>>()
    };
    assert_eq!((names(&state).len(), names(&state)), (2, names(&stream)));
}

#[test]
fn the_newest_running_status_has_the_addresses_and_the_health() {
    let status = |state: &str, at: u32, healthy: bool, ip: &str| {
        format!(
            r#"{{"state":"TASK_{state}","timestamp":{at}.5,"healthy":{healthy},
                "container_status":{{"network_infos":[{{"ip_addresses":[{{"ip_address":"{ip}"}}]}}]}},
                "labels":[{{"key":"Docker.NetworkSettings.IPAddress","value":"172.17.0.2"}},
                          {{"key":"MesosContainerizer.NetworkSettings.IPAddress","value":"no address"}}]}}"#
        )
    };
    let statuses = [
        status("RUNNING", 3, false, "10.0.0.3"),
        status("RUNNING", 2, true, "10.0.0.2"),
        status("KILLING", 4, true, "10.0.0.4"),
    ];
    let snapshot = tasks(&format!(r#"{{"id":"t","statuses":[{}]}}"#, statuses.join(",")));
    let running = &snapshot.tasks[0].running;
    assert_eq!(running.healthy, Some(false));
    let addresses = running.addresses.iter().map(|address| (address.ip.to_string(), address.from));
    let expected = [
        ("10.0.0.3".to_owned(), AddressSource::NetworkInfo),
        ("172.17.0.2".to_owned(), AddressSource::DockerLabel),
    ];
    assert_eq!(addresses.collect::<Vec<_>>(), expected);
}

#[test]
fn every_form_of_a_field_is_read() {
    #[track_caller]
    fn check<T: PartialEq + std::fmt::Debug>(fields: &str, of: fn(&Task) -> T, expected: T) {
        let snapshot = tasks(&format!(r#"{{"id":"t"{fields}}}"#));
        assert_eq!(of(&snapshot.tasks[0]), expected, "{fields}");
    }
    for (resources, expected) in [
        (r#"{"ports":"[31000-31001, 80-80]"}"#, vec![80, 31000, 31001]),
        (r#"{"ports":"[31000-31001,31001-31002]"}"#, vec![31000, 31001, 31002]),
        (r#"{"ports":"[]","cpus":1}"#, vec![]),
        (r#"{"ports":"[65535-70000, 5-4, x, 0-1]"}"#, vec![1, 65535]),
        (r#"[{"name":"ports","ranges":{"range":[{"begin":80,"end":81.0}]}}]"#, vec![80, 81]),
        (r#"[{"name":"cpus","scalar":{"value":1}}]"#, vec![]),
        ("null", vec![]),
        ("7", vec![]),
    ] {
        check(&format!(r#","resources":{resources}"#), |task| task.host_ports.clone(), expected);
    }
    for (port, expected) in [
        (r#"{"number":80,"protocol":"tcp"}"#, Some(80)),
        (r#"{"number":80.0,"name":null}"#, Some(80)),
        (r#"{"number":"80","labels":[]}"#, Some(80)),
        (r#"{"number":0}"#, None),
        (r#"{"number":80.5}"#, None),
        (r#"{"number":70000}"#, None),
        (r#"{"name":"http"}"#, None),
        ("null", None),
    ] {
        let first = |task: &Task| task.ports.first().map(|port| port.number);
        let wrapped = format!(r#","discovery":{{"ports":{{"ports":[{port}]}}}}"#);
        check(&wrapped, first, expected);
        check(&format!(r#","discovery":{{"ports":[{port}]}}"#), first, expected);
    }
    let scope = r#","discovery":{"ports":{"ports":[{"number":1,"labels":{"labels":[
        {"key":"network-scope","value":"container"},{"key":"VIP_0","value":"/a:1"}]}}]}}"#;
    check(scope, |task| task.ports[0].scope, PortScope::Container);
    check(scope, |task| task.ports[0].labels.len(), 2);
    let old = r#","statuses":[{"state":"TASK_RUNNING","container_status":{"network_infos":[{"ip_address":"10.0.0.9"}]}}]"#;
    check(old, |task| task.running.addresses.len(), 1);
    check(r#","name":"a\nb","framework_id":"other""#, |task| task.name.to_string(), "a\nb".into());
    check(r#","framework_id":"other""#, |task| task.framework.to_string(), "f".into());
}

#[test]
fn lost_tasks_are_unreachable_while_the_master_lists_them_so() {
    let json = r#"{"slaves":[],"frameworks":[{"id":"f","tasks":[{"id":"a","state":"TASK_LOST"}],
        "unreachable_tasks":[{"id":"b","state":"TASK_LOST"},{"id":"c","state":"TASK_UNREACHABLE"}]}]}"#;
    let snapshot = read(json.as_bytes(), &Arc::default()).expect("valid");
    let states: Vec<State> = snapshot.tasks.iter().map(|task| task.state).collect();
    assert_eq!(states, [State::Lost, State::Unreachable, State::Unreachable]);
}

/// It would remove all tasks.
#[test]
fn json_that_is_no_state_is_rejected() {
    for json in [
        "{}",
        "[]",
        "null",
        r#"{"message":"Service Unavailable"}"#,
        r#"{"pid":"master@10.0.0.1:5050","leader":"master@10.0.0.1:5050","slaves":[]}"#,
        r#"{"pid":"master@10.0.0.1:5050","leader":"master@10.0.0.1:5050","frameworks":[]}"#,
        r#"{"slaves":[],"frameworks":null}"#,
        r#"{"slaves":{},"frameworks":[]}"#,
    ] {
        let read = read(json.as_bytes(), &Arc::default());
        assert!(matches!(read, Err(ReadError::NoList(_))), "{json}: {read:?}");
    }
    let empty = r#"{"slaves":[],"frameworks":[]}"#;
    assert!(read(empty.as_bytes(), &Arc::default()).is_ok());
    let record = r#"{"type":"SUBSCRIBED","subscribed":{"heartbeat_interval_seconds":15}}"#;
    let received = Records::default().push(format!("{}\n{record}", record.len()).as_bytes());
    assert_matches!(received.expect("valid")[..], [Received::Event(_)]);
}

#[test]
fn an_object_that_cannot_be_read_costs_only_itself() {
    let snapshot = tasks(r#"{"id":"a"},{"id" "b"},{"id":"c\ud800"},[],{"id":"d"}"#);
    let ids: Vec<&str> = snapshot.tasks.iter().map(|task| task.id.as_str()).collect();
    assert_eq!(ids, ["a", "", "d"], "an array is an empty task");
    assert_eq!(snapshot.unreadable.len(), 2);
    assert!(snapshot.unreadable[0].starts_with("a task: "), "{:?}", snapshot.unreadable);
    assert!(snapshot.unreadable[0].ends_with(r#"{"id" "b"}"#), "{:?}", snapshot.unreadable);
}

#[test]
fn a_state_that_is_cut_is_rejected() {
    let state = fixture("state.json");
    for length in [0, 1, 5000, state.len() - 2] {
        assert!(read(&state[..length], &Arc::default()).is_err(), "{length}");
    }
}

#[test]
fn unchanged_tasks_are_not_parsed_again() {
    let state = fixture("state.json");
    let first = read(&state, &Arc::default()).expect("valid");
    let marks = Arc::new(first.state.expect("a state").marks);
    let changed = String::from_utf8(state).expect("text").replace("\"ghost\"", "\"GHOST\"");
    let second = read(changed.as_bytes(), &marks).expect("valid");
    let same = first.tasks.iter().zip(&second.tasks).map(|(one, other)| Arc::ptr_eq(one, other));
    let changed: Vec<&str> = same
        .zip(&second.tasks)
        .filter(|(is_same, _)| !is_same)
        .map(|(_, task)| task.id.as_str())
        .collect();
    assert_eq!(changed, ["ghost.3da740d4-9600-11e9-a1b2-70b3d5800001"]);
}
