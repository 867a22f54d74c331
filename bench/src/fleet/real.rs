//! Agents as processes. Their clients use `?stale&cached`, with which the agents of both systems answer by themselves.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result};

use super::servers::{Servers, get, megabytes, secret};
use super::{Versions, held};
use crate::measure::Spread;
use crate::process::{Server, free_port, until};

/// They run until this is dropped.
pub struct Agents {
    pub versions: Versions,
    all: Vec<Server>,
    has_ended: Arc<AtomicBool>,
}

impl Agents {
    /// Starts one after the other, each with a client that waits for changes of `web`.
    pub fn start(servers: &Servers, count: u64) -> Result<Agents> {
        let mut agents =
            Agents { versions: Versions::new(count), all: Vec::new(), has_ended: Arc::default() };
        for agent in 0..count {
            let process = start_agent(servers, agent, None)?;
            let port = process.http_port;
            for service in held(agent, count) {
                until("a service", || {
                    get(port, &format!("/v1/health/service/{service}?stale&cached"))
                })?;
            }
            let versions = agents.versions.clone();
            let has_ended = Arc::clone(&agents.has_ended);
            std::thread::spawn(move || {
                let mut index = 0;
                while !has_ended.load(Relaxed) {
                    match next_version(port, &mut index) {
                        Ok(version) => versions.set(agent, version),
                        Err(_) => std::thread::sleep(Duration::from_millis(100)),
                    }
                }
            });
            agents.all.push(process);
        }
        Ok(agents)
    }

    /// The megabytes of each.
    pub fn memory(&self) -> Result<Spread> {
        megabytes(self.all.iter())
    }
}

impl Drop for Agents {
    fn drop(&mut self) {
        self.has_ended.store(true, Relaxed);
    }
}

/// Starts an agent, and waits until it reaches a server.
pub fn start_agent(servers: &Servers, agent: u64, dns_port: Option<u16>) -> Result<Server> {
    // Consul 1.7.3 sometimes panics while it starts.
    joined(servers, agent, dns_port).or_else(|_| joined(servers, agent, dns_port))
}

fn joined(servers: &Servers, agent: u64, dns_port: Option<u16>) -> Result<Server> {
    let tokens = format!(r#"agent = "{0}" default = "{0}""#, secret(agent));
    let arguments = [format!("-serf-lan-port={}", free_port()?), servers.join()];
    let (process, _) =
        servers.system.start(&format!("agent-{agent}"), &tokens, dns_port, &arguments)?;
    until("an agent", || get(process.http_port, "/v1/catalog/service/consul"))
        .with_context(|| process.log())?;
    Ok(process)
}

fn next_version(port: u16, index: &mut u64) -> Result<u32> {
    let (head, rows) =
        get(port, &format!("/v1/health/service/web?stale&cached&wait=100s&index={index}"))?;
    let line = head.lines().find_map(|line| line.strip_prefix("x-consul-index:"));
    *index = line.context("no index")?.trim().parse()?;
    let ports =
        rows.as_array().into_iter().flatten().filter_map(|row| row["Service"]["Port"].as_u64());
    Ok(ports.max().context("no instance")?.try_into()?)
}
