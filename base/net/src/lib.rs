//! Sockets: TCP and UDP listeners, UDP batches, dialling, TLS and an HTTP server; also child programs and durable files.
//!
//! The errors of `dial` and `tls` are Go's, and `http` limits every resource that a client can use. `client` is the
//! HTTP client of the sources. `peers` carries requests between servers: one connection for each pair and direction, on
//! which short messages pass long ones. The program's allocator is here too (`memory`), because it needs `unsafe`.
//! `child` starts a program and ends it with all processes that it started, even if rutter is killed: a second rutter
//! process, the guard, waits next to the program.
pub mod child;
pub mod client;
pub mod connections;
mod counts;
pub mod dial;
pub mod docker;
pub mod files;
pub mod host;
pub mod http;
mod listen;
mod memory;
mod network;
pub mod peers;
mod program_pages;
pub mod tls;
pub mod udp;

pub use listen::{client, distinct, listen};
pub use memory::Allocator;
pub use network::{Network, NotANetwork};
pub use program_pages::release_program_pages;
