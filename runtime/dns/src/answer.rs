//! Makes the response to a query: a pure function of an encoded view, without await, lock or allocation.
//!
//! | the queried name | is answered by |
//! |---|---|
//! | outside all zones | REFUSED, or the recursors |
//! | the apex of a zone, or a name that does not exist | `authority` |
//! | a service | `service` |
//! | any name in a zone with a scope, such as a Cloud Map namespace | `scoped` |
//! | a node, an address | `node` |
//! | a prepared query | `query` |
//! | a reverse look-up | `reverse` |
//!
//! A query that cannot be answered from the table is a [`Detour`]: the slow path obtains the rows and calls
//! the same function.

mod authority;
mod detour;
mod hosts;
mod node;
mod query;
mod reason;
mod reverse;
mod scoped;
mod service;

pub use detour::DetourReason;
pub use reason::{Cut, Why};

pub(crate) use detour::Detour;

use crate::encoded::{CONSUL, EncodedView, NodeFacts};
use crate::naming::{Lookup, ResponseRules};
use crate::options::Options;
use crate::pick::Scratch;
use crate::recurse::Hosts;
use crate::zone::{Apex, Viewer, Zone, ZoneMatch};
use dnswire::{Edns, Head, Mark, Name, Owner, Question, Section, Verdict, Writer, rcode, rtype};
use rutter_core::Absence;
use std::net::IpAddr;

/// The transport of a query, which limits the size of the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Channel {
    /// Responses are small unless the client offers more with EDNS.
    Udp,
    /// Responses may have up to 64 KiB.
    Tcp,
}

/// The inputs of a response other than the question.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Context<'a> {
    pub options: &'a Options,
    pub encoded: &'a EncodedView,
    pub channel: Channel,
    /// The client, which decides which hosted zones exist.
    pub viewer: &'a Viewer,
    /// Seconds since 1970, for the SOA's serial.
    pub now: u32,
    /// For how many seconds the rows have been without a leader; 0 while they are current.
    pub age_s: u32,
    /// Whether names that we have no records for are left to the recursors.
    pub forwards: bool,
    /// The host names outside our zones that were resolved; `None` on the hot path.
    pub hosts: Option<&'a Hosts>,
}

impl Context<'_> {
    /// Whether this client may use the recursors.
    fn offers_recursion(&self) -> bool {
        self.options.recurses && !self.viewer.is_outside()
    }
}

/// Describes a response that was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reply {
    /// Its length in bytes.
    pub length: usize,
    /// Its RCODE.
    pub rcode: u8,
    /// The queried type; 0 if the query was malformed.
    pub qtype: u16,
    /// Whether records were omitted because they did not fit, with TC set or not.
    pub truncated: bool,
    /// Why the response is empty or incomplete, if it is.
    pub why: Why,
}

impl Reply {
    /// A header-only response to a query that could not be parsed.
    pub(crate) fn error(length: usize, rcode: u8) -> Reply {
        Reply { length, rcode, qtype: 0, truncated: false, why: Why::Complete }
    }
}

/// The outcome of handling a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// A response to send.
    Reply(Reply),
    /// No response is sent.
    Ignored,
    /// The slow path has to handle it.
    Detour(DetourReason),
}

/// Writes the response to `packet` into `out`.
///
/// # Panics
/// If `out` is shorter than [`dnswire::MAX_PLAIN_QUESTION`].
pub(crate) fn packet(
    context: Context<'_>,
    packet: &[u8],
    out: &mut [u8],
    scratch: &mut Scratch,
) -> Outcome {
    // Borrowed, not moved out of the result: a question has several hundred bytes.
    let parsed = Question::parse(packet);
    let question = match &parsed {
        Ok(question) => question,
        Err(Verdict::Unusual(unusual)) => return Outcome::Detour((*unusual).into()),
        &Err(Verdict::Error(code)) => {
            return match dnswire::error_header(packet, code) {
                Some(header) => {
                    out[..header.len()].copy_from_slice(&header);
                    Outcome::Reply(Reply::error(header.len(), code))
                }
                None => Outcome::Ignored,
            };
        }
        Err(Verdict::Ignored) => return Outcome::Ignored,
    };
    if !question.name.is_ascii() {
        return Outcome::Detour(DetourReason::NotAscii);
    }
    match question_into(context, question, out, scratch) {
        Ok(reply) => Outcome::Reply(reply),
        Err(Detour::Datacenter(other)) => elsewhere(context, other, question, out, scratch),
        Err(detour) => Outcome::Detour(detour.reason()),
    }
}

