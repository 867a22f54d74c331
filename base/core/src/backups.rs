//! Saves and restores the whole catalog, as archives that are streamed in chunks (decision 0026).

use crate::{BoxFuture, CatalogReader, Credential, ReadError, Subscription, WriteError};
use bytes::Bytes;
use catalog::{Protection, Watch};
use model::acl::Secret;
use model::{Author, Index, Timestamp};
use std::sync::Arc;
use tokio::sync::mpsc::Receiver;

/// Saves and restores the catalog of this node's datacenter.
pub trait Backups: Send + Sync {
    /// Begins an archive.
    fn save(&self, request: SaveRequest) -> BoxFuture<'_, Result<Backup, BackupError>>;

    /// Replaces the catalog by an archive, once all of it is verified.
    fn restore(&self, request: RestoreRequest) -> BoxFuture<'_, Result<Restored, BackupError>>;

    /// When the recovery secret was last replaced: 0 for the secret of `rutter init`, and `None` if there is no secret.
    fn secret_replaced_at(
        &self,
        credential: Credential,
    ) -> BoxFuture<'_, Result<Option<Timestamp>, BackupError>>;

    /// Stores a new recovery secret on a majority of the servers; the others fetch it later. Without a secret, it only
    /// checks that this is possible now. The caller checks the permissions, and a client agent refuses.
    fn replace_secret(
        &self,
        secret: Option<Secret>,
    ) -> BoxFuture<'_, Result<Vec<SecretHolder>, BackupError>>;
}

/// What is known about the recovery secret of one server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecretHolder {
    /// The address of its server port.
    pub address: String,
    /// Whether it has the same secret as the responding server.
    pub is_current: bool,
    /// The file with another secret, if its scheduled backups use one.
    pub secret_file: Option<String>,
}

/// The most bytes of a secret for backups.
pub const MAX_BACKUP_SECRET_BYTES: usize = 1024;

/// A text is not a secret for backups.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it must have one line of text, of at most {MAX_BACKUP_SECRET_BYTES} bytes")]
pub struct InvalidBackupSecret;

/// The one line of a text, without the spaces and the marks of editors around it.
pub fn parse_backup_secret(text: &str) -> Result<Secret, InvalidBackupSecret> {
    let secret = text.trim_start_matches('\u{feff}').trim();

    if secret.is_empty()
        || secret.len() > MAX_BACKUP_SECRET_BYTES
        || secret.contains(char::is_control)
    {
        return Err(InvalidBackupSecret);
    }
    Ok(Secret(secret.into()))
}

/// The header of HTTP with the secret that encrypts an archive.
pub const BACKUP_SECRET_HEADER: &str = "x-rutter-backup-secret";

/// A backup that was written to its end. Later backups compare as greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CompletedBackup {
    /// When it was made, in seconds since 1970.
    pub time_s: i64,
    /// Whether the node saved and verified it by its schedule. Otherwise a client downloaded it.
    pub is_scheduled: bool,
}

/// Which archive to save.
#[derive(Debug, Clone)]
pub struct SaveRequest {
    /// The permissions of whoever saves it.
    pub credential: Credential,
    /// Whether it has what a server has now. Otherwise it has every acknowledged write, and needs a leader.
    pub is_stale: bool,
    /// Encrypts the archive in place of the recovery secret. Without either, it is plain and lacks the key of the root.
    pub secret: Option<Secret>,
}

/// An archive that is written while it is read. Dropping it cancels that.
#[derive(Debug)]
pub struct Backup {
    /// The index of the catalog in it.
    pub index: Index,
    /// Its bytes. After an error it is incomplete.
    pub chunks: Receiver<Result<Bytes, BackupError>>,
}

/// Decides whether an archive with this protection is restored, and returns whether the cluster's ACL settings must remain.
pub type ProtectionCheck = Box<dyn FnOnce(Protection) -> Result<bool, BackupError> + Send>;

/// An archive to restore.
pub struct RestoreRequest {
    /// Its bytes.
    pub chunks: Receiver<Bytes>,
    /// Who restores it.
    pub author: Author,
    /// Their permissions.
    pub credential: Credential,
    /// Whether an archive of another cluster replaces the data of this one.
    pub force: bool,
    /// The secret with which the archive was saved. The cluster's own archives need none, but without it the key of the
    /// root is not restored.
    pub secret: Option<Secret>,
    /// Called once the archive is verified, before anything changes.
    pub check: ProtectionCheck,
}

/// The result of a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Restored {
    /// Whether revoked access is valid again, because a server cannot read the format that would have prevented that.
    pub revives_access: bool,
}

/// Why an archive was not saved or restored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// The catalog could not be read. Nothing changed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The log did not take the archive. Nothing changed, unless the outcome is unknown.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// Too many archives are being saved or restored. Nothing changed; retry later.
    #[error("too many snapshots are being saved or restored, try again later")]
    Busy,
    /// It cannot be done, for this reason. Nothing changed.
    #[error("{0}")]
    Refused(String),
}

/// Reports restores to those who keep rows in the catalog and must then write them again.
pub struct Restores {
    reader: Arc<dyn CatalogReader>,
    subscription: Subscription,
    last: Index,
}

impl Restores {
    /// Follows the restores from now on.
    pub fn of(reader: &Arc<dyn CatalogReader>) -> Restores {
        let subscription = reader.subscribe(&[Watch::Everything]);
        Restores { reader: Arc::clone(reader), subscription, last: reader.view().tables().restored }
    }

    /// Waits for the next restore. If the future is dropped, none is missed.
    pub async fn next(&mut self) {
        loop {
            self.subscription.changed().await;
            let now = self.reader.view().tables().restored;
            if std::mem::replace(&mut self.last, now) != now {
                return;
            }
        }
    }
}
