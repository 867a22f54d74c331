//! Values as the files have them, and their conversion to strings, booleans and durations.
//!
//! A key may be repeated, also in several files. As in Consul, its last value counts, and lists are appended.

use crate::keys;
use anyhow::Context;
use gocompat::tree::{Member, Tree, Value};
use integration::KeyError;
use model::Nanos;
use std::time::Duration;

/// One occurrence of a key that is converted after all files were read.
#[derive(Debug)]
pub struct Setting {
    /// The key's path as the table spells it, such as `acl.tokens.agent`.
    pub key: String,
    /// Its position, as `FILE:LINE`.
    pub place: String,
    pub tree: Tree,
}

/// One occurrence of one of rutter's own keys or blocks.
#[derive(Debug, Clone)]
pub struct OwnSetting {
    /// The file's name in messages.
    pub file: String,
    /// The key and its value.
    pub member: Member,
}

/// Looks up the last values of keys, and collects what is wrong with them.
pub struct Values<'s> {
    settings: &'s [Setting],
    /// They never quote a value that could not be converted, because it may be a secret.
    pub diagnostics: Vec<String>,
    /// What is wrong, but must not keep the agent from starting.
    pub warnings: Vec<String>,
}

impl<'s> Values<'s> {
    pub fn new(settings: &'s [Setting]) -> Values<'s> {
        Values { settings, diagnostics: Vec::new(), warnings: Vec::new() }
    }

    /// The last occurrence of a key. An older name counts only if no file uses the present name.
    pub fn find(&self, path: &str) -> Option<&'s Setting> {
        debug_assert!(keys::at(path).is_some(), "{path} is not in the table of keys");

        let last = |path: &str| self.settings.iter().rfind(|setting| setting.key == path);
        last(path).or_else(|| keys::aliases(path).find_map(last))
    }

    /// Converts a value with `parse`, and reports that it must be `expected` if that fails. An empty string is unset.
    pub fn read<T>(
        &mut self,
        path: &str,
        expected: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Option<T> {
        let value = match scalar(&self.find(path)?.tree) {
            Some(text) if text.is_empty() => return None,
            Some(text) => parse(&text),
            None => None,
        };

        if value.is_none() {
            self.report(path, &format!("must be {expected}"));
        }
        value
    }

    /// A string that is not empty.
    pub fn text(&mut self, path: &str) -> Option<String> {
        self.read(path, "a string", |text| Some(text.to_owned()))
    }

    pub fn truth(&mut self, path: &str) -> Option<bool> {
        self.read(path, "true or false", truth)
    }

    /// The items of a list of strings, or one string.
    pub fn texts(&mut self, path: &str) -> Vec<String> {
        let Some(setting) = self.find(path) else { return Vec::new() };

        let texts: Option<Vec<String>> = items(&setting.tree).iter().map(scalar).collect();
        if texts.is_none() {
            self.report(path, "must be a list of strings");
        }
        texts.unwrap_or_default()
    }

    /// The items of all occurrences of a list, in their order and without repetitions.
    pub fn appended_texts(&mut self, path: &str) -> Vec<String> {
        let mut texts = Vec::new();

        for Setting { place, tree, .. } in self.settings.iter().filter(|it| it.key == path) {
            for item in items(tree) {
                match scalar(item) {
                    Some(text) if texts.contains(&text) => {}
                    Some(text) => texts.push(text),
                    None => {
                        self.diagnostics.push(format!("{place}: {path} must be a list of strings"));
                        break;
                    }
                }
            }
        }
        texts
    }

    /// Turns the diagnostics from the index `first` on into warnings, because their feature is not turned on.
    pub fn tolerate_from(&mut self, first: usize) {
        let tolerated = self.diagnostics.drain(first..);
        self.warnings.extend(tolerated.map(|it| format!("{it}; the value is ignored")));
    }

    /// Reports a key at the place where it is set, under the name that the file uses.
    pub fn report(&mut self, path: &str, what: &str) {
        if let Some(Setting { key, place, .. }) = self.find(path) {
            self.diagnostics.push(format!("{place}: {key} {what}"));
        }
    }

    /// Like [`Values::report`], for what must not keep the agent from starting.
    pub fn warn(&mut self, path: &str, what: &str) {
        if let Some(Setting { key, place, .. }) = self.find(path) {
            self.warnings.push(format!("{place}: {key} {what}"));
        }
    }
}

/// The items of a list. Any other value counts as a list of one.
pub fn items(tree: &Tree) -> &[Tree] {
    match &tree.value {
        Value::List(items) => items,
        _ => std::slice::from_ref(tree),
    }
}

/// Like [`items`], but consumes the value.
pub fn into_items(tree: Tree) -> Vec<Tree> {
    match tree.value {
        Value::List(items) => items,
        _ => vec![tree],
    }
}

/// The members of a block or of a list of blocks; `None` for any other value.
pub fn members_of(tree: &Tree) -> Option<Vec<&Member>> {
    match &tree.value {
        Value::Object(members) => Some(members.iter().collect()),
        Value::List(blocks) => {
            let all: Option<Vec<_>> = blocks.iter().map(members_of).collect();
            all.map(|all| all.concat())
        }
        _ => None,
    }
}

/// A string, number or boolean as text.
pub fn scalar(tree: &Tree) -> Option<String> {
    match &tree.value {
        Value::Text(text) | Value::Number(text) => Some(text.clone()),
        Value::Bool(is) => Some(is.to_string()),
        Value::Null | Value::List(_) | Value::Object(_) => None,
    }
}

pub fn truth(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "t" | "1" => Some(true),
        "false" | "f" | "0" => Some(false),
        _ => None,
    }
}

/// Parses a duration that must not be negative.
pub fn duration(text: &str) -> Option<Duration> {
    let nanos = gocompat::duration::parse(text).ok()?;
    u64::try_from(nanos).ok().map(Duration::from_nanos)
}

/// Parses a duration as Go does; it may be negative.
pub fn nanos(text: &str) -> anyhow::Result<Nanos> {
    Ok(Nanos(gocompat::duration::parse(text)?))
}

/// The duration of a key, if it is set. The error begins with the key.
pub fn duration_of(key: &str, text: &Option<String>) -> anyhow::Result<Option<Nanos>> {
    text.as_deref().map(nanos).transpose().with_context(|| KeyError::at(key))
}

/// Whether a value is empty or disabled, including all nested values.
pub fn is_off_or_empty(tree: &Tree) -> bool {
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

/// Like [`is_off_or_empty`], but also true for a number up to 0, a duration of 0 and the string `"false"`.
pub fn is_off(tree: &Tree) -> bool {
    match &tree.value {
        Value::Number(number) => number.parse::<f64>().is_ok_and(|number| number <= 0.0),
        Value::Text(text) if text == "false" || duration(text) == Some(Duration::ZERO) => true,
        _ => is_off_or_empty(tree),
    }
}
