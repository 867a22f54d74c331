//! Chooses an address by its range alone, as Consul does. Pure.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

/// The host has several addresses of one kind. Scripts know the first two sentences of the message from Consul.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "Multiple {kind} addresses found. Please configure one with 'bind' and/or 'advertise'. \
     Choose the address at which the other machines reach this one: {}",
    as_flags(addresses)
)]
pub(super) struct Ambiguous {
    kind: &'static str,
    addresses: BTreeSet<IpAddr>,
}

fn as_flags(addresses: &BTreeSet<IpAddr>) -> String {
    let flags: Vec<String> = addresses.iter().map(|address| format!("-bind={address}")).collect();

    flags.join(" or ")
}

/// Takes the first kind of address that the host has.
///
/// Consul takes the only private IPv4 address or, for `::`, the only public IPv6 one, and otherwise does not start.
/// Source: Consul, `ipaddr/detect.go`.
pub(super) fn choose(
    active: &[IpAddr],
    all: &[IpAddr],
    any: IpAddr,
    has_peers: bool,
) -> Result<IpAddr, Ambiguous> {
    let of = |list: &[IpAddr], kind| -> BTreeSet<IpAddr> {
        list.iter().copied().filter(|ip| Kind::of(*ip) == Some(kind)).collect()
    };
    let six = |kind| if any.is_ipv6() { of(active, kind) } else { BTreeSet::new() };
    let public_six = six(Kind::PublicV6);
    if let (Some(only), 1) = (public_six.first(), public_six.len()) {
        return Ok(*only);
    }
    let private = [
        (active, Kind::Private),
        (active, Kind::Shared),
        (all, Kind::Private),
        (active, Kind::Special),
    ];
    let private =
        private.map(|(list, kind)| (of(list, kind), "private IPv4", kind == Kind::Private));

    let mut candidates = Vec::from(private);
    if has_peers {
        candidates.extend([
            (public_six, "public IPv6", true),
            (six(Kind::PrivateV6), "private IPv6", true),
            (of(active, Kind::Public), "public IPv4", true),
        ]);
    }

    for (found, name, is_strict) in candidates {
        match found.first() {
            Some(only) if found.len() == 1 => return Ok(*only),
            Some(_) if has_peers || is_strict => {
                return Err(Ambiguous { kind: name, addresses: found });
            }
            _ => {}
        }
    }
    Ok(Ipv4Addr::LOCALHOST.into())
}

/// The kinds of addresses that can be advertised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// RFC 1918.
    Private,
    /// RFC 6598, as in many networks of containers.
    Shared,
    /// The other ranges that Consul counts as private.
    Special,
    Public,
    PrivateV6,
    PublicV6,
}

impl Kind {
    fn of(ip: IpAddr) -> Option<Kind> {
        Some(match ip {
            _ if ip.is_loopback() || ip.is_multicast() => return None,
            IpAddr::V4(ip) if ip.is_private() => Kind::Private,
            IpAddr::V4(ip) => match ip.octets() {
                [100, 64..128, ..] => Kind::Shared,
                [169, 254, ..] | [192, 0, 0 | 2, _] | [198, 18 | 19, ..] => Kind::Special,
                _ => Kind::Public,
            },
            IpAddr::V6(ip) => match ip.segments()[0] {
                0xfe80..0xfec0 => return None,
                0xfc00.. => Kind::PrivateV6,
                _ => Kind::PublicV6,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(active: &str, any: &str, [alone, with_peers]: [&str; 2]) {
        let active: Vec<IpAddr> = active.split_whitespace().map(|ip| ip.parse().unwrap()).collect();
        let chosen = |has_peers| {
            let chosen = choose(&active, &active, any.parse().unwrap(), has_peers);
            chosen.map_or_else(|ambiguous| ambiguous.kind.to_owned(), |ip| ip.to_string())
        };
        assert_eq!([chosen(false), chosen(true)], [alone, with_peers]);
    }

    #[test]
    fn the_only_address_of_the_best_kind_is_advertised() {
        check("", "0.0.0.0", ["127.0.0.1"; 2]);
        check("10.0.0.1 203.0.113.3 2001:db8::1", "0.0.0.0", ["10.0.0.1"; 2]);
        check("10.0.0.1 100.96.0.2 169.254.1.1", "0.0.0.0", ["10.0.0.1"; 2]);
        check("100.96.0.2 169.254.1.1", "0.0.0.0", ["100.96.0.2"; 2]);
        check("198.18.0.2", "0.0.0.0", ["198.18.0.2"; 2]);
        check("10.0.0.1 172.17.0.1", "0.0.0.0", ["private IPv4"; 2]);
        check("100.96.0.2 100.96.0.3", "0.0.0.0", ["127.0.0.1", "private IPv4"]);
        check("203.0.113.3", "0.0.0.0", ["127.0.0.1", "203.0.113.3"]);
        check("10.0.0.1 2001:db8::1 fe80::1", "::", ["2001:db8::1"; 2]);
        check("10.0.0.1 2001:db8::1 2001:db8::2", "::", ["10.0.0.1"; 2]);
        check("2001:db8::1 2001:db8::2", "::", ["127.0.0.1", "public IPv6"]);
        check("fd00::4 fe80::1", "::", ["127.0.0.1", "fd00::4"]);
    }

    #[test]
    fn an_inactive_interface_counts_only_without_an_active_one() {
        let [own, down, any] = ["10.0.0.1", "172.17.0.1", "0.0.0.0"].map(|ip| ip.parse().unwrap());
        assert_eq!(choose(&[own], &[own, down], any, true), Ok(own));
        assert_eq!(choose(&[], &[down], any, true), Ok(down));
    }
}
