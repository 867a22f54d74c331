//! Backups of the catalog: `rutter snapshot` and `/v1/snapshot`.
//!
//! A server writes an archive from an immutable view of the catalog, and streams it as it goes. Any
//! node can restore an archive, because a restore consists of ordinary writes.
//!
//! | to find | look in |
//! |---|---|
//! | the files of an archive, and how it is verified | `archive`, `tar` |
//! | how an archive becomes entries of the log | `restoring`; what they do is in `catalog/restore` |
//! | what `init -restore` needs besides the catalog | `recovery` |
//! | the recovery secret on this server; how all servers get it | `secret_file`; `secret_exchange` |
//! | backups on a client agent | `client/backups`; the server's end is `pages` |
//!
//! Decision 0026.

mod archive;
mod pages;
mod recovery;
pub(crate) mod restoring;
mod secret_exchange;
mod secret_file;
mod tar;

use crate::authority::Signer;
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
    ReadError, RestoreRequest, SaveRequest, SecretHolder,
};
use std::io::{self, BufWriter, Write};
use std::sync::Arc;
use std::time::SystemTime;
use tokio::sync::{Semaphore, mpsc};
use tracing::warn;
use uuid::Uuid;

pub use archive::{Archive, ArchiveError, Provenance, inspect_archive};
pub(crate) use recovery::RecoverySource;
pub use recovery::{Recovery, RecoveryError};
pub(crate) use secret_exchange::SecretExchange;
pub use secret_file::RECOVERY_SECRET_FILE;

/// The most archives that a server writes at a time. Each has a thread, and keeps its view in memory.
const MAX_SAVES: usize = 4;

/// The size of the chunks in which an archive is sent.
const CHUNK_BYTES: usize = 256 << 10;

/// The backups of a server.
pub(crate) struct ServerBackups {
    reader: Arc<dyn CatalogReader>,
    consensus: Consensus,
    signer: Arc<Signer>,
    pub recovery: RecoverySource,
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

        if origin == own || view.restored_from() == Some(origin) {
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
    async fn begin(
        &self,
        SaveRequest { is_stale, secret, .. }: SaveRequest,
    ) -> Result<Backup, BackupError> {
        let permit = Arc::clone(&self.saves).try_acquire_owned().map_err(|_| BackupError::Busy)?;

        let view = if is_stale && self.reader.is_complete() {
            self.reader.view()
        } else {
            self.reader.current(Consistency::Consistent).await?
        };

        let secret = if secret.is_some() { secret } else { self.secret.current().await };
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
            if let Err(error) = archive::write(&view, provenance, sealed_key, &mut out) {
                // Usually the error is that the receiver has gone.
                let _ = sender.blocking_send(Err(refused(error)));
            }
            drop(permit);
        });

        Ok(Backup { index, chunks })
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

    async fn keep_key(&self, _: Credential, key: Key) -> Result<(), BackupError> {
        self.signer.keep_key(key).await.map_err(refused)
    }
}

impl Backups for ServerBackups {
    fn save(&self, request: SaveRequest) -> BoxFuture<'_, Result<Backup, BackupError>> {
        Box::pin(self.begin(request))
    }

    fn restore(&self, request: RestoreRequest) -> BoxFuture<'_, Result<Index, BackupError>> {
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
