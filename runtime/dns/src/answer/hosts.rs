//! Addresses that are host names: a CNAME record, and the records that we have for its target.
//!
//! | the query is for | records of the target |
//! |---|---|
//! | a service | addresses and CNAMEs with the service's TTL; at most five without EDNS |
//! | a node | all that a query for ANY would return, also TXT records, each with its own TTL |
//!
//! A target outside our zones is resolved by recursors, if there are any. The hot path only notes its name, and the
//! slow path makes the response again when it is resolved. The client has to resolve a target that is unknown or too
//! deep in a chain.

use super::reason::Cut;
use super::{Answer, Context, Detour};
use crate::encoded::{NodeFacts, ServiceRow, Target};
use crate::naming::Lookup;
use crate::pick::Want;
use crate::recurse::HostRecord;
use crate::zone::ZoneMatch;
use dnswire::{Name, Owner, Section, rtype};
use std::net::IpAddr;

/// The most targets in a chain of CNAMEs that are looked up.
const DEPTH: usize = 3;

/// The most records of a service's target in a response to a client without EDNS.
const MOST: usize = 5;

/// A host name in the response, and the aliases that led to it.
#[derive(Clone, Copy)]
struct AliasChain<'t> {
    host: &'t [u8],
    before: Option<&'t AliasChain<'t>>,
}

impl<'t> AliasChain<'t> {
    fn steps(&self) -> impl Iterator<Item = &AliasChain<'t>> {
        std::iter::successors(Some(self), |step| step.before)
    }

    /// Length bytes are at most 63 and no letters, so wire forms can be compared without regard to case.
    fn has(&self, host: &[u8]) -> bool {
        self.steps().any(|step| step.host.eq_ignore_ascii_case(host))
    }
}

/// Which records of a target may be written, and to which section.
struct TargetLimits {
    section: Section,
    /// The TTL of all records; `None` if each has its own.
    ttl: Option<u32>,
    /// How many more records may be written.
    left: usize,
    texts: bool,
}

