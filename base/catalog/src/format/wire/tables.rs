//! The records of a snapshot, one message for each table, in the order of `frame::Table`.

use super::super::error::Fault;
use super::leases::Lease;
use super::log::{Author, HistoryLimits, Outcome, RequestKey};
use super::rows::{Check, Instance, KvEntry, Node, Session};
use super::{cloud_map, queries};
use crate::routes::HostOwner;
use crate::{state, tables};
use model::{Index, Timestamp};
use prost::{Message, Oneof};
use std::sync::Arc;

/// The first record, with the data that is not in a table.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Head {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(uint64, tag = "2")]
    pub time: u64,
    #[prost(message, optional, tag = "3")]
    pub tables: Option<TableIndexes>,
    #[prost(message, optional, tag = "4")]
    pub history_limits: Option<HistoryLimits>,
    #[prost(uint64, tag = "5")]
    pub history_dropped: u64,
    /// The time of the newest request outcome that was forgotten.
    #[prost(uint64, optional, tag = "6")]
    pub requests_forgotten: Option<u64>,
    /// The format of the snapshot again, here protected by a checksum; 0 before format 3.
    #[prost(uint32, tag = "7")]
    pub format: u32,
    /// How far `index` is ahead of the log. Since format 12, like the next one.
    #[prost(uint64, tag = "8")]
    pub offset: u64,
    /// The cluster whose backup was restored last.
    #[prost(bytes = "vec", optional, tag = "9")]
    pub restored_from: Option<Vec<u8>>,
    /// Always set. A server of 0.3 that loads the snapshot then writes the same bytes for the same state.
    #[prost(bool, tag = "10")]
    pub is_typed: bool,
    /// Since format 22.
    #[prost(message, optional, tag = "11")]
    pub access_import: Option<super::restore::AccessImport>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(in crate::format) struct TableIndexes {
    #[prost(uint64, tag = "1")]
    pub nodes: u64,
    #[prost(uint64, tag = "2")]
    pub node_removed: u64,
    #[prost(uint64, tag = "3")]
    pub services: u64,
    #[prost(uint64, tag = "4")]
    pub service_extinct: u64,
    #[prost(uint64, tag = "5")]
    pub checks: u64,
    #[prost(uint64, tag = "6")]
    pub kv: u64,
    #[prost(uint64, tag = "7")]
    pub kv_reaped: u64,
    #[prost(uint64, tag = "8")]
    pub sessions: u64,
    /// Since format 8, like the next two.
    #[prost(uint64, tag = "9")]
    pub queries: u64,
    #[prost(uint64, tag = "10")]
    pub config_entries: u64,
    #[prost(uint64, tag = "11")]
    pub coordinates: u64,
    /// Since format 11.
    #[prost(uint64, tag = "12")]
    pub acl: u64,
    /// Since format 12.
    #[prost(uint64, tag = "13")]
    pub restored: u64,
    /// Since format 20.
    #[prost(uint64, tag = "14")]
    pub routes: u64,
    /// Since format 21.
    #[prost(uint64, tag = "15")]
    pub sites: u64,
    /// Since format 23, like the next one.
    #[prost(uint64, tag = "16")]
    pub names: u64,
    #[prost(uint64, tag = "17")]
    pub service_ports: u64,
}

/// The owner and the indexes of a row.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Stamp {
    #[prost(string, tag = "1")]
    pub owner: String,
    #[prost(uint64, tag = "2")]
    pub created: u64,
    #[prost(uint64, tag = "3")]
    pub modified: u64,
}

/// The last record, with the number of records before it.
#[derive(Clone, Copy, PartialEq, Message)]
pub(in crate::format) struct End {
    #[prost(uint64, tag = "1")]
    pub records: u64,
}

/// A row with its key. In the history, `claim` is absent if the row did not exist.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Record {
    #[prost(uint32, tag = "1")]
    pub tenant: u32,
    #[prost(message, optional, tag = "2")]
    pub key: Option<Key>,
    #[prost(message, optional, tag = "3")]
    pub stamp: Option<Stamp>,
    #[prost(
        oneof = "Claim",
        tags = "4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40"
    )]
    pub claim: Option<Claim>,
}

