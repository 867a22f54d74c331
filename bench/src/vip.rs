//! Network namespaces.

pub mod namespace;
