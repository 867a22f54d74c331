//! A check: its definition and its last result. The catalog stores both and runs no check.

use crate::{
    CheckId, Fact, Fields, InstanceId, Nanos, NodeName, Rare, ServiceName, Text, empty_tags,
};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// A check of a node (then `instance` is empty) or of one instance on it; its key is (tenant, node, id).
///
/// Source: Consul, "Check HTTP API" and "Health HTTP API".
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    /// The node it belongs to.
    pub node: NodeName,
    /// The id, unique on the node without regard to case.
    pub id: CheckId,
    /// A name for people.
    pub name: Text,
    /// The last result.
    pub status: Status,
    /// The output of the last run.
    pub output: Text,
    /// The instance that it checks; empty for a check of the node.
    pub instance: InstanceId,
    /// That instance's service, filled in when the check is written.
    pub service: ServiceName,
    /// That instance's tags, filled in when the check is written.
    pub service_tags: Arc<[Text]>,
    /// How it is run; `None` if its owner did not publish that.
    pub definition: Option<Box<CheckDefinition>>,
    /// Rarely set fields; [`Deref`] makes them readable as fields of the check.
    pub details: Rare<CheckDetails>,
}

/// The fields that few checks set, and that do not change with each result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckDetails {
    /// Notes for people.
    pub notes: Text,
    /// Consul's type (`ttl`, `http` …).
    pub kind: Text,
    /// How often it runs, as text (`"10s"` or empty).
    pub interval: Text,
    /// How long one run may take, as text.
    pub timeout: Text,
    /// The port on which a sidecar exposes it; 0 for none.
    pub exposed_port: i64,
    /// Its meaning, if rutter has created it.
    pub fact: Option<Box<Fact>>,
}

impl Fields for CheckDetails {
    const NONE: &'static CheckDetails = &CheckDetails {
        notes: Text::EMPTY,
        kind: Text::EMPTY,
        interval: Text::EMPTY,
        timeout: Text::EMPTY,
        exposed_port: 0,
        fact: None,
    };
}

impl Default for CheckDetails {
    fn default() -> CheckDetails {
        CheckDetails::NONE.clone()
    }
}

impl Check {
    /// Shares the memory of fields that are equal in a similar check, such as its previous version.
    pub fn share(&mut self, similar: &Check) {
        self.id.share_with(&similar.id);
        self.name.share(&similar.name);
        self.output.share(&similar.output);
        self.details.share(&similar.details);
    }
}

impl Deref for Check {
    type Target = CheckDetails;

    fn deref(&self) -> &CheckDetails {
        &self.details
    }
}

impl DerefMut for Check {
    fn deref_mut(&mut self) -> &mut CheckDetails {
        &mut self.details
    }
}

impl Default for Check {
    fn default() -> Check {
        Check {
            node: NodeName::default(),
            id: CheckId::default(),
            name: Text::default(),
            status: Status::Critical,
            output: Text::default(),
            instance: InstanceId::default(),
            service: ServiceName::default(),
            service_tags: empty_tags(),
            definition: None,
            details: Rare::NONE,
        }
    }
}

/// The result of a check.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Status {
    /// All is well.
    Passing,
    /// Still usable, but someone should look.
    Warning,
    /// Not usable.
    Critical,
    /// Any other text that a client wrote. Consul stores it and treats it as not passing.
    Other(Box<Text>),
}

impl Status {
    /// Parses a status; every text is accepted.
    pub fn parse(text: &str) -> Status {
        match text {
            "passing" => Status::Passing,
            "warning" => Status::Warning,
            "critical" => Status::Critical,
            other => Status::Other(Box::new(Text::new(other))),
        }
    }

    /// The status as Consul writes it.
    pub fn as_str(&self) -> &str {
        match self {
            Status::Passing => "passing",
            Status::Warning => "warning",
            Status::Critical => "critical",
            Status::Other(text) => text,
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// How a check is run. Empty texts, zeros and `false` mean "not set".
///
/// Source: Consul, "Health check configuration"; field names are ours, the meaning is theirs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CheckDefinition {
    /// HTTP: the URL.
    pub http: Text,
    /// TLS: the server name to send (SNI) and to verify.
    pub tls_server_name: Text,
    /// TLS: accept any certificate.
    pub tls_skip_verify: bool,
    /// HTTP: headers, several values each.
    pub header: BTreeMap<Text, Vec<Text>>,
    /// HTTP: the method; empty means GET.
    pub method: Text,
    /// HTTP: the body.
    pub body: Text,
    /// HTTP: do not follow redirects.
    pub disable_redirects: bool,
    /// TCP: `host:port`.
    pub tcp: Text,
    /// TCP: use TLS.
    pub tcp_use_tls: bool,
    /// UDP: `host:port`.
    pub udp: Text,
    /// HTTP/2 ping: `host:port`.
    pub h2ping: Text,
    /// HTTP/2 ping: use TLS.
    pub h2ping_use_tls: bool,
    /// The name of an operating system service.
    pub os_service: Text,
    /// Time between two runs.
    pub interval: Nanos,
    /// The maximum length of the stored output in bytes; 0 means the agent's default.
    pub output_max_size: i64,
    /// The timeout of one run; 0 means the default of the check's kind.
    pub timeout: Nanos,
    /// How long it may stay critical before its service is deregistered; 0 means that it never is.
    pub deregister_critical_service_after: Nanos,
    /// Script: the command and its arguments.
    pub script_args: Vec<Text>,
    /// Docker: the container in which the script runs.
    pub docker_container_id: Text,
    /// Docker: the shell.
    pub shell: Text,
    /// gRPC: `host:port[/service]`.
    pub grpc: Text,
    /// gRPC: use TLS.
    pub grpc_use_tls: bool,
    /// Alias: the node.
    pub alias_node: Text,
    /// Alias: the instance id.
    pub alias_service: Text,
    /// TTL: how long a reported status is valid.
    pub ttl: Nanos,
    /// The number of consecutive successes before the check is passing.
    pub success_before_passing: i64,
    /// The number of consecutive failures before the check is warning.
    pub failures_before_warning: i64,
    /// The number of consecutive failures before the check is critical.
    pub failures_before_critical: i64,
    /// Session: the name of the sessions whose beginning and end set the status.
    pub session_name: Text,
}
