//! Selects what a report takes from the agent's log and documents.
//!
//! The log arrives as JSON, so each field is judged by its name and never by its content. A text field that is not
//! listed here stays out, which makes a new log line safe by default. Decision 0062.

use net::secret::UrlText;
use rutter_http::logged_path::LoggedPath;
use serde_json::{Map, Value};

/// What the report has in place of a text that was not selected.
const OMITTED: &str = "<hidden>";

/// The fields that hold names, addresses, durations or constant texts.
#[rustfmt::skip]
const PUBLIC_FIELDS: &[&str] = &[
    "action", "advice", "cause", "check", "client", "cluster", "code", "container", "daemon", "datacenter", "datapath",
    "directory", "dns", "doing", "endpoint", "event", "file", "former", "from", "front", "hint", "holder", "http", "id",
    "index", "instance", "interest", "key", "kind", "leader", "lease", "method", "name", "node", "origin", "owner",
    "part", "pause", "peer", "policy", "primary", "recursor", "remedy", "request", "route", "row", "servers", "service",
    "signal", "sink", "source", "status", "step", "successor", "task", "to", "topic", "version", "wait", "watch", "zone",
];

/// The modules that handle neither users' URLs nor commands nor the content of values, so their errors are public too.
const INFRASTRUCTURE: &[&str] = &["cluster", "consensus", "dns", "gossip", "net"];

/// The other modules whose messages are kept. Most libraries format values into their messages.
#[rustfmt::skip]
const OTHER_MODULES: &[&str] = &[
    "agent", "external_checks", "httpapi", "openraft", "process", "raft_log", "rutter", "seams", "sinks", "sources",
];

/// The fields of a finding that are kept. Its text may quote the response of a server or the output of a program.
const FINDING_FIELDS: &[&str] = &["Kind", "Urgency", "Nodes", "Remedy"];

/// Converts a log in JSON lines to text. A line that cannot be parsed, such as a truncated last one, is left out.
pub fn log(json_lines: &[u8]) -> String {
    json_lines
        .split(|byte| *byte == b'\n')
        .filter_map(|line| serde_json::from_slice(line).ok())
        .map(|fields| log_line(&fields))
        .collect()
}

fn log_line(fields: &Map<String, Value>) -> String {
    let [time, level, module, message] = ["@timestamp", "@level", "@module", "@message"]
        .map(|name| fields.get(name).and_then(Value::as_str).unwrap_or_default());
    let level = format!("[{}]", level.to_ascii_uppercase());

    if !INFRASTRUCTURE.contains(&module) && !OTHER_MODULES.contains(&module) {
        return format!("{time} {level:7} {module}: {OMITTED}\n");
    }

    let mut line = format!("{time} {level:7} {module}: {message}");
    let mut separator = ": ";
    for (name, value) in fields.iter().filter(|(name, _)| !name.starts_with('@')) {
        let shown = public_value(module, name, value).map_or(OMITTED.to_owned(), quoted_if_needed);
        line += &format!("{separator}{name}={shown}");
        separator = " ";
    }

    format!("{}\n", model::escaped(&line))
}

fn public_value(module: &str, name: &str, value: &Value) -> Option<String> {
    if value.is_number() || value.is_boolean() {
        return Some(value.to_string());
    }

    let text = value.as_str()?;
    match name {
        // These two can contain secrets, and a report is public, so it does not rely on each module to hide them.
        "path" => Some(LoggedPath(text).to_string()),
        "address" => Some(UrlText(text).to_string()),
        // It has the output of the programs in `retry_join`.
        "reason" if module == "cluster" => None,
        "error" | "problem" | "reason" => INFRASTRUCTURE.contains(&module).then(|| text.to_owned()),
        _ => PUBLIC_FIELDS.contains(&name).then(|| text.to_owned()),
    }
}

fn quoted_if_needed(text: String) -> String {
    if text.is_empty() || text.contains([' ', '"']) { format!("{text:?}") } else { text }
}

/// Returns a response of the agent without the node's metadata, the silences and the texts of findings.
pub fn document(mut document: Value) -> Value {
    let Some(fields) = document.as_object_mut() else { return document };
    fields.retain(|name, _| name != "Meta" && name != "Silences");

    let findings = fields.get_mut("Findings").and_then(Value::as_array_mut);
    for finding in findings.into_iter().flatten().filter_map(Value::as_object_mut) {
        finding.retain(|name, _| FINDING_FIELDS.contains(&name.as_str()));
    }

    document
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_texts_reach_the_report() {
        for (module, fields, expected) in [
            ("sinks", r#""cause":"a b","detail":"x""#, r#"m: cause="a b" detail=<hidden>"#),
            ("agent", r#""new":"x","list":["x"],"n":3"#, "m: new=<hidden> list=<hidden> n=3"),
            ("process", r#""error":"x""#, "m: error=<hidden>"),
            ("cluster", r#""error":"full","reason":"x""#, "m: error=full reason=<hidden>"),
            ("httpapi", r#""path":"/v1/acl/info/x""#, "m: path=/v1/acl/info/***"),
            ("agent", r#""check":"a\nb""#, r"m: check=a\nb"),
            ("aws_config", r#""name":"x""#, "<hidden>"),
        ] {
            let head = r#""@timestamp":"T","@level":"warn","@message":"m""#;
            let lines = format!("{{{head},\"@module\":\"{module}\",{fields}}}\n{{\"truncated");

            assert_eq!(log(lines.as_bytes()), format!("T [WARN]  {module}: {expected}\n"));
        }
    }
}
