//! Changes of the running HAProxy without a reload.
//!
//! | part | module | pure |
//! |---|---|---|
//! | what HAProxy has loaded | `state` | yes |
//! | how many servers are in which state | `server_counts` | yes |
//! | what to change next | `plan`, `command` | yes |
//! | the rules of vacant routes | `rules` | yes |
//! | where the routes of the catalog lead | `switches` | yes |
//! | the runtime socket | `socket` | no |
//! | new servers: whether they accept a connection | `arrivals` | no |
//! | old servers: when they can be deleted | `removals` | yes |
//! | all of it, step by step | `live` | no |

mod arrivals;
mod command;
mod live;
mod plan;
mod removals;
mod rules;
mod server_counts;
mod socket;
mod state;
mod switches;
#[cfg(test)]
pub mod testing;

pub use command::is_plain;
pub use live::{Followed, Live, Reloads};
pub use server_counts::ServerCounts;
pub use socket::Socket;
pub use state::{Identity, Mode, Running, map_entries};
