//! Converts the records of a snapshot to the JSON that Consul's API has for them.

use super::record_type::RecordType;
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

/// Structures whose durations are nanoseconds in JSON too.
const WITH_NANOSECONDS: [&str; 2] = ["JWKSCluster", "TimeoutFilter"];

/// Structures in which a number that is 0 differs from a missing one.
const WITH_ZEROS: [&str; 2] = ["Weights", "Limits"];
/// Individual fields for which 0 differs from a missing value.
const ZEROS: [&str; 4] =
    ["BaseEjectionTime", "EnforcingConsecutive5xx", "MaxEjectionPercent", "MaxRequestHeadersKB"];

/// Fields that the API does not show.
const INTERNAL: [&str; 2] = ["Hash", "LocallyRegisteredAsSidecar"];

/// The seconds from Go's year 1 to 1970.
const UNIX_EPOCH: i64 = 62_135_596_800;

pub fn decode(mut source: impl Read) -> io::Result<Packed> {
    Ok(rmpv::decode::read_value_with_max_depth(&mut source, MAX_DEPTH)?)
}

/// Converts a record to JSON. `code` is the byte that encodes its [`RecordType`].
pub fn record(code: u8, record: Packed) -> io::Result<Value> {
    let kind = RecordType::of(code);

    let mut object = Map::new();
    let record = match (kind, record.as_slice()) {
        // A config entry is a byte string that contains two encoded values: its kind, and a request with the entry.
        (RecordType::ConfigEntry, Some(mut bytes)) => {
            object.insert("Kind".into(), value(&decode(&mut bytes)?, "", false));
            let entry = &decode(bytes)?["Entry"];
            // An entry of the kind `proxy-defaults` is wrapped in another byte string.
            entry.as_slice().map_or_else(|| Ok(entry.clone()), decode)?
        }
        _ => record,
    };

    let Value::Object(fields) = value(&record, "", false) else {
        return Err(io::Error::other(format!("a record of type {code} has no fields")));
    };
    object.extend(fields);

    if kind == RecordType::ConfigEntry
        && object.get("Kind").is_some_and(|it| it == "proxy-defaults")
    {
        // It repeats a value of `Config`, and the API does not have it.
        object.shift_remove("Protocol");
    }
    if kind == RecordType::Key
        && let Some(bytes) = record["Value"].as_slice()
    {
        object.insert("Value".into(), base64::prelude::BASE64_STANDARD.encode(bytes).into());
    }
    Ok(Value::Object(object))
}

/// Converts the value of the field `name`. Within a user's map, no member is dropped or reinterpreted.
fn value(packed: &Packed, name: &str, in_user_map: bool) -> Value {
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
        Packed::Array(items) => items.iter().map(|it| value(it, name, in_user_map)).collect(),
        Packed::Map(members) if in_user_map || is_user_map(name) => {
            members.iter().map(|(key, it)| (string(key), value(it, "", true))).collect()
        }
        Packed::Map(fields) => {
            // In a map of services, a key is a structure with the name.
            let text = |key: &Packed| string(if key.is_map() { &key["Name"] } else { key });
            fields.iter().filter_map(|(key, it)| field(name, text(key), it)).collect()
        }
    }
}

/// Converts a field of the structure `parent`; `None` if the API does not show it.
///
/// A snapshot has all fields, also the empty ones that the API omits and may reject.
fn field(parent: &str, name: String, packed: &Packed) -> Option<(String, Value)> {
    let is_duration = (DURATIONS.contains(&&*name) && !WITH_NANOSECONDS.contains(&parent))
        || (parent == "Definition" && matches!(&*name, "Interval" | "Timeout"));
    let is_time = name.ends_with("Time") || name.ends_with("At");

    let value = if is_duration && let Some(nanos @ 1..) = packed.as_i64() {
        gocompat::duration::format(nanos).into()
    } else if is_time && let Some(time) = time(packed) {
        // A time that is not set is in the year 1.
        if time.as_second() <= 0 {
            return None;
        }
        time.to_string().into()
    } else {
        value(packed, &name, false)
    };

    let keeps_zero = value.is_number() && (WITH_ZEROS.contains(&parent) || ZEROS.contains(&&*name));
    let is_kept = value.is_object() || value.is_array() || keeps_zero || !is_empty(&value);
    (is_kept && !INTERNAL.contains(&&*name)).then_some((name, value))
}

/// A time as Go's `MarshalBinary` writes it: a version, seconds, nanoseconds and the zone.
fn time(packed: &Packed) -> Option<jiff::Timestamp> {
    let [1 | 2, rest @ ..] = packed.as_slice()? else { return None };
    let (seconds, rest) = rest.split_first_chunk()?;

    let seconds = i64::from_be_bytes(*seconds).checked_sub(UNIX_EPOCH)?;
    let nanos = i32::from_be_bytes(*rest.first_chunk()?);
    jiff::Timestamp::new(seconds, nanos).ok()
}

fn string(packed: &Packed) -> String {
    String::from_utf8_lossy(packed.as_slice().unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn packed(value: &Value) -> Packed {
        match value {
            Value::Object(fields) => Packed::Map(
                fields.iter().map(|(name, it)| (name.as_str().into(), packed(it))).collect(),
            ),
            Value::String(text) => text.as_str().into(),
            other => other.as_i64().map_or(Packed::Nil, Packed::from),
        }
    }

    fn bytes(values: &[Packed]) -> Packed {
        let mut bytes = Vec::new();
        values.iter().for_each(|it| rmpv::encode::write_value(&mut bytes, it).unwrap());
        bytes.into()
    }

    #[track_caller]
    fn check(entry: Packed, mut expected: Value) {
        let request = Packed::Map(vec![("Entry".into(), entry)]);
        expected["Kind"] = "proxy-defaults".into();
        assert_eq!(record(22, bytes(&["proxy-defaults".into(), request])).unwrap(), expected);
    }

    #[test]
    fn a_config_entry_is_as_the_api_returns_it() {
        let defaults = json!({ "Name": "global", "Config": { "protocol": "http", "n": 0 } });
        check(bytes(&[packed(&defaults)]), defaults);
        check(bytes(&[packed(&json!({ "Protocol": "http" }))]), json!({}));
        let services = Packed::Map(vec![(packed(&json!({ "Name": "web" })), 1.into())]);
        check(
            Packed::Map(vec![("Services".into(), services)]),
            json!({ "Services": { "web": 1 } }),
        );
        check(
            packed(&json!({ "ConnectTimeout": 5, "Port": 0 })),
            json!({ "ConnectTimeout": "5ns" }),
        );
        for same in [
            json!({ "JWKSCluster": { "ConnectTimeout": 5 } }),
            json!({ "TimeoutFilter": { "RequestTimeout": 5, "IdleTimeout": 6 } }),
            json!({ "Limits": { "MaxConnections": 0 }, "EnforcingConsecutive5xx": 0 }),
        ] {
            check(packed(&same), same);
        }
        check(packed(&json!({ "Limits": { "MaxConnections": null } })), json!({ "Limits": {} }));
    }
}
