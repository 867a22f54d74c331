//! The archives that client agents fetch from this server, a piece with each request.

use super::refused;
use bytes::Bytes;
use rutter_core::{Backup, BackupError};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// An archive is cancelled if its agent requests no piece for this long.
const IDLE_LIMIT: Duration = Duration::from_secs(60);

/// The archives by the random numbers that their agents chose, each with the time of its last request.
#[derive(Clone, Default)]
pub(crate) struct Pages(Arc<Mutex<HashMap<u64, (Backup, Instant)>>>);

impl Pages {
    /// Keeps an archive until its next piece is requested.
    pub fn keep(&self, id: u64, backup: Backup) {
        self.lock().insert(id, (backup, Instant::now()));
        let this = self.clone();
        tokio::spawn(async move {
            sleep(IDLE_LIMIT).await;
            this.lock().retain(|_, (_, requested)| requested.elapsed() < IDLE_LIMIT);
        });
    }

    /// The next piece of an archive; `None` at its end.
    pub async fn next(&self, id: u64) -> Result<Option<Bytes>, BackupError> {
        let kept = self.lock().remove(&id);
        let (mut backup, _) =
            kept.ok_or_else(|| refused("the server has cancelled the snapshot"))?;
        let piece = backup.pieces.recv().await.transpose()?;
        if piece.is_some() {
            self.keep(id, backup);
        }
        Ok(piece)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, (Backup, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
