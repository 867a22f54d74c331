//! Files of backups. One gets its name only after it was synced and read back, so a file with that name is complete.

mod schedule;

use cluster::{Archive, ArchiveError};
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

pub use schedule::{Schedule, Scheduled};

/// Verifies a whole archive.
pub fn inspect(file: File) -> Result<Archive, ArchiveError> {
    cluster::inspect_archive(&mut BufReader::new(file))
}

/// An archive that is being written. It is removed if it is dropped.
pub struct Unverified {
    path: PathBuf,
    file: File,
}

impl Unverified {
    /// Creates `PATH.unverified`. Only its owner may read it, because it has all secrets of the catalog.
    pub fn beside(path: &Path) -> io::Result<Unverified> {
        let path = path.with_added_extension("unverified");
        // A process that was killed has left it. If it cannot be removed, creating it fails too.
        let _ = fs::remove_file(&path);
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
        Ok(Unverified { path, file })
    }

    /// Syncs the file and reads it back.
    pub fn verify(&self) -> Result<Archive, ArchiveError> {
        self.file.sync_all()?;
        inspect(File::open(&self.path)?)
    }

    /// Renames it durably, within its directory.
    pub fn keep_as(self, path: &Path) -> io::Result<()> {
        fs::rename(&self.path, path)?;
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
    }
}

impl Write for Unverified {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Drop for Unverified {
    fn drop(&mut self) {
        // After `keep_as` it does not exist.
        let _ = fs::remove_file(&self.path);
    }
}
