//! An entry of an import file, in the format of `kv export` or of `GET /v1/kv/?recurse`.

use serde_json::{Map, Value};

/// A key to import.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The key.
    pub key: String,
    /// The key's flags, a number for the client's own use.
    pub flags: u64,
    /// The value in Base64.
    pub value: String,
    /// The namespace to send with the request; empty for none.
    pub namespace: String,
}

impl Entry {
    /// Parses a JSON object. As in Go, member names match without regard to case and unknown members are ignored.
    pub fn read(object: &[u8]) -> Result<Entry, String> {
        let members: Map<String, Value> =
            serde_json::from_slice(object).map_err(|error| error.to_string())?;
        let mut entry = Entry::default();
        let mut has_key = false;
        for (name, value) in members {
            match (name.to_ascii_lowercase().as_str(), value) {
                (_, Value::Null) => {}
                ("key", Value::String(text)) => {
                    entry.key = text;
                    has_key = true;
                }
                ("value", Value::String(text)) => entry.value = text,
                ("namespace", Value::String(text)) => entry.namespace = text,
                ("flags", Value::Number(number)) => {
                    let flags = number.as_u64();
                    entry.flags = flags.ok_or_else(|| format!("{name} cannot be {number}"))?;
                }
                ("key" | "value" | "namespace", _) => {
                    return Err(format!("{name} must be a string"));
                }
                ("flags", _) => return Err(format!("{name} must be a number")),
                _ => {}
            }
        }
        if has_key { Ok(entry) } else { Err("it has no key".to_owned()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(object: &str, expected: Result<(&str, u64, &str), &str>) {
        let read = Entry::read(object.as_bytes());
        let expected = expected.map(|(key, flags, value)| {
            let key = key.to_owned();
            let value = value.to_owned();
            Entry { key, flags, value, namespace: String::new() }
        });
        assert_eq!(read, expected.map_err(str::to_owned), "{object}");
    }

    #[test]
    fn exports_and_api_responses_are_parsed() {
        check(r#"{"key":"a/b","flags":7,"value":"b25l"}"#, Ok(("a/b", 7, "b25l")));
        let row = r#"{"LockIndex":0,"Key":"a","Flags":18446744073709551615,"Value":null,"CreateIndex":4}"#;
        check(row, Ok(("a", u64::MAX, "")));
        check(r#"{"key":"/a"}"#, Ok(("/a", 0, "")));
    }

    #[test]
    fn an_invalid_entry_is_rejected() {
        check("{}", Err("it has no key"));
        check(r#"{"Key":null}"#, Err("it has no key"));
        check(r#"{"key":1}"#, Err("key must be a string"));
        check(r#"{"key":"a","Flags":-1}"#, Err("Flags cannot be -1"));
        check(r#"{"key":"a","flags":"1"}"#, Err("flags must be a number"));
    }
}
