//! The messages between a client agent and a server, as protobuf: fields that the receiver does not know are skipped.

use bytes::Bytes;
use catalog::{Interest, Position, format};
use model::{Index, Timestamp};
use prost::{Enumeration, Message, Oneof};
use seams::{
    BackupError, DiskSpace, LogServer, MembershipError, ReadError, ServerHealth, ServerRef,
    WriteError,
};
use std::time::{Duration, UNIX_EPOCH};

/// Whether a request is the one that an agent without a certificate may send.
pub(crate) fn requests_own_certificate(request: &Bytes) -> bool {
    use crate::authority::wire::{Operation::Sign, Request as ToAuthority};
    let operation = Request::decode(request.clone()).ok().and_then(|it| it.operation);
    matches!(operation, Some(Operation::Authority(ToAuthority { operation: Some(Sign(it)) })) if it.service.is_empty())
}

/// The response to a request that was not executed.
pub(crate) fn unavailable(cause: &str) -> Bytes {
    Response { failure: Some(Failure::new(Cause::Unavailable, cause)), ..Response::default() }
        .encode_to_vec()
        .into()
}

/// The bytes of a request.
pub(crate) fn encode(operation: Operation) -> Bytes {
    Request { operation: Some(operation), enforces_acls: true }.encode_to_vec().into()
}

/// A request of an agent.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Request {
    #[prost(oneof = "Operation", tags = "1, 2, 3, 4, 5, 6, 7, 8, 20, 30, 31, 32, 40, 50")]
    pub operation: Option<Operation>,
    /// Whether the agent authorizes its clients; those of versions without ACLs do not.
    #[prost(bool, tag = "100")]
    pub enforces_acls: bool,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Operation {
    #[prost(message, tag = "1")]
    Follow(Follow),
    /// The next part of the changes, for the agent with this number.
    #[prost(fixed64, tag = "2")]
    NextPage(u64),
    #[prost(message, tag = "3")]
    Write(Write),
    /// Renews the session with this ID.
    #[prost(bytes, tag = "4")]
    Renew(Bytes),
    #[prost(message, tag = "5")]
    ListServers(()),
    #[prost(message, tag = "6")]
    RemoveServer(Selected),
    #[prost(message, tag = "7")]
    TransferLeadership(Selected),
    /// The faults that the servers see.
    #[prost(message, tag = "8")]
    ListConditions(()),
    /// Reads the configuration of autopilot; whether it may be stale.
    #[prost(bool, tag = "20")]
    ReadAutopilot(bool),
    #[prost(message, tag = "40")]
    Authority(crate::authority::wire::Request),
    #[prost(message, tag = "50")]
    Sites(crate::sites::wire::Request),
    #[prost(message, tag = "30")]
    Save(Save),
    /// The next piece of the backup with this number.
    #[prost(fixed64, tag = "31")]
    NextSaved(u64),
    /// Checks whether a backup of the cluster with this ID may be restored.
    #[prost(bytes, tag = "32")]
    AdmitBackup(Bytes),
}

/// Begins a backup.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Save {
    /// A random number, with which its pieces are requested.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    #[prost(bool, tag = "2")]
    pub is_stale: bool,
}

