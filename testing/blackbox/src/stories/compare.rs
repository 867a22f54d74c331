//! Compares a recorded JSON value with a received one, by the rules in the README of the stories.

use std::mem::discriminant;

use regex::{RegexSet, escape};
use serde_json::Value;

use super::indexes::Pair;
use super::placeholders::Bindings;
use super::{items, text};

const INDEX_KEYS: &[&str] = &["CreateIndex", "ModifyIndex", "Index", "LastIndex"];

/// The comparison of one response.
#[derive(Debug, Clone)]
pub struct Comparison {
    /// The paths at which only the type counts.
    volatile: RegexSet,
    /// The paths of lists whose order does not count.
    unordered: RegexSet,
    pub bindings: Bindings,
    /// The indexes with their places. They are compared afterwards.
    pub indexes: Vec<(String, Pair)>,
    pub differences: Vec<String>,
}

impl Comparison {
    /// With the rules of this step.
    pub fn new(step: &Value, bindings: Bindings) -> Comparison {
        let paths = |key: &str| items(&step[key]).iter().map(|path| text(path).to_owned());
        let shuffled = paths("shuffled").map(|section| format!("/{section}"));
        Comparison {
            volatile: globs(paths("volatile")),
            unordered: globs(paths("unordered").chain(shuffled)),
            bindings,
            indexes: Vec::new(),
            differences: Vec::new(),
        }
    }

    /// Compares the values at a path, which is empty for the whole body.
    pub fn values(&mut self, path: &str, recorded: &Value, received: &Value) {
        let here = if path.is_empty() { "/" } else { path };
        let is_index = path.rsplit('/').next().is_some_and(|key| INDEX_KEYS.contains(&key));
        let is_alike = match (recorded, received) {
            _ if self.volatile.is_match(here) => discriminant(recorded) == discriminant(received),
            _ if is_index
                && let (Some(recorded), Some(received)) =
                    (recorded.as_u64(), received.as_u64()) =>
            {
                return self.indexes.push((path.to_owned(), Pair { recorded, received }));
            }
            (Value::Object(recorded), Value::Object(received)) => {
                for (key, value) in recorded {
                    match received.get(key) {
                        Some(other) => self.values(&format!("{path}/{key}"), value, other),
                        None => self.differences.push(format!("{here}: key '{key}' is missing")),
                    }
                }
                let extra = received.keys().filter(|key| !recorded.contains_key(*key));
                return self
                    .differences
                    .extend(extra.map(|key| format!("{here}: key '{key}' is extra")));
            }
            (Value::Array(one), Value::Array(other)) if one.len() != other.len() => {
                let counts = format!("{} items instead of {}", other.len(), one.len());
                return self.differences.push(format!("{here}: {counts}: {}", short(received)));
            }
            (Value::Array(recorded), Value::Array(received)) if self.unordered.is_match(here) => {
                return self.sets(path, recorded, received);
            }
            (Value::Array(recorded), Value::Array(received)) => {
                let pairs = recorded.iter().zip(received).enumerate();
                return pairs.for_each(|(nth, (one, other))| {
                    self.values(&format!("{path}/{nth}"), one, other)
                });
            }
            (Value::String(recorded), Value::String(text)) => self.bindings.matches(recorded, text),
            (Value::String(recorded), Value::Number(number)) if recorded.contains("{{") => {
                !number.is_f64() && self.bindings.matches(recorded, &number.to_string())
            }
            _ if received.is_f64() && !is_index => recorded.as_f64() == received.as_f64(),
            _ => recorded == received,
        };
        if !is_alike {
            self.differences.push(format!(
                "{here}: {} instead of {}",
                short(received),
                short(recorded)
            ));
        }
    }

    fn sets(&mut self, path: &str, recorded: &[Value], received: &[Value]) {
        let mut rest = received.to_vec();
        for (nth, item) in recorded.iter().enumerate() {
            match rest.iter().position(|other| self.attempt(&format!("{path}/{nth}"), item, other))
            {
                Some(at) => drop(rest.remove(at)),
                None => {
                    let rest = short(&rest.clone().into());
                    self.differences
                        .push(format!("{path}/{nth}: nothing like {} in {rest}", short(item)));
                }
            }
        }
    }

    /// Whether two values are alike. If not, nothing is changed.
    fn attempt(&mut self, path: &str, recorded: &Value, received: &Value) -> bool {
        let bindings = self.bindings.clone();
        let indexes = self.indexes.len();
        let known = self.differences.len();
        self.values(path, recorded, received);
        let is_alike = self.differences.split_off(known).is_empty();
        if !is_alike {
            self.bindings = bindings;
            self.indexes.truncate(indexes);
        }
        is_alike
    }
}

/// Paths such as `/*/Checks`, in which `**` spans levels.
fn globs(paths: impl Iterator<Item = String>) -> RegexSet {
    let patterns = paths.map(|path| escape(&path).replace(r"\*\*", ".*").replace(r"\*", "[^/]*"));
    RegexSet::new(patterns.map(|pattern| format!("^{pattern}$"))).expect("all text is escaped")
}

/// The beginning of a value, for a message.
pub fn short(value: &Value) -> String {
    format!("{:.220}", value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[track_caller]
    fn check(recorded: Value, received: Value, expected: &str) {
        let step = json!({ "volatile": ["/*/v"], "unordered": ["**/u"] });
        let mut comparison = Comparison::new(&step, Bindings::default());
        comparison.values("", &recorded, &received);
        assert_eq!(comparison.differences.join("; "), expected);
    }

    #[test]
    fn keys_types_and_order_count() {
        check(json!({ "a": 1 }), json!({ "b": 1 }), "/: key 'a' is missing; /: key 'b' is extra");
        check(json!([]), json!(null), "/: null instead of []");
        check(json!("1"), json!(1), "/: 1 instead of \"1\"");
        check(json!([1]), json!([1, 1]), "/: 2 items instead of 1: [1,1]");
        check(json!([1, 2]), json!([2, 1]), "/0: 2 instead of 1; /1: 1 instead of 2");
        check(json!({ "Index": 1 }), json!({ "Index": "1" }), "/Index: \"1\" instead of 1");
        check(json!([1, "{{port:a}}", { "Index": 1 }]), json!([1.0, 80, { "Index": 2 }]), "");
    }

    #[test]
    fn exceptions_apply_only_at_their_paths() {
        check(json!([{ "v": 1, "u": [1, 2] }]), json!([{ "v": 2, "u": [2, 1] }]), "");
        check(json!([{ "v": 1 }]), json!([{ "v": null }]), "/0/v: null instead of 1");
        check(json!([[{ "v": 1 }]]), json!([[{ "v": 2 }]]), "/0/0/v: 2 instead of 1");
        check(json!({ "u": [1, 1] }), json!({ "u": [2, 1] }), "/u/1: nothing like 1 in [2]");
    }
}
