//! Virtual IPs: their addresses, which the catalog assigns.
//!
//! `model::vip` reads the labels, `tables/vips` stores the addresses. Decision 0024.

mod range;

pub use crate::tables::vips::{Assignment, MAX_RANGES};
pub use range::{Range, RangeError};

#[cfg(test)]
mod tests;
