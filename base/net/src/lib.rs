//! Sockets: TCP and UDP listeners, UDP batches, dialling, TLS and an HTTP server.
//!
//! The errors of `dial` and `tls` are Go's, and `http` limits every resource that a client can use. `client` is the
//! HTTP client of the sources. `peers` carries requests between servers: one connection for each pair and direction, on
//! which short messages pass long ones.

#![expect(unsafe_code, reason = "no library makes these system calls as we need them")]

pub mod client;
pub mod connections;
mod counts;
pub mod dial;
pub mod docker;
mod handover;
pub mod host;
pub mod http;
pub mod http2;
mod listen;
mod network;
pub mod peers;
pub mod redirect;
mod resolv_conf;
pub mod secret;
pub mod tls;
pub mod udp;

pub use handover::Handover;
pub use listen::{client, distinct, listen};
pub use network::{Network, NotANetwork};
pub use resolv_conf::ResolvConf;
