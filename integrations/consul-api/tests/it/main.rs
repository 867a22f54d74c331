//! Sends requests to a server with a catalog and an agent in memory.

#![allow(clippy::unwrap_used, reason = "clippy does not count the helpers here as tests")]

mod agent;
mod blocking;
mod cached;
mod endpoints;
mod filters;
mod long;
mod mesh;
mod missing_data;
mod names;
mod others;
mod permits;
mod ports;
mod repeated;
mod response_cache;
mod round_trip;
mod sharing;
mod support;
mod txn;
