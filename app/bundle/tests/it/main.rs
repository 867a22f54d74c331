//! Sends requests to a server with a catalog and an agent in memory.

#![allow(clippy::unwrap_used, reason = "clippy does not count the helpers here as tests")]

mod allocations;
mod dialects;
mod growth;
mod hostile;
mod hosts;
mod manual;
mod names;
mod openapi;
mod permissions;
mod requests;
mod routes;
mod samples;
mod support;
