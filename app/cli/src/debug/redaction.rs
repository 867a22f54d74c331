//! Removes what may be a secret from a report. The agent logs none of its own, but paths, URLs, metadata and the output
//! of checks are users' text.

use regex::{Captures, Regex};
use serde_json::Value;
use std::collections::HashMap;

/// Of each pattern, only the first group stays.
const SECRETS: [&str; 7] = [
    r"(://)[^/\s]+@",
    // The path of a webhook is its password.
    r#"(://[^/\s"]*/)[^\s"]+"#,
    // What a program of `retry_join` has printed, up to the end of the field.
    r#"(exec=\S+ (?:exit status|signal): \d+)(?:[^"\\\n]|\\.)*"#,
    r#"(/[^\s"?]*\?)[^\s"]+"#,
    r#"(/v1/acl/(?:info|clone|destroy)/)[^\s"]+"#,
    r#"(?i)((?:output|secret|password|token|authorization)\w*=)(?:"(?:[^"\\\n]|\\.)*"|\S+)"#,
    r#"(?i)(bearer )[^\s"]+"#,
];

/// The replacements of one report.
pub struct Redaction {
    secrets: [Regex; SECRETS.len()],
    id: Regex,
    /// Any UUID may be a token. Equal ones get the same number, so lines can still be related.
    numbers: HashMap<String, usize>,
}

impl Redaction {
    /// For a new report.
    pub fn new() -> Redaction {
        let compile = |pattern| Regex::new(pattern).expect("the pattern is valid");
        Redaction {
            secrets: SECRETS.map(compile),
            id: compile("[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}"),
            numbers: HashMap::new(),
        }
    }

    /// A text without secrets.
    pub fn text(&mut self, text: &str) -> String {
        let text = self.id.replace_all(text, |id: &Captures<'_>| {
            let next = self.numbers.len() + 1;
            format!("id-{}", self.numbers.entry(id[0].to_owned()).or_insert(next))
        });
        self.secrets.iter().fold(text.into_owned(), |text, secret| {
            secret.replace_all(&text, "${1}<hidden>").into_owned()
        })
    }

    /// A document without secrets and metadata.
    pub fn json(&mut self, value: Value) -> Value {
        match value {
            Value::String(text) => self.text(&text).into(),
            Value::Array(items) => items.into_iter().map(|it| self.json(it)).collect(),
            Value::Object(members) => members
                .into_iter()
                .filter(|(key, _)| key != "Meta")
                .map(|(key, it)| (key, self.json(it)))
                .collect(),
            other => other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_go_and_the_rest_stays() {
        for (line, expected) in [
            ("Get http://u:p@h/a?key=1 failed", "Get http://<hidden>h/<hidden> failed"),
            ("GET /v1/kv/a?token=1 failed", "GET /v1/kv/a?<hidden> failed"),
            (r#"error="https://h/hooks/T0/x: refused""#, r#"error="https://h/<hidden> refused""#),
            (
                r#"reason="exec=sh: exit status: 1: key \"x\"" a=1"#,
                r#"reason="exec=sh: exit status: 1<hidden>" a=1"#,
            ),
            ("path=/v1/acl/info/root status=410", "path=/v1/acl/info/<hidden> status=410"),
            (r#"output="a \"b\" c" check=web"#, "output=<hidden> check=web"),
            ("/token/0f6b1c1e-1111-4222-8333-444455556666", "/token/id-1"),
        ] {
            assert_eq!(Redaction::new().text(line), expected);
        }
    }
}
