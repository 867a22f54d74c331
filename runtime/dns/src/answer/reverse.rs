//! Reverse look-ups: the names of an address.

use super::reason::Cut;
use super::{Answer, Context, Detour, Reply};
use crate::encoded::Pointer;
use crate::naming::reverse;
use crate::zone::ZoneMatch;
use dnswire::{Owner, Section, rcode, rtype};
use rutter_core::Absence;

impl<'a> Answer<'a, '_, '_> {
    /// Answers a query below `in-addr.arpa` or `ip6.arpa`.
    pub(super) fn reverse(mut self, before: usize, six: bool) -> Result<Reply, Detour<'a>> {
        let name = &self.question.name;
        let before_apex = reverse::before_apex(name, before, six);
        self.zone_match = ZoneMatch::Reverse { before: before_apex, six };
        let ip = reverse::parse(name, before, six);
        let names = match ip {
            Some(ip) => self.context.encoded.pointers(ip).ok_or(Detour::Address(ip))?,
            None => &[],
        };

        let is_ours = names.iter().any(|pointer| self.has_dns_name(pointer));
        if self.context.forwards && !is_ours {
            return Err(Detour::Foreign);
        }
        if before_apex == 0 {
            return self.apex();
        }
        Ok(match ip {
            Some(_) if is_ours => self.pointers(names),
            Some(_) => self.no_such_name(Absence::NoSuchAddress),
            None => self.no_such_name(Absence::NoSuchForm),
        })
    }

    /// Returns the names of an address: its nodes' if there are any, else its services'. The TTL is 0, the
    /// names are in the configured domain, and health does not matter.
    fn pointers(mut self, names: &[Pointer]) -> Reply {
        if !matches!(self.question.qtype, rtype::PTR | rtype::ANY) {
            return self.no_data(Absence::NoSuchType);
        }
        let mut nodes = false;
        for pointer in names {
            if !self.has_dns_name(pointer) {
                continue;
            }
            let fits = match pointer {
                Pointer::Node(node) => {
                    nodes = true;
                    self.put_pointer(&[&node.target])
                }
                Pointer::Service(_) if nodes => break,
                Pointer::Service(service) => self.put_service_pointer(service.as_str()),
            };
            if !fits {
                self.overflow(Cut::Size);
                break;
            }
        }
        self.finish(rcode::NOERROR, true)
    }

    /// Whether the node or service has a valid name in DNS.
    fn has_dns_name(&self, pointer: &Pointer) -> bool {
        let Context { options, encoded, .. } = self.context;
        match pointer {
            Pointer::Node(node) => !node.target.is_empty(),
            Pointer::Service(service) => {
                let service = service.as_str();
                let length = 1 + service.len() + 8 + 1 + encoded.datacenter.len();
                matches!(service.len(), 1..=63)
                    && !service.contains('.')
                    && length + options.domain.wire.len() <= dnswire::MAX_NAME
            }
        }
    }

    fn put_service_pointer(&mut self, service: &str) -> bool {
        let datacenter = &self.context.encoded.datacenter;
        let length = [service.len() as u8];
        let dc_length = [datacenter.len() as u8];
        self.put_pointer(&[&length, service.as_bytes(), b"\x07service", &dc_length, datacenter])
    }

    fn put_pointer(&mut self, labels: &[&[u8]]) -> bool {
        let mut parts: [&[u8]; 6] = [&[]; 6];
        parts[..labels.len()].copy_from_slice(labels);
        parts[labels.len()] = &self.context.options.domain.wire;
        let written = self.writer.record(Section::Answer, Owner::Question, rtype::PTR, 0, &parts);
        self.mark_error_room();
        written.is_ok()
    }
}
