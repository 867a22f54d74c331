//! The live cluster as `/master/state` shows it.

use std::net::{IpAddr, SocketAddr};

use jiff::Timestamp;
use serde_json::{Value, json};

use crate::cluster::{Task, World};
use crate::marathon::definition::ports;

/// What agents offer.
const OFFERED_PORTS: &str = "[1025-2180, 2182-3887, 3889-5049, 5052-8079, 8082-8180, 8182-32000]";

/// The whole state, as the master at this address returns it.
pub(crate) fn state(world: &World, master: SocketAddr) -> Value {
    let pid = format!("master@{master}");
    let agents = world.agents.iter().filter(|agent| !agent.is_lost);
    let agents: Vec<Value> =
        agents.map(|host| agent(&host.id, &host.at.host, host.at.address)).collect();
    let tasks: Vec<&Task> = world.apps.values().flat_map(|app| &app.tasks).collect();
    let of = |unreachable: bool| -> Value {
        let state = |task: &&&Task| (task.state == "TASK_UNREACHABLE") == unreachable;
        tasks.iter().filter(state).map(|one| task(world, one)).collect()
    };
    json!({
        "version": "1.8.0", "id": world.id, "pid": pid, "hostname": master.ip(),
        "leader": pid, "cluster": "live", "activated_slaves": agents.len(),
        "leader_info": {
            "id": world.id, "pid": pid, "port": master.port(), "hostname": master.ip(),
        },
        "slaves": agents, "recovered_slaves": [],
        "frameworks": [{
            "id": world.framework(), "name": "marathon",
            "pid": format!("scheduler-1@{}", SocketAddr::new(world.master, 15201)),
            "hostname": world.master, "active": true, "connected": true, "recovered": false,
            "role": "*", "capabilities": ["TASK_KILLING_STATE", "PARTITION_AWARE"],
            "tasks": of(false), "unreachable_tasks": of(true),
            "completed_tasks": world.completed, "executors": [],
        }],
        "completed_frameworks": [], "orphan_tasks": [], "unregistered_frameworks": [],
    })
}

fn agent(id: &str, host: &str, address: IpAddr) -> Value {
    json!({
        "id": id, "hostname": host, "port": 5051, "attributes": {},
        "pid": format!("slave(1)@{}", SocketAddr::new(address, 5051)), "active": true,
        "version": "1.8.0",
        "resources": { "cpus": 4, "mem": 14018, "disk": 35566, "gpus": 0, "ports": OFFERED_PORTS },
    })
}

fn seconds(at: Timestamp) -> f64 {
    at.as_microsecond() as f64 / 1e6
}

/// A task, whose newest status is its state.
pub(crate) fn task(world: &World, task: &Task) -> Value {
    let definition = &task.definition;
    let ranges: Vec<String> = task.ports.iter().map(|port| format!("{port}-{port}")).collect();
    let mut shown = json!({
        "id": task.id, "name": name(task), "framework_id": world.framework(), "executor_id": "",
        "slave_id": world.agents[task.agent].id, "state": task.state,
        "resources": {
            "cpus": definition["cpus"], "mem": definition["mem"], "disk": definition["disk"],
            "gpus": definition["gpus"], "ports": format!("[{}]", ranges.join(", ")),
        },
        "role": "*", "statuses": statuses(task), "discovery": discovery(task),
    });
    let labels = definition["labels"].as_object().into_iter().flatten();
    let labels: Vec<Value> =
        labels.map(|(key, value)| json!({ "key": key, "value": value })).collect();
    if !labels.is_empty() {
        shown["labels"] = json!(labels);
    }
    if is_checked_by_mesos(task) {
        shown["health_check"] = json!({ "type": "TCP" });
    }
    shown
}

/// Marathon names its tasks by the app's path, reversed.
fn name(task: &Task) -> String {
    task.app.split('/').rev().filter(|segment| !segment.is_empty()).collect::<Vec<_>>().join(".")
}

pub(crate) fn is_checked_by_mesos(task: &Task) -> bool {
    let checks = task.definition["healthChecks"].as_array().into_iter().flatten();
    let protocols = checks.filter_map(|check| check["protocol"].as_str());
    protocols.into_iter().any(|protocol| protocol.starts_with("MESOS_") || protocol == "COMMAND")
}

fn statuses(task: &Task) -> Vec<Value> {
    let infos = json!({ "network_infos": [{
        "ip_addresses": [{ "protocol": "IPv4", "ip_address": task.container }],
    }] });
    let status = |state: &str, at: Timestamp| json!({ "state": state, "timestamp": seconds(at), "container_status": infos });
    let mut all: Vec<Value> =
        task.started.iter().map(|started| status("TASK_RUNNING", *started)).collect();
    if !matches!(task.state, "TASK_RUNNING" | "TASK_STAGING") {
        all.push(status(task.state, task.changed));
    } else if !task.health.is_empty() && is_checked_by_mesos(task) {
        let mut last = status(task.state, task.changed);
        last["healthy"] = json!(task.health.iter().all(|health| health.alive));
        // A master keeps only the last of several statuses with the same state.
        all = vec![last];
    }
    all
}

/// Where clients reach the task's ports, one entry for each protocol. A mapped port has a label that marks it as a port
/// of the host.
fn discovery(task: &Task) -> Value {
    let mut announced = Vec::new();
    for (port, number) in ports(&task.definition).iter().zip(&task.ports) {
        let labels = port.labels.as_object().into_iter().flatten();
        let mut labels: Vec<Value> =
            labels.map(|(key, value)| json!({ "key": key, "value": value })).collect();
        if port.container.is_some() {
            labels.push(json!({ "key": "network-scope", "value": "host" }));
        }
        for protocol in port.protocol.split(',') {
            let mut one = json!({ "number": number, "protocol": protocol });
            if !labels.is_empty() {
                one["labels"] = json!({ "labels": labels });
            }
            if let Some(name) = &port.name {
                one["name"] = json!(name);
            }
            announced.push(one);
        }
    }
    json!({ "visibility": "FRAMEWORK", "name": name(task), "ports": { "ports": announced } })
}
