//! A log line: time, level, module, message and fields, as text or as JSON.
//!
//! JSON has Consul's keys (`@level`, `@message`, `@module`, `@timestamp`), so that tools that collect Consul's log can
//! collect rutter's.
//!
//! Names, outputs of checks and paths may come from anyone: terminal control characters are escaped in both formats, as
//! in the output of commands.

use jiff::Timestamp;
use model::{escaped, escaped_json, is_terminal_control};
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::fmt::{Debug, Write};
use tracing::Level;
use tracing::field::{Field, Visit};

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Text: `2026-11-21T15:34:00.000Z [INFO]  cluster: leader elected: node=n1 term=3`.
    Text,
    /// A JSON object on each line.
    Json,
}

/// The fields of an event or of a span, in order.
#[derive(Debug, Clone, Default)]
pub struct Fields {
    message: String,
    values: Vec<(&'static str, Value)>,
}

/// A log line.
#[derive(Debug, Clone)]
pub struct Line<'l> {
    time: Timestamp,
    level: Level,
    module: &'l str,
    message: Cow<'l, str>,
    fields: Fields,
}

impl Fields {
    /// A message with one field.
    pub fn of(message: &str, name: &'static str, value: Value) -> Fields {
        Fields { message: message.to_owned(), values: vec![(name, value)] }
    }

    /// Adds the fields of an enclosing span, except for those that exist already.
    pub fn add(&mut self, outer: &Fields) {
        for (name, value) in &outer.values {
            if self.get(name).is_none() {
                self.values.push((name, value.clone()));
            }
        }
    }

    fn get(&self, name: &str) -> Option<&Value> {
        self.values.iter().find(|(known, _)| *known == name).map(|(_, value)| value)
    }

    fn put(&mut self, field: &Field, value: Value) {
        match field.name() {
            "message" => {
                self.message = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            }
            name => self.values.push((name, value)),
        }
    }
}

impl Visit for Fields {
    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.put(field, value.into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.put(field, value.into());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.put(field, format!("{value:?}").into());
    }
}

