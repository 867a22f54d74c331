//! A config entry between the request and the catalog: decoded, completed with defaults, and encoded.

use super::decode::{Mismatches, decode, go_kind, is_set, tidy};
use super::hash::hash;
use super::schema::{KINDS, Type};
use super::validate::{self, list};
use gocompat::json::Json;
use gocompat::quote;
use model::ConfigEntry;
use rutter_http::problem::Problem;
use serde_json::{Value, json};

/// The kind of the entries that contain intentions.
pub const INTENTIONS: &str = "service-intentions";

/// An entry whose fields have the types of its kind.
#[derive(Debug, Clone)]
pub struct Entry {
    kind: &'static str,
    of: Type,
    /// The fields.
    pub fields: Value,
}

/// The name and the type of a kind.
pub fn kind(name: &str) -> Result<(&'static str, Type), String> {
    let known = KINDS.iter().find(|(kind, _)| *kind == name);
    known.copied().ok_or_else(|| format!("invalid config entry kind: {name}"))
}

/// The name under which an entry is stored. Two kinds have only one entry.
pub fn stored_name<'n>(kind: &str, name: &'n str) -> Result<&'n str, String> {
    match (kind, name) {
        ("mesh", _) => Ok("mesh"),
        ("proxy-defaults", "" | "global") => Ok("global"),
        ("proxy-defaults", _) => {
            Err(format!("invalid name ({}), only \"global\" is supported", quote(name)))
        }
        _ => Ok(name),
    }
}

/// The error for a body that is not an entry.
pub fn undecodable(why: impl std::fmt::Display) -> Problem {
    Problem::Bad(format!("Request decoding failed: {why}"))
}

impl Entry {
    /// Decodes the body of a request.
    pub fn read(body: &Json) -> Result<Entry, Problem> {
        let members = match body {
            Json::Object(members) => members.as_slice(),
            Json::Null => &[],
            other => {
                return Err(undecodable(format!("'' expected a map, got '{}'", go_kind(other))));
            }
        };
        let member = |name: &str| members.iter().rfind(|(key, _)| key == name);
        let (kind, of) = match member("Kind").or_else(|| member("kind")) {
            Some((_, Json::String(name))) => kind(name).map_err(undecodable)?,
            Some(_) => return Err(undecodable("Kind value in payload is not a string")),
            None => {
                return Err(undecodable(
                    "Payload does not contain a kind/Kind key at the top level",
                ));
            }
        };
        // What a read returns can be written again.
        let fields = decode(members, of, &["Kind", "Hash", "CreateIndex", "ModifyIndex"]);
        Ok(Entry { kind, of, fields: fields.map_err(|found| undecodable(described(&found)))? })
    }

    /// The intentions with this destination, or with their stored fields.
    pub fn intentions(name: &str, stored: Option<&ConfigEntry>) -> Entry {
        let fields = stored.and_then(|stored| serde_json::from_str(&stored.body).ok());
        let fields = fields.unwrap_or_else(|| json!({ "Name": name, "Sources": [] }));
        Entry { kind: INTENTIONS, of: super::schema::SERVICE_INTENTIONS, fields }
    }

    /// Completes and validates the entry. Intentions keep their ids only if `has_ids`.
    pub fn finish(mut self, has_ids: bool) -> Result<ConfigEntry, Problem> {
        let name = self.fields["Name"].as_str().unwrap_or_default();
        let name = stored_name(self.kind, name).map_err(Problem::Invalid)?.to_owned();
        self.fields["Name"] = name.as_str().into();
        self.complete(has_ids);
        let Value::Object(mut fields) = tidy(&self.fields, self.of) else {
            return Err(Problem::invalid("the config entry is too large"));
        };
        fields.shift_insert(0, "Kind".to_owned(), self.kind.into());
        let mut fields = Value::Object(fields);
        validate::entry(self.kind, &fields, has_ids).map_err(Problem::Invalid)?;
        fields["Hash"] = hash(&fields, self.of).into();
        let body = fields.to_string().into();
        Ok(ConfigEntry { kind: self.kind.into(), name: name.into(), body })
    }

