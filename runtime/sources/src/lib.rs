//! What feeds the catalog from elsewhere.
//!
//! A source publishes its whole set ([`seams::Source`]); `follow` makes the catalog match it for all
//! of them. To add a source: a crate in `integrations` with its [`Plug`]; the configuration, its complaints and
//! `rutter sources` follow.
//!
//! `place` assigns instances to nodes. `running` starts and ends sources according to the configuration, and `turns`
//! runs a source of the whole cluster only on the server that has its lease. `upstream` has what sources that query
//! HTTP servers share, and `cloud_map` creates the services of instances.
//!
//! Decisions 0000, 0017, 0018, 0021, 0023, 0039.

mod alias;
mod cloud_map;
mod counters;
pub mod deadline;
#[doc(hidden)] // For the fuzzer.
pub mod file;
mod first_reads;
mod follow;
mod place;
mod plug;
mod running;
pub mod tokens;
mod turns;
pub mod upstream;
mod wanted;

pub use place::ThisNode;
pub use plug::{Configured, Defined, Definitions, Plug, Scope, Tools};
pub use running::Running;
pub use upstream::Account;

pub use file::PLUG as FILE;
