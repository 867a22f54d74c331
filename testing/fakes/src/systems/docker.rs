//! Containers with a `HEALTHCHECK`. As in Podman before 4.2, its results have no events.

use super::{APART, State, System, Task};
use crate::{Docker, Fault};
use anyhow::Result;
use serde_json::json;

pub struct Containers(Docker);

impl Containers {
    pub fn start() -> Result<Containers> {
        Docker::start(([127, 0, 0, 1], 0).into(), 1).map(Containers)
    }
}

fn id(task: &Task) -> String {
    format!("{}-{}", task.service.replace('/', "-"), task.id())
}

impl System for Containers {
    fn keys(&self, interval_s: u32) -> String {
        format!(
            r#"host = {:?} explicit = false networks = ["lan"] interval = "{interval_s}s" timeout = "3s""#,
            self.0.host()
        )
    }

    fn apply(&mut self, tasks: &[Task]) {
        for task in tasks {
            let status = if task.state == State::Ready { "healthy" } else { "starting" };
            let inspection = json!({
                "Id": id(task), "Name": format!("/{}", task.id()),
                "State": { "Running": true, "Health": { "Status": status } },
                "Config": { "Image": task.service, "ExposedPorts": { format!("{}/tcp", task.port()): {} } },
                "NetworkSettings": { "Networks": { "lan": { "IPAddress": task.host() } } },
            });
            let is_running = task.state != State::Stopped;
            self.0.put(&id(task), is_running.then_some(inspection));
        }
    }

    fn announce(&self, task: &Task) {
        match task.state {
            State::Starting => self.0.report("start", &id(task)),
            State::Ready => {}
            State::Stopped => self.0.report("die", &id(task)),
        }
    }

    fn is_followed(&self) -> bool {
        self.0.events().subscribers() > 0
    }

    fn refuse_events(&self) {
        self.0.http.fault("/events", Fault::Status(403));
    }

    fn break_part(&mut self) {
        super::hang(&self.0.http, &format!("/containers/{APART}"), true);
    }

    fn hang(&self, hangs: bool) {
        super::hang(&self.0.http, "/containers", hangs);
    }

    fn alike(&self) -> Option<[&'static str; 3]> {
        Some(["shop/api", "bank/api", "api"])
    }
}
