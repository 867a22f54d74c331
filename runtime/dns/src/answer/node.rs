//! Nodes, and names that contain an address.

use super::hosts::Known;
use super::reason::Cut;
use super::{Answer, Detour, Reply};
use crate::encoded::NodeFacts;
use dnswire::{Owner, Section, rcode, rtype};
use rutter_core::Absence;
use std::net::IpAddr;

impl<'a> Answer<'a, '_, '_> {
    /// Answers a query for a node, whatever its health.
    pub(super) fn node<'k>(mut self, name: &'k [u8]) -> Result<Reply, Detour<'k>> {
        let encoded = self.context.encoded;
        let node = match encoded.node(name) {
            Some(node) => node,
            None if encoded.has_all_nodes => {
                // A node `a.b` makes `b.node` an existing name.
                return Ok(match encoded.has_node_below(name) {
                    true => self.no_data(Absence::OnlyBelow),
                    false => self.no_such_name(Absence::NoSuchNode),
                });
            }
            None => return Err(Detour::Node(name.into())),
        };

        let has_texts_to_send = self.question.qtype == rtype::TXT && node.text_count > 0;
        if !has_texts_to_send && let Some(alias) = self.alias_of(Known::Node(node)) {
            self.put_node_alias(alias);
            return Ok(self.finish(rcode::NOERROR, true));
        }

        let ttl = self.context.options.node_ttl;
        let addresses = &node.addresses;
        let address = match self.question.qtype {
            rtype::A => addresses.v4.map(IpAddr::V4),
            rtype::AAAA => addresses.v6.map(IpAddr::V6),
            rtype::ANY => addresses.any,
            rtype::TXT => {
                self.put_answer_texts(node, ttl);
                self.put_soa_if_empty();
                return Ok(self.finish(rcode::NOERROR, true));
            }
            _ => return Ok(self.no_data(Absence::NoSuchType)),
        };
        if let Some(ip) = address
            && !self.put_address(Section::Answer, Owner::Question, ip, ttl)
        {
            self.overflow(Cut::Size);
        }
        if self.question.qtype == rtype::ANY {
            self.put_answer_texts(node, ttl);
            self.put_soa_if_empty();
            return Ok(self.finish(rcode::NOERROR, true));
        }
        self.put_soa_if_empty();
        if self.context.options.adds_node_meta {
            self.mark_error_room();
            if !self.put_texts(Section::Additional, Owner::Question, node, ttl, usize::MAX) {
                self.shorten_uncounted(Cut::Additional);
            }
        }
        Ok(self.finish(rcode::NOERROR, true))
    }

    /// Writes a node's TXT records to the answer, after what it has already.
    fn put_answer_texts(&mut self, node: &NodeFacts, ttl: u32) {
        let written = usize::from(self.writer.count(Section::Answer));
        let most = self.most_texts(written);
        self.candidates = (written + node.text_count) as u32;
        if !self.put_texts(Section::Answer, Owner::Question, node, ttl, most) {
            self.overflow(self.size_limit());
        }
    }

    /// How many TXT records may follow `written` other records in the answer.
    fn most_texts(&self, written: usize) -> usize {
        match self.limit.is_small {
            true => self.limit.addresses - written.min(self.limit.addresses),
            false => usize::MAX,
        }
    }

    /// Answers a name such as `7f000001.addr`. The owner's first label is written in lower case, the rest in
    /// the query's case. Queries for other types get the address as an additional record.
    pub(super) fn address(mut self, ip: IpAddr) -> Reply {
        let fits = match self.question.qtype {
            rtype::A => ip.is_ipv4(),
            rtype::AAAA => ip.is_ipv6(),
            rtype::ANY => true,
            _ => false,
        };
        let section = if fits { Section::Answer } else { Section::Additional };
        if !fits {
            self.put_soa(Section::Authority);
        }
        let mut label = [0; 33];
        let label = crate::naming::consul::address_label(ip, &mut label);
        let owner = Owner::Prefixed(label, self.question.name.offset(1));
        self.put_address(section, owner, ip, self.context.options.node_ttl);
        self.finish(rcode::NOERROR, true)
    }
}
