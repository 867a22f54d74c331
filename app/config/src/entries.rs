//! Config entries in HCL: in `config_entries.bootstrap`, and in the files of commands.

use crate::values::items;
use gocompat::json::Json;
use gocompat::tree::{Tree, Value};

/// The entries of a list or of one block.
pub(super) fn each(tree: &Tree) -> Vec<Json> {
    items(tree).iter().cloned().map(json).collect()
}

/// Whether an entry that cannot be read may be meant as intentions: it has their kind, or their sources.
pub(super) fn may_be_intentions(entry: &Json) -> bool {
    let Json::Object(members) = entry else { return false };
    members.iter().any(|(key, value)| match (key.to_ascii_lowercase().as_str(), value) {
        ("kind", Json::String(kind)) => kind.contains("intention"),
        (key, _) => key == "sources",
    })
}

/// Converts a file to JSON. Blocks with the same key become a list.
pub fn json(tree: Tree) -> Json {
    match tree.value {
        Value::List(items) => Json::Array(items.into_iter().map(json).collect()),
        Value::Object(members) => {
            let mut merged = std::collections::BTreeMap::new();
            for member in members {
                let value = match (merged.remove(&member.key), json(member.tree)) {
                    (Some(first @ Json::Object(_)), next @ Json::Object(_)) => {
                        Json::Array(vec![first, next])
                    }
                    (Some(Json::Array(mut blocks)), next @ Json::Object(_)) => {
                        blocks.push(next);
                        Json::Array(blocks)
                    }
                    (_, last) => last,
                };
                merged.insert(member.key, value);
            }
            Json::Object(merged.into_iter().collect())
        }
        _ => tree.json(),
    }
}
