//! Changes of the cluster's servers, and of the leader.
//!
//! openraft replaces the voters in two steps (joint consensus), so each change is safe at any moment.
//! The second step must follow the first: a change runs in a task of its own, which its caller cannot
//! cancel, and a new leader completes the change of the previous one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{AsyncRuntime, BasicNode, ChangeMembers, Instant, RaftMetrics, ServerState};
use tracing::{debug, info};

use crate::engine::{Host, Node, Running};
use crate::error::ChangeError;
use crate::handle::{Progress, Server};
use crate::leadership::last_contact;
use crate::types::{StoredMembership, Types, term_of};

/// The delay before a change is tried again while another one is in progress.
const PAUSE: Duration = Duration::from_millis(20);

type Config<H> = Types<<H as Host>::Runtime>;
type Change = ChangeMembers<u64, BasicNode>;

fn refused<H: Host>(error: RaftError<Config<H>, ClientWriteError<Config<H>>>) -> ChangeError {
    match error {
        RaftError::Fatal(_) => ChangeError::Stopped,
        RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => ChangeError::NoLeader,
        RaftError::APIError(error) => ChangeError::Refused(error.to_string()),
    }
}

/// The index up to which a server has the leader's log; `None` if that is unknown.
fn matched<H: Host>(seen: &RaftMetrics<Config<H>>, id: u64) -> Option<u64> {
    seen.replication.as_ref()?.get(&id)?.as_ref().map(|at| at.index)
}

/// Completes the change that an earlier leader has begun.
pub(crate) async fn complete_change<H: Host>(raft: Node<H>) {
    let is_joint = |members: &StoredMembership| members.get_joint_config().len() > 1;
    let is_decided = |seen: &RaftMetrics<Config<H>>| {
        let members = &seen.membership_config;
        // openraft refuses a change until the leader has committed an entry of its own term.
        let is_established = seen.last_applied.as_ref().map(term_of) == Some(seen.current_term);

        seen.state != ServerState::Leader
            || !is_joint(members)
            || (is_established && seen.committed_membership_config == *members)
    };
    let wait = raft.wait(None);
    let Ok(seen) = wait.metrics(is_decided, "the membership is committed").await else { return };
    if seen.state == ServerState::Leader && is_joint(&seen.membership_config) {
        let nothing = ChangeMembers::AddVoterIds(BTreeSet::new());
        if let Err(error) = raft.change_membership(nothing, false).await {
            debug!(%error, "cannot complete the change of the servers");
        }
    }
}

/// Changes the servers. Retries for at most `limit` while an earlier change is not committed, of which a
/// new leader is not certain at first, and until a new leader has committed an entry of its own term.
async fn change_when_possible<H: Host>(
    raft: Node<H>,
    change: Change,
    limit: Duration,
) -> Result<(), ChangeError> {
    let began = <H::Runtime as AsyncRuntime>::Instant::now();
    loop {
        let Err(error) = raft.change_membership(change.clone(), false).await else { return Ok(()) };
        let may_succeed = match &error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(to)) => to.leader_id.is_none(),
            RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => {
                matches!(
                    error,
                    ChangeMembershipError::InProgress(_)
                        | ChangeMembershipError::UncommittedLeaderLog(_)
                )
            }
            _ => false,
        };
        if !may_succeed || began.elapsed() >= limit {
            return Err(refused::<H>(error));
        }
        H::Runtime::sleep(PAUSE).await;
    }
}

impl<H: Host> Running<H> {
    /// The servers, if this one may change them.
    ///
    /// A leader that was removed only remains the leader until its removal is committed.
    fn changeable(&self) -> Result<Arc<StoredMembership>, ChangeError> {
        if self.is_stopped() {
            return Err(ChangeError::Stopped);
        }
        let metrics = self.raft.server_metrics();
        let seen = metrics.borrow_watched();
        let members = &seen.membership_config;
        if seen.state != ServerState::Leader || members.get_node(&self.node).is_none() {
            return Err(ChangeError::NoLeader);
        }
        Ok(members.clone())
    }

