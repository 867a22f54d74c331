//! Virtual IPs: their addresses, which the catalog assigns, and their endpoints, which are a function of a view.
//!
//! `model::vip` reads the labels, `tables/vips` stores the addresses. Decision 0024.

mod endpoints;
mod range;
mod table;

pub use crate::tables::vips::{Assignment, MOST_RANGES};
pub use endpoints::{Endpoint, Service, Standing, addresses};
pub use range::{Range, RangeError};
pub use table::{Finding, Table};

#[cfg(test)]
mod tests;
