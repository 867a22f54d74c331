//! The values of labels.

use super::super::route::Auth;
use super::shown;
use crate::route::is_host_name;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The most prefixes of a path.
const MAX_PATHS: usize = 500;

/// How the options of `bind` begin that go with a certificate.
const TLS_OPTIONS: &[&str] = &[
    "accept-", "alpn", "ca-", "cipher", "crl-", "crt", "curves", "ecdhe", "force-", "no-", "npn",
    "ssl-", "strict-", "verify",
];

/// The length of a password that is encrypted with DES. All newer forms begin with `$`.
const OLD_HASH: usize = 13;

/// The algorithms of HAProxy up to version 3.
const ALGORITHMS: &[&str] = &[
    "roundrobin",
    "leastconn",
    "first",
    "random",
    "source",
    "uri",
    "url_param",
    "hdr",
    "hash",
    "rdp-cookie",
    "static-rr",
];

/// The names of a list; spaces around them do not count.
pub(super) fn list(value: &str) -> Vec<String> {
    let names = value.split(',').map(str::trim).filter(|name| !name.is_empty());
    names.map(str::to_owned).collect()
}

/// Everything but these words is false.
pub(super) fn boolean(value: &str) -> bool {
    ["true", "t", "yes", "y"].iter().any(|word| value.eq_ignore_ascii_case(word))
}

/// Why a value was probably not meant to be false.
pub(super) fn boolean_doubt(value: &str) -> Option<String> {
    let is_false = ["false", "f", "no", "n", "off", "0", ""];
    let is_clear = boolean(value) || is_false.iter().any(|word| value.eq_ignore_ascii_case(word));
    (!is_clear).then(|| format!("{} counts as false; use true or false", shown(value)))
}

/// A text; an empty one is none.
pub(super) fn text(value: &str) -> Option<String> {
    (!value.is_empty()).then(|| value.to_owned())
}

pub(super) fn number(value: &str) -> Result<u16, String> {
    let port = value.parse().ok().filter(|port| *port > 0);
    port.ok_or_else(|| format!("{} is no port; use a number from 1 to 65535", shown(value)))
}

pub(super) fn index(value: &str) -> Result<usize, String> {
    let index = value.parse::<u16>().map(usize::from);
    index.map_err(|_| format!("{} is no index of a port; the first one is 0", shown(value)))
}

pub(super) fn weight(value: &str) -> Result<i64, String> {
    value.parse().map_err(|_| format!("{} is no whole number", shown(value)))
}

/// Whether the mode is HTTP.
pub(super) fn mode(value: &str) -> Result<bool, String> {
    match value.to_ascii_lowercase().as_str() {
        "http" => Ok(true),
        "tcp" => Ok(false),
        _ => Err(format!("{} is no mode; use http or tcp", shown(value))),
    }
}

/// An algorithm with its arguments. An empty one is the default.
pub(super) fn balance(value: &str) -> Result<String, String> {
    let name = value.split([' ', '(']).next().unwrap_or_default();
    match name {
        "" => Ok("roundrobin".to_owned()),
        _ if ALGORITHMS.contains(&name) => Ok(value.to_owned()),
        _ => Err(format!("{} is no algorithm; use one of {}", shown(value), ALGORITHMS.join(", "))),
    }
}

/// An address in the form that precedes the port.
pub(super) fn address(value: &str) -> Result<String, String> {
    let bare = value.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(value);
    match bare.parse::<IpAddr>() {
        _ if value == "*" => Ok("*".to_owned()),
        Ok(IpAddr::V4(ip)) => Ok(ip.to_string()),
        Ok(IpAddr::V6(ip)) => Ok(format!("[{ip}]")),
        // HAProxy also reads a host name, nothing, `ipv4@…`, and a list.
        Err(_) if !value.contains(' ') => Ok(value.to_owned()),
        Err(_) => Err(format!("{} is no address; use one of this machine, or *", shown(value))),
    }
}

