//! The keys of a node, which an operator can change while it runs.
//!
//! Each change has a version that is higher than that of any member. A node that has missed changes takes over the keys
//! of a node with a higher version, if the two still have a key in common (`shell/keys`).
//!
//! Decision 0037.

use crate::member::Member;
use crate::options::Key;
use crate::seal::Ring;
use algorithms::sync::{ignore_poison, lock};
use std::sync::{Arc, Mutex, RwLock};
use std::{fmt, io};

/// The most keys that can be installed. A message is tried with each.
pub const KEYS_MAX: usize = 16;

/// The keys of a node at one time. Without keys, messages are plain, and encrypted ones are rejected.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Keyring {
    /// The first encrypts, all decrypt.
    pub keys: Vec<Key>,
    /// The version of the last change; 0 for configured keys.
    pub version: u64,
}

/// What a node with keys does about messages that are not encrypted. A cluster gets its first key by passing through these.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Plain {
    /// It sends and accepts them.
    Sent,
    /// It only accepts them.
    Accepted,
    /// It rejects them.
    Refused,
}

/// A change of the keys. Repeating it changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyChange {
    /// Also decrypt with this key.
    Install(Key),
    /// Encrypt with this installed key.
    Use(Key),
    /// No longer accept this key.
    Remove(Key),
}

/// Why a member did not answer a request, or its own words for refusing it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RequestError(pub String);

/// What the members have answered.
#[derive(Debug, Clone)]
pub struct KeyReport {
    /// Each member that is alive, with its keys or with the reason of its failure.
    pub members: Vec<(Member, Result<Keyring, RequestError>)>,
    /// Whether a change was sent to them. If not, nothing has changed.
    pub is_sent: bool,
}

/// Why the keys of this node were not changed.
#[derive(Debug, thiserror::Error)]
pub enum KeyringError {
    /// The change is not allowed with the present keys, for this reason.
    #[error("{0}")]
    Refused(String),
    /// The [`KeyStore`] has failed.
    #[error("The keyring cannot be stored: {0}")]
    NotStored(io::Error),
}

/// Stores a keyring durably, before it is used. It may block.
pub type KeyStore = Box<dyn Fn(&Keyring) -> io::Result<()> + Send + Sync>;

/// The current keys of a node. Clones share them.
#[derive(Clone)]
pub struct Keys(Arc<Shared>);

struct Shared {
    current: RwLock<(Keyring, Arc<Ring>)>,
    /// Locked during a change.
    store: Mutex<Option<KeyStore>>,
}

impl Keyring {
    /// The keys after a change, or why it is refused. The first words of a refusal are Consul's.
    pub(crate) fn after(&self, change: &KeyChange) -> Result<Vec<Key>, String> {
        let Some(primary) = self.keys.first() else {
            return Err("No keyring to modify (encryption not enabled)".to_owned());
        };
        let keys = self.keys.iter().cloned();
        match change {
            KeyChange::Install(key) if self.keys.contains(key) => Ok(keys.collect()),
            KeyChange::Install(_) if self.keys.len() >= KEYS_MAX => {
                Err(format!("The keyring has {KEYS_MAX} keys; remove one first"))
            }
            KeyChange::Install(key) => Ok(keys.chain([key.clone()]).collect()),
            KeyChange::Use(key) if self.keys.contains(key) => {
                Ok([key.clone()].into_iter().chain(keys.filter(|other| other != key)).collect())
            }
            KeyChange::Use(_) => {
                Err("Requested key is not in the keyring; install it first".to_owned())
            }
            KeyChange::Remove(key) if key == primary => {
                Err("Removing the primary key is not allowed; use another one first".to_owned())
            }
            KeyChange::Remove(key) => Ok(keys.filter(|other| other != key).collect()),
        }
    }
}

impl Keys {
    /// Keys whose changes are stored, or without a store are lost at the end of the process.
    pub fn new(keyring: Keyring, store: Option<KeyStore>) -> Keys {
        let ring = Arc::new(Ring::new(&keyring.keys));
        Keys(Arc::new(Shared { current: RwLock::new((keyring, ring)), store: Mutex::new(store) }))
    }

    /// The keys now.
    pub fn keyring(&self) -> Keyring {
        ignore_poison(self.0.current.read()).0.clone()
    }

