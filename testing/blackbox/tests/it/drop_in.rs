//! The commands that replace Marathon-LB, servicerouter and the bridge, with a fake Marathon and the real HAProxy.
//!
//! Each command gets `--root`, so that it finds no service manager of this machine. Tests in which HAProxy opens ports
//! run on a machine of their own.

mod bridge;
mod deployments;
mod faults;
mod labels;
mod marathon_lb;
mod restarts;
mod servicerouter;

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::binary::rutter;
use blackbox::server::Launch;
use blackbox::tools::find;
use fakes::{Marathon, fixtures};
use serde_json::{Value, json};
use tempfile::TempDir;

/// How long one run may take on a busy machine. An installation copies the whole program.
const RUN_LIMIT: Duration = Duration::from_secs(120);

/// A Marathon, and the root directory of a machine whose init script only counts reloads.
struct Site {
    marathon: Marathon,
    root: TempDir,
}

impl Site {
    fn new(apps: &[Value]) -> Result<Site> {
        let site = Site { marathon: Marathon::recorded(1)?, root: TempDir::new()? };
        site.list(apps);
        std::fs::create_dir_all(site.path("etc/haproxy"))?;
        site.on_reload("")?;
        Ok(site)
    }

    /// Makes Marathon list these apps.
    fn list(&self, apps: &[Value]) {
        self.marathon.edit(|listed| *listed = apps.to_vec());
    }

    fn path(&self, path: &str) -> PathBuf {
        self.root.path().join(path)
    }

    fn write(&self, path: &str, text: &str) -> Result<()> {
        std::fs::create_dir_all(self.path(path).parent().context("a directory")?)?;
        std::fs::write(self.path(path), text)?;
        Ok(std::fs::set_permissions(self.path(path), std::fs::Permissions::from_mode(0o755))?)
    }

    /// Makes the init script run these commands after it has counted.
    fn on_reload(&self, commands: &str) -> Result<()> {
        let count = self.path("reloads");
        let script = format!("#!/bin/sh\necho \"$1\" >> {}\n{commands}\n", count.display());
        self.write("etc/init.d/haproxy", &script)
    }

    /// Makes the init script start HAProxy, or replace it with `-sf`.
    fn with_haproxy(&self) -> Result<()> {
        let haproxy = find("haproxy").context("HAProxy")?;
        let haproxy = haproxy.display();
        let directory = self.path("etc/haproxy");
        self.on_reload(&format!(
            "cd {}; {haproxy} -D -f haproxy.cfg -p haproxy.pid -sf $(cat haproxy.pid 2>/dev/null)",
            directory.display()
        ))
    }

    fn reloads(&self) -> usize {
        let count = std::fs::read_to_string(self.path("reloads")).unwrap_or_default();
        count.lines().filter(|line| *line == "reload").count()
    }

    fn file(&self) -> PathBuf {
        self.path("etc/haproxy/haproxy.cfg")
    }

    fn config(&self) -> Result<String> {
        Ok(std::fs::read_to_string(self.file())?)
    }

    /// The program under the name of a file, as a link, with these arguments.
    fn program(&self, name: &str, arguments: &[&str]) -> Result<Launch> {
        let link = self.path(name);
        if !link.exists() {
            std::os::unix::fs::symlink(rutter(), &link)?;
        }
        Ok(self.rooted(Launch::bare(arguments).program(&link)))
    }

    fn rooted(&self, launch: Launch) -> Launch {
        launch.args(&[Path::new("--root"), self.root.path()]).env("TMPDIR", self.root.path())
    }

    /// `rutter marathon-lb` for the group `external`, with more arguments.
    fn marathon_lb(&self, arguments: &[&str]) -> Launch {
        let url = self.marathon.url();
        self.rooted(
            Launch::bare(&["marathon-lb", "-m", &url, "--group", "external"]).args(arguments),
        )
    }
}

/// An app of the group `external` with these labels too, and a task at each address.
fn app(id: &str, port: u16, labels: Value, tasks: &[SocketAddr]) -> Value {
    let task = |at: &SocketAddr| {
        json!({
            "id": format!("{id}.{}", at.port()), "appId": id, "host": at.ip(), "ports": [at.port()],
            "servicePorts": [port], "state": "TASK_RUNNING",
        })
    };
    let tasks: Vec<Value> = tasks.iter().map(task).collect();
    let mut app = json!({ "id": id, "portDefinitions": [{ "port": port }], "labels": labels, "tasks": tasks });
    app["labels"]["HAPROXY_GROUP"] = json!("external");
    app
}

/// The app `/web` with one task at this port, at which nothing listens.
fn web(port: u16) -> Value {
    app("/web", 10000, json!({}), &[([127, 0, 0, 1], port).into()])
}

/// The apps of a fixture.
fn apps_of(case: &str) -> Vec<Value> {
    let recorded = fixtures::json(&format!("haproxy/{case}/marathon-apps.json"));
    recorded["apps"].as_array().cloned().unwrap_or_default()
}

/// The output of a program, which must end with this status.
fn ends(launch: &Launch, expected: i32) -> Result<String> {
    let mut process = launch.spawn()?;
    let status = process.wait_end(RUN_LIMIT)?;
    let output = process.output();
    ensure!(status.code() == Some(expected), "{status}: {output}");
    Ok(output)
}