/// What a host name in our zones refers to.
pub(super) enum Known<'a> {
    Node(&'a NodeFacts),
    /// A service: its instances with a tag, or all.
    Service(&'a ServiceRow, Option<u64>),
    Address(IpAddr),
}

impl<'a> Answer<'a, '_, '_> {
    /// Writes a service's alias: a CNAME to `host`, and the records that we have for `host`.
    pub(super) fn put_service_alias(&mut self, host: &[u8], ttl: u32) {
        self.put_alias(host, ttl, self.service_extras(Section::Answer, ttl));
    }

    /// Writes a node's alias, in the same way.
    pub(super) fn put_node_alias(&mut self, host: &[u8], ttl: u32) {
        let section = Section::Answer;
        self.put_alias(
            host,
            ttl,
            TargetLimits { section, ttl: None, left: usize::MAX, texts: true },
        );
    }

    /// Writes the glue of an SRV record whose target `host` is at offset `at`.
    pub(super) fn put_host_glue(&mut self, host: &[u8], at: usize, ttl: u32) {
        let mut limits = self.service_extras(Section::Additional, ttl);
        self.put_target(at, AliasChain { host, before: None }, &mut limits);
    }

    fn service_extras(&self, section: Section, ttl: u32) -> TargetLimits {
        let left = if self.edns.is_some() { usize::MAX } else { MOST };
        TargetLimits { section, ttl: Some(ttl), left, texts: false }
    }

    fn put_alias(&mut self, host: &[u8], ttl: u32, mut limits: TargetLimits) {
        match self.writer.record(Section::Answer, Owner::Question, rtype::CNAME, ttl, &[host]) {
            Ok(at) => self.put_target(at, AliasChain { host, before: None }, &mut limits),
            Err(_) => self.overflow(Cut::Size),
        }
    }

    /// Writes the records that we have for the chain's last host name, which is at offset `at`.
    fn put_target(&mut self, at: usize, chain: AliasChain<'_>, limits: &mut TargetLimits) {
        let owner = Owner::Earlier { at, copy: chain.host, suffix: None };
        match self.known(chain.host) {
            Some(Known::Node(node)) => self.put_node_target(owner, node, chain, limits),
            Some(Known::Service(service, tag)) => {
                self.put_service_target(owner, service, tag, chain, limits);
            }
            Some(Known::Address(ip)) => {
                self.put_extra_address(owner, ip, self.context.options.node_ttl, limits);
            }
            None => self.put_foreign_target(owner, chain.host, limits),
        }
    }

    /// Writes the records that recursors have for a host name outside our zones.
    fn put_foreign_target(&mut self, owner: Owner<'_>, host: &[u8], limits: &mut TargetLimits) {
        for record in self.foreign_records(host) {
            if !self.has_room(limits) {
                return;
            }
            let is_host = record.owner.eq_ignore_ascii_case(host);
            let owner = if is_host { owner } else { Owner::Whole(&record.owner) };
            let ttl = limits.ttl.unwrap_or(record.ttl);
            let data: [&[u8]; 1] = [&record.data];
            let written = self.writer.record(limits.section, owner, record.rtype, ttl, &data);
            self.note(written.is_ok(), limits);
        }
    }

    /// Whether a host name is in none of the zones that the client sees.
    pub(super) fn is_foreign(&self, host: &[u8]) -> bool {
        let Context { encoded, viewer, .. } = self.context;
        let zone = |name: Name| encoded.zones.find_for(&name, viewer);
        matches!(Name::parse(host).map(zone), Ok(ZoneMatch::Foreign))
    }

    /// The records that recursors have for a host name outside our zones. If they were not queried yet, there are
    /// none, and the name is noted for the slow path.
    pub(super) fn foreign_records(&mut self, host: &[u8]) -> &'a [HostRecord] {
        if !self.context.options.recurses || !self.is_foreign(host) {
            return &[];
        }
        self.context.hosts.and_then(|hosts| hosts.find(host)).unwrap_or_else(|| {
            self.scratch.unresolved.push(host.into());
            &[]
        })
    }

    /// What a host name refers to, if it is in our zones. Rows that are not held are noted for the slow path.
    pub(super) fn known(&mut self, host: &[u8]) -> Option<Known<'a>> {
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

    /// Whether there are records for the chain's last host name that the response does not have yet.
    fn has_more(&mut self, chain: AliasChain<'_>, limits: &TargetLimits) -> bool {
        match self.known(chain.host) {
            Some(Known::Node(node)) => {
                let next = node.addresses.host.as_ref().is_some_and(|next| !chain.has(next));
                let texts = limits.texts && node.text_count > 0;
                node.addresses.any.is_some() || next || texts
            }
            Some(Known::Service(service, tag)) => service.chunks.iter().any(|chunk| {
                let addresses = chunk.served_with(tag) & chunk.ip;
                addresses != 0 || chunk.hosts(tag).any(|next| !chain.has(next))
            }),
            Some(Known::Address(_)) => true,
            None => false,
        }
    }

    fn put_node_target(
        &mut self,
        owner: Owner<'_>,
        node: &NodeFacts,
        chain: AliasChain<'_>,
        limits: &mut TargetLimits,
    ) {
        let ttl = self.context.options.node_ttl;
        match (node.addresses.any, &node.addresses.host) {
            (Some(ip), _) => self.put_extra_address(owner, ip, ttl, limits),
            (None, Some(next)) => self.put_next(owner, next, ttl, chain, limits),
            (None, None) => {}
        }
        if !limits.texts {
            return;
        }
        for text in node.texts() {
            if !self.has_room(limits) {
                return;
            }
            let written = self.writer.record(limits.section, owner, rtype::TXT, ttl, &[text]);
            self.note(written.is_ok(), limits);
        }
    }

    fn put_service_target(
        &mut self,
        owner: Owner<'_>,
        service: &ServiceRow,
        tag: Option<u64>,
        chain: AliasChain<'_>,
        limits: &mut TargetLimits,
    ) {
        let (service, selected) = self.select(service, tag, Want::Ip);
        let ttl = service.ttl();
        if selected.wanted == 0 {
            self.scratch.select(service, tag, Want::Host);
            let hosts = self.prefer_near(service, tag, Want::Host, selected.hosts);
            let Some(place) = self.scratch.pick(service) else { return };
            if hosts > 1 && service.has_several_hosts(tag) {
                self.shorten_uncounted(Cut::OneAlias);
            }
            let (chunk, row) = place.find(service);
            if let Some(next) = chunk.host_name(row) {
                self.put_next(owner, next, ttl.alias, chain, limits);
            }
            return;
        }
        self.prefer_near(service, tag, Want::Ip, selected.wanted);
        let (most, mut written) = (self.most_addresses(), 0);
        while let Some(place) = self.scratch.pick(service) {
            let row = place.find(service).1;
            // The client follows an alias with a query of its own.
            let Some(ip) = row.any().filter(|_| row.target != Target::Alias) else { continue };
            if !self.scratch.is_new(service, super::service::key(ip)) {
                continue;
            }
            if written == most {
                return self.shorten_uncounted(Cut::Addresses);
            }
            if let Some(limit) = service.selection().reached(written) {
                return self.shorten_uncounted(limit);
            }
            if !self.has_room(limits) {
                return;
            }
            self.put_extra_address(owner, ip, ttl.of(ip), limits);
            written += 1;
        }
    }

    fn put_next(
        &mut self,
        owner: Owner<'_>,
        next: &[u8],
        ttl: u32,
        chain: AliasChain<'_>,
        limits: &mut TargetLimits,
    ) {
        if chain.has(next) || !self.has_room(limits) {
            return;
        }
        let ttl = limits.ttl.unwrap_or(ttl);
        let written = self.writer.record(limits.section, owner, rtype::CNAME, ttl, &[next]);
        self.note(written.is_ok(), limits);
        let Ok(at) = written else { return };
        let next = AliasChain { host: next, before: Some(&chain) };
        if chain.steps().count() < DEPTH {
            self.put_target(at, next, limits);
        } else if self.has_more(next, limits) {
            self.shorten_uncounted(Cut::Depth);
        }
    }

    fn put_extra_address(
        &mut self,
        owner: Owner<'_>,
        ip: IpAddr,
        ttl: u32,
        limits: &mut TargetLimits,
    ) {
        if self.has_room(limits) {
            let ttl = limits.ttl.unwrap_or(ttl);
            let written = self.put_address(limits.section, owner, ip, ttl);
            self.note(written, limits);
        }
    }

    /// Whether one more record may be written. Small responses have the same limit for these records as for
    /// others.
    fn has_room(&mut self, limits: &TargetLimits) -> bool {
        let is_answer = limits.section == Section::Answer;
        let written = usize::from(self.writer.count(Section::Answer));
        if is_answer && self.limit.is_small && written >= self.limit.addresses {
            self.overflow(Cut::SmallAnswer);
            return false;
        }
        if limits.left == 0 {
            self.shorten_uncounted(Cut::Target);
        }
        limits.left > 0
    }

    fn note(&mut self, written: bool, limits: &mut TargetLimits) {
        limits.left = if written { limits.left - 1 } else { 0 };
        // Additional records that do not fit do not set TC (RFC 2181 §9).
        match (limits.section, written) {
            (_, true) => self.mark_error_room(),
            (Section::Answer, false) => self.overflow(Cut::Size),
            (_, false) => self.shorten_uncounted(Cut::Additional),
        }
    }
}
