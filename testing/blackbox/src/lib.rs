//! Tools for tests of the real binary with real clients, kills and full disks.
//!
//! Tests run `rutter` as a user does: as a process, over sockets. They use none of the product's own crates, so a
//! mistake that its encoder and decoder have in common is found. The tests are in `tests/it`.

pub mod addresses;
pub mod aws;
pub mod binary;
pub mod clock;
pub mod cluster;
pub mod commands;
pub mod disk;
pub mod docker;
pub mod edge;
pub mod example;
pub mod expect;
pub mod files;
pub mod findings;
pub mod golang;
pub mod golden;
pub mod history;
pub mod http;
pub mod invited;
pub mod json;
pub mod load;
pub mod manual;
pub mod memory;
pub mod netns;
pub mod nginx;
pub mod own_machine;
pub mod packet;
pub mod pebble;
mod registration;
pub mod relay;
pub mod server;
pub mod setup;
mod several_servers;
pub mod shim;
pub mod stories;
pub mod sync_delay;
pub mod tasks;
pub mod tmpfs;
pub mod tools;
pub mod traffic;
mod trio;
pub mod web;
pub mod wrk;

pub use testkit::{rng, stand_in, wait};
