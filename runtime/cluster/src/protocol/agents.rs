//! The messages between a client agent and a server, as protobuf: fields that the receiver does not know are skipped.
//!
//! An agent caches a part of the catalog. An *interest* names a set of rows, such as the instances of one service. The
//! agent sends `Follow` requests in a loop, and each response brings the *changes* of the rows of its interests.

use bytes::Bytes;
use catalog::{Interest, Position, RestoredAuthority, format};
use model::{Index, Timestamp};
use prost::{Message, Oneof};
use rutter_core::{DiskSpace, LogServer, ServerHealth, ServerRef};
use std::time::{Duration, UNIX_EPOCH};

pub(crate) use super::failure::{Cause, RpcFailure};
pub(crate) use super::forwarded::{Forwarded, Header};
pub(crate) use super::values::{Tokens, millis};

/// The number of recently used interests at which an agent sweeps its cache early (see `client/cache`). An unused
/// interest survives one sweep, so an agent holds at most twice as many.
pub(crate) const MAX_SHOWN: usize = 16_384;

/// The most tokens of an agent's clients that are remembered. Beyond that, the least recently used half is dropped.
pub(crate) const MAX_TOKENS: usize = 65_536;

/// After this time without a change, the server responds with only its present position. The time must be a little
/// shorter than `net::peers::REST`, for which a connection may stay idle.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(4);
const _: () = assert!(HEARTBEAT.as_millis() + 250 < net::peers::REST.as_millis());

/// The rows of an interest are large from this estimated size on. They are fetched apart from all other requests.
pub(crate) const LARGE_BYTES: u64 = 1 << 20;

/// The bytes of a request.
pub(crate) fn encode(operation: Operation, sender: Statement) -> Bytes {
    let operation = Some(operation);
    Request { operation, sender, enforces_acls: true, ..Request::default() }.encode_to_vec().into()
}

/// A request of an agent.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Request {
    #[prost(
        oneof = "Operation",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 20, 21, 30, 31, 32, 33, 34, 35, 36, 40, 50"
    )]
    pub operation: Option<Operation>,
    /// Always set, because a server of 0.3 with ACLs refuses a request without it.
    #[prost(bool, tag = "100")]
    pub enforces_acls: bool,
    #[prost(message, required, tag = "101")]
    pub sender: Statement,
    /// Added by a server that passes the request on to another datacenter.
    #[prost(message, optional, tag = "102")]
    pub relayed: Option<Relayed>,
}

/// Who sends a request, and with which tokens, according to the sender.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Statement {
    #[prost(string, tag = "1")]
    pub node: String,
    #[prost(bool, tag = "2")]
    pub is_server: bool,
    /// Each command of the request must be allowed by at least one of these tokens.
    #[prost(message, optional, tag = "3")]
    pub tokens: Option<Tokens>,
    /// With the agent's own permissions: `acl.tokens.agent` and `acl.tokens.default`, which may be empty.
    #[prost(message, optional, tag = "4")]
    pub own: Option<Tokens>,
}

/// The prepared queries that an agent executes here in a failover: the token and the service of each.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Relayed {
    #[prost(message, required, tag = "1")]
    pub tokens: Tokens,
    #[prost(string, repeated, tag = "2")]
    pub services: Vec<String>,
}

/// What an agent requests. `agents/permissions` has the permissions that each request needs.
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
    ListFindings(()),
    /// What an agent of 0.3 sends for a write that it could not check. The server checks every write.
    #[prost(message, tag = "9")]
    UncheckedWrite(Write),
    #[prost(message, tag = "10")]
    Forward(Forwarded),
    /// The agent leaves, so that another one may get certificates for its name.
    #[prost(message, tag = "11")]
    ReleaseName(()),
    #[prost(message, tag = "12")]
    Lease(crate::protocol::leases::Request),
    /// Replaces the findings of the sender by this list, which the module `findings` encodes.
    #[prost(bytes, tag = "13")]
    ReportFindings(Bytes),
    /// Reads the description of the server's DNS zones.
    #[prost(message, tag = "14")]
    ReadZones(ZoneRequest),
    /// Waits for the certificates and challenges of the sender's load balancer.
    #[prost(message, tag = "21")]
    DeliverSites(crate::protocol::sites::Request),
    /// Reads the configuration of autopilot. The value says whether a stale result is acceptable.
    #[prost(bool, tag = "20")]
    ReadAutopilot(bool),
    #[prost(message, tag = "40")]
    Authority(crate::protocol::authority::Request),
    #[prost(message, tag = "50")]
    Datacenters(crate::protocol::federation::Request),
    #[prost(message, tag = "30")]
    Save(Save),
    /// The next chunk of the backup or the response with this number.
    #[prost(fixed64, tag = "31")]
    NextSaved(u64),
    /// Checks whether a backup of the cluster with this ID may be restored.
    #[prost(bytes, tag = "32")]
    AdmitBackup(Bytes),
    /// When the recovery secret was replaced. The response has that time as `clock_ms`, unless there is no secret.
    #[prost(message, tag = "33")]
    SecretReplacedAt(()),
    /// Opens the envelope of one of the cluster's own backups. The response has the file key as `bytes`.
    #[prost(message, tag = "34")]
    OpenBackup(super::backups::Envelope),
    /// Stores the keys from a backup that was opened with its secret.
    #[prost(message, tag = "35")]
    KeepBackupKeys(super::backups::BackupKeys),
    /// Whether the cluster keeps its tokens if this backup is restored.
    #[prost(message, tag = "36")]
    KeepsAccess(super::backups::BackupOrigin),
}

