//! A lock with several holders: `PREFIX/.lock` lists them, and each keeps `PREFIX/SESSION` acquired.
//!
//! Source: Consul's documentation, "semaphore"; the flags that mark the keys are those of its client
//! library.

use super::session::Session;
use super::{join_key, wait_time};
use crate::kv::Pair;
use bytes::Bytes;
use client::{ClientError, path};
use http::Method;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The flags that mark the keys of a semaphore.
const SEMAPHORE_FLAGS: u64 = 0xe0f6_9a2b_aa41_4de0;

/// The JSON value of `PREFIX/.lock`; the holders are session ids.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Holders {
    limit: i64,
    holders: BTreeMap<String, bool>,
}

/// A lock with several holders.
pub struct Semaphore<'s> {
    session: &'s Session<'s>,
    prefix: String,
    limit: i64,
}

/// The semaphore's state in the store.
struct Stored {
    holders: Holders,
    /// The `ModifyIndex` of `.lock`; 0 if the key does not exist.
    modified: u64,
    index: u64,
}

impl<'s> Semaphore<'s> {
    /// A semaphore of which no slot is acquired yet.
    pub fn new(session: &'s Session<'s>, prefix: &str, limit: i64) -> Semaphore<'s> {
        Semaphore { session, prefix: prefix.to_owned(), limit }
    }

    fn lock_key(&self) -> String {
        join_key(&self.prefix, ".lock")
    }

    fn contender_path(&self) -> String {
        path("/v1/kv/", &join_key(&self.prefix, &self.session.id))
    }

    /// Waits until a slot is acquired; false if the deadline passes first.
    pub async fn acquire(&self, deadline: Option<Instant>) -> Result<bool, String> {
        let Session { client, id, query, .. } = self.session;
        let query = query.clone().with("acquire", id).with("flags", SEMAPHORE_FLAGS);
        let entered = client.put(&self.contender_path(), &query, "").await;
        let entered =
            entered.map_err(|error| format!("failed to make contender entry: {error}"))?;
        if !entered.is_true() {
            return Err("failed to make contender entry".to_owned());
        }
        let mut index = 0;
        loop {
            let Some(limit) = wait_time(deadline) else { return Ok(false) };
            let mut stored = self.read(index, limit).await?;
            let known = stored.holders.limit;
            if stored.modified != 0 && known != self.limit {
                let own = self.limit;
                return Err(format!("semaphore limit conflict (lock: {known}, local: {own})"));
            }
            if stored.holders.holders.contains_key(id) {
                return Ok(true);
            }
            if stored.holders.holders.len() as i64 >= self.limit {
                index = stored.index;
                continue;
            }
            stored.holders.limit = self.limit;
            stored.holders.holders.insert(id.clone(), true);
            if self.write(&stored).await? {
                return Ok(true);
            }
            index = 0;
        }
    }

    async fn read(&self, index: u64, wait: Duration) -> Result<Stored, String> {
        let (pairs, index) = self
            .list(index, wait)
            .await
            .map_err(|error| format!("failed to read prefix: {error}"))?;
        self.parse(&pairs, index)
    }

    async fn list(&self, index: u64, wait: Duration) -> Result<(Vec<Pair>, u64), ClientError> {
        let query = self.session.query.clone().with("recurse", "");
        self.session.read(&path("/v1/kv/", &join_key(&self.prefix, "")), query, index, wait).await
    }

    /// Parses the semaphore's keys; holders whose session has ended are dropped.
    fn parse(&self, pairs: &[Pair], index: u64) -> Result<Stored, String> {
        let name = self.lock_key();
        let Some(lock) = pairs.iter().find(|pair| pair.key == name) else {
            return Ok(Stored { holders: Holders::default(), modified: 0, index });
        };
        if lock.flags != SEMAPHORE_FLAGS {
            return Err("Existing key does not match semaphore use".to_owned());
        }
        let read = serde_json::from_slice(&lock.value);
        let mut holders: Holders =
            read.map_err(|error| format!("lock decoding failed: {error}"))?;
        let is_alive =
            |id: &String| pairs.iter().any(|pair| pair.key != name && pair.session == *id);
        holders.holders.retain(|id, _| is_alive(id));
        Ok(Stored { holders, modified: lock.modify_index, index })
    }

    /// Writes the holders; false if another client changed them in the meantime.
    async fn write(&self, stored: &Stored) -> Result<bool, String> {
        let text = serde_json::to_vec(&stored.holders).map_err(|error| error.to_string())?;
        let Session { client, query, .. } = self.session;
        let query = query.clone().with("cas", stored.modified).with("flags", SEMAPHORE_FLAGS);
        let written = client.put(&path("/v1/kv/", &self.lock_key()), &query, text).await;
        written
            .map(|response| response.is_true())
            .map_err(|error| format!("failed to update lock: {error}"))
    }

    /// Waits for a change after `index` and returns the new index; `None` if the slot is lost.
    pub async fn is_held(&self, index: u64) -> Result<Option<u64>, ClientError> {
        let (pairs, new_index) = self.list(index, super::WAIT).await?;
        let stored = self.parse(&pairs, new_index).map_err(ClientError::InvalidResponse)?;
        Ok(stored.holders.holders.contains_key(&self.session.id).then_some(new_index))
    }

    /// Releases the slot. Returns whether it was still held.
    pub async fn release(&self) -> Result<bool, String> {
        let was_held = loop {
            let mut stored = self.read(0, super::WAIT).await?;
            if stored.holders.holders.remove(&self.session.id).is_none() {
                break false;
            }
            if self.write(&stored).await? {
                break true;
            }
        };

        self.withdraw().await;
        Ok(was_held)
    }

    /// Deletes this client's contender key. If that fails, the key is ignored once the session has ended.
    pub async fn withdraw(&self) {
        let Session { client, query, .. } = self.session;
        let _ = client.request(Method::DELETE, &self.contender_path(), query, Bytes::new()).await;
    }

    /// Deletes `PREFIX/.lock` unless there are holders. Returns whether it was deleted.
    pub async fn clean_up(&self) -> Result<bool, String> {
        let stored = self.read(0, super::WAIT).await?;
        if stored.modified == 0 {
            return Ok(true);
        }
        if !stored.holders.holders.is_empty() {
            return Ok(false);
        }
        let path = path("/v1/kv/", &self.lock_key());
        let removed = self.session.delete_unchanged(&path, stored.modified).await;
        removed.map_err(|error| format!("failed to remove semaphore entry: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_holders_are_written_as_consuls_clients_read_them() {
        let mut holders = Holders { limit: 2, ..Holders::default() };
        holders.holders.insert("a".to_owned(), true);
        let text = serde_json::to_string(&holders).expect("is written");
        assert_eq!(text, r#"{"Limit":2,"Holders":{"a":true}}"#);
        assert_eq!(serde_json::from_str::<Holders>(&text).expect("is read"), holders);
    }
}
