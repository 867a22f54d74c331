//! Remembers this node's last backup for `rutter status`, and announces it to the other members.
//!
//! The time travels in a gossip tag, so that it is known without a leader and after this node has failed, which is when an
//! operator needs it. It is not stored: after a restart, only the files of scheduled backups are found again.

use gossip::Gossip;
use jiff::Timestamp;
use model::acl::Secret;
use rutter_core::{
    Backup, BackupError, Backups, BoxFuture, CompletedBackup, Credential, RestoreRequest, Restored,
    SaveRequest, SecretHolder,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tracing::debug;

/// The shortest time between two announcements, each of which reaches every member.
const ANNOUNCEMENT_INTERVAL: Duration = Duration::from_secs(10);

/// This node's last backup. Clones share it.
#[derive(Clone, Default)]
pub struct LastBackup(watch::Sender<Option<CompletedBackup>>);

impl LastBackup {
    pub fn get(&self) -> Option<CompletedBackup> {
        *self.0.borrow()
    }

    pub fn record(&self, backup: CompletedBackup) {
        self.0.send_replace(Some(backup));
    }

    /// Wraps `backups` so that each archive that is read to its end is recorded.
    pub fn recording(&self, backups: Arc<dyn Backups>) -> Arc<dyn Backups> {
        Arc::new(Recording { backups, last: self.clone() })
    }

    /// Keeps the gossip tag current. Never returns.
    pub async fn announce(self, gossip: Gossip) {
        let mut changes = self.0.subscribe();

        loop {
            let last = *changes.borrow_and_update();
            if let Some(backup) = last {
                if let Err(error) = gossip.set_extra_tags(cluster::backup_tags(backup)) {
                    debug!(%error, "the last backup is not announced");
                }
                tokio::time::sleep(ANNOUNCEMENT_INTERVAL).await;
            }

            changes.changed().await.expect("this task holds a sender");
        }
    }

    /// Passes an archive on, and records it unless it fails or its reader goes away.
    fn record_at_end(self, mut backup: Backup) -> Backup {
        let (sender, chunks) = mpsc::channel(1);
        let index = backup.index;

        tokio::spawn(async move {
            // There is room again only when the reader has taken the previous chunk.
            while let Ok(room) = sender.reserve().await {
                match backup.chunks.recv().await {
                    Some(Ok(chunk)) => room.send(Ok(chunk)),
                    Some(Err(error)) => return room.send(Err(error)),
                    None => {
                        let time_s = Timestamp::now().as_second();
                        return self.record(CompletedBackup { time_s, is_scheduled: false });
                    }
                }
            }
        });

        Backup { index, chunks }
    }
}

struct Recording {
    backups: Arc<dyn Backups>,
    last: LastBackup,
}

impl Backups for Recording {
    fn save(&self, request: SaveRequest) -> BoxFuture<'_, Result<Backup, BackupError>> {
        Box::pin(async move {
            let backup = self.backups.save(request).await?;
            Ok(self.last.clone().record_at_end(backup))
        })
    }

    fn restore(&self, request: RestoreRequest) -> BoxFuture<'_, Result<Restored, BackupError>> {
        self.backups.restore(request)
    }

    fn secret_replaced_at(
        &self,
        credential: Credential,
    ) -> BoxFuture<'_, Result<Option<model::Timestamp>, BackupError>> {
        self.backups.secret_replaced_at(credential)
    }

    fn replace_secret(
        &self,
        secret: Option<Secret>,
    ) -> BoxFuture<'_, Result<Vec<SecretHolder>, BackupError>> {
        self.backups.replace_secret(secret)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Index;

    #[tokio::test]
    async fn only_a_complete_archive_counts() {
        for chunk in [Ok("archive".into()), Err(BackupError::Busy)] {
            let (sender, chunks) = mpsc::channel(1);
            sender.send(chunk.clone()).await.unwrap();
            drop(sender);

            let last = LastBackup::default();
            let mut backup = last.clone().record_at_end(Backup { index: Index(1), chunks });
            tokio::task::yield_now().await;
            assert_eq!(last.get(), None, "nobody has read it yet");

            assert_eq!(backup.chunks.recv().await.as_ref(), Some(&chunk));
            assert_eq!(backup.chunks.recv().await, None);
            assert_eq!(last.get().is_some(), chunk.is_ok());
        }
    }
}
