//! Sends requests to a server with a catalog and an agent in memory.

#![allow(clippy::unwrap_used, reason = "clippy does not count the helpers here as tests")]

mod names;
mod recursors;
mod route53;
