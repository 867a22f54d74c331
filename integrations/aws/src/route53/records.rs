//! Lists the record sets of a zone: one for each instance and type. Unhealthy instances are listed, too.

use super::error::invalid;
use super::input::{Input, Page, Zone};
use super::names::{self, BadName, printed};
use super::xml::Document;
use super::{Output, authority, health};
use crate::names::{RECORD_TYPES, name_of, named};
use model::Instance;
use model::cloud_map::{Membership, Record, RecordData, Routing, SRV_PRIORITY_AND_WEIGHT, Service};
use rutter_core::NameServers;
use rutter_http::problem::Problem;

/// The most record sets of a page.
const PAGE: usize = 300;

/// The id of the zone of an alias's target, if that is not one of ours.
const UNKNOWN_ZONE: &str = "Z0000000000000";

/// The types that Route 53 knows, with their numbers.
const TYPES: [(&str, u16); 17] = [
    ("A", 1),
    ("AAAA", 28),
    ("CAA", 257),
    ("CNAME", 5),
    ("DS", 43),
    ("HTTPS", 65),
    ("MX", 15),
    ("NAPTR", 35),
    ("NS", 2),
    ("PTR", 12),
    ("SOA", 6),
    ("SPF", 99),
    ("SRV", 33),
    ("SSHFP", 44),
    ("SVCB", 64),
    ("TLSA", 52),
    ("TXT", 16),
];

/// A record set.
struct RecordSet<'v> {
    /// The name without escapes and the last dot.
    name: String,
    /// What the name is sorted by.
    order: String,
    kind: &'static str,
    /// The instance, if the set is one of several with this name and type.
    routed: Option<(&'v Service, &'v Instance, &'v Membership)>,
    content: Content<'v>,
}

enum Content<'v> {
    /// The TTL and the data of the records.
    Values(u32, Vec<String>),
    Alias(&'v str),
}

/// ListResourceRecordSets. `name`, `type` and `identifier` are the position at which the list begins.
pub fn list(input: &Input) -> Output {
    let zone = input.zone(input.in_path(0))?;
    let [name, kind, identifier] = ["name", "type", "identifier"].map(|key| input.optional(key));
    if kind.is_some() && name.is_none() || identifier.is_some() && kind.is_none() {
        return Err(invalid("The input is not valid"));
    }
    kind.map(type_number).transpose()?;
    let order = names::record_order(&parse_name(name.unwrap_or_default())?);
    let start = (order.as_str(), kind.unwrap_or_default(), identifier.unwrap_or_default());
    let size = input.page_size(PAGE)?;
    let page = Page::of(all(input, zone)?.into_iter().skip_while(|set| set.key() < start), size);
    let zones = input.zones()?;
    Ok(input.respond(|out| {
        out.list("ResourceRecordSets", &page.items, |out, set| {
            out.element("ResourceRecordSet", |out| set.describe(out, zone, &zones));
        });
        out.text("IsTruncated", page.next.is_some());
        if let Some(next) = &page.next {
            out.text("NextRecordName", printed(&next.name));
            out.text("NextRecordType", next.kind);
            out.optional("NextRecordIdentifier", next.identifier());
        }
        out.text("MaxItems", size);
    }))
}

/// The number of a zone's record sets, with NS and SOA.
pub fn count(input: &Input, zone: Zone<'_>) -> Result<usize, Problem> {
    let mut routed = 2;
    let mut targets = Vec::new();
    for_each_record(input, zone, |(_, _, names), record| match record.data {
        RecordData::TargetAddress(_) => targets.push((names.target(), record.kind)),
        _ => routed += 1,
    })?;
    targets.sort_unstable();
    targets.dedup();
    Ok(routed + targets.len())
}

/// The number of a record type in a request.
pub fn type_number(name: &str) -> Result<u16, Problem> {
    named(&TYPES, name).ok_or_else(|| {
        let known = TYPES.map(|(known, _)| known).join(", ");
        invalid(format!("The record type {name} is not one of [{known}]"))
    })
}

/// The name of a record in a request.
pub fn parse_name(text: &str) -> Result<String, Problem> {
    names::parse(text).map_err(|why| match why {
        BadName::Character(character) => invalid(format!(
            "FATAL problem: UnsupportedCharacter (Value contains unsupported characters) \
             encountered with '{character}'"
        )),
        BadName::Form => invalid(format!("{text} is not a domain name")),
    })
}

