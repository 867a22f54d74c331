//! Printing: lines, tables in Consul's two layouts, JSON. Only `why` prints colours, in its own module.
//!
//! Names, notes and check outputs are untrusted and may contain terminal escape sequences, so all text goes
//! through [`escaped`]. Values of keys are the exception: they are printed as stored.

use super::failure::Outcome;
use clap::ValueEnum;
use model::escaped_lines;
pub use model::{escaped, escaped_json};
use serde_json::Value;
use std::borrow::Cow;
use std::io::{self, Write};

/// Prints lines on stdout, escaped. A closed pipe ends the program without a message.
pub fn print(lines: &str) {
    print_bytes(escaped_lines(lines).as_bytes());
}

/// Prints bytes unescaped, and a newline.
pub fn print_bytes(bytes: &[u8]) {
    write_line(&mut io::stdout().lock(), bytes);
}

/// Prints lines on stderr, escaped; nothing if empty.
pub fn eprint(line: &str) {
    if !line.is_empty() {
        write_line(&mut io::stderr().lock(), escaped_lines(line).as_bytes());
    }
}

fn write_line(out: &mut dyn Write, bytes: &[u8]) {
    let mut written = || {
        out.write_all(bytes)?;
        out.write_all(b"\n")?;
        out.flush()
    };
    if written().is_err() {
        std::process::exit(1);
    }
}

/// The output format.
#[derive(ValueEnum, Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Format {
    /// Human-readable
    #[default]
    Pretty,
    /// The agent's JSON response, indented
    Json,
}

impl Format {
    /// Prints a response as JSON, or else the text that `pretty` returns.
    pub fn print(self, response: &Value, pretty: impl FnOnce() -> String) -> Outcome {
        match self {
            Format::Json => return print_json(response, "    "),
            Format::Pretty => print(&pretty()),
        }
        Ok(())
    }
}

/// Prints JSON; Consul's commands differ in their `indent`.
pub fn print_json(value: &Value, indent: &str) -> Outcome {
    let text = json(value, indent).map_err(|error| error.to_string())?;
    print(&escaped_json(&text));
    Ok(())
}

/// Formats JSON with an indent.
pub fn json(value: &Value, indent: &str) -> Result<String, serde_json::Error> {
    let mut text = Vec::new();
    let formatter = serde_json::ser::PrettyFormatter::with_indent(indent.as_bytes());
    let mut serializer = serde_json::Serializer::with_formatter(&mut text, formatter);
    serde::Serialize::serialize(value, &mut serializer)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

/// Aligns rows in columns two spaces apart; the last cell of a row is not padded.
pub fn columns(rows: &[Vec<String>]) -> String {
    let cells = |row: &Vec<String>| row.iter().map(|cell| escaped(cell).into_owned()).collect();
    let rows: Vec<Vec<String>> = rows.iter().map(cells).collect();
    let cells = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |n: usize| rows.iter().filter_map(|row| row.get(n)).map(|cell| length(cell)).max();
    let widths: Vec<usize> = (0..cells).map(|n| width(n).unwrap_or(0)).collect();
    let line = |row: &Vec<String>| {
        let mut line = String::new();
        for (n, cell) in row.iter().enumerate() {
            line.push_str(cell);
            if n + 1 < row.len() {
                line.extend(std::iter::repeat_n(' ', widths[n] - length(cell) + 2));
            }
        }
        line
    };
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Aligns names and values; values start six spaces after the longest name.
pub fn pairs(rows: &[(String, String)]) -> String {
    let rows = rows.iter().map(|(name, value)| (escaped(name), escaped(value)));
    let rows: Vec<(Cow<'_, str>, Cow<'_, str>)> = rows.collect();
    let width = rows.iter().map(|(name, _)| length(name)).max().unwrap_or(0) + 6;
    let line = |(name, value): &(Cow<'_, str>, Cow<'_, str>)| {
        format!("{name}{}{value}", " ".repeat(width - length(name)))
    };
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}

fn length(text: &str) -> usize {
    text.chars().count()
}

/// The items of a list; none for other values.
pub fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// A string, not escaped; empty for other values.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// A JSON value as a table cell.
pub fn cell(value: &Value) -> String {
    match value {
        Value::String(text) => escaped(text).into_owned(),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}

/// A map as `a=1, b=2`, sorted.
pub fn map(value: &Value) -> String {
    let object = value.as_object().into_iter().flatten();
    let mut members: Vec<_> =
        object.map(|(name, value)| format!("{}={}", escaped(name), cell(value))).collect();
    members.sort();
    members.join(", ")
}

/// Go's message for a file that cannot be opened.
pub fn file_error(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound => "open: no such file or directory".to_owned(),
        io::ErrorKind::PermissionDenied => "open: permission denied".to_owned(),
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let rows = [["Node", "ID", "DC"], ["n1", "12345678", "dc1"], ["a-long-name", "", "dc1"]];
        let rows: Vec<Vec<String>> =
            rows.iter().map(|row| row.iter().map(ToString::to_string).collect()).collect();
        let expected =
            "Node         ID        DC\nn1           12345678  dc1\na-long-name            dc1";
        assert_eq!(columns(&rows), expected);
        assert_eq!(columns(&[]), "");
    }

    #[test]
    fn control_characters_are_escaped() {
        for (text, expected) in [
            ("web-1 é 日", "web-1 é 日"),
            ("\u{1b}[2Jgone\u{7}", "\\x1b[2Jgone\\x07"),
            ("two\nlines\tand\rmore", "two\\nlines\\tand\\rmore"),
            ("\u{9b}31m \u{7f} \u{202e}gnp.exe", "\\u009b31m \\x7f \\u202egnp.exe"),
        ] {
            assert_eq!(escaped(text), expected);
            assert_eq!(cell(&Value::from(text)), expected);
            assert_eq!(map(&serde_json::json!({ text: text })), format!("{expected}={expected}"));
            assert_eq!(columns(&[vec![text.to_owned()]]), expected);
            let pair = pairs(&[(text.to_owned(), text.to_owned())]);
            assert!(pair.starts_with(expected) && pair.ends_with(expected), "{pair}");
        }
    }

    #[test]
    fn values_are_aligned_after_the_longest_name() {
        let rows =
            [("Key".to_owned(), "a".to_owned()), ("CreateIndex".to_owned(), "12".to_owned())];
        assert_eq!(pairs(&rows), "Key              a\nCreateIndex      12");
    }

    #[test]
    fn a_map_is_sorted() {
        assert_eq!(map(&serde_json::json!({"b": "2", "a": "1"})), "a=1, b=2");
    }
}
