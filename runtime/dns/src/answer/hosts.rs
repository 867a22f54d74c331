//! Addresses that are host names: CNAME records, and the records of the queried type that their target has.
//!
//! A name with a CNAME record may have no other records (RFC 1034 §3.6.2), so a cache that holds one answers every type
//! from it. But a service also has SRV records, and a node may have TXT records. No cache may keep the CNAME of such a name:
//!
//! | the client | gets |
//! |---|---|
//! | a caching resolver, if we can resolve the target | the target's records under the name itself |
//! | any other | the CNAME record with a TTL of 0 |
//!
//! A TTL of 0 is not enough for resolvers, because Unbound uses such a record for the rest of the second.
//!
//! A target outside our zones is resolved by recursors, if there are any. The hot path only notes its name, and the slow path
//! makes the response again when it is resolved. Decision 0071.

mod chain;

pub(super) use chain::{Alias, Known};

use super::Answer;
use super::reason::Cut;
use crate::encoded::{NodeFacts, ServiceRow, Target};
use crate::pick::RecordChoice;
use crate::recurse::Resolution;
use chain::{Chain, End};
use dnswire::{Owner, Section, rtype};
use std::net::IpAddr;

/// The most addresses of a service's target in a response to a client without EDNS.
const MOST: usize = 5;

/// Where and how the records of a chain are written.
struct Output<'a> {
    section: Section,
    /// The owner of the next record.
    owner: Owner<'a>,
    /// The type of the target's records; ANY for its addresses of both families.
    qtype: u16,
    /// The TTL of all records; `None` if each has its own.
    ttl: Option<u32>,
    /// Whether CNAME records are left out, so that the owner stays.
    is_flat: bool,
    /// The shortest TTL of those that were left out.
    longest_ttl: u32,
    /// How many records of the target were written, and how many may be.
    written: usize,
    most: usize,
}

impl<'a> Output<'a> {
    fn answer(qtype: u16) -> Output<'a> {
        Output {
            section: Section::Answer,
            owner: Owner::Question,
            qtype,
            ttl: None,
            is_flat: false,
            longest_ttl: u32::MAX,
            written: 0,
            most: usize::MAX,
        }
    }

    /// The TTL to send for a record that has this one.
    fn ttl_for(&self, own: u32) -> u32 {
        self.ttl.unwrap_or(own).min(self.longest_ttl)
    }

    /// The addresses that are wanted.
    fn choice(&self) -> RecordChoice {
        match self.qtype {
            rtype::A => RecordChoice::V4,
            rtype::AAAA => RecordChoice::V6,
            rtype::ANY => RecordChoice::Ip,
            _ => RecordChoice::Nothing,
        }
    }
}

impl<'a> Answer<'a, '_, '_> {
    /// Answers for a service that is an alias. All records have the service's TTL, as in Consul.
    #[inline(never)]
    pub(super) fn put_service_alias(&mut self, alias: Alias<'a>) {
        let output = Output {
            ttl: Some(alias.ttl),
            most: self.most_of_target(),
            ..Output::answer(self.question.qtype)
        };
        self.put_alias(alias, output);
    }

    /// Answers for a node that is an alias. Each record has its own TTL.
    #[inline(never)]
    pub(super) fn put_node_alias(&mut self, alias: Alias<'a>) {
        self.put_alias(alias, Output::answer(self.question.qtype));
    }

    /// Writes the glue of an SRV record whose target `host` is at offset `at`.
    #[inline(never)]
    pub(super) fn put_host_glue(&mut self, host: &'a [u8], at: usize, ttl: u32) {
        let mut output = Output {
            section: Section::Additional,
            owner: Owner::Earlier { at, copy: host, suffix: None },
            ttl: Some(ttl),
            most: self.most_of_target(),
            ..Output::answer(rtype::ANY)
        };

        // The SRV record stands in the place of the first alias.
        let candidates = std::mem::take(&mut self.candidates);
        let chain = self.chain_from(Alias { host, ttl, has_other_records: false });
        self.candidates = candidates;

        if chain.aliases()[1..].iter().all(|alias| self.put_link(alias, &mut output)) {
            self.put_end(&chain, &mut output);
        }
    }

