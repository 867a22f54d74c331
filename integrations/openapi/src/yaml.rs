//! Reads the part of YAML that maps directly to JSON, and keeps the order of keys. Aliases are not supported.

use saphyr_parser::{Event, Parser, ScalarStyle, ScanError};
use serde_json::{Map, Value};

/// Parses the first document of a text. Panics at an alias or a repeated key.
pub fn parse(text: &str) -> Result<Value, ScanError> {
    let mut events = Vec::new();
    for result in Parser::new_from_str(text) {
        let (event, _position) = result?;
        events.push(event);
    }
    Ok(next_value(&mut events.into_iter()).unwrap_or_default())
}

/// Reads one value; `None` at the end of the enclosing list or map.
fn next_value<'t>(events: &mut impl Iterator<Item = Event<'t>>) -> Option<Value> {
    match events.next()? {
        // Without quotes, a scalar is a number, a boolean or null if JSON reads it as one.
        Event::Scalar(text, ScalarStyle::Plain, ..) => {
            Some(serde_json::from_str(&text).unwrap_or_else(|_| Value::from(&*text)))
        }
        Event::Scalar(text, ..) => Some(Value::from(&*text)),
        Event::SequenceStart(..) => Some(std::iter::from_fn(|| next_value(events)).collect()),
        Event::MappingStart(..) => {
            let mut members = Map::new();
            while let Some(Event::Scalar(key, ..)) = events.next() {
                let earlier = members.insert(key.to_string(), next_value(events)?);
                assert!(earlier.is_none(), "the key {key} is repeated");
            }
            Some(Value::Object(members))
        }
        Event::SequenceEnd | Event::MappingEnd => None,
        Event::Alias(_) => panic!("aliases are not supported; use $ref or a trait"),
        // The marks around a stream and a document.
        _ => next_value(events),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_plain_values_become_numbers_and_booleans() {
        let text = "200: [1, true, \"null\", 3.1.0, []]\nb:\n  - { c: 10s }\n";
        let expected = json!({"200": [1, true, "null", "3.1.0", []], "b": [{"c": "10s"}]});
        assert_eq!(parse(text).unwrap(), expected);
    }
}
