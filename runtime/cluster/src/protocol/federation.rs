//! The messages about other datacenters: between a client agent and its server, and between two datacenters.

use crate::tags::shown;
use bytes::Bytes;
use gossip::{Coordinate, Member, Status};
use model::Index;
use prost::{Message, Oneof};
use rutter_core::{KeyReport, MemberError, Replication};
use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

/// A request about datacenters; `operation` is `None` if this version does not know it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Request {
    #[prost(oneof = "Operation", tags = "1, 2, 3, 4, 5")]
    pub operation: Option<Operation>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Operation {
    /// Lists the WAN gossip pool, which consists of the servers of all datacenters. The response is a [`Pool`].
    #[prost(message, tag = "1")]
    Members(()),
    #[prost(message, tag = "2")]
    Relay(Relay),
    /// Fires an event with this content in the server's datacenter.
    #[prost(bytes, tag = "3")]
    Fire(Vec<u8>),
    /// Lists or changes the gossip keys. The response is a [`Keyrings`].
    #[prost(message, tag = "4")]
    Keys(KeyChange),
    /// Requests the state of replication, as a [`Replicated`]. The value says whether the request was already passed on
    /// to the leader.
    #[prost(bool, tag = "5")]
    Replication(bool),
}

/// An agent's request for a server of another datacenter.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Relay {
    #[prost(string, tag = "1")]
    pub datacenter: String,
    #[prost(string, tag = "2")]
    pub server: String,
    #[prost(bytes = "bytes", tag = "3")]
    pub request: Bytes,
}

/// A request about the gossip keys of a datacenter; `action` is one of the constants below.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct KeyChange {
    #[prost(uint32, tag = "1")]
    pub action: u32,
    #[prost(bytes = "vec", tag = "2")]
    pub key: Vec<u8>,
}

impl KeyChange {
    pub const LIST: u32 = 0;
    pub const INSTALL: u32 = 1;
    pub const USE: u32 = 2;
    pub const REMOVE: u32 = 3;
}

impl std::fmt::Debug for KeyChange {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "KeyChange({})", self.action)
    }
}

/// A member, with its coordinate or with its keys.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Listed {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    address: String,
    #[prost(btree_map = "string, string", tag = "3")]
    tags: BTreeMap<String, String>,
    #[prost(uint32, tag = "4")]
    status: u32,
    /// The vector, then error, adjustment and height.
    #[prost(double, repeated, tag = "5")]
    coordinate: Vec<f64>,
    #[prost(bytes = "vec", repeated, tag = "6")]
    keys: Vec<Vec<u8>>,
    /// Why it has listed no keys.
    #[prost(string, optional, tag = "7")]
    error: Option<String>,
}

/// A status is sent as its position in this list.
const STATUSES: [Status; 4] = [Status::Alive, Status::Leaving, Status::Left, Status::Failed];

impl Listed {
    pub fn new(member: &Member, coordinate: Option<&Coordinate>) -> Listed {
        let numbers = |it: &Coordinate| {
            it.vector.into_iter().chain([it.error, it.adjustment, it.height]).collect()
        };
        Listed {
            name: member.name.clone(),
            address: member.address.to_string(),
            tags: member.tags.clone(),
            status: STATUSES.iter().position(|status| *status == member.status).unwrap_or(0) as u32,
            coordinate: coordinate.map(numbers).unwrap_or_default(),
            ..Listed::default()
        }
    }

    /// The member, without its id.
    pub fn member(&self) -> Option<Member> {
        let address = self.address.parse().ok()?;
        let status = *STATUSES.get(self.status as usize)?;
        Some(Member { name: self.name.clone(), id: 0, address, tags: self.tags.clone(), status })
    }

    pub fn coordinate(&self) -> Option<Coordinate> {
        let (vector, &[error, adjustment, height]) = self.coordinate.split_last_chunk()?;
        Some(Coordinate { vector: vector.try_into().ok()?, error, adjustment, height })
    }
}

/// The pool as a server knows it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Pool {
    #[prost(message, repeated, tag = "1")]
    pub members: Vec<Listed>,
    /// The other datacenters, the nearest first.
    #[prost(string, repeated, tag = "2")]
    pub order: Vec<String>,
}

/// The keys of the members of a datacenter.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Keyrings {
    #[prost(message, repeated, tag = "1")]
    members: Vec<Listed>,
    #[prost(bool, tag = "2")]
    is_sent: bool,
}

impl From<gossip::KeyReport> for Keyrings {
    fn from(report: gossip::KeyReport) -> Keyrings {
        let listed = |(member, keys): (Member, Result<_, gossip::RequestError>)| match keys {
            Ok(keyring) => Listed { keys: super::key_bytes(keyring), ..Listed::new(&member, None) },
            Err(why) => Listed { error: Some(why.0), ..Listed::new(&member, None) },
        };
        Keyrings {
            members: report.members.into_iter().map(listed).collect(),
            is_sent: report.is_sent,
        }
    }
}

impl From<Keyrings> for KeyReport {
    fn from(all: Keyrings) -> KeyReport {
        let read = |listed: Listed| {
            let member = shown(&listed.member()?);
            match listed.error {
                Some(error) => Some((member, Err(MemberError(error)))),
                None => Some((member, Ok(listed.keys))),
            }
        };

        KeyReport {
            members: all.members.into_iter().filter_map(read).collect(),
            is_sent: all.is_sent,
        }
    }
}

/// A [`Replication`]; times are milliseconds since 1970, and 0 for none.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Replicated {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    succeeded_at: u64,
    #[prost(string, tag = "3")]
    error: String,
    #[prost(uint64, tag = "4")]
    failed_at: u64,
}

/// A time in milliseconds since 1970.
pub(crate) fn millis(time: SystemTime) -> u64 {
    super::values::millis(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}

impl From<Replication> for Replicated {
    fn from(Replication { success, error }: Replication) -> Replicated {
        let mut message = Replicated::default();
        if let Some((index, at)) = success {
            message.index = index.0;
            message.succeeded_at = millis(at);
        }
        if let Some((text, at)) = error {
            message.error = text;
            message.failed_at = millis(at);
        }
        message
    }
}

impl From<Replicated> for Replication {
    fn from(it: Replicated) -> Replication {
        let time = |ms| if ms == 0 { None } else { super::values::after_epoch(ms) };
        let success = time(it.succeeded_at).map(|at| (Index(it.index), at));
        Replication { success, error: time(it.failed_at).map(|at| (it.error, at)) }
    }
}