/// The entries of a list of hosts. Each is what `{hostname}` stands for: mostly a name, but also several, or a pattern.
pub(super) fn hosts(value: &str) -> Vec<String> {
    let mut hosts = Vec::new();
    for entry in list(&value.to_lowercase()) {
        let words = entry
            .split_whitespace()
            .map(|word| word.strip_suffix('.').filter(|it| is_host_name(it)).unwrap_or(word));
        let entry = Vec::from_iter(words).join(" ");
        if !hosts.contains(&entry) {
            hosts.push(entry);
        }
    }
    hosts
}

/// Why the built-in rules match no request for this host.
pub fn host_doubt(host: &str) -> Option<String> {
    let name = host
        .rsplit_once(':')
        .filter(|(_, port)| port.parse::<u16>().is_ok())
        .map_or(host, |it| it.0);
    let hint = match name {
        _ if is_host_name(name) || name.starts_with('[') => return None,
        _ if !name.is_ascii() => "write its letters as xn--… (Punycode)",
        _ if name.starts_with("*.") => {
            "use one host, and the template HTTP_FRONTEND_ACL for the others"
        }
        _ => "use letters, digits, hyphens and dots",
    };
    Some(format!("{} is no host name; {hint}", shown(host)))
}

/// The path of a certificate, and the options of `bind` that follow it. Any other space is a part of the path.
pub(super) fn certificate(value: &str) -> (&str, &str) {
    let is_option = |word: &str| {
        !word.contains(['.', '/']) && TLS_OPTIONS.iter().any(|start| word.starts_with(start))
    };
    let parts = value
        .split_once(' ')
        .filter(|(_, rest)| rest.split_whitespace().next().is_some_and(is_option));
    parts.unwrap_or((value, ""))
}

pub(super) fn paths(value: &str) -> Result<Option<String>, String> {
    let words: Vec<&str> = value.split_whitespace().collect();
    match words.len() {
        0 => Ok(None),
        count if count > MAX_PATHS => {
            Err(format!("{count} prefixes are too many; use at most {MAX_PATHS}"))
        }
        _ => Ok(Some(words.join(" "))),
    }
}

/// Reads `REALM:USER:PASSWORD`; `None` for an empty value.
pub fn auth(value: &str) -> Result<Option<Auth>, String> {
    let fields: Vec<&str> = value.split(':').collect();
    match fields[..] {
        [""] => Ok(None),
        [realm, user, password] if !user.is_empty() && !password.is_empty() => {
            Ok(Some(Auth { realm: realm.into(), user: user.into(), password: password.into() }))
        }
        // The value has a password, so it is not shown.
        _ => Err("use REALM:USER:PASSWORD with an encrypted password".to_owned()),
    }
}

/// Why no client can log in, in a value that [`auth`] accepts.
pub(super) fn password_doubt(value: &str) -> Option<String> {
    let password = value.rsplit(':').next().unwrap_or_default();
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"./".contains(&byte);
    let is_old = password.len() == OLD_HASH && password.bytes().all(is_letter);
    let is_encrypted = password.is_empty() || password.starts_with('$') || is_old;
    (!is_encrypted).then(|| {
        "the password is not encrypted, so no client can log in; encrypt it with `openssl passwd -5`"
            .to_owned()
    })
}

pub(super) fn networks(value: &str) -> Result<Vec<String>, String> {
    // HAProxy looks up a name when it starts.
    let is_name = |text: &str| is_host_name(text) && text.contains(char::is_alphabetic);
    let networks =
        value.split_whitespace().map(|network| match is_network(network) || is_name(network) {
            true => Ok(network.to_owned()),
            false => Err(format!("{} is no network; use one like 10.0.0.0/8", shown(network))),
        });
    networks.collect()
}

/// Whether this is an address, or one with the length of a prefix or an IPv4 mask.
pub fn is_network(text: &str) -> bool {
    let (address, mask) = text.split_once('/').map_or((text, None), |(ip, mask)| (ip, Some(mask)));
    let is_length = |most: u8| match mask {
        Some(mask) => mask.parse().is_ok_and(|length: u8| length <= most),
        None => true,
    };
    let is_mask = mask.is_some_and(|mask| mask.parse::<Ipv4Addr>().is_ok());
    match address.parse::<Ipv4Addr>() {
        Ok(_) => is_length(32) || is_mask,
        Err(_) => address.parse::<Ipv6Addr>().is_ok() && is_length(128),
    }
}
