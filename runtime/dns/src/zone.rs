//! Zones: their apexes and SOA records, and finding the zone of a name.

mod hosted;

pub use hosted::Audience;
pub(crate) use hosted::{Reach, Viewer};

use crate::config::Soa;
use crate::naming::{Lookup, ResponseRules, Scheme};
use dnswire::{MAX_NAME, Name};
use hosted::HostedZones;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

/// The apex of a zone: its name, and the fields of its SOA record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Apex {
    /// Lower-cased, without the last dot.
    dotted: Box<[u8]>,
    labels: usize,
    /// The name in wire form, in its original case.
    pub(crate) wire: Box<[u8]>,
    /// The fields at the end of the SOA record: refresh, retry, expire and minimum.
    soa_tail: [u8; 16],
    /// The TTL of the SOA record and of negative responses.
    pub(crate) min_ttl: u32,
    /// Whether NS records have the servers' nodes as targets, as in Consul's zone. In other zones the target is
    /// `ns` below the apex, so that resolvers which know only this zone can find its address.
    pub(crate) names_nodes: bool,
    /// The name server, if it is not one of Consul's servers.
    pub(crate) server: Option<Arc<NameServer>>,
    /// The label that stands for the zone in its keys, if they have one.
    pub(crate) scope: Option<Box<[u8]>>,
    /// The clients that see it, if it is a hosted zone.
    audience: Option<Audience>,
}

/// The name servers that a zone names itself.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct NameServer {
    /// The one in the SOA record.
    pub primary: Host,
    /// The targets of the NS records.
    pub all: Box<[Host]>,
    /// The TTL of the NS records.
    pub ttl: u32,
    /// The mailbox in the SOA record, in wire form.
    pub mailbox: Box<[u8]>,
    /// The addresses of those that are in the zone.
    pub addresses: Box<[IpAddr]>,
}

/// The name of a name server.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Host {
    /// In wire form.
    pub name: Box<[u8]>,
    /// Below the apex, lower-cased; `None` if it is in another zone.
    pub below: Option<Box<[u8]>>,
}

/// The most NS records of a zone that names its servers itself.
pub const MAX_NAME_SERVERS: usize = 8;

/// The domain is invalid, or so long that `HEX.addr` names would not fit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a domain name, or too long to name addresses in it")]
pub struct BadDomain(pub String);

/// Labels below an apex, without those of the apex.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Labels(pub(crate) Box<[u8]>);

/// Length in wire form of `hostmaster`, the longest label that the SOA record has below the apex.
const MAX_OF_SOA: usize = 11;

impl Apex {
    /// The apex of the zone `domain`, with or without a trailing dot.
    pub fn new(domain: &str, soa: Soa) -> Result<Apex, BadDomain> {
        Apex::with_room(domain, soa, MAX_OF_SOA)
    }

    /// The same, for a zone whose names need up to `room` more bytes below the apex.
    pub fn with_room(domain: &str, soa: Soa, room: usize) -> Result<Apex, BadDomain> {
        let bad = || BadDomain(domain.to_owned());
        let mut wire = Vec::new();
        if !dnswire::to_wire(domain.as_bytes(), &mut wire) || wire.len() + room > MAX_NAME {
            return Err(bad());
        }
        let name = Name::parse(&wire).map_err(|_| bad())?;
        let mut soa_tail = [0; 16];
        let (fields, _) = soa_tail.as_chunks_mut::<4>();
        for (to, number) in fields.iter_mut().zip([soa.refresh, soa.retry, soa.expire, soa.min_ttl])
        {
            *to = number.to_be_bytes();
        }
        Ok(Apex {
            dotted: name.joined(0, name.labels()).into(),
            labels: name.labels(),
            wire: wire.into(),
            soa_tail,
            min_ttl: soa.min_ttl,
            names_nodes: false,
            server: None,
            scope: None,
            audience: None,
        })
    }

