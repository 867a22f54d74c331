//! The processor time of a thread.

use nix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// The processor time that this thread has used. Unlike the time of day, it does not grow while the thread waits or is
/// starved.
pub fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map(Duration::from).unwrap_or_default()
}
