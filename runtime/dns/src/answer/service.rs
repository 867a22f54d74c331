//! Services: addresses, or SRV records with their glue.
//!
//! Glue is what the additional section says about the target of an SRV record: its addresses and its node's TXT records.
//! It is written after all SRV records, so room for it is reserved while they are selected.
//!
//! A *small* response is a UDP response of at most 512 bytes. An *extended error* (RFC 8914) tells the client why
//! records are missing.

mod near;

use super::hosts::Known;
use super::reason::{Cut, Why};
use super::{Answer, Detour, Reply};
use crate::encoded::{CONSUL, Row, ServiceRow, Target, above, port_of};
use crate::pick::{Accepted, RecordChoice, Selected};
use dnswire::{Mark, Owner, Section, rcode, rtype};
use rutter_core::Absence;
use std::net::IpAddr;

/// A number that identifies an address.
pub(super) fn key(ip: IpAddr) -> u128 {
    match ip {
        // IPv4-mapped addresses (::ffff:0:0/96) are never addresses of instances.
        IpAddr::V4(v4) => 0xFFFF_0000_0000 | u128::from(v4.to_bits()),
        IpAddr::V6(v6) => v6.to_bits(),
    }
}

/// Set in the hashes of glue, so that duplicate detection does not confuse them with the hashes of records.
const GLUE: u128 = 1 << 127;

/// Length of a record's type, class, TTL and data length fields.
const RECORD_FIELDS: usize = 10;

/// Length of an SRV record's priority, weight and port, which precede its target.
const SRV_FIELDS: usize = 6;

/// Length of a compression pointer.
const POINTER: usize = 2;

/// The first offset that the 14 bits of a compression pointer cannot reach (RFC 1035 §4.1.4).
const POINTER_REACH: usize = 0x4000;

