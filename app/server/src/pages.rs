//! Disables huge pages for this process.
//!
//! A huge page takes 2 MiB even if little of it is used. An agent's memory consists of many small allocations, so huge
//! pages would increase its resident memory.

use nix::sys::prctl;

/// Disables huge pages. Must be called before threads are started and memory is allocated.
///
/// Child processes inherit the setting; the guard of a script enables huge pages again.
pub fn keep_small() {
    if let Err(error) = prctl::set_thp_disable(true) {
        tracing::debug!(%error, "the system may give huge pages");
    }
}
