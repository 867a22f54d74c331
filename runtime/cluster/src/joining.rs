//! Joins other nodes: the configured ones after the start, and again whenever a node has lost what it needs.
//!
//! | a node searches as long as | in |
//! |---|---|
//! | it is a server without a leader, or without any other member | `following` |
//! | it is a client agent without a server | `client/search` |
//! | it is a server, and another datacenter is lost or was never reached | `federation/search` |
//!
//! All addresses are tried in each attempt, and names are resolved again for it.
//!
//! Servers are often started together, so the first attempts follow each other sooner than the configured interval.
//! Only one attempt in each interval counts for the configured maximum. The pauses are shortened at random, because
//! thousands of agents may have been started together.
//!
//! Source: Consul, "-retry-join", "-retry-interval" and "-retry-max".

use crate::error::FatalError;
use crate::tags::datacenter;
use algorithms::Backoff;
use algorithms::backoff::Jitter;
use futures_util::future::join_all;
use gossip::{Expected, Gossip, JoinError, Member};
use rutter_core::Join;
use rutter_core::{Finding, FindingKind};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{debug, info, warn};

/// The time after the first attempt, which doubles with each one.
pub(crate) const FIRST_PAUSE: Duration = Duration::from_secs(1);

/// The longest time between two attempts of a search, unless the configured interval is shorter.
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// How long a node without a cluster waits to learn which clusters the configured nodes are in.
const CLUSTERS_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a cloud or a program may take to list the nodes.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);

/// The most nodes that are joined from the result of one lookup. A single node is enough to learn
/// of all others.
const MAX_FOUND: usize = 256;

/// The most addresses whose problem a finding names.
const MAX_NAMED: usize = 5;

/// Whose members a node joins after its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pool {
    /// The members of its own cluster, or of any single cluster while it belongs to none.
    OwnCluster,
    /// Any node of the datacenter. This is for a server that has never had another member, such as
    /// one with `-dev`.
    AnyCluster,
    /// The servers of all datacenters.
    Wan,
}

/// The addresses of an attempt, and what became of them.
#[derive(Debug, Default)]
pub(crate) struct Attempt {
    /// Which node is expected at each address.
    pub targets: BTreeMap<SocketAddr, Expected>,
    /// The other nodes that were joined.
    pub joined: Vec<SocketAddr>,
    /// The nodes that were not joined because they are in another cluster, with that cluster's ID.
    pub foreign: BTreeMap<SocketAddr, u128>,
    /// Why nodes were not joined, by address.
    pub problems: Vec<String>,
}

/// Why the last attempt of a search did not reach its goal; empty while there is no search.
#[derive(Debug, Default)]
pub(crate) struct SearchState(watch::Sender<Vec<String>>);

impl Attempt {
    /// Adds addresses at which members were once.
    pub fn add_remembered(&mut self, addresses: impl IntoIterator<Item = SocketAddr>) {
        self.targets.extend(addresses.into_iter().map(|it| (it, Expected::Remembered)));
    }

    /// Adds known members.
    pub fn add_members<'m>(&mut self, members: impl IntoIterator<Item = &'m Member>) {
        let target = |it: &Member| (it.address, Expected::Member(it.id, it.name.clone()));
        self.targets.extend(members.into_iter().map(target));
    }

    /// Adds all addresses of the configured nodes, and returns them.
    pub async fn add_configured(&mut self, join: &Join) -> Vec<SocketAddr> {
        let mut texts = join.addresses.clone();
        for found in join_all(join.lookups.iter().map(look_up)).await {
            match found {
                Ok(found) => texts.extend(found),
                Err(problem) => self.problems.push(problem),
            }
        }

        let mut addresses = Vec::new();
        for resolved in join_all(texts.iter().map(|text| resolve(text, join.port))).await {
            match resolved {
                Ok(found) => addresses.extend(found),
                Err(problem) => self.problems.push(problem),
            }
        }

        self.targets.extend(addresses.iter().map(|it| (*it, Expected::Configured)));
        addresses
    }

    /// If this node has no cluster yet, drops the addresses that are in another cluster than the most common one.
    ///
    /// Any cluster would accept such a node, so one outdated address could otherwise connect two clusters through it.
    pub async fn keep_one_cluster(&mut self, gossip: &Gossip) {
        if self.targets.len() < 2 || gossip.cluster().is_some() {
            return;
        }

        let requests = self.targets.keys().map(async |at| {
            Some((*at, timeout(CLUSTERS_TIMEOUT, gossip.cluster_at(*at)).await.ok()??))
        });
        let found: Vec<_> = join_all(requests).await.into_iter().flatten().collect();

        let chosen = most_common(found.iter().map(|(_, id)| *id)).map(|(id, _)| id);
        for (address, _) in found.into_iter().filter(|(_, id)| Some(*id) != chosen) {
            warn!(%address, "not joined: it is in another cluster than the other nodes to join; check -retry-join");
            self.targets.remove(&address);
        }
    }

    /// Tries all addresses once.
    pub async fn run(&mut self, gossip: &Gossip) {
        let joins = self.targets.iter().map(|(at, expected)| gossip.join_expecting(*at, expected));
        for (address, result) in self.targets.keys().zip(join_all(joins).await) {
            if let Err(JoinError::OtherCluster(id, _)) = result {
                self.foreign.insert(*address, id);
            }
            match result {
                Ok(()) => self.joined.push(*address),
                Err(JoinError::Itself) => {}
                Err(error) => self.problems.push(format!("{address}: {error}")),
            }
        }
    }
}

