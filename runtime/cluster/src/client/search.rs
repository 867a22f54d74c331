//! How a client agent finds its servers again, and when it moves to another cluster.
//!
//! It moves only if no server of its own is alive, and only to a cluster that responds at an address that an operator has
//! given: that is a cluster that was rebuilt or restored. Decision 0037.

use super::members::ClientMembers;
use super::servers::has_living;
use crate::joining::{Attempt, FIRST_PAUSE, most_common, pauses};
use crate::tags::servers;
use algorithms::backoff::{Jitter, jittered};
use gossip::{Expected, JoinError, Status};
use rutter_core::{FindingKind, Join, Reporter};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::warn;

/// How many members of the last run are tried in one attempt; the servers come first.
const MAX_REMEMBERED: usize = 8;

/// How long an agent waits for its own servers if another cluster has at most half of the configured addresses. They
/// may only be restarting, and one address outdated.
const MOVE_DELAY: Duration = Duration::from_secs(20);

/// Each member adds this much to the time over which agents spread their attempts: 5 s with 10,000
/// members.
const MEMBER_SPREAD: Duration = Duration::from_micros(500);

/// How often an agent says that the leader does not register it.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

impl ClientMembers {
    /// Joins the servers again whenever this agent has lost all of them, or the leader no longer
    /// lists it as alive. Runs until gossip ends.
    ///
    /// Gossip itself tries failed members only now and then, and not at all after it has forgotten them.
    pub async fn search(self: Arc<Self>, configured: Join, remembered: Vec<SocketAddr>) {
        let mut contact = self.shared.link.contact.subscribe();
        let mut changes = self.gossip.members();
        let mut own = self.shared.own.subscribe();
        let mut pause = pauses(&configured);
        let mut lost_at = Instant::now();
        let mut warned_at = Instant::now();
        let mut is_first_search = true;
        let unregistered = Reporter::after(WARNING_INTERVAL);

        loop {
            // Without a leader nobody can register this node, so that is no reason to search.
            let is_known = own.borrow().is_alive || contact.borrow().leader.is_none();
            if is_known {
                unregistered.clear();
            } else {
                let finding = FindingKind::NotJoined.finding("the leader does not register it");
                unregistered.set([finding.with_remedy("read the cause in the leader's log")]);
            }

            if is_known && self.follows_server() && has_living(&self.now(), self.shared.cluster()) {
                self.search.end();
                tokio::select! {
                    changed = changes.changed() => if changed.is_err() { return },
                    _ = own.changed() => {}
                    _ = contact.changed() => {}
                }

                pause = pauses(&configured);
                lost_at = Instant::now();
                warned_at = Instant::now();
                // Not all agents join at once.
                sleep(self.spread(FIRST_PAUSE)).await;
                continue;
            }

            // At the start, the configured nodes are being joined anyway.
            let given = if is_first_search { None } else { Some(&configured) };
            is_first_search = false;
            if self.search_once(given, &remembered, lost_at).await {
                pause.reset();
            }
            if !is_known && warned_at.elapsed() >= WARNING_INTERVAL {
                warned_at = Instant::now();
                warn!("the leader does not register this node; its log says why");
            }

            pause.step();
            tokio::select! {
                () = sleep(self.spread(pause.peek(0))) => {}
                // A server that responds again is joined soon, but not by all agents at once.
                _ = contact.changed() => {
                    pause.reset();
                    sleep(self.spread(FIRST_PAUSE)).await;
                }
            }
        }
    }

    /// A random pause of about this length, and longer in a large datacenter.
    fn spread(&self, pause: Duration) -> Duration {
        let members = u32::try_from(self.now().len()).unwrap_or(u32::MAX);
        jittered(pause) + Jitter::default().below(MEMBER_SPREAD * members)
    }

    /// Tries the known and the configured addresses once, and moves to another cluster if the rules
    /// at the top of this file allow it. Returns whether another cluster was found at the
    /// configured addresses.
    async fn search_once(
        &self,
        configured: Option<&Join>,
        remembered: &[SocketAddr],
        lost_at: Instant,
    ) -> bool {
        let mut attempt = Attempt::default();
        attempt.add_members(
            servers(&self.now()).map(|(it, _)| it).filter(|it| it.status != Status::Left),
        );
        if attempt.targets.is_empty() {
            attempt.add_remembered(remembered.iter().copied().take(MAX_REMEMBERED));
        }
        let given = attempt.add_configured(configured.unwrap_or(&Join::default())).await;

        attempt.keep_one_cluster(&self.gossip).await;
        attempt.run(&self.gossip).await;
        self.search.record(&attempt);

        let other_at = |at: &SocketAddr| {
            attempt.foreign.get(at).copied().or_else(|| self.other_cluster_at(*at))
        };
        let Some((id, count)) = most_common(given.iter().filter_map(other_at)) else {
            return false;
        };

        let has_own_server =
            self.follows_server() || has_living(&self.now(), self.shared.cluster());
        let is_majority = count * 2 > given.len();
        if !has_own_server && (is_majority || lost_at.elapsed() >= MOVE_DELAY) {
            self.move_to(
                id,
                "it responds at the addresses of -retry-join, and no server of the former one does",
            );
            let targets = given.iter().map(|at| (*at, Expected::Configured)).collect();
            Attempt { targets, ..Attempt::default() }.run(&self.gossip).await;
        }
        true
    }

    /// Joins the node at the address that an operator has given, and its cluster if this agent has lost its own.
    pub async fn join_given(&self, address: SocketAddr) -> Result<(), JoinError> {
        let joined = self.gossip.join_expecting(address, &Expected::Configured).await;
        let other = match &joined {
            Err(JoinError::OtherCluster(_, reason)) if self.follows_server() => {
                let remedy = "To move this agent, run `rutter leave` on it, start it without -retry-join, and join again";
                return Err(JoinError::Refused(format!("{reason}. {remedy}")));
            }
            Err(JoinError::OtherCluster(id, _)) => Some(*id),
            _ if self.follows_server() => None,
            _ => self.other_cluster_at(address),
        };
        let Some(id) = other else { return joined };

        self.move_to(id, "an operator has joined it");
        self.gossip.join_expecting(address, &Expected::Configured).await
    }

    fn follows_server(&self) -> bool {
        self.shared.link.contact.borrow().server.is_some()
    }

    /// The cluster of the living server at this address, if it is not this agent's cluster. Such a
    /// server can be a member because it had no cluster yet when it was joined.
    fn other_cluster_at(&self, address: SocketAddr) -> Option<u128> {
        let own = self.shared.cluster()?;
        let members = self.now();
        let (_, tags) = servers(&members)
            .find(|(it, _)| it.address == address && it.status == Status::Alive)?;
        tags.cluster.filter(|id| *id != own)
    }

    fn move_to(&self, cluster: u128, reason: &str) {
        // Forget the former members, so that gossip does not pull them into the new cluster. Each
        // of them decides for itself whether to move.
        if !has_living(&self.now(), Some(cluster)) {
            self.gossip.begin_again();
        }

        self.shared.set_cluster(cluster, reason);
        self.affiliate();
        self.shared.link.wake();
    }
}
