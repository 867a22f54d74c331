//! Backups of the catalog: `rutter snapshot` and `/v1/snapshot`.
//!
//! A server writes an archive from an immutable view of the catalog, and streams it as it goes. Any
//! node can restore an archive, because a restore consists of ordinary writes.
//!
//! | to find | look in |
//! |---|---|
//! | the files of an archive, and how it is verified | `archive` |
//! | how it is encrypted; the keys that open earlier archives | `encryption`; `keyring` |
//! | how an archive becomes entries of the log | `restoring`; what they do is in `catalog/restore` |
//! | what `init -restore` needs besides the catalog | `recovery` |
//! | the recovery secret on this server; how all servers get it | `secret_file`; `secret_exchange` |
//! | backups on a client agent | `client/backups`; the server's end is `pages` |
//!
//! Decision 0026.

mod archive;
mod encryption;
mod keyring;
mod pages;
mod recovery;
pub(crate) mod restoring;
mod secret_exchange;
mod secret_file;

use crate::authority::Signer;
use crate::protocol::backups::{BackupKey, BackupKeys, Envelope};
use bytes::Bytes;
use catalog::{RestoredAuthority, View};
use consensus::Consensus;
use model::acl::Secret;
use model::{Index, Timestamp};
use pages::Pages;
use pki::Key;
use restoring::{Destination, Restorer};
use rutter_core::{
    Backup, BackupError, Backups, BoxFuture, CatalogAccess, CatalogReader, Consistency, Credential,
    ReadError, RestoreRequest, Restored, SaveRequest, SecretHolder,
};
use std::io::{self, BufWriter, Write};
use std::sync::Arc;
use std::time::SystemTime;
use tokio::sync::{Semaphore, mpsc};
use tracing::warn;
use uuid::Uuid;

pub use archive::{Archive, ArchiveError, Provenance, decrypt_archive, inspect_archive};
pub(crate) use encryption::FileKey;
pub(crate) use recovery::RecoverySource;
pub use recovery::{Recovery, RecoveryError};
pub(crate) use secret_exchange::SecretExchange;
pub use secret_file::RECOVERY_SECRET_FILE;

/// The most archives that a server writes at a time. Each has a thread, and keeps its view in memory.
const MAX_SAVES: usize = 4;

/// The size of the chunks in which an archive is sent.
const CHUNK_BYTES: usize = 256 << 10;

/// What a secret encrypts in an archive.
#[derive(Clone, Copy)]
pub(crate) enum Coverage {
    Everything,
    /// For an agent of version 0.3, whose backups must not fail while the servers are upgraded first.
    KeysOnly,
}

/// The backups of a server.
pub(crate) struct ServerBackups {
    reader: Arc<dyn CatalogReader>,
    consensus: Consensus,
    signer: Arc<Signer>,
    recovery: RecoverySource,
    pub secret: SecretExchange,
    saves: Arc<Semaphore>,
    restorer: Restorer,
    /// The archives that client agents are fetching.
    pub pages: Pages,
}

impl ServerBackups {
    pub fn new(
        access: &CatalogAccess,
        consensus: Consensus,
        signer: Arc<Signer>,
        recovery: RecoverySource,
        secret: SecretExchange,
    ) -> ServerBackups {
        ServerBackups {
            reader: Arc::clone(&access.reader),
            consensus,
            signer,
            recovery,
            secret,
            saves: Arc::new(Semaphore::new(MAX_SAVES)),
            restorer: Restorer::new(Arc::clone(&access.writer)),
            pages: Pages::default(),
        }
    }

