//! The block `mesos_dns`: the names of Mesos-DNS, and its HTTP API.
//!
//! Its keys are those of Mesos-DNS's configuration file in snake case. For keys of features that are configured
//! elsewhere, an error says where.

pub mod extension;
pub mod keys;
mod report;

pub use keys::KEYS;

use crate::{Compat, IpSource};
use gocompat::settings::{Diagnostic, Key, Settings};
use gocompat::tree::{Member, Tree, Value};
use integration::addresses;
use integration::block::{self, Errors};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// The name of the block.
pub const BLOCK: &str = "mesos_dns";

/// The settings of the block.
#[derive(Debug, Clone, PartialEq)]
pub struct MesosDns {
    /// The port of the HTTP API; `None` if it is disabled.
    pub http_port: Option<u16>,
    /// The addresses of the HTTP API; `None` for those of the agent's HTTP port.
    pub http_addresses: Option<Vec<IpAddr>>,
    /// Whether the HTTP API lists all records.
    pub enumeration_on: bool,
    /// The resolvers of single domains.
    pub zone_resolvers: BTreeMap<String, Vec<SocketAddr>>,
    /// The DNS zone.
    pub zone: crate::MesosDns,
}

impl MesosDns {
    /// Reads the block. The error is everything that is wrong with it.
    pub fn read(block: Tree) -> Result<MesosDns, Vec<Diagnostic>> {
        read(block).map(|(_, resolved)| resolved)
    }

    /// The settings of a running agent after a reload with a new block: its domain, and the port and addresses of the
    /// HTTP API, stay.
    pub fn reloaded(&self, new: Option<&MesosDns>) -> MesosDns {
        let new = new.unwrap_or(self).clone();
        let zone = crate::MesosDns { domain: self.zone.domain.clone(), ..new.zone };
        let http_port = self.http_port;
        let http_addresses = self.http_addresses.clone();
        MesosDns { http_port, http_addresses, zone, ..new }
    }
}

/// The lines of a block for all keys that differ from their defaults. The error is as for [`MesosDns::read`].
pub fn changed(block: Tree) -> Result<Vec<String>, Vec<Diagnostic>> {
    read(block).map(|(settings, _)| settings.changed(KEYS))
}

fn read(block: Tree) -> Result<(Settings, MesosDns), Vec<Diagnostic>> {
    let block::Body { place, members } = block::members(BLOCK, block)?;
    let (moved, members): (Vec<_>, Vec<_>) =
        members.into_iter().map(as_list).partition(|member| keys::elsewhere(&member.key).is_some());
    let moved = moved.iter().filter_map(|Member { key, place, .. }| {
        let what = format!("{BLOCK}: {key} has no effect here: {}", keys::elsewhere(key)?);
        Some(Diagnostic { place: *place, what })
    });
    let mut diagnostics: Vec<Diagnostic> = moved.collect();
    match block::read(BLOCK, block::Body { place, members }, KEYS, resolve) {
        Ok(read) if diagnostics.is_empty() => return Ok(read),
        Ok(_) => {}
        Err(wrong) => diagnostics.extend(wrong),
    }
    Err(diagnostics)
}

/// `compat = "all"` is short for a list.
fn as_list(member: Member) -> Member {
    let Member { key, place, tree } = member;
    let is_short =
        key.eq_ignore_ascii_case(keys::COMPAT.name) && matches!(tree.value, Value::Text(_));
    let value = if is_short { Value::List(vec![tree.clone()]) } else { tree.value };
    Member { key, place, tree: Tree { place: tree.place, value } }
}

