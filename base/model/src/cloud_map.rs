//! The resources of AWS Cloud Map: namespaces, their services, and the operations that change them.
//!
//! An instance of Cloud Map is an ordinary [`Instance`](crate::Instance) with a [`Membership`]. It is on a node
//! that is named by the id of its service, so equal instance ids in two services are different rows.
//!
//! Source: AWS Cloud Map API Reference, "Data types". Decision 0020.

mod ids;
mod namespace;
mod operation;
mod records;
mod service;

pub use ids::{base32, base36};
pub use namespace::{HostedZone, Namespace, NamespaceKind, Vpc};
pub use operation::{Conflict, Operation, OperationKind};
pub use records::{Record, RecordData, SRV_PRIORITY_AND_WEIGHT};
pub use service::{
    CHECK_KIND, DnsConfig, HealthConfig, HealthStatus, Membership, Probe, ProbeProtocol,
    RecordType, Routing, Service, attribute,
};

/// The tags of a resource as keys and values, in the order in which they were added.
pub type Tags = Vec<(crate::Text, crate::Text)>;
