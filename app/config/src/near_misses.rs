//! Finds configuration that parses, but does not do what its author believes it does.
//!
//! If it is meant to protect something, it is an error, because nobody reads a warning of an agent that runs. The checks
//! follow the table of keys, so they cover a new key too. They quote no value that may be a secret.

use crate::blocks::{AdapterBlocks, adapter_blocks};
use crate::keys::{self, Key, Leniency, Type, own};
use crate::layers::Layer;
use crate::protection::is_in_disabled_block;
use crate::values::{OwnSetting, Setting, is_off, is_off_or_empty, members_of, scalar};
use algorithms::spelling::nearest;
use gocompat::tree::{Member, Tree, Value};
use std::collections::BTreeMap;

/// The top-level keys that protect something, besides the older names of the keys within them.
const PROTECTIVE: [&str; 10] = [
    "acl",
    "audit",
    "auto_config",
    "auto_encrypt",
    "default_intention_policy",
    "encrypt",
    "http_config",
    "limits",
    "tls",
    "unix_sockets",
];

/// Whether the key at a path protects something.
fn is_protective(path: &str) -> bool {
    let path = keys::at(path).and_then(|key| key.alias_of).unwrap_or(path);
    path.split('.').next().is_some_and(|block| PROTECTIVE.contains(&block))
}

/// The message about an unknown key in a block that the reader does not check.
pub(super) fn unknown_key(
    block: &str,
    name: &str,
    known: impl Iterator<Item = &'static str>,
) -> String {
    let hint = nearest(name, known).map(|it| format!("; did you mean {it}?")).unwrap_or_default();
    format!("{block}.{name} is unknown and has no effect{hint}")
}

/// Finds the settings that no feature will read. Returns the errors, and adds the warnings.
pub(super) fn in_settings(settings: &[Setting], warnings: &mut Vec<String>) -> Vec<String> {
    let mut errors = Vec::new();
    for (n, setting) in settings.iter().enumerate() {
        let Setting { key, place, tree } = setting;

        if keys::consequence(key).is_some() && !is_off(tree) {
            warnings.push(format!("{place}: {}", keys::no_effect(key)));
        }

        let Some(problem) = problem_of(setting) else { continue };
        let is_overridden = settings[n + 1..].iter().any(|later| later.key == *key);
        let is_lenient = keys::at(key).is_some_and(|it| it.leniency == Leniency::Lenient);
        if !is_lenient && !is_overridden && !is_in_disabled_block(key, settings) {
            errors.push(format!("{place}: {problem}"));
        } else {
            warnings.push(format!("{place}: {problem}"));
        }
    }

    let of_auto_config = settings.iter().filter(|it| it.key.starts_with("auto_config."));
    if !of_auto_config.clone().any(|it| it.key.ends_with(".enabled")) {
        for Setting { key, place, .. } in of_auto_config.filter(|it| !is_off_or_empty(&it.tree)) {
            warnings.push(format!(
                "{place}: {key} has no effect, because auto_config is not supported"
            ));
        }
    }
    errors
}

fn problem_of(Setting { key: path, tree, .. }: &Setting) -> Option<String> {
    let key = keys::at(path)?;

    // A template whose variable is missing writes an empty string. For a token or a file, that is often intended.
    let is_choice =
        matches!(key.value, Type::Boolean) || key.name.ends_with("_policy") || key.name == "mode";
    let is_block = matches!(key.value, Type::Block(_) | Type::Custom);

    if is_choice && is_protective(path) && scalar(tree).as_deref() == Some("") {
        Some(format!("{path} is empty; give it a value, or remove it to get its default"))
    } else if is_off(tree) {
        None
    } else if is_block && members_of(tree).is_none() {
        Some(format!(
            "{path} has no effect, because it must be a block of keys, not a {}",
            tree.kind()
        ))
    } else {
        None
    }
}

/// Finds protective keys that a misplaced brace has put into a block which accepts any key. Returns the errors.
pub(super) fn misplaced_keys(file: &Tree, shown: &str) -> Vec<String> {
    let mut errors = Vec::new();
    find_misplaced(file, keys::TOP_LEVEL, shown, &mut errors);
    errors
}

