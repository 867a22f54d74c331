//! Rejects keys that enable protection which this version does not have (invariant 11).
//!
//! Checked after all files were read: blocks may be repeated, also in several files, and Consul uses the last value.

use crate::keys::{self, Target};
use crate::values::{Setting, is_off_or_empty};
use gocompat::tree::Value;

/// A diagnostic for each key that enables protection, in the order in which they were read.
pub(super) fn refusals(settings: &[Setting]) -> Vec<String> {
    let mut diagnostics = Vec::new();
    for (n, setting) in settings.iter().enumerate() {
        let is_repeated = settings[n + 1..].iter().any(|later| later.key == setting.key);
        // Lists are merged, so an empty one removes nothing.
        let counts = !is_repeated || matches!(setting.tree.value, Value::List(_));
        if counts && enables_protection(setting) && !is_in_disabled_block(&setting.key, settings) {
            diagnostics.push(format!(
                "{}: {} enables protection that this version does not have; it refuses to start \
                 rather than run without it. Remove the key to run unprotected",
                setting.place, setting.key
            ));
        }
    }
    diagnostics
}

fn enables_protection(setting: &Setting) -> bool {
    keys::at(&setting.key).is_some_and(|key| key.target == Target::Protection)
        && !is_off_or_empty(&setting.tree)
}

/// Whether the key's block is disabled, whatever its other keys are: `auto_config { enabled = false … }`.
pub(super) fn is_in_disabled_block(path: &str, settings: &[Setting]) -> bool {
    let path = keys::at(path).and_then(|key| key.alias_of).unwrap_or(path);
    let Some((block, _)) = path.split_once('.') else { return false };

    let switch = format!("{block}.enabled");
    let last = settings.iter().rfind(|setting| setting.key == switch);
    last.is_some_and(|last| last.tree.value == Value::Bool(false))
}
