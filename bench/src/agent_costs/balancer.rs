//! A joined agent with the sink for HAProxy, which opens ports only on loopback.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use tempfile::TempDir;
use testkit::wait::until_every;

use super::cluster::{Cluster, Node};
use crate::process::{free_port, private_directory};

/// How long HAProxy may need for thousands of new servers.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The agent, and the HAProxy that it starts.
pub struct Balancer {
    pub node: Node,
    /// Has the configuration file, on the same disk as the agent's data.
    _files: TempDir,
    /// Has the sockets, whose paths must be short.
    run: TempDir,
}

impl Balancer {
    /// Waits until HAProxy has all instances. It does not check them, because nothing listens at their addresses.
    pub fn join(cluster: &Cluster) -> Result<Balancer> {
        let files = private_directory()?;
        let run = tempfile::tempdir()?;

        let mut keys = format!("token = \"{}\"\n", cluster.token);
        keys += &format!("config = \"{}/haproxy.cfg\"\n", files.path().display());
        keys += &format!("run_dir = \"{}/run\"\n", run.path().display());
        for key in ["http_bind", "https_bind", "appid_bind", "admin_bind"] {
            keys += &format!("{key} = \"127.0.0.1:{}\"\n", free_port()?);
        }
        let sink = format!(
            "sink \"haproxy\" \"bench\" {{ groups = [\"bench\"]\nchecks = false\n{keys} }}"
        );

        let node = cluster.join("balancer", "none", &sink)?;
        let balancer = Balancer { node, _files: files, run };
        balancer.settle(cluster)?;
        Ok(balancer)
    }

    /// Waits until HAProxy matches the catalog.
    pub fn settle(&self, cluster: &Cluster) -> Result<()> {
        let token = format!("-token={}", cluster.token);

        until_every("a current HAProxy", TIMEOUT, Duration::from_millis(500), || {
            let sinks = self.node.output(&["sinks", &token])?;
            ensure!(sinks.contains("current"), "{sinks}");
            Ok(())
        })
    }
}

impl Drop for Balancer {
    fn drop(&mut self) {
        // HAProxy outlives the agent, which would start it again.
        self.node.process.end();

        let Ok(master) = std::fs::read_to_string(self.run.path().join("run/haproxy.pid")) else {
            return;
        };
        let master = master.trim();
        let workers = std::fs::read_to_string(format!("/proc/{master}/task/{master}/children"));
        let workers = workers.unwrap_or_default();
        drop(
            Command::new("kill").args(["-KILL", master]).args(workers.split_whitespace()).status(),
        );
    }
}
