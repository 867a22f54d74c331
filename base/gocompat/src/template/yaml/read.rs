//! Reads YAML as `gopkg.in/yaml.v2` does: the first document, with aliases, merge keys and the scalars of YAML 1.1.
//!
//! serde-saphyr reads all other YAML with the same parser, but its scalars and merged keys differ from Go's.
//!
//! An alias is a copy, which counts against the limits of the execution.

use std::collections::BTreeMap;

use granit_parser::{Event, ScalarStyle, Tag};

use super::syntax::{at_line, with_events};
use crate::template::lexer::integer;
use crate::template::print::too_deep;
use crate::template::value::{ELEMENT_BYTES, MAX_DEPTH};
use crate::template::{Execution, Key, Value};

type Read<T> = Result<T, String>;

/// The value of the first document.
pub(in crate::template) fn parse(run: &mut Execution<'_>, text: &str) -> Read<Value> {
    with_events(run, text, |run, events| {
        let mut reader = Reader { events, next: 0, anchors: BTreeMap::new(), run };
        reader.value(0).map_err(|what| at_line(events[reader.next - 1].1, &what))
    })
}

struct Reader<'r, 'x> {
    /// Each event with its line.
    events: &'r [(Event<'r>, usize)],
    next: usize,
    /// The first event of each value that has an anchor.
    anchors: BTreeMap<usize, usize>,
    run: &'r mut Execution<'x>,
}

impl<'r> Reader<'r, '_> {
    fn next_event(&mut self) -> Option<&'r Event<'r>> {
        let (event, _) = self.events.get(self.next)?;
        if let Some(anchor) = event.anchor_id() {
            self.anchors.insert(anchor, self.next);
        }
        self.next += 1;
        Some(event)
    }

    fn value(&mut self, depth: usize) -> Read<Value> {
        match self.next_event() {
            _ if depth > MAX_DEPTH => Err(too_deep()),
            Some(Event::Scalar { value, style, tag, .. }) => scalar(value, *style, tag.as_deref()),
            Some(Event::SequenceStart { .. }) => self.list(depth + 1),
            Some(Event::MappingStart { .. }) => self.map(depth + 1),
            Some(Event::Alias { anchor_id, .. }) => self.copy(*anchor_id, depth),
            _ => Ok(Value::Nil),
        }
    }

    fn list(&mut self, depth: usize) -> Read<Value> {
        let mut items = Vec::new();
        while !matches!(self.events.get(self.next), Some((Event::SequenceEnd { .. }, _)) | None) {
            items.push(self.value(depth)?);
        }
        self.next_event();
        Ok(Value::list(items))
    }

    /// Keys are strings, as they are written. A later entry replaces an earlier one.
    fn map(&mut self, depth: usize) -> Read<Value> {
        let mut entries: Vec<(Key, Value)> = Vec::new();
        loop {
            match self.next_event() {
                Some(Event::Scalar { value: key, style: ScalarStyle::Plain { .. }, .. })
                    if key == "<<" =>
                {
                    merge(&mut entries, &self.value(depth)?)?;
                }
                Some(Event::Scalar { value: key, .. }) => {
                    entries.push(((&**key).into(), self.value(depth)?))
                }
                Some(Event::MappingEnd { .. }) | None => {
                    return Ok(Value::map(Value::Nil, entries));
                }
                Some(_) => return Err("a key must be a string or a number".to_owned()),
            }
        }
    }

    /// Reads the value of an anchor again.
    fn copy(&mut self, anchor: usize, depth: usize) -> Read<Value> {
        let first = *self.anchors.get(&anchor).ok_or("unknown anchor")?;
        let after_alias = std::mem::replace(&mut self.next, first);
        let value = self.value(depth)?;
        let copied = &self.events[first..std::mem::replace(&mut self.next, after_alias)];
        let bytes = copied.iter().map(|(event, _)| match event {
            Event::Scalar { value, .. } => ELEMENT_BYTES + value.len(),
            _ => ELEMENT_BYTES,
        });
        self.run.spend(copied.len())?;
        self.run.reserve(bytes.sum())?;
        Ok(value)
    }
}

/// Adds the entries of a map, or of a list of maps of which the first has precedence.
fn merge(entries: &mut Vec<(Key, Value)>, merged: &Value) -> Read<()> {
    match merged {
        Value::Map(map) => entries.extend(map.entries().clone()),
        Value::List(maps) => maps.items.iter().rev().try_for_each(|map| merge(entries, map))?,
        _ => return Err("`<<` needs a map or a list of maps".to_owned()),
    }
    Ok(())
}

fn scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Read<Value> {
    let Some(tag) = tag else {
        return Ok(if matches!(style, ScalarStyle::Plain { .. }) {
            plain(text)
        } else {
            text.into()
        });
    };
    let kind = tag.suffix_in_namespace("tag:yaml.org,2002:").unwrap_or_default();
    match (&*kind, plain(text)) {
        ("null", value @ Value::Nil)
        | ("bool", value @ Value::Bool(_))
        | ("int", value @ Value::Int(_))
        | ("float", value @ Value::Float(_)) => Ok(value),
        ("float", Value::Int(number)) => Ok((number as f64).into()),
        ("null" | "bool" | "int" | "float", _) => Err(format!("the value is no !!{kind}")),
        ("binary", _) => match crate::base64::decode(text) {
            Ok(bytes) => Ok(Value::bytes(&bytes)),
            Err(error) => Err(error.to_string()),
        },
        _ => Ok(text.into()),
    }
}

/// The value of a scalar without quotes.
pub(super) fn plain(text: &str) -> Value {
    let digits = text.replace('_', "");
    let is_numeric =
        text.starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first));
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Nil,
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" | "true" | "True" | "TRUE" => {
            true.into()
        }
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" | "false" | "False" | "FALSE" => {
            false.into()
        }
        _ => match (integer(&digits), digits.parse::<f64>()) {
            (Some(number), _) if is_numeric => number.into(),
            (_, Ok(number)) if is_numeric && number.is_finite() => number.into(),
            _ => text.into(),
        },
    }
}
