//! The types of the records in a snapshot. Their codes are the values of Consul's `MessageType`.

use crate::acl;
use crate::row::{AclKind, Part};

/// What a record contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordType {
    /// A node, an instance or a check.
    Registration,
    Key,
    Query,
    /// An intention from before Consul 1.9.
    OldIntention,
    ConfigEntry,
    Acl(&'static AclKind),
    /// Consul's internal state, which is neither copied nor reported.
    Bookkeeping,
    /// Data that is not copied, with its name in the report.
    NotCopied(&'static str),
    Unknown,
}

impl RecordType {
    /// Decodes the byte that precedes a record.
    pub fn of(code: u8) -> RecordType {
        match code {
            0 => RecordType::Registration,
            2 => RecordType::Key,
            7 => RecordType::Query,
            12 => RecordType::OldIntention,
            22 => RecordType::ConfigEntry,

            17 => RecordType::Acl(acl::TOKEN),
            19 => RecordType::Acl(acl::POLICY),
            23 => RecordType::Acl(acl::ROLE),
            25 => RecordType::Acl(acl::RULE),
            27 => RecordType::Acl(acl::METHOD),

            3 => RecordType::NotCopied("sessions"),
            4 => RecordType::NotCopied("tokens from before Consul 1.4"),
            6 => RecordType::NotCopied("coordinates"),
            9 => RecordType::NotCopied("settings of autopilot"),
            13..=15 => RecordType::NotCopied("records of the certificate authority"),
            30 => RecordType::NotCopied("states of federation"),
            32 => RecordType::NotCopied("virtual IPs of the mesh"),
            35..=40 => RecordType::NotCopied("records of peering"),
            42 => RecordType::NotCopied("resources of the API v2"),

            5 | 11 | 16 | 29 | 31 | 33 | 34 => RecordType::Bookkeeping,
            _ => RecordType::Unknown,
        }
    }

    /// The part with which such records are copied, if they are.
    pub fn part(self) -> Option<Part> {
        match self {
            RecordType::Registration => Some(Part::Catalog),
            RecordType::Key => Some(Part::Keys),
            RecordType::Query => Some(Part::Queries),
            RecordType::OldIntention | RecordType::ConfigEntry => Some(Part::Config),
            RecordType::Acl(_) => Some(Part::Acl),
            RecordType::Bookkeeping | RecordType::NotCopied(_) | RecordType::Unknown => None,
        }
    }
}
