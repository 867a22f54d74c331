//! Backups on a client agent: it passes on the archive of its server, and restores one by its own writes.

use super::Shared;
use super::link::Reached;
use crate::backups::restoring::{Destination, Restorer};
use crate::forward::route::TIMEOUT;
use crate::protocol::agents::{Operation, Save, Tokens};
use crate::protocol::authority;
use bytes::Bytes;
use catalog::RestoredAuthority;
use model::Index;
use pki::Key;
use rutter_core::{
    Backup, BackupError, Backups, BoxFuture, Credential, ReadError, RestoreRequest, SaveRequest,
};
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
    async fn begin(
        &self,
        SaveRequest { credential, is_stale, secret }: SaveRequest,
    ) -> Result<Backup, BackupError> {
        let shared = Arc::clone(&self.shared);
        shared.link.rounds(Reached::Server, Instant::now() + TIMEOUT, |_| {}).await;
        // All pieces come from this server, also if the agent follows another one meanwhile.
        let server = shared.link.contact.borrow().server.clone().ok_or(ReadError::NoLeader)?;
        let id = super::replicator::random();
        let secret = secret.map(|secret| Tokens { secrets: vec![secret.0.to_string()] });
        let save = (Operation::Save(Save { id, is_stale, secret }), credential);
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
}

impl Destination for ClientBackups {
    async fn admit(
        &self,
        credential: Credential,
        origin: Uuid,
    ) -> Result<RestoredAuthority, BackupError> {
        let request = |_| {
            (Operation::AdmitBackup(Bytes::copy_from_slice(origin.as_bytes())), credential.clone())
        };

        Ok(self.shared.link.call_repeatedly(request).await?.restored_authority())
    }

    async fn keep_key(&self, credential: Credential, key: Key) -> Result<(), BackupError> {
        let operation = Some(authority::Operation::KeepKey(Tokens { secrets: vec![key.pem()] }));
        let request = (Operation::Authority(authority::Request { operation }), credential);

        self.shared.link.call_repeatedly(|_| request.clone()).await?;
        Ok(())
    }
}

impl Backups for ClientBackups {
    fn save(&self, request: SaveRequest) -> BoxFuture<'_, Result<Backup, BackupError>> {
        Box::pin(self.begin(request))
    }

    fn restore(&self, request: RestoreRequest) -> BoxFuture<'_, Result<Index, BackupError>> {
        Box::pin(self.restorer.restore(request, self))
    }
}
