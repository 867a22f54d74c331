//! Finds a program by its name.

use nix::unistd::{AccessFlags, access};
use std::path::PathBuf;

/// Where distributions install daemons. The `PATH` of cron and of ordinary users lacks these directories.
const SYSTEM_PATH: [&str; 3] = ["/usr/local/sbin", "/usr/sbin", "/sbin"];

/// The path of a program in `PATH` or in the directories of the system.
pub fn find_program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let directories = std::env::split_paths(&path).chain(SYSTEM_PATH.map(PathBuf::from));

    let mut candidates = directories.map(|directory| directory.join(name));
    candidates.find(|file| file.is_file() && access(file, AccessFlags::X_OK).is_ok())
}
