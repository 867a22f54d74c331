//! The keys with which a server opens its cluster's archives without being given a secret.
//!
//! It has a key for each secret that the cluster has saved an archive with. It does not have those secrets, which a person
//! may use elsewhere too. Servers merge their keyrings in `secret_exchange`.

use crate::protocol::backups::{BackupKey, BackupKeys};
use algorithms::sync::lock;
use prost::Message;
use sha2::{Digest, Sha256};
use std::cmp::Reverse;
use std::path::PathBuf;
use std::sync::Mutex;
use std::{fs, io};
use tracing::warn;

const FILE: &str = "recovery.keys";

/// Beyond this number the oldest keys are dropped, those of recovery secrets last. Their archives then need the secret.
const MAX_KEYS: usize = 256;

/// Stores the keys. All methods block.
pub(super) struct Keyring {
    file: Option<PathBuf>,
    /// The keys of a server without a data directory. The lock also guards the file.
    in_memory: Mutex<Vec<BackupKey>>,
}

impl Keyring {
    pub fn new(data: Option<PathBuf>) -> Keyring {
        Keyring { file: data.map(|data| data.join(FILE)), in_memory: Mutex::default() }
    }

    /// The keys of recovery secrets come first, and the newest of them is the first.
    pub fn keys(&self) -> io::Result<Vec<BackupKey>> {
        self.read(&lock(&self.in_memory))
    }

    /// Stores keys durably, and returns whether any of them was new.
    pub fn add(&self, offered: Vec<BackupKey>) -> io::Result<bool> {
        let mut in_memory = lock(&self.in_memory);
        let held = self.read(&in_memory)?;

        let keys = merge(held.clone(), offered);
        if keys == held {
            return Ok(false);
        }

        match &self.file {
            Some(file) => os::files::replace(file, BackupKeys { keys }.encode_to_vec())?,
            None => *in_memory = keys,
        }
        Ok(true)
    }

    fn read(&self, in_memory: &[BackupKey]) -> io::Result<Vec<BackupKey>> {
        let Some(file) = &self.file else { return Ok(in_memory.to_vec()) };

        let bytes = match fs::read(file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            read => read?,
        };

        // A damaged file counts as empty, so that another server replaces it.
        let stored = BackupKeys::decode(&bytes[..]).inspect_err(|error| {
            warn!(file = %file.display(), %error, "the keys of earlier snapshots are damaged");
        });
        Ok(stored.unwrap_or_default().keys)
    }
}

/// Identifies a keyring without revealing it.
pub(super) fn digest(keys: &[BackupKey]) -> String {
    hex::encode(Sha256::digest(BackupKeys { keys: keys.to_vec() }.encode_to_vec()))
}

/// The union of two keyrings. It does not depend on their order, so that servers end up with the same digest.
fn merge(mut keys: Vec<BackupKey>, offered: Vec<BackupKey>) -> Vec<BackupKey> {
    for key in offered {
        match keys.iter_mut().find(|known| known.key == key.key) {
            Some(known) => {
                known.is_recovery |= key.is_recovery;
                known.first_used_ms = known.first_used_ms.min(key.first_used_ms);
            }
            None => keys.push(key),
        }
    }

    keys.sort_by_cached_key(|key| Reverse((key.is_recovery, key.first_used_ms, key.key.clone())));
    keys.truncate(MAX_KEYS);
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u64, first_used_ms: u64, is_recovery: bool) -> BackupKey {
        BackupKey {
            key: number.to_be_bytes().into(),
            first_used_ms,
            is_recovery,
            ..BackupKey::default()
        }
    }

    #[test]
    fn two_servers_agree_after_each_has_added_the_keys_of_the_other() {
        let directory = tempfile::tempdir().unwrap();
        let one = Keyring::new(Some(directory.path().to_owned()));
        let other = Keyring::new(None);
        one.add(vec![key(1, 10, true), key(2, 30, false)]).unwrap();
        other.add(vec![key(3, 5, false), key(2, 20, true)]).unwrap();

        assert!(one.add(other.keys().unwrap()).unwrap());
        assert!(other.add(one.keys().unwrap()).unwrap());

        let expected = [key(2, 20, true), key(1, 10, true), key(3, 5, false)];
        assert!(one.keys().unwrap() == expected && other.keys().unwrap() == expected);
        assert!(!one.add(vec![key(1, 99, true)]).unwrap(), "a later use is no change");
    }

    #[test]
    fn secrets_that_are_used_once_do_not_displace_a_recovery_secret() {
        let passing = (1..=MAX_KEYS as u64).map(|number| key(number, number, false));
        let keys = merge(vec![key(0, 0, true)], passing.collect());

        assert_eq!(keys.len(), MAX_KEYS);
        assert!(keys.contains(&key(0, 0, true)) && !keys.contains(&key(1, 1, false)));
    }
}
