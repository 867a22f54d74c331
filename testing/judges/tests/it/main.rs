//! rutter uses a few calls of ECS and a few messages of Envoy, and defines them itself, because the official libraries
//! take minutes to build. Here those libraries judge the result. Only the full tier builds this crate.
//!
//! Decisions 0021 and 0045.

#![allow(clippy::unwrap_used, reason = "clippy does not count the helpers here as tests")]

mod ecs;
mod envoy;
