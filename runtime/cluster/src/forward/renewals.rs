//! Passes renewals of sessions and leases from any server to the leader, which keeps their timers.

use super::leading::{Leading, Renewed};
use super::rounds::read_error;
use super::route::{Leader, Route};
use crate::leases::BoardAccess;
use crate::network::Kind;
use crate::protocol::leader::Done;
use crate::protocol::leases::{Operation, Reply, Request};
use model::{Row, Session, SessionId, Tenant};
use prost::Message;
use rutter_core::{BoxFuture, Credential, ReadError, Sessions, WriteError};
use std::sync::Arc;

/// Renews sessions and leases at the leader.
pub(crate) struct Renewals {
    pub leading: Arc<Leading>,
    pub route: Arc<Route>,
}

impl Renewals {
    /// Renews a session once, at the present leader.
    async fn attempt(&self, id: SessionId) -> Result<Renewed, ReadError> {
        match self.route.leader() {
            Leader::Here => self.leading.renew(id).await,
            Leader::Unknown => Err(ReadError::NoLeader),
            Leader::There(server) => {
                match self.route.call(server, Kind::Renew, id.as_bytes()).await {
                    Ok(Done { index, rest, .. }) => {
                        Ok(Renewed { is_alive: rest.first() == Some(&1), position: index })
                    }
                    // A renewal can be repeated safely, whatever became of this one.
                    Err(_) => Err(ReadError::NoLeader),
                }
            }
        }
    }

    /// Repeats the renewal until a leader responds or the time is over.
    async fn renew_with_retries(&self, id: SessionId) -> Result<Renewed, ReadError> {
        let mut attempts = self.route.attempts();
        loop {
            match attempts.run(self.attempt(id)).await {
                Some(Err(ReadError::NoLeader)) if self.route.has_others() => {}
                Some(result) => return result,
                None => return Err(ReadError::NoLeader),
            }

            if !attempts.pause().await {
                return Err(ReadError::NoLeader);
            }
        }
    }
}

impl Sessions for Renewals {
    fn renew(
        &self,
        _: Credential,
        id: SessionId,
    ) -> BoxFuture<'_, Result<Option<Arc<Row<Session>>>, WriteError>> {
        Box::pin(async move {
            let Renewed { is_alive, position } =
                self.renew_with_retries(id).await.map_err(write_error)?;
            if !is_alive {
                return Ok(None);
            }

            // The caller needs the session's row, so wait until this server has applied as much of
            // the log as the leader had.
            let applied = self.route.log.applied(position).await;
            applied.map_err(|error| write_error(read_error(error)))?;

            let view = self.leading.published.view.load();
            let Ok(session) = view.session(Tenant::DEFAULT, id) else { return Ok(None) };
            Ok(session.value.cloned())
        })
    }
}

impl BoardAccess for Renewals {
    fn call(
        &self,
        _: Credential,
        operation: Operation,
    ) -> BoxFuture<'_, Result<Reply, WriteError>> {
        Box::pin(async move {
            let server = match self.route.leader() {
                Leader::Here => return self.leading.on_lease(operation).await.map_err(write_error),
                Leader::Unknown => return Err(WriteError::NoLeader),
                Leader::There(server) => server,
            };

            let request = Request { operation: Some(operation) }.encode_to_vec();
            let done = self.route.call(server, Kind::Lease, &request).await;
            let done = done.map_err(|_| WriteError::NoLeader)?;

            Reply::decode(done.rest).map_err(|error| WriteError::Unknown(error.to_string()))
        })
    }
}

fn write_error(error: ReadError) -> WriteError {
    match error {
        ReadError::Stopped => WriteError::Stopped,
        ReadError::NoLeader | ReadError::NotCached(_) | ReadError::TooLarge(_) => {
            WriteError::NoLeader
        }
    }
}
