//! Reads the configuration file of Mesos-DNS.
//!
//! Like Go's JSON decoder, this ignores the case of keys, and `null` keeps the default. A number may also be a
//! string, because templates write them so.

use crate::dns_api::{Config, MASKED_SECRET};
use gocompat::settings::Kind;
use gocompat::tree::{Member, Place, Tree, Value};
use serde_json::{Map, Value as Json};
use std::collections::BTreeMap;

/// A file with the defaults of missing keys.
pub struct Typed {
    /// The values. A secret is masked.
    pub config: Config,
    /// Keys that Mesos-DNS does not know.
    pub unknown: Vec<String>,
    /// The same values by their names in Mesos-DNS's API.
    values: Map<String, Json>,
    /// The positions of the keys in the file.
    places: BTreeMap<String, Place>,
}

/// Reads the content of a file, whose name in error messages is `shown`. The error has a line for each problem.
pub fn read(bytes: &[u8], shown: &str) -> Result<Typed, String> {
    let text = algorithms::text::decode(bytes)
        .map_err(|error| format!("{shown}:{}:{}: {}", error.line, error.column, error.cause))?;
    let tree = gocompat::hcl::parse_json(&text).map_err(|error| {
        let place = error.place;
        format!("{shown}:{}:{}: {}", place.line, place.column, error.why)
    })?;
    let Value::Object(members) = tree.value else {
        return Err(format!("{shown} must have one JSON object"));
    };
    let mut values = defaults();
    let mut places = BTreeMap::new();
    let mut unknown = Vec::new();
    let mut errors = Vec::new();
    for Member { key, place, tree } in members {
        let Some((name, value)) = find(&mut values, &key) else {
            unknown.push(key);
            continue;
        };
        places.insert(name.clone(), place);
        if let Err(why) = set(value, &key, tree) {
            errors.push(format!("{shown}:{}: {why}", place.line));
        }
    }
    let config: Result<Config, _> = serde_json::from_value(Json::Object(values.clone()));
    match config {
        Ok(config) if errors.is_empty() => Ok(Typed { config, unknown, values, places }),
        Err(error) if errors.is_empty() => Err(format!("{shown}: {error}")),
        _ => Err(errors.join("\n")),
    }
}

fn defaults() -> Map<String, Json> {
    match serde_json::to_value(Config::default()) {
        Ok(Json::Object(values)) => values,
        other => unreachable!("the defaults are {other:?}"),
    }
}

fn find<'v>(values: &'v mut Map<String, Json>, key: &str) -> Option<(&'v String, &'v mut Json)> {
    values.iter_mut().find(|(name, _)| name.eq_ignore_ascii_case(key))
}

/// Sets a value to one of the same type.
fn set(value: &mut Json, key: &str, tree: Tree) -> Result<(), String> {
    let kind = match value {
        Json::Object(known) => return set_members(known, key, tree),
        Json::Number(_) => Kind::Whole,
        Json::Bool(_) => Kind::Truth,
        Json::String(_) => Kind::Text,
        _ => Kind::Texts,
    };
    let given = match tree.value {
        Value::Text(text) if kind == Kind::Whole && text.trim().parse::<i64>().is_ok() => {
            Value::Number(text.trim().to_owned())
        }
        given => given,
    };
    let read = kind
        .read(key, Tree { place: tree.place, value: given })
        .map_err(|error| error.to_string())?;
    if read != gocompat::json::Json::Null {
        *value = serde_json::from_str(&read.canonical()).expect("canonical JSON can be parsed");
    }
    Ok(())
}

/// Sets the members of an object: of the credentials, or of the resolvers by zone.
fn set_members(known: &mut Map<String, Json>, key: &str, tree: Tree) -> Result<(), String> {
    let members = match tree.value {
        Value::Null => return Ok(()),
        Value::Object(members) => members,
        _ => return Err(format!("{key} must be an object")),
    };
    let has_names = known.contains_key(SECRET);
    for Member { key: name, tree, .. } in members {
        let shown_as = format!("{key}.{name}");
        match find(known, &name) {
            // Not read, so that no message can contain it.
            Some((name, value)) if name == SECRET => *value = Json::from(MASKED_SECRET),
            Some((_, value)) => set(value, &shown_as, tree)?,
            None if has_names => {}
            None => {
                let mut resolvers = Json::Array(Vec::new());
                set(&mut resolvers, &shown_as, tree)?;
                known.insert(name, resolvers);
            }
        }
    }
    Ok(())
}

const SECRET: &str = "Secret";

impl Typed {
    /// A member of one of our blocks. Errors about it have the line of the key that it was made from.
    pub fn member(&self, key: &str, from: &str, value: Value) -> Member {
        let place = self.places.get(from).copied().unwrap_or_default();
        Member { key: key.to_owned(), place, tree: Tree { place, value } }
    }

    /// The value that one of our keys has in the file, with its name there.
    pub fn value(&self, key: &str) -> Option<(&str, Value)> {
        let plain = key.replace('_', "");
        let found = self.values.iter().find(|(name, _)| name.eq_ignore_ascii_case(&plain))?;
        Some((found.0, value(found.1)))
    }

    /// Whether the file sets a key to another value than the default.
    pub fn is_changed(&self, name: &str) -> bool {
        self.values.get(name) != defaults().get(name)
    }
}

fn value(json: &Json) -> Value {
    let tree = |json| Tree { place: Place::default(), value: value(json) };
    match json {
        Json::Null => Value::Null,
        Json::Bool(is) => Value::Bool(*is),
        Json::Number(number) => Value::Number(number.to_string()),
        Json::String(text) => Value::Text(text.clone()),
        Json::Array(items) => Value::List(items.iter().map(tree).collect()),
        Json::Object(members) => {
            let member = |(key, json): (&String, _)| Member {
                key: key.clone(),
                place: Place::default(),
                tree: tree(json),
            };
            Value::Object(members.iter().map(member).collect())
        }
    }
}
