//! Client agents.

pub mod fleet;
