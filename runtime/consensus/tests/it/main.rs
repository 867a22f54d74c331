//! Tests of a real server with real files, from the perspective of its callers.

#![allow(clippy::unwrap_used, reason = "clippy does not count the helpers here as tests")]

mod damage;
mod full_disk;
mod limits;
mod machine;
mod restart;
mod volume;
