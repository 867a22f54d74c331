//! A namespace: the services that share a domain name.

use super::{Tags, base32, base36};
use crate::{ServiceName, Text, Timestamp};

/// A namespace; its key is its id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Namespace {
    /// `ns-` and 16 characters.
    pub id: Text,
    /// The name in its original case.
    pub name: Text,
    /// The name by which instances are discovered, unique in the region. The catalog sets it.
    pub http_name: Text,
    /// The AWS region in which it exists.
    pub region: Text,
    /// How its instances are found.
    pub kind: NamespaceKind,
    /// A description for people.
    pub description: Option<Text>,
    /// When it was created. The catalog sets it.
    pub created: Timestamp,
    /// The `CreatorRequestId`; may be empty. The catalog sets it.
    pub request: Text,
    /// Its tags.
    pub tags: Tags,
    /// Its DNS zone; `None` for [`NamespaceKind::Http`].
    pub zone: Option<HostedZone>,
}

/// How the instances of a namespace are found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NamespaceKind {
    /// By the API only.
    Http,
    /// Also by DNS, for clients in the VPCs of its zone.
    Private,
    /// Also by DNS, for all clients.
    Public,
}

/// The DNS zone of a namespace, as Route 53 shows it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HostedZone {
    /// `Z` and 20 characters.
    pub id: Text,
    /// The id of the operation that created it. The catalog sets it.
    pub caller_reference: Text,
    /// The TTL of the SOA record and of negative responses in seconds, if one was set.
    pub soa_ttl: Option<u32>,
    /// The VPCs that see a private zone; empty for a public one.
    pub vpcs: Vec<Vpc>,
    /// Its tags in Route 53, which are not those of the namespace.
    pub tags: Tags,
}

/// A VPC. It is only a label, which the configuration maps to networks.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Vpc {
    /// Its id, such as `vpc-abcd1234`.
    pub id: Text,
    /// Its region.
    pub region: Text,
}

impl Namespace {
    /// A new namespace whose ids are made from random bytes. The caller adds the VPC of a private one.
    pub fn new(kind: NamespaceKind, name: &str, region: &str, random: [u8; 32]) -> Namespace {
        let number = random[16..].iter().fold(0, |number, byte| number << 8 | u128::from(*byte));
        let zone_id = format!("Z{}", base36(number % 36u128.pow(20), 20).to_ascii_uppercase());
        let zone = HostedZone { id: zone_id.into(), ..HostedZone::default() };
        Namespace {
            id: format!("ns-{}", base32(&random[..10])).into(),
            name: name.into(),
            http_name: name.into(),
            region: region.into(),
            kind,
            description: None,
            created: Timestamp::default(),
            request: Text::default(),
            tags: Tags::new(),
            zone: (kind != NamespaceKind::Http).then_some(zone),
        }
    }

    /// The name as a domain: in lower case, without the last dot.
    pub fn domain(&self) -> String {
        self.name.trim_end_matches('.').to_ascii_lowercase()
    }

    /// The name in Consul's API of a new service in it, by the pattern of the setting `consul_name`.
    pub fn consul_name(&self, pattern: &str, service: &str) -> ServiceName {
        let service = if service == "." { &self.name } else { service };
        let name = pattern.replace("{service}", service);
        ServiceName::new(name.replace("{namespace}", &self.name.replace('.', "-")))
    }

    /// The VPCs that see its zone.
    pub fn vpcs(&self) -> &[Vpc] {
        self.zone.as_ref().map_or(&[], |zone| &zone.vpcs)
    }
}
