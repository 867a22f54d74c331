//! Parses request bodies as Go's decoder does: keys are case-insensitive, and type errors have Go's texts.
//!
//! Clients print these texts and some match on them, so a field knows its name in Go: the struct and the path
//! within it.

use gocompat::json::Json;
use gocompat::{duration, quote};
use model::{Nanos, Text, TextMap};
use rutter_http::problem::Problem;
use std::borrow::Cow;
use std::str::FromStr;

/// The path of a value in the request, with Go's names.
#[derive(Debug, Clone)]
pub struct FieldPath {
    object: &'static str,
    path: String,
}

type Done = Result<(), Problem>;

/// Parses a body that was read already.
pub fn parse(body: &[u8]) -> Result<Json, Problem> {
    gocompat::json::parse(body).map_err(|error| Problem::Decode(error.to_string()))
}

/// The error for a whole value that does not have the type that Go calls `expected`.
pub fn wrong_type(value: &Json, expected: &str) -> Problem {
    let kind = value.kind();
    Problem::Decode(format!("json: cannot unmarshal {kind} into Go value of type {expected}"))
}

/// Calls `each` for the members of an object; `null` has none.
///
/// `each` gets the key in lower case and returns whether it is known. Unknown keys are errors if `strict`.
/// `whole` is Go's name for the type, for the error if the value is not an object.
pub fn members(
    json: &Json,
    whole: &str,
    strict: bool,
    each: &mut dyn FnMut(&str, &Json) -> Result<bool, Problem>,
) -> Done {
    let members = match json {
        Json::Object(members) => members,
        Json::Null => return Ok(()),
        other => return Err(wrong_type(other, whole)),
    };
    each_member(members, strict, each)
}

/// As [`members`], for the members themselves.
pub fn each_member(
    members: &[(String, Json)],
    strict: bool,
    each: &mut dyn FnMut(&str, &Json) -> Result<bool, Problem>,
) -> Done {
    let mut short = [0; SHORT_KEY];
    for (key, value) in members {
        if !each(&lower(key, &mut short), value)? && strict {
            return Err(Problem::Decode(format!("json: unknown field {}", quote(key))));
        }
    }
    Ok(())
}

/// The buffer size for keys. All known keys are shorter.
const SHORT_KEY: usize = 64;

/// A key in lower case. Short ASCII keys, which all known ones are, need no allocation.
fn lower<'k>(key: &str, room: &'k mut [u8; SHORT_KEY]) -> Cow<'k, str> {
    match room.get_mut(..key.len()) {
        Some(room) if key.is_ascii() => {
            room.copy_from_slice(key.as_bytes());
            room.make_ascii_lowercase();
            Cow::Borrowed(std::str::from_utf8(room).expect("ASCII is UTF-8"))
        }
        _ => Cow::Owned(key.to_lowercase()),
    }
}

impl FieldPath {
    /// The path of the request's top-level object.
    pub fn root(object: &'static str) -> FieldPath {
        FieldPath { object, path: String::new() }
    }

    /// The same if Go decodes it through an unnamed struct that embeds an alias of its type.
    pub fn alias() -> FieldPath {
        FieldPath::root("").inside("Alias", "")
    }

    /// The path of the object in the field `name`, whose type in Go is `object`.
    pub fn inside(&self, name: &str, object: &'static str) -> FieldPath {
        FieldPath { object, path: format!("{}{name}.", self.path) }
    }

    fn wrong(&self, name: &str, value: &Json, expected: &str) -> Problem {
        let kind = match value {
            Json::Number(text) if matches!(expected, "int" | "uint64" | "float64") => {
                format!("number {text}")
            }
            other => other.kind().to_owned(),
        };
        let FieldPath { object, path } = self;
        Problem::Decode(format!(
            "json: cannot unmarshal {kind} into Go struct field {object}.{path}{name} of type \
             {expected}"
        ))
    }

    /// Returns a text, which is empty for `null`.
    pub fn string(&self, name: &str, value: &Json) -> Result<Text, Problem> {
        let mut text = Text::default();
        self.text(name, value, &mut text)?;
        Ok(text)
    }

    /// A text. `null` leaves `out` unchanged, also in the following methods.
    pub fn text(&self, name: &str, value: &Json, out: &mut Text) -> Done {
        self.word(name, value, "string", out)
    }

    /// A text whose type in Go is `expected`.
    pub fn word(&self, name: &str, value: &Json, expected: &str, out: &mut Text) -> Done {
        match value {
            Json::String(text) => *out = Text::new(text),
            Json::Null => {}
            other => return Err(self.wrong(name, other, expected)),
        }
        Ok(())
    }

    /// Bytes, as base64 text.
    pub fn bytes(&self, name: &str, value: &Json, out: &mut Vec<u8>) -> Done {
        match value {
            Json::String(text) => {
                *out = gocompat::base64::decode(text)
                    .map_err(|error| Problem::Decode(error.to_string()))?;
            }
            Json::Null => out.clear(),
            other => return Err(self.wrong(name, other, "[]uint8")),
        }
        Ok(())
    }

    /// A boolean.
    pub fn boolean(&self, name: &str, value: &Json, out: &mut bool) -> Done {
        match value {
            Json::Bool(boolean) => *out = *boolean,
            Json::Null => {}
            other => return Err(self.wrong(name, other, "bool")),
        }
        Ok(())
    }

    /// An integer.
    pub fn number(&self, name: &str, value: &Json, out: &mut i64) -> Done {
        self.numeric(name, value, "int", out)
    }

