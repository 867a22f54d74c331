//! Backups of the catalog: `rutter snapshot` and `/v1/snapshot`.
//!
//! A server writes an archive from an immutable view while it is sent. Any node restores one, by ordinary writes.
//!
//! | to find | look in |
//! |---|---|
//! | the files of an archive, and how it is verified | `archive`, `tar` |
//! | how an archive becomes entries of the log | `restoring`; what they do is in `catalog/restore` |
//! | the same on a client agent | `client/backups`; the server's end is `pages` |
//!
//! Decision 0026.

mod archive;
mod pages;
pub(crate) mod restoring;
mod tar;

use bytes::Bytes;
use consensus::Consensus;
use model::Index;
use pages::Pages;
use restoring::Restorer;
use rutter_core::{
    Backup, BackupError, Backups, BoxFuture, CatalogAccess, Consistency, Credential, ReadError,
    Reader, RestoreRequest,
};
use std::io::{self, BufWriter, Write};
use std::sync::Arc;
use std::time::SystemTime;
use tokio::sync::{Semaphore, mpsc};
use uuid::Uuid;

pub use archive::{Archive, ArchiveError, Provenance, inspect_archive};

/// The most archives that a server writes at a time. Each has a thread, and keeps its view in memory.
const MAX_SAVES: usize = 4;

/// The size of the pieces in which an archive is sent.
const PIECE_BYTES: usize = 256 << 10;

/// The backups of a server.
pub(crate) struct ServerBackups {
    reader: Arc<dyn Reader>,
    consensus: Consensus,
    saves: Arc<Semaphore>,
    restorer: Restorer,
    /// The archives that client agents are fetching.
    pub pages: Pages,
}

impl ServerBackups {
    pub fn new(access: &CatalogAccess, consensus: Consensus) -> ServerBackups {
        ServerBackups {
            reader: Arc::clone(&access.reader),
            consensus,
            saves: Arc::new(Semaphore::new(MAX_SAVES)),
            restorer: Restorer::new(Arc::clone(&access.writer)),
            pages: Pages::default(),
        }
    }

    /// Refuses the archive of another cluster if it would replace what clients have written to this one.
    ///
    /// So a new cluster accepts any archive, and afterwards the others of the same origin.
    pub async fn admit(&self, origin: Uuid) -> Result<(), BackupError> {
        let view = self.reader.current(Consistency::Default).await?;
        let own = self.cluster()?;
        if origin == own || view.restored_from() == Some(origin) {
            return Ok(());
        }
        let Some(data) =
            tokio::task::spawn_blocking(move || view.data_of_clients()).await.map_err(refused)?
        else {
            return Ok(());
        };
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

    async fn begin(&self, is_stale: bool) -> Result<Backup, BackupError> {
        let permit = Arc::clone(&self.saves).try_acquire_owned().map_err(|_| BackupError::Busy)?;
        let view = match is_stale && self.reader.is_complete() {
            true => self.reader.view(),
            false => self.reader.current(Consistency::Consistent).await?,
        };
        let time_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as u64);
        let term = self.consensus.status().term;
        let provenance = Provenance { cluster: self.cluster()?, term, time_ms };
        let (sender, pieces) = mpsc::channel(2);
        let (index, view) = (view.index(), view.for_backup());
        tokio::task::spawn_blocking(move || {
            let mut out = BufWriter::with_capacity(PIECE_BYTES, Sending(&sender));
            if let Err(error) = archive::write(&view, provenance, &mut out) {
                // Usually the error is that the receiver has gone.
                let _ = sender.blocking_send(Err(refused(error)));
            }
            drop(permit);
        });
        Ok(Backup { index, pieces })
    }
}

impl Backups for ServerBackups {
    fn save(&self, _: Credential, is_stale: bool) -> BoxFuture<'_, Result<Backup, BackupError>> {
        Box::pin(self.begin(is_stale))
    }

    fn restore(&self, request: RestoreRequest) -> BoxFuture<'_, Result<Index, BackupError>> {
        Box::pin(self.restorer.restore(request, |origin| self.admit(origin)))
    }
}

fn refused(error: impl ToString) -> BackupError {
    BackupError::Refused(error.to_string())
}

/// Sends what is written as pieces, and blocks while the receiver is behind.
struct Sending<'s>(&'s mpsc::Sender<Result<Bytes, BackupError>>);

impl Write for Sending<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Ok(Bytes::copy_from_slice(bytes)));
        sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
