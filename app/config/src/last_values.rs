//! Reads the keys of `acl` and `tls`. Blocks may be repeated, also in several files, and the last value of a key counts.

use super::protection::Guard;
use gocompat::tree::{Tree, Value};
use std::time::Duration;

/// Reads keys, and collects what is wrong with them.
pub(super) struct Reader<'g> {
    keys: &'g [Guard],
    older: &'static [(&'static str, &'static str)],
    pub complaints: Vec<String>,
}

impl<'g> Reader<'g> {
    /// `older` has older keys, each with the present one.
    pub fn new(keys: &'g [Guard], older: &'static [(&'static str, &'static str)]) -> Reader<'g> {
        Reader { keys, older, complaints: Vec::new() }
    }

    /// The items of a list of strings, or one string.
    pub fn texts(&mut self, key: &str) -> Vec<String> {
        let Some(Guard { key, place, tree }) = self.find(key) else { return Vec::new() };
        let items = if let Value::List(items) = &tree.value {
            &items[..]
        } else {
            std::slice::from_ref(tree)
        };
        let texts: Option<Vec<String>> = items.iter().map(scalar).collect();
        self.complaints
            .extend(texts.is_none().then(|| format!("{place}: {key} must be a list of strings")));
        texts.unwrap_or_default()
    }

    /// A string that is not empty.
    pub fn text(&mut self, key: &str) -> Option<String> {
        self.read(key, "a string", |text| Some(text.to_owned()))
    }

    pub fn find(&self, key: &str) -> Option<&'g Guard> {
        let last = |key: &str| self.keys.iter().rev().find(|one| one.key == key);
        last(key).or_else(|| {
            self.older.iter().filter(|(_, now)| *now == key).find_map(|(old, _)| last(old))
        })
    }

    /// The value of a key, which must be of the expected form. The complaint has no value, which may be a secret.
    pub fn read<T>(
        &mut self,
        key: &str,
        expected: &str,
        read: impl Fn(&str) -> Option<T>,
    ) -> Option<T> {
        let Guard { key, place, tree } = self.find(key)?;
        let value = scalar(tree).filter(|text| !text.is_empty()).map(|text| read(&text));
        if matches!(value, Some(None)) || scalar(tree).is_none() {
            self.complaints.push(format!("{place}: {key} must be {expected}"));
        }
        value.flatten()
    }

    /// Complains about a key, at the place where it is set.
    pub fn complain(&mut self, key: &str, what: &str) {
        let complaint =
            self.find(key).map(|Guard { key, place, .. }| format!("{place}: {key} {what}"));
        self.complaints.extend(complaint);
    }

    pub fn truth(&mut self, key: &str) -> Option<bool> {
        self.read(key, "true or false", truth)
    }
}

pub(super) fn scalar(tree: &Tree) -> Option<String> {
    match &tree.value {
        Value::Text(text) | Value::Number(text) => Some(text.clone()),
        Value::Bool(is) => Some(is.to_string()),
        Value::Null | Value::List(_) | Value::Object(_) => None,
    }
}

pub(super) fn truth(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "t" | "1" => Some(true),
        "false" | "f" | "0" => Some(false),
        _ => None,
    }
}

pub(super) fn duration(text: &str) -> Option<Duration> {
    let nanos = gocompat::duration::parse(text).ok()?;
    u64::try_from(nanos).ok().map(Duration::from_nanos)
}