impl SearchState {
    /// Records an attempt.
    pub fn record(&self, attempt: &Attempt) {
        debug!(
            nodes = attempt.joined.len(),
            reason = attempt.problems.join("; "),
            "nodes searched"
        );

        let problems = if attempt.joined.is_empty() {
            attempt.problems.iter().take(MAX_NAMED).cloned().collect()
        } else {
            Vec::new()
        };
        self.0.send_replace(problems);
    }

    /// Records that the goal is reached.
    pub fn end(&self) {
        self.0.send_replace(Vec::new());
    }

    /// The causes, if no node was joined.
    pub fn causes(&self) -> Option<String> {
        Some(self.0.borrow().join("; ")).filter(|causes| !causes.is_empty())
    }

    /// The finding that the node `own` can join no other node, with the causes.
    pub fn finding(&self, own: &str) -> Option<Finding> {
        let text = format!("{own} can join no other node: {}", self.causes()?);
        Some(FindingKind::NotJoined.about(own, text))
    }
}

/// The pauses of a search.
pub(crate) fn pauses(join: &Join) -> Backoff {
    Backoff::new(FIRST_PAUSE, join.interval.clamp(FIRST_PAUSE, MAX_PAUSE))
}

/// The most common of some clusters, and how often it occurs.
pub(crate) fn most_common(clusters: impl Iterator<Item = u128> + Clone) -> Option<(u128, usize)> {
    let counted = clusters.clone().map(|id| (id, clusters.clone().filter(|it| *it == id).count()));
    counted.max_by_key(|(id, count)| (*count, *id))
}

/// Joins the configured nodes after the start, until one has responded; returns an error for the operator if all
/// attempts failed.
pub(crate) async fn join(gossip: &Gossip, join: &Join, pool: Pool) -> Result<(), FatalError> {
    let mut attempts = 0;
    // Only one failure in each interval is counted and logged: the first from this time on.
    let mut counts_at = Instant::now();
    let mut pause = Backoff::new(FIRST_PAUSE, join.interval);

    while !join.is_empty() {
        let mut attempt = Attempt::default();
        attempt.add_configured(join).await;
        match pool {
            Pool::OwnCluster => attempt.keep_one_cluster(gossip).await,
            Pool::AnyCluster => attempt.targets.values_mut().for_each(|it| *it = Expected::Anyone),
            Pool::Wan => expect_known(&mut attempt, gossip),
        }
        attempt.run(gossip).await;

        if attempt.problems.is_empty() {
            // A lookup may not list the other nodes yet. Recording a problem makes the loop try
            // again if no node was joined.
            for lookup in &join.lookups {
                attempt.problems.push(format!("{}: found only this node", lookup.name));
            }
        }
        if !attempt.joined.is_empty() || attempt.problems.is_empty() {
            info!(nodes = attempt.joined.len(), "joined the configured nodes");
            return Ok(());
        }

        if Instant::now() >= counts_at {
            // Finding another cluster does not count, because a client agent may be about to move to it.
            if attempt.foreign.is_empty() {
                attempts += 1;
            }
            counts_at = Instant::now() + join.interval + Jitter::default().below(join.interval / 8);

            let reason = attempt.problems.join("; ");
            if join.max_attempts > 0 && attempts >= join.max_attempts {
                let flag_suffix = if pool == Pool::Wan { "-wan" } else { "" };
                return Err(FatalError::NotJoined { attempts, reason, flag_suffix });
            }
            warn!(reason, retry_s = join.interval.as_secs_f64(), "no node could be joined");
        }

        sleep_until(counts_at.min(Instant::now() + pause.next_wait())).await;
    }

    Ok(())
}

/// Lists the nodes to join.
async fn look_up(lookup: &rutter_core::Lookup) -> Result<Vec<String>, String> {
    let why = match timeout(LOOKUP_TIMEOUT, (lookup.find)()).await {
        Ok(Ok(found)) if found.is_empty() => "found no node".to_owned(),
        Ok(Ok(found)) => return Ok(found.into_iter().take(MAX_FOUND).collect()),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no result within {LOOKUP_TIMEOUT:?}"),
    };

    Err(format!("{}: {why}", lookup.name))
}

/// All addresses of a node.
async fn resolve(text: &str, default_port: u16) -> Result<Vec<SocketAddr>, String> {
    let Some((host, port)) = split(text, default_port) else {
        return Err(format!("{text}: not a host, host:port or [ipv6]:port"));
    };

    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    net::dial::lookup("tcp", host, port).await.map_err(|error| error.to_string())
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

    let port = match port {
        Some(port) => port.parse().ok().filter(|port| *port > 0)?,
        None => default_port,
    };

    (!host.is_empty()).then_some((host, port))
}

/// Where a target is the address of a failed server, accepts only a server of the same datacenter.
/// An unrelated datacenter may have taken over the address.
pub(crate) fn expect_known(attempt: &mut Attempt, wan: &Gossip) {
    for member in wan.members().borrow().iter().filter(|it| it.status == gossip::Status::Failed) {
        if let Some(expected) = attempt.targets.get_mut(&member.address) {
            *expected = Expected::NameEnding(format!(".{}", datacenter(member)));
        }
    }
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
