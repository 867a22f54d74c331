//! Requests that only the leader can execute, from any server: writes, confirmations of reads, and
//! renewals of sessions and leases.
//!
//! The server that got a request from its client keeps it until it has the result: it repeats the request if
//! the leader changes or the response is lost, and waits until its own view contains what was written.
//! Repetitions are harmless: a write carries a key by which a duplicate is recognized (invariant 6 in `docs/invariants.md`),
//! and the other requests change nothing in the log.
//!
//! | to find | look in |
//! |---|---|
//! | who leads, and how long a request waits for that | `route` |
//! | what the leader does | `leading` |
//! | the reads that share a confirmation | `rounds` |
//! | renewals of sessions and leases | `renewals`; writes are in `writer`, reads in `reader` |

pub(crate) mod leading;
pub(crate) mod renewals;
pub(crate) mod results;
pub(crate) mod rounds;
pub(crate) mod route;

#[cfg(test)]
mod fake;
#[cfg(test)]
mod tests;
