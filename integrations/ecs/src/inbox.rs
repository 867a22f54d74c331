//! Receives events by HTTP, from an API destination of EventBridge or from SNS.
//!
//! An event can put any address behind any name, so none is accepted without the shared secret.

use super::events;
use super::follow::SourceState;
use algorithms::sync::lock;
use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{Digest, SHA256, digest};
use rutter_core::{EventError, Finding, Inbox};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

/// The inbox of a source.
pub struct Mailbox {
    shared: Arc<SourceState>,
    secret_file: Option<PathBuf>,
    /// The hash of the secret, so that a comparison does not reveal its length.
    secret: Mutex<Option<Digest>>,
}

impl Mailbox {
    /// An inbox that refuses all events until its secret was read.
    pub fn new(shared: Arc<SourceState>, secret_file: Option<PathBuf>) -> Mailbox {
        Mailbox { shared, secret_file, secret: Mutex::default() }
    }

    /// Reads the secret again, so that it can be replaced at any time. After an error, no secret is valid.
    pub async fn read_secret(&self) -> Result<(), Finding> {
        let Some(file) = &self.secret_file else { return Ok(()) };
        let text = tokio::fs::read(file).await.and_then(|bytes| algorithms::text::read(&bytes[..]));
        let secret = match text {
            Ok(text) if text.trim_ascii().is_empty() => Err("it is empty".to_owned()),
            Ok(text) => Ok(digest(&SHA256, text.trim_ascii().as_bytes())),
            Err(error) => Err(error.to_string()),
        };
        *lock(&self.secret) = secret.as_ref().ok().copied();
        secret.map(drop).map_err(|why| {
            Finding::failure(
                "secret cannot be read",
                format!("{}: {why}; events by HTTP are refused", file.display()),
            )
        })
    }
}

impl Inbox for Mailbox {
    fn authorize(&self, secret: &[u8]) -> Result<(), EventError> {
        if self.secret_file.is_none() {
            return Err(EventError::Disabled("set events_secret_file in its block"));
        }
        let expected = *lock(&self.secret);
        let given = digest(&SHA256, secret);
        let is_equal =
            |expected: Digest| verify_slices_are_equal(expected.as_ref(), given.as_ref()).is_ok();
        if expected.is_some_and(is_equal) { Ok(()) } else { Err(EventError::WrongSecret) }
    }

    fn deliver(&self, event: &[u8]) -> Result<(), EventError> {
        let event =
            events::parse(event).map_err(|error| EventError::Malformed(error.to_string()))?;
        self.shared.apply(event);
        Ok(())
    }
}

impl std::fmt::Debug for Mailbox {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Mailbox").finish_non_exhaustive()
    }
}
