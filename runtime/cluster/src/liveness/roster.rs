//! The client agents that report to this server.
//!
//! A living agent always has a request for changes here, and sends the next one as soon as it has the response. So an
//! agent without a request has fallen silent, and no further message is needed to find that out.

use crate::protocol::roster::{RosterEntry, RosterList, node_key};
use algorithms::sync::lock;
use net::peers::Peer;
use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// How long an agent may take to send its next request. A late agent only costs the leader a probe.
const LAPSE: Duration = Duration::from_millis(400);

/// A sweep is delayed by this much, so that it finds the agents that fell silent together.
const SWEEP_DELAY: Duration = Duration::from_millis(100);

/// How long the leader's request waits for a change.
pub(super) const POLL_LIMIT: Duration = Duration::from_secs(60);

/// The roster of one server. At [`gossip::MEMBERS_MAX`] agents, further ones are not listed.
pub(crate) struct Roster {
    state: Mutex<State>,
    /// The version or the time of the next sweep has changed.
    changed: Notify,
}

#[derive(Default)]
struct State {
    agents: HashMap<u64, Agent>,
    version: u64,
    /// When to look for agents that have fallen silent.
    sweep_at: Option<Instant>,
}

struct Agent {
    requests: usize,
    /// When its last request ended.
    served_at: Instant,
    vouched: Option<u64>,
}

/// Counts a request until it is dropped, which also happens when the connection closes.
pub(crate) struct Attending<'r> {
    roster: &'r Roster,
    key: u64,
}

impl Default for Roster {
    fn default() -> Roster {
        // The leader must not take a version of this run for one of the last run.
        let (version, _) = uuid::Uuid::new_v4().as_u64_pair();

        Roster { state: Mutex::new(State { version, ..State::default() }), changed: Notify::new() }
    }
}

impl Roster {
    /// Notes that an agent has a request for changes here.
    pub fn attend(&self, peer: &Peer, vouched: Option<u64>) -> Option<Attending<'_>> {
        let key = node_key(peer.identity.as_ref()?.node);

        let mut state = lock(&self.state);
        if let Some(agent) = state.agents.get_mut(&key) {
            agent.requests += 1;
            if vouched.is_none() || vouched == agent.vouched {
                return Some(Attending { roster: self, key });
            }
            agent.vouched = vouched;
        } else if state.agents.len() < gossip::MEMBERS_MAX {
            state.agents.insert(key, Agent { requests: 1, served_at: Instant::now(), vouched });
        } else {
            return None;
        }

        state.version = state.version.wrapping_add(1);
        self.changed.notify_waiters();
        Some(Attending { roster: self, key })
    }

    /// Returns the roster when its version differs from `known`, or after [`POLL_LIMIT`].
    pub(super) async fn list_after(&self, known: u64) -> RosterList {
        let limit = Instant::now() + POLL_LIMIT;

        loop {
            let changed = self.changed.notified();
            let wake_at = {
                let now = Instant::now();
                let mut state = lock(&self.state);
                state.sweep(now);
                if state.version != known || now >= limit {
                    return state.list();
                }
                state.sweep_at.unwrap_or(limit)
            };

            let _elapsed = timeout_at(wake_at, changed).await;
        }
    }
}

impl State {
    /// Removes the agents that have fallen silent, if a sweep is due.
    fn sweep(&mut self, now: Instant) {
        if self.sweep_at.is_none_or(|due| now < due) {
            return;
        }

        let before = self.agents.len();
        self.agents.retain(|_, agent| agent.requests > 0 || now < agent.served_at + LAPSE);
        if self.agents.len() != before {
            self.version = self.version.wrapping_add(1);
        }

        let idle = self.agents.values().filter(|agent| agent.requests == 0);
        self.sweep_at = idle.map(|agent| agent.served_at + LAPSE + SWEEP_DELAY).min();
    }

    fn list(&self) -> RosterList {
        let agents = self
            .agents
            .iter()
            .map(|(key, agent)| RosterEntry { key: *key, vouched: agent.vouched });

        RosterList { version: self.version, agents: agents.collect(), server: None }
    }
}

impl Drop for Attending<'_> {
    fn drop(&mut self) {
        let now = Instant::now();
        let mut state = lock(&self.roster.state);

        if let Some(agent) = state.agents.get_mut(&self.key) {
            agent.requests -= 1;
            agent.served_at = now;
        }

        if state.sweep_at.is_none() {
            state.sweep_at = Some(now + LAPSE + SWEEP_DELAY);
            self.roster.changed.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use net::peers::Identity;
    use tokio::time::sleep;

    fn peer() -> Peer {
        Peer {
            role: net::tls::Role::Server,
            address: [10, 0, 0, 1].into(),
            identity: Some(Identity { node: 7, ..Identity::default() }),
            certificate: None,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_leader_hears_nothing_until_an_agent_misses_a_request() {
        let roster = Roster::default();
        drop(roster.attend(&peer(), None));
        let known = roster.list_after(0).await.version;

        let agent = async {
            for _ in 0..5 {
                sleep(LAPSE / 2).await;
                let _attending = roster.attend(&peer(), None);
                sleep(Duration::from_secs(4)).await;
            }
            Instant::now()
        };
        let (list, served_at) = tokio::join!(roster.list_after(known), agent);

        assert_eq!(list.agents, []);
        assert_eq!(served_at.elapsed(), LAPSE + SWEEP_DELAY);
    }

    #[tokio::test(start_paused = true)]
    async fn the_leader_learns_at_once_what_an_agent_has_vouched_for() {
        let roster = Roster::default();
        let _first = roster.attend(&peer(), Some(0));
        let known = roster.list_after(0).await.version;
        let began = Instant::now();

        let _second = roster.attend(&peer(), Some(12));
        let _page = roster.attend(&peer(), None);

        let expected = RosterEntry { key: node_key(7), vouched: Some(12) };
        assert_eq!(roster.list_after(known).await.agents, [expected]);
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
}