/// A key; which fields are used depends on the table.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Key {
    /// A folded node or service name, an owner, the kind of a config entry, a range of addresses, or the id of a resource of Cloud Map.
    #[prost(string, tag = "1")]
    pub name: String,
    /// A folded instance or check id, the name of a config entry or virtual IP, or the segment of a coordinate.
    #[prost(string, tag = "2")]
    pub id: String,
    /// A key of the KV store, or the id of a session or a prepared query.
    #[prost(bytes = "vec", tag = "3")]
    pub bytes: Vec<u8>,
    /// The folded names by which a silence selects findings. Since format 18.
    #[prost(string, repeated, tag = "4")]
    pub names: Vec<String>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::format) enum Claim {
    #[prost(message, tag = "4")]
    Node(Node),
    #[prost(uint64, tag = "5")]
    NodeMark(u64),
    #[prost(message, tag = "6")]
    Instance(Box<Instance>),
    #[prost(message, tag = "7")]
    ServiceMark(ServiceMark),
    #[prost(message, tag = "8")]
    Check(Box<Check>),
    #[prost(message, tag = "9")]
    Kv(KvEntry),
    #[prost(message, tag = "10")]
    Tombstone(Tombstone),
    #[prost(uint64, tag = "11")]
    Time(u64),
    #[prost(message, tag = "12")]
    Session(Box<Session>),
    /// Since format 6.
    #[prost(message, tag = "13")]
    Lease(Lease),
    /// Since format 7, like the next three.
    #[prost(message, tag = "14")]
    Namespace(Box<cloud_map::Namespace>),
    #[prost(message, tag = "15")]
    CloudMapService(Box<cloud_map::Service>),
    #[prost(message, tag = "16")]
    Revision(cloud_map::Revision),
    #[prost(message, tag = "17")]
    Operation(Box<cloud_map::Operation>),
    /// Since format 8, like the next two.
    #[prost(message, tag = "18")]
    Query(Box<queries::Query>),
    #[prost(message, tag = "19")]
    ConfigEntry(queries::ConfigEntry),
    #[prost(message, tag = "20")]
    Coordinate(queries::Coordinate),
    /// Since format 9, like the next one.
    #[prost(int64, tag = "21")]
    Nanos(i64),
    #[prost(message, tag = "22")]
    VipAddress(super::vips::Assignment),
    /// Since format 10.
    #[prost(message, tag = "23")]
    Autopilot(Box<super::autopilot::Configuration>),
    /// Since format 13.
    #[prost(message, tag = "40")]
    Authority(Box<super::authority::Authority>),
    /// Since format 11, like the next one.
    #[prost(message, tag = "24")]
    Acl(Box<super::acl::Object>),
    #[prost(string, tag = "25")]
    Secret(String),
    /// Since format 16, like the next three.
    #[prost(message, tag = "26")]
    App(Box<super::mesos::DefinedApp>),
    #[prost(string, tag = "27")]
    Owner(String),
    #[prost(message, tag = "28")]
    Steering(super::steering::Steering),
    #[prost(message, tag = "29")]
    Guest(Box<super::guests::Guest>),
    /// Since format 18, like the next one.
    #[prost(message, tag = "30")]
    Minimum(super::facts::Minimum),
    #[prost(message, tag = "31")]
    Silence(Box<super::facts::Silence>),
    /// Since format 20, like the next two.
    #[prost(message, tag = "32")]
    Route(Box<super::routes::Route>),
    #[prost(string, tag = "33")]
    HostOwner(String),
    #[prost(message, tag = "34")]
    DomainRule(super::routes::DomainRule),
    /// Since format 21, like the next three.
    #[prost(message, tag = "35")]
    SiteCertificate(Box<super::sites::Certificate>),
    #[prost(bytes, tag = "36")]
    Fingerprint(Vec<u8>),
    #[prost(message, tag = "37")]
    AcmeAccount(Box<super::sites::Account>),
    #[prost(message, tag = "38")]
    Orders(Box<super::sites::Orders>),
    /// Since format 23.
    #[prost(message, tag = "39")]
    NameRecord(super::names::NameRecord),
}

/// A value that a record can contain.
pub(in crate::format) trait Claimed: Sized {
    fn write(&self) -> Claim;
    fn read(claim: Claim) -> Result<Self, Fault>;
}

macro_rules! claims {
    ($($type:ty: $claim:ident($value:ident) = $write:expr, $read:expr;)*) => {$(
        impl Claimed for $type {
            fn write(&self) -> Claim {
                let $value = self;
                Claim::$claim($write)
            }

            fn read(claim: Claim) -> Result<Self, Fault> {
                match claim {
                    Claim::$claim($value) => $read,
                    _ => Err(Fault::Damaged("a row in the wrong table".to_owned())),
                }
            }
        }
    )*};
}

