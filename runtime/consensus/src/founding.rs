//! How a server becomes a member of a cluster.
//!
//! A server creates a cluster, alone or with others, or it waits. A waiting server takes the ID of the
//! first cluster whose request names it by its own ID, which only the servers of that cluster know.
//! As long as its log is empty, another cluster may do the same, because the first one may have failed
//! before it was of any use. For the same reason, a server that starts with an empty log waits again.

use std::collections::BTreeMap;
use std::io;

use openraft::errors::{Fatal, InitializeError, RaftError};
use openraft::raft::AppendEntriesRequest;
use openraft::{BasicNode, ChangeMembers, RaftState, ServerState};
use tokio::sync::MutexGuard;
use tracing::info;

use crate::engine::{Host, Running};
use crate::error::ChangeError;
use crate::handle::Server;
use crate::options::Origin;
use crate::planted::{self, Bug};
use crate::types::{Entry, Membership, Payload, StoredMembership, Types, Vote, log_id};

/// The ID of no server. See [`Running::create`].
const CREATOR: u64 = 0;

impl<H: Host> Running<H> {
    /// Creates the cluster if the log is empty and this server is to do so, and becomes the leader if
    /// it is the only voter.
    pub(crate) async fn start_cluster(&self) -> Result<(), String> {
        let own = BasicNode::new(&self.address);
        let fatal = |error: Fatal<_>| error.to_string();
        let is_new = self.members_in_log().await.map_err(fatal)?.log_id().is_none();
        if is_new && self.origin == Origin::Wait && !planted::is(Bug::EveryoneFounds) {
            self.identity.wait_again();
            info!("waiting until a server of a cluster adds this one");
            return Ok(());
        }
        if is_new {
            let first = BTreeMap::from([(self.node, own.clone())]);
            self.create(first).await.map_err(|error| error.to_string())?;
        }
        let members = self.members_in_log().await.map_err(fatal)?;
        if let Some(former) = members.get_node(&self.node).filter(|former| **former != own) {
            self.former_address.get_or_init(|| former.addr.clone());
        }
        if members.voter_ids().ne([self.node]) {
            return Ok(());
        }
        if !is_new {
            self.raft.trigger().elect(false).await.map_err(fatal)?;
        }
        let leads = |seen: &openraft::RaftMetrics<_>| {
            let applied = seen.last_applied.map(|id| id.index);
            seen.state == ServerState::Leader && applied.is_some() && applied >= seen.last_log_index
        };
        let wait = self.raft.wait(None);
        let led = wait.metrics(leads, "is the leader and has applied the log").await;
        led.map_err(|error| error.to_string())?;
        let published = self.leadership.clone().wait_for(|seen| seen.is_leader).await.map(|_| ());
        published.map_err(|_| "the engine stopped immediately".to_owned())?;
        if members.get_node(&self.node) != Some(&own) {
            let change = ChangeMembers::SetNodes(BTreeMap::from([(self.node, own)]));
            let changed = self.raft.change_membership(change, false).await;
            changed.map_err(|error| format!("cannot record the new address: {error}"))?;
        }
        Ok(())
    }

    /// The latest membership in the log, from the engine itself, because its published metrics may be
    /// older. It has no position if the log is empty.
    async fn members_in_log(&self) -> Result<StoredMembership, Fatal<Types<H::Runtime>>> {
        let effective = |state: &RaftState<_>| state.membership_state.effective().as_ref().clone();
        self.raft.with_raft_state(effective).await
    }

    /// Creates a cluster of these servers, of which this is one, and starts an election.
    ///
    /// openraft does not initialize a server that has voted before. It may have voted in a cluster that
    /// never had a leader, which must not prevent a new one. Then the first entry is appended as if the
    /// leader of an earlier term had sent it. That is safe because no other server has the new cluster's
    /// ID yet.
    async fn create(&self, servers: BTreeMap<u64, BasicNode>) -> Result<(), ChangeError> {
        let identity = self.identity.clone();
        H::offload(move || identity.create_cluster()).await.map_err(not_stored)?;
        let vote = match self.raft.initialize(servers.clone()).await {
            Ok(()) => return Ok(()),
            Err(RaftError::APIError(InitializeError::NotAllowed(error))) => error.vote,
            Err(RaftError::APIError(error)) => return Err(ChangeError::Refused(error.to_string())),
            Err(RaftError::Fatal(_)) => return Err(ChangeError::Stopped),
        };
        let term = vote.leader_id.term + 1;
        let members = Membership::from(servers);
        let first = Entry { log_id: log_id(term, 0), payload: Payload::Membership(members) };
        let request = AppendEntriesRequest {
            vote: Vote::new_committed(term, CREATOR),
            prev_log_id: None,
            entries: vec![first],
            leader_commit: None,
        };
        let appended = self.raft.append_entries(request).await.map_err(|_| ChangeError::Stopped)?;
        appended.map_err(|error| ChangeError::Refused(error.to_string()))?;

        self.raft.trigger().elect(false).await.map_err(|_| ChangeError::Stopped)
    }

    /// Creates a cluster of these servers if this one is in none.
    pub(crate) async fn found(&self, servers: Vec<Server>) -> Result<(), ChangeError> {
        let _one_at_a_time = self.joining.lock().await;
        let members = self.members_in_log().await.map_err(|_| ChangeError::Stopped)?;
        if members.log_id().is_some() {
            return Err(ChangeError::Refused("this server is in a cluster already".into()));
        }
        let servers = servers.into_iter().map(|one| (one.id, BasicNode::new(one.address)));
        self.create(servers.collect()).await
    }

    /// Checks whether a request of this cluster may be handled. While the log is empty, the server
    /// first becomes a member of the cluster; the guard must then be held until the request was handled,
    /// so that the log belongs to the same cluster.
    pub(crate) async fn admit_cluster(
        &self,
        cluster: u128,
    ) -> Result<Option<MutexGuard<'_, ()>>, String> {
        let is_member = |cluster| {
            let own = self.identity.get();
            own.cluster == cluster && !own.is_waiting
        };
        let guard = match self.has_log() {
            true => None,
            false => Some(self.joining.lock().await),
        };
        let is_fixed = guard.is_none() || {
            let members = self.members_in_log().await.map_err(|error| error.to_string())?;
            members.log_id().is_some()
        };
        if is_member(cluster) {
            return Ok(if is_fixed { None } else { guard });
        }
        if is_fixed {
            return Err(format!(
                "this server belongs to cluster {:032x}, and the request is from cluster \
                 {cluster:032x}",
                self.identity.get().cluster
            ));
        }
        let identity = self.identity.clone();
        let stored = H::offload(move || identity.set_cluster(cluster)).await;
        stored.map_err(|error| error.to_string())?;
        info!(cluster = format!("{cluster:032x}"), "a cluster has added this server");
        Ok(guard)
    }
}

fn not_stored(error: io::Error) -> ChangeError {
    ChangeError::Refused(format!("the cluster's ID cannot be stored: {error}"))
}
