//! Small algorithms that many crates need. None opens a file or a socket, or reads a clock.

pub mod backoff;
pub mod hash;
pub mod input;
pub mod json;
pub mod spelling;
pub mod sync;
pub mod text;

pub use backoff::Backoff;

/// The length of the longest prefix that both have.
#[inline]
pub fn common_length(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}