    /// Refuses the archive of another cluster if it would replace what clients have written to this one. Otherwise
    /// decides which certificate authority the cluster has after the restore.
    ///
    /// `origin` is the ID of the cluster that wrote the archive. A new cluster accepts any archive,
    /// and after that restore it also accepts further archives of the same origin.
    pub async fn admit(&self, origin: Uuid) -> Result<RestoredAuthority, BackupError> {
        let view = self.reader.current(Consistency::Default).await?;
        let own = self.cluster()?;

        // Without an authority there is nothing to keep, and the restore needs no newer format.
        let has_authority = matches!(view.authority(), Ok(Some(_)));
        let admitted =
            |choice| Ok(if has_authority { choice } else { RestoredAuthority::OfBackup });

        if [Some(own), view.restored_from(), view.access_restored_from()].contains(&Some(origin)) {
            return admitted(RestoredAuthority::OfCluster);
        }

        let data = tokio::task::spawn_blocking(move || view.data_of_clients()).await;
        let Some(data) = data.map_err(refused)? else { return admitted(RestoredAuthority::OfBoth) };

        Err(BackupError::Refused(format!(
            "the snapshot is of another cluster ({}, and this is {}), and this cluster has {data} of its own; nothing \
             changed. To replace all its data, use `rutter snapshot restore -force` or /v1/snapshot?force",
            origin.simple(),
            own.simple()
        )))
    }

    fn cluster(&self) -> Result<Uuid, ReadError> {
        self.consensus.status().cluster_id.map(Uuid::from_u128).ok_or(ReadError::NoLeader)
    }

    /// Starts a thread that writes an archive, and returns the receiver of its chunks.
    pub async fn begin(
        &self,
        SaveRequest { is_stale, secret, .. }: SaveRequest,
        coverage: Coverage,
    ) -> Result<Backup, BackupError> {
        let permit = Arc::clone(&self.saves).try_acquire_owned().map_err(|_| BackupError::Busy)?;

        let view = if is_stale && self.reader.is_complete() {
            self.reader.view()
        } else {
            self.reader.current(Consistency::Consistent).await?
        };

        let is_recovery = secret.is_none();
        let secret = if is_recovery { self.secret.current().await } else { secret };
        let envelope = match coverage {
            Coverage::Everything => self.new_envelope(secret.clone(), is_recovery).await?,
            Coverage::KeysOnly => None,
        };
        let sealed_key = match secret {
            Some(secret) => self.sealed_key(&view, secret).await?,
            None => None,
        };

        let time_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as u64);
        let term = self.consensus.status().term;
        let provenance = Provenance { cluster: self.cluster()?, term, time_ms };

        let (sender, chunks) = mpsc::channel(2);
        let index = view.index();
        let view = view.for_backup();
        tokio::task::spawn_blocking(move || {
            let mut out = BufWriter::with_capacity(CHUNK_BYTES, ChunkWriter(&sender));
            if let Err(error) = archive::write(&view, provenance, sealed_key, envelope, &mut out) {
                // Usually the error is that the receiver has gone.
                let _ = sender.blocking_send(Err(refused(error)));
            }
            drop(permit);
        });

        Ok(Backup { index, chunks })
    }

    /// The envelope and the key of a new archive; `None` if the cluster has never had a recovery secret.
    async fn new_envelope(
        &self,
        secret: Option<Secret>,
        is_recovery: bool,
    ) -> Result<Option<(Envelope, FileKey)>, BackupError> {
        let mut recovery_keys = self.secret.keys().await.map_err(unreadable_keyring)?;
        recovery_keys.retain(|key| key.is_recovery);

        let key = match (secret, recovery_keys.first()) {
            (Some(secret), _) => {
                let key = self.secret.derive_key(secret, self.cluster()?).await.map_err(refused)?;
                BackupKey { is_recovery, ..key }
            }
            // An operator who deletes the secret's file must not get plain archives for that.
            (None, Some(newest)) => newest.clone(),
            (None, None) => return Ok(None),
        };

        // A full disk must not prevent a backup, which the secret opens anyway.
        if let Err(error) = self.secret.share_keys(vec![key.clone()]).await {
            warn!(%error, "the key of the snapshot is not stored, so its restore may need the secret");
        }

        // Whoever has chosen a secret for one archive must not learn the keys of the others.
        let mut inherited = if is_recovery { recovery_keys } else { Vec::new() };
        inherited.push(key.clone());

        Envelope::seal(&key, inherited).map(Some).map_err(refused)
    }

    /// Opens an envelope with what this server has.
    async fn open_locally(&self, envelope: Envelope) -> Result<Option<FileKey>, BackupError> {
        let keys = self.secret.keys().await.map_err(unreadable_keyring)?;
        let stored = self.secret.stored().await;

        let opened = tokio::task::spawn_blocking(move || {
            let by_key = keys.iter().find_map(|key| envelope.open(key));

            // The secret may have served under an earlier ID of the cluster, from which no key was inherited.
            by_key.or_else(|| envelope.open_with_secret(&stored?.secret))
        });
        let content = opened.await.map_err(refused)?;

        Ok(content.and_then(|content| FileKey::from_slice(&content.file_key)))
    }

    /// Encrypts the key of the active root certificate with the operator's secret, for
    /// [`Archive::sealed_key`]. Returns an empty text if the cluster has no authority, and `None`
    /// if the key is lost.
    async fn sealed_key(&self, view: &View, secret: Secret) -> Result<Option<String>, BackupError> {
        let Ok(Some(authority)) = view.authority() else { return Ok(Some(String::new())) };

        let key = match self.signer.issuer(authority).await {
            Ok(issuer) => issuer.into_key(),
            Err(error) => {
                warn!(%error, "the snapshot is saved without the key of the active root");
                return Ok(None);
            }
        };

        let note = self.recovery.note();
        let sealed = tokio::task::spawn_blocking(move || key.seal(&note, &secret.0)).await;
        sealed.map_err(refused)?.map(Some).map_err(refused)
    }
}

