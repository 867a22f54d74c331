//! The DNS records of an instance. The DNS server serves them, and Route 53's API lists them.
//!
//! | the service has | owner | data |
//! |---|---|---|
//! | A, AAAA | `SERVICE` | `AWS_INSTANCE_IPV4`, `AWS_INSTANCE_IPV6`, or the addresses of `AWS_ALIAS_DNS_NAME` |
//! | CNAME | `SERVICE` | `AWS_INSTANCE_CNAME` |
//! | SRV | `SERVICE` | `1 1 AWS_INSTANCE_PORT INSTANCE.SERVICE` |
//! | SRV | `INSTANCE.SERVICE` | both addresses, with the TTL of the SRV record |

use super::attribute::{ALIAS, CNAME, IPV4, IPV6, PORT};
use super::{DnsConfig, Membership, RecordType};
use crate::{Instance, Text};
use std::net::IpAddr;

/// The priority and the weight of every SRV record.
pub const SRV_PRIORITY_AND_WEIGHT: (u16, u16) = (1, 1);

/// The longest label of a domain name.
const MAX_LABEL: usize = 63;

/// A record of an instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record<'i> {
    /// Its type.
    pub kind: RecordType,
    /// Its TTL in seconds.
    pub ttl: u32,
    /// Its data.
    pub data: RecordData<'i>,
}

/// The data of a record, which also decides its owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordData<'i> {
    /// An address under the name of the service.
    Address(IpAddr),
    /// The addresses of this name, under the name of the service.
    Alias(&'i str),
    /// The target of a CNAME record.
    Cname(&'i str),
    /// The port of an SRV record, whose target is [`Membership::target`].
    Port(u16),
    /// An address under the name of that target.
    TargetAddress(IpAddr),
}

impl DnsConfig {
    /// The records of an instance. A type for which it lacks an attribute has none.
    pub fn records_of<'i>(&self, instance: &'i Instance) -> Vec<Record<'i>> {
        let get = |key| instance.meta.as_ref()?.get(key).map(Text::as_str);
        let v4 = get(IPV4).and_then(|text| text.parse().ok()).map(IpAddr::V4);
        let v6 = get(IPV6).and_then(|text| text.parse().ok()).map(IpAddr::V6);
        let has_address = v4.is_some() || v6.is_some();
        let port = if has_address { get(PORT).and_then(|text| text.parse().ok()) } else { None };
        let address =
            |ip: Option<IpAddr>| get(ALIAS).map(RecordData::Alias).or(ip.map(RecordData::Address));
        let mut records = Vec::new();
        for &(kind, ttl) in &self.records {
            let data = match kind {
                RecordType::A => address(v4),
                RecordType::Aaaa => address(v6),
                RecordType::Cname => get(CNAME).map(RecordData::Cname),
                RecordType::Srv => port.map(RecordData::Port),
            };
            records.extend(data.map(|data| Record { kind, ttl, data }));
            if let Some(RecordData::Port(_)) = data {
                let own = [(RecordType::A, v4), (RecordType::Aaaa, v6)].into_iter();
                records.extend(own.filter_map(|(kind, ip)| {
                    Some(Record { kind, ttl, data: RecordData::TargetAddress(ip?) })
                }));
            }
        }
        records
    }
}

impl Membership {
    /// The name of the service below its zone, in lower case; empty for the apex.
    pub fn owner(&self) -> String {
        match self.service.as_str() {
            "." => String::new(),
            name => name.to_ascii_lowercase(),
        }
    }

    /// The name of the instance below its zone, in lower case.
    ///
    /// An id may have 64 characters and any dots, which a domain name may not. So a label is split after 63 bytes,
    /// and an empty one becomes `_`.
    pub fn target(&self) -> String {
        let id = self.instance.to_ascii_lowercase();
        let mut labels = Vec::new();
        for mut part in id.split('.').map(|part| if part.is_empty() { "_" } else { part }) {
            while !part.is_empty() {
                let (label, rest) = part.split_at(part.floor_char_boundary(MAX_LABEL));
                labels.push(label);
                part = rest;
            }
        }
        let owner = self.owner();
        labels.extend(Some(owner.as_str()).filter(|owner| !owner.is_empty()));
        labels.join(".")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use RecordType::{A, Aaaa, Cname, Srv};

    #[track_caller]
    fn check(kinds: &[RecordType], attributes: &[(&str, &str)], expected: &[&str]) {
        let dns =
            DnsConfig { records: kinds.iter().copied().zip(10..).collect(), ..Default::default() };
        let meta = attributes.iter().map(|(key, value)| (Text::new(key), Text::new(value)));
        let instance = Instance { meta: Some(meta.collect()), ..Instance::default() };
        let line = |it: &Record<'_>| format!("{:?} {} {:?}", it.kind, it.ttl, it.data);
        assert_eq!(dns.records_of(&instance).iter().map(line).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn an_instance_has_the_records_for_which_it_has_attributes() {
        let v4 = (IPV4, "10.0.0.1");
        let v6 = (IPV6, "FD00:0::1");
        let port = (PORT, "80");
        check(&[A], &[v4, v6, port], &["A 10 Address(10.0.0.1)"]);
        check(&[A, Aaaa], &[v6], &["Aaaa 11 Address(fd00::1)"]);
        check(&[A], &[(IPV4, "fd00::1")], &[]);
        check(&[Cname], &[(CNAME, "db.test")], &["Cname 10 Cname(\"db.test\")"]);
        check(&[A, Aaaa], &[(ALIAS, "lb")], &["A 10 Alias(\"lb\")", "Aaaa 11 Alias(\"lb\")"]);
        check(&[Srv], &[v4], &[]);
        check(&[Srv], &[port], &[]);
        let target = ["A 11 TargetAddress(10.0.0.1)", "Aaaa 11 TargetAddress(fd00::1)"];
        let all = ["A 10 Address(10.0.0.1)", "Srv 11 Port(80)", target[0], target[1]];
        check(&[A, Srv], &[v4, v6, port], &all);
    }

    #[test]
    fn every_instance_id_makes_a_domain_name() {
        let long = "a".repeat(64);
        let split = format!("{}.a.web", "a".repeat(63));
        for (service, instance, expected) in [
            ("Web", "Task-1", "task-1.web"),
            ("_http._tcp", "a/b:c@d.e", "a/b:c@d.e._http._tcp"),
            (".", "i", "i"),
            ("web", ".a..b", "_.a._.b.web"),
            ("web", &long, &split),
        ] {
            let service = service.into();
            let instance = instance.into();
            assert_eq!(
                Membership { service, instance, ..Membership::default() }.target(),
                expected
            );
        }
    }
}
