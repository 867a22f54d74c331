//! A secured cluster with load balancers, in which a CI job holds only the token of the service `web`.

use anyhow::Result;
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::setup::{Machine, Site};
use blackbox::traffic::Backend;
use std::net::{Ipv4Addr, SocketAddr};

pub(super) const TOOLS: &[&str] = &["haproxy", "ip", "nsenter", "unshare"];

/// A starved machine must not end a wait.
pub(super) const WAIT: &str = "-wait=2m";

pub(super) struct Cluster {
    pub job: Machine,
    pub balancers: Vec<Machine>,
    pub server: Machine,
    /// The address of the test itself, where the instances run.
    pub own_address: Ipv4Addr,
    pub site: Site,
}

impl Cluster {
    /// Starts it without load balancers.
    pub fn start() -> Result<Cluster> {
        let site = Site::new()?;
        let own_address = site.connect_this_process(9)?;

        let server = site.first_server()?;
        let mut job = site.machine("ci", 2)?;
        job.join(&server.rutter(&["invite", "-service=web"])?, &[])?;

        Ok(Cluster { job, balancers: Vec::new(), server, own_address, site })
    }

    pub fn add_balancer(&mut self, number: u8) -> Result<()> {
        self.add_balancer_with(number, &[])
    }

    /// The `flags` are those of `join`.
    pub fn add_balancer_with(&mut self, number: u8, flags: &[&str]) -> Result<()> {
        let invitation = self.server.rutter(&["invite", "-load-balancer"])?;
        let mut balancer = self.site.machine(&format!("lb{number}"), number)?;

        let joined = balancer.join(&invitation, flags);
        self.balancers.push(balancer);
        joined
    }

    /// Starts and registers an instance that has this tag, and responds with it.
    pub fn deploy(&self, tag: &str) -> Result<Backend> {
        let backend = Backend::start_at(tag, SocketAddr::from((self.own_address, 0)))?;
        let place = format!("-address={} -port={}", self.own_address, backend.addr.port());

        self.succeeds(&format!("services register -name=web -id=web-{tag} -tag={tag} {place}"))?;
        self.comes_to(&format!("services find web -tag={tag}"), &["status: 0"])?;
        Ok(backend)
    }

    /// Runs a command of the job, and returns its exit code with all that it has printed.
    pub fn outcome(&self, line: &str) -> Result<String> {
        self.job.outcome(line)
    }

    pub fn succeeds(&self, line: &str) -> Result<()> {
        contains(&self.outcome(line)?, &["status: 0"])
    }

    /// Repeats a command until its outcome has all these parts.
    pub fn comes_to(&self, line: &str, parts: &[&str]) -> Result<()> {
        eventually(line, || contains(&self.outcome(line)?, parts))
    }
}

/// Ends the agent of a load balancer, and also its HAProxy, which would outlive it.
pub(super) fn power_off(balancer: &mut Machine) {
    balancer.kill();
    balancer.stop_haproxy();
}