    /// An integer that is not negative.
    pub fn unsigned(&self, name: &str, value: &Json, out: &mut u64) -> Done {
        self.numeric(name, value, "uint64", out)
    }

    /// Any number.
    pub fn real(&self, name: &str, value: &Json, out: &mut f64) -> Done {
        self.numeric(name, value, "float64", out)?;

        // Rust rounds a number that is too large to infinity, and Go refuses it.
        if out.is_finite() { Ok(()) } else { Err(self.wrong(name, value, "float64")) }
    }

    /// A number whose type in Go is `expected`.
    fn numeric<T: FromStr>(&self, name: &str, value: &Json, expected: &str, out: &mut T) -> Done {
        match value {
            Json::Number(text) => {
                *out = text.parse().map_err(|_| self.wrong(name, value, expected))?
            }
            Json::Null => {}
            other => return Err(self.wrong(name, other, expected)),
        }
        Ok(())
    }

    /// A list of texts. `null` in the list is an empty text.
    pub fn texts(&self, name: &str, value: &Json, out: &mut Vec<Text>) -> Done {
        let Some(items) = self.items(name, value, "[]string")? else { return Ok(()) };
        *out = items.iter().map(|item| self.string(name, item)).collect::<Result<_, _>>()?;
        Ok(())
    }

    /// The items of a list; `None` for `null`.
    pub fn items<'j>(
        &self,
        name: &str,
        value: &'j Json,
        expected: &str,
    ) -> Result<Option<&'j [Json]>, Problem> {
        match value {
            Json::Array(items) => Ok(Some(items)),
            Json::Null => Ok(None),
            other => Err(self.wrong(name, other, expected)),
        }
    }

    /// The members of an object whose type in Go is `expected`; `None` for `null`.
    pub fn object<'j>(
        &self,
        name: &str,
        value: &'j Json,
        expected: &str,
    ) -> Result<Option<&'j [(String, Json)]>, Problem> {
        match value {
            Json::Object(members) => Ok(Some(members)),
            Json::Null => Ok(None),
            other => Err(self.wrong(name, other, expected)),
        }
    }

    /// Key and value pairs. Their keys are case-sensitive.
    pub fn map(&self, name: &str, value: &Json, out: &mut Option<TextMap>) -> Done {
        let Some(members) = self.object(name, value, "map[string]string")? else { return Ok(()) };
        let pairs =
            members.iter().map(|(key, text)| Ok((Text::new(key), self.string(name, text)?)));
        *out = Some(pairs.collect::<Result<TextMap, Problem>>()?);
        Ok(())
    }
}

/// A duration: text in Go's format, or a number of nanoseconds. Other types are ignored.
pub fn nanos(value: &Json, out: &mut Nanos) -> Done {
    match value {
        Json::String(text) if text.is_empty() => {}
        Json::String(text) => {
            *out =
                Nanos(duration::parse(text).map_err(|error| Problem::Decode(error.to_string()))?);
        }
        Json::Number(text) => *out = Nanos(float(text)),
        _ => {}
    }
    Ok(())
}

/// A number as Go's `float64`, truncated to an integer.
pub fn float(text: &str) -> i64 {
    // Exact for the values that clients send. Go also rounds beyond 2^53, and the cast saturates.
    text.parse::<i64>().unwrap_or_else(|_| text.parse::<f64>().unwrap_or_default() as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(body: &str, expected: Result<&str, &str>) {
        let json = gocompat::json::parse(body.as_bytes()).unwrap();
        let path = FieldPath::root("Thing");
        let mut text = Text::default();
        let mut number = 0;
        let mut list = Vec::new();
        let read = members(&json, "pkg.Thing", true, &mut |key, value| {
            match key {
                "name" => path.text("Name", value, &mut text)?,
                "port" => path.number("Port", value, &mut number)?,
                "tags" => path.texts("Tags", value, &mut list)?,
                _ => return Ok(false),
            }
            Ok(true)
        });
        let said = read.map(|()| format!("{text} {number} {list:?}"));
        let said = said.map_err(|problem| match problem {
            Problem::Decode(text) => text,
            other => panic!("{other:?}"),
        });
        assert_eq!(said.as_deref(), expected.map_err(str::to_owned).as_ref().map(|s| *s), "{body}");
    }

    #[test]
    fn keys_ignore_case_and_wrong_types_have_gos_error() {
        check(r#"{"NAME":"a","Port":-1,"tags":["x"]}"#, Ok(r#"a -1 ["x"]"#));
        check(r#"{"name":null,"tags":null}"#, Ok(" 0 []"));
        let long = "X".repeat(SHORT_KEY + 1);
        let unknown = format!(r#"json: unknown field "{long}""#);
        check(&format!(r#"{{"{long}":1}}"#), Err(&unknown));
        check(r#"{"É":1}"#, Err(r#"json: unknown field "É""#));
        check("null", Ok(" 0 []"));
        check("[]", Err("json: cannot unmarshal array into Go value of type pkg.Thing"));
        check(r#"{"X\"":1}"#, Err(r#"json: unknown field "X\"""#));
        check(
            r#"{"name":5}"#,
            Err("json: cannot unmarshal number into Go struct field Thing.Name of type string"),
        );
        check(
            r#"{"port":"80"}"#,
            Err("json: cannot unmarshal string into Go struct field Thing.Port of type int"),
        );
        check(
            r#"{"port":1.5}"#,
            Err("json: cannot unmarshal number 1.5 into Go struct field Thing.Port of type int"),
        );
        check(
            r#"{"tags":"a"}"#,
            Err("json: cannot unmarshal string into Go struct field Thing.Tags of type []string"),
        );
    }
}
