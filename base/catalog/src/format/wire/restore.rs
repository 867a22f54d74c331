//! The messages of restores, since format 12.

use super::{uuid, uuid_bytes};
use crate::format::error::Fault;
use crate::{RestoreStep, RestoredAccess, RestoredAuthority};
use bytes::Bytes;
use model::Index;
use prost::{Message, Oneof};

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Restore {
    #[prost(bytes = "vec", tag = "1")]
    pub id: Vec<u8>,
    #[prost(uint32, tag = "2")]
    pub format: u32,
    #[prost(uint32, tag = "3")]
    pub number: u32,
    #[prost(oneof = "Step", tags = "4, 5")]
    pub step: Option<Step>,
    /// Since format 16; see the conversions below.
    #[prost(uint32, tag = "6")]
    pub authority: u32,
    /// Since format 22.
    #[prost(oneof = "Access", tags = "7, 8")]
    pub access: Option<Access>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::format) enum Access {
    #[prost(uint64, tag = "7")]
    OfBackup(u64),
    #[prost(message, tag = "8")]
    OfCluster(()),
}

/// A part of a snapshot's head, since format 22.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct AccessImport {
    #[prost(bytes = "vec", tag = "1")]
    pub origin: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub saved: u64,
    #[prost(uint64, tag = "3")]
    pub restored: u64,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::format) enum Step {
    #[prost(bytes = "bytes", tag = "4")]
    Chunk(Bytes),
    #[prost(bytes = "vec", tag = "5")]
    Finish(Vec<u8>),
}

/// A chunk of a running restore, in a snapshot.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Chunk {
    #[prost(bytes = "vec", tag = "1")]
    pub id: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub time: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub bytes: Bytes,
}

impl From<&crate::Restore> for Restore {
    fn from(restore: &crate::Restore) -> Restore {
        let step = match &restore.step {
            RestoreStep::Chunk(bytes) => Step::Chunk(bytes.clone()),
            RestoreStep::Finish(origin) => Step::Finish(uuid_bytes(origin)),
        };
        let authority = match restore.authority {
            RestoredAuthority::OfBackup => 0,
            RestoredAuthority::OfCluster => 1,
            RestoredAuthority::OfBoth => 2,
        };
        let access = match restore.access {
            RestoredAccess::Unrecorded => None,
            RestoredAccess::OfBackup(index) => Some(Access::OfBackup(index.0)),
            RestoredAccess::OfCluster => Some(Access::OfCluster(())),
        };

        Restore {
            id: uuid_bytes(&restore.id),
            format: restore.format,
            number: restore.number,
            step: Some(step),
            authority,
            access,
        }
    }
}

impl TryFrom<Restore> for crate::Restore {
    type Error = Fault;

    fn try_from(
        Restore { id, format, number, step, authority, access }: Restore,
    ) -> Result<crate::Restore, Fault> {
        let step = match step.ok_or(Fault::Unknown("step of a restore"))? {
            Step::Chunk(bytes) => RestoreStep::Chunk(bytes),
            Step::Finish(origin) => RestoreStep::Finish(uuid(&origin)?),
        };
        let authority = match authority {
            0 => RestoredAuthority::OfBackup,
            1 => RestoredAuthority::OfCluster,
            2 => RestoredAuthority::OfBoth,
            _ => return Err(Fault::Unknown("authority of a restore")),
        };
        let access = match access {
            None => RestoredAccess::Unrecorded,
            Some(Access::OfBackup(index)) => RestoredAccess::OfBackup(Index(index)),
            Some(Access::OfCluster(())) => RestoredAccess::OfCluster,
        };

        Ok(crate::Restore { id: uuid(&id)?, format, number, step, authority, access })
    }
}

impl From<crate::restore::AccessImport> for AccessImport {
    fn from(import: crate::restore::AccessImport) -> AccessImport {
        AccessImport {
            origin: uuid_bytes(&import.origin),
            saved: import.saved.0,
            restored: import.restored.0,
        }
    }
}

impl TryFrom<AccessImport> for crate::restore::AccessImport {
    type Error = Fault;

    fn try_from(import: AccessImport) -> Result<crate::restore::AccessImport, Fault> {
        Ok(crate::restore::AccessImport {
            origin: uuid(&import.origin)?,
            saved: Index(import.saved),
            restored: Index(import.restored),
        })
    }
}
