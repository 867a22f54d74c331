//! A crate without code, which depends on all libraries of the workspace.
//!
//! Cargo gives a library only the features that the selected crates need, so the tests of each crate would build their
//! own tokio, and everything above it. With this crate among their dev-dependencies, they all share one build.
//! `cargo xtask check` reports a library whose features differ.
//!
//! Decision 0036.
