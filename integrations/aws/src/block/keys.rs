//! The keys of the block `cloud_map` for the API, and the values that `aws_compat` gives them.

use super::dns;
use gocompat::settings::{Key, Reach};

pub const PORT: Key = Key::whole(
    "port",
    "the port of Cloud Map and Route 53; 0 selects a free one, -1 leaves only the agent's HTTP port",
    8550,
    -1,
    65535,
);
pub const LISTENER: Key = Key::text_or(
    "listener",
    "the addresses of that port, separated by spaces; if it is not set, those of the agent's HTTP port",
    "",
).with_reach(Reach::Machine);
pub const ACCOUNT: Key =
    Key::text_or("account", "the account in ARNs, twelve digits", "123456789012");
pub const REGION: Key = Key::text_or(
    "region",
    "the region of namespaces that are created without a signature",
    "us-east-1",
);
pub const ACCESS_KEYS: Key = Key::texts_by_name(
    "access_keys",
    "the secret of each access key: `access_keys { AKIDEXAMPLE = \"secret\" }`; for a temporary key a list of \
     secret, session token and time of expiry",
);
pub const ACL_TOKENS: Key = Key::texts_by_name(
    "acl_tokens",
    "with ACLs, the token for each access key: `acl_tokens { AKIDEXAMPLE = \"secret\" }`; other requests \
     use the agent's default token",
);
pub const SIGNATURES: Key = Key::text_or(
    "signatures",
    "`strict` verifies them, `lenient` only takes their region, `off` ignores them; `auto` is `strict` if there are \
     access keys, else `lenient`",
    "auto",
);
pub const AWS_COMPAT: Key =
    Key::truth("aws_compat", "give the keys that are not set the values of AWS", false);
pub const HTTP_STATUS: Key = Key::text_or(
    "http_status",
    "`wire` for status 400 with all errors of clients, as AWS sends it; `trait` for those of the service model",
    "wire",
);
pub const OPERATION_DELAY: Key = milliseconds(
    "operation_delay_ms",
    "for how long an operation is reported as running, to test clients that poll; its change is made at once",
);
pub const CUSTOM_HEALTH_DELAY: Key = milliseconds(
    "custom_health_delay_ms",
    "after how long a new custom health status takes effect",
);
pub const HEALTH_CHECK_INTERVAL: Key = Key::whole(
    "health_check_interval_ms",
    "the time between two probes of an instance whose service has a `HealthCheckConfig`",
    30_000,
    1_000,
    3_600_000,
);
pub const ALLOW_PRIVATE_TARGETS: Key = Key::truth(
    "allow_private_targets",
    "whether such instances may have a private IPv4 address",
    true,
);
pub const MAX_NAMESPACES: Key =
    quota("max_namespaces", "the most namespaces in a region", 10_000, 1);
pub const MAX_SERVICES: Key = quota("max_services", "the most services in a namespace", 100_000, 1);
pub const MAX_SERVICE_INSTANCES: Key = quota(
    "max_service_instances",
    "the most instances that clients register in a service",
    1_000,
    1,
);
pub const MAX_NAMESPACE_INSTANCES: Key = quota(
    "max_namespace_instances",
    "the most instances in a namespace; 0 for no limit of its own",
    0,
    0,
);
pub const DISCOVER_RATE: Key = Key::whole(
    "discover_rate",
    "the calls of `DiscoverInstances` that this server accepts each second, with bursts of twice as many; 0 for all",
    0,
    0,
    1_000_000,
);
pub const REVISION_RATE: Key = Key::whole(
    "revision_rate",
    "the calls of `DiscoverInstancesRevision` each second; 0 for all",
    0,
    0,
    1_000_000,
);
pub const EC2_INSTANCES: Key = Key::texts_by_name(
    "ec2_instances",
    "the addresses for `AWS_EC2_INSTANCE_ID`: `ec2_instances { i-0abc = \"10.0.0.7\" }`",
);
pub const CONSUL_NAME: Key = Key::text_or(
    "consul_name",
    "the name that a new service has in Consul's API and DNS; `{namespace}` is its namespace with hyphens for dots; \
     `--{namespace}` is added if another namespace has the name",
    "{service}",
);
pub const CONSUL_NAMESPACE: Key = Key::text_or(
    "consul_namespace",
    "the name of a read-only HTTP namespace with the services that are not Cloud Map's",
    "",
);
pub const CONSUL_SERVICES: Key =
    Key::texts_or("consul_services", "the services in that namespace; if it is not set, all", &[]);

/// All keys of the block.
pub const KEYS: &[Key] = &[
    PORT,
    LISTENER,
    ACCOUNT,
    REGION,
    ACCESS_KEYS,
    ACL_TOKENS,
    SIGNATURES,
    AWS_COMPAT,
    HTTP_STATUS,
    OPERATION_DELAY,
    CUSTOM_HEALTH_DELAY,
    HEALTH_CHECK_INTERVAL,
    ALLOW_PRIVATE_TARGETS,
    MAX_NAMESPACES,
    MAX_SERVICES,
    MAX_SERVICE_INSTANCES,
    MAX_NAMESPACE_INSTANCES,
    DISCOVER_RATE,
    REVISION_RATE,
    EC2_INSTANCES,
    CONSUL_NAME,
    CONSUL_NAMESPACE,
    CONSUL_SERVICES,
    dns::MULTIVALUE_MAX,
    dns::VPCS,
    dns::VPC_DEFAULT,
    dns::NS_NAMES,
    dns::SOA_MNAME,
    dns::SOA_RNAME,
    dns::API_HOSTS,
];

/// The values of AWS, where they differ from the defaults.
pub const AS_ON_AWS: &str = "
    custom_health_delay_ms = 30000
    allow_private_targets = false
    max_namespaces = 50
    max_namespace_instances = 2000
    discover_rate = 1000
    revision_rate = 3000
";

const fn milliseconds(name: &'static str, about: &'static str) -> Key {
    Key::whole(name, about, 0, 0, 3_600_000)
}

const fn quota(name: &'static str, about: &'static str, default: i64, least: i64) -> Key {
    Key::whole(name, about, default, least, i64::MAX)
}