impl Destination for ServerBackups {
    async fn admit(&self, _: Credential, origin: Uuid) -> Result<RestoredAuthority, BackupError> {
        self.admit(origin).await
    }

    async fn keeps_access(
        &self,
        _: Credential,
        origin: Uuid,
        index: Index,
    ) -> Result<bool, BackupError> {
        let view = self.reader.current(Consistency::Default).await?;

        let mut own = vec![self.cluster()?];
        own.extend(self.consensus.status().former_cluster.map(Uuid::from_u128));
        Ok(view.has_later_access_than(origin, index, &own))
    }

    async fn open_envelope(
        &self,
        _: Credential,
        envelope: Envelope,
    ) -> Result<FileKey, BackupError> {
        if let Some(key) = self.open_locally(envelope.clone()).await? {
            return Ok(key);
        }

        // This server may have joined or returned only moments ago.
        self.secret.compare_with_all().await;

        self.open_locally(envelope).await?.ok_or_else(|| {
            refused(
                "the snapshot is encrypted, and this cluster does not have its key; nothing changed. Give the secret \
                 that it was saved with, usually the recovery secret of its cluster, in `-secret-file` or in the header \
                 X-Rutter-Backup-Secret",
            )
        })
    }

    async fn keep_backup_keys(&self, _: Credential, keys: BackupKeys) -> Result<(), BackupError> {
        self.secret.share_keys(keys.keys).await.map_err(|error| {
            refused(format!("the keys of the snapshot cannot be stored: {error}; nothing changed"))
        })
    }

    async fn keep_key(&self, _: Credential, key: Key) -> Result<(), BackupError> {
        self.signer.keep_key(key).await.map_err(refused)
    }
}

impl Backups for ServerBackups {
    fn save(&self, request: SaveRequest) -> BoxFuture<'_, Result<Backup, BackupError>> {
        Box::pin(self.begin(request, Coverage::Everything))
    }

    fn restore(&self, request: RestoreRequest) -> BoxFuture<'_, Result<Restored, BackupError>> {
        Box::pin(self.restorer.restore(request, self))
    }

    fn secret_replaced_at(
        &self,
        _: Credential,
    ) -> BoxFuture<'_, Result<Option<Timestamp>, BackupError>> {
        Box::pin(async { Ok(self.secret.replaced_at().await) })
    }

    fn replace_secret(
        &self,
        secret: Option<Secret>,
    ) -> BoxFuture<'_, Result<Vec<SecretHolder>, BackupError>> {
        Box::pin(self.secret.replace(secret))
    }
}

fn refused(error: impl ToString) -> BackupError {
    BackupError::Refused(error.to_string())
}

fn unreadable_keyring(error: io::Error) -> BackupError {
    refused(format!(
        "the file recovery.keys in the server's data directory cannot be read: {error}; nothing changed"
    ))
}

/// Sends what is written as chunks, and blocks while the receiver is behind.
struct ChunkWriter<'s>(&'s mpsc::Sender<Result<Bytes, BackupError>>);

impl Write for ChunkWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Ok(Bytes::copy_from_slice(bytes)));
        sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
