//! Validates a request by the constraints of the service model, with the messages of AWS.
//!
//! `shapes.json` is generated from the model in botocore by `testing/clients/aws/shapes.py`, and a test compares them.

use super::error::{Code, Error};
use foldhash::HashMap;
use regex::Regex;
use serde::Deserialize;
use serde_json::{Map, Value};
use std::sync::{LazyLock, OnceLock};

/// The maximum number of violations in a message.
const VIOLATIONS_MAX: usize = 20;

/// The maximum length of a value in a message, in bytes.
const SHOWN_MAX: usize = 2048;

static SHAPES: LazyLock<HashMap<String, Shape>> = LazyLock::new(|| {
    serde_json::from_str(include_str!("shapes.json")).expect("a test has parsed the file")
});

/// A type with its constraints. Other shapes are referred to by name.
#[derive(Deserialize, Default)]
#[serde(default)]
struct Shape {
    r#type: String,
    /// The limits of a number, or of the length of anything else.
    min: Option<i64>,
    max: Option<i64>,
    r#enum: Vec<String>,
    pattern: Option<Pattern>,
    members: Vec<(String, String)>,
    required: Vec<String>,
    member: String,
    key: String,
    value: String,
}

/// A pattern of the model, and the expressions without lookahead that are equivalent to it.
#[derive(Deserialize)]
struct Pattern {
    text: String,
    matches: Vec<String>,
    excludes: Vec<String>,
    /// Each expression, and whether it must match.
    #[serde(skip)]
    compiled: OnceLock<Vec<(Regex, bool)>>,
}

impl Pattern {
    fn accepts(&self, text: &str) -> bool {
        let compiled = self.compiled.get_or_init(|| {
            let all = self.matches.iter().map(|one| (one, true));
            let all = all.chain(self.excludes.iter().map(|one| (one, false)));
            all.map(|(one, must)| (Regex::new(one).expect("a test has compiled it"), must))
                .collect()
        });
        compiled.iter().all(|(expression, must)| expression.is_match(text) == *must)
    }
}

/// The position of a value in the request.
#[derive(Clone, Copy)]
enum Path<'p> {
    Root,
    Member(&'p Path<'p>, &'p str),
    Item(&'p Path<'p>, usize),
}

/// As AWS writes it: `dnsConfig.dnsRecords.1.member.tTL`.
impl std::fmt::Display for Path<'_> {
    fn fmt(&self, to: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Path::Root => Ok(()),
            Path::Item(list, number) => write!(to, "{list}.{}.member", number + 1),
            Path::Member(parent, name) => {
                if !matches!(parent, Path::Root) {
                    write!(to, "{parent}.")?;
                }
                write!(to, "{}{}", name[..1].to_ascii_lowercase(), &name[1..])
            }
        }
    }
}

/// The names of all operations of the model.
#[cfg(test)]
pub fn operations() -> impl Iterator<Item = &'static str> {
    SHAPES.keys().filter_map(|name| name.strip_suffix("Request"))
}

/// Checks the body of a request. Unknown members are ignored, and one that is null is absent.
pub fn validate(operation: &str, input: &Value) -> Result<(), Error> {
    let mut violations = Violations::default();
    violations.check(&SHAPES[&format!("{operation}Request")], input, Path::Root)?;
    let plural = match violations.count {
        0 => return Ok(()),
        1 => "",
        _ => "s",
    };
    let count = violations.count;
    let all = violations.first.join("; ");
    Err(Error::invalid(format!("{count} validation error{plural} detected: {all}")))
}

#[derive(Default)]
struct Violations {
    first: Vec<String>,
    count: usize,
}

