//! What follows the catalog outside of it.
//!
//! A sink makes something outside match the newest view ([`rutter_core::Sink`]); `running` has the loop that all sinks use. To
//! add a sink: a crate in `integrations` with its [`SinkFactory`]; the configuration, its diagnostics and `rutter sinks`
//! follow.
//!
//! How far each sink and the DNS table have applied the catalog is recorded in `core/consumers`, which `rutter
//! converge` waits for.

mod factory;
mod gauges;
mod leases;
mod metrics;
pub mod netlink;
pub mod outside;
pub mod permissions;
pub mod ports;
pub mod probes;
mod running;

pub use factory::{Configured, SinkFactory, Tools, conflicts};
pub use metrics::{Metrics, Reload, ServerState, Way};
pub use outside::{Known, Need};
pub use permissions::Tokens;
pub use running::Running;
