//! What feeds the catalog from elsewhere.
//!
//! A source publishes its whole set ([`rutter_core::Source`]); `follow` makes the catalog match it for all
//! of them. To add a source: a crate in `integrations` with its [`SourceFactory`]; the configuration, its diagnostics and
//! `rutter sources` follow.
//!
//! `place` assigns instances to nodes. `running` starts and ends sources according to the configuration, and `runner`
//! is the job that runs on the node that has a source's lease. `upstream` has what sources that query
//! HTTP servers share.
//!
//! Decisions 0000, 0015, 0021, 0023, 0041, 0088.

mod alias;
mod counters;
pub mod deadline;
mod desired;
mod factory;
#[doc(hidden)] // For the fuzzer.
pub mod file;
mod first_reads;
mod follow;
mod place;
mod runner;
mod running;
pub mod tokens;
pub mod upstream;

pub use factory::{Configured, Defined, Definitions, Scope, SourceFactory, Tools};
pub use place::ThisNode;
pub use running::{Running, pinned};
pub use upstream::Account;

pub use file::FACTORY as FILE;
