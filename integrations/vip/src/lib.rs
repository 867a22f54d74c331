//! `sink "vip"`: leads connections to virtual IPs to their endpoints, on the node of the client.
//!
//! | file | job |
//! |---|---|
//! | `settings` | the keys of the block |
//! | `table`, `endpoints` | pure: the virtual IPs of a view, with their endpoints |
//! | `naming`, `api` | their names in DNS, and the endpoints of HTTP |
//! | `zones` | serves those names beside the sink, and on the agents of a server that has it |
//! | `port_routes`, `service_ports` | pure: the endpoints of each port that has a route, or belongs to an app of Marathon |
//! | `planner` | pure: makes a `plan` from the catalog's table of virtual IPs |
//! | `sink`, `ranges` | follows the catalog; adds this node's ranges to it |
//! | `explanation` | pure: which fronts lead to an instance, or why none does |
//! | `datapaths` | divides a plan between the two datapaths, and reads their counts |
//! | `kernel` | the datapath with nftables |
//! | `user` | the datapath that is a proxy |
//! | `cleanup` | removes the table and the routes, for `reset` |
//! | `routes`, `netlink` | make the addresses local; the messages to the kernel |
//!
//! Decision 0024.

mod api;
mod cleanup;
mod cli;
mod datapaths;
mod endpoints;
mod entry_points;
mod explanation;
mod extension;
mod kernel;
mod local;
mod naming;
mod plan;
mod planner;
mod port_routes;
mod ranges;
mod routes;
mod service_ports;
mod settings;
mod sink;
mod table;
mod user;
mod zones;

#[doc(hidden)] // For the replay of Marathon's recordings.
pub use table::Table;

use integration::{Command, ConfigError, Integration};
use sinks::SinkFactory;

/// What it adds to the program.
pub static INTEGRATION: Integration = Integration {
    sinks: &[FACTORY],
    clean_up: cleanup::clean_up,
    commands: &[Command::of::<cli::Vip>("vip", "List, explain and test virtual IPs")],
    routes: api::ROUTES,
    add_entry_points: entry_points::add,
    adopt_names: zones::adopt_names,
    extension: |_| Some(Box::new(extension::VirtualIps::default())),
    ..Integration::new("vip")
};

/// `sink "vip"`.
const FACTORY: SinkFactory = SinkFactory {
    kind: "vip",
    about: "balances connections to virtual IPs and service ports on this node, and serves their names",
    holds: &[catalog::Interest::Registry(model::Tenant::DEFAULT)],
    is_for_cluster: false,
    keys: settings::KEYS,
    reader: rutter_core::Reader::Sink,
    exclusive: |_| Vec::new(),
    compares_paths: false,
    only_one: Some("serves all virtual IPs"),
    check: |settings| ConfigError::each(settings::Options::of(settings).1),
    open: sink::open,
};