/// Answers from the table of another datacenter, if that has the rows.
#[inline(never)]
fn elsewhere(
    context: Context<'_>,
    other: usize,
    question: &Question<'_>,
    out: &mut [u8],
    scratch: &mut Scratch,
) -> Outcome {
    let other = &context.options.others[other];
    let encoded = &other.table.load();
    let age_s = other.age_s();
    let reply = question_into(Context { encoded, age_s, ..context }, question, out, scratch);
    reply.map_or(Outcome::Detour(DetourReason::Datacenter), Outcome::Reply)
}

/// Writes the response to a question into `out`.
pub(crate) fn question_into<'q>(
    context: Context<'q>,
    question: &'q Question<'_>,
    out: &mut [u8],
    scratch: &mut Scratch,
) -> Result<Reply, Detour<'q>> {
    scratch.unresolved.clear();
    scratch.not_held.clear();

    let reply = respond(context, question, out, scratch)?;
    if let Some(detour) = scratch.not_held.pop() {
        return Err(detour);
    }
    match scratch.unresolved.is_empty() {
        true => Ok(reply),
        false => Err(Detour::Hosts),
    }
}

fn respond<'q, 'b>(
    context: Context<'q>,
    question: &'q Question<'_>,
    out: &'b mut [u8],
    scratch: &'b mut Scratch,
) -> Result<Reply, Detour<'q>> {
    let place = context.encoded.zones.find_for(&question.name, context.viewer);
    let rules = match place {
        ZoneMatch::Inside(zone, _) => &zone.rules,
        _ => &ResponseRules::CONSUL,
    };
    let edns = if rules.answers_edns { question.edns.as_ref() } else { None };
    let limit = Limit::of(edns, rules, context, out.len());
    let mut writer = Writer::new(out, question, limit.bytes);
    writer.set_limit(limit.bytes - edns.map_or(0, Edns::answer_length));
    if !context.options.compresses {
        writer.disable_compression();
    }
    let answer = Answer::new(context, question, place, limit, writer, scratch);
    if edns.is_some_and(|edns| edns.version != 0) {
        return Ok(answer.finish(rcode::BADVERS, false));
    }
    match place {
        ZoneMatch::Foreign if context.forwards && context.offers_recursion() => {
            Err(Detour::Foreign)
        }
        ZoneMatch::Foreign => Ok(answer.refuse()),
        ZoneMatch::Reverse { before, six } => answer.reverse(before, six),
        ZoneMatch::Inside(..) if question.qtype == rtype::AXFR => {
            Ok(answer.nothing(rcode::NOTIMP, Absence::NoTransfer))
        }
        ZoneMatch::Inside(zone, before) => answer.inside(zone, before),
    }
}

/// Writes a SERVFAIL response, for a question that the slow path could not answer.
pub(crate) fn failure(
    context: Context<'_>,
    question: &Question<'_>,
    out: &mut [u8],
    scratch: &mut Scratch,
) -> Reply {
    let limit = Limit::of(question.edns.as_ref(), &ResponseRules::CONSUL, context, out.len());
    let writer = Writer::new(out, question, limit.bytes);
    let answer = Answer::new(context, question, ZoneMatch::Foreign, limit, writer, scratch);
    answer.nothing(rcode::SERVFAIL, Absence::Unreachable)
}

/// The limits on a response's size.
#[derive(Debug, Clone, Copy)]
struct Limit {
    bytes: usize,
    /// UDP without EDNS, or with at most 512 bytes. Fewer records are returned, and they must fit without
    /// compression too: as in Consul, for forwarders that decode the response and encode it again.
    is_small: bool,
    addresses: usize,
    targets: usize,
}

const SMALL: usize = 512;
/// Consul's limits for TCP.
const TCP_BYTES: usize = 65_523;
const TCP_ADDRESSES: usize = 4096;
const TCP_TARGETS: usize = 1024;

impl Limit {
    fn of(edns: Option<&Edns>, rules: &ResponseRules, context: Context<'_>, room: usize) -> Limit {
        let size = |edns: &Edns| usize::from(edns.udp_size.min(rules.udp_size)).max(SMALL);
        let accepted = edns.map_or(SMALL, size);
        let is_small = context.channel == Channel::Udp && accepted == SMALL && rules.limits_small;
        let bytes = match context.channel {
            Channel::Udp => accepted,
            Channel::Tcp => TCP_BYTES,
        };
        let (addresses, targets) = match is_small {
            true => (context.options.udp_answer_limit, context.options.udp_answer_limit),
            false => (TCP_ADDRESSES, TCP_TARGETS),
        };
        Limit { bytes: bytes.min(room), is_small, addresses, targets }
    }
}

