//! Writes and renewals of sessions and leases on a client agent: its server executes them.
//!
//! A write has a request key, so it is repeated at another server if the response is lost (invariant 6).

use super::ClientState;
use super::comeback::Audience;
use crate::forward::leading::priority;
use crate::forward::route::TIMEOUT;
use crate::leases::BoardAccess;
use crate::member_rows::is_member;
use crate::protocol::agents::{Operation, Write};
use crate::protocol::leases;
use crate::writer::waiting::Waiting;
use crate::writer::{committed, entry_of};
use bytes::Bytes;
use catalog::{Entry, Interest, format};
use model::{Index, Owner, RequestKey, Row, Session, SessionId, Tenant, Timestamp};
use net::peers::MAX_MESSAGE_BYTES;
use prost::Message;
use rutter_core::{BoxFuture, Committed, Credential, Proposal, Sessions, WriteError};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::time::{Instant, timeout};
use uuid::Uuid;

/// The most bytes of an entry that fit into a request with its tokens. The server's own limit is lower.
const MAX_ENTRY_BYTES: usize = MAX_MESSAGE_BYTES - (1 << 20);

/// The writer of a client agent.
pub(super) struct Writer {
    shared: Arc<ClientState>,
    audience: Audience,
    waiting: Waiting,
    /// Identifies this process in request keys, within which `sequence` numbers the writes.
    client: Uuid,
    sequence: AtomicU64,
}

impl Writer {
    pub fn new(shared: Arc<ClientState>, audience: Audience) -> Writer {
        Writer {
            shared,
            audience,
            waiting: Waiting::default(),
            client: Uuid::new_v4(),
            sequence: AtomicU64::new(0),
        }
    }

    /// Sends a proposal to the server, and waits until this agent's rows show its effect.
    async fn write(&self, mut proposal: Proposal) -> Result<Committed, WriteError> {
        let shared = &*self.shared;
        if proposal.owner == Owner::agent(&shared.node.name.fold()) {
            self.await_membership().await?;
        }

        // The leader sets the entry's real timestamp. This time is only a lower bound for the first
        // attempt, which cannot be applied before the newest entry that this agent knows.
        let time = Timestamp(shared.view_for(Audience::AntiEntropy).time().0.saturating_add(1));
        let sequence = self.sequence.fetch_add(1, Ordering::Relaxed);
        let credential = self.take_credential(&mut proposal);

        let entry = entry_of(proposal, time, || RequestKey { client: self.client, sequence });
        let priority = priority(&entry.commands);
        let entry = format::encode_entry(&Entry { first_tried: Some(time), ..entry });
        if entry.len() > MAX_ENTRY_BYTES {
            return Err(WriteError::TooLarge { size: entry.len(), limit: MAX_ENTRY_BYTES });
        }

        // The guard counts this entry towards the limit on waiting writes until the function
        // returns.
        let _space = self.waiting.admit(entry.len(), priority)?;
        let request = |is_repeated| {
            Operation::Write(Write { entry: entry.clone(), is_repeated })
                .authorized_by(credential.clone())
        };
        let response = shared.link.call_repeatedly(request).await?;
        let committed = committed(response.index, &response.bytes)?;

        // The client must be able to read its own write at this agent.
        shared.reach_for(self.audience, committed.index).await;
        Ok(committed)
    }

    /// Waits until the leader has registered this node. Before that, the agent's own writes would
    /// create the node without an address; after it has left, they would create it again.
    async fn await_membership(&self) -> Result<(), WriteError> {
        let shared = &*self.shared;
        timeout(TIMEOUT, shared.registered()).await.map_err(|_| WriteError::NoLeader)?;

        if !is_member(&shared.view_for(Audience::AntiEntropy), &shared.node.name) {
            return Err(WriteError::NoLeader);
        }
        Ok(())
    }

    /// Takes the credential out of a proposal, since it travels beside the entry.
    fn take_credential(&self, proposal: &mut Proposal) -> Credential {
        let mut credential = std::mem::replace(&mut proposal.credential, Credential::OWN);

        // A deregistration has no token of its own. Its caller's token is added, so that the server
        // records the caller as the author.
        let has_caller = !proposal.author.request.is_empty();
        if credential.is_own && credential.tokens.is_empty() && has_caller {
            let view = self.shared.published.view.load();
            credential.tokens.extend(self.shared.link.tokens.of_author(&view, &proposal.author));
        }
        credential
    }

    /// Renews a session, and returns its row; `None` if the session does not exist.
    async fn renew_session(
        &self,
        credential: Credential,
        id: SessionId,
    ) -> Result<Option<Arc<Row<Session>>>, WriteError> {
        let shared = &*self.shared;
        let request = |_| {
            Operation::Renew(Bytes::copy_from_slice(id.as_bytes()))
                .authorized_by(credential.clone())
        };

        // A renewal changes nothing in the log, so its outcome is never unknown.
        let response =
            shared.link.call_repeatedly(request).await.map_err(|failure| match failure.into() {
                denied @ WriteError::Denied(_) => denied,
                _ => WriteError::NoLeader,
            })?;
        // The index 0 means that the session does not exist.
        if response.index == 0 {
            return Ok(None);
        }

        // The response has only the index of the session's last change, so the row is read here.
        shared.reach(Index(response.index)).await;
        let view = shared.hold(Interest::Session(Tenant::DEFAULT, id), TIMEOUT).await;
        let view = view.ok().filter(|view| view.index().0 >= response.index);
        let view = view.ok_or(WriteError::NoLeader)?;
        Ok(view.session(Tenant::DEFAULT, id).ok().and_then(|row| row.value.cloned()))
    }
}

impl rutter_core::Writer for Writer {
    fn propose(&self, proposal: Proposal) -> BoxFuture<'_, Result<Committed, WriteError>> {
        Box::pin(async move {
            let done = self.write(proposal).await;
            self.shared.metrics.count_write(done.is_ok());
            done
        })
    }
}

impl Sessions for Writer {
    fn renew(
        &self,
        credential: Credential,
        id: SessionId,
    ) -> BoxFuture<'_, Result<Option<Arc<Row<Session>>>, WriteError>> {
        Box::pin(self.renew_session(credential, id))
    }
}

impl BoardAccess for Writer {
    fn call(
        &self,
        credential: Credential,
        operation: leases::Operation,
    ) -> BoxFuture<'_, Result<leases::Reply, WriteError>> {
        Box::pin(async move {
            let link = &self.shared.link;
            let request = Operation::Lease(leases::Request { operation: Some(operation) });

            // After a failure, the follower finds out whether the server is gone.
            let response =
                link.call(request.authorized_by(credential), Instant::now() + TIMEOUT).await;
            let response = response.inspect_err(|_| link.wake())?;

            leases::Reply::decode(response.bytes)
                .map_err(|error| WriteError::Unknown(error.to_string()))
        })
    }
}
