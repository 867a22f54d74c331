//! What follows the catalog outside of it.
//!
//! A sink makes something outside match the newest view ([`seams::Sink`]); `running` has the loop that all sinks use. To
//! add a sink: a crate in `integrations` with its [`Plug`]; the configuration, its complaints and `rutter sinks`
//! follow.
//!
//! How far each sink and the DNS table have applied the catalog is recorded in `seams/consumers`, which `rutter
//! converge` waits for.

mod gauges;
mod meters;
pub mod mutex;
pub mod netlink;
pub mod outside;
mod plug;
pub mod rights;
mod running;

pub use meters::{Meters, Reload, ServerState, Way};
pub use outside::{Known, Need};
pub use plug::{Configured, Plug, Tools, conflicts};
pub use rights::Tokens;
pub use running::Running;
