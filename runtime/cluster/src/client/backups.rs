//! Backups on a client agent: it passes on the archive of its server, and restores one by its own writes.

use super::Shared;
use super::link::Reached;
use crate::backups::restoring::Restorer;
use crate::forward::route::TIMEOUT;
use crate::protocol::agents::{Operation, Save};
use bytes::Bytes;
use model::Index;
use rutter_core::{Backup, BackupError, Backups, BoxFuture, Credential, ReadError, RestoreRequest};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use uuid::Uuid;

/// How long a server may take for a piece. Before the first one it reads the whole catalog.
const PIECE_LIMIT: Duration = Duration::from_secs(60);

/// The backups of a client agent.
pub(super) struct ClientBackups {
    pub shared: Arc<Shared>,
    pub restorer: Restorer,
}

impl ClientBackups {
    async fn begin(&self, credential: Credential, is_stale: bool) -> Result<Backup, BackupError> {
        let shared = Arc::clone(&self.shared);
        shared.link.rounds(Reached::Server, Instant::now() + TIMEOUT, |_| {}).await;
        // All pieces come from this server, also if the agent follows another one meanwhile.
        let server = shared.link.contact.borrow().server.clone().ok_or(ReadError::NoLeader)?;
        let id = super::replicator::random();
        let save = (Operation::Save(Save { id, is_stale }), credential);
        let index = Index(shared.link.send(&server, save, PIECE_LIMIT).await?.index);
        let (sender, pieces) = mpsc::channel(1);
        tokio::spawn(async move {
            loop {
                let piece = match shared
                    .link
                    .send(&server, Operation::NextSaved(id).own(), PIECE_LIMIT)
                    .await
                {
                    Ok(response) if !response.has_more => return,
                    Ok(response) => Ok(response.bytes),
                    Err(failure) => Err(failure.into()),
                };
                let has_failed = piece.is_err();
                if sender.send(piece).await.is_err() || has_failed {
                    return;
                }
            }
        });
        Ok(Backup { index, pieces })
    }

    async fn admit(&self, credential: Credential, origin: Uuid) -> Result<(), BackupError> {
        let request = |_| {
            (Operation::AdmitBackup(Bytes::copy_from_slice(origin.as_bytes())), credential.clone())
        };
        self.shared.link.call_repeatedly(request).await?;
        Ok(())
    }
}

impl Backups for ClientBackups {
    fn save(
        &self,
        credential: Credential,
        is_stale: bool,
    ) -> BoxFuture<'_, Result<Backup, BackupError>> {
        Box::pin(self.begin(credential, is_stale))
    }

    fn restore(&self, request: RestoreRequest) -> BoxFuture<'_, Result<Index, BackupError>> {
        let credential = request.credential.clone();
        Box::pin(self.restorer.restore(request, |origin| self.admit(credential, origin)))
    }
}
