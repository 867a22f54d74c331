//! Writes and renewals of sessions and leases on a client agent: its server executes them.
//!
//! A write has a request key, so it is repeated at another server if the response is lost (invariant 6).

use super::Shared;
use crate::forward::leading::priority;
use crate::forward::route::TIMEOUT;
use crate::leader::members::is_member;
use crate::leases::BoardAccess;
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
    shared: Arc<Shared>,
    waiting: Waiting,
    client: Uuid,
    sequence: AtomicU64,
}

impl Writer {
    pub fn new(shared: Arc<Shared>) -> Writer {
        let (waiting, sequence) = Default::default();
        Writer { shared, waiting, client: Uuid::new_v4(), sequence }
    }

    async fn write(&self, mut proposal: Proposal) -> Result<Committed, WriteError> {
        let shared = &*self.shared;
        // Otherwise the node would be created without an address, or again after it has left.
        if proposal.owner == Owner::agent(&shared.node.name.fold()) {
            timeout(TIMEOUT, shared.registered()).await.map_err(|_| WriteError::NoLeader)?;
            if !is_member(&shared.published.view.load(), &shared.node.name) {
                return Err(WriteError::NoLeader);
            }
        }
        // The leader stamps the entry. No attempt is applied before the newest entry that this agent knows.
        let time = Timestamp(shared.published.view.load().time().0.saturating_add(1));
        let sequence = self.sequence.fetch_add(1, Ordering::Relaxed);
        let mut credential = std::mem::replace(&mut proposal.credential, Credential::OWN);
        // A deregistration has no token of its own. With its caller's, the server records that one as the author.
        if credential.is_own && credential.tokens.is_empty() && !proposal.author.request.is_empty()
        {
            credential.tokens.extend(
                shared.link.tokens.of_author(&shared.published.view.load(), &proposal.author),
            );
        }

        let entry = entry_of(proposal, time, || RequestKey { client: self.client, sequence });
        let priority = priority(&entry.commands);
        let entry = format::encode_entry(&Entry { first_tried: Some(time), ..entry });
        if entry.len() > MAX_ENTRY_BYTES {
            return Err(WriteError::TooLarge { size: entry.len(), limit: MAX_ENTRY_BYTES });
        }
        let _space = self.waiting.admit(entry.len(), priority)?;
        let kind =
            if credential.is_unchecked { Operation::UncheckedWrite } else { Operation::Write };
        let request =
            |is_repeated| (kind(Write { entry: entry.clone(), is_repeated }), credential.clone());
        let response = shared.link.call_repeatedly(request).await?;
        let committed = committed(response.index, &response.bytes)?;
        // The client reads its own write here.
        shared.reach(committed.index).await;
        Ok(committed)
    }

    async fn renewed(
        &self,
        credential: Credential,
        id: SessionId,
    ) -> Result<Option<Arc<Row<Session>>>, WriteError> {
        let shared = &*self.shared;
        let request =
            |_| (Operation::Renew(Bytes::copy_from_slice(id.as_bytes())), credential.clone());
        // A renewal changes nothing in the log, so its outcome is never unknown.
        let response =
            shared.link.call_repeatedly(request).await.map_err(|failure| match failure.into() {
                denied @ WriteError::Denied(_) => denied,
                _ => WriteError::NoLeader,
            })?;
        if response.index == 0 {
            return Ok(None);
        }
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
        Box::pin(self.renewed(credential, id))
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
            let response = link.call((request, credential), Instant::now() + TIMEOUT).await;
            let response = response.inspect_err(|_| link.wake())?;

            leases::Reply::decode(response.bytes)
                .map_err(|error| WriteError::Unknown(error.to_string()))
        })
    }
}