/// Requests the changes since a position. Interests are in the catalog's format.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Follow {
    /// A random number of the agent's process.
    #[prost(fixed64, tag = "1")]
    pub agent: u64,
    /// Counts the agent's requests, so that a delayed one is recognised.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// Whether `added` has all interests. Otherwise the server must have answered the previous request.
    #[prost(bool, tag = "3")]
    pub is_first: bool,
    /// The cluster of the position.
    #[prost(bytes = "bytes", tag = "4")]
    pub cluster: Bytes,
    #[prost(uint64, tag = "5")]
    pub index: u64,
    #[prost(uint64, tag = "6")]
    pub changed: u64,
    #[prost(uint64, tag = "7")]
    pub changed_at: u64,
    /// New interests whose rows the agent has.
    #[prost(bytes = "vec", repeated, tag = "8")]
    pub added: Vec<Vec<u8>>,
    #[prost(bytes = "vec", repeated, tag = "9")]
    pub released: Vec<Vec<u8>>,
    /// New interests whose rows it lacks.
    #[prost(bytes = "vec", repeated, tag = "10")]
    pub wanted: Vec<Vec<u8>>,
    /// An index that the changes should reach.
    #[prost(uint64, tag = "11")]
    pub at_least: u64,
    /// Whether they should have every write that was acknowledged before the request.
    #[prost(bool, tag = "12")]
    pub confirms: bool,
    /// Whether a quorum must confirm that, and not only the leader's lease.
    #[prost(bool, tag = "13")]
    pub needs_quorum: bool,
    /// Whether the server waits for a change, up to its heartbeat.
    #[prost(bool, tag = "14")]
    pub waits: bool,
}

impl Follow {
    pub fn position(&self) -> Position {
        let changed_at = Timestamp(self.changed_at);
        Position { index: Index(self.index), changed: Index(self.changed), changed_at }
    }
}

/// Encodes interests.
pub(crate) fn encode_interests<'i>(all: impl IntoIterator<Item = &'i Interest>) -> Vec<Vec<u8>> {
    all.into_iter().map(format::encode_interest).collect()
}

/// Decodes interests.
pub(crate) fn decode_interests(all: &[Vec<u8>]) -> Result<Vec<Interest>, Failure> {
    all.iter().map(|bytes| format::decode_interest(bytes).ok_or_else(Failure::too_new)).collect()
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Write {
    /// The entry, with the time before which no attempt was applied.
    #[prost(bytes = "bytes", tag = "1")]
    pub entry: Bytes,
    /// Whether an earlier attempt may have succeeded.
    #[prost(bool, tag = "2")]
    pub is_repeated: bool,
}

/// A server that an operator names; none if both are empty.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Selected {
    #[prost(string, optional, tag = "1")]
    id: Option<String>,
    #[prost(string, optional, tag = "2")]
    address: Option<String>,
}

impl From<Option<ServerRef>> for Selected {
    fn from(server: Option<ServerRef>) -> Selected {
        match server {
            Some(ServerRef::Id(id)) => Selected { id: Some(id), address: None },
            Some(ServerRef::Address(address)) => Selected { id: None, address: Some(address) },
            None => Selected::default(),
        }
    }
}

impl From<Selected> for Option<ServerRef> {
    fn from(server: Selected) -> Option<ServerRef> {
        server.id.map(ServerRef::Id).or(server.address.map(ServerRef::Address))
    }
}

/// The response to any request.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Response {
    #[prost(message, optional, tag = "1")]
    pub failure: Option<Failure>,
    /// The index of a write, or of the row of a session that is alive.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// The outcome of a write, or a part of the changes.
    #[prost(bytes = "bytes", tag = "3")]
    pub bytes: Bytes,
    /// Whether the changes have a further part.
    #[prost(bool, tag = "4")]
    pub has_more: bool,
    /// Whether the changes have every write that was acknowledged before the request.
    #[prost(bool, tag = "5")]
    pub is_confirmed: bool,
    #[prost(bytes = "bytes", tag = "6")]
    pub cluster: Bytes,
    /// The leader's address; `None` without a leader.
    #[prost(string, optional, tag = "7")]
    pub leader: Option<String>,
    /// How old the server's own catalog may be.
    #[prost(uint64, tag = "8")]
    pub age_ms: u64,
    /// The servers of the log.
    #[prost(message, repeated, tag = "9")]
    pub servers: Vec<Server>,
    /// With changes: the version of the pool of datacenters, and the server's time of day and of the log since 1970.
    #[prost(fixed64, tag = "10")]
    pub pool: u64,
    #[prost(uint64, optional, tag = "11")]
    pub clock_ms: Option<u64>,
    #[prost(uint64, optional, tag = "12")]
    pub log_clock_ms: Option<u64>,
}

