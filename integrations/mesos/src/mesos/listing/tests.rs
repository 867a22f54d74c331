//! The fixture's cluster as instances.

use super::super::members::HostPort;
use super::super::state::{STATE, StateReader};
use super::*;
use std::fmt::Write;

fn cluster(json: &[u8]) -> Cluster {
    let mut reader = StateReader::new(&STATE, Arc::default());
    reader.push(json).expect("valid");
    let mut cluster = Cluster::default();
    cluster.replace(reader.state().expect("valid"), Duration::ZERO);
    cluster
}

fn fixture() -> Cluster {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testing/fixtures/mesos/state.json");
    cluster(&std::fs::read(path).expect(path))
}

/// An instance in a line: service, host, address, port, phase, tags, named ports, checks.
fn line(listed: &Listed) -> String {
    let Registration { instance, checks, .. } = &listed.registration;
    let mut line = format!(
        "{} {} {:?}:{} {:?} {}",
        instance.service,
        listed.host,
        instance.address.as_str(),
        instance.port,
        instance.phase,
        instance.tags.join(",")
    );
    for port in &instance.ports {
        write!(line, " {}={}", port.name, port.number).expect("text can be written");
    }
    for check in checks {
        write!(line, " [{}: {}]", check.status, check.output).expect("text can be written");
    }
    line
}

fn set(listing: &mut Listing, cluster: &mut Cluster) -> Set {
    let at = |ip: &str| HostPort { host: ip.into(), port: 5050 };
    let masters = Masters {
        configured: ["192.168.59.1", "192.168.59.11"].map(at).into(),
        leader: cluster.leader.clone(),
        ..Masters::default()
    };
    listing.set(cluster, &masters, &mut Hosts::default(), Duration::ZERO)
}

#[test]
fn a_cluster_is_listed_with_its_tasks_frameworks_agents_and_masters() {
    let set = set(&mut Listing::default(), &mut fixture());
    let mut lines: Vec<String> = set.instances().map(line).collect();
    lines.sort();
    let expected = r#"
99-canary-release-for-checkout 10.0.1.95 "":31050 Running marathon
api-product 10.0.1.95 "9.0.2.5":8080 Running marathon http=8080 metrics=8125 [passing: ]
api-product 192.168.59.3 "9.0.3.7":8080 Unhealthy marathon http=8080 metrics=8125 [critical: ]
app1-dcos-101 192.168.59.3 "":31101 Running marathon
broker-0 192.168.59.2 "":9092 Running dev/kafka_Prod.eu-1 9092=9092 9093=9093
broker-1 10.0.1.95 "":1025 Running dev/kafka_Prod.eu-1 broker=1025 JMX_port=1026
mesos-agent 10.0.1.95 "":5051 Running 
mesos-agent 192.168.59.2 "":5051 Running 
mesos-agent 192.168.59.3 "":5051 Running 
mesos-framework 10.0.1.95 "":0 Running dev/kafka_Prod.eu-1
mesos-framework 192.168.59.1 "":15201 Running marathon
mesos-master 192.168.59.1 "":5050 Running leader
mesos-master 192.168.59.11 "":5050 Running 
nginx1 192.168.59.2 "":31575 Running marathon
nginx1 192.168.59.3 "":31801 Staging marathon [critical: the task has not started yet]
nginx2 192.168.59.2 "":31270 Running marathon
redis 192.168.59.3 "":31379 Running marathon [passing: ]
redis-tutorial 10.0.1.95 "":24936 Running marathon
report-batch 192.168.59.2 "":31990 Killing marathon [critical: the task is being killed]"#;
    assert_eq!(lines.join("\n"), expected.trim_start());
    assert!(!set.is_partial());
    let diagnostics: Vec<String> = set.diagnostics().into_iter().map(|is| is.detail).collect();
    assert_eq!(
        diagnostics,
        ["d34d0b5b-c3b1-4020-9bb2-bb8582252bf3-S9: 1 of its tasks wait for it, such as \
          ghost.3da740d4-9600-11e9-a1b2-70b3d5800001"]
    );
}

#[test]
fn an_unchanged_task_is_not_made_again() {
    let mut listing = Listing::default();
    let mut cluster = fixture();
    let first = set(&mut listing, &mut cluster);
    let task = cluster.tasks.iter().next().expect("there are tasks");
    let changed = Task { state: State::Killing, ..Task::clone(task) };
    cluster.changed.insert(changed.id.clone());
    cluster.tasks.insert(Arc::new(changed));
    let second = set(&mut listing, &mut cluster);
    let facts = |listed: &Listed| listed.registration.instance.mesos.clone().expect("of Mesos");
    let made = first.instances().zip(second.instances()).filter(|(one, other)| {
        matches!(&*facts(one), Mesos::Task(_)) && !Arc::ptr_eq(&facts(one), &facts(other))
    });
    assert_eq!(made.count(), 1);
}