impl<'a> Answer<'a, '_, '_> {
    /// Answers a query for a service. `scheme` is the index of a naming scheme, such as Consul's, and `key` is the
    /// service's name in that scheme. Returns a `Detour` if the slow path must first add the rows to the table.
    ///
    /// Inlined, because moving `self` costs as much as a look-up.
    #[inline(always)]
    pub(super) fn service<'k>(
        mut self,
        scheme: usize,
        key: &'k [u8],
        tag: &[u8],
    ) -> Result<Reply, Detour<'k>> {
        let encoded = self.context.encoded;
        let service = match encoded.rows(scheme).service(key) {
            Some(service) => service,
            None if encoded.is_absent(scheme, key) => return self.no_such_service(scheme, key),
            None => return Err(Detour::Service(scheme, key.into())),
        };

        let choice = RecordChoice::of(self.question.qtype, scheme);
        let names_port = port_of(tag).is_some();
        let (service, tag) = encoded.selected(service, tag);
        let (service, selected) = self.select(service, tag, choice);
        self.candidates = selected.matching;

        if selected.served == 0 {
            // An empty row stands for a service that DNS clients may not read, or that an agent knows to be absent.
            if encoded.rows(scheme).service(key).is_some_and(|row| row.chunks.is_empty()) {
                return self.no_such_service(scheme, key);
            }

            self.explain_empty(service, tag, choice);
            if names_port && self.why == Why::Empty(Absence::NoSuchTag) {
                self.why = Why::Empty(Absence::NoSuchPort);
            }

            // NXDOMAIN would tell resolvers that no name below this one exists either (RFC 8020).
            let is_empty_non_terminal = tag.is_some_and(|tag| has_tag_below(service, tag))
                || encoded.rows(scheme).has_key_below(key) == Some(true);
            return Ok(if is_empty_non_terminal {
                self.no_data(Absence::OnlyBelow)
            } else {
                self.no_such_name(Absence::NoSuchService)
            });
        }

        match choice {
            RecordChoice::V4 | RecordChoice::V6 | RecordChoice::Ip if selected.matching > 0 => {
                self.candidates = self.prefer_near(service, tag, choice, selected.matching);
                self.put_addresses(service, choice);
                self.put_apex_records_for_any();
            }
            RecordChoice::Srv if selected.matching > 0 => match encoded.enough_near {
                None => self.put_targets(service),
                Some(_) => self.put_targets_near_first(service, tag),
            },
            // If this guard holds, `put_one_alias` has written the response.
            _ if selected.hosts > 0 && self.put_one_alias(service, tag, selected.hosts) => {}
            // Outside of Consul's zone, a name without addresses answers with its SRV records instead.
            RecordChoice::Ip if scheme != CONSUL && service.matching(RecordChoice::Srv) > 0 => {
                self.candidates = self.scratch.select(service, tag, RecordChoice::Srv).matching;
                self.put_targets(service);
            }
            _ => {
                self.explain_type(service, tag, choice);
                let absence = self.reason_for_no_data(service, tag, choice);
                return Ok(self.no_data(absence));
            }
        }
        Ok(self.finish(rcode::NOERROR, true))
    }

    /// Answers for a service whose instances have only host names; returns false if one has an address.
    #[inline(never)]
    fn put_one_alias(&mut self, service: &'a ServiceRow, tag: Option<u64>, hosts: u32) -> bool {
        let matching = std::mem::replace(&mut self.candidates, hosts);
        let Some(alias) = self.alias_of(Known::Service(service, tag)) else {
            self.candidates = matching;
            return false;
        };

        self.put_service_alias(alias);
        true
    }

    /// The reason for an empty response if no instance has the wanted records.
    fn reason_for_no_data(
        &mut self,
        service: &ServiceRow,
        tag: Option<u64>,
        choice: RecordChoice,
    ) -> Absence {
        let addresses = self.scratch.select(service, tag, RecordChoice::Ip);
        let has_addresses = addresses.matching > 0 || addresses.hosts > 0;
        match choice {
            RecordChoice::Nothing => Absence::NoSuchType,
            RecordChoice::Srv if has_addresses => Absence::OnlyAddresses,
            _ if !has_addresses
                && self.scratch.select(service, tag, RecordChoice::Srv).matching > 0 =>
            {
                Absence::OnlyServices
            }
            RecordChoice::V4 => Absence::NoIpv4,
            RecordChoice::V6 => Absence::NoIpv6,
            RecordChoice::Ip | RecordChoice::Srv => Absence::NoAddress,
            RecordChoice::Host => Absence::NoHostName,
        }
    }

    /// Answers a query for a service by a name that only has SRV records.
    pub(super) fn service_without_records<'k>(
        mut self,
        scheme: usize,
        key: &'k [u8],
        tag: &[u8],
    ) -> Result<Reply, Detour<'k>> {
        let encoded = self.context.encoded;
        let tag = (!tag.is_empty()).then(|| encoded.tag(tag));
        match encoded.rows(scheme).service(key) {
            Some(service) if self.select(service, tag, RecordChoice::Nothing).1.served > 0 => {
                Ok(self.no_data(Absence::NoSuchType))
            }
            None if !encoded.is_absent(scheme, key) => Err(Detour::Service(scheme, key.into())),
            _ => self.no_such_service(scheme, key),
        }
    }

    /// Selects the instances that match the tag and the record type. If the service serves no instance with the tag,
    /// selects from its fallback rows instead. Returns the rows that were used, and the counts of the selection.
    pub(super) fn select<'s>(
        &mut self,
        service: &'s ServiceRow,
        tag: Option<u64>,
        choice: RecordChoice,
    ) -> (&'s ServiceRow, Selected) {
        let selected = self.scratch.select(service, tag, choice);
        if selected.served > 0 {
            return (service, selected);
        }

        match service.fallback() {
            Some(fallback) => (fallback, self.scratch.select(fallback, tag, choice)),
            None => (service, selected),
        }
    }

    /// Answers for a key without rows: NODATA if there are names below it.
    fn no_such_service(self, scheme: usize, key: &[u8]) -> Result<Reply, Detour<'static>> {
        let is_empty_non_terminal = self.context.encoded.rows(scheme).has_key_below(key);
        // `_tcp` may be a service. Otherwise it may be the parent of names such as `_web._tcp` (RFC 2782), for
        // any tag; the existing tags are not searched.
        let may_be_tag = || key.starts_with(b"_") && self.question.name.label(0) == key;
        if is_empty_non_terminal.unwrap_or_else(may_be_tag) {
            Ok(self.no_data(Absence::OnlyBelow))
        } else {
            self.unknown(Absence::NoSuchService)
        }
    }

    /// Writes each different address once, in random order, up to the limits.
    fn put_addresses(&mut self, service: &ServiceRow, choice: RecordChoice) {
        let max_addresses = self.most_addresses();
        let ttl = service.ttl();

        // Where each of the first records begins, so that a small response can be cut back below.
        let mut marks: [Option<Mark>; 8] = [None; 8];
        let mut written = 0;
        if self.scratch.obey_weights(service) {
            self.shorten(Cut::Weights);
        }

        while let Some(place) = self.scratch.pick(service) {
            let (_, row) = place.find(service);
            let Some(ip) = row.address(choice) else { continue };
            if !self.scratch.is_new(service, key(ip)) {
                continue;
            }

            if written == max_addresses {
                self.shorten(Cut::Addresses);
                break;
            }
            let mark = self.writer.mark();
            if written == self.limit.addresses {
                self.overflow(self.size_limit());
                break;
            }
            if !self.put_address(Section::Answer, Owner::Question, ip, ttl.of(ip)) {
                self.overflow(Cut::Size);
                break;
            }

            self.mark_error_room();
            if let Some(slot) = marks.get_mut(written) {
                *slot = Some(mark);
            }
            written += 1;
        }

        // A small response must also fit without compression, because forwarders may encode it again.
        if self.overflowed && self.limit.is_small {
            while written > 1 && self.writer.uncompressed_length() > super::SMALL {
                written -= 1;
                let Some(Some(mark)) = marks.get(written) else { break };
                self.writer.back_to(*mark);
                self.overflow_again();
            }
        }
    }

    /// The configured limit on the number of addresses.
    pub(super) fn most_addresses(&self) -> usize {
        match self.context.options.a_record_limit {
            0 => usize::MAX,
            limit => limit,
        }
    }

    /// Writes SRV records in random order, as many as fit with their glue, then the glue.
    pub(super) fn put_targets(&mut self, service: &'a ServiceRow) {
        self.scratch.accepted.clear();
        let ttl = service.ttl().srv;
        let selection = service.selection();

        // The bytes that are reserved for glue, and the length that the message would have without compression.
        let mut glue_size = 0;
        let mut plain = self.writer.uncompressed_length();

        let owner_length = self.question.name.wire_length();
        let head =
            RECORD_FIELDS + if self.context.options.compresses { POINTER } else { owner_length };

        while let Some(place) = self.scratch.pick(service) {
            let (chunk, row) = place.find(service);
            if !self.scratch.is_new(service, u128::from(row.identity)) {
                continue;
            }
            if let Some(limit) = selection.reached(self.scratch.accepted.len()) {
                self.shorten(limit);
                break;
            }

            let (numbers, labels) = chunk.srv_data(row);
            // A host name is complete. All other targets are relative to the domain.
            let rest = if row.target == Target::Host { &[] } else { self.original_domain() };
            let target_at = self.writer.length() + head + SRV_FIELDS;
            let is_repeated = self.has_glue_of(labels, row);
            let glue =
                if is_repeated { Glue::NONE } else { self.glue(labels.len(), row, target_at) };
            let data = numbers.len() + labels.len() + rest.len();
            let size = head + data;
            let fits = size + glue_size + glue.size <= self.writer.room();

            let is_first = self.scratch.accepted.is_empty();
            if self.scratch.accepted.len() == self.limit.targets {
                self.overflow(self.size_limit());
                break;
            }
            // The first record is written even if its glue does not fit.
            if !fits && !is_first {
                self.overflow(Cut::Size);
                break;
            }

            let before = self.writer.mark();
            let parts = [numbers, labels, rest];
            let owner = Owner::Question;
            if self.writer.record(Section::Answer, owner, rtype::SRV, ttl, &parts).is_err() {
                self.overflow(Cut::Size);
                break;
            }

            plain += owner_length + RECORD_FIELDS + data + glue.plain;
            glue_size += if fits { glue.size } else { 0 };
            let accepted =
                Accepted { at: place, target_at, plain, before, glue: fits, is_repeated };
            self.scratch.accepted.push(accepted);

            if !fits {
                // A single record is complete; only its glue is missing.
                if !self.has_more_targets(service) {
                    self.shorten_uncounted(Cut::Additional);
                }
                self.overflow(Cut::Size);
                break;
            }
        }

        self.cut_small();
        self.mark_error_room_for_targets();
        self.put_apex_records_for_any();
        for nth in 0..self.scratch.accepted.len() {
            self.put_glue(service, nth);
        }
    }

    /// Whether an earlier SRV record has the same target and addresses, and remembers this record's glue for later
    /// calls. Only zones other than Consul's are checked, because their instances may share a target.
    fn has_glue_of(&mut self, labels: &[u8], row: &Row) -> bool {
        if row.target != Target::Labels {
            return false;
        }

        let hash = self.context.encoded.hash((labels, row.v4, row.v6));
        let is_new = self.scratch.notes(GLUE | u128::from(hash));
        !is_new
    }

    /// Whether there are more different targets that were not selected yet.
    fn has_more_targets(&mut self, service: &ServiceRow) -> bool {
        while let Some(place) = self.scratch.pick(service) {
            let (_, row) = place.find(service);
            if self.scratch.is_new(service, u128::from(row.identity)) {
                return true;
            }
        }
        false
    }

    /// Whether an earlier SRV record has the same target, so that its address is written already.
    fn repeats_target(&self, service: &ServiceRow, nth: usize) -> bool {
        let target = |accepted: &Accepted| {
            let (chunk, row) = accepted.at.find(service);
            chunk.srv_data(row).1
        };
        let same = target(&self.scratch.accepted[nth]);
        let mut before = self.scratch.accepted[..nth].iter();
        before.any(|accepted| target(accepted).eq_ignore_ascii_case(same))
    }

    /// Whether an earlier SRV record is on the same node, so that its TXT records are written already.
    fn repeats_node(&self, service: &ServiceRow, nth: usize) -> bool {
        let row = |accepted: &Accepted| accepted.at.find(service).1;
        let same = row(&self.scratch.accepted[nth]);
        let before = self.scratch.accepted[..nth].iter().map(row);
        let mut with_texts = before.filter(|row| row.target != Target::Host && row.any.is_some());
        with_texts.any(|row| *row.node.target == *same.node.target)
    }

    /// Removes records from a shortened small response until it fits without compression, too.
    fn cut_small(&mut self) {
        if !(self.overflowed && self.limit.is_small) {
            return;
        }

        // At least one record stays.
        while let [_, .., last] = self.scratch.accepted[..] {
            if last.plain <= super::SMALL {
                break;
            }
            self.writer.back_to(last.before);
            self.scratch.accepted.pop();
            self.overflow_again();
        }
    }

    /// Reserves space for an extended error before the glue, or else before the last SRV record.
    fn mark_error_room_for_targets(&mut self) {
        self.mark_error_room();
        if self.overflowed
            && let [_, .., last] = &self.scratch.accepted[..]
        {
            let before = last.before;
            self.mark_error_room_before(before);
        }
    }

    /// The limit that bounds the number of records.
    pub(super) fn size_limit(&self) -> Cut {
        if self.limit.is_small { Cut::SmallAnswer } else { Cut::Size }
    }

    /// Size of a row's glue, if its target has labels of this length and is at offset `target_at`.
    fn glue(&self, labels: usize, row: &Row, target_at: usize) -> Glue {
        let Some(any) = row.any() else { return Glue::NONE };
        let domain = self.original_domain().len();

        // An earlier name is repeated as a pointer if one reaches it. Otherwise its labels are written again, followed by
        // a pointer to the domain or, without compression, by the domain itself.
        let tail = if self.context.options.compresses { POINTER } else { domain };
        let is_reachable = self.context.options.compresses && target_at < POINTER_REACH;
        let repeated_name_size = |labels: usize| if is_reachable { POINTER } else { labels + tail };
        let address_size = |ip: IpAddr| if ip.is_ipv4() { 4 } else { 16 };

        let mut glue = Glue {
            size: repeated_name_size(labels) + RECORD_FIELDS + address_size(any),
            plain: labels + domain + RECORD_FIELDS + address_size(any),
        };
        if let Some(other) = row.other() {
            glue.size += repeated_name_size(labels) + RECORD_FIELDS + address_size(other);
            glue.plain += labels + domain + RECORD_FIELDS + address_size(other);
        }

        if self.has_texts(row) {
            let node = row.node.target.len();
            let owner = match row.target {
                Target::Node => repeated_name_size(node),
                _ => node + tail,
            };
            for text in row.node.texts() {
                glue.size += owner + RECORD_FIELDS + text.len();
                glue.plain += node + domain + RECORD_FIELDS + text.len();
            }
        }
        glue
    }

    /// Whether a node's TXT records are added: only if the node has a name in the zone.
    fn has_texts(&self, row: &Row) -> bool {
        self.context.options.adds_node_meta
            && !row.node.target.is_empty()
            && row.target != Target::Labels
    }

    /// Writes the glue of the nth SRV record. Records may share glue, so glue that does not fit is not missing
    /// if an earlier record wrote it already.
    fn put_glue(&mut self, service: &'a ServiceRow, nth: usize) {
        let accepted = self.scratch.accepted[nth];
        let (chunk, row) = accepted.at.find(service);
        let at = accepted.target_at;
        let domain = self.domain_at();
        let ttl = service.ttl().srv;

        if let Some(host) = chunk.host_name(row) {
            let was_short = self.is_short();
            self.put_host_glue(host, at, ttl);
            // Nothing is missing after all, because an earlier record has the same glue.
            if !was_short && self.is_short() && self.repeats_target(service, nth) {
                self.why = Why::Complete;
            }
            return;
        }

        let Some(any) = row.any() else { return };
        if accepted.is_repeated {
            return;
        }

        let owner = Owner::Earlier { at, copy: chunk.srv_data(row).1, suffix: Some(domain) };
        // Its space was reserved, but the glue of an earlier host name may have used it.
        let is_whole = self.put_address(Section::Additional, owner, any, ttl)
            && row.other().is_none_or(|ip| self.put_address(Section::Additional, owner, ip, ttl));
        if is_whole {
            self.mark_error_room();
        } else if !self.is_short() && !self.repeats_target(service, nth) {
            self.shorten_uncounted(Cut::Additional);
        }

        if !accepted.glue || !self.has_texts(row) {
            return;
        }
        let node = &row.node;
        let owner = match row.target {
            Target::Node => owner,
            _ => Owner::Prefixed(&node.target, domain),
        };
        let is_whole = self.put_texts(Section::Additional, owner, node, ttl, usize::MAX);
        if !is_whole && !self.is_short() && !self.repeats_node(service, nth) {
            self.shorten_uncounted(Cut::Additional);
        }
    }
}

/// Whether a served instance has a tag that ends in `.TAG`. For example, the tag `a.b` makes `b.web` an existing name.
fn has_tag_below(service: &ServiceRow, tag: u64) -> bool {
    service.chunks.iter().any(|chunk| chunk.served_with(Some(above(tag))) != 0)
}

/// Size of glue in bytes, as written and without compression.
struct Glue {
    size: usize,
    plain: usize,
}

impl Glue {
    const NONE: Glue = Glue { size: 0, plain: 0 };
}