/// A server of the log. With changes, only its address and its vote are sent.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Server {
    #[prost(string, tag = "1")]
    pub address: String,
    #[prost(bool, tag = "2")]
    pub has_vote: bool,
    #[prost(string, tag = "3")]
    pub id: String,
    #[prost(string, optional, tag = "4")]
    pub name: Option<String>,
    #[prost(bool, tag = "5")]
    pub is_leader: bool,
    #[prost(uint64, tag = "6")]
    pub last_index: u64,
    #[prost(uint64, tag = "7")]
    pub last_term: u64,
    #[prost(uint64, optional, tag = "8")]
    pub last_contact_ms: Option<u64>,
    /// Since 1970.
    #[prost(uint64, optional, tag = "20")]
    pub stable_since_ms: Option<u64>,
    #[prost(uint64, optional, tag = "21")]
    pub disk_free: Option<u64>,
    #[prost(uint64, tag = "22")]
    pub disk_reserve: u64,
}

/// A duration in milliseconds.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl From<ServerHealth> for Server {
    fn from(health: ServerHealth) -> Server {
        let ServerHealth { server, last_index, last_term, last_contact, stable_since, disk } =
            health;
        let LogServer { id, name, address, is_leader, has_vote } = server;
        Server {
            address,
            has_vote,
            id,
            name,
            is_leader,
            last_index,
            last_term,
            last_contact_ms: last_contact.map(millis),
            stable_since_ms: stable_since
                .and_then(|at| at.duration_since(UNIX_EPOCH).ok())
                .map(millis),
            disk_free: disk.map(|disk| disk.free),
            disk_reserve: disk.map_or(0, |disk| disk.reserve),
        }
    }
}

impl From<Server> for ServerHealth {
    fn from(server: Server) -> ServerHealth {
        let Server { address, has_vote, id, name, is_leader, last_index, last_term, .. } = server;
        let last_contact = server.last_contact_ms.map(Duration::from_millis);
        let stable_since = server.stable_since_ms.and_then(crate::health::after_epoch);
        let disk = server.disk_free.map(|free| DiskSpace { free, reserve: server.disk_reserve });
        let server = LogServer { id, name, address, is_leader, has_vote };
        ServerHealth { server, last_index, last_term, last_contact, stable_since, disk }
    }
}

/// Why a server did not execute a request.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Failure {
    #[prost(enumeration = "Cause", tag = "1")]
    pub cause: i32,
    #[prost(string, tag = "2")]
    pub text: String,
    /// A size, and its limit.
    #[prost(uint64, tag = "3")]
    amount: u64,
    #[prost(uint64, tag = "4")]
    limit: u64,
}

/// The kinds of failures. One that the receiver does not know leaves the outcome unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
pub(crate) enum Cause {
    Unknown = 0,
    NoLeader = 1,
    Busy = 2,
    TooLarge = 3,
    DiskFull = 4,
    Unsupported = 5,
    /// This server cannot do it now; another one may.
    Unavailable = 6,
    /// The server does not have the agent's interests, which it must send again.
    NoFeed = 7,
    NotFound = 8,
    Refused = 9,
}

impl Failure {
    pub fn new(cause: Cause, text: impl Into<String>) -> Failure {
        Failure { cause: cause.into(), text: text.into(), amount: 0, limit: 0 }
    }

