//! The replicated state: pure apply, immutable views, watches, history, formats.
//!
//! [`apply()`] is a pure function of a view and log entries: no IO, no clock, no randomness, no
//! iteration order that differs between machines. So all servers that apply the same log have the same
//! state, byte for byte. DNS and the HTTP APIs read immutable [`View`]s, which `cluster` publishes.
//!
//! `assessment` decides whether an instance gets traffic, with a policy for each protocol and sink. `why` selects the
//! instances of a response of Consul's DNS or HTTP API, and explains why the others are withheld.
//!
//! Begin with `apply`; `tables/` has a file for each table, `keys` their keys, and `view` the read access.
//! `transaction` applies several operations atomically, or evaluates them on a view; its `weight` is part of the
//! format. `format` encodes log entries and snapshots, with golden files in its tests. `watch` lists the keys that a
//! change touched; `same_task` decides which row stands for a task of Marathon and Mesos, and
//! whether it is confirmed; `acl` has rules and the permissions of a token (decision 0028); `past` restores past states from
//! `tables/history`, and `timeline` lists their changes. `cloud_map` has the changes and
//! lookups of AWS Cloud Map's namespaces, services and operations, which `tables/cloud_map` applies (decision 0020).
//! `query` finds and executes a prepared query, for DNS and HTTP alike. `ending` reads how a program has ended, and
//! `min_healthy` how many healthy instances a service needs (decision 0056). `departures` decides which failed machines
//! need no attention. `names` is the table of what serves each host, and `routes` has who may change it (decision 0096).
//! `fact_texts` has the texts that show the fact of a check (decision 0087).
//!
//! Decisions 0000, 0004, 0006, 0015, 0020, 0024, 0026, 0032, 0034, 0088.

pub mod acl;
pub mod ageing;
mod apply;
pub mod assessment;
pub mod cloud_map;
pub mod copies;
pub mod damping;
pub mod departures;
mod difference;
pub mod drain;
pub mod ending;
mod entry;
pub mod fact_texts;
pub mod format;
mod interest;
mod keys;
pub mod mesh;
pub mod min_healthy;
pub mod names;
mod past;
pub mod query;
mod rejection;
mod replica;
mod restore;
pub mod routes;
pub mod same_task;
mod service_names;
pub mod silent_agent;
pub mod sites;
mod state;
pub mod steering;
mod tables;
pub mod timeline;
mod transaction;
pub mod unconfirmed;
mod view;
pub mod vip;
mod watch;
pub mod why;

pub use acl::{Acl, Authorizer, Token};
pub use apply::{Applied, apply, replay};
pub use difference::changed_keys;
pub use entry::{
    Claim, Command, Entry, HistoryLimits, KvCondition, KvWrite, Outcome, Reply, TakeLease,
};
pub use interest::{Holdings, IfCached, Interest, Interests, NotCached};
pub use keys::{CheckKey, ConfigEntryKey, InstanceKey, KvRowKey, NodeKey, ServiceKey};
pub use past::{PastView, ValueDigest, Window};
pub use rejection::{REFUSAL_TEXT, Rejection};
pub use replica::{Changes, Exposure, Position, Replica, SharedChanges, Topic, Visibility};
pub use restore::{
    MAX_RESTORE_BYTES, Protection, Restore, RestoreStep, RestoredAccess, RestoredAuthority,
};
pub use service_names::ServiceTags;
pub use state::{ServiceMark, State, TableIndexes, Tombstone};
pub use tables::autopilot::AUTOPILOT_CREATED;
pub use tables::guests::{Guest, GuestChange, GuestReport, MAX_GUESTS};
pub use tables::history::HistoryEntry;
pub use tables::holds::{Hold, MAX_HOLD};
pub use tables::leases::{Lease, Tenure};
pub use tables::owners::Owned;
pub use tables::requests::{REQUEST_WINDOW, REQUESTS_KEPT, RESULTS_KEPT};
pub use tables::sessions::MAX_LOCK_DELAY;
pub use tables::silences::{Silence, SilenceKey};
pub use transaction::{
    AnyRow, Cause, Condition, Expectation, MAX_SHOWN, Operation, OperationFailure, RowName,
    Selection, Shown,
};
pub use view::{AtAddress, Health, Indexed, KvRows, Offer, OwnedRows, View};
pub use watch::{Touched, Watch};
