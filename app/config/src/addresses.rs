//! The addresses that this node binds, and those that it advertises to others.

use crate::raw::Raw;
use anyhow::{Context, ensure};
use integration::KeyError;
use integration::addresses::{expand, ip_list};
use model::{Text, TextMap};
use std::net::IpAddr;

/// The addresses of this node.
pub(super) struct Addresses {
    /// The address to bind for connections from other servers.
    pub bind: IpAddr,
    /// The address that is advertised to others.
    pub advertise: IpAddr,
    /// Advertised addresses by tag: `lan`, `lan_ipv4` …
    pub tagged: TextMap,
}

/// Reads an IP address, which may be a template.
pub(super) fn ip(key: &str, text: &str) -> anyhow::Result<IpAddr> {
    let text = expand(key, text)?;
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(&text);
    bare.parse().with_context(|| KeyError::that(key, format!("{text:?} is not an IP address")))
}

/// Source: Consul, "-bind", "-advertise", "-advertise-wan" and the related keys.
pub(super) fn addresses(raw: &Raw) -> anyhow::Result<Addresses> {
    let given = |key: &str, text: &Option<String>, what: &str| {
        let text = text.as_deref().filter(|text| !text.is_empty());
        let ip = text.map(|text| ip(key, text)).transpose()?;
        ensure!(
            ip.is_none_or(|ip| !ip.is_unspecified()),
            "{what} address cannot be 0.0.0.0, :: or [::]"
        );
        Ok(ip)
    };
    let bind = ip("bind_addr", raw.bind_addr.as_deref().unwrap_or("0.0.0.0"))?;
    let lan = [
        given("advertise_addr", &raw.advertise_addr, "Advertise")?,
        given("advertise_addr_ipv4", &raw.advertise_addr_ipv4, "Advertise")?,
        given("advertise_addr_ipv6", &raw.advertise_addr_ipv6, "Advertise")?,
    ];
    let wan = [
        given("advertise_addr_wan", &raw.advertise_addr_wan, "Advertise WAN")?,
        given("advertise_addr_wan_ipv4", &raw.advertise_addr_wan_ipv4, "Advertise WAN")?,
        given("advertise_addr_wan_ipv6", &raw.advertise_addr_wan_ipv6, "Advertise WAN")?,
    ];
    let advertise = match lan.into_iter().flatten().next() {
        Some(given) => given,
        None if bind.is_unspecified() => crate::own_address::choose(raw, bind)?,
        None => bind,
    };
    let wan_address = wan.into_iter().flatten().next().unwrap_or(advertise);
    let mut tagged = TextMap::new();
    for (tag, text) in raw.tagged_addresses.iter().flatten() {
        let text = expand(&format!("tagged_addresses.{tag}"), text)?;
        tagged.insert(Text::from(tag.as_str()), Text::from(text));
    }
    for (network, first, given) in [("lan", advertise, lan), ("wan", wan_address, wan)] {
        tagged.insert(network.into(), Text::from(first.to_string()));
        for ip in given.into_iter().flatten().chain([first]) {
            let family = if ip.is_ipv4() { "ipv4" } else { "ipv6" };
            tagged.insert(Text::from(format!("{network}_{family}")), Text::from(ip.to_string()));
        }
    }
    Ok(Addresses { bind, advertise, tagged })
}

/// The addresses on which HTTP and DNS are served.
pub(super) fn client_addresses(raw: &Raw) -> anyhow::Result<(Vec<IpAddr>, Vec<IpAddr>)> {
    let client = for_clients(raw)?;
    let of = |key, own: Option<&str>| own.map_or(Ok(client.clone()), |own| ip_list(key, own));
    let without_sockets =
        |text: &str| Vec::from_iter(text.split(' ').filter(|it| !it.starts_with(UNIX))).join(" ");
    let http = match given(&raw.addresses.http).map(without_sockets) {
        Some(rest) if rest.trim().is_empty() => Vec::new(),
        rest => of("addresses.http", rest.as_deref())?,
    };
    Ok((http, of("addresses.dns", given(&raw.addresses.dns))?))
}

/// The addresses of the DNS port for public zones; none if it is off.
///
/// The default is not the wildcard address, on which port 53 collides with the stub of systemd-resolved.
pub(super) fn public_dns_addresses(raw: &Raw, advertise: IpAddr) -> anyhow::Result<Vec<IpAddr>> {
    if raw.ports.dns_public.is_none_or(|port| port < 0) {
        return Ok(Vec::new());
    }

    match given(&raw.addresses.dns_public) {
        Some(own) => ip_list("addresses.dns_public", own),
        None => Ok(vec![advertise]),
    }
}

/// As in Consul, an empty `client_addr` means that nothing listens.
fn for_clients(raw: &Raw) -> anyhow::Result<Vec<IpAddr>> {
    match raw.client_addr.as_deref().unwrap_or("127.0.0.1") {
        "" => Ok(Vec::new()),
        text => ip_list("client_addr", text),
    }
}

const UNIX: &str = "unix://";

/// The paths of the unix sockets for HTTP.
pub(super) fn http_sockets(raw: &Raw) -> impl Iterator<Item = &str> {
    raw.addresses
        .http
        .iter()
        .flat_map(|text| text.split(' '))
        .filter_map(|it| it.strip_prefix(UNIX))
}

/// A text unless it is empty, which means the default.
pub(super) fn given(text: &Option<String>) -> Option<&str> {
    text.as_deref().filter(|text| !text.trim().is_empty())
}

/// The setting from which the addresses for HTTPS come is not valid. The message names the setting.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct InvalidHttpsAddresses(String);

/// The addresses for HTTPS. Consul also takes a Unix socket there, so the key is not read while the port is off.
pub(super) fn https_addresses(raw: &Raw) -> Result<Vec<IpAddr>, InvalidHttpsAddresses> {
    let is_on = raw.ports.https.is_some_and(|port| port >= 0);
    let addresses = match given(&raw.addresses.https) {
        Some(own) if is_on => ip_list("addresses.https", own),
        _ => for_clients(raw),
    };

    addresses.map_err(|error| InvalidHttpsAddresses(format!("{error:#}")))
}
