//! Finds the parts of a valid policy that do not do what their author probably meant.
//!
//! The API only warns of them, and the commands and the web UI refuse just the unknown rules. Policies are stored as
//! text, which each node parses for itself, so a new meaning would change permissions during an upgrade, and differently on
//! old and new nodes.

use crate::rules::{Access, Resource, Rule, Rules};
use algorithms::spelling::names::nearest;
use gocompat::hcl;
use gocompat::tree::{Member, Place, Value};
use std::collections::BTreeSet;

/// The most unknown blocks, and the most other near misses, that a warning names; the rest is counted. The warning
/// becomes a header, whose size proxies limit.
const MAX_NAMED: usize = 3;

/// The most bytes of a name in a warning.
const MAX_NAME_BYTES: usize = 128;

/// The near misses of a policy, besides its unknown blocks.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct NearMisses {
    named: Vec<String>,
    others: usize,
    /// The first rule or field that is ignored within the braces of another rule.
    unknown_field: Option<String>,
}

impl NearMisses {
    pub fn check_comments(&mut self, text: &str) {
        if let Some(place) = hcl::notation(text).overlong_comment {
            self.add(place, hcl::OVERLONG_COMMENT);
        }
    }

    /// Notes a name that matches less than it seems to.
    pub fn check_name(&mut self, rule: &Rule, place: Place) {
        let name = rule.name.as_str();
        let is_key = rule.resource == Resource::Key;
        // Working policies grant access to such names on purpose, for example to the key of a folder.
        let is_denial = rule.access == Access::Deny;
        // Intentions have the wildcard destination `*`.
        let is_for_intentions = rule.resource == Resource::Service && name == "*" && !is_denial;

        let problem = if name.contains('*') && !is_for_intentions {
            "matches a literal *; use a _prefix rule without it"
        } else if name.trim() != name {
            "has a space at one end of its name"
        } else if is_key && name.starts_with('/') {
            "matches only keys that begin with a slash; leave it out"
        } else if is_denial && !rule.is_prefix && (name.is_empty() || name.ends_with('/')) {
            "denies only this exact name; use a _prefix rule for the names below it"
        } else {
            return;
        };
        self.add(place, &format!("{} {problem}", heading(rule)));
    }

    /// Notes what is ignored within the braces of a rule.
    pub fn check_fields(&mut self, rule: &Rule, fields: &[&Member]) {
        let known: &[&str] = match rule.resource {
            Resource::Service => &["policy", "intentions"],
            _ => &["policy"],
        };

        for field in fields {
            let key = field.key.to_ascii_lowercase();
            if known.contains(&key.as_str()) {
                continue;
            }

            let mut inner = quoted(&field.key);
            let hint = if is_kind_of_block(&key) {
                if let Value::Object(labels) = &field.tree.value
                    && let Some(label) = labels.first()
                {
                    inner = format!("{key} {}", quoted(&label.key));
                }
                " (is a closing brace misplaced?)".to_owned()
            } else {
                suggestion(&key, known.iter().copied())
            };

            let problem = format!("{inner} has no effect inside {}{hint}", heading(rule));
            self.unknown_field.get_or_insert_with(|| in_line(field.place, &problem));
            self.add(field.place, &problem);
        }
    }

    fn add(&mut self, place: Place, problem: &str) {
        if self.named.len() < MAX_NAMED {
            self.named.push(in_line(place, problem));
        } else {
            self.others += 1;
        }
    }
}

impl Rules {
    /// Names the unknown blocks or, without any, the first unknown field. Unlike an odd name, neither can be intended.
    pub fn unknown_rule(&self) -> Option<String> {
        if self.ignored.is_empty() {
            return self.near_misses.unknown_field.clone();
        }
        Some(unknown_blocks(&self.ignored))
    }

    /// Names the parts of the policy that have no effect, or probably not the intended effect.
    ///
    /// The text is one line of ASCII with a bounded length, so it fits into a header.
    pub fn warning(&self) -> Option<String> {
        let mut parts = Vec::new();
        if !self.ignored.is_empty() {
            parts.push(unknown_blocks(&self.ignored));
        }
        parts.extend(self.near_misses.named.iter().cloned());
        if self.near_misses.others > 0 {
            parts.push(format!("and {} more", self.near_misses.others));
        }

        if parts.is_empty() { None } else { Some(parts.join("; ")) }
    }
}

fn in_line(place: Place, problem: &str) -> String {
    format!("in line {}, {problem}", place.line)
}

