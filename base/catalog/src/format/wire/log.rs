//! The messages of entries, their commands and outcomes.
//!
//! Every enum is a `oneof`, and decoding fails if it is absent, so that a variant of a newer version is
//! never taken for "none".

use super::leases::TakeLease;
use super::rows::{Check, Instance, Node, Session};
use super::transaction::{Failures, Results, Transaction};
use super::{cloud_map, queries};
use prost::{Message, Oneof};

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Author {
    #[prost(string, tag = "1")]
    pub actor: String,
    /// 0 HTTP, 1 agent, 2 leader.
    #[prost(uint32, tag = "2")]
    pub origin: u32,
    #[prost(string, tag = "3")]
    pub remote: String,
    #[prost(string, tag = "4")]
    pub request: String,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct RequestKey {
    #[prost(bytes = "vec", tag = "1")]
    pub client: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(in crate::format) struct HistoryLimits {
    #[prost(uint64, tag = "1")]
    pub entries: u64,
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
    #[prost(uint64, tag = "3")]
    pub age_ms: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Command {
    #[prost(
        oneof = "CommandKind",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40, 41, 42"
    )]
    pub kind: Option<CommandKind>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::format) enum CommandKind {
    #[prost(message, tag = "1")]
    PutNode(Node),
    #[prost(string, tag = "2")]
    EnsureNode(String),
    #[prost(message, tag = "3")]
    PutInstance(Box<Instance>),
    #[prost(message, tag = "4")]
    PutCheck(Box<Check>),
    #[prost(string, tag = "5")]
    RemoveNode(String),
    #[prost(message, tag = "6")]
    RemoveInstance(OnNode),
    #[prost(message, tag = "7")]
    RemoveCheck(OnNode),
    #[prost(message, tag = "8")]
    KvPut(KvPut),
    #[prost(message, tag = "9")]
    KvDelete(KvDelete),
    #[prost(bytes = "vec", tag = "10")]
    KvDeleteTree(Vec<u8>),
    #[prost(message, tag = "11")]
    CreateSession(Box<Session>),
    #[prost(bytes = "vec", tag = "12")]
    DestroySession(Vec<u8>),
    #[prost(bytes = "vec", tag = "13")]
    ExpireSession(Vec<u8>),
    #[prost(uint64, tag = "14")]
    ReapTombstones(u64),
    #[prost(message, tag = "15")]
    SetHistoryLimits(HistoryLimits),
    #[prost(message, tag = "16")]
    Transact(Transaction),
    #[prost(message, tag = "17")]
    HoldInstance(OnNode),
    #[prost(uint64, tag = "18")]
    EndHolds(u64),
    /// Since format 14.
    #[prost(uint64, tag = "31")]
    SetTime(u64),
    #[prost(message, tag = "19")]
    TakeLease(TakeLease),
    #[prost(message, tag = "20")]
    CloudMap(Box<cloud_map::Request>),
    /// Since format 8, like the next five.
    #[prost(message, tag = "21")]
    CreateQuery(Box<queries::Query>),
    #[prost(message, tag = "22")]
    UpdateQuery(Box<queries::Query>),
    #[prost(bytes = "vec", tag = "23")]
    RemoveQuery(Vec<u8>),
    #[prost(message, tag = "24")]
    PutConfigEntry(queries::ConfigEntryChange),
    #[prost(message, tag = "25")]
    RemoveConfigEntry(queries::ConfigEntryChange),
    #[prost(message, tag = "26")]
    PutCoordinates(queries::Coordinates),
    /// Since format 9.
    #[prost(message, tag = "27")]
    PutVipRange(super::vips::Range),
    /// Since format 10.
    #[prost(message, tag = "28")]
    PutAutopilot(Box<super::autopilot::Change>),
    /// Since format 13.
    #[prost(message, tag = "40")]
    PutAuthority(Box<super::authority::Change>),
    /// Since format 11.
    #[prost(message, tag = "30")]
    Acl(Box<super::acl::Change>),
    /// Since format 12.
    #[prost(message, tag = "29")]
    Restore(Box<super::restore::Restore>),
    /// Since format 16, like the next two.
    #[prost(message, tag = "32")]
    PutApp(Box<super::mesos::DefinedApp>),
    #[prost(string, tag = "33")]
    RemoveApp(String),
    #[prost(message, tag = "34")]
    EndTask(OnNode),
    /// Since format 16, like the next one.
    #[prost(message, tag = "35")]
    Steer(Box<super::steering::Steer>),
    #[prost(message, tag = "36")]
    Guest(Box<super::guests::Change>),
    /// Since format 18, like the next two.
    #[prost(message, tag = "37")]
    SetMinimum(super::facts::SetMinimum),
    #[prost(message, tag = "38")]
    PutSilence(Box<super::facts::Silence>),
    #[prost(message, tag = "39")]
    RemoveSilence(Box<super::facts::Silence>),
    /// Since format 20.
    #[prost(message, tag = "41")]
    Route(Box<super::routes::Request>),
    /// Since format 21.
    #[prost(message, tag = "42")]
    Site(Box<super::sites::Change>),
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct OnNode {
    #[prost(string, tag = "1")]
    pub node: String,
    #[prost(string, tag = "2")]
    pub id: String,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct KvPut {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
    #[prost(uint64, tag = "3")]
    pub flags: u64,
    #[prost(oneof = "KvCondition", tags = "4, 5, 6, 7")]
    pub condition: Option<KvCondition>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::format) enum KvCondition {
    #[prost(bool, tag = "4")]
    Always(bool),
    #[prost(uint64, tag = "5")]
    Unchanged(u64),
    #[prost(bytes = "vec", tag = "6")]
    Acquire(Vec<u8>),
    #[prost(bytes = "vec", tag = "7")]
    Release(Vec<u8>),
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct KvDelete {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    #[prost(uint64, optional, tag = "2")]
    pub unchanged: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Entry {
    #[prost(uint32, tag = "1")]
    pub format: u32,
    #[prost(uint64, tag = "2")]
    pub time: u64,
    #[prost(message, optional, tag = "3")]
    pub author: Option<Author>,
    #[prost(string, tag = "4")]
    pub owner: String,
    /// 0 explicit, 1 reconcile.
    #[prost(uint32, tag = "5")]
    pub claim: u32,
    #[prost(uint32, tag = "6")]
    pub tenant: u32,
    #[prost(message, optional, tag = "7")]
    pub request: Option<RequestKey>,
    #[prost(message, repeated, tag = "8")]
    pub commands: Vec<Command>,
    /// Since format 6.
    #[prost(uint64, optional, tag = "9")]
    pub first_tried: Option<u64>,
    /// Since format 6.
    #[prost(uint64, optional, tag = "10")]
    pub fence: Option<u64>,
    // Formats 18 to 21 have used the number 11.
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Outcome {
    #[prost(uint32, tag = "1")]
    pub format: u32,
    #[prost(oneof = "OutcomeKind", tags = "2, 3")]
    pub kind: Option<OutcomeKind>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::format) enum OutcomeKind {
    #[prost(message, tag = "2")]
    Done(Replies),
    #[prost(message, tag = "3")]
    Refused(Rejection),
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Replies {
    /// 0 done, 1 condition failed, 2 a transaction: the next of `results`, 3 the next of `ids`.
    #[prost(uint32, repeated, tag = "1")]
    pub replies: Vec<u32>,
    #[prost(message, repeated, tag = "2")]
    pub results: Vec<Results>,
    /// Since format 7.
    #[prost(string, repeated, tag = "3")]
    pub ids: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Rejection {
    #[prost(oneof = "RejectionKind", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15")]
    pub kind: Option<RejectionKind>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::format) enum RejectionKind {
    #[prost(message, tag = "1")]
    NodeNameReserved(NodeNameReserved),
    #[prost(string, tag = "2")]
    MissingNode(String),
    #[prost(message, tag = "3")]
    MissingInstance(MissingInstance),
    #[prost(bool, tag = "4")]
    SessionWithoutNode(bool),
    #[prost(string, tag = "5")]
    SessionWithoutCheck(String),
    #[prost(string, tag = "6")]
    SessionCheckCritical(String),
    #[prost(bytes = "vec", tag = "7")]
    InvalidSession(Vec<u8>),
    #[prost(message, tag = "8")]
    OwnedByOther(OwnedByOther),
    #[prost(bool, tag = "9")]
    TooLateToKnow(bool),
    #[prost(message, tag = "10")]
    Failed(Failures),
    #[prost(message, tag = "11")]
    LeaseLost(LeaseLost),
    #[prost(message, tag = "12")]
    CloudMap(cloud_map::CloudMapError),
    /// Since format 8, like the next one.
    #[prost(string, tag = "13")]
    QueryNameTaken(String),
    #[prost(string, tag = "14")]
    QueryNameIsId(String),
    /// Since format 12.
    #[prost(string, tag = "15")]
    NotRestored(String),
}

/// Since format 6.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct LeaseLost {
    #[prost(string, tag = "1")]
    pub owner: String,
    #[prost(string, optional, tag = "2")]
    pub holder: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct NodeNameReserved {
    #[prost(bytes = "vec", tag = "1")]
    pub id: Vec<u8>,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, optional, tag = "3")]
    pub renames: Option<String>,
    #[prost(bytes = "vec", optional, tag = "4")]
    pub holder: Option<Vec<u8>>,
    #[prost(string, tag = "5")]
    pub holder_name: String,
    #[prost(string, tag = "6")]
    pub address: String,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct MissingInstance {
    #[prost(string, tag = "1")]
    pub instance: String,
    #[prost(string, tag = "2")]
    pub check: String,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct OwnedByOther {
    #[prost(string, tag = "1")]
    pub what: String,
    #[prost(string, tag = "2")]
    pub owner: String,
}
