//! The types of configuration values, and the error messages for values of another type.
//!
//! Values are converted as Consul does for its files: 8080.0 is an integer, and a list with a
//! single value is that value. A number without a unit is not accepted as a duration, because
//! requests mean nanoseconds by it and people mean seconds.

use crate::json::Json;
use crate::tree::{Tree, Value};

/// A longer number in place of a string may be a password.
const MAX_QUOTED_DIGITS: usize = 3;

/// The type of a configuration value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A string.
    Text,
    /// An integer.
    Whole,
    /// `true` or `false`.
    Truth,
    /// A duration as a string, such as `10s`.
    Duration,
    /// A list of strings.
    Texts,
}

/// A value that its key does not accept. The message names the key and what it expects.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidValue(pub(super) String);

impl Kind {
    /// Converts a value to the JSON that a request would have. The error names the expected type of
    /// `key`.
    pub fn read(self, key: &str, tree: Tree) -> Result<Json, InvalidValue> {
        let value = match tree.value {
            Value::List(mut items) if self != Kind::Texts && items.len() == 1 => {
                return self.read(key, items.remove(0));
            }
            Value::List(items) if self == Kind::Texts => {
                let texts = items.into_iter().filter(|item| item.value != Value::Null);
                let texts = texts.map(|item| Kind::Text.read(&format!("each of {key}"), item));
                return texts.collect::<Result<_, _>>().map(Json::Array);
            }
            value => value,
        };
        match (self, value) {
            (_, Value::Null) => Ok(Json::Null),
            (Kind::Text, Value::Text(text)) => Ok(Json::String(text)),
            (Kind::Duration, Value::Text(text)) if is_duration(&text) => Ok(Json::String(text)),
            (Kind::Truth, Value::Bool(is)) => Ok(Json::Bool(is)),
            (Kind::Whole, Value::Number(text)) => match crate::number::whole(&text) {
                Some(whole) if whole.parse::<i64>().is_ok() => Ok(Json::Number(whole)),
                Some(_) => Err(InvalidValue(format!("{key} is out of range"))),
                None => Err(InvalidValue(self.refusal(key, &Value::Number(text)))),
            },
            (_, other) => Err(InvalidValue(self.refusal(key, &other))),
        }
    }

    /// The error message for a value of another type, with a suggestion.
    ///
    /// Any key that takes strings may hold a secret, so its value is not quoted.
    pub fn refusal(self, key: &str, given: &Value) -> String {
        let shown = shown(given);
        let expected = match self {
            Kind::Text => "a string",
            Kind::Whole => "a whole number",
            Kind::Truth => "true or false",
            Kind::Duration => "a duration with its unit",
            Kind::Texts => "a list of strings",
        };
        let fix = match (self, given) {
            (Kind::Text | Kind::Texts, Value::Number(digits))
                if digits.len() > MAX_QUOTED_DIGITS =>
            {
                return format!("{key} must be {expected}, not a number; put it in double quotes");
            }
            (Kind::Text, Value::Number(_) | Value::Bool(_)) => format!("\"{shown}\""),
            (Kind::Texts, Value::Text(_)) => {
                return format!(
                    "{key} must be {expected}, not a string; put it in square brackets"
                );
            }
            (Kind::Whole, Value::Text(text)) if crate::number::parse_int(text).is_ok() => {
                text.clone()
            }
            (Kind::Truth, Value::Text(text)) => match text.to_ascii_lowercase().as_str() {
                "true" | "yes" | "on" | "1" => "true".to_owned(),
                "false" | "no" | "off" | "0" => "false".to_owned(),
                _ => return format!("{key} must be {expected}, not {shown}"),
            },
            (Kind::Duration, Value::Number(number)) if !number.starts_with('-') => {
                format!("\"{number}s\" for seconds")
            }
            (Kind::Duration, Value::Text(text)) => match corrected(text) {
                Some(corrected) => format!("{corrected:?}"),
                None => "it like \"10s\" or \"1h30m\"".to_owned(),
            },
            _ => return format!("{key} must be {expected}, not {shown}"),
        };
        format!("{key} must be {expected}, not {shown}; write {fix}")
    }
}

/// Whether a text is a duration. An empty one is accepted, but ignored.
fn is_duration(text: &str) -> bool {
    text.is_empty() || crate::duration::parse(text).is_ok()
}

/// The duration that was probably intended if a text has spaces or capital letters, or no unit.
fn corrected(text: &str) -> Option<String> {
    let plain: String = text.chars().filter(|c| !c.is_whitespace()).collect();
    let plain = plain.to_lowercase();
    [plain.clone(), format!("{plain}s")]
        .into_iter()
        .find(|text| crate::duration::parse(text).is_ok())
}

/// Formats a value as in a file.
fn shown(value: &Value) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::Bool(is) => is.to_string(),
        Value::Number(text) => text.clone(),
        Value::Text(text) => format!("{text:?}"),
        Value::List(_) => "a list".to_owned(),
        Value::Object(_) => "a block".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(kind: Kind, value: &str, expected: Result<&str, &str>) {
        let tree = crate::hcl::parse_json(value).expect(value);
        let read =
            kind.read("key", tree).map(|json| json.canonical()).map_err(|error| error.to_string());
        assert_eq!(read.as_deref().map_err(String::as_str), expected, "{value}");
    }

    #[test]
    fn a_value_is_converted_to_the_type_of_its_key() {
        check(Kind::Text, r#""x""#, Ok(r#""x""#));
        check(Kind::Text, r#"["x"]"#, Ok(r#""x""#));
        check(Kind::Text, "5", Err(r#"key must be a string, not 5; write "5""#));
        check(Kind::Text, "{}", Err("key must be a string, not a block"));
        for (number, whole) in [("80", "80"), ("80.0", "80"), ("8.08e3", "8080"), ("-1.0", "-1")] {
            check(Kind::Whole, number, Ok(whole));
        }
        check(Kind::Whole, "99999999999999999999", Err("key is out of range"));
        check(Kind::Whole, "80.5", Err("key must be a whole number, not 80.5"));
        check(Kind::Whole, r#""80""#, Err(r#"key must be a whole number, not "80"; write 80"#));
        check(Kind::Truth, "true", Ok("true"));
        check(Kind::Truth, r#""yes""#, Err(r#"key must be true or false, not "yes"; write true"#));
        check(Kind::Truth, "1", Err("key must be true or false, not 1"));
        check(Kind::Texts, r#"["a", "b"]"#, Ok(r#"["a","b"]"#));
        check(
            Kind::Texts,
            r#""a""#,
            Err("key must be a list of strings, not a string; put it in square brackets"),
        );
        check(Kind::Texts, "[1]", Err(r#"each of key must be a string, not 1; write "1""#));
    }

    #[test]
    fn a_duration_needs_a_unit() {
        check(Kind::Duration, r#""1m30s""#, Ok(r#""1m30s""#));
        let expected = "key must be a duration with its unit, not";
        for (given, fix) in [
            ("10", r#"10; write "10s" for seconds"#),
            ("1.5", r#"1.5; write "1.5s" for seconds"#),
            (r#""10""#, r#""10"; write "10s""#),
            (r#""2 s""#, r#""2 s"; write "2s""#),
            (r#""5M""#, r#""5M"; write "5m""#),
            (r#""soon""#, r#""soon"; write it like "10s" or "1h30m""#),
        ] {
            check(Kind::Duration, given, Err(&format!("{expected} {fix}")));
        }
    }
}
