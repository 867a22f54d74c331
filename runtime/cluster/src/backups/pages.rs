//! The archives that client agents fetch from this server, a chunk with each request.

use super::refused;
use algorithms::sync::lock;
use bytes::Bytes;
use rutter_core::{Backup, BackupError};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// An archive is cancelled if its agent requests no chunk for this long.
const IDLE_LIMIT: Duration = Duration::from_secs(60);

/// The archives that are being fetched, by the random IDs that their agents chose.
#[derive(Clone, Default)]
pub(crate) struct Pages(Arc<Mutex<HashMap<u64, Download>>>);

struct Download {
    backup: Backup,
    last_request: Instant,
}

impl Pages {
    /// Keeps an archive until its next chunk is requested, or until `IDLE_LIMIT` has passed.
    pub fn keep(&self, id: u64, backup: Backup) {
        self.lock().insert(id, Download { backup, last_request: Instant::now() });

        let this = self.clone();
        tokio::spawn(async move {
            sleep(IDLE_LIMIT).await;
            this.lock().retain(|_, download| download.last_request.elapsed() < IDLE_LIMIT);
        });
    }

    /// The next chunk of an archive; `None` at its end.
    pub async fn next(&self, id: u64) -> Result<Option<Bytes>, BackupError> {
        // The archive is taken out, so that the lock is not held while the chunk is awaited.
        let Some(Download { mut backup, .. }) = self.lock().remove(&id) else {
            return Err(refused("the server has cancelled the snapshot"));
        };

        let chunk = backup.chunks.recv().await.transpose()?;
        if chunk.is_some() {
            self.keep(id, backup);
        }

        Ok(chunk)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, Download>> {
        lock(&self.0)
    }
}
