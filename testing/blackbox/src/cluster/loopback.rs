//! Three servers on free ports of loopback, for tests that need no faults of the network.

use anyhow::{Context, Result, ensure};

use super::eventually;
use crate::server::{Launch, Server};

/// Starts a cluster of three servers. The first one is the leader.
pub fn three_on_loopback() -> Result<[Server; 3]> {
    three_on_loopback_with(|launch| launch)
}

/// The same with more configuration for each.
pub fn three_on_loopback_with(configure: impl Fn(Launch) -> Launch) -> Result<[Server; 3]> {
    let start = |name: &str, more: &[&str]| {
        configure(Launch::durable())
            .args(&["-bootstrap-expect=3", "-node", name])
            .args(more)
            .listen()
    };
    let first = start("n1", &[])?;
    let join = ["-join", &first.gossip.to_string()];
    let second = start("n2", &join)?;
    let third = start("n3", &join)?;
    let mut servers = [first, second, third];
    let leader = eventually("a cluster", || {
        let mut http = servers[0].client();
        let healthy = http.get_json("/v1/health/service/consul?passing")?;
        ensure!(healthy[2].is_object(), "{healthy}");
        let leader = http.get_json("/v1/status/leader")?;
        let leader = leader.as_str().context("no text")?.parse()?;
        servers.iter().position(|one| one.server == leader).context("an unknown leader")
    })?;
    servers.swap(0, leader);
    Ok(servers)
}
