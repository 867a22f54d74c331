//! Files of backups. One gets its name only after it was synced and read back, so a file with that name is complete.

mod directory;
mod last;
mod schedule;

use cluster::{Archive, ArchiveError, RECOVERY_SECRET_FILE};
use config::{Config, Schedule};
use model::acl::Secret;
use os::files::Draft;
use rutter_core::{MAX_BACKUP_SECRET_BYTES, parse_backup_secret};
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};

pub use directory::BackupDirectory;
pub(crate) use last::LastBackup;
pub use rutter_core::BACKUP_SECRET_HEADER;
pub use schedule::Scheduled;

/// Verifies a whole archive.
pub fn inspect(file: impl Read) -> Result<Archive, ArchiveError> {
    cluster::inspect_archive(&mut BufReader::new(file))
}

/// Reads the secret of complete snapshots: the one line of a file, without the spaces and the marks of editors around it.
pub fn read_secret(path: &Path) -> io::Result<Secret> {
    let text = algorithms::text::read(File::open(path)?.take(4 * MAX_BACKUP_SECRET_BYTES as u64))?;

    parse_backup_secret(&text).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// `snapshot.secret_file`, unless it only names the recovery secret, as it does in the defaults of `init` and `join`.
pub(crate) fn own_secret_file(config: &Config, schedule: &Schedule) -> Option<PathBuf> {
    let recovery = config.data.as_ref().map(|data| data.join(RECOVERY_SECRET_FILE));
    schedule.secret_file.clone().filter(|file| Some(file) != recovery.as_ref())
}

/// An archive that is being written. It is removed if it is dropped.
pub struct Unverified(Draft);

impl Unverified {
    /// Creates `PATH.unverified`. Only its owner may read it, because it may have all secrets of the catalog.
    pub fn beside(path: &Path) -> io::Result<Unverified> {
        Draft::at(path.with_added_extension("unverified")).map(Unverified)
    }

    /// Syncs the file and reads it back.
    pub fn verify(&self) -> Result<Archive, ArchiveError> {
        self.0.file().sync_all()?;
        inspect(File::open(self.0.path())?)
    }

    /// Renames it durably, within its directory.
    pub fn keep_as(self, path: &Path) -> io::Result<()> {
        self.0.commit(path)
    }
}

impl Write for Unverified {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.file().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.file().flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_the_same_however_an_editor_has_saved_it() {
        let directory = tempfile::tempdir().unwrap();
        let read = |content: &str| {
            let path = directory.path().join("secret");
            std::fs::write(&path, content).unwrap();
            read_secret(&path).ok().map(|secret| secret.0.to_string())
        };

        for content in ["zwölf Wörter", "zwölf Wörter\n", "\u{feff}zwölf Wörter \r\n\r\n"] {
            assert_eq!(read(content).as_deref(), Some("zwölf Wörter"), "{content:?}");
        }
        for content in ["", " \n", "two\nlines", &"x".repeat(MAX_BACKUP_SECRET_BYTES + 1)] {
            assert_eq!(read(content), None, "{content:?}");
        }
    }
}
