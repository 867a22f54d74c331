//! The users and groups of this machine.

use nix::unistd::{Group, User};

/// The number of a user, given as that or by name.
pub fn user_id(name: &str) -> Option<u32> {
    name.parse().ok().or_else(|| Some(User::from_name(name).ok()??.uid.as_raw()))
}

/// The number of a group, given as that or by name.
pub fn group_id(name: &str) -> Option<u32> {
    name.parse().ok().or_else(|| Some(Group::from_name(name).ok()??.gid.as_raw()))
}
