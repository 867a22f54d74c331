//! The labels that carry HAProxy's own syntax or the path of a file.
//!
//! With such a label, one service can take another's requests or make HAProxy read any file. So only the sink's
//! `trusted_services` may have them.

use super::{indexed, values};
use crate::templates::{self, quote};
use model::{HAPROXY_PREFIX as PREFIX, Text, TextMap};
use std::net::IpAddr;

/// Whether a label carries HAProxy's syntax or the path of a file, so that a sink withholds its app unless the app is in
/// `trusted_services`. The case of the name does not count.
pub fn needs_trust(name: &str, value: &str) -> bool {
    port_needing_trust(&name.to_ascii_uppercase(), value).is_some()
}

/// The names of the labels of one port that [need trust](needs_trust). The names must be in capitals.
pub fn needing_trust(labels: &TextMap, index: usize) -> impl Iterator<Item = &Text> {
    let of_port = labels
        .pairs()
        .iter()
        .filter(move |(name, value)| port_needing_trust(name, value) == Some(index));

    of_port.map(|(name, _)| name)
}

/// The index of the label's port, if the label needs trust.
fn port_needing_trust(name: &str, value: &str) -> Option<usize> {
    let (index, key) = indexed(name.strip_prefix(PREFIX)?)?;

    has_syntax(key, value.trim()).then_some(index)
}

/// Whether the label `HAPROXY_{n}_KEY` with this value is more than plain data.
fn has_syntax(key: &str, value: &str) -> bool {
    // An empty template only leaves something out, and is the old way to disable a port.
    if value.is_empty() {
        return false;
    }

    match key {
        "BIND_OPTIONS" | "SSL_CERT" => true,
        "BIND_ADDR" => value != "*" && value.trim_matches(['[', ']']).parse::<IpAddr>().is_err(),
        "BALANCE" => !is_plain_algorithm(value),
        // A host is also written into a header, where `%[…]` is an expression.
        "VHOST" if value.contains('%') => true,
        "VHOST" => values::hosts(value).iter().flat_map(|host| host.split(' ')).any(is_flag),
        "PATH" => quote::words(value).is_ok_and(|words| words.iter().any(|word| is_flag(word))),
        // The path is a part of a regular expression.
        "HTTP_BACKEND_PROXYPASS_PATH" => value.contains(|letter| r"\()[]{}*+?|".contains(letter)),
        _ => templates::of_label(key).is_some(),
    }
}

/// Whether a word is a flag of an ACL, such as `-f FILE` or `-m reg`. Ignoring case is harmless.
fn is_flag(word: &str) -> bool {
    word.starts_with('-') && word != "-i"
}

/// Whether an algorithm has only names and numbers as its arguments. That of `hash` is an expression.
fn is_plain_algorithm(value: &str) -> bool {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_() ".contains(letter);

    value.chars().all(is_plain) && !value.starts_with("hash")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_told_from_syntax() {
        for (key, value, expected) in [
            ("BACKEND_HTTP_OPTIONS", "  errorfile 503 /etc/shadow", true),
            ("HTTP_FRONTEND_ACL", "  use_backend {backend}", true),
            ("FRONTEND_HEAD", "", false),
            ("SSL_CERT", "/etc/ssl/other.pem", true),
            ("BIND_OPTIONS", "accept-proxy", true),
            ("BIND_ADDR", "unix@/run/a", true),
            ("BIND_ADDR", "[::1]", false),
            ("BIND_ADDR", "10.0.0.1", false),
            ("BALANCE", "hash path,map(/etc/shadow)", true),
            ("BALANCE", "hdr(X-User)", false),
            ("BALANCE", "leastconn", false),
            ("VHOST", "a.example,-m reg .", true),
            ("VHOST", "a.example -f /etc/hosts", true),
            ("VHOST", "%[env(home)]", true),
            ("VHOST", "a.example, b.example:8080", false),
            ("PATH", "\"-f\" /etc/hosts", true),
            ("PATH", "-i /api /v2", false),
            ("HTTP_BACKEND_PROXYPASS_PATH", "/(a+)+", true),
            ("HTTP_BACKEND_PROXYPASS_PATH", "/api/v1.2", false),
            ("HTTP_BACKEND_REDIR", "/start", false),
            ("AUTH", "realm:user:$5$salt$hash", false),
        ] {
            assert_eq!(has_syntax(key, value), expected, "{key}={value}");
        }
    }

    #[test]
    fn only_the_label_of_a_port_can_need_trust() {
        assert!(needs_trust("haproxy_1_ssl_cert", "/a.pem"));
        assert!(!needs_trust("HAPROXY_1_SSL_CERT", " "));
        assert!(!needs_trust("HAPROXY_SSL_CERT", "/a.pem"));
        assert!(!needs_trust("HAPROXY_GROUP", "external"));
    }
}
