//! Files that are replaced durably, and that only their owner may read unless the caller sets another mode.
//!
//! A file is written under another name, synced and renamed, and then its directory is synced. So after a crash it is the
//! old one or the new one. [`replace`] does all of that; a caller with steps in between uses its [`Draft`].

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// The bits of a mode for the group and for other users.
pub const OF_OTHERS: u32 = 0o077;

const DRAFT_PREFIX: &str = ".rutter-";
const DRAFT_SUFFIX: &str = ".new";

/// Replaces or creates a file with mode 600, and creates its directory if that is missing.
///
/// # Errors
/// The file is the old one, or the new one if only the last sync failed.
pub fn replace(path: &Path, content: impl AsRef<[u8]>) -> io::Result<()> {
    if !directory_of(path).is_dir() {
        create_directory(directory_of(path))?;
    }
    Draft::beside(path)?.with(content)?.commit(path)
}

/// Checks that [`replace`] can write this path now, and leaves nothing behind.
pub fn check_replaceable(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Err(ErrorKind::IsADirectory.into());
    }
    // The first name that would be created.
    let first = path.ancestors().find(|it| directory_of(it).exists()).unwrap_or(path);
    Draft::beside(first).map(drop)
}

/// A new file with mode 600 that does not have its final name yet. It is removed when dropped.
#[derive(Debug)]
pub struct Draft {
    /// Empty once the file must stay.
    path: PathBuf,
    file: File,
}

impl Draft {
    /// Creates one with a unique name in the directory of `destination`, so that several writers do not interfere.
    pub fn beside(destination: &Path) -> io::Result<Draft> {
        let unique = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
        let name = format!("{DRAFT_PREFIX}{unique:016x}{DRAFT_SUFFIX}");

        Draft::at(directory_of(destination).join(name))
    }

    /// Whether [`Draft::beside`] gives a file this name. A killed process can leave one behind.
    pub fn is_unique_name(name: &str) -> bool {
        name.starts_with(DRAFT_PREFIX) && name.ends_with(DRAFT_SUFFIX)
    }

    /// Creates one at this path, in place of what a killed process has left there. A link is not followed.
    pub fn at(path: impl Into<PathBuf>) -> io::Result<Draft> {
        let path = path.into();
        match fs::remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let file = private().append(true).create_new(true).open(&path)?;
        Ok(Draft { path, file })
    }

    /// Appends to the file.
    pub fn with(mut self, content: impl AsRef<[u8]>) -> io::Result<Draft> {
        self.file.write_all(content.as_ref())?;
        Ok(self)
    }

    /// The file, opened for appending.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Its present path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Makes it the file `destination`, durably. Both must be in one directory.
    pub fn commit(self, destination: &Path) -> io::Result<()> {
        self.rename(destination)?;
        sync_name(destination)
    }

    /// Like [`Draft::commit`], but returns `AlreadyExists` instead of replacing a file.
    pub fn commit_new(self, destination: &Path) -> io::Result<()> {
        self.file.sync_all()?;
        fs::hard_link(&self.path, destination)?;
        drop(self);
        sync_name(destination)
    }

    /// Like [`Draft::commit`], but the caller syncs the directory. After an error, `destination` is unchanged.
    pub fn rename(mut self, destination: &Path) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.path, destination)?;
        self.path.clear();
        Ok(())
    }

    /// Syncs the file and leaves it at its present path.
    pub fn keep(mut self) -> io::Result<()> {
        self.file.sync_all()?;
        self.path.clear();
        Ok(())
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if !self.path.as_os_str().is_empty() {
            // A file that remains is never read.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Options with which a new file gets mode 600.
pub fn private() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(0o600);
    options
}

/// Creates a directory with mode 700, and its parents with the usual mode, durably. An existing one keeps its mode.
///
/// Its name is synced even if it exists: the process that created it may have been killed before that.
pub fn create_directory(directory: &Path) -> io::Result<()> {
    create_with_parents(directory, 0o700)
}

fn create_with_parents(directory: &Path, mode: u32) -> io::Result<()> {
    if !directory.is_dir() && directory_of(directory) != directory {
        create_with_parents(directory_of(directory), 0o777)?;
        match DirBuilder::new().mode(mode).create(directory) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
    }
    sync_name(directory)
}

/// Removes the permissions of the group and of other users from a file or directory.
pub fn restrict(path: &Path) -> io::Result<()> {
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & OF_OTHERS == 0 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode & !OF_OTHERS))
}

/// Like [`restrict`], also for all that a directory contains, except links. Continues after an error.
pub fn restrict_all(path: &Path) -> io::Result<()> {
    let mut result = restrict(path);
    for entry in fs::read_dir(path).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| !kind.is_symlink()) {
            result = result.and(restrict_all(&entry.path()));
        }
    }
    result.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Makes the creation, renaming or removal of `path` durable, by syncing its directory.
pub fn sync_name(path: &Path) -> io::Result<()> {
    match File::open(directory_of(path)).and_then(|directory| directory.sync_all()) {
        // This process may not read the directory, or its file system cannot sync one.
        Err(error) if matches!(error.raw_os_error(), Some(libc::EACCES | libc::EINVAL)) => Ok(()),
        synced => synced,
    }
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Reads an archive that a user has named, which may be a pipe.
pub fn read_archive(path: &Path) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;

    algorithms::input::archive(&file, file.metadata()?.len())
}

/// Whether a file exists and is not empty. A crash of the machine or a full disk can leave an empty file behind.
pub fn has_content(file: &Path) -> bool {
    fs::metadata(file).is_ok_and(|found| found.len() > 0)
}

/// Whether an error means that the disk is full or read-only. That passes, and an agent works meanwhile.
pub fn is_unwritable(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};

    matches!(error.kind(), StorageFull | QuotaExceeded | ReadOnlyFilesystem)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn a_replaced_file_and_its_new_directory_are_private() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("a/b/file");
        replace(&file, "old").unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
        replace(&file, "new").unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"new");
        assert_eq!((mode(&file), mode(directory_of(&file))), (0o600, 0o700));
        assert_eq!(fs::read_dir(directory_of(&file)).unwrap().count(), 1);
    }

    #[test]
    fn a_path_is_checked_without_creating_anything() {
        let root = tempfile::tempdir().unwrap();
        let check = |path| check_replaceable(&root.path().join(path)).map_err(|it| it.kind());
        replace(&root.path().join("file"), "old").unwrap();
        assert_eq!([check("file"), check("new"), check("a/b/new")], [Ok(()); 3]);
        assert_eq!(check("file/a/new"), Err(ErrorKind::NotADirectory));
        assert_eq!(check("."), Err(ErrorKind::IsADirectory));
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_draft_that_is_not_committed_changes_nothing() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("file");
        let link = root.path().join("link");
        replace(&file, "old").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        let refused = Draft::at(link).unwrap().with("new").unwrap().commit_new(&file);
        assert_eq!(refused.unwrap_err().kind(), ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&file).unwrap(), b"old");
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
    }
}
