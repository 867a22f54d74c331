//! What follows the catalog outside of it.
//!
//! A sink makes something outside match the newest view ([`seams::Sink`]); `running` has the loop that all sinks use. To
//! add a sink: a file beside `haproxy` and a line in [`SINKS`]; the configuration, its complaints and `rutter sinks`
//! follow.

mod gauges;
mod haproxy;
mod meters;
mod mutex;
mod netlink;
mod outside;
mod plug;
mod rights;
mod running;
pub mod template;
mod vip;

pub use haproxy::standalone;
pub use meters::{Meters, Reload, ServerState, Way};
pub use outside::{Known, Need};
pub use plug::{Configured, Plug, Tools, conflicts};
pub use rights::Tokens;
pub use running::Running;
pub use vip::vip_names;

/// Every sink.
pub const SINKS: &[Plug] = &[haproxy::PLUG, template::PLUG, vip::PLUG];
