//! Converts JSON to the form that its type in the schema has in responses.
//!
//! It is as tolerant as Consul's decoder, which also reads what HCL is converted to: keys may have any case and
//! underscores, numbers and booleans may be texts and the reverse, a single value stands for a list of one, and a
//! list of one for its value. Decoding a result again does not change it.

use super::schema::Type;
use gocompat::json::Json;
use gocompat::{duration, number};
use serde_json::{Map, Value, json};

/// The most errors and unknown keys that are reported.
const MAX_REPORTED: usize = 20;

/// Why a value does not fit its type.
#[derive(Debug, Default)]
pub struct Mismatches {
    /// The values of the wrong type, each described with its path.
    pub errors: Vec<String>,
    /// The paths of keys that their structure does not have.
    pub unknown: Vec<String>,
}

/// Decodes the members of a structure. Keys in `ignored` are skipped.
pub fn decode(members: &[(String, Json)], of: Type, ignored: &[&str]) -> Result<Value, Mismatches> {
    let members = members.iter().filter(|(key, _)| !ignored.iter().any(|name| is_key(key, name)));
    let mut found = Mismatches::default();
    let value = found.value(&Json::Object(members.cloned().collect()), of, "");
    if found.errors.is_empty() && found.unknown.is_empty() { Ok(value) } else { Err(found) }
}

/// Brings a structure that was changed into its form: fields in their order, empty ones omitted.
pub fn tidy(value: &Value, of: Type) -> Value {
    let json = gocompat::json::parse(value.to_string().as_bytes()).unwrap_or(Json::Null);
    Mismatches::default().value(&json, of, "")
}

fn is_key(key: &str, field: &str) -> bool {
    let letters = key.bytes().filter(|byte| *byte != b'_').map(|byte| byte.to_ascii_lowercase());
    letters.eq(field.bytes().map(|byte| byte.to_ascii_lowercase()))
        // The former name of a consumer's peer.
        || (field == "Peer" && key.eq_ignore_ascii_case("peer_name"))
}

impl Mismatches {
    fn value(&mut self, json: &Json, of: Type, path: &str) -> Value {
        match (of, json) {
            (
                Type::Pointer(_) | Type::Newer(_) | Type::List(_) | Type::Map(_) | Type::Any,
                Json::Null,
            ) => Value::Null,
            (Type::Always(of) | Type::Pointer(of) | Type::Newer(of), _) => {
                self.value(json, *of, path)
            }
            (Type::List(of), Json::Array(items)) => (items.iter().enumerate())
                .map(|(at, item)| self.value(item, *of, &format!("{path}[{at}]")))
                .collect(),
            (Type::List(_), Json::Object(members)) if members.is_empty() => json!([]),
            (Type::List(of), _) => json!([self.value(json, *of, &format!("{path}[0]"))]),
            (Type::Embedded, _) => Value::Null,
            (Type::Any, _) => any(json),
            (Type::Map(of), _) => self.map(json, *of, path),
            (_, Json::Array(items)) if items.len() == 1 => self.value(&items[0], of, path),
            (Type::Struct(_, fields), Json::Object(members)) => {
                self.structure(members, fields, path)
            }
            (Type::Struct(_, fields), Json::Null) => self.structure(&[], fields, path),
            (Type::Struct(..), _) => self.no_map(json, path),
            _ => scalar(json, of, path).unwrap_or_else(|error| self.error(error)),
        }
    }

    fn structure(
        &mut self,
        members: &[(String, Json)],
        fields: &[(&str, Type)],
        path: &str,
    ) -> Value {
        let inside =
            |key: &str| if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") };
        let is_unknown = |key: &&String| !fields.iter().any(|(name, _)| is_key(key, name));
        let unknown = members.iter().map(|(key, _)| key).filter(is_unknown);
        let room = MAX_REPORTED - self.unknown.len();
        self.unknown.extend(unknown.take(room).map(|key| inside(key)));
        let mut out = Map::new();
        for (name, of) in fields {
            let given = members.iter().rfind(|(key, _)| is_key(key, name));
            let value = self.value(given.map_or(&Json::Null, |(_, json)| json), *of, &inside(name));
            let is_kept = match of {
                Type::Always(_) | Type::Struct(..) => true,
                Type::Pointer(_) | Type::Newer(_) => !value.is_null(),
                _ => is_set(&value),
            };
            if is_kept {
                out.insert((*name).to_owned(), value);
            }
        }
        out.into()
    }

