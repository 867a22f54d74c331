//! The command line and the configuration of `rutter`, and the start of all its parts.
//!
//! | to find | look in |
//! |---|---|
//! | commands and flags | `cli` |
//! | configuration: as typed, and resolved | `config` |
//! | the order in which parts start and end | `wiring` |
//! | what the integrations serve | `extensions` |
//! | which ports are bound | `sockets` |
//! | leave, reload, SIGHUP | `process` |
//! | the watches of the configuration | `watches` |
//! | notifications to systemd | `notify` |
//! | the sample service of `rutter dev` | `sample` |

mod access;
mod banner;
mod cli;
mod config;
mod data_directory;
mod extensions;
mod identity;
mod keyring;
mod logs;
mod metrics;
mod nofile;
mod notify;
mod pages;
mod pid;
mod process;
mod sample;
mod secure;
mod snapshots;
mod sockets;
mod tls;
mod watches;
mod wiring;

pub use cli::run;
