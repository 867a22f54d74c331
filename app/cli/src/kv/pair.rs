//! Keys with their values and metadata, as returned by the agent.

use super::list_splitter::ListSplitter;
use crate::output::items;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use client::{Client, ClientError, Query, Response, path};
use http::{Method, StatusCode};
use serde_json::Value;
use std::time::Duration;

/// The timeout until the response to a list request begins; agents need long for a large list.
const LIST_TIMEOUT: Duration = Duration::from_secs(600);

/// A key with its value and metadata.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Pair {
    /// The key.
    pub key: String,
    /// Its value.
    pub value: Vec<u8>,
    /// A number for the client's own use.
    pub flags: u64,
    /// The session that holds the key's lock; empty for none.
    pub session: String,
    /// How often the lock was acquired.
    pub lock_index: u64,
    /// The log index of the key's creation.
    pub create_index: u64,
    /// The log index of the last write.
    pub modify_index: u64,
}

/// Passes the JSON of each key with a prefix to `on_row` as it is received; only one is in memory at a time.
pub async fn for_each_row(
    client: &Client,
    prefix: &str,
    query: &Query,
    on_row: &mut dyn FnMut(&[u8]) -> Result<(), String>,
) -> Result<Listing, ClientError> {
    let query = query.clone().with_timeout(LIST_TIMEOUT);
    let mut response =
        client.begin(Method::GET, &path("/v1/kv/", prefix), &query, Bytes::new()).await?;
    match response.status {
        StatusCode::NOT_FOUND => {
            let is_hidden = response.read_all().await?.may_hide_results();
            return Ok(if is_hidden { Listing::Hidden } else { Listing::Seen });
        }
        status if status.is_success() => {}
        _ => return Err(response.read_all().await?.status_error()),
    }
    let invalid =
        |error| ClientError::InvalidResponse(format!("the response cannot be parsed: {error}"));
    let mut list = ListSplitter::default();
    while let Some(chunk) = response.next().await? {
        list.feed(&chunk, on_row).map_err(invalid)?;
    }
    list.end().map_err(invalid)?;
    Ok(Listing::Seen)
}

/// What a list has told about its prefix.
#[derive(PartialEq, Eq)]
pub enum Listing {
    /// It has keys, or there are none.
    Seen,
    /// It has no key, but ACLs may hide some.
    Hidden,
}

impl Pair {
    /// Parses one row of a response.
    pub fn read(row: &[u8]) -> Result<Pair, String> {
        let row = serde_json::from_slice(row).map_err(|error| error.to_string())?;
        Pair::of(&row).map_err(|error| error.to_string())
    }

    /// Parses all rows of a response.
    pub fn all(response: &Response) -> Result<Vec<Pair>, ClientError> {
        items(&response.json()?).iter().map(Pair::of).collect()
    }

    fn of(row: &Value) -> Result<Pair, ClientError> {
        let number = |name: &str| row[name].as_u64().unwrap_or(0);
        let text = |name: &str| row[name].as_str().unwrap_or_default().to_owned();
        let value = STANDARD.decode(row["Value"].as_str().unwrap_or_default());
        let value = value.map_err(|error| {
            ClientError::InvalidResponse(format!(
                "the value of {} is not Base64: {error}",
                text("Key")
            ))
        })?;
        Ok(Pair {
            key: text("Key"),
            value,
            flags: number("Flags"),
            session: text("Session"),
            lock_index: number("LockIndex"),
            create_index: number("CreateIndex"),
            modify_index: number("ModifyIndex"),
        })
    }

    /// The value, optionally in Base64.
    pub fn shown(&self, base64: bool) -> Vec<u8> {
        if base64 { STANDARD.encode(&self.value).into_bytes() } else { self.value.clone() }
    }
}
