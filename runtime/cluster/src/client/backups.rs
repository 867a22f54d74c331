//! Backups on a client agent: it passes on the archive of its server, and restores one by its own writes.

use super::ClientState;
use super::api::PAGE_LIMIT;
use super::link::Reached;
use crate::backups::FileKey;
use crate::backups::restoring::{Destination, Restorer};
use crate::forward::route::TIMEOUT;
use crate::protocol::agents::{Cause, Operation, RpcFailure, Save, Tokens};
use crate::protocol::authority;
use crate::protocol::backups::{BackupKeys, BackupOrigin, Envelope};
use bytes::Bytes;
use catalog::RestoredAuthority;
use model::acl::Secret;
use model::{Index, Timestamp};
use pki::Key;
use rutter_core::{
    Backup, BackupError, Backups, BoxFuture, Credential, ReadError, RestoreRequest, Restored,
    SaveRequest, SecretHolder,
};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::time::Instant;
use uuid::Uuid;

/// The backups of a client agent.
pub(super) struct ClientBackups {
    pub shared: Arc<ClientState>,
    pub restorer: Restorer,
}

impl ClientBackups {
    /// Begins a backup at the server, and starts a task that passes its chunks on.
    async fn begin(&self, request: SaveRequest) -> Result<Backup, BackupError> {
        let SaveRequest { credential, is_stale, secret } = request;
        let shared = Arc::clone(&self.shared);

        // All chunks come from this server, also if the agent follows another one meanwhile.
        shared.link.rounds(Reached::Server, Instant::now() + TIMEOUT, |_| {}).await;
        let server = shared.link.server().ok_or(ReadError::NoLeader)?;

        let id = super::replicator::random();
        let secret = secret.map(|secret| Tokens { secrets: vec![secret.0.to_string()] });
        let save = Operation::Save(Save { id, is_stale, secret, reads_encrypted: true })
            .authorized_by(credential);
        let index = Index(shared.link.send(&server, save, PAGE_LIMIT).await?.index);

        let (sender, chunks) = mpsc::channel(1);
        tokio::spawn(shared.pass_pages(server, id, sender));
        Ok(Backup { index, chunks })
    }
}

impl Destination for ClientBackups {
    async fn admit(
        &self,
        credential: Credential,
        origin: Uuid,
    ) -> Result<RestoredAuthority, BackupError> {
        let request = |_| {
            Operation::AdmitBackup(Bytes::copy_from_slice(origin.as_bytes()))
                .authorized_by(credential.clone())
        };

        Ok(self.shared.link.call_repeatedly(request).await?.restored_authority())
    }

    async fn keeps_access(
        &self,
        credential: Credential,
        origin: Uuid,
        index: Index,
    ) -> Result<bool, BackupError> {
        let backup = BackupOrigin { cluster: origin.as_bytes().into(), index: index.0 };
        let request = Operation::KeepsAccess(backup).authorized_by(credential);

        match self.shared.link.call_repeatedly(|_| request.clone()).await {
            Ok(response) => Ok(response.keeps_access),
            // A server of 0.3 could not apply such a restore either.
            Err(failure) if failure.cause() == Cause::Unsupported => Ok(false),
            Err(failure) => Err(failure.into()),
        }
    }

    async fn open_envelope(
        &self,
        credential: Credential,
        envelope: Envelope,
    ) -> Result<FileKey, BackupError> {
        let request = Operation::OpenBackup(envelope).authorized_by(credential);
        let response = self.shared.link.call_repeatedly(|_| request.clone()).await?;

        FileKey::from_slice(&response.bytes).ok_or_else(|| RpcFailure::too_new().into())
    }

    async fn keep_backup_keys(
        &self,
        credential: Credential,
        keys: BackupKeys,
    ) -> Result<(), BackupError> {
        let request = Operation::KeepBackupKeys(keys).authorized_by(credential);

        match self.shared.link.call_repeatedly(|_| request.clone()).await {
            // A server of 0.3 has no keyring, so the next restore needs the secret again.
            Err(failure) if failure.cause() != Cause::Unsupported => Err(failure.into()),
            _ => Ok(()),
        }
    }

    async fn keep_key(&self, credential: Credential, key: Key) -> Result<(), BackupError> {
        let operation = Some(authority::Operation::KeepKey(Tokens { secrets: vec![key.pem()] }));
        let request =
            Operation::Authority(authority::Request { operation }).authorized_by(credential);

        self.shared.link.call_repeatedly(|_| request.clone()).await?;
        Ok(())
    }
}

impl Backups for ClientBackups {
    fn save(&self, request: SaveRequest) -> BoxFuture<'_, Result<Backup, BackupError>> {
        Box::pin(self.begin(request))
    }

    fn restore(&self, request: RestoreRequest) -> BoxFuture<'_, Result<Restored, BackupError>> {
        Box::pin(self.restorer.restore(request, self))
    }

    fn secret_replaced_at(
        &self,
        credential: Credential,
    ) -> BoxFuture<'_, Result<Option<Timestamp>, BackupError>> {
        Box::pin(async move {
            let request = |_| Operation::SecretReplacedAt(()).authorized_by(credential.clone());
            Ok(self.shared.link.call_repeatedly(request).await?.clock_ms.map(Timestamp))
        })
    }

    fn replace_secret(
        &self,
        _: Option<Secret>,
    ) -> BoxFuture<'_, Result<Vec<SecretHolder>, BackupError>> {
        let refusal = "this is a client agent, which must not learn the secret; nothing changed. Run the command on a \
                       server, or with an operator's credentials";
        Box::pin(async { Err(BackupError::Refused(refusal.to_owned())) })
    }
}
