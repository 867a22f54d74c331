//! The claims of a JWT: its issuer, audience and times, and those that binding rules may use.

use super::config::Config;
use gocompat::filter::{self, Fields, Kind, Schema};
use gocompat::quote;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The advice for an auth method without audiences.
const BIND: &str = "set its BoundAudiences to the aud of the JWTs that are meant for this cluster";

/// The claims that an auth method maps, by their new names. Those that the JWT lacks are missing.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Claims {
    /// `value.NAME`.
    pub values: BTreeMap<String, String>,
    /// `list.NAME`.
    lists: Lists,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Lists(BTreeMap<String, Arc<[String]>>);

impl Claims {
    /// The fields that the selector of a binding rule can use.
    pub const SCHEMA: &Schema =
        &Schema(&[("value", Kind::Map(&Kind::Text)), ("list", Kind::Map(&Kind::Texts))]);

    pub(super) fn mapped(config: &Config, all: &Value) -> Result<Claims, String> {
        let mut claims = Claims::default();
        for (source, name, value) in present(&config.values, all) {
            let wrong = || {
                format!("error converting claim '{source}' to string: it is a list or an object")
            };
            claims.values.insert(name.to_owned(), scalar(value).ok_or_else(wrong)?);
        }
        for (source, name, value) in present(&config.lists, all) {
            let wrong =
                || format!("{} list claim could not be converted to string list", quote(source));
            let list: Vec<_> =
                one_or_many(value).iter().map(scalar).collect::<Option<_>>().ok_or_else(wrong)?;
            let list = list.into_iter().filter(|item| !item.is_empty()).collect();
            claims.lists.0.insert(name.to_owned(), list);
        }
        Ok(claims)
    }
}

/// The mappings whose claim the JWT has, with its value. A source with a leading slash is a JSON pointer.
fn present<'c>(
    mappings: &'c BTreeMap<String, String>,
    all: &'c Value,
) -> impl Iterator<Item = (&'c str, &'c str, &'c Value)> {
    mappings.iter().filter_map(|(source, name)| {
        let value = if source.starts_with('/') { all.pointer(source) } else { all.get(source) };
        Some((source.as_str(), name.as_str(), value.filter(|value| !value.is_null())?))
    })
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) if number.is_f64() => Some((number.as_f64()? as i64).to_string()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

fn one_or_many(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(items) => items,
        one => std::slice::from_ref(one),
    }
}

/// Rejects a JWT that is from another issuer, for another audience, or not valid at this time.
pub fn validate(config: &Config, claims: &Value, now_s: i64) -> Result<(), String> {
    let provider = config.remote().filter(|remote| remote.is_discovery).map(|remote| &remote.url);
    let mut issuers = provider.into_iter().chain([&config.issuer]).filter(|one| !one.is_empty());
    if issuers.any(|issuer| claims["iss"] != **issuer) {
        return Err("invalid issuer claim (iss)".to_owned());
    }
    if provider.is_some() && claims["exp"].is_null() {
        return Err("a token of an OpenID provider must have an expiration time (exp)".to_owned());
    }
    validate_times(config, claims, now_s)?;
    let audiences = one_or_many(&claims["aud"]);
    if config.audiences.is_empty() {
        // A provider signs the tokens of all its applications with the same keys, and only `aud` tells them apart.
        if provider.is_some() {
            return Err(format!("the auth method has OIDCDiscoveryURL but no audiences; {BIND}"));
        }
        if !audiences.is_empty() {
            return Err(format!("audience claim found in JWT but no audiences are bound; {BIND}"));
        }
        return Ok(());
    }

    match config.audiences.iter().any(|bound| audiences.iter().any(|audience| audience == bound)) {
        true => Ok(()),
        false => Err("aud claim does not match any bound audience".to_owned()),
    }
}

fn validate_times(config: &Config, claims: &Value, now_s: i64) -> Result<(), String> {
    let time = |name: &str| match &claims[name] {
        Value::Null => Ok(None),
        value => value.as_f64().map(|s| Some(s as i64)).ok_or(format!("{name} is not a number")),
    };
    let issued = time("iat")?;
    let not_before = time("nbf")?;
    let implied =
        issued.max(not_before).map(|start| start.saturating_add(config.expiration_leeway_s));
    let Some(end) = time("exp")?.or(implied) else {
        return Err("no issue time, notbefore, or expiration time encoded in token".to_owned());
    };
    // Providers' tokens need no beginning, as in OpenID Connect.
    let is_open = config.remote().is_some_and(|remote| remote.is_discovery);
    let implied = (!is_open).then(|| end.saturating_sub(config.not_before_leeway_s));
    if issued
        .max(not_before)
        .or(implied)
        .is_some_and(|start| now_s.saturating_add(config.clock_skew_s) < start)
    {
        return Err("token not valid yet (nbf)".to_owned());
    }
    match now_s.saturating_sub(config.clock_skew_s) > end {
        true => Err("token is expired (exp)".to_owned()),
        false => Ok(()),
    }
}

impl Fields for Claims {
    fn field(&self, name: &str) -> filter::Value<'_> {
        filter::Value::Map(if name == "value" { &self.values } else { &self.lists })
    }
}

impl filter::Map for Lists {
    fn count(&self) -> usize {
        self.0.len()
    }

    fn value(&self, key: &str) -> Option<filter::Value<'_>> {
        self.0.get(key).map(|list| filter::Value::Texts(list))
    }
}
