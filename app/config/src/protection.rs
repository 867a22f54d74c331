//! Rejects keys that enable protection which this version does not have (invariant 11).
//!
//! Checked after all files were read: blocks may be repeated, also in several files, and Consul uses the last value.

use gocompat::tree::{Tree, Value};

/// A key that may enable protection.
#[derive(Debug)]
pub(super) struct Guard {
    /// Its path as the tables spell it, such as `acl.tokens.agent`.
    pub key: String,
    /// Its position, as `FILE:LINE`.
    pub place: String,
    /// Its value.
    pub tree: Tree,
}

/// A complaint for each key that enables protection, in the order in which they were read.
pub(super) fn refusals(guards: &[Guard]) -> Vec<String> {
    let mut complaints = Vec::new();
    for (n, guard) in guards.iter().enumerate() {
        let is_repeated = guards[n + 1..].iter().any(|later| later.key == guard.key);
        // Lists are merged, so an empty one removes nothing.
        let counts = !is_repeated || matches!(guard.tree.value, Value::List(_));
        if counts && enables(&guard.key, &guard.tree) && !is_off(&guard.key, guards) {
            complaints.push(format!(
                "{}: {} enables protection that this version does not have; it refuses to start \
                 rather than run without it. Remove the key to run unprotected",
                guard.place, guard.key
            ));
        }
    }
    complaints
}

/// Whether a key alone enables protection. A key that only configures a protection does not; an unknown one does,
/// unless it is empty or disabled.
fn enables(key: &str, tree: &Tree) -> bool {
    match key {
        _ if key
            .split('.')
            .next()
            .is_some_and(|block| !super::keys::PROTECTION.contains(&block)) =>
        {
            false
        }
        "auto_config.enabled" | "auto_config.authorization.enabled" => !is_off_or_empty(tree),
        _ if key.starts_with("auto_config.") => false,
        _ => !is_off_or_empty(tree),
    }
}

/// Whether the block is disabled, whatever its other keys are: `auto_config { enabled = false … }`.
fn is_off(key: &str, guards: &[Guard]) -> bool {
    let block = key.split('.').next().filter(|block| *block != key);
    let switch = block.filter(|block| *block == "auto_config");
    let switch = switch.map(|block| format!("{block}.enabled"));
    let last = switch.and_then(|switch| guards.iter().rev().find(|guard| guard.key == switch));
    last.is_some_and(|last| last.tree.value == Value::Bool(false))
}

/// Whether a value is empty or disabled, including all nested values.
pub(super) fn is_off_or_empty(tree: &Tree) -> bool {
    match &tree.value {
        Value::Null | Value::Bool(false) => true,
        Value::Text(text) => text.is_empty(),
        Value::List(list) => list.iter().all(is_off_or_empty),
        Value::Object(members) => {
            let switch = |key: &str| key.eq_ignore_ascii_case("enabled");
            let last = members.iter().rev().find(|member| switch(&member.key));
            last.is_some_and(|enabled| enabled.tree.value == Value::Bool(false))
                || members.iter().all(|member| is_off_or_empty(&member.tree))
        }
        Value::Bool(true) | Value::Number(_) => false,
    }
}
