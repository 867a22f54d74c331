//! Sends requests to a server with a catalog and an agent in memory.

#![allow(clippy::unwrap_used, reason = "clippy does not count the helpers here as tests")]

mod cluster;
mod guards;
mod same_task;
mod support;
mod why;
