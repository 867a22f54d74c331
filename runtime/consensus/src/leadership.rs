//! Publishes the current leader, and whether it still has contact with the other servers.
//!
//! In openraft, a leader that has lost the majority rejects writes and pauses its heartbeats, but keeps
//! its title until another one is elected, and followers keep the leader that they last had. This task
//! therefore reports that there is no leader after a silence in which the others may have elected one.

use std::collections::BTreeSet;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{AsyncRuntime, Instant, ServerState};
use supervisor::Task;
use tokio::sync::watch;
use tracing::info;

use crate::contact::Contact;
use crate::engine::{Host, Node};
use crate::handle::{Leadership, Server};
use crate::members::complete_change;
use crate::options::Timing;
use crate::planted::{self, Bug};
use crate::shared::EngineState;
use crate::types::{StoredMembership, term_of};

/// The state of the task that publishes the leader.
pub(crate) struct Observer<H: Host> {
    pub raft: Node<H>,
    pub own: Server,
    pub contact: Arc<Contact<H::Runtime>>,
    pub shared: Arc<EngineState>,
    pub timing: Timing,
}

/// Who leads, according to one reading of the engine's metrics.
struct Observation {
    leadership: Leadership,
    /// When to observe again even if the metrics stay the same, because silence does not change them.
    valid_for: Option<Duration>,
}

/// Whether a server is the only one with a vote.
pub(crate) fn is_only_voter(members: &StoredMembership, id: u64) -> bool {
    let voters = members.get_joint_config();
    let is_alone = |voters: &BTreeSet<u64>| voters.len() == 1 && voters.contains(&id);
    !voters.is_empty() && voters.iter().all(is_alone)
}

/// The time since this server last had contact: as the leader with a majority, otherwise with the
/// leader.
pub(crate) fn last_contact<H: Host>(raft: &Node<H>, contact: &Contact<H::Runtime>) -> Duration {
    let is_leader = {
        let metrics = raft.server_metrics();
        let seen = metrics.borrow_watched();
        let is_leader = seen.state == ServerState::Leader;
        if is_leader && is_only_voter(&seen.membership_config, seen.id) {
            return Duration::ZERO;
        }
        is_leader
    };

    let metrics = raft.data_metrics();
    let acknowledged = metrics.borrow_watched().last_quorum_acked;
    match acknowledged {
        Some(at) if is_leader => at.elapsed(),
        _ => contact.age(),
    }
}

/// Completes when this server has applied all that was acknowledged before its start: as a follower up
/// to the commit index of the leader, as the leader up to an entry of its own term.
///
/// `recovery` receives the commit index that a follower must reach.
pub(crate) async fn caught_up<H: Host>(
    raft: Node<H>,
    shared: Arc<EngineState>,
    mut recovery: watch::Receiver<Option<u64>>,
) {
    // A planted bug is a deliberate fault that exists only in the simulation.
    if planted::is(Bug::EarlyReadiness) {
        return;
    }

    let following = async {
        let index = recovery.wait_for(Option::is_some).await.ok().and_then(|index| *index);
        match index {
            Some(index) => shared.wait_applied(index).await,
            None => pending().await,
        }
    };

    let leading = async {
        let leads = |seen: &openraft::RaftMetrics<_>| {
            let applied = seen.last_applied.as_ref().map(term_of);
            seen.state == ServerState::Leader && applied == Some(seen.current_term)
        };
        let wait = raft.wait(None);
        if wait.metrics(leads, "has applied an entry of its own term").await.is_err() {
            pending::<()>().await;
        }
    };

    select(pin!(following), pin!(leading)).await;
}

impl<H: Host> Observer<H> {
    /// Starts the task, which ends with the engine.
    pub(crate) fn start(self) -> watch::Receiver<Leadership> {
        let (sender, leadership) = watch::channel(Leadership::default());
        let observing = Task::fatal("leadership").may_finish().supervise(self.run(sender));
        let _detached = H::Runtime::spawn(observing);
        leadership
    }

