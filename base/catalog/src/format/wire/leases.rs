//! The messages of leases. Since format 6.

use crate::tables::leases;
use model::{Index, Nanos, NodeName, Timestamp};
use prost::Message;

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct TakeLease {
    #[prost(string, optional, tag = "1")]
    pub holder: Option<String>,
    #[prost(uint64, optional, tag = "2")]
    pub expected: Option<u64>,
    #[prost(message, optional, tag = "3")]
    pub tenure: Option<Tenure>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Lease {
    #[prost(string, optional, tag = "1")]
    pub holder: Option<String>,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    #[prost(message, optional, tag = "3")]
    pub tenure: Option<Tenure>,
}

/// Since format 16.
#[derive(Clone, Copy, PartialEq, Message)]
pub(in crate::format) struct Tenure {
    #[prost(bool, tag = "1")]
    pub is_vacant: bool,
    #[prost(uint64, optional, tag = "2")]
    pub last_success: Option<u64>,
    #[prost(int64, tag = "3")]
    pub stale_after_ns: i64,
    #[prost(fixed64, optional, tag = "4")]
    pub system: Option<u64>,
}

impl From<&leases::Lease> for Lease {
    fn from(lease: &leases::Lease) -> Self {
        Lease {
            holder: lease.holder.as_ref().map(NodeName::to_string),
            term: lease.term.0,
            tenure: lease.tenure.as_deref().map(Into::into),
        }
    }
}

impl From<Lease> for leases::Lease {
    fn from(lease: Lease) -> Self {
        leases::Lease {
            holder: lease.holder.map(NodeName::new),
            term: Index(lease.term),
            tenure: lease.tenure.map(|tenure| Box::new(tenure.into())),
        }
    }
}

impl From<&leases::Tenure> for Tenure {
    fn from(tenure: &leases::Tenure) -> Self {
        Tenure {
            is_vacant: tenure.is_vacant,
            last_success: tenure.last_success.map(|time| time.0),
            stale_after_ns: tenure.stale_after.0,
            system: tenure.system,
        }
    }
}

impl From<Tenure> for leases::Tenure {
    fn from(tenure: Tenure) -> Self {
        leases::Tenure {
            is_vacant: tenure.is_vacant,
            last_success: tenure.last_success.map(Timestamp),
            stale_after: Nanos(tenure.stale_after_ns),
            system: tenure.system,
        }
    }
}
