//! The top layer, which assembles a node from the core and the rooms. No other module imports it.

pub(crate) mod answers;
mod findings;
pub(crate) mod membership;
mod options;
mod server;
mod sizes;
mod start;

pub use options::Options;
pub use server::Cluster;
pub use start::start;
