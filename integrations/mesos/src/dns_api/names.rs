//! The addresses and ports of a name. Both are looked up in the records that the DNS face serves.

use super::{output, pretty};
use rutter_core::{RecordData, ZoneRecord};
use rutter_http::problem::Stop;
use rutter_http::read::{Body, ReadInput, ReadOutput};
use serde::Serialize;
use std::net::IpAddr;

#[derive(Default, Serialize)]
struct HostShape<'n> {
    host: &'n str,
    ip: String,
}

#[derive(Default, Serialize)]
struct ServiceShape<'n> {
    service: &'n str,
    host: &'n str,
    ip: String,
    port: String,
}

/// `hosts/NAME`: the addresses of a name, IPv4 first.
pub fn host(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let name = absolute(&input.call.name());
    let addresses = addresses(&records_of(input, &name));
    let shape = |ip: &IpAddr| HostShape { host: &name, ip: ip.to_string() };
    Ok(found(input, addresses.iter().map(shape).collect()))
}

/// `services/NAME`: the SRV records of a name. Each is listed with the first IPv4 and the first IPv6 address of its
/// target.
pub fn service(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let service = input.call.name();
    let records = records_of(input, &absolute(&service));
    let mut shapes = Vec::new();
    for record in &records {
        let RecordData::Service { port, target, .. } = &record.data else { continue };
        let addresses = addresses(&records_of(input, target));
        let first = |is_desired: fn(&IpAddr) -> bool| addresses.iter().copied().find(is_desired);
        let both = [first(IpAddr::is_ipv4), first(IpAddr::is_ipv6)];
        shapes.extend(both.into_iter().flatten().map(|ip| ServiceShape {
            service: &service,
            host: target,
            ip: ip.to_string(),
            port: port.to_string(),
        }));
    }
    Ok(found(input, shapes))
}

/// The response. If there is nothing to list, clients of version 1 get an object without values.
fn found<T: Serialize + Default>(input: &ReadInput, mut shapes: Vec<T>) -> ReadOutput {
    if shapes.is_empty() {
        if input.call.endpoint.pattern.starts_with("/v2/") {
            return output(input, Body::Absent);
        }
        shapes.push(T::default());
    }
    output(input, Body::Json(pretty(&shapes)))
}

/// The name as records have it: in lower case, without `.*`, with the last dot.
fn absolute(name: &str) -> String {
    let name = name.replace(".*", "").to_ascii_lowercase();
    if name.ends_with('.') { name } else { name + "." }
}

fn records_of(input: &ReadInput, name: &str) -> Vec<ZoneRecord> {
    let names = input.call.context.names.as_ref();
    names.map(|names| names.records_of(name)).unwrap_or_default()
}

/// The addresses among the records, IPv4 first.
fn addresses(records: &[ZoneRecord]) -> Vec<IpAddr> {
    let address = |record: &ZoneRecord| match record.data {
        RecordData::Address(ip) => Some(ip),
        RecordData::Service { .. } => None,
    };
    let mut found: Vec<IpAddr> = records.iter().filter_map(address).collect();
    found.sort_unstable();
    found.dedup();
    found
}
