//! UDP in batches: sockets that share a port, and one system call for up to 64 packets in each direction.
//!
//! The kernel needs about 3.7 µs per packet on loopback, so performance depends on the number of system calls.
//! A batch reuses all its memory.
//!
//! | call | does |
//! |---|---|
//! | [`bind()`] | binds TCP first, then N UDP sockets on the same port |
//! | [`Socket::receive`] | waits for a packet and receives all that are queued |
//! | [`Batch::exchange`], [`Batch::reply`] | a packet and the buffer for its response |
//! | [`Socket::send`] | sends all responses of the batch |
//!
//! Decision 0003.

mod batch;
mod bind;
mod interrupt;
mod pin;
#[cfg(test)]
mod tests;

pub use batch::{Batch, Peer, Sent, Socket};
pub use bind::{BindError, Bound, bind};
pub(crate) use bind::{complete, refused};
pub use interrupt::interrupt_and_join;
pub use pin::pin_to_cpu;
