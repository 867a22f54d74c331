//! Small algorithms that many crates need. None does IO or reads a clock.

pub mod backoff;
pub mod hash;
pub mod json;
pub mod spelling;

pub use backoff::Backoff;