/// Validates the values. Each error belongs to a key.
fn resolve(settings: &Settings, errors: &mut Errors) -> MesosDns {
    let domain = errors.check(keys::DOMAIN, domain(settings.text(&keys::DOMAIN)));
    let resolvers = settings.texts_by_name(&keys::ZONE_RESOLVERS);
    let zone_resolvers = errors.check(keys::ZONE_RESOLVERS, zone_resolvers(resolvers, &domain));
    let ip_sources = errors.check(keys::IP_SOURCES, ip_sources(settings.texts(&keys::IP_SOURCES)));
    let compat = Compat::parse(settings.texts(&keys::COMPAT).iter().map(String::as_str));
    let compat = errors.check(keys::COMPAT, compat.map_err(|why| why.to_string()));
    let http_addresses = errors.addresses(settings, keys::HTTP_LISTENER);
    // All numbers are within the limits of their keys.
    let number = |key: &Key| u32::try_from(settings.whole(key)).unwrap_or(u32::MAX);
    let short = |key: &Key| u16::try_from(settings.whole(key)).unwrap_or(u16::MAX);
    let name = |key: &Key, default: &str| match settings.text(key) {
        "" => format!("{default}.{domain}"),
        name => name.to_owned(),
    };
    let zone = crate::MesosDns {
        ttl: number(&keys::TTL),
        ip_sources,
        enforce_rfc952: settings.truth(&keys::ENFORCE_RFC952),
        srv_weight: short(&keys::SRV_WEIGHT),
        soa_mname: name(&keys::SOA_MNAME, "ns1"),
        soa_rname: name(&keys::SOA_RNAME, "root.ns1"),
        soa_refresh: number(&keys::SOA_REFRESH),
        soa_retry: number(&keys::SOA_RETRY),
        soa_expire: number(&keys::SOA_EXPIRE),
        recurse_on: settings.truth(&keys::RECURSE_ON),
        set_truncate_bit: settings.truth(&keys::SET_TRUNCATE_BIT),
        udp_size: short(&keys::UDP_SIZE),
        domain,
        compat,
        ..crate::MesosDns::default()
    };
    MesosDns {
        http_port: u16::try_from(settings.whole(&keys::HTTP_PORT)).ok(),
        http_addresses,
        enumeration_on: settings.truth(&keys::ENUMERATION_ON),
        zone_resolvers,
        zone,
    }
}

/// A domain in lower case, without the last dot.
fn domain(text: &str) -> Result<String, String> {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    let domain = text.strip_suffix('.').unwrap_or(text);
    match domain.split('.').all(is_label) {
        true => Ok(domain.to_ascii_lowercase()),
        false => Err(format!(
            "{text:?} is no domain: it must have labels of up to 63 letters, digits and hyphens"
        )),
    }
}

fn ip_sources(names: &[String]) -> Result<Vec<IpSource>, String> {
    let parse = |name: &String| {
        let unknown = || format!("{name:?} is none of host, netinfo, docker, mesos");
        IpSource::parse(name).ok_or_else(unknown)
    };
    if names.is_empty() {
        return Err("it must name at least one source".to_owned());
    }
    match names.iter().enumerate().find(|(n, name)| names[..*n].contains(name)) {
        Some((_, twice)) => Err(format!("{twice:?} is listed twice")),
        None => names.iter().map(parse).collect(),
    }
}

