//! Directives of HAProxy 2.0, which Marathon-LB has, as the ones that have replaced them.
//!
//! The old ones apply a pattern to the request line and to each header. That has a successor if the pattern is for one
//! header or for the path. Any other line stays, and HAProxy's message about it names the alternatives.
//!
//! Source: HAProxy 2.0 configuration manual, "HTTP header manipulation".

use super::lines::without_comment;
use super::{quote, section};

/// The usual patterns for any method, with which one for the request line begins.
const ANY_METHOD: [&str; 7] =
    ["([^ :]*) ", "([^ ]*) ", "([^ :]+) ", "([^ ]+) ", r"(\S+) ", r"(\w+) ", "([A-Z]+) "];

/// The text with successors. As in HAProxy 2.0, changes of headers follow the other rules, and additions are last.
pub fn modernised(text: &str) -> String {
    let mut parts = [const { String::new() }; 3];
    for line in text.split_inclusive('\n') {
        if section(line).is_some() || line.trim_start().starts_with('.') {
            parts = [parts.concat(), String::new(), String::new()];
        }
        let words = quote::words(without_comment(line)).unwrap_or_default();
        match successor(&Vec::from_iter(words.iter().map(String::as_str))) {
            Some((part, lines)) => parts[part] += &lines,
            None => parts[0] += line,
        }
    }
    parts.concat()
}

fn line(parts: &[&[&str]]) -> String {
    format!("  {}\n", quote::join(parts.concat()))
}

/// The lines that replace one, with their place among the others.
fn successor(words: &[&str]) -> Option<(usize, String)> {
    let (name, rest) = words.split_first()?;
    let rule = if name.starts_with("req") { "http-request" } else { "http-response" };
    Some(match (*name, rest) {
        ("block", _) => (0, line(&[&["http-request", "deny"], rest])),
        ("clitimeout", _) => (0, line(&[&["timeout", "client"], rest])),
        ("srvtimeout", _) => (0, line(&[&["timeout", "server"], rest])),
        ("contimeout", _) => (0, line(&[&["timeout", "connect"], rest])),
        ("option", ["forceclose"]) => (0, line(&[&["option", "httpclose"]])),
        ("option", ["httpchk", method, path, version]) => (0, check(method, path, version)?),
        ("reqdel" | "reqidel" | "rspdel" | "rspidel", [pattern, condition @ ..]) => {
            let pattern =
                pattern.strip_prefix('^')?.trim_end_matches('$').trim_end_matches(".*").trim_end();
            let (header, flags) =
                pattern.strip_suffix(':').map_or((pattern, &["-m", "beg"][..]), |it| (it, &[]));
            (1, line(&[&[rule, "del-header", header_name(header)?], flags, condition]))
        }
        ("reqrep" | "reqirep" | "rsprep" | "rspirep", [pattern, new, condition @ ..]) => {
            let pattern = pattern.strip_prefix('^').unwrap_or(pattern);
            let new = new.replace('%', "%%");
            let (action, pattern, new) = match of_header(pattern, &new) {
                Some(replacement) => replacement,
                None if name.starts_with("req") => of_path(pattern, &new)?,
                None => return None,
            };
            let pattern = format!("{}^{pattern}", if name.contains('i') { "(?i)" } else { "" });
            (1, line(&[&[rule], &action, &[&pattern, new], condition]))
        }
        ("reqadd" | "rspadd", [header, condition @ ..]) => {
            let (header, value) = header.split_once(':')?;
            (2, line(&[&[rule, "add-header", header, &value.trim().replace('%', "%%")], condition]))
        }
        _ => return None,
    })
}

fn header_name(text: &str) -> Option<&str> {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (!text.is_empty() && text.bytes().all(is_letter)).then_some(text)
}

/// An action, its pattern, and the replacement.
type Replacement<'t> = (Vec<&'t str>, String, &'t str);

/// `Name: OLD` becomes `Name: NEW`, or `(Name: OLD)…` becomes `\1…`.
fn of_header<'t>(pattern: &'t str, new: &'t str) -> Option<Replacement<'t>> {
    let (name, value) = pattern.split_once(':')?;
    let value = value.trim_start();
    if let Some(name) = name.strip_prefix('(')
        && new.starts_with(r"\1")
    {
        return Some((
            vec!["replace-header", header_name(name)?],
            format!("({value}").replacen("() ", "()", 1),
            new,
        ));
    }
    let (_, new) = new.split_once(':').filter(|(other, _)| other.eq_ignore_ascii_case(name))?;
    Some((vec!["replace-header", header_name(name)?], value.to_owned(), new.trim()))
}

/// `METHOD OLD` becomes `METHOD NEW`, with or without the version. An empty group keeps the numbers of the others.
fn of_path<'t>(pattern: &'t str, new: &'t str) -> Option<Replacement<'t>> {
    let path = ANY_METHOD.iter().find_map(|it| pattern.strip_prefix(it))?;
    let new = new.strip_prefix(r"\1 ")?;
    Some(match new.rsplit_once(' ') {
        Some((new, _)) => (vec!["replace-pathq"], format!("(){}$", path.rsplit_once(' ')?.0), new),
        None => (vec!["replace-pathq"], format!("(){path}"), new),
    })
}

/// A check whose headers and body are hidden after its version.
fn check(method: &str, path: &str, version: &str) -> Option<String> {
    let (version, rest) = version.split_once("\r\n")?;
    let (headers, body) = rest.split_once("\r\n\r\n").unwrap_or((rest, ""));
    let headers = headers.replace('%', "%%");
    let mut send = vec!["http-check", "send"];
    for header in headers.lines() {
        let (name, value) = header.split_once(':')?;
        send.extend(["hdr", name, value.trim()]);
    }
    if !body.is_empty() {
        send.extend(["body", body]);
    }
    Some(line(&[&["option", "httpchk", method, path, version]]) + &line(&[&send]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_directive_becomes_its_successor_or_stays() {
        for (old, new) in [
            (r"rspadd X-Load:\ 5\ % if a # why", r"http-response add-header X-Load 5\ %% if a"),
            ("reqidel ^Proxy:.*", "http-request del-header Proxy"),
            ("rspidel ^X-Debug", "http-response del-header X-Debug -m beg"),
            (r"reqirep ^Host: Host:\ a", "http-request replace-header Host (?i)^ a"),
            (
                r"rsprep ^(Set-Cookie:.*) \1;Secure",
                r"http-response replace-header Set-Cookie ^(.*) \\1;Secure",
            ),
            (r"reqrep ^([^\ ]*)\ /a/(.*) \1\ /\2", r"http-request replace-pathq ^()/a/(.*) /\\2"),
            (r"reqrep ^([^\ ]*)\ /a\ (.*) \1\ /b\ \2", r"http-request replace-pathq ^()/a$ /b"),
            (
                r"option httpchk GET / HTTP/1.1\r\nHost:\ a",
                "option httpchk GET / HTTP/1.1\n  http-check send hdr Host a",
            ),
            ("reqadd A:b\nblock if c", "http-request deny if c\n  http-request add-header A b"),
            ("reqidel ^Cookie:.*secret", "reqidel ^Cookie:.*secret"),
            ("reqrep ^A:(.*) B:x", "reqrep ^A:(.*) B:x"),
        ] {
            assert_eq!(modernised(old).trim(), new);
        }
    }
}
