//! The block `snapshot`: scheduled backups, which a server with a data directory saves without the block too.

use crate::config::Config;
use crate::keys::own;
use gocompat::settings::{Diagnostic, Key};
use gocompat::tree::Tree;
use integration::block;
use std::path::PathBuf;
use std::time::Duration;

/// The directory of the files within the data directory, unless the block names another.
const DEFAULT_DIRECTORY: &str = "backups";

const DEFAULT_INTERVAL: Duration = Duration::from_secs(3600);
const DEFAULT_KEEP: u16 = 30;

const ENABLED: Key = Key::truth("enabled", "whether this node saves snapshots by a schedule", true);

const PATH: Key = Key::text_or(
    "path",
    "the directory of the files, which is created; without it, `backups` in the data directory",
    "",
);

const INTERVAL: Key = Key::duration(
    "interval",
    "the time between two snapshots; less loses fewer writes, and reads the whole catalog more often",
    DEFAULT_INTERVAL,
    Duration::from_secs(1),
    Duration::from_secs(365 * 24 * 3600),
);

const KEEP: Key = Key::whole(
    "keep",
    "how many files of this node and cluster are kept; the oldest are removed",
    DEFAULT_KEEP as i64,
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
    "a file with one line of text, which encrypts each snapshot in place of the recovery secret",
    "",
);

pub(super) const KEYS: &[Key] = &[ENABLED, PATH, INTERVAL, KEEP, TOKEN, SECRET_FILE];

/// Reads the block. The error is everything that is wrong with it.
pub fn read(block: Tree) -> Result<Schedule, Vec<Diagnostic>> {
    let given = block::members(own::SNAPSHOT, block)?;
    let read = block::read(own::SNAPSHOT, given, KEYS, |settings, _| Schedule {
        is_enabled: settings.truth(&ENABLED),
        interval: settings.duration(&INTERVAL),
        token: catalog::Token::new(settings.text(&TOKEN)),
        secret_file: Some(settings.text(&SECRET_FILE))
            .filter(|path| !path.is_empty())
            .map(Into::into),
        keep: settings.whole(&KEEP).unsigned_abs() as usize,
        path: Some(settings.text(&PATH)).filter(|path| !path.is_empty()).map(Into::into),
    });
    read.map(|(_, schedule)| schedule)
}

/// The settings of the block `snapshot`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schedule {
    /// Whether the node saves backups at all.
    pub is_enabled: bool,
    /// The time between two backups.
    pub interval: Duration,
    /// How many files are kept.
    pub keep: usize,
    /// Their directory, unless it is the default.
    pub path: Option<PathBuf>,
    /// The file with the secret that encrypts them in place of the recovery secret.
    pub secret_file: Option<PathBuf>,
    /// With which a client agent requests them.
    pub token: catalog::Token,
}

impl Default for Schedule {
    fn default() -> Schedule {
        Schedule {
            is_enabled: true,
            interval: DEFAULT_INTERVAL,
            keep: DEFAULT_KEEP.into(),
            path: None,
            secret_file: None,
            token: catalog::Token::new(""),
        }
    }
}

impl Schedule {
    /// The schedule of a node with or without the block, and its directory; `None` if the node saves no backups.
    pub fn in_effect(block: Option<&Schedule>, config: &Config) -> Option<(Schedule, PathBuf)> {
        let schedule = match block {
            Some(block) if block.is_enabled => block.clone(),
            None if config.server && !config.dev => Schedule::default(),
            _ => return None,
        };

        let directory = schedule.directory(config)?;
        Some((schedule, directory))
    }

    /// Why the block cannot work on this node.
    pub(super) fn conflict(&self, config: &Config) -> Option<&'static str> {
        let lacks_directory = self.is_enabled && self.directory(config).is_none();
        lacks_directory.then_some("snapshot needs path, because this node has no data directory")
    }

    fn directory(&self, config: &Config) -> Option<PathBuf> {
        match &self.path {
            Some(path) => Some(path.clone()),
            None => Some(config.data.as_ref()?.join(DEFAULT_DIRECTORY)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Inputs;

    #[test]
    fn a_server_with_data_saves_backups_unless_it_is_told_not_to() {
        integration::install(bundle::ALL);
        let node = r#"data_dir = "/d" bind_addr = "127.0.0.1""#;

        for (text, dev, expected) in [
            ("server = true", false, Some("/d/backups")),
            ("server = true snapshot { keep = 2 }", false, Some("/d/backups")),
            (r#"server = true snapshot { path = "/b" }"#, false, Some("/b")),
            (r#"server = true snapshot { path = "/b" enabled = false }"#, false, None),
            ("server = false", false, None),
            ("server = false snapshot {}", false, Some("/d/backups")),
            ("", true, None),
        ] {
            let fragments = vec![node.to_owned(), text.to_owned()];
            let loaded = Inputs { fragments, dev, ..Inputs::default() }.load().unwrap();

            let found = Schedule::in_effect(loaded.own.snapshot.as_ref(), &loaded.config);
            assert_eq!(found.map(|(_, directory)| directory), expected.map(Into::into), "{text}");
        }
    }

    #[test]
    fn the_manual_has_each_key_with_its_default() {
        let page = include_str!("../../../docs/manual/configuration.md");
        for row in KEYS.iter().map(Key::row) {
            assert!(page.contains(&row), "configuration.md lacks {row}");
        }
    }
}
