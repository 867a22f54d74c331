//! A lock with one holder: the key `PREFIX/.lock`, acquired by a session.
//!
//! Source: Consul's documentation of sessions, "application leader election"; the flags that mark the
//! key as a lock are those of its client library.

use super::session::Session;
use super::{pause, wait_time};
use crate::kv::Pair;
use client::{ClientError, path};
use std::time::Duration;
use tokio::time::Instant;

/// The flags that mark a key as a lock.
const LOCK_FLAGS: u64 = 0x2ddc_cbc0_58a5_0c18;

/// The time between attempts to acquire a lock that is free but still in its lock delay.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// A lock with one holder.
pub struct Mutex<'s> {
    session: &'s Session<'s>,
    key: String,
}

impl<'s> Mutex<'s> {
    /// A lock that is not acquired yet.
    pub fn new(session: &'s Session<'s>, key: String) -> Mutex<'s> {
        Mutex { session, key }
    }

    fn path(&self) -> String {
        path("/v1/kv/", &self.key)
    }

    async fn read(&self, index: u64, wait: Duration) -> Result<(Option<Pair>, u64), ClientError> {
        let query = self.session.query.clone();
        let (pairs, index) = self.session.read(&self.path(), query, index, wait).await?;
        Ok((pairs.into_iter().next(), index))
    }

    /// Waits until the lock is acquired; false if the deadline passes first.
    pub async fn acquire(&self, deadline: Option<Instant>) -> Result<bool, String> {
        let mut index = 0;
        loop {
            let Some(limit) = wait_time(deadline) else { return Ok(false) };
            let read = self.read(index, limit).await;
            let (pair, new_index) =
                read.map_err(|error| format!("failed to read lock: {error}"))?;
            if let Some(pair) = &pair {
                if pair.flags != LOCK_FLAGS {
                    return Err("Existing key does not match lock use".to_owned());
                }
                if pair.session == self.session.id {
                    return Ok(true);
                }
                if !pair.session.is_empty() {
                    index = new_index;
                    continue;
                }
            }
            if self.write("acquire").await? {
                return Ok(true);
            }
            // Another client was faster, or the lock delay after a failed holder has not passed.
            let read = self.read(0, limit).await;
            let (pair, new_index) =
                read.map_err(|error| format!("failed to read lock: {error}"))?;
            if pair.is_some_and(|pair| !pair.session.is_empty()) {
                index = new_index;
            } else {
                index = 0;
                pause(RETRY_INTERVAL, deadline).await;
            }
        }
    }

    /// Writes the key with the parameter `acquire` or `release`, and returns whether that has succeeded.
    async fn write(&self, verb: &'static str) -> Result<bool, String> {
        let Session { client, id, query, .. } = self.session;
        let query = query.clone().with(verb, id).with("flags", LOCK_FLAGS);

        let written = client.put(&self.path(), &query, "").await;
        Ok(written.map_err(|error| format!("failed to {verb} lock: {error}"))?.is_true())
    }

    /// Waits for a change after `index` and returns the new index; `None` if the lock is lost.
    pub async fn is_held(&self, index: u64) -> Result<Option<u64>, ClientError> {
        let (pair, new_index) = self.read(index, super::WAIT).await?;
        let held = pair.is_some_and(|pair| pair.session == self.session.id);
        Ok(held.then_some(new_index))
    }

    /// Releases the lock. Returns whether it was still held.
    pub async fn release(&self) -> Result<bool, String> {
        self.write("release").await
    }

    /// Deletes the key unless the lock is held. Returns whether it was deleted.
    pub async fn clean_up(&self) -> Result<bool, String> {
        let read = self.read(0, super::WAIT).await;
        let (pair, _) = read.map_err(|error| format!("failed to read lock: {error}"))?;
        let Some(pair) = pair else { return Ok(true) };
        if pair.flags != LOCK_FLAGS {
            return Err("Existing key does not match lock use".to_owned());
        }
        if !pair.session.is_empty() {
            return Ok(false);
        }
        let removed = self.session.delete_unchanged(&self.path(), pair.modify_index).await;
        removed.map_err(|error| format!("failed to remove lock entry: {error}"))
    }
}