impl Violations {
    /// Adds the violations of a value. A value of the wrong type is an error of its own.
    fn check(&mut self, shape: &Shape, value: &Value, path: Path<'_>) -> Result<(), Error> {
        for constraint in shape.violated(value, path)? {
            self.add(value, path, &constraint);
        }
        match value {
            Value::Array(items) => items.iter().enumerate().try_for_each(|(number, item)| {
                self.check(&SHAPES[&shape.member], item, Path::Item(&path, number))
            }),
            Value::Object(entries) if shape.r#type == "map" => {
                self.check_map(shape, entries, value, path)
            }
            Value::Object(members) => shape.members.iter().try_for_each(|(name, of)| {
                let path = Path::Member(&path, name);
                match members.get(name).unwrap_or(&Value::Null) {
                    Value::Null if !shape.required.contains(name) => Ok(()),
                    member => self.check(&SHAPES[of], member, path),
                }
            }),
            _ => Ok(()),
        }
    }

    fn check_map(
        &mut self,
        shape: &Shape,
        entries: &Map<String, Value>,
        whole: &Value,
        path: Path<'_>,
    ) -> Result<(), Error> {
        let of_keys = &SHAPES[&shape.key];
        let of_values = &SHAPES[&shape.value];
        if entries.keys().any(|key| !of_keys.violated_by_text(key).is_empty()) {
            self.add(
                whole,
                path,
                &format!("Map keys must satisfy constraint: [{}]", of_keys.constraints()),
            );
        }
        let mut is_wrong = false;
        for value in entries.values() {
            is_wrong |= !of_values.violated(value, path)?.is_empty();
        }
        if is_wrong {
            self.add(
                whole,
                path,
                &format!("Map value must satisfy constraint: [{}]", of_values.constraints()),
            );
        }
        Ok(())
    }

    fn add(&mut self, value: &Value, path: Path<'_>, constraint: &str) {
        self.count += 1;
        if self.first.len() < VIOLATIONS_MAX {
            let mut shown = show(value);
            shown.truncate(shown.floor_char_boundary(SHOWN_MAX));
            let shown = if value.is_null() { shown } else { format!("'{shown}'") };
            self.first.push(format!(
                "Value {shown} at '{path}' failed to satisfy constraint: {constraint}"
            ));
        }
    }
}

impl Shape {
    /// The constraints that a value itself violates, without those of its parts.
    fn violated(&self, value: &Value, path: Path<'_>) -> Result<Vec<String>, Error> {
        let length = |length: usize| self.outside(length as i64, "length");
        Ok(match (self.r#type.as_str(), value) {
            (_, Value::Null) if !matches!(path, Path::Root) => {
                vec!["Member must not be null".to_owned()]
            }
            ("structure", Value::Object(_)) => Vec::new(),
            ("map", Value::Object(entries)) => length(entries.len()),
            ("list", Value::Array(items)) => length(items.len()),
            ("string", Value::String(text)) => self.violated_by_text(text),
            ("integer" | "long", Value::Number(number)) if number.is_i64() => {
                self.outside(number.as_i64().unwrap_or_default(), "value")
            }
            (expected, _) => {
                let what = if matches!(path, Path::Root) {
                    "The body".to_owned()
                } else {
                    format!("'{path}'")
                };
                return Err(Error::new(
                    Code::SerializationException,
                    format!("{what} is not of type {expected}"),
                ));
            }
        })
    }

