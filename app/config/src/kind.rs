//! The type of each setting of the agent, and the complaint about a value of another type.

use super::keys::DURATIONS;
use super::raw::Raw;
use super::sort::plain;
use gocompat::settings::{Kind, members};
use gocompat::tree::{Place, Tree, Value};
use serde_json::json;

/// The complaint about a value of the agent's own settings, with the position of the key or of a member of its block.
/// `path` has the keys from the top of the file, such as `ports`, `http`.
pub(super) fn refusals(path: &[&str], place: Place, tree: &Tree) -> Vec<(Place, String)> {
    let shown = path.join(".");
    let last = path.last().copied().unwrap_or_default();
    let fits = fits(path, plain(last, tree.clone()));
    // `config/autopilot` warns of a text that is no duration.
    let is_lenient = shown.starts_with("autopilot.") && !matches!(tree.value, Value::Number(_));
    if fits && (is_lenient || !is_duration(&shown)) {
        return Vec::new();
    }
    if let Some(kind) = kind_of(path) {
        return match kind.read(&shown, tree.clone()) {
            Err(why) => vec![(place, why)],
            Ok(_) if fits => Vec::new(),
            Ok(_) => vec![(place, format!("{shown} is out of range"))],
        };
    }
    match members(tree.clone()) {
        _ if !self::fits(path, json!({})) => vec![(place, format!("invalid config key {shown}"))],
        None => vec![(place, format!("{shown} must be a block"))],
        Some(members) => {
            let each = members.iter().flat_map(|member| {
                refusals(&[path, &[&member.key]].concat(), member.place, &member.tree)
            });
            each.collect()
        }
    }
}

/// The type of a setting; `None` for a block.
fn kind_of(path: &[&str]) -> Option<Kind> {
    let samples = [
        (Kind::Text, json!("x")),
        (Kind::Whole, json!(1)),
        (Kind::Truth, json!(true)),
        (Kind::Texts, json!(["x"])),
    ];
    let found = samples.into_iter().find(|(_, sample)| fits(path, sample.clone()));
    match found?.0 {
        Kind::Text if is_duration(&path.join(".")) => Some(Kind::Duration),
        kind => Some(kind),
    }
}

/// Whether the settings accept this value.
fn fits(path: &[&str], value: serde_json::Value) -> bool {
    let whole = path.iter().rev().fold(value, |value, key| json!({ *key: value }));
    serde_json::from_value::<Raw>(whole).is_ok()
}

/// Whether a setting is a duration, or a member of a block of durations.
pub(super) fn is_duration(path: &str) -> bool {
    let is = |known: &&str| {
        path.strip_prefix(*known).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    DURATIONS.iter().any(is)
}
