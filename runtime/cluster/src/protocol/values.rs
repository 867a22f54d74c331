//! Values that several messages have.

use catalog::Token;
use prost::Message;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The secrets of tokens.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct Tokens {
    #[prost(string, repeated, tag = "1")]
    pub secrets: Vec<String>,
}

impl Tokens {
    pub fn of<'t>(tokens: impl IntoIterator<Item = &'t Token>) -> Tokens {
        Tokens { secrets: tokens.into_iter().map(|token| token.secret().0.to_string()).collect() }
    }

    pub fn read(&self) -> impl Iterator<Item = Token> {
        self.secrets.iter().map(|secret| Token::new(secret))
    }
}

// Not derived, so that no secret reaches a log.
impl std::fmt::Debug for Tokens {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{} tokens", self.secrets.len())
    }
}

/// A duration in milliseconds.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The time so many milliseconds after 1970 began.
pub(crate) fn after_epoch(milliseconds: u64) -> Option<SystemTime> {
    UNIX_EPOCH.checked_add(Duration::from_millis(milliseconds))
}

/// The keys of a keyring, the primary one first.
pub(crate) fn key_bytes(keyring: gossip::Keyring) -> Vec<Vec<u8>> {
    keyring.keys.iter().map(|key| key.bytes().to_vec()).collect()
}
