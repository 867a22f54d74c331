//! Lists of addresses in the configuration, which may be templates.

use crate::{KeyError, sockaddr};
use anyhow::{Context, bail, ensure};
use std::net::{IpAddr, SocketAddr};

/// The port of DNS.
const PORT: u16 = 53;
/// The most addresses in a list: a query that fails has waited for each of them.
const MOST: usize = 64;

/// Evaluates the template in the value of a key.
pub fn expand(key: &str, text: &str) -> anyhow::Result<String> {
    sockaddr::expand(text).with_context(|| KeyError::at(key))
}

/// Reads IP addresses that are separated by spaces.
pub fn ip_list(key: &str, text: &str) -> anyhow::Result<Vec<IpAddr>> {
    let text = &*expand(key, text)?;
    let addresses: Result<Vec<IpAddr>, _> = text.split_whitespace().map(str::parse).collect();
    let addresses = addresses
        .with_context(|| KeyError::that(key, format!("{text:?} is not a list of IP addresses")))?;
    ensure!(!addresses.is_empty(), KeyError::that(key, "must not be empty"));
    Ok(addresses)
}

/// Reads a list of addresses, each with or without a port, or a template of addresses. Duplicates are removed.
pub fn resolvers(key: &str, texts: &[String]) -> anyhow::Result<Vec<SocketAddr>> {
    let mut found = Vec::new();
    for text in texts {
        let expanded = sockaddr::expand(text).with_context(|| KeyError::at(key))?;
        ensure!(!expanded.trim().is_empty(), KeyError::that(key, "has an empty address"));
        for address in expanded.split_whitespace() {
            found.push(read(address).with_context(|| KeyError::at(key))?);
        }
    }
    let found = net::distinct(found);
    ensure!(
        found.len() <= MOST,
        KeyError::that(key, format!("has {} addresses; at most {MOST} are possible", found.len()))
    );
    Ok(found)
}

fn read(text: &str) -> anyhow::Result<SocketAddr> {
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    let address = match (bare.parse::<IpAddr>(), text.parse::<SocketAddr>()) {
        (Ok(ip), _) => SocketAddr::new(ip, PORT),
        (_, Ok(address)) => address,
        _ => bail!("{text:?} is not an IP address, with or without a port"),
    };
    ensure!(address.port() != 0, "{text:?} has no port");
    Ok(address)
}

/// Whether one domain is below another one. Both are in the same case and without a last dot.
pub fn is_inside(inner: &str, outer: &str) -> bool {
    inner.strip_suffix(outer).is_some_and(|rest| rest.ends_with('.'))
}