fn unknown_blocks(keys: &[String]) -> String {
    let known = Resource::ALL.into_iter().map(Resource::as_str).chain(["quota"]);
    let known = known.flat_map(|kind| [kind.to_owned(), format!("{kind}_prefix")]);
    let known: Vec<_> = known.filter(|kind| is_kind_of_block(kind)).collect();

    let keys = BTreeSet::from_iter(keys);
    let mut list = Vec::new();
    for key in keys.iter().take(MAX_NAMED) {
        list.push(quoted(key) + &suggestion(key, known.iter().map(String::as_str)));
    }
    if keys.len() > MAX_NAMED {
        list.push(format!("and {} more", keys.len() - MAX_NAMED));
    }

    format!("these blocks are unknown and have no effect: {}", list.join(", "))
}

/// Whether a key in lower case has a meaning at the top level of a policy.
fn is_kind_of_block(key: &str) -> bool {
    let kind = key.strip_suffix("_prefix").unwrap_or(key);
    match Resource::named(kind) {
        None | Some(Resource::Intention) => key == "quota",
        Some(resource) => kind == key || resource.has_names(),
    }
}

fn suggestion<'k>(key: &str, known: impl Iterator<Item = &'k str>) -> String {
    nearest(key, known).map(|it| format!(" (did you mean \"{it}\"?)")).unwrap_or_default()
}

/// A rule without its braces, such as `key_prefix "shop/"`.
fn heading(rule: &Rule) -> String {
    let suffix = if rule.is_prefix { "_prefix" } else { "" };
    format!("{}{suffix} {}", rule.resource.as_str(), quoted(&rule.name))
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.escape_default().take(MAX_NAME_BYTES).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: &str) -> Rules {
        let rules = Rules::parse(text).expect(text);
        let warning = rules.warning().expect(text);
        assert!(warning.contains(expected), "{text}: {warning}");
        assert!(warning.is_ascii() && warning.len() < 2048, "{warning}");
        rules
    }

    #[test]
    fn each_rule_within_another_is_named_and_stays_without_effect() {
        let named =
            Resource::ALL.into_iter().filter(|it| it.has_names() && *it != Resource::Intention);
        for outer in named.clone().map(Resource::as_str) {
            check(
                &format!(r#"{outer} "a" {{ policy = "read" acl = "deny" }}"#),
                r#""acl" has no effect"#,
            );

            for resource in named.clone() {
                let inner = resource.as_str();
                for text in [
                    format!(
                        r#"{outer} "a" {{ policy = "read" {inner} "b" {{ policy = "deny" }} }}"#
                    ),
                    format!(
                        r#"{{"{outer}": {{"a": {{"policy": "read", "{inner}": {{"b": {{"policy": "deny"}}}}}}}}}}"#
                    ),
                ] {
                    let rules =
                        check(&text, &format!(r#"{inner} "b" has no effect inside {outer} "a""#));
                    assert_eq!(rules.exact(resource, b"b"), None);
                }
            }
        }
    }

    #[test]
    fn other_near_misses_are_named() {
        for (text, expected) in [
            ("# note\racl = \"deny\"\r", "in line 1, this comment hides"),
            ("\n// note\u{2028}acl = \"deny\"\n", "in line 2, this comment hides"),
            (
                r#"service "a" { policy = "write" intention = "deny" }"#,
                r#"did you mean "intentions""#,
            ),
            (
                r#"node "a" { policy = "write" intentions = "deny" }"#,
                r#""intentions" has no effect"#,
            ),
            (
                r#"{"key": {"a": {"policy": "read", "b": {"policy": "deny"}}}}"#,
                r#""b" has no effect"#,
            ),
            (r#"key_prefx "a" { policy = "deny" }"#, r#"did you mean "key_prefix""#),
            (r#"key_prefix "a/*" { policy = "deny" }"#, "a literal *"),
            (r#"key_prefix "/a" { policy = "deny" }"#, "begin with a slash"),
            (r#"key "a/" { policy = "deny" }"#, "only this exact name"),
            (r#"service "db " { policy = "deny" }"#, "has a space"),
            (
                &format!(r#"key "{}*" {{ policy = "deny" }}"#, "é".repeat(999)).repeat(9),
                "and 6 more",
            ),
        ] {
            check(text, expected);
        }
    }

    #[test]
    fn correct_policies_cause_no_warning() {
        for text in [
            "# note\r\nacl = \"deny\"\r\n",
            "acl = \"deny\"\r# one\r# two\r",
            "key \"a#b\" {\rpolicy = \"deny\"\r}",
            r#"Service "*" { Policy = "read" Intentions = "write" } key "a/" { policy = "read" }"#,
        ] {
            assert_eq!(Rules::parse(text).unwrap().warning(), None, "{text}");
        }
    }
}
