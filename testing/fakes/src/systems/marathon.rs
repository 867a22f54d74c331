//! Apps with a readiness check, whose results have no events. Each is being deployed, and should have 20 tasks.

use super::{APART, State, System, Task};
use crate::{Fault, Marathon};
use anyhow::Result;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const VERSION: &str = "2024-01-05T08:00:00.001Z";
const NEXT_VERSION: &str = "2024-01-06T08:00:00.001Z";

pub struct Apps {
    fake: Marathon,
    apps: BTreeMap<String, BTreeMap<u32, Task>>,
    /// The apps that have [`NEXT_VERSION`]. All tasks have the first one.
    redefined: BTreeSet<String>,
    is_broken: bool,
}

impl Apps {
    pub fn start() -> Result<Apps> {
        let mut apps = Apps {
            fake: Marathon::recorded(1)?,
            apps: BTreeMap::new(),
            redefined: BTreeSet::new(),
            is_broken: false,
        };
        apps.apply(&[]);
        Ok(apps)
    }

    fn app(&self, name: &str, tasks: &BTreeMap<u32, Task>) -> Value {
        let running = tasks.values().filter(|it| it.state != State::Stopped).map(fields);
        let ready = tasks
            .values()
            .filter(|it| it.state == State::Ready)
            .map(|it| json!({ "taskId": it.id(), "ready": true }));
        let instances = if self.is_broken && name == APART { json!("many") } else { json!(20) };

        let mut app = json!({
            "id": format!("/{name}"), "instances": instances, "version": VERSION, "portDefinitions": [{ "port": 0 }],
            "readinessChecks": [{ "name": "ready" }], "deployments": [{ "id": "d1" }],
            "readinessCheckResults": Vec::from_iter(ready), "tasks": Vec::from_iter(running),
        });

        if self.redefined.contains(name) {
            app["version"] = json!(NEXT_VERSION);
            app["versionInfo"] = json!({ "lastConfigChangeAt": NEXT_VERSION });
            app["portDefinitions"] = json!([{ "port": 0, "name": "admin" }, { "port": 0 }]);
            app["healthChecks"] = json!([{ "protocol": "MESOS_HTTP", "path": "/misspelt" }]);
            app["readinessCheckResults"] = json!([]);
        }

        app
    }
}

/// What a task and its event have.
fn fields(task: &Task) -> Value {
    json!({
        "id": task.id(), "appId": format!("/{}", task.service), "host": task.host(), "ports": [task.port()],
        "version": VERSION, "state": if task.state == State::Stopped { "TASK_KILLED" } else { "TASK_RUNNING" },
    })
}

impl System for Apps {
    fn keys(&self, interval_s: u32) -> String {
        format!(r#"urls = [{:?}] resync = "{}s""#, self.fake.url(), interval_s.max(5))
    }

    fn apply(&mut self, tasks: &[Task]) {
        for task in tasks {
            self.apps.entry(task.service.clone()).or_default().insert(task.number, task.clone());
        }
        self.fake.edit(|apps| {
            *apps = self.apps.iter().map(|(name, tasks)| self.app(name, tasks)).collect()
        });
    }

    fn announce(&self, task: &Task) {
        let mut event = fields(task);
        event["taskId"] = event["id"].take();
        event["taskStatus"] = event["state"].take();
        event["eventType"] = json!("status_update_event");
        if task.state != State::Ready {
            self.fake.send(event);
        }
    }

    fn is_followed(&self) -> bool {
        self.fake.events().subscribers() > 0
    }

    fn refuse_events(&self) {
        self.fake.http.fault("/v2/events", Fault::Status(403));
    }

    /// The pods cannot be read either.
    fn break_part(&mut self) {
        self.is_broken = true;
        self.apply(&[]);
        super::hang(&self.fake.http, "/v2/pods", true);
    }

    fn hang(&self, hangs: bool) {
        super::hang(&self.fake.http, "/v2/apps", hangs);
    }

    fn begin_stuck_deployment(&mut self, service: &str) {
        self.redefined.insert(service.to_owned());
        self.apply(&[]);
    }

    fn alike(&self) -> Option<[&'static str; 3]> {
        Some(["shop/api", "api-shop", "api-shop"])
    }
}
