//! The private keys of root certificates on this server: `ca/NAME.pem` in the data directory, readable only by its owner.
//!
//! A key's name is the SHA-256 of its public half. A key that no root needs is kept for a day, because its root may not
//! be committed yet, or a snapshot without it may have been restored by mistake.

use algorithms::sync::lock;
use pki::Key;
use rutter_core::{FindingKind, Reporter};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tracing::warn;

/// How long a key that no root needs is kept.
const KEPT_UNUSED: Duration = Duration::from_secs(24 * 3600);

/// The most keys that no root needs. Beyond it, the oldest are removed.
const MAX_UNUSED: usize = 32;

/// The hard limit on stored keys, which also holds between two calls of `prune`. Further keys are refused.
const MAX_KEYS: usize = 128;

/// The name under which a key is stored: the SHA-256 of its public half, in hexadecimal digits.
pub(super) fn name_of(key: &Key) -> String {
    pki::colon_hex(&key.public().id()).replace(':', "")
}

/// The root keys that this server holds. The methods block while they use the disk.
pub(super) struct Keys {
    /// Where the keys are stored. With `None`, they are kept only in memory.
    directory: Option<PathBuf>,
    known: Mutex<BTreeMap<String, StoredKey>>,
    /// Reports the keys that could not be read. They are read only at the start.
    unreadable: Reporter,
}

struct StoredKey {
    pem: String,
    last_needed: Instant,
}

impl Keys {
    /// Reads the keys of a data directory.
    ///
    /// What cannot be read is logged and does not stop the server, which has other duties than signing.
    pub fn open(data: Option<PathBuf>) -> Keys {
        let keys = Keys {
            directory: data.map(|data| data.join("ca")),
            known: Mutex::default(),
            unreadable: Reporter::immediate(),
        };

        if let Some(directory) = &keys.directory
            && let Err(error) = keys.read_directory(directory)
        {
            warn!(
                directory = %directory.display(),
                %error,
                "directory of the root keys not read, so this server may be unable to sign certificates; \
                 make it readable for the agent's user and restart"
            );
            keys.report_unreadable(directory, error);
        }

        keys
    }

    /// Fails if the directory cannot be listed. A file that cannot be read is logged and skipped.
    fn read_directory(&self, directory: &Path) -> io::Result<()> {
        let files = match fs::read_dir(directory) {
            Ok(files) => files,
            // `add` creates the directory with the first key.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error),
        };

        for file in files {
            let path = file?.path();
            if path.extension() != Some("pem".as_ref()) {
                continue;
            }

            let text = fs::read(&path).map_err(|error| error.to_string());
            match text.and_then(|text| Key::from_pem(&text).map_err(|error| error.to_string())) {
                Ok(key) => self.remember(name_of(&key), key.pem()),
                Err(error) => {
                    warn!(file = %path.display(), error, "key of a root not read");
                    self.report_unreadable(&path, error);
                }
            }
        }
        Ok(())
    }

    fn report_unreadable(&self, path: &Path, error: impl std::fmt::Display) {
        let detail = format!("a key of the CA cannot be read: {}: {error}", path.display());
        let remedy = "make it readable for the agent's user, or remove it if it is damaged, and restart that server";
        self.unreadable.set([FindingKind::StorageFailing.finding(detail).with_remedy(remedy)]);
    }

    fn remember(&self, name: String, pem: String) {
        self.known().insert(name, StoredKey { pem, last_needed: Instant::now() });
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<String, StoredKey>> {
        lock(&self.known)
    }

    /// A key as PEM.
    pub fn get(&self, name: &str) -> Option<String> {
        self.known().get(name).map(|key| key.pem.clone())
    }

    /// Adds a key; it is synced when this returns.
    pub fn add(&self, key: &Key) -> io::Result<()> {
        let name = name_of(key);
        let pem = key.pem();

        let is_new = !self.known().contains_key(&name);
        if is_new && self.known().len() >= MAX_KEYS {
            return Err(io::Error::other(format!("this server has {MAX_KEYS} keys already")));
        }

        if let Some(directory) = &self.directory {
            os::files::create_directory(directory)?;
            os::files::replace(&directory.join(format!("{name}.pem")), &pem)?;
        }

        self.remember(name, pem);
        Ok(())
    }

    /// Removes the keys that have not been needed for long, and those beyond the limit.
    pub fn prune(&self, needed: &[&str]) {
        let mut unused = Vec::new();
        for (name, key) in self.known().iter_mut() {
            if needed.contains(&name.as_str()) {
                key.last_needed = Instant::now();
            } else {
                unused.push((key.last_needed.elapsed(), name.clone()));
            }
        }

        // The most recently needed keys come first, and are kept.
        unused.sort();
        for (nth, (age, name)) in unused.into_iter().enumerate() {
            if nth < MAX_UNUSED && age < KEPT_UNUSED {
                continue;
            }

            self.known().remove(&name);
            if let Some(directory) = &self.directory
                && let Err(error) = fs::remove_file(directory.join(format!("{name}.pem")))
            {
                warn!(name, %error, "key of a former root not removed");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_at_its_limit_refuses_only_new_keys() {
        let generate = || Key::generate(pki::Algorithm::P256).unwrap();
        let keys = Keys::open(None);
        let stored = generate();
        keys.add(&stored).unwrap();
        for number in 1..MAX_KEYS {
            keys.remember(number.to_string(), String::new());
        }

        assert!(keys.add(&stored).is_ok());
        assert!(keys.add(&generate()).is_err());
    }

    #[test]
    fn an_unreadable_directory_is_not_taken_for_an_empty_one() {
        let data = tempfile::tempdir().unwrap();
        let directory = data.path().join("ca");
        let open = || Keys::open(Some(data.path().to_owned()));
        assert!(open().read_directory(&directory).is_ok(), "a new server has no directory");

        // Unlike a lack of permissions, a file in its place also stops root.
        fs::write(&directory, "").unwrap();
        let error = open().read_directory(&directory).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotADirectory);
    }
}
