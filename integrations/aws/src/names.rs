//! The names that both APIs have for the same things.

use model::cloud_map::{ProbeProtocol, RecordType};

/// The types of the records that a service can have.
pub const RECORD_TYPES: [(&str, RecordType); 4] = [
    ("A", RecordType::A),
    ("AAAA", RecordType::Aaaa),
    ("SRV", RecordType::Srv),
    ("CNAME", RecordType::Cname),
];
/// The types of health checks that probe.
pub const PROTOCOLS: [(&str, ProbeProtocol); 3] =
    [("HTTP", ProbeProtocol::Http), ("HTTPS", ProbeProtocol::Https), ("TCP", ProbeProtocol::Tcp)];

/// The value that has a name in a table.
pub fn named<T: Copy>(names: &[(&str, T)], name: &str) -> Option<T> {
    names.iter().find(|(known, _)| *known == name).map(|(_, value)| *value)
}

/// The name of a value in a table.
pub fn name_of<T: PartialEq>(names: &[(&'static str, T)], value: T) -> &'static str {
    names.iter().find(|(_, known)| *known == value).map_or("", |(name, _)| name)
}

/// Whether DNS can carry a name, which may end with a dot.
pub fn is_domain(name: &str) -> bool {
    let name = name.strip_suffix('.').unwrap_or(name);
    name.len() <= 253 && name.split('.').all(|label| (1..=63).contains(&label.len()))
}