#[test]
fn frameworks_may_have_tasks_with_the_same_id() {
    let json = r#"{"slaves":[{"id":"a","hostname":"10.0.0.1"}],"frameworks":[
        {"id":"f1","name":"spark","tasks":[{"id":"0","name":"x","slave_id":"a"}]},
        {"id":"f2","name":"spark","tasks":[{"id":"0","name":"y","slave_id":"a"}]}]}"#;
    let mut cluster = cluster(json.as_bytes());
    let set = set(&mut Listing::default(), &mut cluster);
    let ids: Vec<String> =
        set.instances().take(2).map(|is| is.registration.instance.id.to_string()).collect();
    assert_eq!(ids, ["mesos:0", "mesos:0@f2"]);
}

#[test]
fn a_host_that_cannot_be_resolved_has_no_addresses_and_is_reported() {
    let json = r#"{"slaves":[{"id":"a","hostname":"nowhere"},{"id":"b","hostname":"10.0.0.1"}],
        "frameworks":[{"id":"f","name":"m","pid":"s@10.0.0.1:80","tasks":[
        {"id":"0","name":"x","slave_id":"a","resources":{"ports":"[80-80]"}},
        {"id":"1","name":"x","slave_id":"b","resources":{"ports":"[80-80]"}}]}]}"#;
    let mut cluster = cluster(json.as_bytes());
    let mut hosts = Hosts::default();
    let mut listing = Listing::default();
    let masters = Masters::default();
    listing.set(&mut cluster, &masters, &mut hosts, Duration::ZERO);
    for name in hosts.due(Duration::ZERO) {
        hosts.found(&name, Err("no such host".to_owned()), Duration::ZERO);
    }
    cluster.is_more_changed = true;
    let set = listing.set(&mut cluster, &masters, &mut hosts, Duration::ZERO);
    let addresses =
        set.instances().filter_map(|is| match &**is.registration.instance.mesos.as_ref()? {
            Mesos::Task(task) => Some(task.host_addresses.len()),
            _ => None,
        });
    assert_eq!(addresses.collect::<Vec<_>>(), [0, 1]);
    assert_eq!(set.diagnostics().len(), 1);
    assert_eq!(
        set.diagnostics()[0].detail,
        "nowhere: no such host; its tasks, such as 0, have no addresses"
    );
}

#[test]
fn a_port_that_is_none_is_left_out_and_reported() {
    let json = r#"{"slaves":[{"id":"a","hostname":"10.0.0.1"}],"frameworks":[
        {"id":"f","name":"m","tasks":[{"id":"0","name":"x","slave_id":"a","discovery":{"name":"x",
        "ports":{"ports":[{"number":70000,"name":"http"},{"number":80},{"name":"b"},{"number":0}]}}}]}]}"#;
    let mut listing = Listing::default();
    let mut cluster = cluster(json.as_bytes());
    for _ in 0..2 {
        let set = set(&mut listing, &mut cluster);
        assert_eq!(set.instances().next().unwrap().registration.instance.port, 80);
        let diagnostics: Vec<String> = set.diagnostics().into_iter().map(|is| is.detail).collect();
        let expected = [
            "task 0: port \"http\": 70000 is no port",
            "task 0: port \"b\" has no number",
            "task 0: port \"\": 0 is no port",
        ];
        assert_eq!(diagnostics, expected);
    }
}

#[test]
fn the_name_that_cannot_be_used_is_reported() {
    let json = r#"{"slaves":[{"id":"a","hostname":"10.0.0.1"}],"frameworks":[{"id":"f","name":"m","tasks":[
        {"id":"0","name":"*","slave_id":"a"},
        {"id":"1","name":"fine","slave_id":"a","discovery":{"name":"…"}}]}]}"#;
    let set = set(&mut Listing::default(), &mut cluster(json.as_bytes()));
    let diagnostics: Vec<String> = set.diagnostics().into_iter().map(|is| is.detail).collect();
    let expected =
        [r#""*" of 0: it needs a letter or digit"#, r#""…" of 1: it needs a letter or digit"#];
    assert_eq!(diagnostics, expected);
}

#[test]
fn an_inactive_framework_is_critical() {
    let json = r#"{"slaves":[],
        "frameworks":[{"id":"f","name":"m","hostname":"10.0.0.1","active":false}]}"#;
    let set = set(&mut Listing::default(), &mut cluster(json.as_bytes()));
    let expected =
        r#"mesos-framework 10.0.0.1 "":0 Running m [critical: the framework is not active]"#;
    assert_eq!(line(set.instances().next().unwrap()), expected);
}