    fn most_of_target(&self) -> usize {
        if self.edns.is_some() { usize::MAX } else { MOST }
    }

    fn put_alias(&mut self, first: Alias<'a>, mut output: Output<'a>) {
        let is_for_resolver = self.question.edns.is_some_and(|edns| edns.wants_dnssec);
        let hides = |alias: &Alias<'_>| is_for_resolver && alias.has_other_records;

        // A query for the CNAME record itself is not followed (RFC 1034 §4.3.2). Nor is one for SRV records, because
        // recursors are then asked for glue.
        let chain = match self.question.qtype {
            rtype::CNAME | rtype::SRV if !hides(&first) => Chain::of(first),
            _ => self.chain_from(first),
        };

        for alias in chain.aliases() {
            output.is_flat |= hides(alias) && chain.is_resolved();
            if !self.put_link(alias, &mut output) {
                return;
            }
        }

        self.put_end(&chain, &mut output);
        self.put_soa_if_empty();
    }

    /// Writes the CNAME record of an alias, unless the output is flat. Returns false if it does not fit.
    fn put_link(&mut self, alias: &Alias<'a>, output: &mut Output<'a>) -> bool {
        let ttl = output.ttl_for(alias.ttl);
        if output.is_flat {
            output.longest_ttl = ttl;
            return true;
        }

        let ttl = if alias.has_other_records { 0 } else { ttl };
        let written =
            self.writer.record(output.section, output.owner, rtype::CNAME, ttl, &[alias.host]);
        let Ok(at) = written else {
            self.on_full(output);
            return false;
        };

        self.mark_link_room(output);
        output.owner = Owner::Earlier { at, copy: alias.host, suffix: None };
        true
    }

    /// An extended error may take the place of glue, but not that of a record which a chain needs.
    fn mark_link_room(&mut self, output: &Output<'_>) {
        if output.section == Section::Answer && output.written <= 1 {
            self.error_mark = None;
        }
        self.mark_error_room();
    }

    fn put_end(&mut self, chain: &Chain<'a>, output: &mut Output<'a>) {
        let node_ttl = self.context.options.node_ttl;

        match chain.end {
            End::Known(Known::Node(node)) => self.put_node_target(node, output),
            End::Known(Known::Service(service, tag)) => {
                self.put_service_target(service, tag, output)
            }
            End::Known(Known::Address(ip)) => {
                let own_type = if ip.is_ipv4() { rtype::A } else { rtype::AAAA };
                if output.qtype == own_type || output.qtype == rtype::ANY {
                    self.put_target_address(ip, node_ttl, output);
                }
            }
            End::Foreign(resolution) => self.put_foreign_target(chain.host(), resolution, output),
            End::Unresolved => {}
            End::TooDeep if output.section == Section::Answer => self.cut_chain(Cut::Depth),
            End::TooDeep => self.shorten_uncounted(Cut::Depth),
        }
    }

    fn put_node_target(&mut self, node: &NodeFacts, output: &mut Output<'a>) {
        let ttl = self.context.options.node_ttl;
        let address = match output.choice() {
            RecordChoice::V4 => node.addresses.v4.map(IpAddr::V4),
            RecordChoice::V6 => node.addresses.v6.map(IpAddr::V6),
            RecordChoice::Ip => node.addresses.any,
            _ => None,
        };
        if let Some(ip) = address {
            self.put_target_address(ip, ttl, output);
        }

        // As in Consul, ANY has the TXT records for a node, but not for a service.
        if output.qtype == rtype::TXT || output.qtype == rtype::ANY && output.ttl.is_none() {
            for text in node.texts() {
                if !self.put_target_record(rtype::TXT, ttl, text, output) {
                    return;
                }
            }
        }
    }

