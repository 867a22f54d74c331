//! `/v1/kv/`: keys, lists, conditional writes and locks.
//!
//! A key consists of the bytes of the decoded path. Source: Consul, "KV Store HTTP API"; stories 04 to 10.

mod below;

use super::names::check_key;
use super::types::{KvPair, KvPairIn, to_text};
use below::{Below, Return};
use bytes::Bytes;
use catalog::{Command, KvCondition, KvRowKey, KvWrite, Watch};
use gocompat::number;
use model::{Index, KvKey, SessionId};
use net::http::BodyError;
use rutter_http::answer::{Answer, json};
use rutter_http::blocked::{Data, reject_if};
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{Body, IndexInput, ReadInput, ReadOutput};
use rutter_http::streaming::{self, List};
use rutter_http::target::Query;
use std::sync::Arc;

/// The beginning of Consul's messages if its state machine rejects a write.
const PREFIX: &str = "raft apply failed: ";

/// `GET`: one key; with `?recurse` all keys below it, with `?keys` only their names.
pub fn get(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let query = &input.call.query;
    if query.has("keys") || query.has("recurse") {
        let prefix = to_text(&input.call.rest);
        Problem::unless(input.auth.key_list(&prefix), "key:list", &prefix)?;
    }
    if query.has("keys") {
        return keys(input);
    }
    if query.has("recurse") {
        return recurse(input);
    }
    let key = &input.call.rest;
    if key.is_empty() {
        return Err(missing_key().into());
    }
    let row = KvRowKey::new(input.tenant(), key);
    Problem::unless(input.auth.key_read(&to_text(key)), "key:read", &to_text(key))?;
    let found = input.view.kv(&row)?;
    let body = match found.value {
        None => Body::Absent,
        Some(_) if query.has("raw") && input.view.lost_value(&row).is_some() => {
            let text = "the value has changed since, and history keeps only its size and hash; read them without ?raw";
            return Err(Problem::gone(text).into());
        }
        Some(entry) if query.has("raw") => Body::Raw(Bytes::copy_from_slice(&entry.value)),
        Some(entry) => {
            Body::Json(json(&[KvPairIn(KvPair(&row.key, entry), input.view, row.tenant)]))
        }
    };
    Ok(ReadOutput { body, index: found.index, watches: vec![Watch::Kv(row)], filtered: false })
}

/// The index of a list. A single key has none here, because reading it costs no more than finding it in the cache.
pub fn list_index(input: &IndexInput) -> Result<Index, Stop> {
    let query = input.query;
    if !query.has("keys") && !query.has("recurse") {
        return Ok(Index(0));
    }

    Ok(input.view.kv_index(&KvRowKey::new(input.tenant, input.rest))?)
}

fn missing_key() -> Problem {
    Problem::bad("Missing key name")
}

/// The result of a list if no key has the prefix.
fn nothing_below(input: &ReadInput, prefix: &KvRowKey, index: Index) -> Result<ReadOutput, Stop> {
    let watches = vec![Watch::KvPrefix(input.view.kv_nearest(prefix)?)];
    Ok(ReadOutput { body: Body::NothingBelow, index, watches, filtered: false })
}

fn recurse(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let prefix = KvRowKey::new(input.tenant(), &input.call.rest);
    let index = input.view.kv_index(&prefix)?;
    let (below, filtered) = Below::of(input, prefix.clone(), Return::Pairs);
    let body = match below.count() {
        0 if !filtered => return nothing_below(input, &prefix, index),
        0 => Body::Absent,
        _ => streaming::body(input.call, below),
    };
    Ok(ReadOutput { body, index, watches: vec![Watch::KvPrefix(prefix)], filtered })
}

/// The names up to and including the first separator after the prefix, without duplicates.
fn keys(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let query = &input.call.query;
    let prefix = KvRowKey::new(input.tenant(), &input.call.rest);
    let separator = query.first("separator").or(query.first("seperator")).unwrap_or_default();
    let separator = separator.as_bytes().to_vec();
    let index = input.view.kv_index(&prefix)?;
    let (below, filtered) = Below::of(input, prefix.clone(), Return::Names { separator });
    let is_absent = below.count() == 0 && !prefix.key.as_bytes().is_empty();
    if is_absent && !filtered {
        return nothing_below(input, &prefix, index);
    }
    let body = match is_absent {
        true => Body::Absent,
        false => streaming::body(input.call, below),
    };
    Ok(ReadOutput { body, index, watches: vec![Watch::KvPrefix(prefix)], filtered })
}

