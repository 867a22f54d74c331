//! Starts, reloads and ends the parts of an agent.
//!
//! | to find | look in |
//! |---|---|
//! | the order in which parts start and end | `wiring` |
//! | how `rutter init` creates a cluster | `wiring/founding` |
//! | what the integrations serve | `extensions` |
//! | which ports are bound | `sockets` |
//! | leave, reload, SIGHUP | `process` |
//! | the watches of the configuration | `watches` |
//! | the findings for which a node must poll | `self_check` |
//! | the data directory of a new node | `joining` |
//! | how a node keeps its servers and its tokens current | `admission` |
//! | notifications to systemd | `notify` |
//! | the sample service of `rutter dev` | `sample` |

mod access;
mod admission;
mod adoption;
pub mod banner;
mod cluster_blocks;
pub mod data_directory;
mod exposure;
mod extensions;
mod identity;
pub mod joining;
mod keyring;
mod logs;
mod metrics;
mod nofile;
mod notify;
mod pages;
mod pid;
mod process;
pub mod sample;
mod secure;
mod self_check;
pub mod snapshots;
mod sockets;
mod tls;
mod watches;
pub mod wiring;
mod zones;

pub use sockets::trial::check_ports;
pub use sockets::{covers, reachable};