fn find_misplaced(block: &Tree, known: &'static [Key], file: &str, errors: &mut Vec<String>) {
    for outer in members_of(block).into_iter().flatten() {
        let Some(key) = keys::named(known, &outer.key) else { continue };
        if !matches!(key.value, Type::Any | Type::TextMap) {
            find_misplaced(&outer.tree, key.children(), file, errors);
            continue;
        }

        for inner in members_of(&outer.tree).into_iter().flatten() {
            if looks_protective(inner) {
                errors.push(format!(
                    "{file}:{}: {} protects nothing inside {}; is a closing brace misplaced?",
                    inner.place.line, inner.key, outer.key
                ));
            }
        }
    }
}

/// Whether a member would protect something at the top level. The metadata `tls = "yes"` would not.
fn looks_protective(member: &Member) -> bool {
    let Some(key) = keys::named(keys::TOP_LEVEL, &member.key) else { return false };

    let needs_block = matches!(key.value, Type::Block(_) | Type::Custom);
    is_protective(key.name) && needs_block == members_of(&member.tree).is_some()
}

/// Finds the keys of a sink that a later line of the same block sets to another value.
///
/// `join` writes the block of a load balancer, so a line that a user adds at its top would be lost silently.
pub(super) fn in_repeated_sink_keys(blocks: &[OwnSetting]) -> Vec<String> {
    let mut warnings = Vec::new();

    for OwnSetting { file, member } in blocks.iter().filter(|it| it.member.key == own::SINK) {
        let kinds = members_of(&member.tree).unwrap_or_default();
        let sinks = kinds.iter().flat_map(|kind| members_of(&kind.tree).unwrap_or_default());

        for sink in sinks {
            warnings.extend(overridden_keys(file, &members_of(&sink.tree).unwrap_or_default()));
        }
    }
    warnings
}

/// Finds the keys of a user's file that a file of `rutter join` overrides, only because its name comes later.
pub(super) fn in_overridden_files(blocks: &[OwnSetting]) -> Vec<String> {
    const GENERATED: [&str; 3] = ["/docker-host.hcl", "/load-balancer.hcl", "/proxy.hcl"];
    let is_generated = |layer: &Layer| GENERATED.iter().any(|name| layer.file.ends_with(name));

    let mut warnings = Vec::new();
    for AdapterBlocks { layers, .. } in adapter_blocks(blocks, own::SINK, "", &mut Vec::new()) {
        let Some(position) = layers.0.iter().position(is_generated) else { continue };
        let generated = layers.0[position];

        for earlier in &layers.0[..position] {
            for Member { key, place, .. } in earlier.members() {
                if generated.sets(key) {
                    let what = format!(
                        "{key} has no effect here, because {} is read later; change it there, or rename this file",
                        generated.file
                    );
                    warnings.push(earlier.locate(*place, &what));
                }
            }
        }
    }
    warnings
}

fn overridden_keys(file: &str, settings: &[&Member]) -> Vec<String> {
    let mut last_by_name = BTreeMap::new();
    // `null` sets nothing.
    for setting in settings.iter().filter(|it| it.tree.value != Value::Null) {
        last_by_name.insert(setting.key.to_ascii_lowercase(), setting);
    }

    let mut warnings = Vec::new();
    for Member { key, place, tree } in settings {
        let Some(last) = last_by_name.get(&key.to_ascii_lowercase()) else { continue };

        if tree.value != Value::Null && tree.clone().json() != last.tree.clone().json() {
            warnings.push(format!(
                "{file}:{}: {key} has no effect here, because line {} sets it again; keep only one of the two lines",
                place.line, last.place.line
            ));
        }
    }
    warnings
}

/// Finds the entries of `block_endpoints` that are patterns, lists or relative paths instead of prefixes. Returns the errors.
pub(super) fn in_blocked_endpoints(prefixes: &[String]) -> Vec<String> {
    let mut errors = Vec::new();
    for (number, prefix) in (1..).zip(prefixes) {
        let is_relative = !prefix.is_empty() && !prefix.starts_with('/');
        let is_pattern_or_list = ["*", "?", ",/", " /"].iter().any(|it| prefix.contains(it));
        if is_relative || is_pattern_or_list || prefix.ends_with(' ') {
            errors.push(format!(
                "entry {number} of http_config.block_endpoints blocks nothing; write the literal beginning of one \
                 path, such as \"/v1/kv/\""
            ));
        }
    }
    errors
}

#[cfg(test)]
mod tests;
