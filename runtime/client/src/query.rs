//! URL paths and query strings, encoded as in Go: parameters sorted, spaces as `+`.

use gocompat::url::{path_escape, query_escape};
use std::collections::BTreeMap;
use std::time::Duration;

/// The default timeout for the response's headers.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// The additional timeout of a blocking query, after its wait time.
const WAIT_MARGIN: Duration = Duration::from_secs(30);

/// The query parameters of a request, and its timeout.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Query {
    parameters: BTreeMap<&'static str, Vec<String>>,
    wait: Option<Duration>,
    timeout: Option<Duration>,
}

impl Query {
    /// No parameters and the default timeout.
    pub fn new() -> Query {
        Query::default()
    }

    /// Adds a parameter.
    pub fn with(mut self, name: &'static str, value: impl ToString) -> Query {
        self.parameters.entry(name).or_default().push(value.to_string());
        self
    }

    /// Adds a parameter unless its value is missing or empty.
    pub fn with_some(mut self, name: &'static str, value: Option<&str>) -> Query {
        self.add_some(name, value);
        self
    }

    /// Adds a parameter without a value if `desired`.
    pub fn with_flag(self, name: &'static str, desired: bool) -> Query {
        if desired { self.with(name, "") } else { self }
    }

    /// Adds a parameter unless its value is missing or empty.
    pub fn add_some(&mut self, name: &'static str, value: Option<&str>) {
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            self.parameters.entry(name).or_default().push(value.to_owned());
        }
    }

    /// Makes a blocking query: waits up to `wait` until the `index` or `hash` given by `name` is no longer `known`.
    pub fn blocking(self, name: &'static str, known: impl ToString, wait: Duration) -> Query {
        let query = self.with(name, known).with("wait", format!("{}ms", wait.as_millis()));
        Query { wait: Some(wait), ..query }
    }

    /// Sets the timeout; for a blocking query, the part of it after the wait time.
    pub fn with_timeout(self, timeout: Duration) -> Query {
        Query { timeout: Some(timeout), ..self }
    }

    /// The timeout for the response's headers. Agents add up to 1/16 to the requested wait time, so that clients do not
    /// all return at once.
    pub fn timeout(&self) -> Duration {
        match self.wait {
            Some(wait) => {
                wait + wait / 16 + self.timeout.map_or(WAIT_MARGIN, |limit| limit.min(WAIT_MARGIN))
            }
            None => self.timeout.unwrap_or(RESPONSE_TIMEOUT),
        }
    }

    /// The query string with its question mark; empty without parameters.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for (name, values) in &self.parameters {
            for value in values {
                text.push(if text.is_empty() { '?' } else { '&' });
                text.push_str(name);
                text.push('=');
                text.push_str(&query_escape(value));
            }
        }
        text
    }
}

/// The URL path `prefix` followed by `rest`, which may contain any characters.
///
/// Agents normalise `//`, `.` and `..` in a path before routing, so those slashes and dots are percent-encoded. A
/// slash between ordinary segments is kept, as in Consul's client, because some proxies reject `%2F`.
pub fn path(prefix: &str, rest: &str) -> String {
    let mut path = prefix.to_owned();
    let parts: Vec<&str> = rest.split('/').collect();
    for (at, part) in parts.iter().enumerate() {
        if at > 0 {
            let is_last = at + 1 == parts.len();
            let is_ordinary = !parts[at - 1].is_empty() && (is_last || !part.is_empty());
            path.push_str(if is_ordinary { "/" } else { "%2F" });
        }
        match *part {
            "." => path.push_str("%2E"),
            ".." => path.push_str("%2E%2E"),
            part => path.push_str(&path_escape(part)),
        }
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_is_sorted_and_encoded() {
        let query = Query::new().with("recurse", "").with("dc", "a b").with("cas", 3);
        assert_eq!(query.with_flag("stale", false).text(), "?cas=3&dc=a+b&recurse=");
        assert_eq!(Query::new().with_some("dc", Some("")).text(), "");
        let twice = Query::new().with("node-meta", "a:1").with("node-meta", "b:&");
        assert_eq!(twice.text(), "?node-meta=a%3A1&node-meta=b%3A%26");
    }

    #[test]
    fn the_timeout_of_a_blocking_query_includes_its_wait_time() {
        let seconds = Duration::from_secs;
        assert_eq!(Query::new().timeout(), RESPONSE_TIMEOUT);
        assert_eq!(Query::new().with_timeout(seconds(3)).timeout(), seconds(3));
        let waits = Query::new().blocking("index", 7, seconds(32));
        assert_eq!(
            (waits.text().as_str(), waits.timeout()),
            ("?index=7&wait=32000ms", seconds(64))
        );
        assert_eq!(waits.with_timeout(seconds(3)).timeout(), seconds(37));
    }

    #[test]
    fn a_path_survives_the_normalisation_of_agents() {
        for (rest, expected) in [
            ("a/b", "a/b"),
            ("a/b/", "a/b/"),
            ("", ""),
            ("a/b c?d#e%f", "a/b%20c%3Fd%23e%25f"),
            ("ä\n\"日", "%C3%A4%0A%22%E6%97%A5"),
            ("/a", "%2Fa"),
            ("/", "%2F"),
            ("//", "%2F%2F"),
            ("a//b", "a%2F%2Fb"),
            ("a//", "a%2F%2F"),
            ("//a///b/c", "%2F%2Fa%2F%2F%2Fb/c"),
            (".", "%2E"),
            ("./c", "%2E/c"),
            ("a/../b/..", "a/%2E%2E/b/%2E%2E"),
            (".a/b./...", ".a/b./..."),
        ] {
            assert_eq!(path("/v1/kv/", rest), format!("/v1/kv/{expected}"), "{rest:?}");
        }
    }
}