    /// The request is from a newer version.
    pub fn too_new() -> Failure {
        let text = "the server does not know this request; upgrade the servers before the agents";
        Failure::new(Cause::Unsupported, text)
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Failure {
        match error {
            BackupError::Read(_) => Failure::new(Cause::NoLeader, ""),
            BackupError::Write(error) => error.into(),
            BackupError::Busy => Failure::new(Cause::Busy, ""),
            BackupError::Refused(text) => Failure::new(Cause::Refused, text),
        }
    }
}

impl From<Failure> for BackupError {
    fn from(failure: Failure) -> BackupError {
        match failure.cause() {
            Cause::NoLeader | Cause::Unavailable => ReadError::NoLeader.into(),
            Cause::Busy => BackupError::Busy,
            _ => BackupError::Refused(failure.text),
        }
    }
}

impl From<WriteError> for Failure {
    fn from(error: WriteError) -> Failure {
        let sized = |cause, amount, limit| Failure { amount, limit, ..Failure::new(cause, "") };
        match error {
            WriteError::NoLeader => Failure::new(Cause::NoLeader, ""),
            WriteError::Busy => Failure::new(Cause::Busy, ""),
            WriteError::TooLarge { size, limit } => {
                sized(Cause::TooLarge, size as u64, limit as u64)
            }
            WriteError::DiskFull { free, reserve } => sized(Cause::DiskFull, free, reserve),
            WriteError::Unsupported(text) => Failure::new(Cause::Unsupported, text),
            WriteError::Unknown(text) => Failure::new(Cause::Unknown, text),
            WriteError::Stopped => Failure::new(Cause::Unavailable, "the server shuts down"),
        }
    }
}

impl From<Failure> for WriteError {
    fn from(failure: Failure) -> WriteError {
        let size = |number| usize::try_from(number).unwrap_or(usize::MAX);
        match failure.cause() {
            Cause::NoLeader | Cause::Unavailable => WriteError::NoLeader,
            Cause::Busy => WriteError::Busy,
            Cause::TooLarge => {
                WriteError::TooLarge { size: size(failure.amount), limit: size(failure.limit) }
            }
            Cause::DiskFull => {
                WriteError::DiskFull { free: failure.amount, reserve: failure.limit }
            }
            Cause::Unsupported => WriteError::Unsupported(failure.text),
            _ => WriteError::Unknown(failure.text),
        }
    }
}

impl From<MembershipError> for Failure {
    fn from(error: MembershipError) -> Failure {
        match error {
            MembershipError::NoLeader => Failure::new(Cause::NoLeader, ""),
            MembershipError::NotFound(text) => Failure::new(Cause::NotFound, text),
            MembershipError::Refused(text) => Failure::new(Cause::Refused, text),
            MembershipError::Unknown(text) => Failure::new(Cause::Unknown, text),
        }
    }
}

impl From<Failure> for MembershipError {
    fn from(failure: Failure) -> MembershipError {
        match failure.cause() {
            Cause::NoLeader | Cause::Unavailable => MembershipError::NoLeader,
            Cause::NotFound => MembershipError::NotFound(failure.text),
            Cause::Refused | Cause::Unsupported => MembershipError::Refused(failure.text),
            _ => MembershipError::Unknown(failure.text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(failure: Failure) -> Failure {
        Failure::decode(&failure.encode_to_vec()[..]).expect("what was written is read")
    }

    #[test]
    fn an_error_is_the_same_at_the_agent() {
        for error in [
            WriteError::NoLeader,
            WriteError::Busy,
            WriteError::TooLarge { size: 5, limit: 4 },
            WriteError::DiskFull { free: 1, reserve: 2 },
            WriteError::Unsupported("too new".into()),
            WriteError::Unknown("lost".into()),
        ] {
            assert_eq!(WriteError::from(sent(error.clone().into())), error);
        }
        for error in [
            MembershipError::NoLeader,
            MembershipError::NotFound("a server".into()),
            MembershipError::Refused("no majority".into()),
            MembershipError::Unknown("lost".into()),
        ] {
            assert_eq!(MembershipError::from(sent(error.clone().into())), error);
        }
    }

    #[test]
    fn a_server_that_stops_is_replaced_and_an_unknown_cause_leaves_the_outcome_open() {
        assert_eq!(WriteError::from(sent(WriteError::Stopped.into())), WriteError::NoLeader);
        let newer = Failure { cause: 99, ..Failure::new(Cause::Busy, "new") };
        assert_eq!(WriteError::from(sent(newer)), WriteError::Unknown("new".into()));
    }
}
