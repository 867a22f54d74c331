//! The changes of Cloud Map's resources, and the reasons for which they are rejected.

use crate::Command;
use model::cloud_map::{DnsConfig, HealthConfig, Namespace, OperationKind, Service, Tags, Vpc};
use model::{Instance, Text, TextMap};

/// The maximum number of tags of a resource, as on AWS.
pub const TAGS_MAX: usize = 50;

/// The maximum number of attributes of a service, as on AWS.
pub const ATTRIBUTES_MAX: usize = 30;

/// For how long an idempotency token is recognised, in milliseconds of log time.
pub const TOKEN_WINDOW: u64 = 24 * 3_600_000;

/// For how long an operation is kept, in milliseconds of log time.
pub const OPERATION_WINDOW: u64 = 30 * TOKEN_WINDOW;

/// The maximum number of operations that are kept; the oldest are dropped first.
pub const OPERATIONS_KEPT: usize = 100_000;

/// A change with the settings of the server that accepted it, so that all servers apply it alike.
///
/// The reply is [`Reply::Id`](crate::Reply::Id) if the change names one, and otherwise `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The change.
    pub change: Change,
    /// The client's idempotency token; empty for none.
    pub token: Text,
    /// A hash of the request's parameters. A request with a known token and this hash is a repetition.
    pub digest: u64,
    /// For how many milliseconds the operation is in progress, or the old custom status remains.
    pub delay_ms: u64,
    /// The quotas.
    pub quotas: Quotas,
}

impl Request {
    /// Whether it only removes an instance, or reports the health of one.
    pub(crate) fn withdraws(&self) -> bool {
        matches!(
            self.change,
            Change::Deregister(..) | Change::SetHealth { .. } | Change::Probed { .. }
        )
    }
}

/// A change of Cloud Map's resources. Namespaces and services are named by their ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Create a namespace. Replies with the id of the operation.
    CreateNamespace(Box<Namespace>),
    /// Change a namespace. Replies with the id of the operation.
    UpdateNamespace {
        /// The namespace.
        id: Text,
        /// The new description; `None` keeps the old one.
        description: Option<Text>,
        /// The new TTL of the SOA record; `None` keeps the old one.
        soa_ttl: Option<u32>,
    },
    /// Delete a namespace that has no services. Replies with the id of the operation.
    DeleteNamespace(Text),
    /// Add a VPC to a private namespace. Replies with the id of the operation.
    AssociateVpc(Text, Vpc),
    /// Remove a VPC from a private namespace, unless it is the last. Replies with the id of the operation.
    DisassociateVpc(Text, Vpc),
    /// Create a service. Replies with its id.
    CreateService(Box<Service>),
    /// Change a service. Replies with the id of the operation.
    UpdateService {
        /// The service.
        id: Text,
        /// The new description; `None` keeps the old one.
        description: Option<Text>,
        /// The new records.
        dns: Option<DnsConfig>,
        /// The new health check.
        health: HealthConfig,
    },
    /// Delete a service that has no instances.
    DeleteService(Text),
    /// Set and remove attributes of a service.
    ChangeAttributes {
        /// The service.
        id: Text,
        /// The attributes to add or replace.
        set: TextMap,
        /// The keys to remove.
        remove: Vec<Text>,
    },
    /// Register or replace an instance made by [`Service::instance`]. Replies with the id of the operation.
    Register(Box<Instance>),
    /// Deregister an instance of a service. Replies with the id of the operation.
    Deregister(Text, Text),
    /// Set the status of a custom health check.
    SetHealth {
        /// The service.
        service: Text,
        /// The instance.
        instance: Text,
        /// The new status.
        is_healthy: bool,
    },
    /// Set the result of a probe, unless the instance is gone or no longer probed; a duty of the leader.
    Probed {
        /// The service.
        service: Text,
        /// The instance.
        instance: Text,
        /// The new status.
        is_healthy: bool,
        /// The output of the probe.
        output: Text,
    },
    /// Apply the custom statuses whose delay has passed; a duty of the leader.
    SettleHealth,
    /// Set and remove tags.
    ChangeTags {
        /// The kind of resource.
        of: Tagged,
        /// The namespace, also for its zone, or the service.
        id: Text,
        /// The tags to add or replace.
        set: Tags,
        /// The keys to remove.
        remove: Vec<Text>,
    },
}

