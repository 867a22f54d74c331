//! The NS and SOA records of a zone: those that DNS serves, or with `aws_compat` those that AWS would have.

use super::input::{Input, Zone};
use super::names::printed;
use rutter_core::NameServers;

/// The name servers of every private zone on AWS.
const PRIVATE: [&str; 4] = [
    "ns-1536.awsdns-00.co.uk",
    "ns-0.awsdns-00.com",
    "ns-1024.awsdns-00.org",
    "ns-512.awsdns-00.net",
];

/// AWS's TTL of the SOA record.
const AWS_SOA_TTL: u32 = 900;
/// The minimum in that record.
const AWS_MINIMUM: u32 = 86_400;

/// The records.
pub struct ApexRecords {
    /// The names of the name servers, without the last dot.
    pub name_servers: Vec<String>,
    /// The data of the SOA record.
    pub soa: String,
    pub soa_ttl: u32,
}

pub fn of(input: &Input, zone: Zone<'_>) -> ApexRecords {
    let mut settings = input.settings.name_servers.clone();
    // Serial numbers are compared modulo 2^32 (RFC 1982).
    let mut serial = input.view.index().0 as u32;
    let mut soa_ttl = zone.hosted.soa_ttl.unwrap_or(NameServers::NEGATIVE_TTL);
    let mut minimum = soa_ttl;
    if input.settings.aws_compat {
        if settings.names.is_empty() {
            settings.names = of_aws(zone);
        }
        settings.mailbox.get_or_insert_with(|| "awsdns-hostmaster.amazon.com".to_owned());
        serial = 1;
        soa_ttl = zone.hosted.soa_ttl.unwrap_or(AWS_SOA_TTL);
        minimum = AWS_MINIMUM;
    }
    let names = settings.of(&zone.namespace.domain());
    let primary = printed(&names.primary);
    let mailbox = printed(&names.mailbox);
    let [refresh, retry, expire] = NameServers::SOA_TIMES;
    let soa = format!("{primary} {mailbox} {serial} {refresh} {retry} {expire} {minimum}");
    ApexRecords { name_servers: names.all, soa, soa_ttl }
}

/// Four names in AWS's form. Those of a public zone depend on its id, and each top-level domain has 512.
fn of_aws(zone: Zone<'_>) -> Vec<String> {
    if zone.is_private() {
        return PRIVATE.map(str::to_owned).into();
    }
    let number = u128::from_str_radix(zone.hosted.id.as_str(), 36).unwrap_or_default();
    let name = |(nth, domain): (u128, &str)| {
        let server = (number >> (9 * nth)) % 512;
        format!("ns-{}.awsdns-{:02}.{domain}", nth * 512 + server, server / 8)
    };
    (0..).zip(["com", "net", "org", "co.uk"]).map(name).collect()
}
