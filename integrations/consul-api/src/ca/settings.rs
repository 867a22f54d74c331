//! Reads the configuration of the certificate authority, from a request or from `connect.ca_config`.
//!
//! Keys are compared without case and underscores. No message contains a value, which may be a private key.
//!
//! Source: Consul, "Built-in certificate authority", whose limits these are.

use crate::InputError;
use gocompat::duration;
use model::acl::Secret;
use model::authority::{KeyKind, Settings};
use rutter_core::AuthorityChange;
use serde_json::{Map, Value};

/// The largest `Config` without its key and certificate, and the largest of each of these, in bytes.
const MAX_BYTES: usize = 16 << 10;

const HOUR: i64 = 3600;
const MAX_LEAF: i64 = 365 * 24 * HOUR;

/// The shortest lifetime with `SkipValidate`, in seconds.
const SHORTEST_UNVALIDATED: i64 = 2;

/// Keys that are used once and not stored.
const NOT_STORED: [&str; 3] = ["PrivateKey", "RootCert", "Rotate"];

/// Keys that are stored in this spelling.
const STORED: [&str; 9] = [
    "CSRMaxConcurrent",
    "CSRMaxPerSecond",
    "IntermediateCertTTL",
    "LeafCertTTL",
    "PrivateKeyBits",
    "PrivateKeyType",
    "RootCertTTL",
    "RotationPeriod",
    "SkipValidate",
];

/// The member with this name, unless it is null or empty.
pub fn member<'v>(object: &'v Map<String, Value>, name: &str) -> Option<&'v Value> {
    let found = object.iter().rev().find(|(key, _)| is_named(key, name));
    found.map(|(_, value)| value).filter(|value| !value.is_null() && *value != "")
}

/// Whether the built-in authority knows this key of `Config`.
pub fn is_known(key: &str) -> bool {
    STORED.iter().chain(&NOT_STORED).any(|name| is_named(key, name))
}

fn is_named(key: &str, name: &str) -> bool {
    key.replace('_', "").eq_ignore_ascii_case(name)
}

fn truth(object: &Map<String, Value>, name: &str) -> Result<bool, String> {
    match member(object, name) {
        None => Ok(false),
        Some(Value::Bool(is)) => Ok(*is),
        Some(value) if value == "true" || value == "false" => Ok(value == "true"),
        Some(_) => Err(format!("{name} must be true or false")),
    }
}

fn text<'v>(object: &'v Map<String, Value>, name: &str) -> Result<Option<&'v str>, String> {
    let text = |value: &'v Value| value.as_str().filter(|text| text.len() <= MAX_BYTES);
    let wrong = || format!("{name} must be a string of at most {MAX_BYTES} bytes");
    member(object, name).map(|value| text(value).ok_or_else(wrong)).transpose()
}

/// A duration in seconds, from a text or from nanoseconds.
fn seconds(object: &Map<String, Value>, name: &str) -> Result<Option<i64>, String> {
    let nanos = |value: &Value| match value {
        Value::String(text) => duration::parse(text).ok(),
        other => other.as_i64().or_else(|| other.as_f64().map(|nanos| nanos as i64)),
    };
    let wrong = || format!("{name} must be a duration, such as \"72h\"");
    member(object, name)
        .map(|value| Ok(nanos(value).ok_or_else(wrong)? / 1_000_000_000))
        .transpose()
}

/// Reads the body of a `PUT`.
pub fn of_request(body: &Value) -> Result<AuthorityChange, String> {
    let body = body.as_object().ok_or("Request decode failed: the body must be an object")?;
    if text(body, "Provider")?.is_some_and(|provider| provider != "consul") {
        return Err("this version has only the Provider \"consul\"; nothing was changed".to_owned());
    }
    if member(body, "State").is_some_and(|state| state.as_object().is_none_or(|it| !it.is_empty()))
    {
        return Err(
            "Provider State is read-only. It must be omitted or identical to the current value"
                .to_owned(),
        );
    }
    let mut change = match member(body, "Config") {
        None => of_config(&Map::new())?,
        Some(config) => {
            let mut config = config.as_object().ok_or("Config must be an object")?.clone();
            let mut change = of_config(&config)?;
            // Terraform replaces the authority unless it reads back what it has written.
            config.retain(|key, value| {
                !NOT_STORED.iter().any(|name| is_named(key, name))
                    && !value.to_string().contains("PRIVATE KEY")
            });
            let shown = Value::Object(config).to_string();
            if shown.len() <= MAX_BYTES {
                change.settings.shown = shown.into();
            }
            change
        }
    };
    change.settings.is_forced = truth(body, "ForceWithoutCrossSigning")?;
    Ok(change)
}

