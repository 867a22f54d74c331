//! The SOA and NS records, which only the apex of a zone has.

use super::reason::Cut;
use super::{Answer, Detour, Reply};
use crate::encoded::{CONSUL, NodeFacts, ServiceRow};
use crate::pick::RecordChoice;
use crate::zone::{MAX_NAME_SERVERS, NameServer};
use dnswire::{Owner, Section, rcode, rtype};
use rutter_core::Absence;
use std::net::IpAddr;

/// The service whose instances are the servers themselves.
const SERVERS: &[u8] = b"consul";

/// The first label of the name server in the SOA record.
pub(super) const NS: &[u8] = b"\x02ns";

/// The most name servers in a response.
const NAME_SERVERS: usize = 3;

impl<'a> Answer<'a, '_, '_> {
    /// Answers a query for the domain, its second name, or the apex of a reverse zone.
    pub(super) fn apex(self) -> Result<Reply, Detour<'static>> {
        match self.question.qtype {
            rtype::SOA | rtype::ANY => self.soa(),
            rtype::NS => self.name_servers(),
            _ => Ok(self.no_data(Absence::NoSuchType)),
        }
    }

    /// Answers a query for SOA or NS records in a zone whose names all have those of the apex.
    pub(super) fn apex_in_authority(mut self) -> Reply {
        if self.question.qtype == rtype::SOA {
            self.put_soa(Section::Authority);
        } else if let Some(server) = &self.apex.server {
            self.put_own_name_server(Section::Authority, server);
        }
        self.finish(rcode::NOERROR, true)
    }

    fn soa(mut self) -> Result<Reply, Detour<'static>> {
        if !self.put_soa(Section::Answer) {
            self.overflow(Cut::Size);
        }
        self.put_name_servers(Section::Authority)?;
        Ok(self.finish(rcode::NOERROR, true))
    }

    fn name_servers(mut self) -> Result<Reply, Detour<'static>> {
        self.put_name_servers(Section::Answer)?;
        self.put_soa_if_empty();
        Ok(self.finish(rcode::NOERROR, true))
    }

    /// Writes the SOA of the question's zone, in the query's case. Returns false if it does not fit.
    pub(super) fn put_soa(&mut self, section: Section) -> bool {
        let mut pointer = [0; 2];
        let domain = self.domain_tail(&mut pointer);
        // Serial numbers are compared modulo 2^32 (RFC 1982).
        let index = self.context.encoded.view.index().0 as u32;
        let serial = if self.apex.scope.is_some() { index } else { self.context.now };
        let numbers = self.apex.soa_numbers(serial);
        let parts: [&[u8]; 5] = match &self.apex.server {
            None => [NS, domain, b"\x0ahostmaster", domain, &numbers],
            Some(server) => [&server.primary.name, &[], &server.mailbox, &[], &numbers],
        };
        let owner = self.apex_owner();
        let ttl = self.apex.min_ttl;
        // With compression and as the first record it always fits: the question has at most 271 bytes, the
        // record 70, and 512 are allowed. A long domain without compression, as in reverse zones, may not fit;
        // then a negative response has no SOA.
        self.writer.record(section, owner, rtype::SOA, ttl, &parts).is_ok()
    }

    /// Adds the SOA and NS records to a response for ANY, if every name of the zone has them.
    pub(super) fn put_apex_records_for_any(&mut self) {
        if !self.rules.apex_in_authority || self.question.qtype != rtype::ANY {
            return;
        }
        self.put_soa(Section::Authority);
        if let Some(server) = &self.apex.server {
            self.put_own_name_server(Section::Authority, server);
        }
    }

    /// The owner of the SOA and NS records.
    fn apex_owner(&self) -> Owner<'static> {
        match self.rules.apex_in_authority {
            true => Owner::Question,
            false => Owner::Suffix(self.domain_at()),
        }
    }

    /// `ns.DOMAIN` has the servers' addresses. A delegation of the zone to that name needs addresses for
    /// it in the parent zone; a resolver that then received NODATA from us would stop using them.
    pub(super) fn name_server(self) -> Result<Reply, Detour<'static>> {
        if let Some(server) = &self.apex.server {
            return Ok(self.own_name_server(server));
        }
        match self.context.encoded.rows(CONSUL).service(SERVERS) {
            Some(servers) if servers.served() > 0 => self.service(CONSUL, SERVERS, &[]),
            None if !self.context.encoded.is_absent(CONSUL, SERVERS) => {
                Err(Detour::Service(CONSUL, SERVERS.into()))
            }
            _ => Ok(self.no_data(Absence::NoNameServer)),
        }
    }

    /// Answers for the name server that the zone names itself.
    fn own_name_server(mut self, server: &NameServer) -> Reply {
        let qtype = self.question.qtype;
        let is_matching = |ip: &&IpAddr| match qtype {
            rtype::A => ip.is_ipv4(),
            rtype::AAAA => ip.is_ipv6(),
            qtype => qtype == rtype::ANY,
        };
        for ip in server.addresses.iter().filter(is_matching) {
            if !self.put_address(Section::Answer, Owner::Question, *ip, self.apex.min_ttl) {
                self.overflow(Cut::Size);
                break;
            }
        }
        match self.writer.count(Section::Answer) {
            0 if !self.overflowed => self.no_data(Absence::NoNameServer),
            _ => self.finish(rcode::NOERROR, true),
        }
    }

    /// Writes NS records for the name servers that the zone names itself, with the addresses of those in it.
    pub(super) fn put_own_name_server(&mut self, section: Section, server: &NameServer) {
        let mut offsets = [0; MAX_NAME_SERVERS];
        for (host, offset) in server.all.iter().zip(&mut offsets) {
            let owner = self.apex_owner();
            let written = self.writer.record(section, owner, rtype::NS, server.ttl, &[&host.name]);
            let Ok(at) = written else { return self.leave_servers_out(section, Cut::Size) };
            self.mark_error_room();
            *offset = at;
        }
        if self.rules.apex_in_authority {
            return;
        }
        for (host, at) in server.all.iter().zip(offsets).filter(|(host, _)| host.below.is_some()) {
            let owner = Owner::Earlier { at, copy: &host.name, suffix: None };
            for ip in &server.addresses {
                if !self.put_address(Section::Additional, owner, *ip, self.apex.min_ttl) {
                    return self.shorten_uncounted(Cut::Additional);
                }
                self.mark_error_room();
            }
        }
    }

    /// Writes NS records for some servers at random, with their addresses. Skips names that are no valid host
    /// names.
    fn put_name_servers(&mut self, section: Section) -> Result<(), Detour<'static>> {
        if let Some(server) = &self.apex.server {
            self.put_own_name_server(section, server);
            return Ok(());
        }
        let encoded = self.context.encoded;
        let servers = match encoded.rows(CONSUL).service(SERVERS) {
            Some(servers) => servers,
            None if encoded.is_absent(CONSUL, SERVERS) => return Ok(()),
            None => return Err(Detour::Service(CONSUL, SERVERS.into())),
        };
        if !self.apex.names_nodes {
            self.put_name_server(section, servers);
            return Ok(());
        }
        let at = self.domain_at();
        let mut pointer = [0; 2];
        let domain = self.domain_tail(&mut pointer);
        let ttl = self.context.options.node_ttl;
        let mut named: [Option<(&NodeFacts, usize)>; NAME_SERVERS] = [None; NAME_SERVERS];
        let mut count = 0;
        self.scratch.select(servers, None, RecordChoice::Ip);
        while let Some(place) = self.scratch.pick(servers) {
            let node = &*place.find(servers).1.node;
            let is_named = named.iter().flatten().any(|(other, _)| other.key == node.key);
            if is_named || !node.is_safe {
                continue;
            }
            if count == NAME_SERVERS {
                self.leave_servers_out(section, Cut::Servers);
                break;
            }
            let parts: [&[u8]; 2] = [&node.target, domain];
            match self.writer.record(section, Owner::Suffix(at), rtype::NS, ttl, &parts) {
                Ok(target_at) => named[count] = Some((node, target_at)),
                Err(_) => {
                    self.leave_servers_out(section, Cut::Size);
                    break;
                }
            }
            self.mark_error_room();
            count += 1;
        }
        for (node, target_at) in named.into_iter().flatten() {
            let owner = Owner::Earlier { at: target_at, copy: &node.target, suffix: Some(at) };
            let Some(ip) = node.addresses.any else { continue };
            match self.put_address(Section::Additional, owner, ip, ttl) {
                true => self.mark_error_room(),
                false => self.shorten_uncounted(Cut::Additional),
            }
        }
        Ok(())
    }

    /// Writes one NS record for `ns` below the apex, as in the SOA record, with some servers' addresses.
    fn put_name_server(&mut self, section: Section, servers: &ServiceRow) {
        if servers.matching(RecordChoice::Ip) == 0 {
            return;
        }
        let at = self.domain_at();
        let ttl = self.context.options.node_ttl;
        let mut pointer = [0; 2];
        let parts: [&[u8]; 2] = [NS, self.domain_tail(&mut pointer)];
        let written = self.writer.record(section, Owner::Suffix(at), rtype::NS, ttl, &parts);
        let Ok(target_at) = written else { return self.leave_servers_out(section, Cut::Size) };
        self.mark_error_room();
        let owner = Owner::Earlier { at: target_at, copy: NS, suffix: Some(at) };
        self.scratch.select(servers, None, RecordChoice::Ip);
        let mut left = NAME_SERVERS;
        while let Some(place) = self.scratch.pick(servers)
            && left > 0
        {
            let Some(ip) = place.find(servers).1.any() else { continue };
            if !self.scratch.is_new(servers, super::service::key(ip)) {
                continue;
            }
            if !self.put_address(Section::Additional, owner, ip, ttl) {
                return self.shorten_uncounted(Cut::Additional);
            }
            self.mark_error_room();
            left -= 1;
        }
    }

    /// Notes that not all servers are returned. Beside an answer three are enough, and those that do not fit
    /// do not set TC (RFC 2181 §9).
    fn leave_servers_out(&mut self, section: Section, by: Cut) {
        match (section, by) {
            (Section::Answer, Cut::Size) => self.overflow(by),
            (Section::Answer, _) => self.shorten(by),
            (_, Cut::Size) => self.shorten_uncounted(Cut::Additional),
            _ => {}
        }
    }
}
