//! Names in a zone with a scope, which are answered as Route 53 does: by a routing policy, and with aliases.
//!
//! | the selected row | the response has |
//! |---|---|
//! | addresses, SRV data | them and those of further rows, as far as the routing policy allows |
//! | a host name | a CNAME, and the records of the queried type that its target has |
//! | an alias | the addresses of its target under the queried name, with their TTL |
//!
//! Targets are looked up in the zones that the client sees, or else by the recursors.

use super::hosts::Known;
use super::reason::{Cut, Why};
use super::service::key;
use super::{Answer, Context, Detour, Reply};
use crate::encoded::{Row, ServiceRow};
use crate::naming::Lookup;
use crate::pick::RecordChoice;
use crate::zone::Zone;
use dnswire::{Name, Owner, Section, rcode, rtype};
use rutter_core::Absence;
use std::net::IpAddr;

/// The most aliases and CNAMEs in a chain whose targets are looked up.
const DEPTH: usize = 8;

/// The state of a chain of aliases and CNAMEs.
#[derive(Clone, Copy)]
struct Chain<'a> {
    /// The owner of the next record.
    owner: Owner<'a>,
    /// Whether it has passed an alias. CNAMEs after that are followed without being written.
    is_flat: bool,
    /// The shortest TTL of these CNAMEs.
    ttl: u32,
}

/// Where a chain continues.
enum Link<'a> {
    /// At the target of a CNAME with this TTL.
    Cname(&'a [u8], u32),
    /// At the target of an alias, which has this row.
    Alias(&'a [u8], &'a Row, u32),
}

impl<'a> Answer<'a, '_, '_> {
    /// Answers for a name in a zone with a scope. Not inlined, so that other zones do not pay for its stack.
    #[inline(never)]
    pub(super) fn scoped(self, zone: &'a Zone, before: usize) -> Result<Reply, Detour<'a>> {
        let Context { encoded, viewer, .. } = self.context;
        let question = self.question;
        if before == 0 && matches!(question.qtype, rtype::SOA | rtype::NS) {
            return self.apex();
        }
        let rewritten = zone.rewritten(&question.name, before);
        let lookup = rewritten.as_ref().map(|(name, all)| zone.look_up(name, *all, question.qtype));
        let Some(Lookup::Rows { key, .. }) = lookup else {
            return Ok(self.no_such_name(Absence::NoSuchForm));
        };
        let rows = encoded.rows(zone.number);
        let has_names_below = || {
            rows.has_key_below(key) == Some(true)
                || encoded.zones.has_hosted_apex_below(&question.name, viewer)
        };
        let mut answer = self;
        match rows.service(key) {
            Some(service) if service.answering(RecordChoice::Nothing).served() > 0 => {
                return Ok(answer.routed(service));
            }
            Some(service) => {
                answer.explain_empty(service, None, RecordChoice::of(question.qtype, zone.number))
            }
            None if !rows.is_complete => {
                return Err(Detour::Service(zone.number, key.to_vec().into()));
            }
            None => {}
        }
        if before == 0 {
            return answer.apex();
        }
        if zone.apex.is_server(question.name.joined(0, before)) {
            return answer.name_server();
        }
        Ok(match has_names_below() {
            true => answer.no_data(Absence::OnlyBelow),
            false => answer.no_such_name(Absence::NoSuchService),
        })
    }

    /// Answers for a name that has served rows.
    fn routed(mut self, service: &'a ServiceRow) -> Reply {
        let has = |choice: RecordChoice| service.answering(choice).matching(choice) > 0;
        let choice = match self.question.qtype {
            rtype::A => RecordChoice::V4,
            rtype::AAAA => RecordChoice::V6,
            rtype::SRV if has(RecordChoice::Srv) => RecordChoice::Srv,
            rtype::ANY if has(RecordChoice::Ip) => RecordChoice::Ip,
            rtype::ANY if has(RecordChoice::Srv) => RecordChoice::Srv,
            // A CNAME is the answer for every type (RFC 1034 §3.6.2).
            _ if has(RecordChoice::Host) => RecordChoice::Host,
            rtype::SRV => RecordChoice::Srv,
            _ => RecordChoice::Nothing,
        };
        let rows = service.answering(choice);
        self.candidates = self.scratch.select(rows, None, choice).matching;
        let mut absence = match choice {
            RecordChoice::V4 if has(RecordChoice::Ip) => Absence::NoIpv4,
            RecordChoice::V6 if has(RecordChoice::Ip) => Absence::NoIpv6,
            RecordChoice::V4 | RecordChoice::V6 if has(RecordChoice::Srv) => Absence::OnlyServices,
            _ => Absence::NoSuchType,
        };
        if choice == RecordChoice::Srv {
            self.put_targets(rows);
        } else if choice != RecordChoice::Nothing {
            let chain = Chain { owner: Owner::Question, is_flat: false, ttl: u32::MAX };
            if let Some(link) = self.put_rows(rows, None, choice, chain) {
                absence = Absence::NoAliasTarget;
                // The records of the target are not counted.
                self.candidates = 0;
                self.follow(link, choice, chain);
            }
        }
        if self.writer.count(Section::Answer) > 0 || self.overflowed {
            return self.finish(rcode::NOERROR, true);
        }
        self.why = Why::Complete;
        if absence != Absence::NoAliasTarget {
            self.explain_type(service, None, choice);
        }
        self.no_data(absence)
    }

    /// Writes the addresses of a service, or returns the CNAME or alias that is selected in their place.
    fn put_rows(
        &mut self,
        rows: &'a ServiceRow,
        tag: Option<u64>,
        choice: RecordChoice,
        chain: Chain<'a>,
    ) -> Option<Link<'a>> {
        let ttl = rows.ttl();
        if choice == RecordChoice::Host || self.scratch.select(rows, tag, choice).matching == 0 {
            self.scratch.select(rows, tag, RecordChoice::Host);
            let (chunk, row) = self.scratch.pick(rows)?.find(rows);
            if rows.has_several_hosts(tag) {
                self.shorten_uncounted(Cut::OneAlias);
            }
            return Some(Link::Cname(chunk.host_name(row)?, ttl.alias));
        }
        if self.scratch.obey_weights(rows) {
            self.shorten(Cut::Weights);
        }
        let mut written = 0;
        while let Some(place) = self.scratch.pick(rows) {
            let (chunk, row) = place.find(rows);
            let Some(ip) = row.address(choice) else { continue };
            let alias = chunk.alias(row);
            if alias.is_none() && !self.scratch.is_new(rows, key(ip)) {
                continue;
            }
            if let Some(limit) = rows.selection().reached(written) {
                self.shorten(limit);
                break;
            }
            match alias {
                Some(host) if written == 0 => return Some(Link::Alias(host, row, ttl.of(ip))),
                Some(_) => {}
                None if self.put_chained(chain, ip, ttl.of(ip)) => written += 1,
                None => break,
            }
        }
        None
    }

