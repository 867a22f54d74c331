//! Joins the configured nodes after the start, until one of them has responded.
//!
//! All addresses are tried in each attempt, and all addresses of a DNS name. It is enough that one node responds: it
//! knows the others. A node that has only itself as an address has nothing to join.
//!
//! Servers are often started together, so the first attempts follow each other sooner than the configured interval.
//! Only one attempt in each interval counts for the configured maximum.
//!
//! Source: Consul, "-retry-join", "-retry-interval" and "-retry-max".

use crate::options::Join;
use gossip::{Gossip, JoinError};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{info, warn};

/// The time after the first attempt, which doubles with each one.
const FIRST_PAUSE: Duration = Duration::from_secs(1);

/// The longest time between two attempts to find the members of the last run.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// The result of an attempt.
#[derive(Debug, Default)]
pub(crate) struct Attempt {
    /// The number of other nodes that responded.
    pub joined: usize,
    /// Why others did not, by address.
    pub problems: Vec<String>,
}

/// Joins the nodes; returns an error for the operator if all attempts failed.
pub(crate) async fn join(gossip: &Gossip, join: &Join) -> Result<(), String> {
    let (mut attempts, mut counts_at, mut pause) = (0, Instant::now(), FIRST_PAUSE);
    while !join.addresses.is_empty() {
        let Attempt { joined, problems } = attempt(gossip, join).await;
        if joined > 0 || problems.is_empty() {
            info!(nodes = joined, "joined the configured nodes");
            return Ok(());
        }
        if Instant::now() >= counts_at {
            attempts += 1;
            counts_at = Instant::now() + join.interval;
            let reason = problems.join("; ");
            if join.max_attempts > 0 && attempts >= join.max_attempts {
                return Err(format!(
                    "no node could be joined in {attempts} attempts (-retry-max): {reason}; check -retry-join"
                ));
            }
            warn!(reason, retry_s = join.interval.as_secs_f64(), "no node could be joined");
        }
        sleep_until(counts_at.min(Instant::now() + pause)).await;
        pause = (pause * 2).min(join.interval);
    }
    Ok(())
}

/// Waits until the configured nodes could not be joined, and returns why; for ever if they were.
pub(crate) async fn failure_of(mut failure: watch::Receiver<Option<String>>) -> String {
    let failed = failure.wait_for(Option::is_some).await.map(|message| message.clone());
    match failed {
        Ok(message) => message.unwrap_or_default(),
        Err(_) => std::future::pending().await,
    }
}

/// Joins the members of the last run, until this node has another member.
pub(crate) async fn rejoin(gossip: Gossip, remembered: Vec<SocketAddr>) {
    let members = gossip.members();
    let is_alone = || members.borrow().len() <= 1;
    let mut pause = FIRST_PAUSE;
    while is_alone() && !remembered.is_empty() {
        for address in &remembered {
            if gossip.join(*address).await.is_ok() {
                return;
            }
        }
        sleep(pause).await;
        pause = (pause * 2).min(LONGEST_PAUSE);
    }
}

/// Tries all addresses once.
pub(crate) async fn attempt(gossip: &Gossip, join: &Join) -> Attempt {
    let mut attempt = Attempt::default();
    let mut addresses = BTreeSet::new();
    for text in &join.addresses {
        match resolve(text, join.port).await {
            Ok(found) => addresses.extend(found),
            Err(problem) => attempt.problems.push(problem),
        }
    }
    let mut joining = JoinSet::new();
    for address in addresses {
        let gossip = gossip.clone();
        joining.spawn(async move { (address, gossip.join(address).await) });
    }
    while let Some(done) = joining.join_next().await {
        match done {
            Ok((_, Ok(()))) => attempt.joined += 1,
            Ok((_, Err(JoinError::Itself))) => {}
            Ok((address, Err(error))) => attempt.problems.push(format!("{address}: {error}")),
            Err(error) => attempt.problems.push(error.to_string()),
        }
    }
    attempt
}

/// All addresses of a node.
async fn resolve(text: &str, default_port: u16) -> Result<Vec<SocketAddr>, String> {
    let Some((host, port)) = split(text, default_port) else {
        return Err(format!("{text}: not a host, host:port or [ipv6]:port"));
    };
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    net::dial::lookup("tcp", host, port).await
}

/// Splits an address into host and port; `None` if the port is invalid or the host is empty.
pub(crate) fn split(text: &str, default_port: u16) -> Option<(&str, u16)> {
    if text.parse::<IpAddr>().is_ok() {
        return Some((text, default_port));
    }
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => {
            let (host, rest) = rest.split_once(']')?;
            host.parse::<IpAddr>().ok()?;
            (host, if rest.is_empty() { None } else { Some(rest.strip_prefix(':')?) })
        }
        None => match text.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (text, None),
        },
    };
    let port =
        port.map_or(Some(default_port), |port| port.parse().ok().filter(|port| *port > 0))?;
    (!host.is_empty()).then_some((host, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_a_host_and_perhaps_a_port() {
        for (text, expected) in [
            ("10.0.0.1", Some(("10.0.0.1", 8301))),
            ("10.0.0.1:9301", Some(("10.0.0.1", 9301))),
            ("node1", Some(("node1", 8301))),
            ("node1.example.org:9301", Some(("node1.example.org", 9301))),
            ("::1", Some(("::1", 8301))),
            ("[::1]", Some(("::1", 8301))),
            ("[::1]:9301", Some(("::1", 9301))),
            ("[::1]9301", None),
            ("[node1]:9301", None),
            ("node1:port", None),
            ("node1:0", None),
            ("node1:70000", None),
            (":9301", None),
            ("", None),
        ] {
            assert_eq!(split(text, 8301), expected, "{text}");
        }
    }
}