/// Which description of a server's DNS zones an agent wants.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ZoneRequest {
    /// Whether the agent wants one even if it was not invited.
    #[prost(bool, tag = "1")]
    pub also_uninvited: bool,
    /// Whether it wants the namespaces of Cloud Map, which its token must then be allowed to list.
    #[prost(bool, tag = "2")]
    pub lists_namespaces: bool,
}

/// Begins a backup.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Save {
    /// A random number, with which its chunks are requested.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    #[prost(bool, tag = "2")]
    pub is_stale: bool,
    /// The secret that encrypts it in place of the recovery secret.
    #[prost(message, optional, tag = "3")]
    pub secret: Option<Tokens>,
    /// Whether the agent can verify an archive whose state is encrypted. Version 0.3 would discard it.
    #[prost(bool, tag = "4")]
    pub reads_encrypted: bool,
}

/// Requests the changes since a position. Interests are in the catalog's format.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Follow {
    /// A random number of the agent's process. Whoever knows it can read the agent's feed, so it must never be logged.
    #[prost(fixed64, tag = "1")]
    pub agent: u64,
    /// Counts the agent's requests, so that a delayed one is recognised.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// Whether `added` has all interests. Otherwise the server must have answered the previous request.
    #[prost(bool, tag = "3")]
    pub is_first: bool,
    /// The ID of the cluster that the agent's rows are from. The next three fields are their `Position` in its log.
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
    /// Interests that the agent no longer follows.
    #[prost(bytes = "vec", repeated, tag = "9")]
    pub released: Vec<Vec<u8>>,
    /// New interests whose rows it lacks.
    #[prost(bytes = "vec", repeated, tag = "10")]
    pub requested: Vec<Vec<u8>>,
    /// An index that the changes should reach.
    #[prost(uint64, tag = "11")]
    pub at_least: u64,
    /// Whether the changes should include every write that was acknowledged before the request.
    #[prost(bool, tag = "12")]
    pub confirms: bool,
    /// Whether a quorum must confirm that, and not only the leader's lease.
    #[prost(bool, tag = "13")]
    pub needs_quorum: bool,
    /// Whether the server waits for a change, up to its heartbeat.
    #[prost(bool, tag = "14")]
    pub waits: bool,
    /// The fingerprint of what the agent was allowed to receive.
    #[prost(fixed64, tag = "15")]
    pub visibility: u64,
    /// The new tokens of the agent's clients, or all their tokens if `replaces_tokens` is set.
    #[prost(message, optional, tag = "16")]
    pub tokens: Option<Tokens>,
    #[prost(bool, tag = "17")]
    pub replaces_tokens: bool,
    /// All tokens of its configuration and its registrations, if they have changed.
    #[prost(message, optional, tag = "18")]
    pub configured: Option<Tokens>,
    /// For the server that passes this on to another datacenter: the names of all queries among the interests.
    #[prost(string, repeated, tag = "19")]
    pub queries: Vec<String>,
    /// A requested interest whose rows have a larger estimated size is not added.
    #[prost(uint64, optional, tag = "20")]
    pub max_bytes: Option<u64>,
    /// What each of the `configured` tokens is used for.
    #[prost(string, repeated, tag = "21")]
    pub purposes: Vec<String>,
    /// Whether the server may leave requested interests for a later request, so that they do not delay changes.
    #[prost(bool, tag = "22")]
    pub may_defer: bool,
    /// The index of its recorded failure after which the agent has corrected its rows, or 0. This repeats the gossip tag
    /// `rutter_vouched`, which does not pass a closed gossip port.
    #[prost(uint64, optional, tag = "23")]
    pub vouched: Option<u64>,
}

