//! A server with the sink, and the HAProxy that it starts.

use std::process::Command;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use tempfile::TempDir;
use testkit::wait::until_every;

use crate::http::Connection;
use crate::measure;
use crate::metrics::Scrape;
use crate::process::Server;

/// The last byte of the next router's address.
static NEXT_HOST: AtomicU8 = AtomicU8::new(1);

/// How long HAProxy may need for thousands of new apps.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A server with the sink.
pub struct Router {
    /// The server.
    pub server: Server,
    /// Has the configuration and the sockets of HAProxy. Their paths must be short.
    pub directory: TempDir,
    /// The address at which HAProxy opens its ports. Each router has its own, so that several can run at once.
    pub address: String,
}

impl Router {
    /// Starts a server with these keys in the block of the sink.
    pub fn start(keys: &str) -> Result<Router> {
        let address = format!("127.59.0.{}", NEXT_HOST.fetch_add(1, Ordering::Relaxed));
        let binds = ["http_bind", "https_bind", "appid_bind", "admin_bind"];
        let binds = (1..).zip(binds).map(|(port, key)| format!("{key} = \"{address}:{port}\"\n"));
        let keys = format!("{} {keys}", binds.collect::<String>());

        Router::launch(address, &keys)
    }

    /// Starts a server whose HAProxy opens the ports of a real load balancer. It needs a network namespace of its own.
    pub fn at_default_ports(keys: &str) -> Result<Router> {
        Router::launch("127.0.0.1".to_owned(), keys)
    }

    fn launch(address: String, keys: &str) -> Result<Router> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().display();
        let sink = format!(
            "-hcl=sink \"haproxy\" \"bench\" {{ groups = [\"bench\"] config = \"{path}/haproxy.cfg\"\n\
             run_dir = \"{path}/run\" {keys} }}"
        );

        let server = Server::rutter_with(|_| Ok(vec![sink.clone()]))?;
        Ok(Router { server, directory, address })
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

    /// How many reloads there were.
    pub fn reloads(&self) -> Result<f64> {
        Ok(Scrape::of(self.server.http_port)?.sum("rutter_sink_reloads_total", &[]))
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
