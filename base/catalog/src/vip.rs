//! Virtual IPs: their addresses, which the catalog assigns.
//!
//! `model::vip` reads the labels, `tables/vips` stores the addresses. Decision 0024.

mod range;

pub use crate::tables::vips::{Assignment, MAX_RANGES};
pub use range::{Range, RangeError};

use std::time::Duration;

/// The range of a sink that names none.
pub const DEFAULT_RANGE: &str = "11.0.0.0/8";

/// The IPv6 range of a sink that names none.
pub const DEFAULT_RANGE_V6: &str = "fd01:c::/64";

/// The range of a sink without privileges.
pub const LOOPBACK_RANGE: &str = "127.0.0.0/8";

/// How long a name without instances keeps its address, unless an operator has chosen another time.
pub const DEFAULT_HOLD: Duration = Duration::from_secs(24 * 3600);

impl Range {
    /// Whether the servers create this range for any agent that asks for it.
    pub fn is_standard(&self) -> bool {
        [DEFAULT_RANGE, DEFAULT_RANGE_V6, LOOPBACK_RANGE]
            .iter()
            .any(|text| text.parse() == Ok(*self))
    }
}

#[cfg(test)]
mod tests;