    /// A map, or a list of maps, which are merged.
    fn map(&mut self, json: &Json, of: Type, path: &str) -> Value {
        let parts = match json {
            Json::Array(parts) => parts,
            one => std::slice::from_ref(one),
        };
        let mut out = Map::new();
        for part in parts {
            let Json::Object(members) = part else { return self.no_map(part, path) };
            for (key, value) in members {
                out.insert(key.clone(), self.value(value, of, &format!("{path}[{key}]")));
            }
        }
        out.sort_keys();
        out.into()
    }

    fn no_map(&mut self, json: &Json, path: &str) -> Value {
        self.error(format!("'{path}' expected a map, got '{}'", go_kind(json)))
    }

    fn error(&mut self, error: String) -> Value {
        if self.errors.len() < MAX_REPORTED {
            self.errors.push(error);
        }
        Value::Null
    }
}

/// Whether a value is not the zero value of its type.
pub fn is_set(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(is) => *is,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => !members.is_empty(),
    }
}

/// Go's name for the kind of a value.
pub fn go_kind(json: &Json) -> &'static str {
    match json {
        Json::Number(_) => "float64",
        Json::Array(_) => "slice",
        Json::Object(_) => "map",
        other => other.kind(),
    }
}

/// A value without a schema, with sorted keys. A list of one object is a block of HCL.
fn any(json: &Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(is) => (*is).into(),
        Json::Number(text) => {
            text.parse::<i64>().map_or_else(|_| real(text.parse().ok()), Value::from)
        }
        Json::String(text) => text.as_str().into(),
        Json::Array(items) => match items.as_slice() {
            [block @ Json::Object(_)] => any(block),
            _ => items.iter().map(any).collect(),
        },
        Json::Object(members) => {
            let mut out: Map<_, _> =
                members.iter().map(|(key, value)| (key.clone(), any(value))).collect();
            out.sort_keys();
            out.into()
        }
    }
}

/// A number, without a fraction if it is whole.
fn real(number: Option<f64>) -> Value {
    match number {
        Some(number) if number as i64 as f64 == number => (number as i64).into(),
        other => json!(other),
    }
}

fn scalar(json: &Json, of: Type, path: &str) -> Result<Value, String> {
    let expected = match of {
        Type::Text => "string",
        Type::Bool => "bool",
        Type::Uint | Type::Uint32 => "uint",
        Type::Percent => "float",
        _ => "int",
    };
    let wrong = |why: &dyn std::fmt::Display| format!("cannot parse '{path}' as {expected}: {why}");
    let text = match json {
        Json::Null => "",
        Json::Bool(is) => ["0", "1"][usize::from(*is)],
        Json::Number(text) | Json::String(text) => text,
        other => {
            let got =
                if go_kind(other) == "map" { "map[string]interface {}" } else { "[]interface {}" };
            return Err(format!(
                "'{path}' expected type '{expected}', got unconvertible type '{got}'"
            ));
        }
    };
    let is_text = matches!(json, Json::String(text) if !text.is_empty());
    let whole = || match of {
        Type::Nanos | Type::DurationText if is_text => {
            duration::parse(text).map_err(|error| format!("error decoding '{path}': {error}"))
        }
        _ if is_text => number::parse_int(text).map_err(|error| wrong(&error)),
        _ => Ok(crate::json::float(text)),
    };
    Ok(match of {
        Type::Text => text.into(),
        Type::Bool if is_text => number::parse_bool(text).map_err(|error| wrong(&error))?.into(),
        Type::Bool => (whole()? != 0).into(),
        Type::Percent if text.is_empty() => 0.into(),
        Type::Percent => {
            let percent = text.parse::<f64>().ok().filter(|percent| percent.is_finite());
            real(Some((percent.ok_or_else(|| wrong(&"invalid syntax"))? * 100.0).round() / 100.0))
        }
        Type::Uint => u64::try_from(whole()?).map_err(|_| wrong(&"it is negative"))?.into(),
        Type::Uint32 => u32::try_from(whole()?).map_err(|_| wrong(&"value out of range"))?.into(),
        Type::DurationText => Some(whole()?)
            .filter(|nanos| *nanos != 0)
            .map(duration::format)
            .unwrap_or_default()
            .into(),
        _ => whole()?.into(),
    })
}