/// A response that is being written.
struct Answer<'a, 'p, 'b> {
    context: Context<'a>,
    question: &'a Question<'p>,
    /// The zone that the question's name is in.
    zone_match: ZoneMatch<'a>,
    /// The apex of that zone, or of the configured domain if the name is in no scheme's zone.
    apex: &'a Apex,
    rules: &'a ResponseRules,
    /// The OPT record of the query, unless the zone ignores it.
    edns: Option<&'a Edns>,
    limit: Limit,
    writer: Writer<'b>,
    scratch: &'b mut Scratch,
    /// Whether a record did not fit.
    overflowed: bool,
    /// Whether a chain of CNAME records ends before the records of its target.
    is_chain_cut: bool,
    /// The number of instances or records that could be returned.
    candidates: u32,
    /// Why the response is empty or incomplete, as far as known.
    why: Why,
    /// Why the first withheld instance is withheld.
    withheld_reason: &'a [u8],
    /// The last position after which an extended error still fits.
    error_mark: Option<Mark>,
    /// Whether an extended error was omitted for lack of space.
    omits_error: bool,
}

impl<'a, 'p, 'b> Answer<'a, 'p, 'b> {
    fn new(
        context: Context<'a>,
        question: &'a Question<'p>,
        place: ZoneMatch<'a>,
        limit: Limit,
        writer: Writer<'b>,
        scratch: &'b mut Scratch,
    ) -> Self {
        let (apex, rules) = match place {
            ZoneMatch::Inside(zone, _) => (&zone.apex, &zone.rules),
            _ => (&context.options.domain, &ResponseRules::CONSUL),
        };
        Answer {
            context,
            question,
            zone_match: place,
            apex,
            rules,
            edns: if rules.answers_edns { question.edns.as_ref() } else { None },
            limit,
            writer,
            scratch,
            overflowed: false,
            is_chain_cut: false,
            candidates: 0,
            why: Why::Complete,
            withheld_reason: &[],
            error_mark: None,
            omits_error: false,
        }
    }
}

impl<'a> Answer<'a, '_, '_> {
    fn inside(self, zone: &'a Zone, before: usize) -> Result<Reply, Detour<'a>> {
        if self.rules.apex_in_authority && matches!(self.question.qtype, rtype::SOA | rtype::NS) {
            return Ok(self.apex_in_authority());
        }
        if zone.apex.scope.is_some() {
            return self.scoped(zone, before);
        }
        if before == 0 {
            return self.apex();
        }
        if self.rules.skips_asterisks {
            return self.without_asterisks(zone, before);
        }
        let question = self.question;
        self.below_apex(zone, &question.name, before)
    }

    /// Answers for the name without labels that the zone ignores. Apart from `inside`, because a name takes
    /// several hundred bytes of the stack.
    #[inline(never)]
    fn without_asterisks(self, zone: &'a Zone, before: usize) -> Result<Reply, Detour<'a>> {
        let question = self.question;
        match zone.rewritten(&question.name, before) {
            None => self.below_apex(zone, &question.name, before),
            Some((name, before)) => {
                self.below_apex(zone, &name, before).map_err(Detour::into_owned)
            }
        }
    }

    /// Answers for a name below the apex. Inlined, because moving an answer that is being written costs as much as
    /// a look-up.
    #[inline(always)]
    fn below_apex<'k>(
        self,
        zone: &'a Zone,
        name: &'k Name,
        before: usize,
    ) -> Result<Reply, Detour<'k>> {
        match zone.look_up(name, before, self.question.qtype) {
            Lookup::Rows { key, tag, datacenter } => {
                if !self.is_here(datacenter)? {
                    return Ok(self.no_such_name(Absence::NoSuchDatacenter));
                }
                self.service(zone.number, key, tag)
            }
            Lookup::Node { node, datacenter } => {
                if !self.is_here(datacenter)? {
                    return Ok(self.no_such_name(Absence::NoSuchDatacenter));
                }
                self.node(node)
            }
            Lookup::ForSrvOnly { key, tag, datacenter } => {
                if !self.is_here(datacenter)? {
                    return Ok(self.no_such_name(Absence::NoSuchForm));
                }
                self.service_without_records(zone.number, key, tag)
            }
            Lookup::EmptyNonTerminal { datacenter } => Ok(match self.is_known(datacenter) {
                true => self.no_data(Absence::OnlyBelow),
                false => self.no_such_name(Absence::NoSuchDatacenter),
            }),
            Lookup::Datacenter(datacenter) => Ok(match self.is_known(Some(datacenter)) {
                true => self.no_data(Absence::OnlyBelow),
                false => self.no_such_name(Absence::NoSuchForm),
            }),
            Lookup::Query { query, datacenter } => self.query(query, datacenter),
            Lookup::NameServer => self.name_server(),
            Lookup::Address(address) => Ok(self.address(address)),
            Lookup::NoRecords => Ok(self.no_data(Absence::NoVirtualAddress)),
            Lookup::Invalid => Ok(self.nothing(rcode::SERVFAIL, Absence::Nameless)),
            Lookup::NoSuchName => self.unknown(Absence::NoSuchForm),
        }
    }