    async fn change(&self, change: Change) -> Result<(), ChangeError> {
        self.changeable()?;
        let limit = self.limits.leader_wait;
        let task = H::Runtime::spawn(change_when_possible::<H>(self.raft.clone(), change, limit));
        match H::Runtime::timeout(limit, task).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(ChangeError::Stopped),
            Err(_) => Err(ChangeError::Unconfirmed),
        }
    }

    /// Adds a server without a vote, or changes the address of a known one.
    pub(crate) async fn add_learner(&self, server: Server) -> Result<(), ChangeError> {
        let id = server.id;
        let node = BasicNode::new(server.address);
        match self.changeable()?.get_node(&id) {
            None => self.change(ChangeMembers::AddNodes(BTreeMap::from([(id, node)]))).await,
            Some(known) if *known != node => {
                self.change(ChangeMembers::SetNodes(BTreeMap::from([(id, node)]))).await
            }
            Some(_) => Ok(()),
        }
    }

    pub(crate) fn progress(&self) -> Vec<Progress> {
        let metrics = self.raft.metrics();
        let seen = metrics.borrow_watched();
        let others = seen.replication.iter().flatten().filter(|(id, _)| **id != self.node);
        let progress = others.map(|(id, matched)| {
            let at = seen.heartbeat.as_ref().and_then(|times| *times.get(id)?);
            let matched = matched.as_ref().map_or(0, |at| at.index);
            Progress { id: *id, matched, last_contact: at.map(|at| at.elapsed()) }
        });
        progress.collect()
    }

    /// Adds a server without a vote, waits until it has caught up, and gives it a vote. Takes away that
    /// of the replaced server at the same time.
    ///
    /// Without a vote it cannot delay writes while it receives the log.
    pub(crate) async fn add_server(
        &self,
        server: Server,
        replaced: Option<u64>,
    ) -> Result<(), ChangeError> {
        let members = self.changeable()?;
        let id = server.id;
        self.add_learner(server).await?;
        let mut changes: Vec<Change> = Vec::new();
        if members.voter_ids().all(|voter| voter != id) {
            self.until_caught_up(id, self.limits.leader_wait).await?;
            changes.push(ChangeMembers::AddVoterIds(BTreeSet::from([id])));
        }
        let replaced = replaced.filter(|replaced| *replaced != id);
        changes.extend(replaced.and_then(|replaced| removal(&members, replaced)));
        if changes.is_empty() {
            return Ok(());
        }
        self.change(ChangeMembers::Batch(changes)).await
    }

    /// Waits until a server has all entries that are in the log now.
    async fn until_caught_up(&self, id: u64, limit: Duration) -> Result<(), ChangeError> {
        let last = self.raft.data_metrics().borrow_watched().last_log.map(|at| at.index);
        let is_over = |seen: &RaftMetrics<Config<H>>| {
            seen.state != ServerState::Leader || matched::<H>(seen, id) >= last
        };
        let wait = self.raft.wait(Some(limit));
        match wait.metrics(is_over, "the server has caught up").await {
            Ok(seen) if seen.state == ServerState::Leader => Ok(()),
            Ok(_) => Err(ChangeError::NoLeader),
            Err(_) if self.is_stopped() => Err(ChangeError::Stopped),
            Err(_) => Err(ChangeError::CatchingUp),
        }
    }

    pub(crate) async fn remove_server(&self, id: u64) -> Result<(), ChangeError> {
        let members = self.changeable()?;
        if id == self.node {
            if members.voter_ids().eq([id]) {
                let only = "this server is the only one with a vote";
                return Err(ChangeError::Refused(only.into()));
            }
            self.hand_over(None).await?;
            return Err(ChangeError::NoLeader);
        }
        match removal(&members, id) {
            Some(change) => self.change(change).await,
            None => Ok(()),
        }
    }

    /// Makes another voting server the leader: the given one or that with the latest log. Waits until
    /// this server is no longer the leader.
    ///
    /// No proposal is submitted meanwhile, because the other server must have the whole log to be
    /// elected at once.
    pub(crate) async fn hand_over(&self, to: Option<u64>) -> Result<(), ChangeError> {
        let members = self.changeable()?;
        if to == Some(self.node) {
            return Ok(());
        }
        if let Some(id) = to.filter(|id| members.voter_ids().all(|voter| voter != *id)) {
            return Err(ChangeError::Refused(format!("server {id:016x} has no vote")));
        }
        let limit = self.timing.silence();
        let paused = H::Runtime::timeout(limit, self.batcher.pause()).await;
        let _no_new_entries = paused.map_err(|_| ChangeError::Unconfirmed)?;
        let to = to.or_else(|| self.successor(&members));
        let none = || ChangeError::Refused("no other server with a vote responds".into());
        let to = to.ok_or_else(none)?;
        self.until_caught_up(to, limit).await?;
        self.contact.record_as_leader(last_contact::<H>(&self.raft, &self.contact));

        info!(to = format!("{to:016x}"), "handing over the leader's role");
        self.raft.trigger().transfer_leader(to).await.map_err(|_| ChangeError::Stopped)?;
        let has_ended = |seen: &RaftMetrics<Config<H>>| seen.state != ServerState::Leader;
        let wait = self.raft.wait(Some(limit));
        let ended = wait.metrics(has_ended, "another server is the leader").await;
        ended.map_err(|_| ChangeError::Unconfirmed)?;

        // Another task publishes the change, and the caller must not see this server as the leader any more.
        let mut leadership = self.leadership.clone();
        let _published =
            H::Runtime::timeout(limit, leadership.wait_for(|now| !now.is_leader).map(drop)).await;
        Ok(())
    }

    /// The other voting server with the latest log, among those that have responded recently.
    fn successor(&self, members: &StoredMembership) -> Option<u64> {
        let metrics = self.raft.metrics();
        let seen = metrics.borrow_watched();
        let responds = |id: &u64| {
            let at = seen.heartbeat.as_ref().and_then(|times| *times.get(id)?);
            at.is_some_and(|at| at.elapsed() < self.timing.longest_election)
        };
        let others = members.voter_ids().filter(|id| *id != self.node && responds(id));
        others.max_by_key(|id| matched::<H>(&seen, *id))
    }
}

/// The change that removes a server; `None` if it is not there.
fn removal(members: &StoredMembership, id: u64) -> Option<Change> {
    members.get_node(&id)?;
    let servers = BTreeSet::from([id]);
    Some(match members.voter_ids().any(|voter| voter == id) {
        true => ChangeMembers::RemoveVoters(servers),
        false => ChangeMembers::RemoveNodes(servers),
    })
}
