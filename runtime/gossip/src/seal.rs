//! The encryption of messages: AES-GCM with a ring of keys.
//!
//! | message | bytes |
//! |---|---|
//! | plain | 1, the content |
//! | encrypted | 2, a random nonce (12), the encrypted content, its tag (16) |
//!
//! A node with keys rejects plain messages, and one without keys rejects encrypted ones. [`Plain`] has the two states
//! between these.

use crate::keyring::Plain;
use crate::options::Key;
use aws_lc_rs::aead::{AES_128_GCM, AES_192_GCM, AES_256_GCM, Aad, LessSafeKey, NONCE_LEN};
use aws_lc_rs::aead::{Nonce, UnboundKey};
use std::fmt;

const PLAIN: u8 = 1;
const ENCRYPTED: u8 = 2;

/// The keys of a node. The first encrypts, all decrypt.
pub(crate) struct Ring {
    keys: Vec<LessSafeKey>,
    pub(crate) plain: Plain,
}

impl fmt::Debug for Ring {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} keys", self.keys.len())
    }
}

/// Why a message was dropped unread.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unreadable {
    #[error("the message is not encrypted, but this node has a key")]
    Plain,
    #[error("the message is encrypted, but this node has no key")]
    NoKey,
    #[error("no key of this node decrypts the message")]
    WrongKey,
    #[error("the message is not one of this protocol")]
    Foreign,
}

impl Ring {
    pub(crate) fn new(keys: &[Key]) -> Ring {
        Ring::with(keys, Plain::Refused)
    }

    pub(crate) fn with(keys: &[Key], plain: Plain) -> Ring {
        Ring { keys: keys.iter().map(Key::cipher).collect(), plain }
    }

    /// Whether all messages are encrypted.
    pub(crate) fn is_strict(&self) -> bool {
        !self.keys.is_empty() && self.plain == Plain::Refused
    }

    /// Encrypts a message, if there is a key. `context` must be the same to read it; it is not sent.
    pub(crate) fn seal(&self, content: &[u8], context: &[u8]) -> Vec<u8> {
        let key = match self.keys.first() {
            Some(key) if self.plain != Plain::Sent => key,
            _ => return [&[PLAIN], content].concat(),
        };
        let mut nonce = [0; NONCE_LEN];
        getrandom::fill(&mut nonce).expect("the system's random generator works since the start");
        let mut sealed = content.to_vec();
        key.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(context),
            &mut sealed,
        )
        .expect("a message is far below the limit of AES-GCM");
        [&[ENCRYPTED], nonce.as_slice(), &sealed].concat()
    }

    /// Returns the content of a message.
    pub(crate) fn open(&self, message: &[u8], context: &[u8]) -> Result<Vec<u8>, Unreadable> {
        let (kind, rest) = message.split_first().ok_or(Unreadable::Foreign)?;
        match (*kind, self.keys.is_empty()) {
            (PLAIN, _) if self.is_strict() => return Err(Unreadable::Plain),
            (PLAIN, _) => return Ok(rest.to_vec()),
            (ENCRYPTED, true) => return Err(Unreadable::NoKey),
            (ENCRYPTED, false) => {}
            _ => return Err(Unreadable::Foreign),
        }
        let (nonce, sealed) = rest.split_first_chunk::<NONCE_LEN>().ok_or(Unreadable::Foreign)?;
        self.keys
            .iter()
            .find_map(|key| {
                let mut content = sealed.to_vec();
                let nonce = Nonce::assume_unique_for_key(*nonce);
                let length = key.open_in_place(nonce, Aad::from(context), &mut content).ok()?.len();
                content.truncate(length);
                Some(content)
            })
            .ok_or(Unreadable::WrongKey)
    }
}

impl Key {
    fn cipher(&self) -> LessSafeKey {
        let algorithm = match self.bytes().len() {
            16 => &AES_128_GCM,
            24 => &AES_192_GCM,
            _ => &AES_256_GCM,
        };
        LessSafeKey::new(UnboundKey::new(algorithm, self.bytes()).expect("the length is checked"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ring(keys: &[&[u8]]) -> Ring {
        Ring::new(&keys.iter().map(|key| Key::new(key).unwrap()).collect::<Vec<_>>())
    }

    #[test]
    fn keys_of_all_lengths_encrypt() {
        for length in [16, 24, 32] {
            let ring = ring(&[&vec![7; length]]);
            let sealed = ring.seal(b"content", b"context");
            assert_eq!(sealed.len(), 7 + crate::wire::SEAL_LENGTH);
            assert!(!sealed.windows(7).any(|part| part == b"content"));
            assert_eq!(ring.open(&sealed, b"context").as_deref(), Ok(&b"content"[..]));
            assert_eq!(ring.open(&sealed, b"other"), Err(Unreadable::WrongKey));
        }
        assert_eq!(Key::new(&[0; 15]), None);
    }

    #[test]
    fn keys_can_be_replaced_without_interruption() {
        let old = ring(&[&[1; 16]]);
        let both = ring(&[&[2; 32], &[1; 16]]);
        let new = ring(&[&[2; 32]]);
        let readable = |from: &Ring, to: &Ring| to.open(&from.seal(b"x", b""), b"").is_ok();
        assert!(readable(&old, &both) && readable(&both, &both) && readable(&both, &new));
        assert!(!readable(&both, &old) && !readable(&old, &new));
    }

    #[test]
    fn plain_and_foreign_messages_are_dropped() {
        let with = ring(&[&[1; 16]]);
        let without = ring(&[]);
        assert_eq!(with.open(&without.seal(b"x", b""), b""), Err(Unreadable::Plain));
        assert_eq!(without.open(&with.seal(b"x", b""), b""), Err(Unreadable::NoKey));
        assert_eq!(with.open(b"", b""), Err(Unreadable::Foreign));
        assert_eq!(with.open(&[ENCRYPTED, 0], b""), Err(Unreadable::Foreign));
        assert_eq!(with.open(&[ENCRYPTED; 14], b""), Err(Unreadable::WrongKey));
        assert_eq!(without.open(b"GET / HTTP/1.1", b""), Err(Unreadable::Foreign));
    }
}