fn for_each_record<'v>(
    input: &'v Input,
    zone: Zone<'_>,
    mut visit: impl FnMut((&'v Service, &'v Instance, &'v Membership), Record<'v>),
) -> Result<(), Problem> {
    for service in input.directory()?.services_in(&zone.namespace.id) {
        let Some(dns) = &service.dns else { continue };
        for instance in input.instances(service)? {
            let Some(names) = instance.listed_in_cloud_map() else { continue };
            for record in dns.records_of(instance) {
                visit((service, instance, names), record);
            }
        }
    }
    Ok(())
}

/// All record sets of a zone, in order.
fn all<'v>(input: &'v Input, zone: Zone<'_>) -> Result<Vec<RecordSet<'v>>, Problem> {
    let domain = zone.namespace.domain();
    let apex = authority::of(input, zone);
    let servers = apex.name_servers.iter().map(|name| printed(name)).collect();
    let mut sets = vec![
        RecordSet::new(domain.clone(), "NS", Content::Values(NameServers::TTL, servers)),
        RecordSet::new(domain.clone(), "SOA", Content::Values(apex.soa_ttl, vec![apex.soa])),
    ];
    for_each_record(input, zone, |of @ (service, _, names), Record { kind, ttl, data }| {
        let target = || format!("{}.{domain}", names.target());
        let value = |value: String| Content::Values(ttl, vec![value]);
        let (priority, weight) = SRV_PRIORITY_AND_WEIGHT;
        let content = match data {
            RecordData::Address(ip) | RecordData::TargetAddress(ip) => value(ip.to_string()),
            RecordData::Alias(name) => Content::Alias(name),
            RecordData::Cname(name) => value(name.to_owned()),
            RecordData::Port(port) => {
                value(format!("{priority} {weight} {port} {}", printed(&target())))
            }
        };
        let (name, routed) = match data {
            RecordData::TargetAddress(_) => (target(), None),
            _ => (service.domain(zone.namespace), Some(of)),
        };
        sets.push(RecordSet {
            routed,
            ..RecordSet::new(name, name_of(&RECORD_TYPES, kind), content)
        });
    })?;
    sets.sort_by(|one, other| one.key().cmp(&other.key()));
    // Instances whose ids differ only in case have the same target.
    sets.dedup_by(|next, kept| {
        let is_same = next.key() == kept.key();
        if let (true, Content::Values(_, more), Content::Values(_, values)) =
            (is_same, &mut next.content, &mut kept.content)
        {
            more.retain(|value| !values.contains(value));
            values.append(more);
        }
        is_same
    });
    Ok(sets)
}

impl<'v> RecordSet<'v> {
    fn new(name: String, kind: &'static str, content: Content<'v>) -> RecordSet<'v> {
        RecordSet { order: names::record_order(&name), name, kind, routed: None, content }
    }

    fn identifier(&self) -> Option<&'v str> {
        self.routed.map(|(.., names)| names.instance.as_str())
    }

    /// What it is sorted by.
    fn key(&self) -> (&str, &str, &str) {
        (&self.order, self.kind, self.identifier().unwrap_or_default())
    }

    /// Writes its members in the order of AWS's model.
    fn describe(&self, out: &mut Document, own: Zone<'_>, zones: &[Zone<'_>]) {
        out.text("Name", printed(&self.name));
        out.text("Type", self.kind);
        out.optional("SetIdentifier", self.identifier());
        match self.routed.and_then(|(service, ..)| service.dns.as_ref()).map(|dns| dns.routing) {
            Some(Routing::Weighted) => out.text("Weight", 1),
            Some(Routing::Multivalue) => out.text("MultiValueAnswer", true),
            None => {}
        }
        match &self.content {
            Content::Values(ttl, values) => {
                out.text("TTL", ttl);
                out.list("ResourceRecords", values, |out, value| {
                    out.element("ResourceRecord", |out| out.text("Value", value));
                });
            }
            Content::Alias(name) => out.element("AliasTarget", |out| {
                out.text("HostedZoneId", zone_of(name, own, zones));
                out.text("DNSName", printed(name));
                out.text("EvaluateTargetHealth", true);
            }),
        }
        let check = self.routed.and_then(|(service, instance, _)| health::id(service, instance));
        out.optional("HealthCheckId", check);
    }
}

/// The id of the most specific of our zones that contains a name; `own` if it is one of them.
fn zone_of<'v>(name: &str, own: Zone<'v>, zones: &[Zone<'v>]) -> &'v str {
    let order = names::record_order(name);
    let rank = |zone: &Zone<'v>| {
        let apex = names::record_order(&zone.namespace.domain());
        let is_own = zone.hosted.id == own.hosted.id;
        order.starts_with(&apex).then_some((apex.len(), is_own, zone.hosted.id.as_str()))
    };
    zones.iter().filter_map(rank).max().map_or(UNKNOWN_ZONE, |(.., id)| id)
}