impl Follow {
    /// Whether a writer or a consistent reader waits for the response, even if no row has changed.
    pub fn is_awaited(&self) -> bool {
        self.confirms || self.at_least > 0
    }

    /// The position in the history that the agent's rows are from.
    pub fn position(&self) -> Position {
        let changed_at = Timestamp(self.changed_at);
        Position { index: Index(self.index), changed: Index(self.changed), changed_at }
    }
}

/// Encodes interests in the catalog's format.
pub(crate) fn encode_interests<'i>(all: impl IntoIterator<Item = &'i Interest>) -> Vec<Vec<u8>> {
    all.into_iter().map(format::encode_interest).collect()
}

/// Decodes interests. An unreadable one is taken to be from a newer version.
pub(crate) fn decode_interests(all: &[Vec<u8>]) -> Result<Vec<Interest>, RpcFailure> {
    all.iter().map(|bytes| format::decode_interest(bytes).ok_or_else(RpcFailure::too_new)).collect()
}

/// A write for the server to pass to the leader.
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

/// The response to any request. Fields that are marked "with changes" are set when it carries changes of the catalog.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Response {
    #[prost(message, optional, tag = "1")]
    pub failure: Option<RpcFailure>,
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
    /// With changes: the version of the pool of datacenters.
    #[prost(fixed64, tag = "10")]
    pub pool: u64,
    /// With changes: the server's time of day, in milliseconds since 1970.
    #[prost(uint64, optional, tag = "11")]
    pub clock_ms: Option<u64>,
    /// With changes: the log's time, in milliseconds since 1970.
    #[prost(uint64, optional, tag = "12")]
    pub log_clock_ms: Option<u64>,
    /// The HTTP status, for a forwarded request of the HTTP API.
    #[prost(uint32, tag = "13")]
    pub status: u32,
    #[prost(message, repeated, tag = "14")]
    pub headers: Vec<Header>,
    /// With changes: the requested interests that were not added because of their size.
    #[prost(bytes = "vec", repeated, tag = "15")]
    pub large: Vec<Vec<u8>>,
    /// If a backup is admitted: whether the cluster keeps its own root certificates.
    #[prost(bool, tag = "16")]
    pub keeps_roots: bool,
    /// Whether the backup's root certificates are added to the kept roots.
    #[prost(bool, tag = "17")]
    pub adds_roots: bool,
    /// With changes: the requested interests that were not added, and that the agent must request again.
    #[prost(bytes = "vec", repeated, tag = "18")]
    pub deferred: Vec<Vec<u8>>,
    /// With a description of zones: its version, as in the gossip tag.
    #[prost(string, tag = "19")]
    pub zones_version: String,
    /// Whether the cluster keeps its tokens through the restore of a backup.
    #[prost(bool, tag = "30")]
    pub keeps_access: bool,
}

impl Response {
    /// The response that admits a backup.
    pub fn admitting(authority: RestoredAuthority) -> Response {
        Response {
            keeps_roots: authority != RestoredAuthority::OfBackup,
            adds_roots: authority == RestoredAuthority::OfBoth,
            ..Response::default()
        }
    }

    /// Which root certificates apply after the restore of an admitted backup.
    pub fn restored_authority(&self) -> RestoredAuthority {
        match (self.keeps_roots, self.adds_roots) {
            (false, _) => RestoredAuthority::OfBackup,
            (true, false) => RestoredAuthority::OfCluster,
            (true, true) => RestoredAuthority::OfBoth,
        }
    }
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
    /// Since when the server has been healthy, in milliseconds since 1970.
    #[prost(uint64, optional, tag = "20")]
    pub stable_since_ms: Option<u64>,
    #[prost(uint64, optional, tag = "21")]
    pub disk_free: Option<u64>,
    #[prost(uint64, tag = "22")]
    pub disk_reserve: u64,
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
        let stable_since = server.stable_since_ms.and_then(super::values::after_epoch);
        let disk = server.disk_free.map(|free| DiskSpace { free, reserve: server.disk_reserve });
        let server = LogServer { id, name, address, is_leader, has_vote };
        ServerHealth { server, last_index, last_term, last_contact, stable_since, disk }
    }
}
