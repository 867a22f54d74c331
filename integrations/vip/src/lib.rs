//! `sink "vip"`: leads connections to virtual IPs to their endpoints, on the node of the client.
//!
//! | file | job |
//! |---|---|
//! | `settings` | the keys of the block |
//! | `planner` | pure: makes a `plan` from the catalog's table of virtual IPs |
//! | `sink` | follows the catalog, and adds this node's ranges to it |
//! | `datapaths` | divides a plan between the two datapaths, and reads their counts |
//! | `kernel` | the datapath with nftables |
//! | `user` | the datapath that is a proxy |
//! | `routes`, `netlink` | make the addresses local; the messages to the kernel |
//!
//! Decision 0024.

mod api;
mod cli;
mod datapaths;
mod kernel;
pub mod naming;
mod plan;
mod planner;
mod routes;
mod settings;
mod sink;
mod user;

use catalog::vip::Range;
use integration::{Command, Integration};
use sinks::{Configured, Plug};

/// What it adds to the program.
pub const INTEGRATION: Integration = Integration {
    sinks: &[PLUG],
    commands: &[Command::of::<cli::Vip>("vip", "List, explain and test virtual IPs")],
    routes: api::ROUTES,
    ..Integration::new("vip")
};

/// `sink "vip"`.
const PLUG: Plug = Plug {
    kind: "vip",
    about: "balances connections to virtual IPs and service ports on this node, and serves their names",
    keys: settings::KEYS,
    exclusive: |_| Vec::new(),
    compares_paths: false,
    only_one: Some("serves all virtual IPs"),
    check: settings::check,
    open: sink::open,
};

/// The ranges of addresses and the id of the cluster that DNS needs, if one of these sinks is for virtual IPs.
pub fn vip_names(sinks: &[Configured]) -> Option<(Vec<Range>, String)> {
    let settings = &sinks.iter().find(|sink| sink.plug.kind == PLUG.kind)?.settings;
    let cluster_id = settings.text(&settings::CLUSTER_ID).to_owned();
    Some((settings::Options::of(settings).0.ranges, cluster_id))
}
