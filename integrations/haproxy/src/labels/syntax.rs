//! The labels that carry HAProxy's own syntax or the path of a file.
//!
//! With such a label, one service can take another's requests or make HAProxy read any file. So an operator can limit
//! them to `trusted_services`.

use super::{Ignored, indexed, values};
use crate::templates::{self, quote};
use model::{HAPROXY_PREFIX as PREFIX, TextMap};
use std::net::IpAddr;

/// The labels without those that carry syntax, each of which is added to `ignored`.
pub fn without_syntax(labels: &TextMap, ignored: &mut Vec<Ignored>) -> TextMap {
    let mut removed: Vec<String> = Vec::new();

    for (name, value) in labels {
        let Some((_, key)) = name.strip_prefix(PREFIX).and_then(indexed) else { continue };
        if !has_syntax(key, value.trim()) {
            continue;
        }

        ignored.push(Ignored::Untrusted(name.clone()));
        removed.push(name.to_string());

        // Without its path, the app would get all requests for its hosts, which it has not asked for.
        if key == "PATH"
            && let Some(port) = name.strip_suffix("_PATH")
        {
            removed.push(format!("{port}_VHOST"));
        }
    }

    let kept = labels.pairs().iter().filter(|(name, _)| !removed.iter().any(|it| **it == **name));
    kept.cloned().collect()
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
    fn hosts_go_with_the_path_that_limits_them() {
        let labels = [
            ("HAPROXY_0_PATH", "-m reg ^/a"),
            ("HAPROXY_0_VHOST", "a.example"),
            ("HAPROXY_1_VHOST", "b.example"),
        ];
        let labels = labels.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
        let mut ignored = Vec::new();

        let kept = without_syntax(&labels, &mut ignored);

        assert_eq!(**kept.pairs(), [("HAPROXY_1_VHOST".into(), "b.example".into())]);
        assert_eq!(ignored, [Ignored::Untrusted("HAPROXY_0_PATH".into())]);
    }
}
