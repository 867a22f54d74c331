//! Sockets: TCP and UDP listeners, UDP batches, dialling, TLS and an HTTP server; also child programs and durable files.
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