    /// Runs until the engine stops, and then reports whether that was intended.
    async fn run(self, sender: watch::Sender<Leadership>) {
        let mut metrics = self.raft.server_metrics();
        let mut own_term = None;

        loop {
            let Observation { leadership, valid_for } = self.observe(&mut own_term);
            publish(&sender, leadership);

            let check = async {
                match valid_for {
                    Some(time) => H::Runtime::sleep(time).await,
                    None => pending().await,
                }
            };
            let is_running = tokio::select! {
                biased;
                changed = metrics.changed() => changed.is_ok(),
                () = check => true,
            };
            if !is_running {
                break;
            }
        }

        sender.send_modify(|held| *held = Leadership { term: held.term, ..Leadership::default() });
        if !self.shared.is_stopping() {
            let state = self.raft.metrics().borrow_watched().running_state.clone();
            let reason = state.err().map_or_else(|| "it stopped".into(), |fatal| fatal.to_string());
            let message = format!("the consensus engine has failed: {reason}; restart the server");
            self.shared.fail(message);
        }
    }

    /// Determines the current leader. `own_term` is the latest term in which this server was the leader.
    fn observe(&self, own_term: &mut Option<u64>) -> Observation {
        let (now, is_alone) = {
            let metrics = self.raft.server_metrics();
            let seen = metrics.borrow_watched();

            // A follower knows the leader's address when it has received the servers' entry in the log.
            let address = |id| seen.membership_config.get_node(&id).map(|node| node.addr.clone());
            let leader = seen.current_leader.and_then(|id| match id == self.own.id {
                true => Some(self.own.clone()),
                false => Some(Server { id, address: address(id)? }),
            });

            let is_leader = seen.state == ServerState::Leader;
            let others = seen.membership_config.nodes().filter(|(id, _)| **id != self.own.id);
            let term = seen.vote.leader_id.term;
            (Leadership { leader, is_leader, term }, is_leader && others.count() == 0)
        };

        // A leader without other servers has no heartbeats to send, so their timer is stopped. Setting the switch wakes
        // the engine, and is therefore done only for a change.
        let switches = self.raft.runtime_config();
        let needs_heartbeats = !is_alone;
        if switches.is_tick_enabled() != needs_heartbeats {
            switches.tick(needs_heartbeats);
        }

        if is_alone || now.leader.is_none() {
            return Observation { leadership: now, valid_for: None };
        }

        if now.is_leader && *own_term != Some(now.term) {
            *own_term = Some(now.term);
            // Winning the election counts as contact with a majority.
            self.contact.record();
            // The previous leader may have left a change of the membership half done.
            let _ends_by_itself = H::Runtime::spawn(complete_change::<H>(self.raft.clone()));
        }

        // The leader is reported only while the last contact is so recent that no other leader is likely to have been
        // elected.
        let silence = last_contact::<H>(&self.raft, &self.contact);
        if now.is_leader {
            self.contact.record_as_leader(silence);
        }

        let had_contact = now.is_leader || self.contact.silence().is_some();
        let longest = self.timing.silence();
        match longest.checked_sub(silence) {
            Some(left) if had_contact && !left.is_zero() => {
                Observation { leadership: now, valid_for: Some(left) }
            }
            _ => {
                let lost = Leadership { leader: None, is_leader: false, term: now.term };
                Observation { leadership: lost, valid_for: Some(self.timing.heartbeat) }
            }
        }
    }
}

/// Stores the leadership, and wakes the receivers only if it has changed.
fn publish(sender: &watch::Sender<Leadership>, now: Leadership) {
    sender.send_if_modified(|held| {
        let changed = *held != now;
        if held.leader != now.leader {
            let leader = now.leader.as_ref().map(|leader| leader.address.as_str());
            info!(term = now.term, leader, "leadership changed");
        }

        *held = now;
        changed
    });
}
