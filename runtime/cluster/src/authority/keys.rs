//! The private keys of roots on this server: `ca/NAME.pem` in the data directory, readable only by its owner.
//!
//! A key's name is the SHA-256 of its public half. A key that no root needs is kept for a day, because its root may not
//! be committed yet, or a snapshot without it may have been restored by mistake.

use pki::Key;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tracing::warn;

/// How long a key that no root needs is kept.
const KEPT_UNUSED: Duration = Duration::from_secs(24 * 3600);

/// The most keys that no root needs. Beyond it, the oldest are removed.
const MAX_UNUSED: usize = 32;

/// The most keys at any time, also between two removals. Further ones are refused.
const MAX_KEYS: usize = 128;

/// The name of a key.
pub(super) fn name_of(key: &Key) -> String {
    pki::colon_hex(&key.public().id()).replace(':', "")
}

/// The keys. The methods block while they use the disk.
pub(super) struct Keys {
    /// `None` keeps them in memory.
    directory: Option<PathBuf>,
    /// Each as PEM, with the time when it was last needed.
    known: Mutex<BTreeMap<String, (String, Instant)>>,
}

impl Keys {
    /// Reads the keys of a data directory.
    pub fn open(data: Option<PathBuf>) -> Keys {
        let keys = Keys { directory: data.map(|data| data.join("ca")), known: Mutex::default() };
        let files = keys.directory.iter().flat_map(fs::read_dir).flatten().flatten();
        for path in
            files.map(|file| file.path()).filter(|it| it.extension() == Some("pem".as_ref()))
        {
            let text = fs::read(&path).map_err(|error| error.to_string());
            match text.and_then(|text| Key::from_pem(&text).map_err(|error| error.to_string())) {
                Ok(key) => _ = keys.known().insert(name_of(&key), (key.pem(), Instant::now())),
                Err(error) => warn!(file = %path.display(), error, "key of a root not read"),
            }
        }
        keys
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<String, (String, Instant)>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A key as PEM.
    pub fn get(&self, name: &str) -> Option<String> {
        self.known().get(name).map(|(pem, _)| pem.clone())
    }

    /// Adds a key; it is synced when this returns.
    pub fn add(&self, key: &Key) -> io::Result<()> {
        let name = name_of(key);
        let pem = key.pem();
        if self.known().len() >= MAX_KEYS {
            return Err(io::Error::other(format!("this server has {MAX_KEYS} keys already")));
        }
        if let Some(directory) = &self.directory {
            os::files::create_directory(directory)?;
            os::files::replace(&directory.join(format!("{name}.pem")), &pem)?;
        }
        self.known().insert(name, (pem, Instant::now()));
        Ok(())
    }

    /// Removes the keys that have not been needed for long, and those beyond the limit.
    pub fn prune(&self, needed: &[&str]) {
        let mut unused = Vec::new();
        for (name, (_, needed_at)) in self.known().iter_mut() {
            match needed.contains(&name.as_str()) {
                true => *needed_at = Instant::now(),
                false => unused.push((needed_at.elapsed(), name.clone())),
            }
        }
        unused.sort();
        for (nth, (age, name)) in unused.into_iter().enumerate() {
            if nth < MAX_UNUSED && age < KEPT_UNUSED {
                continue;
            }
            self.known().remove(&name);
            let file = self.directory.as_ref().map(|it| it.join(format!("{name}.pem")));
            if let Some(Err(error)) = file.map(fs::remove_file) {
                warn!(name, %error, "key of a former root not removed");
            }
        }
    }
}
