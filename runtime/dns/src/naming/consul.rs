//! Consul's names: `[tag.]web.service[.dc]`, `n1.node[.dc]`, `_web._tcp.service[.dc]`, `HEX.addr`,
//! `NAME.query[.dc]`.
//!
//! Labels are read from the right, as in Consul. The last label that names a type is decisive: the datacenter
//! follows it, and the entity precedes it. If there is no entity, or only a datacenter, the name is an empty
//! non-terminal, which exists (RFC 8020).

mod rows;

pub(crate) use rows::{Consul, apexes, longest_domain};

use super::Lookup;
use dnswire::{Name, rtype};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Parses the first `before` labels of `name`, those before the domain.
pub(crate) fn parse(name: &Name, before: usize, qtype: u16) -> Lookup<'_> {
    for at in (0..before).rev() {
        let datacenter = || datacenter(name, at + 1, before);
        let entity = match name.label(at) {
            // Labels after these two are ignored.
            b"addr" | b"virtual" if at == 0 => Lookup::EmptyNonTerminal { datacenter: None },
            b"service" | b"node" | b"connect" | b"ingress" | b"query" if at == 0 => {
                empty_non_terminal(datacenter())
            }
            b"service" => service(name, at, datacenter()),
            b"node" => node(name, at, datacenter()),
            b"addr" => address(name, at),
            b"virtual" => Lookup::NoRecords,
            b"query" => query(name, at, datacenter()),
            b"connect" | b"ingress" => Lookup::NoSuchName,
            // SRV queries may omit the `service` label.
            [b'_', ..] => match service(name, at + 1, datacenter()) {
                Lookup::Rows { key, tag, datacenter } if qtype != rtype::SRV => {
                    Lookup::ForSrvOnly { key, tag, datacenter }
                }
                entity => entity,
            },
            _ => continue,
        };
        return entity;
    }

    // No label names a type, so the name is the domain itself or lies just below it.
    match datacenter(name, 0, before) {
        Datacenter::Named(b"ns") if before == 1 => Lookup::NameServer,
        Datacenter::Own => Lookup::EmptyNonTerminal { datacenter: None },
        // `dc` exists, because names such as `dc1.dc` lie below it.
        Datacenter::Named(b"dc") if before == 1 => Lookup::EmptyNonTerminal { datacenter: None },
        Datacenter::Named(datacenter) => Lookup::Datacenter(datacenter),
        Datacenter::Malformed => Lookup::NoSuchName,
    }
}

/// What may follow the type's label: nothing, a datacenter, or a datacenter and `dc`.
enum Datacenter<'n> {
    Own,
    Named(&'n [u8]),
    Malformed,
}

/// The labels after the type's label do not name a datacenter.
struct Malformed;

impl<'n> Datacenter<'n> {
    /// The datacenter's name; `None` for the agent's own datacenter.
    fn name(self) -> Result<Option<&'n [u8]>, Malformed> {
        match self {
            Datacenter::Own => Ok(None),
            Datacenter::Named(name) => Ok(Some(name)),
            Datacenter::Malformed => Err(Malformed),
        }
    }
}

/// Parses the labels `from..to` as a datacenter.
fn datacenter(name: &Name, from: usize, to: usize) -> Datacenter<'_> {
    match to - from {
        0 => Datacenter::Own,
        1 => Datacenter::Named(name.label(from)),
        2 if name.label(from + 1) == b"dc" => Datacenter::Named(name.label(from)),
        _ => Datacenter::Malformed,
    }
}

