//! Follows a host name through the aliases in our zones, to what has its records.

use crate::answer::reason::Cut;
use crate::answer::{Answer, Context, Detour};
use crate::encoded::{NodeFacts, ServiceRow};
use crate::naming::Lookup;
use crate::pick::RecordChoice;
use crate::recurse::{NameRecord, Resolution};
use crate::zone::ZoneMatch;
use dnswire::{Name, rtype};
use std::net::IpAddr;

/// The most aliases in a chain.
const DEPTH: usize = 8;

/// A name that stands for a host name.
#[derive(Clone, Copy, Default)]
pub(in crate::answer) struct Alias<'a> {
    /// The host name, in wire form.
    pub host: &'a [u8],
    pub ttl: u32,
    /// Whether the name also has records of its own: the SRV records of a service, or the TXT records of a node.
    pub has_other_records: bool,
}

/// What a host name in our zones refers to.
#[derive(Clone, Copy)]
pub(in crate::answer) enum Known<'a> {
    Node(&'a NodeFacts),
    /// A service: its instances with a tag, or all.
    Service(&'a ServiceRow, Option<u64>),
    Address(IpAddr),
}

/// Where a chain ends.
#[derive(Clone, Copy)]
pub(super) enum End<'a> {
    /// At a name in our zones that is no alias.
    Known(Known<'a>),
    /// At a name outside our zones, for which a recursor has responded.
    Foreign(&'a Resolution),
    /// At a name that we cannot resolve, or that the chain has already passed.
    Unresolved,
    /// At one more alias than a chain may have.
    TooDeep,
}

/// Aliases, of which each stands for the name of the next one.
pub(super) struct Chain<'a> {
    aliases: [Alias<'a>; DEPTH],
    length: usize,
    pub end: End<'a>,
}

impl<'a> Chain<'a> {
    /// A chain that is not followed.
    pub fn of(first: Alias<'a>) -> Chain<'a> {
        Chain { aliases: [first; DEPTH], length: 1, end: End::Unresolved }
    }

    pub fn aliases(&self) -> &[Alias<'a>] {
        &self.aliases[..self.length]
    }

    /// The last host name.
    pub fn host(&self) -> &'a [u8] {
        self.aliases[self.length - 1].host
    }

    /// Whether we know which records the last host name has. A client's own resolver may know one that ours do not.
    pub fn is_resolved(&self) -> bool {
        match self.end {
            End::Known(_) => true,
            End::Foreign(resolution) => resolution.exists,
            End::Unresolved | End::TooDeep => false,
        }
    }

    /// Length bytes are at most 63 and no letters, so wire forms can be compared without regard to case.
    fn has(&self, host: &[u8]) -> bool {
        self.aliases().iter().any(|alias| alias.host.eq_ignore_ascii_case(host))
    }
}

impl<'a> Answer<'a, '_, '_> {
    /// The chain that begins with an alias.
    pub(super) fn chain_from(&mut self, first: Alias<'a>) -> Chain<'a> {
        let mut chain = Chain::of(first);

        chain.end = loop {
            let Some(known) = self.known(chain.host()) else {
                break self.resolution(chain.host()).map_or(End::Unresolved, End::Foreign);
            };
            let Some(next) = self.alias_of(known) else { break End::Known(known) };

            if chain.has(next.host) {
                break End::Unresolved;
            }
            if chain.length == DEPTH {
                break End::TooDeep;
            }
            chain.aliases[chain.length] = next;
            chain.length += 1;
        };
        chain
    }

    /// The alias that a name is, whatever the queried type. A name with an address is none.
    pub(in crate::answer) fn alias_of(&mut self, known: Known<'a>) -> Option<Alias<'a>> {
        match known {
            Known::Node(node) if node.addresses.any.is_none() => Some(Alias {
                host: node.addresses.host.as_deref()?,
                ttl: self.context.options.node_ttl,
                has_other_records: node.text_count > 0,
            }),
            Known::Node(_) | Known::Address(_) => None,
            Known::Service(service, tag) => self.alias_of_service(service, tag),
        }
    }

    /// A name has only one CNAME record (RFC 1034 §3.6.2), so one of the host names is selected at random.
    fn alias_of_service(&mut self, service: &'a ServiceRow, tag: Option<u64>) -> Option<Alias<'a>> {
        let (service, selected) = self.select(service, tag, RecordChoice::Ip);
        if selected.matching > 0 || selected.hosts == 0 {
            return None;
        }
        let has_other_records = self.scratch.select(service, tag, RecordChoice::Srv).matching > 0;

        self.scratch.select(service, tag, RecordChoice::Host);
        let hosts = self.prefer_near(service, tag, RecordChoice::Host, selected.hosts);
        let (chunk, row) = self.scratch.pick(service)?.find(service);
        if hosts > 1 && service.has_several_hosts(tag) {
            // Only the instances of the queried name are counted.
            self.candidates = self.candidates.min(hosts);
            self.shorten(Cut::OneAlias);
        }

        // The records of the target are not counted.
        self.candidates = 0;
        Some(Alias { host: chunk.host_name(row)?, ttl: service.ttl().alias, has_other_records })
    }

    /// Whether a host name is in none of the zones that the client sees.
    pub(in crate::answer) fn is_foreign(&self, host: &[u8]) -> bool {
        let Context { encoded, viewer, .. } = self.context;
        let zone = |name: Name| encoded.zones.find_for(&name, viewer);
        matches!(Name::parse(host).map(zone), Ok(ZoneMatch::Foreign))
    }

    /// What recursors know of a host name outside our zones. If they were not queried yet, the name is noted for the slow
    /// path.
    fn resolution(&mut self, host: &[u8]) -> Option<&'a Resolution> {
        if !self.context.options.recurses || !self.is_foreign(host) {
            return None;
        }

        let found = self.context.hosts.and_then(|hosts| hosts.find(host));
        if found.is_none() {
            self.scratch.unresolved.push(host.into());
        }
        found
    }

    /// The records that recursors have for a host name outside our zones.
    pub(in crate::answer) fn foreign_records(&mut self, host: &[u8]) -> &'a [NameRecord] {
        self.resolution(host).map_or(&[], |resolution| &resolution.records)
    }

    /// What a host name refers to, if it is in our zones. Rows that are not held are noted for the slow path.
    pub(in crate::answer) fn known(&mut self, host: &[u8]) -> Option<Known<'a>> {
        let Context { encoded, viewer, .. } = self.context;
        let name = Name::parse(host).ok()?;
        let ZoneMatch::Inside(zone, before) = encoded.zones.find_for(&name, viewer) else {
            return None;
        };
        let (name, before) = zone.rewritten(&name, before).unwrap_or((name, before));
        let is_here = |named| self.is_here(named) == Ok(true);
        match zone.look_up(&name, before, rtype::ANY) {
            Lookup::Node { node, datacenter } if is_here(datacenter) => {
                let found = encoded.node(node);
                if found.is_none() && !encoded.has_all_nodes {
                    self.scratch.not_held.push(Detour::Node(node.to_vec().into()));
                }
                found.map(Known::Node)
            }
            Lookup::Rows { key, tag, datacenter } if is_here(datacenter) => {
                let found = encoded.rows(zone.number).service(key);
                if found.is_none() && !encoded.is_absent(zone.number, key) {
                    self.scratch.not_held.push(Detour::Service(zone.number, key.to_vec().into()));
                }
                let (service, tag) = encoded.selected(found?, tag);
                Some(Known::Service(service, tag))
            }
            Lookup::Address(ip) => Some(Known::Address(ip)),
            _ => None,
        }
    }
}
