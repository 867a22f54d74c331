//! Converts the records of a snapshot to the JSON that Consul's API has for them.

use crate::row::{is_empty, is_user_map};
use base64::Engine;
use rmpv::Value as Packed;
use serde_json::{Map, Value};
use std::io::{self, Read};

const MAX_DEPTH: usize = 128;
/// Fields that are nanoseconds in a snapshot and text in JSON.
const DURATIONS: [&str; 5] = [
    "DeregisterCriticalServiceAfter",
    "MaxTokenTTL",
    "ConnectTimeout",
    "RequestTimeout",
    "IdleTimeout",
];
/// Fields that the API does not show.
const INTERNAL: [&str; 2] = ["Hash", "LocallyRegisteredAsSidecar"];
/// The seconds from Go's year 1 to 1970.
const UNIX_EPOCH: i64 = 62_135_596_800;

pub fn decode(mut source: impl Read) -> io::Result<Packed> {
    Ok(rmpv::decode::read_value_with_max_depth(&mut source, MAX_DEPTH)?)
}

/// The object of a record of this type.
pub fn record(kind: u8, record: Packed) -> io::Result<Value> {
    let mut object = Map::new();
    let record = match (kind, record.as_slice()) {
        // A config entry is bytes, with its kind and then a request.
        (22, Some(mut bytes)) => {
            object.insert("Kind".into(), value(&decode(&mut bytes)?, "", false));
            decode(bytes)?["Entry"].clone()
        }
        _ => record,
    };
    let Value::Object(fields) = value(&record, "", false) else {
        return Err(io::Error::other(format!("a record of type {kind} has no fields")));
    };
    object.extend(fields);
    if let Some(bytes) = record["Value"].as_slice().filter(|_| kind == 2) {
        object.insert("Value".into(), base64::prelude::BASE64_STANDARD.encode(bytes).into());
    }
    Ok(Value::Object(object))
}

fn value(packed: &Packed, name: &str, is_users: bool) -> Value {
    match packed {
        Packed::Nil | Packed::Ext(..) => Value::Null,
        Packed::Boolean(it) => (*it).into(),
        Packed::Integer(it) => it.as_u64().map_or(it.as_i64().into(), Value::from),
        Packed::F32(_) | Packed::F64(_) => match packed.as_f64() {
            // Go writes such numbers without a fraction.
            Some(whole) if whole == whole as i64 as f64 => (whole as i64).into(),
            _ => packed.to_string().parse().unwrap_or_default(),
        },
        Packed::String(_) | Packed::Binary(_) => string(packed).into(),
        Packed::Array(items) => items.iter().map(|it| value(it, name, is_users)).collect(),
        Packed::Map(members) if is_users || is_user_map(name) => {
            members.iter().map(|(key, it)| (string(key), value(it, "", true))).collect()
        }
        Packed::Map(fields) => {
            fields.iter().filter_map(|(key, it)| field(name, string(key), it)).collect()
        }
    }
}

/// A snapshot has all fields, also the empty ones that the API omits and may reject.
fn field(parent: &str, name: String, packed: &Packed) -> Option<(String, Value)> {
    let is_duration = DURATIONS.contains(&&*name)
        || parent == "Definition" && matches!(&*name, "Interval" | "Timeout");
    let value = match packed.as_i64() {
        Some(nanos @ 1..) if is_duration => gocompat::duration::format(nanos).into(),
        _ => match time(packed).filter(|_| name.ends_with("Time") || name.ends_with("At")) {
            Some(time) => (time.as_second() > 0).then(|| time.to_string())?.into(),
            None => value(packed, &name, false),
        },
    };
    let is_kept = value.is_object() || value.is_array() || parent == "Weights" || !is_empty(&value);
    (is_kept && !INTERNAL.contains(&&*name)).then_some((name, value))
}

/// A time as Go's `MarshalBinary` writes it: a version, seconds, nanoseconds and the zone.
fn time(packed: &Packed) -> Option<jiff::Timestamp> {
    let [1 | 2, rest @ ..] = packed.as_slice()? else { return None };
    let (seconds, rest) = rest.split_first_chunk()?;
    jiff::Timestamp::new(
        i64::from_be_bytes(*seconds).checked_sub(UNIX_EPOCH)?,
        i32::from_be_bytes(*rest.first_chunk()?),
    )
    .ok()
}

fn string(packed: &Packed) -> String {
    String::from_utf8_lossy(packed.as_slice().unwrap_or_default()).into_owned()
}