    /// Answers a name that its scheme does not know.
    fn unknown(self, why: Absence) -> Result<Reply, Detour<'static>> {
        // Other schemes have no name for the server, but their SOA record may name `ns`.
        match self.zone_match {
            ZoneMatch::Inside(zone, 1)
                if zone.number != CONSUL
                    && zone.apex.server.is_none()
                    && *self.question.name.label(0) == authority::NS[1..] =>
            {
                self.name_server()
            }
            _ => Ok(self.no_such_name(why)),
        }
    }

    /// Whether the named datacenter, or this one if none is named, is the encoded view's.
    fn is_here(&self, named: Option<&[u8]>) -> Result<bool, Detour<'static>> {
        let Context { options, encoded, .. } = self.context;
        let named = named.unwrap_or(&options.datacenter);
        if *named == *encoded.datacenter {
            return Ok(true);
        }
        match options.others.iter().position(|other| other.name.as_bytes() == named) {
            Some(other) => Err(Detour::Datacenter(other)),
            None if options.awaits_others => Err(Detour::DatacenterList),
            None => Ok(false),
        }
    }

    /// Whether the named datacenter exists; this one does.
    fn is_known(&self, named: Option<&[u8]>) -> bool {
        // The rows of another datacenter are not needed to know that it exists.
        !matches!(self.is_here(named), Ok(false))
    }

    /// Offset in the question's name where its apex begins: the domain, or `in-addr.arpa` and the like.
    fn domain_at(&self) -> usize {
        let before = match self.zone_match {
            ZoneMatch::Inside(_, before) | ZoneMatch::Reverse { before, .. } => before,
            ZoneMatch::Foreign => 0,
        };
        self.question.name.offset(before)
    }

    /// The domain in wire form, in the query's case; the configured domain for a name outside of it.
    fn original_domain(&self) -> &'a [u8] {
        match self.zone_match {
            ZoneMatch::Inside(_, before) => self.question.original_from(before),
            _ => &self.context.options.domain.wire,
        }
    }

    /// The end of a name in the zone, for use in record data: a compression pointer to the question, or the
    /// domain itself. `pointer` is the pointer's buffer.
    fn domain_tail<'t>(&self, pointer: &'t mut [u8; 2]) -> &'t [u8]
    where
        'a: 't,
    {
        if !self.context.options.compresses || !matches!(self.zone_match, ZoneMatch::Inside(..)) {
            return self.original_domain();
        }
        *pointer = (0xC000 | (dnswire::HEADER + self.domain_at()) as u16).to_be_bytes();
        pointer
    }

    /// Writes an address record; returns false if it does not fit.
    fn put_address(&mut self, section: Section, owner: Owner<'_>, ip: IpAddr, ttl: u32) -> bool {
        let written = match ip {
            IpAddr::V4(v4) => self.writer.record(section, owner, rtype::A, ttl, &[&v4.octets()]),
            IpAddr::V6(v6) => self.writer.record(section, owner, rtype::AAAA, ttl, &[&v6.octets()]),
        };
        written.is_ok()
    }

    /// Writes at most `most` of a node's TXT records, beginning with a random one; returns false if some are
    /// omitted.
    fn put_texts(
        &mut self,
        section: Section,
        owner: Owner<'_>,
        node: &NodeFacts,
        ttl: u32,
        most: usize,
    ) -> bool {
        let first = self.scratch.below(node.text_count.max(1) as u32) as usize;
        let texts = node.texts().skip(first).chain(node.texts().take(first));
        for (written, text) in texts.enumerate() {
            if written == most
                || self.writer.record(section, owner, rtype::TXT, ttl, &[text]).is_err()
            {
                return false;
            }
            self.mark_error_room();
        }
        true
    }

    /// NXDOMAIN with the SOA: neither the name exists nor any below it (RFC 8020).
    fn no_such_name(mut self, why: Absence) -> Reply {
        if self.context.encoded.has_unknown_token {
            return self.fail_for_token();
        }
        if self.context.encoded.zones.has_apex_below(&self.question.name)
            && self.rules.has_parents
            && !self.context.viewer.is_outside()
        {
            return self.no_data(Absence::OnlyBelow);
        }
        if self.rules.needs_rows && self.has_no_rows() {
            return self.nothing(rcode::SERVFAIL, Absence::NotReady);
        }
        if self.has_empty_miss() {
            return self.nothing(rcode::NOERROR, why);
        }
        if self.rules.apex_in_authority && self.question.qtype == rtype::ANY {
            self.put_soa(Section::Authority);
        }
        self.put_soa(Section::Authority);
        self.nothing(rcode::NXDOMAIN, why)
    }

    /// NODATA with the SOA: the name exists, but has no records of the queried type.
    fn no_data(mut self, why: Absence) -> Reply {
        if self.context.encoded.has_unknown_token {
            return self.fail_for_token();
        }
        if why == Absence::OnlyBelow && !self.rules.has_parents {
            return self.no_such_name(why);
        }
        if !self.has_empty_miss() {
            self.put_soa(Section::Authority);
        }
        self.nothing(rcode::NOERROR, why)
    }

    /// SERVFAIL, for which a resolver tries another server or keeps its last answer. It would cache a denial.
    #[cold]
    fn fail_for_token(self) -> Reply {
        self.nothing(rcode::SERVFAIL, Absence::UnknownToken)
    }

    /// Whether the response has no SOA record if there are no records of the queried type.
    fn has_empty_miss(&self) -> bool {
        self.rules.srv_misses_are_empty && self.question.qtype == rtype::SRV
    }

    /// Whether nothing has brought rows into the zone yet. If they are only not encoded, the slow path is asked for them.
    fn has_no_rows(&mut self) -> bool {
        let encoded = self.context.encoded;
        let ZoneMatch::Inside(zone, _) = self.zone_match else { return false };

        let rows = encoded.rows(zone.number);
        if !rows.is_complete && encoded.has_registry {
            self.scratch.not_held.push(Detour::Service(zone.number, [].as_slice().into()));
        }
        rows.is_empty()
    }

    /// Adds the SOA to a response without answer records (RFC 2308 §3). Must be called before any additional
    /// record is written.
    fn put_soa_if_empty(&mut self) {
        if self.writer.count(Section::Answer) == 0 && !self.overflowed {
            self.put_soa(Section::Authority);
        }
    }

    /// Ends a response without records. `why` is the reason unless a more specific one is known.
    fn nothing(mut self, code: u8, why: Absence) -> Reply {
        if self.why == Why::Complete {
            self.why = Why::Empty(why);
        }
        self.finish(code, true)
    }

    /// Refuses a name outside all zones. Like Consul, it sends no OPT record, even to clients that sent one.
    fn refuse(self) -> Reply {
        let recursion_available = self.context.offers_recursion();
        let head = Head { rcode: rcode::REFUSED, recursion_available, ..Head::default() };
        let length = self.writer.finish(head);
        let qtype = self.question.qtype;
        let why = Why::Empty(Absence::ForeignZone);
        Reply { length, rcode: rcode::REFUSED, qtype, truncated: false, why }
    }

    fn finish(mut self, code: u8, authoritative: bool) -> Reply {
        self.put_opt(code);
        let sets_tc = self.rules.sets_tc.unwrap_or(self.context.options.sets_tc);
        let recurses = self.context.offers_recursion();
        let head = Head {
            authoritative,
            truncated: self.is_chain_cut || sets_tc && (self.overflowed || self.omits_error),
            recursion_available: self.rules.recursion_available.unwrap_or(recurses),
            rcode: code,
        };
        let length = self.writer.finish(head);
        let qtype = self.question.qtype;
        let why = self.why;
        Reply { length, rcode: code, qtype, truncated: self.overflowed, why }
    }
}