    fn violated_by_text(&self, text: &str) -> Vec<String> {
        // AWS counts as Java does.
        let mut violated = self.outside(text.encode_utf16().count() as i64, "length");
        let pattern = self.pattern.as_ref().filter(|pattern| !pattern.accepts(text));
        violated.extend(pattern.map(must_match));
        if !self.r#enum.is_empty() && !self.r#enum.iter().any(|known| known == text) {
            violated
                .push(format!("Member must satisfy enum value set: [{}]", self.r#enum.join(", ")));
        }
        violated
    }

    fn outside(&self, number: i64, what: &str) -> Vec<String> {
        let above = self.max.filter(|max| number > *max).map(|max| at_most(what, max));
        let below = self.min.filter(|min| number < *min).map(|min| at_least(what, min));
        above.into_iter().chain(below).collect()
    }

    /// All constraints of a string.
    fn constraints(&self) -> String {
        let all = [
            self.max.map(|max| at_most("length", max)),
            Some(at_least("length", self.min.unwrap_or(0))),
            self.pattern.as_ref().map(must_match),
        ];
        all.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }
}

fn at_most(what: &str, max: i64) -> String {
    format!("Member must have {what} less than or equal to {max}")
}

fn at_least(what: &str, min: i64) -> String {
    format!("Member must have {what} greater than or equal to {min}")
}

fn must_match(pattern: &Pattern) -> String {
    format!("Member must satisfy regular expression pattern: {}", pattern.text)
}

/// A value as Java prints it.
fn show(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => {
            format!("[{}]", items.iter().map(show).collect::<Vec<_>>().join(", "))
        }
        Value::Object(entries) => {
            let entries = entries.iter().map(|(key, value)| format!("{key}={}", show(value)));
            format!("{{{}}}", entries.collect::<Vec<_>>().join(", "))
        }
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// `expected` is a part of the code and message; empty if the input is valid.
    #[track_caller]
    fn check(operation: &str, input: Value, expected: &str) {
        let found = validate(operation, &input).err();
        let found = found
            .map_or(String::new(), |error| format!("{}: {}", error.code.name(), error.message));
        assert!(
            found.contains(expected) && found.is_empty() == expected.is_empty(),
            "{input}: {found}"
        );
    }

    #[test]
    fn all_patterns_compile() {
        let patterns = SHAPES.values().filter_map(|shape| shape.pattern.as_ref());
        assert!(patterns.filter(|pattern| !pattern.accepts("\n")).count() >= 8);
    }

    #[test]
    fn lookaheads_of_the_model_are_kept() {
        let long = ["a".repeat(63), "b".repeat(63)].join(".");
        for (name, is_valid) in [
            ("web", true),
            (".", true),
            ("_web._tcp", true),
            ("a-b_c", true),
            (&*long, true),
            (&format!("{long}.c"), false),
        ] {
            check("CreateService", json!({ "Name": name }), if is_valid { "" } else { "pattern" });
        }
        for name in ["", "my service", "-a", "a..b", "a\n", "_"] {
            check("CreateService", json!({ "Name": name }), "pattern");
        }
        check("CreateHttpNamespace", json!({ "Name": "warn:a" }), "");
        check(
            "CreateHttpNamespace",
            json!({ "Name": "arn:a" }),
            "pattern: ^(?!arn:)[!-~]{1,1024}$",
        );
    }

    #[test]
    fn violations_have_the_messages_of_aws() {
        check(
            "GetService",
            json!({ "Other": 1, "Id": null }),
            "InvalidInput: 1 validation error detected: Value null at 'id' failed to satisfy constraint: Member must \
             not be null",
        );
        check(
            "CreateService",
            json!({ "Name": "a", "DnsConfig": { "DnsRecords": [{ "Type": "MX", "TTL": -1 }] } }),
            "2 validation errors detected: Value 'MX' at 'dnsConfig.dnsRecords.1.member.type' failed to satisfy \
             constraint: Member must satisfy enum value set: [SRV, A, AAAA, CNAME]; Value '-1' at \
             'dnsConfig.dnsRecords.1.member.tTL' failed to satisfy constraint: Member must have value greater than \
             or equal to 0",
        );
        let register =
            |attributes| json!({ "ServiceId": "s", "InstanceId": "i", "Attributes": attributes });
        check(
            "RegisterInstance",
            register(json!({ "a b": "c" })),
            "Value '{a b=c}' at 'attributes' failed",
        );
        check(
            "RegisterInstance",
            register(json!({ "a": " c" })),
            "Map value must satisfy constraint: [Member",
        );
        check(
            "RegisterInstance",
            register(json!({ "a": null })),
            "Map value must satisfy constraint",
        );
        check("RegisterInstance", register(json!({ "a": "" })), "");
    }

    #[test]
    fn a_value_of_another_type_is_a_serialization_error() {
        for (input, expected) in [
            (json!([]), "SerializationException: The body is not of type structure"),
            (json!(null), "SerializationException: The body"),
            (
                json!({ "MaxResults": "5" }),
                "SerializationException: 'maxResults' is not of type integer",
            ),
            (json!({ "MaxResults": 1.5 }), "'maxResults' is not of type integer"),
            (
                json!({ "Filters": [{ "Name": "TYPE", "Values": [1] }] }),
                "'filters.1.member.values.1.member' is not",
            ),
        ] {
            check("ListNamespaces", input, expected);
        }
    }
}
