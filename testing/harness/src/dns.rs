//! A catalog from lines of text, and queries to it.

pub mod cloud_map;
pub mod dialogue;
pub mod mesos;
pub mod recursor;
pub mod schemes;
pub mod server;
pub mod world;
