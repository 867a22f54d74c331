//! Clients that write one new key after another, and read back what all of them have written.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use blackbox::http::Response;
use serde::Deserialize;

use super::patient_client;
use crate::background::repeat;
use crate::cast::Node;
use crate::chronicle::{Listing, Write};
use crate::site::Token;
use crate::stage::Stage;

/// The pause between two requests. Every write costs all servers, and several days must fit on one processor.
pub(super) const ROUND: Duration = Duration::from_secs(3);

const PREFIX: &str = "day/keys/";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    key: String,
    session: Option<String>,
}

pub(super) fn keep_writing(stage: Stage, node: Node) -> Result<()> {
    static NEXT_KEY: AtomicU32 = AtomicU32::new(0);

    repeat(ROUND, || {
        let key = NEXT_KEY.fetch_add(1, Ordering::Relaxed);
        let sent = stage.diary.now();
        let error = put(stage, &format!("{PREFIX}{key}")).err().map(|error| format!("{error:#}"));

        let write = Write { node, key, span: stage.diary.since(sent), error };
        stage.diary.chronicle().store.writes.push(write);
        Ok(())
    })
}

pub(super) fn keep_listing(stage: Stage, node: Node) -> Result<()> {
    repeat(ROUND, || {
        // The judge notices a node whose listings have stopped.
        if let Ok(listing) = list(stage, node) {
            stage.diary.chronicle().store.listings.push(listing);
        }
        Ok(())
    })
}

/// Writes a key, which may be followed by parameters. A refusal with the status 200 is an error too.
pub(super) fn put(stage: Stage, key: &str) -> Result<()> {
    let response = request(stage, "PUT", &format!("/v1/kv/{key}"), "")?.expect_status(200)?;

    ensure!(response.json()? == true, "the write was refused");
    Ok(())
}

pub(super) fn request(stage: Stage, method: &str, path: &str, body: &str) -> Result<Response> {
    let token = stage.site.secret(Token::Store);

    patient_client().send_with(method, path, &[("X-Consul-Token", &token)], body.as_bytes())
}

fn list(stage: Stage, node: Node) -> Result<Listing> {
    let sent = stage.diary.now();
    let response = request(stage, "GET", "/v1/kv/day/?recurse", "")?;
    let span = stage.diary.since(sent);

    let entries: Vec<Entry> = match response.status {
        404 => Vec::new(),
        _ => serde_json::from_slice(&response.expect_status(200)?.body)?,
    };

    let mut listing = Listing { node, span, keys: BTreeSet::new(), holders: BTreeMap::new() };
    for entry in entries {
        if let Some(number) = entry.key.strip_prefix(PREFIX) {
            listing.keys.insert(number.parse()?);
        } else if let Some(session) = entry.session {
            listing.holders.insert(entry.key, session);
        }
    }

    Ok(listing)
}
