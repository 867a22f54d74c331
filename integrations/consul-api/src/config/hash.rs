//! The `Hash` of a config entry, by which tools compare entries of different clusters.
//!
//! Consul computes it from its Go structures, so the names of their types and the sizes of their numbers count.
//!
//! Source: `mitchellh/hashstructure`, version 1, with FNV-1; story 35.

use super::schema::Type;
use algorithms::hash::fnv1;
use serde_json::Value;

/// The hash of a value in the form that `decode` returns.
pub fn hash(value: &Value, of: Type) -> u64 {
    let text = value.as_str().unwrap_or_default();
    match (of, value) {
        (Type::Pointer(_) | Type::Any, Value::Null) => fnv1(&[0; 8]),
        (Type::Pointer(of) | Type::Newer(of) | Type::Always(of), _) => hash(value, *of),
        (Type::Text, _) | (Type::Any, Value::String(_)) => fnv1(text.as_bytes()),
        (Type::Bool, _) | (Type::Any, Value::Bool(_)) => fnv1(&[u8::from(*value == true)]),
        (Type::Int | Type::Uint | Type::Nanos, _) => {
            fnv1(&value.as_i64().unwrap_or_default().to_le_bytes())
        }
        (Type::Uint32, _) => fnv1(&value.as_u64().unwrap_or_default().to_le_bytes()[..4]),
        (Type::Percent, _) => fnv1(&(value.as_f64().unwrap_or_default() as f32).to_le_bytes()),
        (Type::DurationText, _) => {
            fnv1(&gocompat::duration::parse(text).unwrap_or_default().to_le_bytes())
        }
        (Type::Any, Value::Number(number)) => {
            fnv1(&number.as_f64().unwrap_or_default().to_le_bytes())
        }
        (Type::Any, Value::Array(_)) => hash(value, Type::List(&Type::Any)),
        (Type::Any, Value::Object(_)) => hash(value, Type::Map(&Type::Any)),
        (Type::List(of), _) => {
            value.as_array().into_iter().flatten().fold(0, |all, item| pair(all, hash(item, *of)))
        }
        (Type::Map(of), _) => (value.as_object().into_iter().flatten())
            .fold(0, |all, (key, value)| all ^ member(key, hash(value, *of))),
        (Type::Embedded, _) => fnv1(b"EnterpriseMeta"),
        (Type::Struct(name, fields), _) => structure(value, name, fields),
    }
}

fn structure(value: &Value, name: &str, fields: &[(&str, Type)]) -> u64 {
    // Consul 1.21.0 does not have these fields yet.
    let is_newer =
        |field: &str, of: &Type| field == "MaxRequestHeadersKB" || matches!(of, Type::Newer(_));
    let fields =
        fields.iter().filter(|(field, of)| !is_newer(field, of) || value.get(field).is_some());
    let fields = fields.map(|(field, of)| member(field, hash(&value[field], *of)));
    // A field that Consul derives and does not return.
    let protocol =
        (name == "ProxyConfigEntry").then(|| hash(&value["Config"]["protocol"], Type::Text));
    let protocol = protocol.map(|protocol| member("Protocol", protocol));
    fields.chain(protocol).fold(fnv1(name.as_bytes()), |all, field| all ^ field)
}

fn member(key: &str, value: u64) -> u64 {
    pair(fnv1(key.as_bytes()), value)
}

fn pair(first: u64, second: u64) -> u64 {
    fnv1([first.to_le_bytes(), second.to_le_bytes()].as_flattened())
}
