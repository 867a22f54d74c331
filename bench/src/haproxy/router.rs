//! An agent with the sink, and the HAProxy that it starts.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use tempfile::TempDir;

use crate::http::Connection;
use crate::measure::{self, CpuClock};
use crate::process::Server;

/// An agent with the sink.
pub struct Router {
    /// The agent.
    pub server: Server,
    /// Has the configuration and the sockets of HAProxy. Their paths must be short.
    pub directory: TempDir,
}

impl Router {
    /// Starts a server whose HAProxy opens the ports of a real load balancer. It needs a network namespace of its own.
    pub fn start() -> Result<Router> {
        let directory = tempfile::tempdir()?;
        let sink = Router::sink(directory.path(), "");

        let server = Server::rutter_with(|_| Ok(vec![sink.clone()]))?;
        Ok(Router { server, directory })
    }

    /// The flag for a sink with its files in this directory, and with these further keys.
    pub fn sink(directory: &Path, keys: &str) -> String {
        let path = directory.display();

        format!(
            "-hcl=sink \"haproxy\" \"bench\" {{ groups = [\"bench\"] config = \"{path}/haproxy.cfg\"\n\
             run_dir = \"{path}/run\" {keys} }}"
        )
    }

    /// Fails unless HAProxy matches the catalog. It must also have no old worker, whose clock could not be read after its end.
    pub fn ensure_settled(&self) -> Result<()> {
        let (status, body) = Connection::open(self.server.http_port)?.get("/v1/rutter/sinks")?;
        let state = String::from_utf8(body)?;
        ensure!(status == 200 && state.contains("\"State\":\"current\""), "{state}");

        let workers = self.haproxy_workers()?;
        ensure!(workers.len() == 1, "HAProxy has the workers {workers:?}");
        Ok(())
    }

    /// The clock of the agent together with HAProxy.
    pub fn cpu_clock(&self) -> Result<CpuClock> {
        CpuClock::with_workers(&[self.server.pid(), self.haproxy_pid()?])
    }

    /// The process id of HAProxy's master.
    pub fn haproxy_pid(&self) -> Result<u32> {
        let text = std::fs::read_to_string(self.directory.path().join("run/haproxy.pid"))?;

        Ok(text.trim().parse()?)
    }

    /// The process ids of HAProxy's workers, including those that still finish their connections after a reload.
    fn haproxy_workers(&self) -> Result<Vec<u32>> {
        measure::children(self.haproxy_pid()?)
    }
}

impl Drop for Router {
    fn drop(&mut self) {
        // HAProxy outlives the server.
        let Ok(master) = self.haproxy_pid() else { return };
        let workers = self.haproxy_workers().unwrap_or_default();

        let mut kill = Command::new("kill");
        kill.arg("-KILL").arg(master.to_string()).args(workers.iter().map(u32::to_string));
        drop(kill.status());
    }
}