impl<'l> Line<'l> {
    /// A line with the present time. Operators filter by its module, which so does not follow the names of crates.
    pub fn now(level: Level, target: &'l str, mut fields: Fields) -> Line<'l> {
        let module = match target.split("::").next().unwrap_or_default() {
            "server" | "config" | "cli" => "process",
            "os" => "net",
            "rutter_core" => "seams",
            "rutter_http" | "consul_api" => "httpapi",
            krate => match integration::all().iter().find(|it| it.name == krate) {
                Some(it) if !it.sinks.is_empty() => "sinks",
                Some(it) if !it.sources.is_empty() => "sources",
                Some(_) => "httpapi",
                None => krate,
            },
        };
        let message = Cow::Owned(std::mem::take(&mut fields.message));
        Line { time: Timestamp::now(), level, module, message, fields }
    }

    /// The message without its fields.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// The value of a field as text.
    pub fn field(&self, name: &str) -> Option<String> {
        let value = self.fields.get(name)?;
        Some(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
    }

    /// The same line with another message and no fields.
    pub fn with_message(&self, words: String) -> Line<'l> {
        Line { message: Cow::Owned(words), fields: Fields::default(), ..*self }
    }

    /// The line with its line end.
    pub fn render(&self, format: Format, colours: bool) -> String {
        match format {
            Format::Text => self.text(colours),
            Format::Json => self.json(),
        }
    }

    fn time(&self) -> String {
        self.time.strftime("%Y-%m-%dT%H:%M:%S.%3fZ").to_string()
    }

    fn text(&self, colours: bool) -> String {
        let (name, colour) = match self.level {
            Level::ERROR => ("[ERROR]", 31),
            Level::WARN => ("[WARN] ", 33),
            Level::INFO => ("[INFO] ", 32),
            Level::DEBUG => ("[DEBUG]", 34),
            Level::TRACE => ("[TRACE]", 35),
        };
        let level = match colours {
            true => format!("\u{1b}[{colour}m{name}\u{1b}[0m"),
            false => name.to_owned(),
        };
        let message = escaped(&self.message);
        let mut line = format!("{} {level} {}: {message}", self.time(), self.module);
        let mut before = ": ";
        for (name, value) in &self.fields.values {
            write!(line, "{before}{name}={}", shown(value)).expect("a string");
            before = " ";
        }
        line.push('\n');
        line
    }

    fn json(&self) -> String {
        let level = self.level.as_str().to_ascii_lowercase();
        let mut object = Map::new();
        object.insert("@level".into(), level.into());
        object.insert("@message".into(), self.message.as_ref().into());
        object.insert("@module".into(), self.module.into());
        object.insert("@timestamp".into(), self.time().into());
        for (name, value) in &self.fields.values {
            object.insert((*name).into(), value.clone());
        }
        let mut line = escaped_json(&Value::Object(object).to_string()).into_owned();
        line.push('\n');
        line
    }
}

/// A value as text, in quotes if it contains spaces or control characters.
fn shown(value: &Value) -> String {
    let Some(text) = value.as_str() else { return value.to_string() };
    let is_plain = |sign: char| !sign.is_whitespace() && !is_terminal_control(sign) && sign != '"';
    match !text.is_empty() && text.chars().all(is_plain) {
        true => text.to_owned(),
        false => {
            let quoted = text.replace('\\', r"\\").replace('"', r#"\""#);
            format!("\"{}\"", escaped(&quoted))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(level: Level, values: &[(&'static str, Value)]) -> Line<'static> {
        let message = "leader\nelected".to_owned();
        let fields = Fields { message, values: values.to_vec() };
        let line = Line::now(level, "cluster::duties", fields);
        Line { time: Timestamp::from_millisecond(1_795_275_240_007).expect("a time"), ..line }
    }

    #[test]
    fn a_log_line_contains_no_line_break() {
        let fields = [
            ("node", "n1".into()),
            ("term", 3.into()),
            ("why", "a \"b\"\n\u{1b}[31m".into()),
            ("empty", "".into()),
        ];
        let rendered = line(Level::INFO, &fields).render(Format::Text, false);
        let expected = "2026-11-21T15:34:00.007Z [INFO]  cluster: leader\\nelected: node=n1 term=3 \
                      why=\"a \\\"b\\\"\\n\\x1b[31m\" empty=\"\"\n";
        assert_eq!(rendered, expected);
        let bad = line(Level::ERROR, &[]).render(Format::Text, true);
        assert!(bad.contains("\u{1b}[31m[ERROR]\u{1b}[0m cluster: "), "{bad}");
    }

    #[test]
    fn json_has_consuls_keys_and_values_of_their_types() {
        let fields = [("node", "n1".into()), ("term", 3.into()), ("healthy", true.into())];
        let rendered = line(Level::WARN, &fields).render(Format::Json, true);
        let expected = r#"{"@level":"warn","@message":"leader\nelected","@module":"cluster","@timestamp":"2026-11-21T15:34:00.007Z","node":"n1","term":3,"healthy":true}"#;
        assert_eq!(rendered, format!("{expected}\n"));
    }

    #[test]
    fn terminal_control_characters_are_escaped() {
        let evil = "\u{1b}]0;x\u{7}\u{7f}\u{9b}2J\u{202e}gnp\u{2066}\u{61c}\r\n\u{2028}é";
        for (message, value) in [(evil, "plain"), ("plain", evil)] {
            let values = vec![("output", Value::from(value))];
            let fields = Fields { message: message.to_owned(), values };
            let line = Line::now(Level::INFO, "agent", fields);
            for format in [Format::Text, Format::Json] {
                let rendered = line.render(format, false);
                let text = rendered.strip_suffix('\n').expect("an end");
                assert!(!text.contains(is_terminal_control) && text.contains('é'), "{text:?}");
            }
            let json: Value =
                serde_json::from_str(&line.render(Format::Json, false)).expect("JSON");
            assert_eq!((&json["@message"], &json["output"]), (&message.into(), &value.into()));
        }
    }

    #[test]
    fn fields_of_an_event_override_those_of_its_span() {
        let mut inner = Fields { values: vec![("request", "a".into())], ..Fields::default() };
        let outer = vec![("request", "b".into()), ("path", "/".into())];
        inner.add(&Fields { values: outer, ..Fields::default() });
        assert_eq!(inner.values, [("request", "a".into()), ("path", "/".into())]);
    }
}
