//! Values as JSON and TOML, and bytes as digits, with the text that Go's libraries give.

use super::print::{self, Buffer, too_deep};
use super::value::MAX_DEPTH;
use super::{CallError, Limits, Value};
use crate::json::Json;

type Done = Result<(), String>;

/// How JSON is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JsonStyle {
    /// Whether each element has a line, indented by two spaces.
    pub is_pretty: bool,
    /// Whether `<`, `>` and `&` are escaped, as Go does by default.
    pub escapes_html: bool,
}

/// A value as JSON, within the default limit for a text.
pub fn json(value: &Value, style: JsonStyle) -> Result<String, CallError> {
    let mut out = Buffer::new(Limits::default().text_bytes);
    write_json(&mut out, value, style, 0).map_err(CallError::Failed)?;
    Ok(String::from_utf8_lossy(&out.bytes).into_owned())
}

/// The value of a JSON text. As in Go, all numbers are floats.
pub fn parse_json(text: &str) -> Result<Value, CallError> {
    fn convert(json: Json, depth: usize) -> Result<Value, String> {
        Ok(match json {
            _ if depth > MAX_DEPTH => return Err(too_deep()),
            Json::Null => Value::Nil,
            Json::Bool(is) => is.into(),
            Json::Number(text) => Value::Float(text.parse().unwrap_or_default()),
            Json::String(text) => text.into(),
            Json::Array(items) => {
                let items = items.into_iter().map(|item| convert(item, depth + 1));
                Value::list(items.collect::<Result<Vec<_>, _>>()?)
            }
            Json::Object(members) => {
                let entries =
                    members.into_iter().map(|(key, one)| Ok((key, convert(one, depth + 1)?)));
                Value::map(Value::Nil, entries.collect::<Result<Vec<_>, String>>()?)
            }
        })
    }

    let json = crate::json::parse(text.as_bytes())
        .map_err(|error| CallError::Failed(error.to_string()))?;
    convert(json, 0).map_err(CallError::Failed)
}

/// The keys and values of a map or a struct.
pub(super) fn members(value: &Value) -> Option<Vec<(String, Value)>> {
    match value {
        Value::Map(map) => {
            Some(map.entries().iter().map(|(key, one)| (key.to_string(), one.clone())).collect())
        }
        Value::Record(shared) => {
            let named = shared.0.fields().map(|(field, one)| {
                let renamed = shared.0.shape.renamed.iter().find(|(from, _)| *from == field);
                (renamed.map_or(field, |(_, to)| to).to_owned(), one)
            });
            Some(named.filter(|(name, _)| !name.is_empty()).collect())
        }
        _ => None,
    }
}

pub(super) fn write_json(out: &mut Buffer, value: &Value, style: JsonStyle, depth: usize) -> Done {
    let (brackets, entries): ([&str; 2], Vec<(Option<String>, Value)>) = match value {
        _ if depth > MAX_DEPTH => return Err(too_deep()),
        Value::Nil => return out.push("null"),
        Value::List(list) if list.is_nil => return out.push("null"),
        Value::Map(map) if map.is_nil && !value.is_true() => return out.push("null"),
        Value::Bool(_) | Value::Int(_) => return print::plain(out, value),
        Value::Float(number) => return out.push(&json_number(*number)?),
        Value::Text(text) => return quoted(out, text, style.escapes_html),
        Value::Bytes(bytes) => {
            return quoted(out, &String::from_utf8_lossy(bytes), style.escapes_html);
        }
        Value::List(list) => {
            (["[", "]"], list.items.iter().map(|one| (None, one.clone())).collect())
        }
        Value::Map(_) | Value::Record(_) => {
            let members = members(value).into_iter().flatten();
            let mut entries: Vec<_> = members.map(|(key, one)| (Some(key), one)).collect();
            if matches!(value, Value::Map(_)) {
                // Numbers are sorted as text too.
                entries.sort_by(|one, other| one.0.cmp(&other.0));
            }
            (["{", "}"], entries)
        }
    };
    let new_line = |out: &mut Buffer, depth: usize| match style.is_pretty && !entries.is_empty() {
        true => out.push("\n").and_then(|()| out.repeat(b' ', 2 * depth)),
        false => Ok(()),
    };
    out.push(brackets[0])?;
    for (at, (key, value)) in entries.iter().enumerate() {
        out.push(if at > 0 { "," } else { "" })?;
        new_line(out, depth + 1)?;
        if let Some(key) = key {
            quoted(out, key, style.escapes_html)?;
            out.push(if style.is_pretty { ": " } else { ":" })?;
        }
        write_json(out, value, style, depth + 1)?;
    }
    new_line(out, depth)?;
    out.push(brackets[1])
}

