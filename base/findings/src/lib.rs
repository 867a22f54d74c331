//! The one type for everything that needs an operator's attention. Decision 0050.
//!
//! | to find | look in |
//! |---|---|
//! | what a finding consists of | `finding` |
//! | the kinds, with their severity and advice | `kind` |
//! | the order of a list, and how much of it may leave a node | `list` |
//!
//! This crate is pure, so that the rules about catalog rows can use it. A running part publishes its findings through
//! `rutter_core::Reporter`.

mod finding;
mod kind;
mod list;

pub use finding::{Component, Finding, Severity, Subject};
pub use kind::FindingKind;
pub use list::{MAX_FINDINGS_OF_NODE, bounded, sort_worst_first};
