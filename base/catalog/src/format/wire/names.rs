//! The messages of the holds of labels and the handovers of paths, since format 23.

use super::routes::parse;
use crate::format::error::Fault;
use crate::names::{self, Label};
use model::{Folded, Index, Text, Timestamp};
use prost::Message;

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct NameRecord {
    #[prost(message, repeated, tag = "1")]
    pub holds: Vec<Hold>,
    #[prost(message, repeated, tag = "2")]
    pub handovers: Vec<Handover>,
    #[prost(message, repeated, tag = "3")]
    pub protected_targets: Vec<ProtectedTarget>,
}

/// The command that replaces the holds of a host or port.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct SetHolds {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, repeated, tag = "2")]
    pub holds: Vec<Hold>,
    #[prost(message, repeated, tag = "3")]
    pub protected_targets: Vec<ProtectedTarget>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct ProtectedTarget {
    #[prost(string, tag = "1")]
    pub path: String,
    #[prost(string, tag = "2")]
    pub service: String,
    #[prost(message, required, tag = "3")]
    pub protection: Protection,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Protection {
    #[prost(string, optional, tag = "1")]
    pub password: Option<String>,
    #[prost(string, repeated, tag = "2")]
    pub networks: Vec<String>,
    /// Set only for a client agent.
    #[prost(bool, tag = "3")]
    pub is_hidden: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Hold {
    #[prost(string, tag = "1")]
    pub app: String,
    #[prost(string, tag = "2")]
    pub path: String,
    #[prost(string, tag = "3")]
    pub group: String,
    #[prost(string, tag = "4")]
    pub service: String,
    #[prost(bool, tag = "5")]
    pub is_declared: bool,
    #[prost(bool, tag = "6")]
    pub is_https: bool,
    #[prost(message, required, tag = "7")]
    pub protection: Protection,
    #[prost(uint64, tag = "8")]
    pub since: u64,
    #[prost(uint64, optional, tag = "9")]
    pub ended: Option<u64>,
    #[prost(string, tag = "10")]
    pub address: String,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Handover {
    #[prost(string, tag = "1")]
    pub path: String,
    #[prost(string, tag = "2")]
    pub to: String,
    #[prost(string, tag = "3")]
    pub by: String,
}

impl From<&names::Protection> for Protection {
    fn from(protection: &names::Protection) -> Self {
        Protection {
            password: protection.password.as_ref().map(Text::to_string),
            networks: protection.networks.iter().map(Text::to_string).collect(),
            is_hidden: protection.is_hidden,
        }
    }
}

impl From<Protection> for names::Protection {
    fn from(protection: Protection) -> Self {
        names::Protection {
            password: protection.password.map(Text::from),
            networks: protection.networks.into_iter().map(Text::from).collect(),
            is_hidden: protection.is_hidden,
            ..names::Protection::default()
        }
    }
}

impl From<&names::ProtectedTarget> for ProtectedTarget {
    fn from(names::ProtectedTarget { path, service, protection }: &names::ProtectedTarget) -> Self {
        ProtectedTarget {
            path: path.to_string(),
            service: service.to_string(),
            protection: protection.into(),
        }
    }
}

pub(super) fn read_targets(
    targets: Vec<ProtectedTarget>,
) -> Result<Vec<names::ProtectedTarget>, Fault> {
    let read = |ProtectedTarget { path, service, protection }| {
        Ok(names::ProtectedTarget {
            path: parse(&path)?,
            service: Folded::new(&service),
            protection: protection.into(),
        })
    };

    targets.into_iter().map(read).collect()
}

impl From<&names::Hold> for Hold {
    fn from(names::Hold { label, since, ended }: &names::Hold) -> Self {
        Hold {
            app: label.app.to_string(),
            path: label.path.to_string(),
            address: label.address.to_string(),
            group: label.group.to_string(),
            service: label.service.to_string(),
            is_declared: label.is_declared,
            is_https: label.is_https,
            protection: (&label.protection).into(),
            since: since.0,
            ended: ended.map(|time| time.0),
        }
    }
}

impl From<Hold> for names::Hold {
    fn from(hold: Hold) -> Self {
        let label = Label {
            app: hold.app.into(),
            path: hold.path.into(),
            address: hold.address.into(),
            group: hold.group.into(),
            service: Folded::new(&hold.service),
            is_declared: hold.is_declared,
            is_https: hold.is_https,
            protection: hold.protection.into(),
        };

        names::Hold { label, since: Index(hold.since), ended: hold.ended.map(Timestamp) }
    }
}

impl From<&names::NameRecord> for NameRecord {
    fn from(record: &names::NameRecord) -> Self {
        let handovers = record.handovers.iter().map(|handover| Handover {
            path: handover.path.to_string(),
            to: handover.to.to_string(),
            by: handover.by.to_string(),
        });

        NameRecord {
            holds: record.holds.iter().map(Hold::from).collect(),
            handovers: handovers.collect(),
            protected_targets: record.protected_targets.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<NameRecord> for names::NameRecord {
    type Error = Fault;

    fn try_from(record: NameRecord) -> Result<Self, Fault> {
        let handovers = record.handovers.iter().map(|Handover { path, to, by }| {
            Ok(names::Handover { path: parse(path)?, to: Folded::new(to), by: Folded::new(by) })
        });

        Ok(names::NameRecord {
            handovers: handovers.collect::<Result<_, Fault>>()?,
            holds: record.holds.into_iter().map(Into::into).collect(),
            protected_targets: read_targets(record.protected_targets)?,
        })
    }
}
