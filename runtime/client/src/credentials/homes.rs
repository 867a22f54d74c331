//! Finds a user's configuration directory, and lets root write there on that user's behalf.
//!
//! Source: the XDG Base Directory Specification; `sudo(8)`, "Environment".

use crate::flags::variable;
use nix::unistd::{self, Uid, User};
use std::path::{Path, PathBuf};

/// The directory for rutter's files of the user who runs this program.
pub(super) fn directory() -> Option<PathBuf> {
    if let Some(base) = variable("XDG_CONFIG_HOME").map(PathBuf::from)
        && base.is_absolute()
    {
        return Some(base.join("rutter"));
    }

    // Neither cloud-init nor a system service sets `HOME`.
    let home = match variable("HOME") {
        Some(home) => PathBuf::from(home),
        None => User::from_uid(Uid::effective()).ok()??.dir,
    };

    Some(directory_in(&home))
}

/// The default directory for rutter's files in a home directory.
pub(super) fn directory_in(home: &Path) -> PathBuf {
    home.join(".config/rutter")
}

/// The ordinary user who has called `sudo`, if this program runs as root that way.
pub(super) fn sudo_caller() -> Option<User> {
    if !Uid::effective().is_root() {
        return None;
    }

    let caller = User::from_name(&variable("SUDO_USER")?).ok()??;
    if caller.uid.is_root() { None } else { Some(caller) }
}

/// Runs `work` with the file permissions of the caller of `sudo` if `directory` is in that user's home.
///
/// The new files then belong to that user, and a symbolic link there cannot make root write somewhere else.
pub(super) fn as_owner_of<T>(directory: &Path, work: impl FnOnce() -> T) -> T {
    let Some(owner) = sudo_caller().filter(|caller| directory.starts_with(&caller.dir)) else {
        return work();
    };

    // Unlike `seteuid`, these calls affect only this thread.
    let own_group = unistd::setfsgid(owner.gid);
    let own_user = unistd::setfsuid(owner.uid);

    let result = work();

    unistd::setfsuid(own_user);
    unistd::setfsgid(own_group);

    result
}
