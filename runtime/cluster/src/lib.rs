//! Connects consensus and catalog: writes, reads, notifications, and the leader's duties.
//!
//! The crate has three layers: the core, the *rooms* that are built on it, and `node/`, which assembles a server or a
//! client agent from both. Imports point down only, and the top-level modules form no cycle. `tests/it/rooms.rs` checks that.
//!
//! # The rooms
//!
//! Each may import the core and the rooms before it.
//!
//! | room | holds |
//! |---|---|
//! | `authority/` | the certificate authority |
//! | `invitations/` | how a new machine gets its keys and tokens |
//! | `backups/` | saving and restoring the catalog, and the recovery secret |
//! | `client/` | a client agent |
//! | `federation/` | other datacenters, which a node follows with the parts of a client agent |
//! | `agents/` | what a server does for client agents, whose requests reach into the other rooms |
//!
//! # The core
//!
//! | to find | look in |
//! |---|---|
//! | how a committed batch becomes a view, and the order of notifications | `machine` |
//! | the messages between nodes; how gossip and the server port are opened | `protocol`; `transport`, `port` |
//! | how a write becomes an entry, and what is retried | `writer` |
//! | how a read gets an up-to-date view | `reader` |
//! | what happens to a request if another server leads | `forward/` |
//! | how these parts become a server's `CatalogAccess` | `access` |
//! | how a cluster is created, and how nodes are joined | `bootstrap`, `joining` |
//! | the members of the datacenter and the servers of the log; their rows in the catalog | `members`; `member_rows` |
//! | what a server does with the members: as the leader, and otherwise | `leader/servers`, `leader/member_sync`; `following` |
//! | how a restarted server knows the members that have failed | `recall` |
//! | the configuration of autopilot, and the health of servers | `autopilot`, `health` |
//! | two servers with one identity; faults that gossip has noticed | `clones`; `findings` |
//! | which nodes report to a server; tokens that expire | `liveness`; `tokens_in_use` |
//! | why the leader hands over when its disk is full | `leader/room` |
//! | the time of day and the log's time | `clock` |
//! | events, keys, and when a node writes its coordinate | `pool`, `coordinates` |
//! | recovery from a lost majority | `peers_file` |
//! | servers of different versions | `formats` |
//! | the blocks that all servers should have | `settings` |
//! | metrics | `metrics`, `member_counts`, `margins` |
//! | on which node a source or the writer of a sink runs | `leases` |
//! | when sessions expire | `session_timers` |
//! | tombstones, the servers' own rows, and the leader's other duties | `leader/`, one file each |
//!
//! Decisions 0001, 0004, 0006, 0022, 0026, 0037, 0038.

mod access;
mod addresses;
mod agents;
mod authority;
mod autopilot;
mod backups;
mod bootstrap;
mod client;
mod clock;
mod clones;
mod coordinates;
mod error;
mod federation;
mod findings;
mod following;
mod formats;
mod forward;
mod health;
mod in_flight;
pub mod invitations;
mod joining;
mod leader;
mod leases;
mod liveness;
mod local_state;
mod log;
mod machine;
mod margins;
mod member_counts;
mod member_rows;
mod members;
mod metrics;
mod network;
mod node;
mod options;
mod peers_file;
mod pool;
mod port;
mod protocol;
mod proxies;
mod reader;
mod recall;
mod session_timers;
mod settings;
#[cfg(test)]
mod sim;
mod sites;
mod tags;
mod tokens_in_use;
mod transport;
mod writer;

pub use agents::zones::{ZoneOffer, may_list_namespaces};
pub use agents::{BareFeed, BareFeeds};
pub use authority::AuthoritySetup;
pub use backups::{Archive, ArchiveError, Provenance, decrypt_archive, inspect_archive};
pub use backups::{RECOVERY_SECRET_FILE, Recovery, RecoveryError};
pub use client::zones::{ReceivedZones, ZoneSource};
pub use client::{BareClient, BareMembers, BareOptions, Client, ClientOptions};
pub use coordinates::publish_coordinate;
pub use error::{FatalError, StartError};
pub use leader::acl::AclSetup;
pub use member_rows::ServerRow;
pub use metrics::Metrics;
pub use node::{Cluster, Options, start, start_client};
pub use options::{DatacenterOptions, DatacenterProjection, Expect, Join, Network, WanOptions};
pub use peers_file::{PeersFileError, lacks_catalog};
pub use pool::pool;
pub use protocol::agents::ZoneRequest;
pub use protocol::servers::ClusterSettings;
pub use proxies::{AnnouncedLoadBalancers, ClusterProxies};
pub use tags::{VERSION_TAG, backup_tags};
