//! A master whose tasks have a health check. Those that have ended are listed as completed.

use super::{APART, State, System, Task};
use crate::mesos::operator;
use crate::{Fault, Mesos};
use anyhow::Result;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

pub struct Master {
    fake: Mesos,
    tasks: BTreeMap<u32, Task>,
    is_recovering: bool,
}

impl Master {
    pub fn start() -> Result<Master> {
        let mut master =
            Master { fake: Mesos::recorded(1)?, tasks: BTreeMap::new(), is_recovering: false };
        master.apply(&[]);
        Ok(master)
    }
}

fn fields(task: &Task) -> Value {
    let state = if task.state == State::Stopped { "TASK_KILLED" } else { "TASK_RUNNING" };
    let mut status = json!({ "state": state, "timestamp": 1 });
    if task.state == State::Ready {
        status["healthy"] = json!(true);
    }
    json!({
        "id": task.id(), "name": task.service, "framework_id": "F0", "slave_id": task.host(), "state": state,
        "resources": { "ports": format!("[{0}-{0}]", task.port()) }, "health_check": { "type": "TCP" }, "statuses": [status],
    })
}

impl System for Master {
    fn keys(&self, interval_s: u32) -> String {
        format!(r#"masters = [{:?}] resync = "{}s""#, self.fake.url(), interval_s.max(5))
    }

    fn apply(&mut self, tasks: &[Task]) {
        self.tasks.extend(tasks.iter().map(|it| (it.number, it.clone())));
        let (away, here): (Vec<_>, Vec<_>) =
            self.tasks.values().partition(|it| self.is_recovering && it.service == APART);
        // No event announces an agent, so the next one and the first three are there before their tasks.
        let last = here.last().map_or(0, |task| task.number);
        let spare = |number| Task { service: String::new(), number, state: State::Stopped }.host();
        let spares = [0, 20, 40, last + 20].map(spare);

        let agents = |tasks: &[&Task], more: &[Ipv4Addr]| -> Value {
            let mut hosts: BTreeSet<_> = tasks.iter().map(|task| task.host()).collect();
            hosts.extend(more);
            hosts.iter().map(|host| json!({ "id": host, "hostname": host, "pid": format!("slave(1)@{host}:5051") })).collect()
        };
        let listed = |has_ended| {
            Value::from_iter(
                here.iter()
                    .filter(|it| (it.state == State::Stopped) == has_ended)
                    .map(|it| fields(it)),
            )
        };
        self.fake.edit(|state| {
            state["slaves"] = agents(&here, &spares);
            state["recovered_slaves"] = agents(&away, &[]);
            state["frameworks"] =
                json!([{ "id": "F0", "name": "marathon", "hostname": "10.0.0.1", "active": true }]);
            state["frameworks"][0]["tasks"] = listed(false);
            state["frameworks"][0]["completed_tasks"] = listed(true);
        });
    }

    fn announce(&self, task: &Task) {
        let event = if task.state == State::Starting { operator::added } else { operator::updated };
        self.fake.send(&event(&fields(task)));
    }

    fn is_followed(&self) -> bool {
        self.fake.events().subscribers() > 0
    }

    fn refuse_events(&self) {
        self.fake.http.fault("/api/v1", Fault::Status(403));
    }

    /// Its agent has not registered with a new leader yet.
    fn break_part(&mut self) {
        self.is_recovering = true;
        self.apply(&[]);
    }

    fn hang(&self, hangs: bool) {
        super::hang(&self.fake.http, "/master/state", hangs);
    }

    fn alike(&self) -> Option<[&'static str; 3]> {
        Some(["api.shop", "api-shop", "api-shop"])
    }
}
