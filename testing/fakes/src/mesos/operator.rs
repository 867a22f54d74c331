//! Converts the content of `/master/state` to the format of the operator API, in which ids are objects, slaves are
//! called agents, and resources are a list.

use bytes::Bytes;
use serde_json::{Map, Value, json};

/// An event in RecordIO: its length, a line feed, and its bytes.
pub fn record(event: &Value) -> Bytes {
    let event = event.to_string();
    format!("{}\n{event}", event.len()).into()
}

/// The records of a stream, each with its length.
///
/// # Panics
///
/// If a length is not a number.
pub fn records(stream: &[u8]) -> Vec<Bytes> {
    let mut records = Vec::new();
    let mut at = 0;
    while let Some(line) = stream[at..].iter().position(|byte| *byte == b'\n') {
        let length = std::str::from_utf8(&stream[at..at + line]).expect("a length is text");
        let end = at + line + 1 + length.parse::<usize>().expect("a length is a number");
        records.push(Bytes::copy_from_slice(&stream[at..end]));
        at = end;
    }
    records
}

/// The first event of a stream.
pub fn subscribed(state: &Value) -> Value {
    let frameworks = state["frameworks"].as_array().into_iter().flatten();
    let all = |field: &str| -> Vec<Value> {
        let of = frameworks.clone().filter_map(|framework| framework[field].as_array());
        of.flatten().map(task).collect()
    };
    let agents = |field: &str| -> Vec<Value> {
        state[field].as_array().into_iter().flatten().map(agent).collect()
    };
    let lists = [
        ("get_tasks", "tasks", all("tasks")),
        ("get_tasks", "unreachable_tasks", all("unreachable_tasks")),
        ("get_tasks", "completed_tasks", all("completed_tasks")),
        ("get_frameworks", "frameworks", frameworks.clone().map(framework).collect()),
        ("get_agents", "agents", agents("slaves")),
        ("get_agents", "recovered_agents", agents("recovered_slaves")),
    ];
    let mut whole =
        json!({ "get_tasks": {}, "get_executors": {}, "get_frameworks": {}, "get_agents": {} });
    // An empty list is absent.
    for (part, name, list) in lists.into_iter().filter(|(_, _, list)| !list.is_empty()) {
        whole[part][name] = json!(list);
    }
    json!({
        "type": "SUBSCRIBED",
        "subscribed": { "get_state": whole, "heartbeat_interval_seconds": 15.0 },
    })
}

/// The event of a task that is new.
pub fn added(of: &Value) -> Value {
    json!({ "type": "TASK_ADDED", "task_added": { "task": task(of) } })
}

/// The event of a task with a new status.
pub fn updated(task: &Value) -> Value {
    let last = task["statuses"].as_array().and_then(|all| all.last()).cloned();
    let mut status = last.map_or_else(|| json!({}), |last| status_of(task, &last));
    status["state"] = task["state"].clone();
    status["task_id"] = json!({ "value": task["id"] });

    if task["state"] == "TASK_UNREACHABLE" {
        status["reason"] = json!("REASON_AGENT_REMOVED");
    } else if task["state"] == "TASK_RUNNING" && status["healthy"].is_boolean() {
        status["reason"] = json!("REASON_TASK_HEALTH_CHECK_STATUS_UPDATED");
    }

    json!({
        "type": "TASK_UPDATED",
        "task_updated": {
            "framework_id": { "value": task["framework_id"] }, "status": status,
            "state": task["state"],
        },
    })
}

fn task(task: &Value) -> Value {
    let mut shown = Map::new();
    shown.insert("name".to_owned(), task["name"].clone());
    for (name, from) in
        [("task_id", "id"), ("framework_id", "framework_id"), ("agent_id", "slave_id")]
    {
        shown.insert(name.to_owned(), json!({ "value": task[from] }));
    }
    shown.insert("state".to_owned(), task["state"].clone());
    shown.insert("resources".to_owned(), resources(&task["resources"], &task["role"]));
    let statuses = task["statuses"].as_array().into_iter().flatten();
    let statuses: Vec<Value> = statuses.map(|one| status_of(task, one)).collect();
    if !statuses.is_empty() {
        shown.insert("statuses".to_owned(), json!(statuses));
    }
    if task["labels"].is_array() {
        shown.insert("labels".to_owned(), json!({ "labels": task["labels"] }));
    }
    for name in ["discovery", "container", "health_check"] {
        if let Some(same) = task.get(name) {
            shown.insert(name.to_owned(), same.clone());
        }
    }
    Value::Object(shown)
}