fn empty_non_terminal(datacenter: Datacenter<'_>) -> Lookup<'_> {
    match datacenter.name() {
        Ok(datacenter) => Lookup::EmptyNonTerminal { datacenter },
        Err(Malformed) => Lookup::NoSuchName,
    }
}

/// Parses the first `labels` labels as `[TAG.]SERVICE` or `_SERVICE._TAG`. In the first form, the tag may contain dots.
fn service<'n>(name: &'n Name, labels: usize, datacenter: Datacenter<'n>) -> Lookup<'n> {
    let Ok(datacenter) = datacenter.name() else { return Lookup::NoSuchName };
    if labels == 0 {
        return Lookup::NoSuchName;
    }

    let (service, tag) = match (labels, name.label(0)) {
        // The form of RFC 2782. Consul reads the protocol as a tag, and `_tcp` as no tag.
        (2, [b'_', service @ ..]) if name.label(1).starts_with(b"_") => {
            let tag = &name.label(1)[1..];
            (service, if tag == b"tcp" { &[][..] } else { tag })
        }
        _ => (name.label(labels - 1), name.joined(0, labels - 1)),
    };

    if service.is_empty() {
        return Lookup::Invalid;
    }
    Lookup::Rows { key: service, tag, datacenter }
}

/// Parses the first `labels` labels as the name of a node, which may contain dots.
fn node<'n>(name: &'n Name, labels: usize, datacenter: Datacenter<'n>) -> Lookup<'n> {
    match datacenter.name() {
        Ok(datacenter) if labels > 0 => Lookup::Node { node: name.joined(0, labels), datacenter },
        _ => Lookup::NoSuchName,
    }
}

/// Parses the first `labels` labels as a prepared query. In the form of RFC 2782, `_NAME._PROTOCOL`, the protocol is
/// ignored.
#[cold]
fn query<'n>(name: &'n Name, labels: usize, datacenter: Datacenter<'n>) -> Lookup<'n> {
    let Ok(datacenter) = datacenter.name() else { return Lookup::NoSuchName };
    let query = match name.joined(0, labels - 1) {
        [b'_', query @ ..] if name.label(labels - 1).starts_with(b"_") => query,
        _ => name.joined(0, labels),
    };
    Lookup::Query { query, datacenter }
}

/// Parses `HEX.addr`. Labels after `addr` are ignored.
fn address(name: &Name, labels: usize) -> Lookup<'_> {
    if labels != 1 {
        return Lookup::NoSuchName;
    }
    match parse_address(name.label(0)) {
        Some(address) => Lookup::Address(address),
        None => Lookup::NoSuchName,
    }
}

/// Decodes 8 hex digits as an IPv4 address, or 32 as an IPv6 address.
fn parse_address(label: &[u8]) -> Option<IpAddr> {
    let mut bytes = [0; 16];
    let bytes = bytes.get_mut(..label.len() / 2)?;
    for (byte, digits) in bytes.iter_mut().zip(label.chunks(2)) {
        *byte = digit(digits[0])? << 4 | digit(digits[1])?;
    }

    match label.len() {
        8 => <[u8; 4]>::try_from(&*bytes).ok().map(|ip| IpAddr::V4(Ipv4Addr::from(ip))),
        32 => <[u8; 16]>::try_from(&*bytes).ok().map(|ip| IpAddr::V6(Ipv6Addr::from(ip))),
        _ => None,
    }
}

/// The value of a lower-case hex digit.
pub(super) fn digit(letter: u8) -> Option<u8> {
    match letter {
        b'0'..=b'9' => Some(letter - b'0'),
        b'a'..=b'f' => Some(letter - b'a' + 10),
        _ => None,
    }
}

