//! Simulates servers whose disks and network fail, in virtual time and determined by a seed.
//!
//! The engine, background task, snapshots, mark and identity are the real ones; the runtime, the
//! network, the disk and the log's files are simulated. With the feature `simulation`, the tests of
//! other crates can run their parts of a server on it, too.
//!
//! | to find | see |
//! |---|---|
//! | the start of a server | `server` |
//! | what a disk loses | `disk`, `wal` |
//! | what happens to messages | `network` |
//! | three servers and their faults | `fleet`, `invariants/` |
//! | virtual time and tasks; their interface for openraft | `executor`; `adapter` |
//! | running a world, and how an invariant reports a violation | `runtime` |
//! | random numbers, and running many seeds | `seeds` |
//! | one server that loses power (`RUTTER_SIM_SEEDS`, `RUTTER_SIM_SEED`) | `power`, `life` |
//! | three servers (`RUTTER_CLUSTER_SEEDS`, `RUTTER_CLUSTER_SEED`) | `cluster` |

mod adapter;
mod disk;
mod executor;
mod fleet;
mod invariants;
mod network;
mod runtime;
mod seeds;
mod server;
mod wal;

#[cfg(test)]
mod cluster;
#[cfg(test)]
mod life;
#[cfg(test)]
mod power;

pub use disk::SimDisk;
pub use executor::now;
pub use fleet::{Events, Fleet, Machine, Running, SERVERS, Simulated, Start, address};
pub use network::{Handler, LOG, Port, SimNetwork};
pub use runtime::{Violations, note, run, sleep, spawn, within};
pub use seeds::{Guard, Random, in_parallel, number};
pub use server::{RESERVE, small_limits, start};
