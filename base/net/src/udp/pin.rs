//! Pins threads to CPUs.

use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;
use std::io;

/// Pins the calling thread to one of the CPUs that it may run on: the `nth`, modulo their number. Returns the
/// CPU.
///
/// After an error the thread runs as before. Pinning only makes latency more even.
pub fn pin_to_cpu(nth: usize) -> io::Result<usize> {
    let me = Pid::from_raw(0);
    let allowed = sched_getaffinity(me)?;
    let cpus: Vec<usize> =
        (0..CpuSet::count()).filter(|cpu| allowed.is_set(*cpu).unwrap_or(false)).collect();
    let cpu = *cpus.get(nth % cpus.len().max(1)).ok_or(io::ErrorKind::NotFound)?;
    let mut only = CpuSet::new();
    only.set(cpu)?;
    sched_setaffinity(me, &only)?;
    Ok(cpu)
}