    /// Sets defaults and the case of words as Consul does.
    fn complete(&mut self, has_ids: bool) {
        let fields = &mut self.fields;
        let mut each = |path: &str, change: &dyn Fn(&mut Value)| visit(fields, path, change);
        match self.kind {
            "service-defaults" => {
                each("Protocol", &lower);
                for upstream in ["UpstreamConfig.Defaults", "UpstreamConfig.Overrides.*"] {
                    each(&format!("{upstream}.Protocol"), &lower);
                    each(&format!("{upstream}.ConnectTimeoutMs"), &|ms| at_least(ms, 0));
                }
            }
            "service-router" => each("Routes.*.Match.HTTP.Methods.*", &upper),
            "ingress-gateway" => {
                each("Listeners.*", &|listener| default(listener, "Protocol", "tcp"));
                each("Listeners.*.Protocol", &lower);
            }
            // Community Consul has no namespaces.
            "exported-services" => each("Services.*.Namespace", &|name| *name = Value::Null),
            "jwt-provider" => default(fields, "ClockSkewSeconds", 30),
            "api-gateway" | "http-route" | "tcp-route" => {
                // Only Consul's controllers write the status.
                each("Status", &|status| *status = Value::Null);
                each("Listeners.*.Protocol", &lower);
                each("Listeners.*.TLS.Certificates.*", &|of| {
                    default(of, "Kind", "inline-certificate")
                });
                each("Parents.*", &|parent| default(parent, "Kind", "api-gateway"));
                each("Rules.*.Services.*.Weight", &|weight| at_least(weight, 1));
                each("Rules.*.Matches.*.Method", &upper);
                each("Rules.*.Matches.*.Path", &|path| {
                    if !is_set(&path["Match"]) {
                        *path = json!({ "Match": "prefix", "Value": "/" });
                    }
                });
            }
            INTENTIONS => complete_intentions(fields, has_ids),
            _ => {}
        }
    }
}

/// Of the intentions that match a connection, the one with the highest precedence applies.
fn complete_intentions(fields: &mut Value, has_ids: bool) {
    let highest = if fields["Name"] == "*" { 6 } else { 9 };
    visit(fields, "Sources.*.Permissions.*.HTTP.Methods.*", &upper);
    let Some(sources) = fields["Sources"].as_array_mut() else { return };
    for source in sources.iter_mut() {
        default(source, "Type", "consul");
        source["Precedence"] = (highest - i32::from(source["Name"] == "*")).into();
        if !has_ids {
            for key in ["LegacyID", "LegacyCreateTime", "LegacyUpdateTime"] {
                source[key] = Value::Null;
            }
        }
    }
    sources.sort_by_key(|source| source["Name"] == "*");
}

/// Changes the values at a path of fields, in which `*` stands for all items of a list.
fn visit(value: &mut Value, path: &str, change: &dyn Fn(&mut Value)) {
    let (first, rest) = path.split_once('.').unwrap_or((path, ""));
    match (first, value) {
        ("", value) => change(value),
        ("*", Value::Array(items)) => items.iter_mut().for_each(|item| visit(item, rest, change)),
        (key, value) => value.get_mut(key).into_iter().for_each(|value| visit(value, rest, change)),
    }
}

fn default(object: &mut Value, key: &str, value: impl Into<Value>) {
    if !is_set(&object[key]) {
        object[key] = value.into();
    }
}

fn lower(text: &mut Value) {
    *text = text.as_str().map(str::to_lowercase).into();
}

fn upper(text: &mut Value) {
    *text = text.as_str().map(str::to_uppercase).into();
}

fn at_least(number: &mut Value, least: i64) {
    *number = number.as_i64().unwrap_or_default().max(least).into();
}

/// Consul's text for fields that do not fit.
fn described(found: &Mismatches) -> String {
    if !found.errors.is_empty() {
        return format!(
            "{} error(s) decoding:\n\n* {}",
            found.errors.len(),
            found.errors.join("\n* ")
        );
    }
    let unknown = found.unknown.iter().map(|key| {
        let why = match key.to_lowercase() {
            key if key.ends_with("namespace") => ", namespaces are a consul enterprise feature",
            key if key.contains("jwt") => {
                ", api-gateway jwt validation is a consul enterprise feature"
            }
            _ => "",
        };
        format!("invalid config key {}{why}", quote(key))
    });
    list(unknown.collect()).err().unwrap_or_default()
}

#[cfg(test)]
mod tests;
