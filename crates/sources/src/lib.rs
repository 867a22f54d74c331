//! What feeds the catalog from elsewhere.
//!
//! A source publishes its whole set ([`seams::Source`]); `follow` makes the catalog match it for all
//! of them. To add a source: a file beside `file` and a line in [`SOURCES`]; the configuration, its complaints and
//! `rutter sources` follow.
//!
//! Decisions 0000, 0017, 0018, 0021, 0023, 0039.

mod alias;
mod cloud_map;
mod counters;
mod deadline;
mod docker;
mod ecs;
mod file;
mod first_reads;
mod follow;
mod hosts;
mod lookups;
mod marathon;
mod mesos;
mod place;
mod plug;
mod running;
mod task;
mod tokens;
mod turns;
mod upstream;
mod wanted;

pub use marathon::{AppsConfigured, MarathonClient, MarathonEvents};
pub use place::ThisNode;
pub use plug::{Configured, Defined, Definitions, Plug, Scope, Tools};
pub use running::Running;
pub use upstream::Account;

/// Every source.
pub const SOURCES: &[Plug] = &[docker::PLUG, ecs::PLUG, file::PLUG, marathon::PLUG, mesos::PLUG];
