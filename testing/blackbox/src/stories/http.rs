//! Sends a recorded HTTP request, and compares the response.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::compare::{Comparison, short};
use super::indexes::Pair;
use super::placeholders::Bindings;
use super::{members, text};
use crate::http::{read_head, read_response};

/// How the lines of the headers begin that are compared.
const HEADERS: &[&str] = &[
    "access-control",
    "age:",
    "allow:",
    "content-encoding",
    "content-security",
    "content-type",
    "location:",
    "retry",
    "x-cache",
    "x-consul-",
    "x-content",
];

const TIMEOUT: Duration = Duration::from_secs(60);

/// The bytes of a recorded request.
pub fn encode(server: SocketAddr, request: &Value, bindings: &Bindings) -> Result<Vec<u8>> {
    let filled = |value: &Value| bindings.fill(text(value));
    let body = match (request.get("body_base64"), request.get("body_repeat")) {
        (Some(encoded), _) => STANDARD.decode(filled(encoded)?)?,
        (_, Some(pair)) => {
            text(&pair[0]).repeat(pair[1].as_u64().context("no count")? as usize).into()
        }
        _ => filled(&request["body"])?.into(),
    };
    let method = text(&request["method"]);
    let mut head = format!("{method} {} HTTP/1.1\r\nHost: {server}\r\n", filled(&request["path"])?);
    for (name, value) in members(&request["headers"]) {
        head += &format!("{name}: {}\r\n", filled(value)?);
    }
    if !body.is_empty() || matches!(method, "PUT" | "POST") {
        head += &format!("Content-Length: {}\r\n", body.len());
    }
    Ok([head.as_bytes(), b"\r\n", &body].concat())
}

/// The response as stories record it, with the names of headers in lower case. Its status is 0 if there is none.
pub fn send(server: SocketAddr, request: &[u8]) -> Value {
    exchange(server, request)
        .unwrap_or_else(|error| json!({ "status": 0, "body": format!("{error:#}") }))
}

fn exchange(server: SocketAddr, request: &[u8]) -> Result<Value> {
    let mut stream = TcpStream::connect(server)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(request)?;
    let read = if request.starts_with(b"HEAD ") { read_head } else { read_response };
    let mut response = read(&mut BufReader::new(stream))?;
    if response.header("content-encoding") == Some("gzip") && !response.body.is_empty() {
        let compressed = std::mem::take(&mut response.body);
        flate2::read::GzDecoder::new(&compressed[..]).read_to_end(&mut response.body)?;
    }
    let is_json = response.header("content-type").is_some_and(|kind| kind.contains("json"));
    let (body, is_pretty) = match std::str::from_utf8(&response.body) {
        Ok(body) if is_json && !body.is_empty() => (response.json()?, body.contains("\n    ")),
        Ok(body) => (json!(body), false),
        Err(_) => (json!({ "base64": STANDARD.encode(&response.body) }), false),
    };
    response
        .headers
        .retain(|(name, _)| HEADERS.iter().any(|it| format!("{name}:").starts_with(it)));
    let headers = Value::from_iter(response.headers);
    let layout = is_pretty.then_some("pretty");
    Ok(json!({ "status": response.status, "headers": headers, "body": body, "layout": layout }))
}

/// Gives the headers and the tag of members that describe access control the values that they have without it, as in the recordings.
pub fn undo_signs_of_acls(response: &mut Value) {
    for pointer in ["/body/Member/Tags/acls", "/body/0/Tags/acls"] {
        if let Some(tag) = response.pointer_mut(pointer) {
            *tag = "0".into();
        }
    }

    let Some(headers) = response["headers"].as_object_mut() else { return };

    headers.remove("x-consul-results-filtered-by-acls");
    if let Some(policy) = headers.get_mut("x-consul-default-acl-policy") {
        *policy = "allow".into();
    }
}

/// Compares two responses.
pub fn compare(comparison: &mut Comparison, recorded: &Value, received: &Value) {
    let status = |response: &Value| response["status"].as_u64().unwrap_or_default();
    match (status(recorded), status(received)) {
        // Which of them redirects to a cleaned path depends on the build of Consul.
        (301, 307) | (307, 301) => return,
        (one, other) if one == other => {}
        (one, other) => comparison
            .differences
            .push(format!("status {other} instead of {one}: {}", short(&received["body"]))),
    }
    compare_headers(comparison, &recorded["headers"], &received["headers"]);
    if ![json!([]), json!({})].contains(&recorded["body"])
        && recorded["layout"] != received["layout"]
    {
        comparison
            .differences
            .push(format!("layout {} instead of {}", received["layout"], recorded["layout"]));
    }
    comparison.values("", &recorded["body"], &received["body"]);
}

fn compare_headers(comparison: &mut Comparison, recorded: &Value, received: &Value) {
    let [recorded, received]: [BTreeMap<_, _>; 2] = [recorded, received]
        .map(|all| members(all).map(|(name, value)| (name.to_lowercase(), text(value))).collect());
    for name in recorded.keys().chain(received.keys()).collect::<BTreeSet<_>>() {
        match (name.as_str(), recorded.get(name).copied(), received.get(name).copied()) {
            ("x-consul-index", Some(one), Some(other))
                if let (Ok(recorded), Ok(received)) = (one.parse(), other.parse()) =>
            {
                comparison.indexes.push((name.clone(), Pair { recorded, received }));
            }
            (
                "x-consul-query-backend",
                Some("blocking-query" | "streaming"),
                Some("blocking-query" | "streaming"),
            ) => {}
            (_, Some(one), Some(other)) if comparison.bindings.matches(one, other) => {}
            (_, one, other) => {
                comparison.differences.push(format!("header {name}: {other:?} instead of {one:?}"))
            }
        }
    }
}

/// Keeps the values of a response that its step names. One that is absent stops the story at the step that needs it.
pub fn bind(bindings: &mut Bindings, step: &Value, response: &Value) {
    for (name, place) in members(&step["bind"]) {
        let found = match text(place).strip_prefix("header:") {
            Some(header) => response["headers"].get(header.to_lowercase()),
            None => response["body"].pointer(text(place)),
        };
        let written = found.map(|it| it.as_str().map_or_else(|| it.to_string(), str::to_owned));
        bindings.0.extend(written.map(|value| (name.clone(), value)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_headers_and_layout_are_compared() {
        let recorded =
            json!({ "status": 200, "headers": { "Age": "1", "Allow": "GET" }, "body": "a" });
        let received = json!({ "status": 404, "headers": { "age": "1", "x-cache": "HIT" }, "body": "a", "layout": "pretty" });
        let mut comparison = Comparison::new(&Value::Null, Bindings::default());
        compare(&mut comparison, &recorded, &received);
        let expected = [
            r#"status 404 instead of 200: "a""#,
            r#"header allow: None instead of Some("GET")"#,
            r#"header x-cache: Some("HIT") instead of None"#,
            r#"layout "pretty" instead of null"#,
        ];
        assert_eq!(comparison.differences, expected);
    }
}