    fn put_service_target(
        &mut self,
        service: &ServiceRow,
        tag: Option<u64>,
        output: &mut Output<'a>,
    ) {
        let choice = output.choice();
        let (service, selected) = self.select(service, tag, choice);
        if choice == RecordChoice::Nothing || selected.matching == 0 {
            return;
        }

        self.prefer_near(service, tag, choice, selected.matching);
        if self.scratch.obey_weights(service) {
            self.shorten_uncounted(Cut::Weights);
        }
        while let Some(place) = self.scratch.pick(service) {
            let row = place.find(service).1;
            // The client follows an alias of Route 53 with a query of its own.
            if row.target == Target::Alias {
                continue;
            }
            let Some(ip) = row.address(choice) else { continue };
            if !self.scratch.is_new(service, super::service::key(ip)) {
                continue;
            }

            if output.written == self.most_addresses() {
                return self.shorten_uncounted(Cut::Addresses);
            }
            if let Some(limit) = service.selection().reached(output.written) {
                return self.shorten_uncounted(limit);
            }
            if !self.put_target_address(ip, service.ttl().of(ip), output) {
                return;
            }
        }
    }

    /// Writes the records that recursors have for a host name, with the CNAME records that lead to them.
    fn put_foreign_target(
        &mut self,
        host: &[u8],
        resolution: &'a Resolution,
        output: &mut Output<'a>,
    ) {
        let mut name = host;
        for _ in 0..resolution.records.len() {
            let Some(record) = resolution.of(name).find(|it| it.rtype == rtype::CNAME) else {
                break;
            };
            let alias = Alias { host: &record.data, ttl: record.ttl, has_other_records: false };
            if !self.put_link(&alias, output) {
                return;
            }
            name = alias.host;
        }

        // The recursors were asked for glue, which does not answer a query for another type.
        let is_asked =
            output.section != Section::Answer || !matches!(output.qtype, rtype::CNAME | rtype::SRV);
        for record in resolution.of(name).filter(|it| is_asked && it.rtype != rtype::CNAME) {
            if !self.put_target_record(record.rtype, record.ttl, &record.data, output) {
                return;
            }
        }
    }

    fn put_target_address(&mut self, ip: IpAddr, ttl: u32, output: &mut Output<'a>) -> bool {
        match ip {
            IpAddr::V4(v4) => self.put_target_record(rtype::A, ttl, &v4.octets(), output),
            IpAddr::V6(v6) => self.put_target_record(rtype::AAAA, ttl, &v6.octets(), output),
        }
    }

    /// Writes a record of the chain's last name. Returns false if a limit is reached.
    ///
    /// The limits on the number of records select among instances, so CNAME records do not count for them.
    fn put_target_record(
        &mut self,
        rtype: u16,
        ttl: u32,
        data: &[u8],
        output: &mut Output<'a>,
    ) -> bool {
        let is_answer = output.section == Section::Answer;
        if is_answer && self.limit.is_small && output.written >= self.limit.addresses {
            self.overflow(Cut::SmallAnswer);
            return false;
        }
        if output.written >= output.most {
            self.shorten_uncounted(Cut::Target);
            return false;
        }

        let ttl = output.ttl_for(ttl);
        if self.writer.record(output.section, output.owner, rtype, ttl, &[data]).is_err() {
            self.on_full(output);
            return false;
        }

        output.written += 1;
        self.mark_link_room(output);
        true
    }

    /// Notes that a record does not fit.
    fn on_full(&mut self, output: &Output<'_>) {
        match output.section {
            Section::Answer if output.written == 0 => self.cut_chain(Cut::Size),
            Section::Answer => self.overflow(Cut::Size),
            // Additional records that do not fit do not set TC (RFC 2181 §9).
            _ => self.shorten_uncounted(Cut::Additional),
        }
    }

    /// Notes that a chain ends before its records. That sets TC whatever the configuration says (RFC 2181 §9), because a
    /// program would take the response for a name without an address.
    pub(super) fn cut_chain(&mut self, by: Cut) {
        self.is_chain_cut = true;
        self.error_mark = None;
        self.overflow(by);
    }
}