    /// Sets the name server and the mailbox of the SOA record. A name server in the zone has these addresses.
    pub fn with_server(
        self,
        name: &str,
        mailbox: &str,
        addresses: &[IpAddr],
    ) -> Result<Apex, BadDomain> {
        let all = vec![name.to_owned()];
        let primary = name.to_owned();
        let mailbox = mailbox.to_owned();
        let ttl = self.min_ttl;
        self.with_servers(&rutter_core::Authority { all, primary, mailbox }, ttl, addresses)
    }

    /// The same for several name servers, whose NS records have the TTL `ttl`. The first
    /// [`MAX_NAME_SERVERS`] are used.
    pub fn with_servers(
        mut self,
        authority: &rutter_core::Authority,
        ttl: u32,
        addresses: &[IpAddr],
    ) -> Result<Apex, BadDomain> {
        let wire = |name: &str| {
            let mut wire = Vec::new();
            let is_name = dnswire::to_wire(name.as_bytes(), &mut wire);
            is_name.then(|| wire.into_boxed_slice()).ok_or_else(|| BadDomain(name.to_owned()))
        };
        let host = |dotted: &String| {
            let name = wire(dotted)?;
            let parsed = Name::parse(&name).map_err(|_| BadDomain(dotted.clone()))?;
            let before = parsed.before_suffix(&self.dotted, self.labels);
            let below = before.filter(|before| *before > 0).map(|to| parsed.joined(0, to).into());
            Ok(Host { name, below })
        };
        let all = authority.all.iter().take(MAX_NAME_SERVERS).map(host);
        self.server = Some(Arc::new(NameServer {
            primary: host(&authority.primary)?,
            all: all.collect::<Result<_, _>>()?,
            ttl,
            mailbox: wire(&authority.mailbox)?,
            addresses: addresses.into(),
        }));
        Ok(self)
    }

    /// Gives the zone keys of its own, so that a scheme may have several zones with the same names below them, or
    /// of the same name. The scheme looks up names in which `label` stands for the apex, also the apex itself.
    pub fn scoped(self, label: &str) -> Apex {
        Apex { scope: Some(label.to_ascii_lowercase().into_bytes().into()), ..self }
    }

    /// Makes it a hosted zone: one that a client of an API has created. It is served only to its audience, and
    /// never for a name in a configured zone or in a reverse zone.
    pub fn hosted(self, audience: Audience) -> Apex {
        Apex { audience: Some(audience), ..self }
    }

    /// Its name in lower case, without the last dot.
    pub(crate) fn domain(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.dotted)
    }

    /// The bytes of its name in a message.
    pub fn wire_length(&self) -> usize {
        self.wire.len()
    }

    /// Whether a name below the apex, in lower case, is that of the zone's own name server.
    pub fn is_server(&self, below: &[u8]) -> bool {
        self.server.as_ref().is_some_and(|server| {
            let mut hosts = server.all.iter().chain([&server.primary]);
            hosts.any(|host| host.below.as_deref() == Some(below))
        })
    }

    /// Whether a dotted name can be below the apex: no label is empty or longer than 63 bytes, and the name is
    /// not too long with the apex.
    pub fn has_room_for(&self, dotted: &str) -> bool {
        let is_label = |label: &[u8]| matches!(label.len(), 1..=63);
        1 + dotted.len() + self.wire.len() <= MAX_NAME
            && dotted.as_bytes().split(|byte| *byte == b'.').all(is_label)
    }

    /// A dotted name below the apex, for the target of an SRV record. `None` if a label is empty or longer than
    /// 63 bytes, or if the name is too long with the apex.
    pub fn below(&self, dotted: &str) -> Option<Labels> {
        let labels = crate::encoded::labels(&[dotted], self.wire.len());
        (!labels.is_empty()).then_some(Labels(labels))
    }

    /// The names above the apex, without the root, with their number of labels.
    fn parents(&self) -> impl Iterator<Item = (usize, Box<[u8]>)> {
        let dots = self.dotted.iter().enumerate().filter(|(_, byte)| **byte == b'.');
        let below = (1..self.labels).rev();
        dots.zip(below).map(|((at, _), labels)| (labels, self.dotted[at + 1..].into()))
    }

    /// The five numbers of the SOA record.
    pub(crate) fn soa_numbers(&self, serial: u32) -> [u8; 20] {
        let mut numbers = [0; 20];
        numbers[..4].copy_from_slice(&serial.to_be_bytes());
        numbers[4..].copy_from_slice(&self.soa_tail);
        numbers
    }
}

