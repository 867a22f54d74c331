//! The name and addresses of this host.

use nix::ifaddrs::InterfaceAddress;
use nix::net::if_::InterfaceFlags;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr};

/// The host's name.
pub fn name() -> io::Result<String> {
    let name = nix::unistd::gethostname()?;
    Ok(name.to_string_lossy().into_owned())
}

/// All addresses of the host's interfaces.
pub fn addresses() -> io::Result<Vec<IpAddr>> {
    Ok(nix::ifaddrs::getifaddrs()?.filter_map(ip_of).collect())
}

fn ip_of(interface: InterfaceAddress) -> Option<IpAddr> {
    let address = interface.address?;
    let four = address.as_sockaddr_in().map(|four| IpAddr::from(four.ip()));
    four.or_else(|| address.as_sockaddr_in6().map(|six| IpAddr::from(six.ip())))
}

/// The first IPv4 address of the interface with this name.
pub fn interface_address(name: &str) -> io::Result<Option<Ipv4Addr>> {
    let mut named = nix::ifaddrs::getifaddrs()?.filter(|is| is.interface_name == name);
    Ok(named.find_map(|interface| interface.address?.as_sockaddr_in().map(|four| four.ip())))
}

/// The address to advertise if none is configured, for a node that binds `any`: `0.0.0.0` or `::`.
///
/// Several candidates are an error, because the choice between them would be a guess. Without any, it is the loopback
/// address, so that a single machine works without configuration; gossip does not send that to other machines.
/// `has_peers` is whether the node is configured to have other members.
pub fn address(any: IpAddr, has_peers: bool) -> io::Result<IpAddr> {
    let is_active = |interface: &InterfaceAddress| {
        interface.flags.contains(InterfaceFlags::IFF_UP)
            && !interface.flags.contains(InterfaceFlags::IFF_LOOPBACK)
    };
    let active =
        nix::ifaddrs::getifaddrs()?.filter(is_active).filter_map(ip_of).collect::<Vec<_>>();
    choose(&active, &addresses()?, any, has_peers).map_err(|kind| {
        let text = format!(
            "Multiple {kind} addresses found. Please configure one with 'bind' and/or 'advertise'."
        );
        io::Error::new(io::ErrorKind::AddrNotAvailable, text)
    })
}

/// Takes the first kind of address that the host has. The error names the kind of which it has several.
///
/// Consul takes the only private IPv4 address or, for `::`, the only public IPv6 one, and otherwise does not start.
/// Source: Consul, `ipaddr/detect.go`.
fn choose(
    active: &[IpAddr],
    all: &[IpAddr],
    any: IpAddr,
    has_peers: bool,
) -> Result<IpAddr, &'static str> {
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
            Some(_) if has_peers || is_strict => return Err(name),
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

/// Whether an address is one of this host.
pub fn is_own(ip: IpAddr) -> bool {
    let ip = ip.to_canonical();
    ip.is_loopback() || addresses().is_ok_and(|all| all.contains(&ip))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(active: &str, any: &str, [alone, with_peers]: [&str; 2]) {
        let active: Vec<IpAddr> = active.split_whitespace().map(|ip| ip.parse().unwrap()).collect();
        let chosen = |has_peers| {
            let chosen = choose(&active, &active, any.parse().unwrap(), has_peers);
            chosen.map_or_else(str::to_owned, |ip| ip.to_string())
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
