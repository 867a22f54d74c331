//! The settings of Cloud Map and Route 53. `docs/manual/configuration.md` describes them.

use arc_swap::ArcSwap;
use catalog::cloud_map::Quotas;
use jiff::Timestamp;
use model::cloud_map::Namespace;
use rutter_core::NameServers;
use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// The settings of all AWS dialects, which a reload replaces.
pub type SharedSettings = Arc<ArcSwap<Settings>>;

/// The settings of the AWS dialects.
#[derive(Debug, Clone, PartialEq)]
pub struct Settings {
    /// The account that owns everything: twelve digits.
    pub account: String,
    /// The region of namespaces that are created by a request without one.
    pub region: String,
    /// What is done with signatures.
    pub signatures: Signatures,
    /// The known keys, by id.
    pub access_keys: BTreeMap<String, AccessKey>,
    /// Whether values that only AWS has are shown as on AWS, such as the name servers of a zone.
    pub aws_compat: bool,
    /// Whether errors have the HTTP status of the service model, instead of the 400 that AWS sends.
    pub has_modelled_statuses: bool,
    /// For how many milliseconds an operation is in progress.
    pub operation_delay_ms: u64,
    /// After how many milliseconds a custom status takes effect.
    pub custom_health_delay_ms: u64,
    /// Whether instances with private IPv4 addresses may be probed.
    pub allow_private_targets: bool,
    /// How many resources there may be.
    pub quotas: Quotas,
    /// How many calls of `DiscoverInstances` a second are served; 0 for all.
    pub discover_rate: u32,
    /// The same for `DiscoverInstancesRevision`.
    pub revision_rate: u32,
    /// The private addresses of EC2 instances, by id.
    pub ec2_instances: BTreeMap<String, Ipv4Addr>,
    /// The name of a new service in Consul's API, with the placeholders `{service}` and `{namespace}`.
    pub consul_name: String,
    /// The name of the read-only namespace with Consul's services; empty for none.
    pub consul_namespace: String,
    /// The services in that namespace; empty for all.
    pub consul_services: Vec<String>,
    /// The zones of other naming schemes, in lower case. No namespace may be in one of them.
    pub reserved_domains: Vec<String>,
    /// The names in the NS and SOA records of hosted zones.
    pub name_servers: NameServers,
}

/// What is done with the signature of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signatures {
    /// It is ignored.
    Off,
    /// Only its region is used.
    Lenient,
    /// It must be valid for one of the known keys.
    Strict,
}

/// The secret of an access key.
#[derive(Clone, PartialEq, Eq)]
pub struct AccessKey {
    /// The secret access key.
    pub secret: String,
    /// The session token that requests must have, if the key is temporary.
    pub token: Option<String>,
    /// From when on the key is rejected.
    pub expires: Option<Timestamp>,
    /// The token whose permissions requests with this key have; `None` for the agent's default token.
    pub acl_token: Option<catalog::Token>,
}

impl fmt::Debug for AccessKey {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str("AccessKey(…)")
    }
}

impl Default for Settings {
    fn default() -> Settings {
        crate::block::CloudMap::default().api
    }
}

impl Settings {
    /// The settings for dialects to share.
    pub fn shared(self) -> SharedSettings {
        Arc::new(ArcSwap::from_pointee(self))
    }

    /// The ARN of a namespace.
    pub fn namespace_arn(&self, namespace: &Namespace) -> String {
        self.arn(&namespace.region, "namespace", &namespace.id)
    }

    /// The ARN of the service with this id in a namespace.
    pub fn service_arn(&self, namespace: &Namespace, id: &str) -> String {
        self.arn(&namespace.region, "service", id)
    }

    /// The ARN of a resource of Cloud Map; `kind` is `namespace` or `service`.
    pub fn arn(&self, region: &str, kind: &str, id: &str) -> String {
        let partition = match region {
            _ if region.starts_with("cn-") => "aws-cn",
            _ if region.starts_with("us-gov-") => "aws-us-gov",
            _ => "aws",
        };
        format!("arn:{partition}:servicediscovery:{region}:{}:{kind}/{id}", self.account)
    }
}
