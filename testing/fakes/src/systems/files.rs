//! A directory with a file for each service, into which a deployment writes the tasks that are ready.

use super::{APART, State, System, Task};
use anyhow::Result;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use tempfile::TempDir;

pub struct Files {
    root: TempDir,
    services: BTreeMap<String, BTreeMap<u32, Value>>,
}

impl Files {
    pub fn start() -> Result<Files> {
        let root = TempDir::new()?;
        fs::create_dir(root.path().join("read"))?;
        Ok(Files { root, services: BTreeMap::new() })
    }

    fn write(&self, service: &str, text: &str) {
        let [next, file] =
            ["next", &format!("read/{service}.json")].map(|name| self.root.path().join(name));
        fs::write(&next, text)
            .and_then(|()| fs::rename(next, file))
            .expect("the directory is ours");
    }
}

impl System for Files {
    fn keys(&self, interval_s: u32) -> String {
        format!(r#"path = {:?} interval = "{interval_s}s""#, self.root.path().join("read"))
    }

    fn apply(&mut self, tasks: &[Task]) {
        for of_service in tasks.chunk_by(|one, other| one.service == other.service) {
            let listed = self.services.entry(of_service[0].service.clone()).or_default();
            for task in of_service {
                let definition = json!({ "id": task.id(), "name": task.service, "address": task.host(), "port": task.port() });
                listed.remove(&task.number);
                listed.extend((task.state == State::Ready).then_some((task.number, definition)));
            }
            let text = json!({ "services": Vec::from_iter(listed.values()) }).to_string();
            self.write(&of_service[0].service, &text);
        }
    }

    fn announce(&self, _: &Task) {}

    fn is_followed(&self) -> bool {
        true
    }

    fn refuse_events(&self) {}

    fn break_part(&mut self) {
        self.write(APART, "{");
    }

    /// The file system is not mounted.
    fn hang(&self, hangs: bool) {
        let [from, to] = if hangs { ["read", "away"] } else { ["away", "read"] }
            .map(|name| self.root.path().join(name));
        fs::rename(from, to).expect("the directory is ours");
    }

    fn alike(&self) -> Option<[&'static str; 3]> {
        None
    }
}
