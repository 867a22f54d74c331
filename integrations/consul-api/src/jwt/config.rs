//! The configuration of an auth method of the type `jwt`.
//!
//! Names are compared without case. An unknown one is an error, because a misspelt restriction would be missing.

use super::keys::{Algorithm, Key, MAX_KEYS};
use super::remote::Remote;
use gocompat::quote;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// A valid configuration.
pub struct Config {
    pub(super) keys: KeySource,
    /// The accepted algorithms; all if empty.
    pub(super) algorithms: Vec<String>,
    pub(super) audiences: Vec<String>,
    /// The required issuer; any if empty.
    pub(super) issuer: String,
    /// For each claim, its name below `value`.
    pub(super) values: BTreeMap<String, String>,
    /// For each claim, its name below `list`.
    pub(super) lists: BTreeMap<String, String>,
    /// How long a JWT without `exp` is valid.
    pub(super) expiration_leeway_s: i64,
    /// How long before its `exp` a JWT without `nbf` and `iat` is valid.
    pub(super) not_before_leeway_s: i64,
    /// How far the issuer's clock may be from ours.
    pub(super) clock_skew_s: i64,
}

/// Where the issuer's keys are.
pub enum KeySource {
    Static(Vec<Key>),
    Remote(Remote),
}

impl Config {
    /// Parses a JSON object.
    pub fn parse(json: &str) -> Result<Config, String> {
        let mut given = Members(serde_json::from_str(json).map_err(|why| why.to_string())?);
        let config = Config {
            keys: key_source(&mut given)?,
            algorithms: given.texts("JWTSupportedAlgs")?,
            audiences: given.texts("BoundAudiences")?,
            issuer: given.text("BoundIssuer")?,
            values: given.mappings("ClaimMappings")?,
            lists: given.mappings("ListClaimMappings")?,
            expiration_leeway_s: given.leeway_s("ExpirationLeeway", 150)?,
            not_before_leeway_s: given.leeway_s("NotBeforeLeeway", 150)?,
            clock_skew_s: given.leeway_s("ClockSkewLeeway", 60)?,
        };
        if !given.0.is_empty() {
            let unknown: Vec<_> = given.0.keys().map(String::as_str).collect();
            return Err(format!("error decoding config: invalid keys: {}", unknown.join(", ")));
        }
        match config.algorithms.iter().find(|name| Algorithm::named(name).is_none()) {
            Some(name) => Err(format!("Invalid supported algorithm: {name}")),
            None => Ok(config),
        }
    }

    /// The server that has the keys; `None` if they are in the configuration.
    pub fn remote(&self) -> Option<&Remote> {
        match &self.keys {
            KeySource::Remote(remote) => Some(remote),
            KeySource::Static(_) => None,
        }
    }

    /// The names below `value`.
    pub fn value_names(&self) -> impl Iterator<Item = &str> {
        self.values.values().map(String::as_str)
    }
}

fn key_source(given: &mut Members) -> Result<KeySource, String> {
    let pems = given.texts("JWTValidationPubKeys")?;
    let set = remote(given, "JWKSURL", "JWKSCACert")?;
    let provider = remote(given, "OIDCDiscoveryURL", "OIDCDiscoveryCACert")?;
    match (pems.len(), set, provider) {
        (0, Some(set), None) => Ok(KeySource::Remote(set)),
        (0, None, Some(provider)) => {
            Ok(KeySource::Remote(Remote { is_discovery: true, ..provider }))
        }
        (1..=MAX_KEYS, None, None) => {
            let parse = |(number, pem): (usize, &String)| {
                Key::from_pem(pem).ok_or_else(|| {
                    format!(
                        "error parsing public key JWTValidationPubKeys[{number}]: data does not \
                         contain any valid RSA, ECDSA, or ED25519 public keys"
                    )
                })
            };
            pems.iter().enumerate().map(parse).collect::<Result<_, _>>().map(KeySource::Static)
        }
        (1.., None, None) => Err(format!("'JWTValidationPubKeys' has more than {MAX_KEYS} keys")),
        _ => {
            Err("exactly one of 'JWTValidationPubKeys', 'JWKSURL', or 'OIDCDiscoveryURL' must be \
                  set for type \"jwt\""
                .to_owned())
        }
    }
}

fn remote(given: &mut Members, url: &str, authorities: &str) -> Result<Option<Remote>, String> {
    let remote = Remote {
        url: given.text(url)?,
        authorities: given.text(authorities)?,
        is_discovery: false,
    };
    match (remote.url.is_empty(), remote.authorities.is_empty()) {
        (true, false) => Err(format!("'{authorities}' should not be set unless '{url}' is set")),
        (true, true) => Ok(None),
        (false, _) => Ok(Some(remote)),
    }
}

/// The members that have not been read yet.
struct Members(Map<String, Value>);

impl Members {
    fn take(&mut self, name: &str) -> Value {
        let key = self.0.keys().find(|key| key.eq_ignore_ascii_case(name)).cloned();
        key.and_then(|key| self.0.shift_remove(&key)).unwrap_or_default()
    }

    fn text(&mut self, name: &str) -> Result<String, String> {
        match self.take(name) {
            Value::Null => Ok(String::new()),
            value => string(name, value),
        }
    }

    /// A list of strings, or one string.
    fn texts(&mut self, name: &str) -> Result<Vec<String>, String> {
        match self.take(name) {
            Value::Null => Ok(Vec::new()),
            Value::Array(items) => items.into_iter().map(|item| string(name, item)).collect(),
            one => Ok(vec![string(name, one)?]),
        }
    }

    fn mappings(&mut self, name: &str) -> Result<BTreeMap<String, String>, String> {
        let members = match self.take(name) {
            Value::Null => Map::new(),
            Value::Object(members) => members,
            _ => return Err(wrong(name, "a map")),
        };
        let mut targets = BTreeSet::new();
        let mapping = |(claim, target)| match string(name, target)? {
            target if targets.insert(target.clone()) => Ok((claim, target)),
            target => Err(format!("{name} contains multiple mappings for key {}", quote(&target))),
        };
        members.into_iter().map(mapping).collect()
    }

    /// A duration as text or in nanoseconds. Zero means the default, and a negative one means none.
    fn leeway_s(&mut self, name: &str, default: i64) -> Result<i64, String> {
        let nanos = match self.take(name) {
            Value::Null => Some(0),
            Value::Number(number) => number.as_f64().map(|nanos| nanos as i64),
            Value::String(text) => {
                text.parse().ok().or_else(|| gocompat::duration::parse(&text).ok())
            }
            _ => None,
        };
        match nanos.ok_or_else(|| wrong(name, "a duration"))? {
            0 => Ok(default),
            nanos => Ok(nanos.max(0) / 1_000_000_000),
        }
    }
}

fn string(name: &str, value: Value) -> Result<String, String> {
    match value {
        Value::String(text) => Ok(text),
        _ => Err(wrong(name, "a string")),
    }
}

fn wrong(name: &str, expected: &str) -> String {
    format!("error decoding config: '{name}' expected {expected}")
}