fn json_number(number: f64) -> Result<String, String> {
    match number.abs() {
        size if !size.is_finite() => Err(format!("JSON has no number {number}")),
        size if size >= 1e21 => Ok(format!("{number:e}").replace('e', "e+")),
        size if size != 0.0 && size < 1e-6 => Ok(format!("{number:e}")),
        _ => Ok(number.to_string()),
    }
}

pub(super) fn quoted(out: &mut Buffer, text: &str, escapes_html: bool) -> Done {
    out.push("\"")?;
    for letter in text.chars() {
        let is_escaped = matches!(letter, '\0'..' ' | '\u{2028}' | '\u{2029}')
            || escapes_html && matches!(letter, '<' | '>' | '&');
        match "\"\\\n\r\t\x08\x0c".find(letter) {
            Some(at) => out.push_bytes(&[b'\\', b"\"\\nrtbf"[at]])?,
            None if is_escaped => out.push(&format!("\\u{:04x}", u32::from(letter)))?,
            None => out.push(letter.encode_utf8(&mut [0; 4]))?,
        }
    }
    out.push("\"")
}

/// Writes the members of a table that has this path: its values, then its tables.
///
/// Source: BurntSushi/toml, `encode.go`.
pub(super) fn write_toml(out: &mut Buffer, table: &Value, path: &[&str]) -> Done {
    if path.len() > MAX_DEPTH {
        return Err(too_deep());
    }
    let members = members(table).ok_or("only a map can be written as TOML")?;
    let is_table = |value: &Value| matches!(value, Value::Map(_) | Value::Record(_));
    let has_tables = |value: &Value| match value {
        Value::List(list) => !list.items.is_empty() && list.items.iter().all(is_table),
        other => is_table(other),
    };
    let members = members.iter().filter(|(_, value)| !matches!(value, Value::Nil));
    let (tables, values): (Vec<_>, Vec<_>) = members.partition(|(_, value)| has_tables(value));
    for (key, value) in values {
        out.repeat(b' ', 2 * path.len())?;
        toml_key(out, &[key])?;
        out.push(" = ")?;
        toml_value(out, value, 0)?;
        out.push("\n")?;
    }
    for (key, value) in tables {
        let inner = [path, &[key]].concat();
        let (items, brackets) = match value {
            Value::List(list) => (&list.items[..], ["[[", "]]\n"]),
            other => (std::slice::from_ref(other), ["[", "]\n"]),
        };
        for item in items {
            out.push(if path.is_empty() || brackets[0] == "[[" { "\n" } else { "" })?;
            out.repeat(b' ', 2 * path.len())?;
            out.push(brackets[0])?;
            toml_key(out, &inner)?;
            out.push(brackets[1])?;
            write_toml(out, item, &inner)?;
        }
    }
    Ok(())
}

fn toml_key(out: &mut Buffer, path: &[&str]) -> Done {
    path.iter().enumerate().try_for_each(|(at, key)| {
        out.push(if at > 0 { "." } else { "" })?;
        let is_bare = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if !key.is_empty() && key.bytes().all(is_bare) {
            out.push(key)
        } else {
            quoted(out, key, false)
        }
    })
}

fn toml_value(out: &mut Buffer, value: &Value, depth: usize) -> Done {
    match value {
        _ if depth > MAX_DEPTH => Err(too_deep()),
        Value::Float(number) => out.push(&format!("{number:?}")),
        Value::List(list) => {
            out.push("[")?;
            for (at, item) in list.items.iter().enumerate() {
                out.push(if at > 0 { ", " } else { "" })?;
                toml_value(out, item, depth + 1)?;
            }
            out.push("]")
        }
        Value::Nil | Value::Map(_) | Value::Record(_) => {
            Err(format!("a list cannot have a {} beside other values", value.kind()))
        }
        _ => write_json(out, value, JsonStyle { is_pretty: false, escapes_html: false }, depth),
    }
}