    /// Whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.keyring().keys.is_empty()
    }

    /// What the node does about plain messages; at first it refuses them.
    pub fn plain(&self) -> Plain {
        self.ring().plain
    }

    /// Changes that.
    pub fn set_plain(&self, plain: Plain) {
        let mut current = ignore_poison(self.0.current.write());
        current.1 = Arc::new(Ring::with(&current.0.keys, plain));
    }

    /// Stores the first key, in place of one that is not in use yet. Blocks.
    pub fn begin_with(&self, key: Key) -> Result<(), KeyringError> {
        let first = |_: &Keyring| match self.plain() {
            Plain::Sent => Ok(Keyring { keys: vec![key], version: 0 }),
            _ => Err("it already uses a key".to_owned()),
        };
        self.update(first).map(drop)
    }

    pub(crate) fn ring(&self) -> Arc<Ring> {
        Arc::clone(&ignore_poison(self.0.current.read()).1)
    }

    /// Stores and then uses what `next` makes of the keys, and returns it. After an error the keys are unchanged. Blocks.
    pub(crate) fn update(
        &self,
        next: impl FnOnce(&Keyring) -> Result<Keyring, String>,
    ) -> Result<Keyring, KeyringError> {
        let store = lock(&self.0.store);
        let old = self.keyring();
        let new = next(&old).map_err(KeyringError::Refused)?;
        if new == old {
            return Ok(new);
        }
        if let Some(store) = store.as_ref() {
            store(&new).map_err(KeyringError::NotStored)?;
        }
        let mut current = ignore_poison(self.0.current.write());
        *current = (new.clone(), Arc::new(Ring::with(&new.keys, current.1.plain)));
        drop(current);
        let is_other_primary = new.keys.first() != old.keys.first();
        let keys = new.keys.len();
        let version = new.version;
        tracing::info!(keys, is_other_primary, version, "gossip keys changed");
        Ok(new)
    }
}

impl From<Vec<Key>> for Keys {
    fn from(keys: Vec<Key>) -> Keys {
        Keys::new(Keyring { keys, version: 0 }, None)
    }
}

impl Default for Keys {
    fn default() -> Keys {
        Vec::new().into()
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.keyring().fmt(out)
    }
}

#[cfg(test)]
mod tests {
    use super::KeyChange::{Install, Remove, Use};
    use super::*;

    fn key(byte: u8) -> Key {
        Key::new(&[byte; 16]).unwrap()
    }

    #[track_caller]
    fn check(before: &[u8], change: KeyChange, expected: Result<&[u8], &str>) {
        let keyring = Keyring { keys: before.iter().copied().map(key).collect(), version: 0 };
        match (keyring.after(&change), expected) {
            (Ok(keys), Ok(expected)) => {
                assert_eq!(keys.iter().map(|key| key.bytes()[0]).collect::<Vec<_>>(), expected);
            }
            (Err(why), Err(expected)) => assert!(why.starts_with(expected), "{why}"),
            (found, _) => panic!("{found:?}"),
        }
    }

    #[test]
    fn a_change_can_be_repeated_and_leaves_a_primary_key() {
        check(&[1], Install(key(2)), Ok(&[1, 2]));
        check(&[1, 2], Install(key(2)), Ok(&[1, 2]));
        check(&[1, 2, 3], Use(key(3)), Ok(&[3, 1, 2]));
        check(&[1, 2], Use(key(1)), Ok(&[1, 2]));
        check(&[1, 2], Remove(key(2)), Ok(&[1]));
        check(&[1], Remove(key(2)), Ok(&[1]));
        check(&[1], Use(key(2)), Err("Requested key is not in the keyring"));
        check(&[1, 2], Remove(key(1)), Err("Removing the primary key is not allowed"));
        check(&[], Install(key(1)), Err("No keyring to modify"));
        check(&Vec::from_iter(1..=16), Install(key(17)), Err("The keyring has 16 keys"));
    }

    #[test]
    fn keys_that_cannot_be_stored_are_not_used() {
        let old = Keyring { keys: vec![key(1)], version: 0 };
        let keys = Keys::new(old.clone(), Some(Box::new(|_| Err(io::Error::other("full")))));
        let changed = keys.update(|_| Ok(Keyring { keys: vec![key(2)], version: 1 }));
        assert_eq!(changed.unwrap_err().to_string(), "The keyring cannot be stored: full");
        assert_eq!(keys.keyring(), old);
    }
}
