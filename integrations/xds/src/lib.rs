//! xDS: gRPC clients and Envoy get the instances of services pushed to them. The aggregated stream, state of the world.
//!
//! | module | does |
//! |---|---|
//! | `block` | reads `xds {}`, and starts the server |
//! | `grpc` | decodes requests and frames responses |
//! | `stream` | serves one stream: its token, its subscription to the catalog, the rows that an agent must fetch |
//! | `session` | decides what a stream is sent: names, nonces, acknowledgements; pure |
//! | `target`, `topics` | what a name means; its resources, encoded once for all streams |
//! | `resources`, `endpoints` | Envoy's messages; pure |
//! | `hub` | all streams, for `why`, `converge` and `drain` |
//! | `bootstrap` | `rutter xds bootstrap` |
//!
//! Decision 0045.

mod block;
mod bootstrap;
mod endpoints;
mod grpc;
mod hub;
mod resources;
mod session;
mod stream;
mod target;
mod topics;

use integration::{Command, Integration};
use std::sync::{Mutex, MutexGuard, PoisonError};

pub use block::KEYS;

/// What it adds to the program.
pub static INTEGRATION: Integration = Integration {
    block: Some(block::BLOCK),
    extension: block::extension,
    commands: &[Command::of::<bootstrap::Xds>(
        "xds",
        "Print the configuration with which gRPC or Envoy follows the catalog",
    )],
    ..Integration::new("xds")
};

/// A panic in one stream must not end the others.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
