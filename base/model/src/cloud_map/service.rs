//! A service: the template for the DNS records and the health check of its instances.

use super::{Namespace, Tags};
use crate::{
    Check, CheckDetails, CheckId, Instance, InstanceDetails, NodeName, Phase, ServiceName, Status,
    Text, TextMap, Timestamp,
};

/// The keys of the instance attributes that Cloud Map or rutter interprets.
pub mod attribute {
    /// The IPv4 address.
    pub const IPV4: &str = "AWS_INSTANCE_IPV4";
    /// The IPv6 address.
    pub const IPV6: &str = "AWS_INSTANCE_IPV6";
    /// The port.
    pub const PORT: &str = "AWS_INSTANCE_PORT";
    /// The target of a CNAME record.
    pub const CNAME: &str = "AWS_INSTANCE_CNAME";
    /// The name of a load balancer, whose addresses are served.
    pub const ALIAS: &str = "AWS_ALIAS_DNS_NAME";
    /// The id of an EC2 instance, whose address is used.
    pub const EC2_INSTANCE: &str = "AWS_EC2_INSTANCE_ID";
    /// The first status of a custom health check.
    pub const INITIAL_HEALTH: &str = "AWS_INIT_HEALTH_STATUS";
    /// The availability zone, as ECS registers it.
    pub const AVAILABILITY_ZONE: &str = "AVAILABILITY_ZONE";
}

/// The type of the check that stores an instance's health.
pub const CHECK_KIND: &str = "cloud-map";

/// A service; its key is its id.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Service {
    /// `srv-` and 16 characters that depend on its namespace and name. The catalog sets it.
    pub id: Text,
    /// The id of its namespace.
    pub namespace: Text,
    /// The name in its original case; `.` for the apex of the zone.
    pub name: Text,
    /// The service name that its instances have in Consul's API and DNS names.
    pub consul_name: ServiceName,
    /// A description for people.
    pub description: Option<Text>,
    /// When it was created. The catalog sets it.
    pub created: Timestamp,
    /// The `CreatorRequestId`; may be empty. The catalog sets it.
    pub request: Text,
    /// A hash of the parameters of that request. The catalog sets it.
    pub digest: u64,
    /// The records of each instance; `None` if instances are found by the API only.
    pub dns: Option<DnsConfig>,
    /// Who decides whether an instance is healthy.
    pub health: HealthConfig,
    /// The attributes of the service itself.
    pub attributes: TextMap,
    /// Its tags.
    pub tags: Tags,
}

/// The DNS records of a service.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DnsConfig {
    /// How many instances a response has.
    pub routing: Routing,
    /// The types, each with its TTL in seconds.
    pub records: Vec<(RecordType, u32)>,
}

/// How many instances a DNS response has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Routing {
    /// A response lists several instances.
    #[default]
    Multivalue,
    /// A response lists one instance.
    Weighted,
}

/// A type of DNS record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordType {
    /// An IPv4 address.
    A,
    /// An IPv6 address.
    Aaaa,
    /// A port and a name with the addresses.
    Srv,
    /// Another name.
    Cname,
}

/// Who decides whether an instance is healthy.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum HealthConfig {
    /// The service has no health check.
    #[default]
    None,
    /// A client, or the source of the instance.
    Custom,
    /// The leader, which probes the instance.
    Probed(Probe),
}

/// How instances are probed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probe {
    /// The protocol.
    pub protocol: ProbeProtocol,
    /// The path of the request; empty for TCP.
    pub path: Text,
    /// How many consecutive results change the status, in either direction.
    pub failure_threshold: u32,
}

/// The protocol of a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeProtocol {
    /// An HTTP request.
    Http,
    /// An HTTPS request; the certificate is not verified.
    Https,
    /// A TCP connection, without a request.
    Tcp,
}

/// The health of an instance, as Cloud Map reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HealthStatus {
    /// Its check passes.
    Healthy,
    /// Its check fails, or an operator has taken it out of use.
    Unhealthy,
    /// Its service has no health check.
    Unknown,
}

/// The names of an instance in Cloud Map. The id of its service is the name of its node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Membership {
    /// The id of the namespace.
    pub namespace: Text,
    /// The name of the service.
    pub service: Text,
    /// The instance's id. It is case-sensitive, unlike the id of the row.
    pub instance: Text,
    /// The `CreatorRequestId` of its registration; may be empty.
    pub request: Text,
}

impl DnsConfig {
    /// The TTL of a type of record in seconds; `None` if the service does not have this type.
    pub fn ttl(&self, kind: RecordType) -> Option<u32> {
        self.records.iter().find(|(of, _)| *of == kind).map(|(_, ttl)| *ttl)
    }
}

impl Service {
    /// The node that holds the service's instances. Cloud Map has no nodes, so each service gets one, named by its id.
    pub fn node(&self) -> NodeName {
        NodeName::new(self.id.clone())
    }

    /// Whether its instances have records of this type.
    pub fn has_record(&self, kind: RecordType) -> bool {
        self.dns.as_ref().is_some_and(|dns| dns.ttl(kind).is_some())
    }

    /// The DNS name of the service, in lower case and without the last dot.
    pub fn domain(&self, namespace: &Namespace) -> String {
        match self.name.as_str() {
            "." => namespace.domain(),
            name => format!("{}.{}", name.to_ascii_lowercase(), namespace.domain()),
        }
    }

    /// The row of an instance. Its attributes are its metadata, and its only tag is the name of the namespace.
    pub fn instance(&self, namespace: &Namespace, id: &str, attributes: TextMap) -> Instance {
        use attribute::{ALIAS, CNAME, IPV4, IPV6, PORT};

        let address = [IPV4, IPV6, CNAME, ALIAS].into_iter().find_map(|key| attributes.get(key));
        let membership = Membership {
            namespace: namespace.id.clone(),
            service: self.name.clone(),
            instance: id.into(),
            request: Text::default(),
        };
        let cloud_map = Some(Box::new(membership));

        Instance {
            node: self.node(),
            id: id.into(),
            service: self.consul_name.clone(),
            tags: [namespace.name.clone()].into(),
            address: address.cloned().unwrap_or_default(),
            port: attributes.get(PORT).and_then(|port| port.parse().ok()).unwrap_or(0),
            meta: Some(attributes),
            details: InstanceDetails { cloud_map, ..InstanceDetails::default() }.into(),
        }
    }
}

impl Instance {
    /// The instance's names in Cloud Map; `None` if Cloud Map does not list it. A task is listed from the time it
    /// runs until it is being stopped.
    pub fn listed_in_cloud_map(&self) -> Option<&Membership> {
        let membership = self.cloud_map.as_deref().filter(|names| !names.instance.is_empty())?;
        match self.phase {
            Phase::Staging | Phase::Killing => None,
            _ => Some(membership),
        }
    }

    /// The id of the check that stores the instance's health in Cloud Map.
    pub fn cloud_map_check_id(&self) -> CheckId {
        CheckId::new(format!("cloud-map:{}", self.id))
    }

    /// The check that stores the instance's health in Cloud Map, with the given result.
    pub fn cloud_map_check(&self, is_healthy: bool, output: Text) -> Check {
        let details = CheckDetails { kind: Text::new(CHECK_KIND), ..CheckDetails::default() };
        Check {
            node: self.node.clone(),
            id: self.cloud_map_check_id(),
            name: Text::new("Cloud Map health"),
            status: if is_healthy { Status::Passing } else { Status::Critical },
            output,
            instance: self.id.clone(),
            details: details.into(),
            ..Check::default()
        }
    }
}