/// A zone and its naming scheme.
#[derive(Debug, Clone)]
pub(crate) struct Zone {
    pub apex: Apex,
    pub scheme: Arc<dyn Scheme>,
    /// The index of the scheme, which is also that of its rows in an encoded view.
    pub number: usize,
    pub rules: ResponseRules,
}

impl Zone {
    pub fn new(apex: Apex, scheme: &Arc<dyn Scheme>, number: usize) -> Zone {
        Zone { apex, scheme: Arc::clone(scheme), number, rules: scheme.response_rules() }
    }

    /// The name that is looked up instead of `name`, if the zone has a scope or ignores some of its labels, and the
    /// number of its labels that count.
    pub fn rewritten(&self, name: &Name, before: usize) -> Option<(Name, usize)> {
        if let Some(scope) = &self.apex.scope {
            // A name without room for the scope is longer than any key.
            return Some((name.with_last(before, scope)?, before + 1));
        }
        if !self.rules.skips_asterisks {
            return None;
        }
        let shorter = name.without_asterisks(before)?;
        let before = before - (name.labels() - shorter.labels());
        Some((shorter, before))
    }

    /// What a name refers to. Its first `before` labels are below the apex; the apex itself is not looked up
    /// here.
    pub fn look_up<'n>(&self, name: &'n Name, before: usize, qtype: u16) -> Lookup<'n> {
        // No registered name has a label that contains a dot, and `[a.b]` must not match `[a][b]`.
        if before == 0 || name.has_dotted_label() {
            return Lookup::NoSuchName;
        }
        self.scheme.look_up(name, before, qtype)
    }
}

/// The zone that a name is in.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ZoneMatch<'z> {
    /// In a zone; the number is that of the labels below its apex.
    Inside(&'z Zone, usize),
    /// In `in-addr.arpa` or `ip6.arpa`.
    Reverse {
        /// Number of labels before the suffix.
        before: usize,
        /// Whether the suffix is `ip6.arpa`.
        six: bool,
    },
    /// In none of our zones.
    Foreign,
}

/// All zones. A name belongs to the most specific configured one, or else to the most specific hosted one that the
/// client sees.
#[derive(Debug, Default)]
pub(crate) struct Zones {
    /// Sorted by number of labels, longest first, then by name.
    all: Box<[Zone]>,
    /// For each number of labels that apexes have: the end of its range in `all`.
    ends: Box<[(usize, usize)]>,
    /// The names above apexes, with their number of labels, sorted.
    above: Box<[(usize, Box<[u8]>)]>,
    /// The hosted zones, which the other fields do not have.
    hosted: HostedZones,
}

impl Zones {
    /// If several configured zones have the same name, the first one is used.
    pub fn new(all: Vec<Zone>) -> Zones {
        let (hosted, mut all): (Vec<Zone>, Vec<Zone>) =
            all.into_iter().partition(|zone| zone.apex.audience.is_some());
        let order = |zone: &Zone| (std::cmp::Reverse(zone.apex.labels), zone.apex.dotted.clone());
        all.sort_by_cached_key(order);
        all.dedup_by(|next, kept| next.apex.dotted == kept.apex.dotted);
        let groups = all.chunk_by(|one, next| one.apex.labels == next.apex.labels);
        let ends = groups.scan(0, |end, group| {
            *end += group.len();
            Some((group[0].apex.labels, *end))
        });
        let mut above: Vec<(usize, Box<[u8]>)> =
            all.iter().flat_map(|zone| zone.apex.parents()).collect();
        above.sort_unstable();
        above.dedup();
        let hosted = HostedZones::new(hosted);
        Zones { ends: ends.collect(), above: above.into(), all: all.into(), hosted }
    }

