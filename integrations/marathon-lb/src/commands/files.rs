//! Writes files that others have set up, and may have linked or mounted.

use os::files::Draft;
use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

/// The mode of a file that replaces none.
const NEW_MODE: u32 = 0o644;

/// Gives a file new content at once, by a rename. It keeps its owner, and its mode unless one is given; a link stays.
///
/// A file that is a mount point, or in a directory that cannot be written, is changed in place.
pub fn replace_file(path: &Path, content: &[u8], mode: Option<u32>) -> Result<(), String> {
    let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let present = fs::metadata(&target).ok();
    if present.as_ref().is_some_and(|present| !present.is_file()) {
        return Err(format!("{}: it is not a regular file", path.display()));
    }
    let by_rename = || {
        let draft = Draft::beside(&target)?.with(content)?;
        let file = draft.file();
        if let Some(present) = &present {
            // Only root can give a file away.
            let _ = fchown(file, Some(present.uid()), Some(present.gid()));
        }
        let mode = mode.or(present.as_ref().map(|present| present.mode() & 0o777));
        file.set_permissions(Permissions::from_mode(mode.unwrap_or(NEW_MODE)))?;
        draft.commit(&target)
    };
    let is_fixed = |error: &io::Error| {
        use ErrorKind::{CrossesDevices, PermissionDenied, ReadOnlyFilesystem, ResourceBusy};
        matches!(
            error.kind(),
            CrossesDevices | PermissionDenied | ReadOnlyFilesystem | ResourceBusy
        )
    };
    let written = match by_rename() {
        Err(error) if present.is_some() && is_fixed(&error) => overwrite(&target, content),
        written => written,
    };
    written.map_err(|error| format!("{}: {error}", path.display()))
}

/// Changes a file in place. It is not emptied first, so that its last content fits again if the disk is full.
fn overwrite(path: &Path, content: &[u8]) -> io::Result<()> {
    let write = |content: &[u8]| {
        let mut file = OpenOptions::new().write(true).open(path)?;
        file.write_all(content)?;
        file.set_len(content.len() as u64)?;
        file.sync_all()
    };
    let last = fs::read(path)?;
    write(content).inspect_err(|_| drop(write(&last)))
}