/// The resolvers of each domain. None of these domains and the zone may be inside another one.
fn zone_resolvers(
    given: &BTreeMap<String, Vec<String>>,
    zone: &str,
) -> Result<BTreeMap<String, Vec<SocketAddr>>, String> {
    let mut resolvers = BTreeMap::new();
    for (name, addresses) in given {
        let addresses = addresses::resolvers(name, addresses).map_err(|why| format!("{why:#}"))?;
        if addresses.is_empty() {
            return Err(format!("{name} must have at least one resolver"));
        }
        resolvers.insert(domain(name)?, addresses);
    }
    let names = || resolvers.keys().map(String::as_str).chain([zone]);
    for outer in names() {
        if let Some(inner) = names().find(|inner| addresses::is_inside(inner, outer)) {
            return Err(format!("{inner} is inside {outer}"));
        }
    }
    match resolvers.contains_key(zone) {
        true => Err(format!("{zone} is the domain of the names themselves")),
        false => Ok(resolvers),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_text(text: &str) -> Result<MesosDns, Vec<String>> {
        let read = MesosDns::read(gocompat::hcl::parse(text).expect(text));
        let line = |one: Diagnostic| format!("{}: {}", one.place.line, one.what);
        read.map_err(|all| all.into_iter().map(line).collect())
    }

    #[test]
    fn the_defaults_are_those_of_mesos_dns() {
        let default = read_text("").expect("no key is required");
        assert_eq!(default.zone, crate::MesosDns::default());
        assert_eq!((default.http_port, default.http_addresses), (Some(8123), None));
        assert!(default.enumeration_on && default.zone_resolvers.is_empty());
    }

    #[test]
    fn the_zone_has_its_name_server_in_itself() {
        let zone = read_text("domain = \"Cluster.\"").expect("it is valid").zone;
        assert_eq!([&*zone.soa_mname, &zone.soa_rname], ["ns1.cluster", "root.ns1.cluster"]);
    }

    #[test]
    fn every_key_arrives() {
        let text = r#"
            domain = "DCOS.thisdc." http_port = 0 http_listener = "127.0.0.1 ::1" ttl = 0
            ip_sources = ["host", "docker"] enforce_rfc952 = true srv_record_default_weight = 2
            zone_resolvers { weave = ["172.17.0.1", "[::1]:5353"] }
            soa_mname = "a.b" soa_rname = "c@d.e" soa_refresh = 1 soa_retry = 2 soa_expire = 3
            recurse_on = false set_truncate_bit = false udp_size = 4096 enumeration_on = false
            compat = ["Q4", "Q9"]"#;
        let all = read_text(text).expect("it is valid");
        let zone = crate::MesosDns {
            domain: "dcos.thisdc".to_owned(),
            ttl: 0,
            ip_sources: ["host", "docker"].map(|name| IpSource::parse(name).unwrap()).to_vec(),
            enforce_rfc952: true,
            srv_weight: 2,
            soa_mname: "a.b".to_owned(),
            soa_rname: "c@d.e".to_owned(),
            soa_refresh: 1,
            soa_retry: 2,
            soa_expire: 3,
            listeners: Vec::new(),
            recurse_on: false,
            set_truncate_bit: false,
            udp_size: 4096,
            compat: Compat::parse(["Q4", "Q9"]).unwrap(),
        };
        assert_eq!(all.zone, zone);
        assert_eq!((all.http_port, all.http_addresses.map(|all| all.len())), (Some(0), Some(2)));
        let resolvers = ["172.17.0.1:53", "[::1]:5353"].map(|text| text.parse().unwrap());
        assert_eq!(all.zone_resolvers["weave"], resolvers);
        assert!(!all.enumeration_on);
        let short = read_text(r#"compat = "all" http_port = -1"#).expect("it is valid");
        assert_eq!((short.zone.compat, short.http_port), (Compat::parse(["all"]).unwrap(), None));
    }

    #[test]
    fn a_wrong_value_is_reported_with_its_key_and_line() {
        for (text, expected) in [
            ("ttl = -1", "1: mesos_dns: ttl is out of range; it must be between 0 and 2147483647"),
            ("http_port = 65536", "http_port is out of range"),
            ("domain = \"a_b\"", "1: mesos_dns: domain: \"a_b\" is no domain"),
            ("\ndomain = \"a..b\"", "2: mesos_dns: domain: \"a..b\" is no domain"),
            (
                "http_listener = \"unix\"",
                "http_listener: value \"unix\" is not a list of IP addresses",
            ),
            ("ip_sources = []", "ip_sources: it must name at least one source"),
            ("ip_sources = [\"rkt\"]", "\"rkt\" is none of host, netinfo, docker, mesos"),
            ("ip_sources = [\"host\", \"host\"]", "\"host\" is listed twice"),
            ("compat = [\"Q1\"]", "compat: `Q1` is neither"),
            ("zone_resolvers { a = [] }", "a must have at least one resolver"),
            ("zone_resolvers { a = [\"x\"] }", "a: \"x\" is not an IP address"),
            ("zone_resolvers { MESOS = [\"::1\"] }", "mesos is the domain of the names"),
            ("zone_resolvers { a.mesos = [\"::1\"] }", "a.mesos is inside mesos"),
            ("domain = \"b.a\" zone_resolvers { a = [\"::1\"] }", "b.a is inside a"),
            ("emumeration_on = true", "emumeration_on; did you mean enumeration_on?"),
        ] {
            let error = read_text(text).expect_err(text).join("\n");
            assert!(error.contains(expected), "{text}: {error}");
        }
        assert_eq!(read_text("ttl = -1 domain = 5 zk = \"\"").expect_err("all are wrong").len(), 3);
    }

    /// Keys that are copied from Mesos-DNS's file have an effect, or an error that says where they belong.
    #[test]
    fn every_key_of_mesos_dns_is_known_or_leads_to_its_place() {
        let all = serde_json::to_value(crate::dns_api::Config::default()).expect("text keys");
        let all = all.as_object().expect("an object").keys();
        // Neither can be set.
        for key in all.filter(|key| !matches!(key.as_str(), "SOASerial" | "File")) {
            let plain = |name: &str| name.replace('_', "").eq_ignore_ascii_case(key);
            let is_here = KEYS.iter().any(|known| plain(known.name));
            assert_ne!(is_here, keys::elsewhere(key).is_some(), "{key}");
        }
        for (text, expected) in [
            ("refreshSeconds = 60", "1: mesos_dns: refreshSeconds has no effect here: the master"),
            ("resolvers = [\"10.0.0.2\"]", "resolvers has no effect here: names of other domains"),
        ] {
            let error = read_text(text).expect_err(text).join("\n");
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn the_manual_has_each_key_with_its_default() {
        let page = include_str!("../../../docs/manual/configuration.md");
        for row in KEYS.iter().map(Key::row) {
            assert!(page.contains(&row), "configuration.md lacks {row}");
        }
    }
}
