//! The top layer, which assembles a node from the core and the rooms. No other module imports it.
//!
//! | to find | look in |
//! |---|---|
//! | the steps of a server's start; its configuration | `start`; `options` |
//! | how the rooms are built and connected | `rooms` |
//! | which part gets a request that arrives at the port | `answers` |
//! | what the rest of the program can do with a running server | `server` |
//! | what operators can request; the faults and the sizes that they are shown | `membership`; `findings`, `sizes` |

pub(crate) mod answers;
mod findings;
mod membership;
mod options;
mod rooms;
mod server;
mod sizes;
mod start;

pub use options::Options;
pub use server::Cluster;
pub use start::{start, start_client};
