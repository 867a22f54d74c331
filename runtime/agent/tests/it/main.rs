//! Tests of an agent with an in-memory catalog.

#![allow(clippy::unwrap_used, reason = "clippy does not count the helpers here as tests")]

mod world;

mod aliases;
mod catalog_follows;
mod heartbeats;
mod restarts;
mod runs_checks;
