//! The directory of scheduled backups, which often shares its disk with the log and must never fill it.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::{fs, io};

/// Where a node saves its scheduled backups.
#[derive(Clone)]
pub struct BackupDirectory {
    /// Its path.
    pub path: PathBuf,
    /// The node's data directory.
    pub data: Option<PathBuf>,
    /// The free space below which a server rejects writes.
    pub disk_reserve_bytes: u64,
    /// Whether the configuration asks for backups. Otherwise they are a server's default.
    pub is_configured: bool,
}

impl BackupDirectory {
    /// How many bytes the next backup may take. The directory must exist. Blocks.
    pub(super) fn room(&self) -> io::Result<u64> {
        let Some(data) = &self.data else { return Ok(u64::MAX) };
        if fs::metadata(data)?.dev() != fs::metadata(&self.path)?.dev() {
            return Ok(u64::MAX);
        }

        // The log is purged only after its next snapshot, which is written while the present ones still exist.
        let snapshots = fs::read_dir(data.join("snapshots")).into_iter().flatten().flatten();
        let snapshots: u64 = snapshots.filter_map(|file| Some(file.metadata().ok()?.len())).sum();

        // The second reserve lets the log grow until then.
        let for_log = self.disk_reserve_bytes.saturating_mul(2).saturating_add(snapshots);
        Ok(os::disk::room(data)?.saturating_sub(for_log))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backups_stop_before_the_server_would_reject_writes() {
        let data = tempfile::tempdir().unwrap();
        let free = os::disk::room(data.path()).unwrap();
        let room = |disk_reserve_bytes| {
            let path = data.path().to_owned();
            let data = Some(path.clone());
            BackupDirectory { path, data, disk_reserve_bytes, is_configured: false }.room().unwrap()
        };

        assert!(room(free / 8) > 0);
        assert_eq!(room(free / 4 * 3), 0);
    }
}
