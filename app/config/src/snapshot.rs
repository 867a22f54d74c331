//! The block `snapshot`: scheduled backups.

use crate::keys::own;
use gocompat::settings::{Diagnostic, Key};
use gocompat::tree::Tree;
use integration::block;
use std::path::PathBuf;
use std::time::Duration;

const PATH: Key = Key::text(
    "path",
    "the directory of the files, which is created; it should not be on the disk of the data directory",
);

const INTERVAL: Key = Key::duration(
    "interval",
    "the time between two snapshots; less loses fewer writes, and reads the whole catalog more often",
    Duration::from_secs(3600),
    Duration::from_secs(1),
    Duration::from_secs(365 * 24 * 3600),
);

const KEEP: Key = Key::whole(
    "keep",
    "how many files of this node and cluster are kept; the oldest are removed",
    30,
    1,
    100_000,
);

const TOKEN: Key = Key::text_or(
    "token",
    "with ACLs on a client agent, the secret of a token with `acl = \"write\"`; without it, the agent's own permissions",
    "",
);

const SECRET_FILE: Key = Key::text_or(
    "secret_file",
    "a file with one line of text, which encrypts the cluster's keys in each snapshot in place of the recovery secret",
    "",
);

pub(super) const KEYS: &[Key] = &[PATH, INTERVAL, KEEP, TOKEN, SECRET_FILE];

/// Reads the block. The error is everything that is wrong with it.
pub fn read(block: Tree) -> Result<Schedule, Vec<Diagnostic>> {
    let given = block::members(own::SNAPSHOT, block)?;
    let read = block::read(own::SNAPSHOT, given, KEYS, |settings, errors| {
        let path = Some(settings.text(&PATH)).filter(|path| !path.is_empty());
        Schedule {
            interval: settings.duration(&INTERVAL),
            token: catalog::Token::new(settings.text(&TOKEN)),
            secret_file: Some(settings.text(&SECRET_FILE))
                .filter(|path| !path.is_empty())
                .map(Into::into),
            keep: settings.whole(&KEEP).unsigned_abs() as usize,
            path: errors.check(PATH, path.map(Into::into).ok_or("must not be empty".to_owned())),
        }
    });
    read.map(|(_, schedule)| schedule)
}

/// The settings of the block `snapshot`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schedule {
    /// The time between two backups.
    pub interval: Duration,
    /// How many files are kept.
    pub keep: usize,
    /// Their directory.
    pub path: PathBuf,
    /// The file with the secret that makes them complete.
    pub secret_file: Option<PathBuf>,
    /// With which a client agent requests them.
    pub token: catalog::Token,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_each_key_with_its_default() {
        let page = include_str!("../../../docs/manual/configuration.md");
        for row in KEYS.iter().map(Key::row) {
            assert!(page.contains(&row), "configuration.md lacks {row}");
        }
    }
}
