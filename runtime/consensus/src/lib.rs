//! A replicated log, based on openraft and raft-log.
//!
//! A command is a byte string. [`Engine::propose`] appends it to the replicated log. When it is
//! synced and committed, the [`Fsm`] applies it in the order of the log, and the proposer receives
//! the response. This crate does not interpret the commands, and no type of openraft is in its
//! interface, so that both can be replaced.
//!
//! | to find | see |
//! |---|---|
//! | what the caller implements | `fsm` |
//! | the interface to a running server | `handle` |
//! | starting and stopping a server | `engine` |
//! | proposals and reads | `requests` |
//! | batching of proposals | `batch` |
//! | creating a cluster, and becoming a member of one | `founding` |
//! | adding and removing servers | `members` |
//! | the current leader, and contact with it | `leadership`, `contact` |
//! | messages between servers | `network`, `answer`, `wire` |
//! | background work: the mark, snapshots, purging | `background` |
//! | the log for openraft, based on raft-log | `log` |
//! | slow disks: not waiting for them; noticing them | `log/access`; `log/latency` |
//! | going on with the only server that is left | `recover` |
//! | detection of a corrupt log | `log/inspect`, `log/mark` |
//! | the format of snapshots | `snapshot` |
//! | the data directory: lock, identity | `data_directory` |
//! | file operations that must survive a crash | `disk` |
//!
//! `space` rejects writes while the disk is nearly full. `sim` runs one or three servers with a simulated clock, disk
//! and network; other crates' tests use it through the feature `simulation`.
//!
//! Absent: sockets (the user of this crate implements [`Transport`]), and any knowledge of services,
//! tokens or time. Decision 0001; the guarantees are in `docs/durability.md`.

mod answer;
mod background;
mod batch;
mod codec;
mod contact;
mod data_directory;
mod disk;
mod engine;
mod error;
mod founding;
mod fsm;
mod handle;
mod leadership;
mod log;
mod machine;
mod members;
mod network;
mod options;
pub mod planted;
mod queue;
mod recover;
mod requests;
mod shared;
mod snapshot;
mod space;
mod start;
mod status;
mod types;
mod wire;

#[cfg(any(test, feature = "simulation"))]
pub mod sim;
#[cfg(test)]
mod tests;

pub use data_directory::{Lock as DirectoryLock, claim, owner, stored_format};
pub use error::{ChangeError, FatalError, ProposeError, ReadError, StartError};
pub use fsm::{Command, Fsm, FsmError, FsmSnapshot};
pub use handle::{Applied, Consensus, Engine, Leadership, Log, Progress, Server, Status};
pub use network::Transport;
pub use options::{Limits, Options, Origin, Timing};
pub use queue::Priority;
pub use recover::recover;
pub use start::start;
pub use wire::MAX_MESSAGE_BYTES;