/// The first label of an address's name, with its length byte: 8 or 32 lower-case hex digits.
pub(crate) fn address_label(address: IpAddr, out: &mut [u8; 33]) -> &[u8] {
    let bytes = match &address {
        IpAddr::V4(v4) => &v4.octets()[..],
        IpAddr::V6(v6) => &v6.octets()[..],
    };

    out[0] = bytes.len() as u8 * 2;
    let (pairs, _) = out[1..].as_chunks_mut::<2>();
    for (to, byte) in pairs.iter_mut().zip(bytes) {
        const DIGITS: &[u8; 16] = b"0123456789abcdef";
        to[0] = DIGITS[usize::from(byte >> 4)];
        to[1] = DIGITS[usize::from(byte & 15)];
    }
    &out[..1 + bytes.len() * 2]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(dotted: &str, qtype: u16, expected: Lookup<'_>) {
        let mut wire = Vec::new();
        assert!(dnswire::to_wire(format!("{dotted}.consul").as_bytes(), &mut wire));
        let name = Name::parse(&wire).expect("a name");
        assert_eq!(parse(&name, name.labels() - 1, qtype), expected, "{dotted}");
    }

    fn web(tag: &'static str, datacenter: Option<&'static str>) -> Lookup<'static> {
        let datacenter = datacenter.map(str::as_bytes);
        Lookup::Rows { key: b"web", tag: tag.as_bytes(), datacenter }
    }

    #[test]
    fn services_carry_tags_and_datacenters() {
        check("web.service", rtype::A, web("", None));
        check("WEB.Service.DC2", rtype::A, web("", Some("dc2")));
        check("web.service.dc2.dc", rtype::A, web("", Some("dc2")));
        check("v1.web.service", rtype::A, web("v1", None));
        check("a.b.web.service.dc2", rtype::A, web("a.b", Some("dc2")));
        for nothing in ["web.service.a.b", "web.service.a.b.c", "web.service.p.peer"] {
            check(nothing, rtype::A, Lookup::NoSuchName);
        }
    }

    fn for_srv_only<'n>(key: &'n [u8], tag: &'n [u8], datacenter: Option<&'n [u8]>) -> Lookup<'n> {
        Lookup::ForSrvOnly { key, tag, datacenter }
    }

    #[test]
    fn words_of_the_scheme_and_datacenters_stand_between_names() {
        let between = |datacenter| Lookup::EmptyNonTerminal { datacenter };
        for word in ["service", "node", "query", "connect", "ingress"] {
            check(word, rtype::A, between(None));
            check(&format!("{word}.dc1"), rtype::NS, between(Some(b"dc1")));
            check(&format!("{word}.dc1.dc"), rtype::SOA, between(Some(b"dc1")));
            check(&format!("{word}.a.b"), rtype::A, Lookup::NoSuchName);
        }
        for word in ["addr", "virtual", "addr.x.y", "virtual.dc1", "dc"] {
            check(word, rtype::A, between(None));
        }
        check("DC1", rtype::A, Lookup::Datacenter(b"dc1"));
        check("dc1.dc", rtype::A, Lookup::Datacenter(b"dc1"));
        check("dc.dc", rtype::A, Lookup::Datacenter(b"dc"));
        check("dc1.peer", rtype::A, Lookup::NoSuchName);
        check("ns", rtype::A, Lookup::NameServer);
        check("ns.dc", rtype::A, Lookup::Datacenter(b"ns"));
    }

    #[test]
    fn the_underscored_form_means_the_same() {
        check("_web._tcp.service", rtype::SRV, web("", None));
        check("_WEB._TCP.service", rtype::A, web("", None));
        check("_web._.service", rtype::SRV, web("", None));
        check("_web._udp.service", rtype::SRV, web("udp", None));
        check("_web._tcp", rtype::SRV, web("", None));
        check("_web._v1.dc1", rtype::SRV, web("v1", Some("dc1")));
        check("_web._tcp.dc1.dc", rtype::SRV, web("", Some("dc1")));
        check("_web._tcp", rtype::A, for_srv_only(b"web", b"", None));
        check("_web._v1.dc1", rtype::NS, for_srv_only(b"web", b"v1", Some(b"dc1")));
        check("_tcp", rtype::A, for_srv_only(b"_tcp", b"", None));
        check("_._tcp.service", rtype::SRV, Lookup::Invalid);
        let service = |key, tag| Lookup::Rows { key, tag, datacenter: None };
        check("_web.service", rtype::SRV, service(b"_web", b""));
        check("_web._a.b.service", rtype::SRV, service(b"b", b"_web._a"));
        check("web._tcp.service", rtype::SRV, service(b"_tcp", b"web"));
    }

    #[test]
    fn a_node_may_have_dots() {
        let node = |node, datacenter| Lookup::Node { node, datacenter };
        check("n1.node", rtype::A, node(b"n1", None));
        check("dotted.name.node.dc1", rtype::A, node(b"dotted.name", Some(b"dc1")));
        check("a.service.node", rtype::A, node(b"a.service", None));
        check("n1.node.a.b", rtype::A, Lookup::NoSuchName);
    }

    #[test]
    fn an_address_is_spelled_in_hex() {
        let v4 = Lookup::Address(IpAddr::from([127, 0, 0, 1]));
        let v6 = Lookup::Address("fd00::6".parse().expect("an address"));
        check("7f000001.addr", rtype::A, v4);
        check("7F000001.addr.x.y", rtype::A, v4);
        check("fd000000000000000000000000000006.addr.dc9", rtype::SRV, v6);
        for nothing in ["7f00001.addr", "7f0000011.addr", "zz000001.addr", "x.7f000001.addr"] {
            check(nothing, rtype::A, Lookup::NoSuchName);
        }
        let mut label = [0; 33];
        assert_eq!(address_label(IpAddr::from([10, 9, 9, 255]), &mut label), b"\x080a0909ff");
    }

    #[test]
    fn the_name_of_a_prepared_query_may_have_dots() {
        let query = |query, datacenter| Lookup::Query { query, datacenter };
        check("Find.query", rtype::A, query(b"find", None));
        check("a.service.query.dc2", rtype::A, query(b"a.service", Some(b"dc2")));
        check("_a.b._udp.query", rtype::SRV, query(b"a.b", None));
        check("_a.query", rtype::SRV, query(b"_a", None));
        check("a.query.x.y", rtype::A, Lookup::NoSuchName);
    }

    #[test]
    fn mesh_names_are_known_and_empty() {
        check("web.virtual", rtype::A, Lookup::NoRecords);
        for nothing in ["web.connect", "web.ingress"] {
            check(nothing, rtype::A, Lookup::NoSuchName);
        }
    }
}