/// Reads `connect.ca_config`, which has the keys of a request's `Config`.
pub fn of_file(config: &Map<String, Value>) -> Result<AuthorityChange, InputError> {
    of_config(config).map_err(InputError::new)
}

/// Reads `Config`. Unknown keys are stored and have no effect.
fn of_config(config: &Map<String, Value>) -> Result<AuthorityChange, String> {
    let defaults = Settings::default();
    let leaf_lifetime = seconds(config, "LeafCertTTL")?.unwrap_or(defaults.leaf_lifetime);
    let root_lifetime = seconds(config, "RootCertTTL")?.unwrap_or(defaults.root_lifetime);
    seconds(config, "IntermediateCertTTL")?;
    let shortest = if truth(config, "SkipValidate")? { SHORTEST_UNVALIDATED } else { HOUR };
    if !(shortest..=MAX_LEAF).contains(&leaf_lifetime) {
        let shortest = duration::format(shortest * 1_000_000_000);
        return Err(format!("LeafCertTTL must be between {shortest} and 8760h"));
    }
    if root_lifetime < leaf_lifetime {
        return Err("RootCertTTL must be at least LeafCertTTL".to_owned());
    }
    let mut shown: Map<String, Value> = serde_json::from_str(&defaults.shown).unwrap_or_default();
    for (key, value) in config {
        if !NOT_STORED.iter().any(|name| is_named(key, name)) {
            let known = STORED.into_iter().find(|name| is_named(key, name));
            shown.insert(known.unwrap_or(key).to_owned(), value.clone());
        }
    }
    let shown = Value::Object(shown).to_string();
    if shown.len() > MAX_BYTES {
        return Err(format!(
            "Config has at most {MAX_BYTES} bytes besides PrivateKey and RootCert"
        ));
    }
    // A key under a misspelt name must not be stored.
    if shown.contains("PRIVATE KEY") {
        return Err("a private key is accepted only as PrivateKey".to_owned());
    }
    let key_kind = key_kind(config)?;
    Ok(AuthorityChange {
        settings: Settings {
            shown: shown.into(),
            leaf_lifetime,
            root_lifetime,
            key_kind,
            is_forced: false,
        },
        key: text(config, "PrivateKey")?.map(|key| Secret(key.into())),
        root: text(config, "RootCert")?.map(str::to_owned),
        rotates: truth(config, "Rotate")?,
        unchanged: None,
    })
}

fn key_kind(config: &Map<String, Value>) -> Result<KeyKind, String> {
    let number = |value: &Value| value.to_string().trim_matches('"').parse().unwrap_or(u32::MAX);
    let bits = member(config, "PrivateKeyBits").map_or(0, number);
    match (text(config, "PrivateKeyType")?.unwrap_or("ec"), bits) {
        ("ec", 0) => Ok(KeyKind::default()),
        ("ec", 256 | 384 | 521) => Ok(KeyKind { is_rsa: false, bits }),
        ("ec", _) => Err("PrivateKeyBits must be 256, 384 or 521 for the type \"ec\"".to_owned()),
        ("rsa", 0 | 2048 | 4096) => Ok(KeyKind { is_rsa: true, bits: bits.max(2048) }),
        ("rsa", _) => Err("PrivateKeyBits must be 2048 or 4096 for the type \"rsa\"".to_owned()),
        _ => Err("PrivateKeyType must be \"ec\" or \"rsa\"".to_owned()),
    }
}