    /// The zone that a name is in for a client.
    #[inline]
    pub fn find_for(&self, name: &Name, viewer: &Viewer) -> ZoneMatch<'_> {
        if viewer.is_outside() {
            return self.hosted.find(name, viewer);
        }

        match self.find(name) {
            ZoneMatch::Foreign => self.hosted.find(name, viewer),
            found => found,
        }
    }

    /// The viewer inside of the hosted zone with this scope; `None` if there is no such zone.
    pub fn inside_of(&self, scope: &str) -> Option<Viewer> {
        self.hosted.inside_of(scope.as_bytes())
    }

    /// Whether an address is in a network of any private zone.
    pub fn is_in_a_network(&self, address: IpAddr) -> bool {
        self.hosted.is_in_a_network(address)
    }

    /// The names of the configured zones, and then the names of the hosted zones that a client sees.
    pub fn names_for(&self, viewer: &Viewer) -> Vec<String> {
        let visible = self.hosted.apexes().filter(|apex| {
            Name::parse(&apex.wire).is_ok_and(|name| {
                matches!(self.find(&name), ZoneMatch::Foreign)
                    && matches!(self.hosted.find(&name, viewer), ZoneMatch::Inside(_, 0))
            })
        });
        let hosted: BTreeSet<_> = visible.map(Apex::domain).collect();

        let configured = self.all.iter().map(|zone| zone.apex.domain());
        configured.chain(hosted).map(Cow::into_owned).collect()
    }

    /// The names of the hosted zones that are never served, because they are in a configured or a reverse zone.
    pub fn hidden(&self) -> Vec<String> {
        let is_hidden = |apex: &&Apex| {
            Name::parse(&apex.wire)
                .is_ok_and(|name| !matches!(self.find(&name), ZoneMatch::Foreign))
        };
        let hidden = self.hosted.apexes().filter(is_hidden);
        hidden.map(|apex| String::from_utf8_lossy(&apex.dotted).into_owned()).collect()
    }

    /// The public hosted zones.
    pub fn public(&self) -> impl Iterator<Item = &Zone> {
        self.hosted.public()
    }

    /// Whether there is an apex of a hosted zone below `name` that a client sees.
    pub fn has_hosted_apex_below(&self, name: &Name, viewer: &Viewer) -> bool {
        self.hosted.has_apex_below(name, viewer)
    }

    /// The configured or reverse zone that a name is in.
    pub fn find(&self, name: &Name) -> ZoneMatch<'_> {
        let mut begin = 0;
        for (labels, end) in &self.ends {
            let zones = &self.all[begin..*end];
            begin = *end;
            let Some(before) = name.labels().checked_sub(*labels) else { continue };
            let suffix = name.joined(before, name.labels());
            if let Ok(at) = zones.binary_search_by(|zone| (*zone.apex.dotted).cmp(suffix)) {
                return ZoneMatch::Inside(&zones[at], before);
            }
        }
        for (six, suffix) in [(false, &b"in-addr.arpa"[..]), (true, b"ip6.arpa")] {
            if let Some(before) = name.before_suffix(suffix, 2) {
                return ZoneMatch::Reverse { before, six };
            }
        }
        ZoneMatch::Foreign
    }

    /// Whether there is an apex of a configured zone below `name`.
    pub fn has_apex_below(&self, name: &Name) -> bool {
        let key = (name.labels(), name.joined(0, name.labels()));
        self.above.binary_search_by(|(labels, above)| (*labels, &**above).cmp(&key)).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::naming::consul::{self, Consul};

    /// The result of a look-up, for comparison.
    #[derive(Debug, PartialEq)]
    enum Found {
        Inside(usize),
        Reverse { before: usize, six: bool },
        Foreign,
    }

    fn place(name: &str) -> Found {
        let config = Config {
            domain: "Corp.example".to_owned(),
            alt_domain: Some("alt.corp.example.".to_owned()),
            ..Config::default()
        };
        let scheme: Arc<dyn Scheme> = Arc::new(Consul::new(&config, "dc1"));
        let apexes = consul::apexes(&config).expect("domains").into_iter();
        let zone = |apex| Zone::new(apex, &scheme, 0);
        let zones = Zones::new(apexes.map(zone).collect());
        let mut wire = Vec::new();
        assert!(dnswire::to_wire(name.as_bytes(), &mut wire));
        match zones.find(&Name::parse(&wire).expect("a name")) {
            ZoneMatch::Inside(_, before) => Found::Inside(before),
            ZoneMatch::Reverse { before, six } => Found::Reverse { before, six },
            ZoneMatch::Foreign => Found::Foreign,
        }
    }

    #[test]
    fn the_longer_domain_is_tried_first() {
        for (name, expected) in [
            ("web.service.CORP.example", Found::Inside(2)),
            ("corp.example", Found::Inside(0)),
            ("web.service.alt.corp.example", Found::Inside(2)),
            ("xcorp.example", Found::Foreign),
            ("example", Found::Foreign),
            ("4.3.2.1.IN-ADDR.arpa", Found::Reverse { before: 4, six: false }),
            ("1.0.ip6.arpa", Found::Reverse { before: 2, six: true }),
        ] {
            assert_eq!(place(name), expected, "{name}");
        }
    }

    #[test]
    fn a_domain_must_be_a_name() {
        let long = "d.".repeat(106);
        let longer = "d.".repeat(107);
        let apexes = |domain: &str| {
            let config = Config { domain: domain.to_owned(), ..Config::default() };
            consul::apexes(&config).map(|_| ())
        };
        assert!(apexes(&long).is_ok());
        for bad in ["", ".", "a..b", &longer] {
            assert_eq!(apexes(bad), Err(BadDomain(bad.to_owned())));
        }
    }

    #[test]
    fn of_many_zones_the_most_specific_one_is_found() {
        let scheme: Arc<dyn Scheme> = Arc::new(Consul::new(&Config::default(), "dc1"));
        let names = ["b", "a.b", "c.b", "a", "x.a.b", "A.b"];
        let zones = names.iter().enumerate().map(|(number, name)| {
            let apex = Apex::new(name, Soa::default()).expect("a name");
            Zone::new(apex, &scheme, number)
        });
        let zones = Zones::new(zones.collect());
        let name = |name: &str| {
            let mut wire = Vec::new();
            assert!(dnswire::to_wire(name.as_bytes(), &mut wire));
            Name::parse(&wire).expect("a name")
        };
        for (queried, expected) in [
            ("b", Some((0, 0))),
            ("a.b", Some((1, 0))),
            ("w.a.b", Some((1, 1))),
            ("w.x.a.b", Some((4, 1))),
            ("z.b", Some((0, 1))),
            ("w.c.b", Some((2, 1))),
            ("b.a", Some((3, 1))),
            ("c", None),
        ] {
            let found = match zones.find(&name(queried)) {
                ZoneMatch::Inside(zone, before) => Some((zone.number, before)),
                _ => None,
            };
            assert_eq!(found, expected, "{queried}");
        }
        for (queried, expected) in
            [("a.b", true), ("b", true), ("c.b", false), ("a", false), ("x", false)]
        {
            assert_eq!(zones.has_apex_below(&name(queried)), expected, "{queried}");
        }
    }
}
