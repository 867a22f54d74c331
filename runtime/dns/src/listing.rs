//! Lists the records of a zone or of a name, for clients that do not query them by DNS. Hosted zones are not listed.

use crate::encoded::{Chunk, EncodedView, Part, RecordKinds, Row, ServiceRow, Target};
use crate::live::Live;
use crate::naming::Lookup;
use crate::zone::{Apex, Zone, ZoneMatch};
use catalog::View;
use dnswire::{Name, rtype};
use rutter_core::{RecordData, ZoneRecord};
use std::net::IpAddr;

impl Live {
    /// All records of a zone.
    pub(crate) fn records_in(&self, view: &View, zone: &str) -> Option<Vec<ZoneRecord>> {
        let encoded = self.table.load();
        let ZoneMatch::Inside(zone, 0) = encoded.zones.find(&parse(zone)?) else { return None };
        let mut records = self.table.encoder().records(view, zone.number)?;
        records.extend(of_server(&zone.apex));
        records.sort();
        Some(records)
    }

    /// The records of a name.
    pub(crate) fn records_at(&self, name: &str) -> Vec<ZoneRecord> {
        let encoded = self.table.load();
        let Some(name) = parse(name) else { return Vec::new() };
        let ZoneMatch::Inside(zone, before) = encoded.zones.find(&name) else { return Vec::new() };
        let (looked_up, before) = zone.rewritten(&name, before).unwrap_or((name.clone(), before));
        match zone.look_up(&looked_up, before, rtype::ANY) {
            Lookup::NameServer => of_server(&zone.apex).collect(),
            Lookup::Rows { key, tag, .. } => {
                let Ok(encoded) = self.table.with_part(&Part::of_key(zone.number, key)) else {
                    return Vec::new();
                };
                match encoded.rows(zone.number).service(key) {
                    Some(service) => of_rows(&encoded, zone, &format!("{name:?}"), service, tag),
                    None => Vec::new(),
                }
            }
            _ => Vec::new(),
        }
    }
}

/// A dotted name, parsed.
pub(crate) fn parse(name: &str) -> Option<Name> {
    let mut wire = Vec::new();
    if !dnswire::to_wire(name.as_bytes(), &mut wire) {
        return None;
    }
    Name::parse(&wire).ok()
}

/// The addresses of the name server that the zone names itself.
fn of_server(apex: &Apex) -> impl Iterator<Item = ZoneRecord> {
    let server = apex.server.iter().filter(|server| server.primary.below.is_some());
    server.flat_map(|server| {
        let address = |ip: &IpAddr| ZoneRecord {
            name: dotted(&server.primary.name),
            data: RecordData::Address(*ip),
            instance: None,
        };
        server.addresses.iter().map(address)
    })
}

fn of_rows(
    encoded: &EncodedView,
    zone: &Zone,
    name: &str,
    service: &ServiceRow,
    tag: &[u8],
) -> Vec<ZoneRecord> {
    let (service, tag) = encoded.selected(service, tag);
    let service = match service.fallback() {
        Some(fallback) if service.served() == 0 => fallback,
        _ => service,
    };
    let mut records = Vec::new();
    for chunk in service.chunks.iter() {
        let served = chunk.served_with(tag);
        let rows = chunk.rows().iter().enumerate().filter(|(at, _)| served >> at & 1 == 1);
        for (_, row) in rows {
            records.extend(data_of(zone, chunk, row).map(|data| ZoneRecord {
                name: name.to_owned(),
                data,
                instance: row.instance(),
            }));
        }
    }
    records.sort();
    records.dedup();
    records
}

/// The data of a row's address and SRV records.
fn data_of(zone: &Zone, chunk: &Chunk, row: &Row) -> impl Iterator<Item = RecordData> {
    let addresses = [row.v4.map(IpAddr::V4), row.v6.map(IpAddr::V6)].into_iter().flatten();
    let has_addresses = row.kinds != RecordKinds::Srv && row.target != Target::Alias;
    let addresses = addresses.filter(move |_| has_addresses).map(RecordData::Address);
    let has_srv = row.kinds != RecordKinds::Addresses && row.target != Target::Nothing;
    let service = has_srv.then(|| {
        let (srv, labels) = chunk.srv_data(row);
        let number = |at: usize| u16::from_be_bytes([srv[at], srv[at + 1]]);
        let rest = if row.target == Target::Host { &[][..] } else { &zone.apex.wire };
        let target = dotted(&[labels, rest].concat());
        RecordData::Service { priority: number(0), weight: number(2), port: number(4), target }
    });
    addresses.chain(service)
}

/// A name in wire form with dots, also after the last label.
fn dotted(mut wire: &[u8]) -> String {
    let mut name = String::new();
    while let Some((length @ 1.., rest)) = wire.split_first() {
        let (label, after) = rest.split_at(usize::from(*length).min(rest.len()));
        name.push_str(&String::from_utf8_lossy(label));
        name.push('.');
        wire = after;
    }
    name
}
