//! Parses the request target, a raw path and a query string, as Go does.
//!
//! Routes match the raw path, because an encoded `/` or `..` belongs to a key. Each part is decoded once,
//! after routing.

use gocompat::url::{query_escape, unescape};
use std::string::FromUtf8Error;

/// Decodes percent-encoding; `None` if it is malformed.
pub fn decode(text: &str, plus_is_blank: bool) -> Option<Vec<u8>> {
    if !text.bytes().any(|byte| matches!(byte, b'%' | b'+')) {
        return Some(text.into());
    }

    // Go refuses a `%` without two digits, which the library would keep.
    let has_digits = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(has_digits) {
        return None;
    }

    Some(if plus_is_blank { unescape(&text.replace('+', " ")) } else { unescape(text) })
}

/// Whether [`clean`] would not change a path.
pub fn is_clean(path: &str) -> bool {
    let Some(path) = path.strip_prefix('/') else { return false };
    let parts = path.strip_suffix('/').unwrap_or(path);
    path.is_empty()
        || parts
            .as_bytes()
            .split(|byte| *byte == b'/')
            .all(|part| !matches!(part, b"" | b"." | b".."))
}

/// The path without `//`, `.` and `..`. A trailing slash is kept.
pub fn clean(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    let mut out = format!("/{}", parts.join("/"));
    let directory = path.ends_with('/') || path.ends_with("/.") || path.ends_with("/..");
    if directory && out.len() > 1 {
        out.push('/');
    }
    out
}

/// Whether all characters of a text are printable.
pub fn is_printable(text: &str) -> bool {
    text.chars().all(model::is_printable)
}

/// A query string: names and values in their order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Query(Vec<(String, String)>);

impl Query {
    /// Parses a query string; `None` if it is malformed (invalid percent-encoding, or a `;`).
    pub fn parse(text: &str) -> Option<Query> {
        let mut pairs = Vec::new();
        for part in text.split('&').filter(|part| !part.is_empty()) {
            if part.contains(';') {
                return None;
            }
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            let lossy = |error: FromUtf8Error| String::from_utf8_lossy(error.as_bytes()).into();
            let text = |raw| Some(String::from_utf8(decode(raw, true)?).unwrap_or_else(lossy));
            pairs.push((text(name)?, text(value)?));
        }
        Some(Query(pairs))
    }

    /// The first value of a name.
    pub fn first(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// The first value of a name, unless it is empty.
    pub fn given(&self, name: &str) -> Option<&str> {
        self.first(name).filter(|value| !value.is_empty())
    }

    /// Whether a name is present, with any value. Most of Consul's boolean parameters work like this.
    pub fn has(&self, name: &str) -> bool {
        self.first(name).is_some()
    }

    /// All values of a name.
    pub fn all<'q>(&'q self, name: &'q str) -> impl Iterator<Item = &'q str> + 'q {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// All names and values in their order.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The query string sorted by name, as Go writes it.
    pub fn sorted(&self) -> String {
        let mut pairs: Vec<_> = self.0.iter().collect();
        pairs.sort_by(|(a, _), (b, _)| a.cmp(b));
        let pairs = pairs
            .iter()
            .map(|(name, value)| format!("{}={}", query_escape(name), query_escape(value)));
        pairs.collect::<Vec<_>>().join("&")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cleaning_a_path_does_not_decode_it() {
        for (path, cleaned) in [
            ("/v1/kv/a//b", "/v1/kv/a/b"),
            ("/v1/kv///lead", "/v1/kv/lead"),
            ("/v1/kv/dot/../dot", "/v1/kv/dot"),
            ("/v1/kv/.", "/v1/kv/"),
            ("/v1/kv/%2e%2e/up", "/v1/kv/%2e%2e/up"),
            ("/v1/kv/tail/", "/v1/kv/tail/"),
            ("/../..", "/"),
            ("/", "/"),
            ("//", "/"),
            ("/a/", "/a/"),
            ("/a//", "/a/"),
            ("/.", "/"),
        ] {
            assert_eq!(clean(path), cleaned, "{path}");
            assert_eq!(is_clean(path), path == cleaned, "{path}");
            assert!(is_clean(cleaned), "{cleaned}");
        }
    }

    #[test]
    fn escapes_are_decoded_once() {
        assert_eq!(decode("a%2Fb%25+", false).unwrap(), b"a/b%+");
        assert_eq!(decode("a+b", true).unwrap(), b"a b");
        for bad in ["%", "%2", "%zz"] {
            assert_eq!(decode(bad, false), None, "{bad}");
        }
    }

    #[test]
    fn a_query_keeps_order_and_repetitions() {
        let query = Query::parse("tag=a&&passing&tag=b%20c&x=1=2").unwrap();
        assert_eq!(query.all("tag").collect::<Vec<_>>(), ["a", "b c"]);
        assert!(query.has("passing") && query.given("passing").is_none());
        assert_eq!(query.first("x"), Some("1=2"));
        assert_eq!(query.sorted(), "passing=&tag=a&tag=b+c&x=1%3D2");
        for bad in ["x=%zz", "%zz=1", "a;b"] {
            assert_eq!(Query::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn control_characters_are_not_printable() {
        for (text, printable) in [
            ("a b", true),
            ("é😀\u{fffd}", true),
            ("a\0b", false),
            ("\n", false),
            ("\u{a0}", false),
        ] {
            assert_eq!(is_printable(text), printable, "{text:?}");
        }
    }
}
