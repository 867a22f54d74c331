//! An error that knows which keys of the configuration it concerns.
//!
//! It is used as an `anyhow` error or as the context of one. The loader finds it by a downcast, in order to add the file
//! and the line, and to hide errors that only follow from a key that could not be read.

use std::fmt;

/// Why the value of a key, or a combination of keys, cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyError {
    key: Option<String>,
    related: Vec<&'static str>,
    text: String,
}

impl KeyError {
    /// An error in the value of a key such as `ports.http`. The text is the whole message, so it must name the key.
    pub fn new(key: impl Into<String>, text: impl Into<String>) -> KeyError {
        KeyError { key: Some(key.into()), related: Vec::new(), text: text.into() }
    }

    /// An error whose message is the key followed by a predicate, such as `must not be empty`.
    pub fn that(key: &str, predicate: impl fmt::Display) -> KeyError {
        KeyError::new(key, format!("{key} {predicate}"))
    }

    /// The context for another error, which is then shown as `KEY: ERROR`.
    pub fn at(key: &str) -> KeyError {
        KeyError::new(key, key)
    }

    /// An error for which no single key is to blame.
    pub fn among(keys: &[&'static str], text: impl Into<String>) -> KeyError {
        KeyError { key: None, related: keys.to_vec(), text: text.into() }
    }

    /// Adds another key that the error concerns.
    pub fn related_to(mut self, key: &'static str) -> KeyError {
        self.related.push(key);
        self
    }

    /// The key whose value is wrong.
    pub fn key(&self) -> Option<&str> {
        self.key.as_deref()
    }

    /// All keys that the error concerns.
    pub fn keys(&self) -> Vec<&str> {
        let mut keys: Vec<&str> = self.related.clone();
        keys.extend(self.key());
        keys
    }
}

impl fmt::Display for KeyError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.text)
    }
}

impl std::error::Error for KeyError {}
