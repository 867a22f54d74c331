//! Checks the values for the fields of `Raw`, and collects them as JSON.
//!
//! Each value is checked by itself, because serde stops at the first error and knows no lines.

use crate::keys::{self, Key, Leniency, Target, Type};
use crate::raw::Raw;
use gocompat::settings::{Diagnostic, Kind, members, unknown};
use gocompat::tree::{Member, Place, Tree, Value};
use serde_json::{Map, Value as Json, json};

/// What is wrong with the value of the key at `path`.
pub fn check(key: &Key, path: &str, place: Place, tree: &Tree) -> Vec<Diagnostic> {
    let lacks_unit = matches!((key.value, &tree.value), (Type::Duration, Value::Number(_)));
    if key.leniency == Leniency::Lenient && !lacks_unit {
        return Vec::new();
    }

    let path: Vec<&str> = path.split('.').collect();
    check_type(key.value, &path, place, tree)
}

/// `path` is a list here, because the keys of a map may contain dots.
fn check_type(expected: Type, path: &[&str], place: Place, tree: &Tree) -> Vec<Diagnostic> {
    // `Raw` holds durations as strings, so it also takes strings that are no durations.
    let fits = fits_raw(path, tree);
    if fits && !matches!(expected, Type::Duration | Type::DurationMap) {
        return Vec::new();
    }

    let kind = match expected {
        Type::Text => Kind::Text,
        Type::Boolean => Kind::Truth,
        Type::Integer => Kind::Whole,
        Type::Duration => Kind::Duration,
        Type::Texts => Kind::Texts,
        block => return check_members(block, path, place, tree),
    };

    let shown = path.join(".");
    match kind.read(&shown, tree.clone()) {
        Ok(_) if fits => Vec::new(),
        Ok(_) => vec![Diagnostic { place, what: format!("{shown} is out of range") }],
        Err(error) => vec![Diagnostic { place, what: error.to_string() }],
    }
}

fn check_members(block: Type, path: &[&str], place: Place, tree: &Tree) -> Vec<Diagnostic> {
    let Some(members) = members(tree.clone()) else {
        return vec![Diagnostic { place, what: format!("{} must be a block", path.join(".")) }];
    };

    let mut diagnostics = Vec::new();
    for Member { key: name, place, tree } in members {
        let path = [path, &[name.as_str()]].concat();
        let expected = match block {
            Type::TextMap => Some(Type::Text),
            Type::DurationMap => Some(Type::Duration),
            Type::Record(keys) => keys.iter().find(|key| key.name == name).map(|key| key.value),
            _ => None,
        };

        match expected {
            Some(expected) => diagnostics.extend(check_type(expected, &path, place, &tree)),
            None => diagnostics.push(Diagnostic { place, what: unknown(&path.join("."), None) }),
        }
    }
    diagnostics
}

fn fits_raw(path: &[&str], tree: &Tree) -> bool {
    let value = to_json(path.last().copied().unwrap_or_default(), tree.clone());
    let file = path.iter().rev().fold(value, |inner, name| json!({ *name: inner }));
    serde_json::from_value::<Raw>(file).is_ok()
}

/// Adds a checked value to the fields of a file. A repeated list or map is extended; any other value is replaced.
pub fn merge(fields: &mut Json, key: &Key, path: &str, tree: Tree) {
    // Indexing creates the blocks that do not exist yet.
    let field = path.split('.').fold(fields, |block, name| &mut block[name]);

    match (field, to_json(key.name, tree)) {
        (Json::Array(list), Json::Array(more)) if matches!(key.value, Type::Texts) => {
            list.extend(more)
        }
        (Json::Object(map), Json::Object(more)) => map.extend(more),
        (field, value) => *field = value,
    }
}

/// A value without positions. A list of one is converted to its element, unless the key needs a list.
fn to_json(key: &str, tree: Tree) -> Json {
    match tree.value {
        Value::Null => Json::Null,
        Value::Bool(is) => Json::Bool(is),
        Value::Number(text) => {
            let text = gocompat::number::whole(&text).unwrap_or(text);
            serde_json::from_str(&text).unwrap_or(Json::String(text))
        }
        Value::Text(text) => Json::String(text),
        Value::List(mut items) => {
            if items.len() == 1 && !is_name_of_list(key) {
                return to_json(key, items.remove(0));
            }
            Json::Array(items.into_iter().map(|item| to_json("", item)).collect())
        }
        Value::Object(members) => {
            let mut object = Map::new();
            for Member { key, tree, .. } in members {
                let value = to_json(&key, tree);
                object.insert(key, value);
            }
            Json::Object(object)
        }
    }
}

/// Whether a list of one item stays a list under this name. Only the name counts, even as the key of a map.
fn is_name_of_list(name: &str) -> bool {
    let is_list = |key: &Key| {
        matches!((key.target, key.value), (Target::Field, Type::Texts) | (_, Type::Blocks))
    };

    // `args` belongs to checks and watches, whose keys are not in the table.
    name == "args" || keys::all().iter().any(|entry| entry.key.name == name && is_list(entry.key))
}