    /// Follows a chain to its addresses, or until it repeats a name or is too long.
    fn follow(&mut self, mut link: Link<'a>, choice: RecordChoice, mut chain: Chain<'a>) {
        let mut visited: [&[u8]; DEPTH] = [&[]; DEPTH];
        for depth in 0..DEPTH {
            let (Link::Cname(host, _) | Link::Alias(host, ..)) = link;
            if visited.iter().any(|earlier| earlier.eq_ignore_ascii_case(host)) {
                return;
            }
            visited[depth] = host;
            match link {
                Link::Alias(_, row, ttl) if !self.can_resolve(host) => {
                    let own = row.address(choice).filter(|ip| !ip.is_unspecified());
                    own.into_iter().for_each(|ip| _ = self.put_chained(chain, ip, ttl));
                    return;
                }
                Link::Alias(..) => chain.is_flat = true,
                Link::Cname(_, ttl) if chain.is_flat => chain.ttl = chain.ttl.min(ttl),
                Link::Cname(_, ttl) => {
                    let section = Section::Answer;
                    let written =
                        self.writer.record(section, chain.owner, rtype::CNAME, ttl, &[host]);
                    let Ok(at) = written else { return self.cut_chain(Cut::Size) };
                    self.mark_error_room();
                    chain.owner = Owner::Earlier { at, copy: host, suffix: None };
                }
            }
            // For other types than addresses, the client queries the target itself.
            let next =
                (choice != RecordChoice::Host).then(|| self.put_target_of(host, choice, chain));
            let Some(next) = next.flatten() else { return };
            link = next;
        }
        self.cut_chain(Cut::Depth);
    }

    /// Whether our zones or recursors are responsible for a host name.
    fn can_resolve(&self, host: &[u8]) -> bool {
        let routes = &self.context.options.routes;
        !self.is_foreign(host)
            || Name::parse(host).is_ok_and(|name| routes.has_recursors_for(&name))
    }

    /// Writes the addresses of a host name, or returns where the chain continues.
    fn put_target_of(
        &mut self,
        host: &'a [u8],
        choice: RecordChoice,
        chain: Chain<'a>,
    ) -> Option<Link<'a>> {
        let ttl = self.context.options.node_ttl;
        let ip = match self.known(host) {
            Some(Known::Service(service, tag)) => {
                return self.put_rows(service.answering(choice), tag, choice, chain);
            }
            Some(Known::Node(node)) => match (&node.addresses.host, choice) {
                (Some(next), _) if node.addresses.any.is_none() => {
                    return Some(Link::Cname(next, ttl));
                }
                (_, RecordChoice::V4) => node.addresses.v4.map(IpAddr::V4),
                (_, RecordChoice::V6) => node.addresses.v6.map(IpAddr::V6),
                _ => node.addresses.any,
            },
            Some(Known::Address(ip)) => Some(ip).filter(|ip| {
                choice == RecordChoice::Ip || ip.is_ipv4() == (choice == RecordChoice::V4)
            }),
            None => {
                self.put_foreign(host, chain);
                None
            }
        };
        self.put_chained(chain, ip?, ttl);
        None
    }

    /// Writes the records that recursors have for a host name.
    fn put_foreign(&mut self, host: &[u8], chain: Chain<'a>) {
        // A public listener uses the recursors only for aliases, whose targets its clients cannot follow themselves.
        if self.context.viewer.is_outside() && !chain.is_flat {
            return;
        }

        let records = self.foreign_records(host);
        let shortest = records.iter().map(|record| record.ttl).fold(chain.ttl, u32::min);
        for record in records {
            let (owner, ttl) = match chain.is_flat {
                true if record.rtype == rtype::CNAME => continue,
                true => (chain.owner, shortest),
                false if record.owner.eq_ignore_ascii_case(host) => (chain.owner, record.ttl),
                false => (Owner::Whole(&record.owner), record.ttl),
            };
            let data: [&[u8]; 1] = [&record.data];
            if self.writer.record(Section::Answer, owner, record.rtype, ttl, &data).is_err() {
                return self.overflow(Cut::Size);
            }
            self.mark_error_room();
        }
    }

    /// Writes an address at the end of a chain; returns false if it does not fit.
    fn put_chained(&mut self, chain: Chain<'_>, ip: IpAddr, ttl: u32) -> bool {
        let fits = self.put_address(Section::Answer, chain.owner, ip, ttl.min(chain.ttl));
        match fits {
            true => self.mark_error_room(),
            false => self.overflow(Cut::Size),
        }
        fits
    }
}