claims! {
    model::Node: Node(node) = node.into(), node.try_into();
    model::Instance: Instance(it) = Box::new(it.into()), (*it).try_into();
    model::Check: Check(check) = Box::new(check.into()), (*check).try_into();
    model::KvEntry: Kv(entry) = entry.into(), entry.try_into();
    model::Session: Session(it) = Box::new(it.into()), (*it).try_into();
    model::cloud_map::Namespace: Namespace(it) = Box::new(it.into()), (*it).try_into();
    model::cloud_map::Service: CloudMapService(it) = Box::new(it.into()), (*it).try_into();
    model::cloud_map::Operation: Operation(it) = Box::new(it.into()), (*it).try_into();
    crate::cloud_map::Revision: Revision(it) = it.into(), Ok(it.into());
    model::PreparedQuery: Query(it) = Box::new(it.into()), (*it).try_into();
    model::acl::Object: Acl(it) = Box::new(it.into()), (*it).try_into();
    model::acl::Secret: Secret(it) = it.0.to_string(), Ok(model::acl::Secret(it.into()));
    model::ConfigEntry: ConfigEntry(it) = it.into(), Ok(it.into());
    Arc<model::NodeCoordinate>: Coordinate(it) = (&**it).into(), it.try_into().map(Arc::new);
    model::Nanos: Nanos(time) = time.0, Ok(model::Nanos(time));
    Box<crate::vip::Assignment>: VipAddress(it) = (&**it).into(), it.try_into().map(Box::new);
    model::authority::Authority: Authority(it) = Box::new(it.into()), Ok((*it).into());
    model::Autopilot: Autopilot(it) = Box::new(it.into()), Ok((*it).into());
    Index: NodeMark(index) = index.0, Ok(Index(index));
    Timestamp: Time(time) = time.0, Ok(Timestamp(time));
    tables::leases::Lease: Lease(lease) = lease.into(), Ok(lease.into());
    model::DefinedApp: App(app) = Box::new(app.into()), (*app).try_into();
    crate::steering::Steering: Steering(row) = row.into(), row.try_into();
    Arc<crate::Guest>: Guest(row) = Box::new((&**row).into()), (*row).try_into().map(Arc::new);
    crate::min_healthy::Minimum: Minimum(row) = row.into(), Ok(row.into());
    crate::Silence: Silence(row) = Box::new(row.into()), Ok((*row).into());
    model::route::Route: Route(row) = Box::new(row.into()), (*row).try_into();
    HostOwner: HostOwner(row) = row.0.to_string(), Ok(HostOwner(model::ServiceName::new(row)));
    crate::routes::DomainRule: DomainRule(row) =
        super::routes::DomainRule::of_row(row),
        row.try_into();
    Arc<model::route::Users>: Secret(row) =
        row.file().0.to_string(),
        super::routes::parse(&row).map(Arc::new);
    crate::names::NameRecord: NameRecord(row) = row.into(), row.try_into();
    Arc<model::site::SiteCertificate>: SiteCertificate(row) =
        Box::new((&**row).into()),
        (*row).try_into().map(Arc::new);
    model::site::Fingerprint: Fingerprint(row) = row.0.to_vec(), super::sites::fingerprint(&row);
    model::site::AcmeAccount: AcmeAccount(row) = Box::new(row.into()), Ok((*row).into());
    model::site::Orders: Orders(row) = Box::new(row.into()), (*row).try_into();
    model::Owner: Owner(owner) = owner.to_string(), Ok(model::Owner::new(&owner));
    state::Tombstone: Tombstone(stone) =
        Tombstone { index: stone.index.0, time: stone.time.0 },
        Ok(state::Tombstone { index: Index(stone.index), time: Timestamp(stone.time) });
    state::ServiceMark: ServiceMark(mark) =
        ServiceMark { instances: mark.instances.0, health: mark.health.0, count: mark.count },
        Ok(state::ServiceMark {
            instances: Index(mark.instances),
            health: Index(mark.health),
            count: mark.count,
        });
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(in crate::format) struct ServiceMark {
    #[prost(uint64, tag = "1")]
    pub instances: u64,
    #[prost(uint64, tag = "2")]
    pub health: u64,
    #[prost(uint64, tag = "3")]
    pub count: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(in crate::format) struct Tombstone {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(uint64, tag = "2")]
    pub time: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Request {
    #[prost(message, optional, tag = "1")]
    pub key: Option<RequestKey>,
    #[prost(uint64, tag = "2")]
    pub time: u64,
    #[prost(message, optional, tag = "3")]
    pub outcome: Option<Outcome>,
}

/// An entry of the history. Its rows follow as separate records, so that the size of a record is limited.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct HistoryEntry {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(uint64, tag = "2")]
    pub time: u64,
    #[prost(message, optional, tag = "3")]
    pub author: Option<Author>,
    #[prost(message, optional, tag = "4")]
    pub tables: Option<TableIndexes>,
    #[prost(uint64, tag = "5")]
    pub bytes: u64,
    #[prost(uint64, tag = "6")]
    pub rows: u64,
}

/// The version of a row before an entry of the history.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct PastRow {
    /// A number of `frame::Table`.
    #[prost(uint32, tag = "1")]
    pub table: u32,
    #[prost(message, optional, tag = "2")]
    pub record: Option<Record>,
    /// The first half of the SHA-256 of a value of the KV store, which is not in the history itself.
    #[prost(bytes = "vec", tag = "3")]
    pub hash: Vec<u8>,
    /// The length of that value.
    #[prost(uint64, tag = "4")]
    pub size: u64,
}
