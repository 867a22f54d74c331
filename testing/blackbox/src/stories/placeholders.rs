//! Placeholders such as `{{uuid:1}}` and `{{index+1}}`, which stand for what differs from one server to the next.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use anyhow::{Context, Result};
use regex::{Captures, Regex, escape};

/// Its groups are the name, and a number to add.
static PLACEHOLDER: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?-u)\{\{(\w+(?::\w+)?)([+-]\d+)?\}\}").expect("it is valid"));

/// The values that placeholders have received.
#[derive(Debug, Clone, Default)]
pub struct Bindings(pub BTreeMap<String, String>);

impl Bindings {
    /// Replaces all placeholders of a request. Each must have a value.
    pub fn fill(&self, text: &str) -> Result<String> {
        let mut filled = String::new();
        let mut end = 0;
        for found in PLACEHOLDER.captures_iter(text) {
            filled += &text[end..found.get_match().start()];
            filled += &self.value(&found).with_context(|| format!("{} has no value", &found[0]))?;
            end = found.get_match().end();
        }
        Ok(filled + &text[end..])
    }

    /// Whether a text fits a recorded one. If so, new placeholders of the form `KIND:NAME` get their values.
    pub fn matches(&mut self, recorded: &str, text: &str) -> bool {
        if !recorded.contains("{{") {
            return recorded == text;
        }
        let mut pattern = String::new();
        let mut end = 0;
        let mut names = Vec::new();
        for found in PLACEHOLDER.captures_iter(recorded) {
            pattern += &escape(&recorded[end..found.get_match().start()]);
            end = found.get_match().end();
            match (self.value(&found), found[1].split_once(':')) {
                (Some(value), _) => pattern += &escape(&value),
                (None, None) => pattern += pattern_of(&found[1]),
                (None, Some((kind, _))) => {
                    pattern += &format!("({})", pattern_of(kind));
                    names.push(found[1].to_owned());
                }
            }
        }
        let whole = Regex::new(&format!("^{pattern}{}$", escape(&recorded[end..])));
        let Some(values) = whole.expect("all text is escaped").captures(text) else { return false };
        let mut new = BTreeMap::new();
        for (name, group) in names.into_iter().zip(1..) {
            if *new.entry(name).or_insert_with(|| values[group].to_owned()) != values[group] {
                return false;
            }
        }
        self.0.extend(new);
        true
    }

    fn value(&self, placeholder: &Captures<'_>) -> Option<String> {
        let value = self.0.get(&placeholder[1])?;
        let Some(added) = placeholder.get(2) else { return Some(value.clone()) };
        let number = |text: &str| text.parse::<i128>().expect("a story adds only to numbers");
        Some((number(value) + number(added.as_str())).to_string())
    }
}

fn pattern_of(kind: &str) -> &'static str {
    match kind {
        "uuid" => "[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}",
        "hash" => "[0-9a-f]+",
        "port" => "[0-9]+",
        "num" => "-?[0-9.]+",
        "time" => r"(?-u:\d{4}-\d\d-\d\d[T ][\d:.]+(?:Z|[+-]\d\d:?\d\d)?)",
        "version" => r"(?-u:\d+\.\d+\.\d+[\w.+-]*)",
        _ => "(?s:.*?)",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_placeholder_keeps_its_first_value() {
        let mut bindings = Bindings::default();
        assert!(!bindings.matches("{{port:a}} {{port:a}}", "80 81"));
        assert!(!bindings.matches("{{port:a}}.", "80x"));
        assert!(bindings.fill("{{port:a}}").is_err());
        assert!(bindings.matches("{{port:a}} {{num}} {{num}}", "80 1 2"));
        assert!(!bindings.matches("{{port:a}}", "81"));
        assert_eq!(bindings.fill("/{{port:a+1}}/").unwrap(), "/81/");
    }
}