/// A kind of resource that has tags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tagged {
    /// A namespace.
    Namespace,
    /// The zone of a namespace.
    Zone,
    /// A service.
    Service,
}

/// How many resources there may be. The instances of sources are not limited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quotas {
    /// Namespaces in a region.
    pub namespaces: u64,
    /// Services in a namespace.
    pub services: u64,
    /// Instances of a service.
    pub service_instances: u64,
    /// Instances in a namespace; 0 for no limit beyond the other quotas.
    pub namespace_instances: u64,
}

impl Default for Quotas {
    fn default() -> Quotas {
        Quotas {
            namespaces: 10_000,
            services: 100_000,
            service_instances: 1_000,
            namespace_instances: 0,
        }
    }
}

/// One of the [`Quotas`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quota {
    /// Namespaces in a region.
    Namespaces,
    /// Services in a namespace.
    Services,
    /// Instances of a service.
    ServiceInstances,
    /// Instances in a namespace.
    NamespaceInstances,
}

/// Why a change was rejected; nothing changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CloudMapError {
    /// There is no namespace with this id.
    #[error("namespace {0} does not exist")]
    NoNamespace(Text),
    /// There is no service with this id.
    #[error("service {0} does not exist")]
    NoService(Text),
    /// The service has no instance with this id.
    #[error("instance {0} does not exist")]
    NoInstance(Text),
    /// The service with this id has no custom health check.
    #[error("service {0} has no custom health check")]
    NoCustomHealth(Text),
    /// The name is that of the namespace with this id and this `CreatorRequestId`.
    #[error("namespace {0} has this name")]
    NamespaceExists(Text, Text),
    /// The name is that of the service with this id and this `CreatorRequestId`.
    #[error("service {0} has this name")]
    ServiceExists(Text, Text),
    /// The operation with this id has the same target and is still running.
    #[error("operation {1} is in progress")]
    InProgress(OperationKind, Text),
    /// The operation with this id had the same token and other parameters.
    #[error("operation {1} had the same token")]
    TokenUsed(OperationKind, Text),
    /// The service with this id was created with the same token.
    #[error("service {0} was created with the same token")]
    TokenUsedForService(Text),
    /// The namespace still has services.
    #[error("the namespace has services")]
    HasServices,
    /// The service still has instances, or an operation on one is running.
    #[error("the service has instances")]
    HasInstances,
    /// A quota with this limit is used up.
    #[error("a quota of {1} is used up")]
    OverQuota(Quota, u64),
    /// The resource would have more than [`TAGS_MAX`] tags.
    #[error("more than {TAGS_MAX} tags")]
    TooManyTags,
    /// The service would have more than [`ATTRIBUTES_MAX`] attributes.
    #[error("more than {ATTRIBUTES_MAX} attributes")]
    TooManyAttributes,
    /// Only a private namespace has VPCs.
    #[error("the namespace is not private")]
    NotPrivate,
    /// The VPC has a zone of this name already, that of the namespace with this id.
    #[error("the VPC has the zone of namespace {0}, with the same name")]
    VpcHasZone(Text),
    /// The VPC is not associated with the zone.
    #[error("the VPC is not associated with the zone")]
    NoVpc,
    /// A private zone needs at least one VPC.
    #[error("the VPC is the last one of the zone")]
    LastVpc,
}

/// A request without token and delay, under the default quotas.
impl From<Change> for Request {
    fn from(change: Change) -> Request {
        Request { change, token: Text::EMPTY, digest: 0, delay_ms: 0, quotas: Quotas::default() }
    }
}

impl From<Request> for Command {
    fn from(request: Request) -> Command {
        Command::CloudMap(Box::new(request))
    }
}

impl From<Change> for Command {
    fn from(change: Change) -> Command {
        Request::from(change).into()
    }
}