/// The write that a request results in.
enum RequestedWrite {
    Put(KvCondition),
    /// The session of a release does not exist, so it cannot hold the key.
    Never,
}

/// `PUT`: writes a value; conditionally with `?cas`, `?acquire` or `?release`.
pub async fn put(mut call: Call) -> Result<Answer, Problem> {
    if call.rest.is_empty() {
        return Err(missing_key());
    }
    check_key(&call.context.settings, &call.rest)?;
    conflicts(&call.query, &["cas", "acquire", "release"])?;
    let access = call.access()?;
    let flags = call.query.first("flags").map_or(Ok(0), unsigned)?;
    let requested = condition(&call.query)?;
    let limit = call.context.settings.kv_max_value_size;
    let value = call.request.body(limit).await.map_err(|error| match error {
        BodyError::TooLarge(size) => {
            Problem::OverLimit { size, limit, setting: "kv_max_value_size" }
        }
        error => error.into(),
    })?;
    let authorizer = access.reader.view().authorizer(&call.token);
    let name = to_text(&call.rest);
    Problem::unless(authorizer.key_write(&name), "key:write", &name)?;
    let RequestedWrite::Put(condition) = requested else { return Ok(Answer::json(&false)) };
    let write =
        KvWrite { key: KvKey::new(&call.rest), value: Arc::from(&*value), flags, condition };
    let done = call.write(&access, &authorizer, vec![Command::KvPut(write)], PREFIX).await?;
    Ok(Answer::json(&done))
}

fn condition(query: &Query) -> Result<RequestedWrite, Problem> {
    let missing = || Problem::Invalid(format!("{PREFIX}missing session"));
    if let Some(index) = query.first("cas") {
        return Ok(RequestedWrite::Put(KvCondition::Unchanged(Index(unsigned(index)?))));
    }
    if let Some(session) = query.first("acquire") {
        return match session.parse::<SessionId>() {
            Ok(id) => Ok(RequestedWrite::Put(KvCondition::Acquire(id))),
            Err(_) if session.is_empty() => Err(missing()),
            Err(_) => Err(Problem::Invalid(format!("{PREFIX}invalid session \"{session}\""))),
        };
    }
    match query.first("release") {
        None => Ok(RequestedWrite::Put(KvCondition::Always)),
        Some("") => Err(missing()),
        Some(session) => Ok(match session.parse::<SessionId>() {
            Ok(id) => RequestedWrite::Put(KvCondition::Release(id)),
            Err(_) => RequestedWrite::Never,
        }),
    }
}

fn unsigned(text: &str) -> Result<u64, Problem> {
    number::parse_uint(text).map_err(|error| Problem::Invalid(error.to_string()))
}

/// Rejects requests with more than one of these parameters.
fn conflicts(query: &Query, names: &[&str]) -> Result<(), Problem> {
    match names.iter().filter(|name| query.has(name)).count() {
        0 | 1 => Ok(()),
        _ => Err(Problem::Bad(format!("Conflicting flags: {}\n", query.sorted()))),
    }
}

/// `DELETE`: a key, conditionally with `?cas`; with `?recurse` all keys below it.
pub async fn delete(call: Call) -> Result<Answer, Problem> {
    let recurse = call.query.has("recurse");
    if call.rest.is_empty() && !recurse {
        return Err(missing_key());
    }
    conflicts(&call.query, &["recurse", "cas"])?;
    reject_if(recurse && call.context.settings.blocked(Data::Keys).has_below(&call.rest))?;
    let access = call.access()?;
    let unchanged = call.query.first("cas").map(unsigned).transpose()?.map(Index);
    let authorizer = access.reader.view().authorizer(&call.token);
    let key = KvKey::new(&call.rest);
    let name = to_text(&call.rest);
    let (allowed, command) = match recurse {
        true => (authorizer.key_write_prefix(&name), Command::KvDeleteTree(key)),
        false => (authorizer.key_write(&name), Command::KvDelete(key, unchanged)),
    };
    Problem::unless(allowed, "key:write", &name)?;
    let done = call.write(&access, &authorizer, vec![command], PREFIX).await?;
    Ok(Answer::json(&done))
}
