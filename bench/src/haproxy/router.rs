//! A server with the sink, and the HAProxy that it starts.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use tempfile::TempDir;
use testkit::wait::until_every;

use crate::http::Connection;
use crate::measure;
use crate::process::Server;

/// How long HAProxy may need to match the catalog.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A server with the sink.
pub struct Router {
    /// The server.
    pub server: Server,
    /// Has the configuration and the sockets of HAProxy. Their paths must be short.
    pub directory: TempDir,
}

impl Router {
    /// Starts a server whose HAProxy opens the ports of a real load balancer. It needs a network namespace of its own.
    pub fn start() -> Result<Router> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().display();
        let sink = format!(
            "-hcl=sink \"haproxy\" \"bench\" {{ groups = [\"bench\"] config = \"{path}/haproxy.cfg\"\n\
             run_dir = \"{path}/run\" }}"
        );

        let server = Server::rutter_with(|_| Ok(vec![sink.clone()]))?;
        Ok(Router { server, directory })
    }

    /// Waits until HAProxy matches the catalog.
    pub fn settle(&self) -> Result<()> {
        let mut connection = Connection::open(self.server.http_port)?;

        until_every("a current HAProxy", TIMEOUT, Duration::from_millis(20), || {
            let (status, body) = connection.get("/v1/rutter/sinks")?;
            let state = String::from_utf8(body)?;
            ensure!(status == 200 && state.contains("\"State\":\"current\""), "{state}");
            Ok(())
        })
    }

    /// The process id of HAProxy's master.
    pub fn haproxy_pid(&self) -> Result<u32> {
        let text = std::fs::read_to_string(self.directory.path().join("run/haproxy.pid"))?;

        Ok(text.trim().parse()?)
    }

    /// The process ids of HAProxy's workers, including those that still finish their connections after a reload.
    pub fn haproxy_workers(&self) -> Result<Vec<u32>> {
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
