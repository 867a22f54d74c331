//! The state of the file system that has a directory.

use nix::sys::statvfs::{FsFlags, statvfs};
use std::io;
use std::path::Path;

/// How many bytes this process can still write there; an error if the file system is mounted read-only.
pub fn room(directory: &Path) -> io::Result<u64> {
    let figures = statvfs(directory)?;
    if figures.flags().contains(FsFlags::ST_RDONLY) {
        return Err(io::ErrorKind::ReadOnlyFilesystem.into());
    }

    // Some file systems, such as ramfs, have no size.
    if figures.blocks() == 0 {
        return Ok(u64::MAX);
    }

    Ok(figures.blocks_available().saturating_mul(figures.fragment_size()))
}
