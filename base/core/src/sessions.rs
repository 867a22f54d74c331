//! Renews sessions. This only resets a timer on the leader and does not write to the log.

use crate::{BoxFuture, Credential, WriteError};
use model::{Row, Session, SessionId};
use std::sync::Arc;

/// Keeps sessions alive.
pub trait Sessions: Send + Sync {
    /// Restarts the TTL of a session; `None` if the session does not exist or is being destroyed.
    fn renew(
        &self,
        credential: Credential,
        id: SessionId,
    ) -> BoxFuture<'_, Result<Option<Arc<Row<Session>>>, WriteError>>;
}