fn status_of(task: &Value, status: &Value) -> Value {
    let mut shown = status.clone();
    shown["task_id"] = json!({ "value": task["id"] });
    shown["agent_id"] = json!({ "value": task["slave_id"] });
    if status["labels"].is_array() {
        shown["labels"] = json!({ "labels": status["labels"] });
    }
    shown
}

fn resources(resources: &Value, role: &Value) -> Value {
    let mut shown = Vec::new();
    for name in ["cpus", "gpus", "mem", "disk", "ports"] {
        let value = &resources[name];
        match value.as_str() {
            Some(ranges) => {
                let ranges: Vec<Value> =
                    ranges.trim_matches(['[', ']']).split(", ").filter_map(range).collect();
                if !ranges.is_empty() {
                    let ranges = json!({ "range": ranges });
                    shown.push(
                        json!({ "name": name, "type": "RANGES", "ranges": ranges, "role": role }),
                    );
                }
            }
            None if value.as_f64().is_none_or(|amount| amount == 0.0) => {}
            None => {
                let scalar = json!({ "value": value.as_f64() });
                shown.push(
                    json!({ "name": name, "type": "SCALAR", "scalar": scalar, "role": role }),
                );
            }
        }
    }
    json!(shown)
}

fn range(range: &str) -> Option<Value> {
    let (begin, end) = range.split_once('-')?;
    let number = |text: &str| text.parse::<u64>().ok();
    Some(json!({ "begin": number(begin)?, "end": number(end)? }))
}

fn agent(agent: &Value) -> Value {
    let attributes = agent["attributes"].as_object().into_iter().flatten();
    let attribute = |(name, value): (&String, &Value)| json!({ "name": name, "type": "TEXT", "text": { "value": value } });
    let mut info = json!({
        "hostname": agent["hostname"], "port": agent["port"], "id": { "value": agent["id"] },
        "resources": resources(&agent["resources"], &json!("*")),
    });
    let attributes: Vec<Value> = attributes.map(attribute).collect();
    if !attributes.is_empty() {
        info["attributes"] = json!(attributes);
    }
    json!({
        "agent_info": info, "active": agent["active"], "version": agent["version"],
        "pid": agent["pid"],
    })
}

fn framework(framework: &Value) -> Value {
    let mut info = json!({ "id": { "value": framework["id"] } });
    for name in ["name", "role", "hostname", "principal", "webui_url"] {
        if let Some(same) = framework.get(name) {
            info[name] = same.clone();
        }
    }
    json!({
        "framework_info": info, "active": framework["active"], "connected": framework["connected"],
        "recovered": framework["recovered"],
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures;

    /// Fields of the recorded stream that `/state` does not have.
    const ONLY_IN_STREAM: &[&str] = &[
        "user",
        "status_update_state",
        "source",
        "executor_id",
        "uuid",
        "registered_time",
        "reregistered_time",
        "total_resources",
        "failover_timeout",
        "checkpoint",
        "capabilities",
        "role",
    ];

    fn reduced(value: &Value) -> Value {
        match value {
            Value::Object(fields) => {
                let fields = fields.iter().filter(|(n, _)| !ONLY_IN_STREAM.contains(&n.as_str()));
                Value::Object(fields.map(|(n, v)| (n.clone(), reduced(v))).collect())
            }
            Value::Array(items) => items.iter().map(reduced).collect(),
            other => other.clone(),
        }
    }

    #[test]
    fn the_recorded_state_becomes_the_recorded_subscription() {
        let recorded = records(&fixtures::bytes("mesos/operator-stream.recordio"));
        assert_eq!(recorded.len(), 19);
        let line = recorded[0].iter().position(|byte| *byte == b'\n').unwrap();
        let expected: Value = serde_json::from_slice(&recorded[0][line + 1..]).unwrap();
        let expected = reduced(&expected);
        let made = reduced(&subscribed(&fixtures::json("mesos/state.json")));
        for part in ["get_tasks", "get_frameworks", "get_agents"] {
            let of = |whole: &Value| whole["subscribed"]["get_state"][part].clone();
            for (name, list) in of(&expected).as_object().unwrap() {
                let made = of(&made)[name].clone();
                for (n, one) in list.as_array().unwrap().iter().enumerate() {
                    assert_eq!(&made[n], one, "{name} {n}");
                }
            }
        }
    }
}
