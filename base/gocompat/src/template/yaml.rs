//! Values as YAML, in the style of `gopkg.in/yaml.v2`. Unlike it, long strings are not folded.

mod read;
mod syntax;

pub(super) use read::parse;

use super::Value;
use super::encode::{members, quoted};
use super::print::{self, Buffer, too_deep};
use super::value::MAX_DEPTH;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

type Done = Result<(), String>;

/// Writes a value that begins at the present position; its further lines are indented by `indent`.
pub(super) fn write(out: &mut Buffer, value: &Value, indent: usize, depth: usize) -> Done {
    let new_line =
        |out: &mut Buffer, indent| out.push("\n").and_then(|()| out.repeat(b' ', indent));
    match value {
        _ if depth > MAX_DEPTH => Err(too_deep()),
        Value::Nil => out.push("null"),
        Value::Text(text) => string(out, text, indent.max(2)),
        Value::Bytes(bytes) => out.push(&format!("!!binary {}", STANDARD.encode(bytes))),
        Value::List(_) if !value.is_true() => out.push("[]"),
        Value::Map(_) if !value.is_true() => out.push("{}"),
        Value::List(list) => list.items.iter().enumerate().try_for_each(|(at, item)| {
            if at > 0 {
                new_line(out, indent)?;
            }
            out.push("- ")?;
            write(out, item, indent + 2, depth + 1)
        }),
        Value::Map(_) | Value::Record(_) => {
            for (at, (key, inner)) in sorted(value).iter().enumerate() {
                if at > 0 {
                    new_line(out, indent)?;
                }
                if key.contains('\n') {
                    quoted(out, key, false)?
                } else {
                    string(out, key, 0)?
                }
                out.push(":")?;
                // A list is not indented below its key.
                let is_list = matches!(inner, Value::List(_));
                let indent = if is_list { indent } else { indent + 2 };
                match inner {
                    Value::List(_) | Value::Map(_) | Value::Record(_) if inner.is_true() => {
                        new_line(out, indent)?;
                    }
                    _ => out.push(" ")?,
                }
                write(out, inner, indent, depth + 1)?;
            }
            Ok(())
        }
        _ => print::plain(out, value),
    }
}

/// The fields of a struct in lower case; the keys of a map with letters last, and numbers in them by their value.
fn sorted(value: &Value) -> Vec<(String, Value)> {
    let mut members = members(value).unwrap_or_default();
    if matches!(value, Value::Record(_)) {
        members.iter_mut().for_each(|(key, _)| key.make_ascii_lowercase());
        return members;
    }
    members.sort_by_cached_key(|(key, _)| {
        let runs =
            key.as_bytes().chunk_by(|one, next| one.is_ascii_digit() && next.is_ascii_digit());
        let rank = |run: &[u8]| {
            let number = std::str::from_utf8(run).ok().and_then(|run| run.parse::<u64>().ok());
            (run[0].is_ascii_alphabetic() || !run[0].is_ascii(), number.unwrap_or(0), run[0])
        };
        runs.map(rank).collect::<Vec<_>>()
    });
    members
}

fn string(out: &mut Buffer, text: &str, indent: usize) -> Done {
    let is_special = |letter: char| letter.is_control() && letter != '\n';
    let is_block = text.contains('\n');
    let is_irregular = text.starts_with([' ', '\n'])
        || text.ends_with(' ')
        || text.contains(" \n")
        || text.ends_with("\n\n");
    if text.contains(is_special) || is_block && is_irregular || !is_block && looks_typed(text) {
        return quoted(out, text, false);
    }
    if is_block {
        out.push(if text.ends_with('\n') { "|" } else { "|-" })?;
        return text.lines().try_for_each(|line| {
            out.push("\n")?;
            out.repeat(b' ', if line.is_empty() { 0 } else { indent })?;
            out.push(line)
        });
    }
    let has_indicator = text.starts_with(|first| "#,[]{}&*!|>'\"%@`".contains(first))
        || ["- ", "? ", "---", "..."].iter().any(|start| text.starts_with(start))
        || matches!(text, "-" | "?")
        || text.ends_with(':')
        || text.contains(": ")
        || text.contains(" #");
    match has_indicator || is_irregular {
        true => out.push(&format!("'{}'", text.replace('\'', "''"))),
        false => out.push(text),
    }
}

/// Whether a reader would take the text for something else than a string, including a date and a time of YAML 1.1.
fn looks_typed(text: &str) -> bool {
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let is_sixtieth = |part: &str| {
        is_number(part) && part.len() <= 2 && part.parse().is_ok_and(|part: u8| part < 60)
    };
    let is_time = text
        .split_once(':')
        .is_some_and(|(first, rest)| is_number(first) && rest.split(':').all(is_sixtieth));
    let date = text.split(['T', ' ']).next().unwrap_or_default();
    let is_date =
        date.find('-') == Some(4) && date.split('-').count() == 3 && date.split('-').all(is_number);
    is_time || is_date || !matches!(read::plain(text), Value::Text(_))
}
