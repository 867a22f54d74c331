//! The traits between the crates with IO.
//!
//! A face reads and writes the catalog of a datacenter through a [`CatalogReader`] and a [`Writer`],
//! registers services on this node through the [`Registrar`], and keeps data that it derives from
//! views in a [`Projection`]. [`Consumers`] records how far those who follow the catalog have applied it. The crates
//! `cluster` and `agent` implement these traits, and the faces depend only on the traits. [`Lifecycle`] is what an
//! operator can request from the process; `server` implements it.
//!
//! `Waiters` wakes only the requests whose keys changed; `KeyVersions` shows whether a cached result is still valid.

mod absence;
mod backups;
mod balanced;
mod certificates;
mod consumers;
mod credential;
mod datacenters;
mod entry_points;
mod failover;
mod fatal;
mod finding;
mod join;
mod key_versions;
mod leases;
mod lifecycle;
mod logged;
mod membership;
mod monitor;
mod names;
mod pool;
mod prober;
mod projection;
mod proxies;
mod reader;
mod reconciler;
mod registrar;
mod securing;
mod server_api;
mod sessions;
mod sink;
mod site_certificates;
mod source;
mod subscribers;
mod tokens;
pub mod traffic;
mod waiters;
mod writer;

pub use absence::Absence;
pub use backups::{
    BACKUP_SECRET_HEADER, Backup, BackupError, Backups, CompletedBackup, InvalidBackupSecret,
    MAX_BACKUP_SECRET_BYTES, RestoreRequest, Restored, Restores, SaveRequest, SecretHolder,
    parse_backup_secret,
};
pub use balanced::{BalancedApp, BalancedTask};
pub use certificates::{AuthorityChange, CertificateError, Certificates, Issued, NodeCertificate};
pub use consumers::{Consumers, Position};
pub use credential::{Credential, Denied};
pub use datacenters::{
    CatalogAccess, DatacenterGossip, Datacenters, RemoteDatacenter, Replication, Wan, WanMember,
};
pub use entry_points::{EntryKind, EntryPoint, EntryPoints};
pub use failover::{FailoverOutcome, FailoverStep, LastKnown, fail_over, failover_steps};
pub use fatal::first_failure;
pub use finding::{
    Component, Finding, FindingKind, MAX_FINDINGS_OF_NODE, Reporter, Severity, Subject, bounded,
    published_findings, sort_worst_first,
};
pub use join::{Expect, Join, Lookup, LookupError, PendingLookup};
pub use key_versions::KeyVersions;
pub use leases::{
    Application, Candidacy, HolderState, Job, JobStatus, LeaseReport, Leases, NoLeases, RunsOn,
    SystemIdentity, Trial, sink_of, sink_owner,
};
pub use lifecycle::{Lifecycle, PortSecurity, ReloadError, Reloaded, RestartError, SetTokenError};
pub use logged::LoggedDiagnostics;
pub use membership::{
    DiskSpace, LEAVE_LIMIT, LogServer, Member, MemberStatus, Membership, MembershipError,
    ServerHealth, ServerRef, Standing, Surroundings,
};
pub use monitor::{LogLevel, LogLines, LogMonitor, TooManyMonitors};
pub use names::{
    Authority, HostedAnswer, HostedQuestion, Meaning, NameAnswer, NameQuestion, NameServers, Names,
    Presence, RecordData, ZoneRecord, escaped_name,
};
pub use pool::{GossipPool, KeyAction, KeyReport, MemberError, PoolEvent, PoolStats};
pub use prober::Prober;
pub use projection::Projection;
pub use proxies::{
    DelayCause, LoadBalancer, LoadBalancers, Proxies, ProxyAnswer, ProxyDelay, ProxyFinding,
    ProxyGoal, ProxyHost, ProxyQuestion, ProxyReach, ProxyRoutes, RouteSupport, Routing,
};
pub use reader::Following;
pub use reader::{
    CatalogReader, Consistency, LeaderContact, Leadership, LogPosition, ReadError, await_election,
    evaluate, evaluate_async, introduce, with_tokens,
};
pub use reconciler::{Reconciled, Reconciler};
pub use registrar::{ExistingChecks, GuestId, RegisterError, Registrar};
pub use securing::{DraftInvitation, JoinInstructions, Progress, Securing, SecuringError};
pub use server_api::{ApiRequest, ApiResponse, Headers, ServerApi};
pub use sessions::Sessions;
pub use sink::{
    Applied, AtEdge, ListedServices, Page, ProxyToken, RouteAtEdge, RouteState, Sink, SinkAccess,
    SinkReport, Sinks,
};
pub use site_certificates::{
    DeliveredCertificate, Delivery, DeliveryError, DeliveryRequest, HostAtEdge, HttpsState,
    KeyGrant, SiteCertificates,
};
pub use source::{
    CachedInstances, CloudMapInstance, ConsulName, Coverage, Earlier, Ends, EventError, Inbox,
    Item, JoinedService, Listed, NamedService, Part, PartReport, Provisioner, Published, Publisher,
    Recipe, ServiceInstances, ServiceRef, Set, Source, SourceReport, Sources, Unread, publishing,
};
pub use subscribers::{Subscriber, Subscribers};
pub use tokens::readers::{ContainerRequest, Reader, ReaderTokens};
pub use tokens::{AgentTokens, TokenInUse, TokenUse, writable_resources};
pub use waiters::{Changed, Subscription, Waiters};
pub use writer::{Committed, Proposal, WriteError, Writer};

/// A boxed future, which all methods of these traits return.
///
/// An `async fn` is compiled in each crate that polls it; a boxed future only in the crate that
/// defines it.
pub type BoxFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;
