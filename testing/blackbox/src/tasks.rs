//! Apps on a live Marathon, and where clients find them: by Consul's API, by SRV records, and under the names of
//! Mesos-DNS.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fakes::cluster::Running;
use fakes::{Agent, Cluster, Marathon};
use serde_json::Value;

use crate::binary::workspace;
use crate::server::Server;
use crate::tools::{Dug, curl};
use crate::wait::{SOON, until};

/// A live Marathon and the cluster that runs its apps.
#[derive(Debug)]
pub struct Apps {
    /// The Marathon.
    pub marathon: Marathon,
    /// The cluster.
    pub cluster: Cluster,
}

impl Apps {
    /// Starts a Marathon at this address.
    pub fn start(at: SocketAddr, agents: Vec<Agent>) -> Result<Apps> {
        let cluster = Cluster::new(at.ip(), agents, Duration::from_millis(50));
        Ok(Apps { marathon: Marathon::live(at, 1, &cluster)?, cluster })
    }

    /// Posts a definition as a user does.
    pub fn post(&self, definition: &str) -> Result<Value> {
        let args =
            ["-Ss", "-X", "POST", "-H", "Content-Type: application/json", "--data", definition];
        let (body, status) = curl(self.marathon.http.addr, "/v2/apps", &args)?;
        ensure!(status == 201, "{status} {body}");
        serde_json::from_str(&body).context("the response is JSON")
    }

    /// Posts a definition of `examples/mesos`.
    pub fn example(&self, name: &str) -> Result<Value> {
        self.post(&format!("@{}", workspace().join("examples/mesos").join(name).display()))
    }

    /// Changes an app, or scales it.
    pub fn put(&self, app: &str, change: &Value) -> Result<()> {
        let change = change.to_string();
        let path = format!("/v2/apps/{app}");
        let args = ["-X", "PUT", "--data", &change];
        let (body, status) = curl(self.marathon.http.addr, &path, &args)?;
        ensure!(status == 200, "{status} {body}");
        Ok(())
    }

    /// Waits until an app has this number of running tasks, none of which is in `but`.
    pub fn new_tasks(&self, app: &str, count: usize, but: &[Running]) -> Result<Vec<Running>> {
        until(&format!("{count} new tasks of {app}"), SOON, || {
            let running = self.cluster.running(app);
            let is_new = running.iter().all(|task| but.iter().all(|old| old.id != task.id));
            ensure!(running.len() == count && is_new, "{running:?}");
            Ok(running)
        })
    }
}

/// The first endpoint of each running task, sorted.
pub fn endpoints(running: &[Running]) -> Vec<SocketAddr> {
    let first = |task: &Running| Some(SocketAddr::new(task.address, *task.ports.first()?));
    let mut all: Vec<SocketAddr> = running.iter().filter_map(first).collect();
    all.sort();
    all
}

/// The endpoints of a service's passing instances, as Consul's API has them.
pub fn by_http(server: &Server, service: &str) -> Result<Vec<SocketAddr>> {
    let rows = server.client().get_json(&format!("/v1/health/service/{service}?passing"))?;
    let endpoint = |row: &Value| {
        let own = row["Service"]["Address"].as_str().filter(|address| !address.is_empty());
        let address = own.or_else(|| row["Node"]["Address"].as_str()).context("no address")?;
        let port = row["Service"]["Port"].as_u64().context("no port")?;
        Ok(SocketAddr::new(address.parse()?, port.try_into()?))
    };
    let mut all =
        rows.as_array().into_iter().flatten().map(endpoint).collect::<Result<Vec<_>>>()?;
    all.sort();
    Ok(all)
}

/// The endpoints that SRV records and the addresses beside them make.
pub fn by_srv(dug: &Dug) -> Result<Vec<SocketAddr>> {
    let mut addresses = BTreeMap::<&str, Vec<IpAddr>>::new();
    for record in &dug.additional {
        let fields: Vec<&str> = record.split(' ').collect();
        if let [owner, _, _, "A" | "AAAA", address] = fields[..] {
            addresses.entry(owner).or_default().push(address.parse()?);
        }
    }
    let mut all = Vec::new();
    for record in &dug.answer {
        let fields: Vec<&str> = record.split(' ').collect();
        let [_, _, _, "SRV", _, _, port, target] = fields[..] else { continue };
        let found = addresses.get(target).with_context(|| format!("no address of {target}"))?;
        for address in found {
            all.push(SocketAddr::new(*address, port.parse()?));
        }
    }
    all.sort();
    all.dedup(); // Consul repeats an address for each of its targets.
    Ok(all)
}

/// Waits until all ways lead to exactly these endpoints: Consul's API and names, and Mesos-DNS's names.
#[track_caller]
pub fn found_everywhere(server: &Server, service: &str, expected: &[SocketAddr]) -> Result<()> {
    until(&format!("{service} at {expected:?}"), SOON, || {
        let http = by_http(server, service)?;
        ensure!(http == expected, "by HTTP at {http:?}");
        for name in [format!("{service}.service.consul"), format!("_{service}._tcp.marathon.mesos")]
        {
            let dug = server.dig(&format!("{name} SRV +tcp"))?;
            let srv = by_srv(&dug)?;
            ensure!(srv == expected, "{name} at {srv:?}: {dug:?}");
        }
        let mut expected: Vec<String> = expected.iter().map(|addr| addr.ip().to_string()).collect();
        expected.sort();
        expected.dedup();
        let dug = server.dig(&format!("{service}.marathon.mesos A"))?;
        ensure!(dug.data() == expected, "{service}.marathon.mesos is {dug:?}");
        Ok(())
    })
}
