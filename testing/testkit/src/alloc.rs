//! An allocator that counts allocated bytes per thread, so that parallel tests do not affect each other.

#![expect(unsafe_code, reason = "an allocator cannot be written without it")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

thread_local! {
    static CALLS: Cell<u64> = const { Cell::new(0) };
    static LIVE: Cell<isize> = const { Cell::new(0) };
    static PEAK: Cell<isize> = const { Cell::new(0) };
}

/// The allocator, which a test executable has to install.
pub struct Counting;

fn count(bytes: isize) {
    // A thread that is exiting may have no counters any more.
    let _ = CALLS.try_with(|calls| calls.set(calls.get() + 1));
    let _ = LIVE.try_with(|live| {
        live.set(live.get() + bytes);
        let _ = PEAK.try_with(|peak| peak.set(peak.get().max(live.get())));
    });
}

// SAFETY: every call is passed unchanged to the system's allocator; counting allocates nothing.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        // SAFETY: the caller guarantees what `System.alloc` requires of `layout`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(-(layout.size() as isize));
        // SAFETY: `pointer` came from `alloc` above, so from the system, with this layout.
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // If the block has to move, the old and the new one exist together.
        count(size as isize);
        count(-(layout.size() as isize));
        // SAFETY: the caller guarantees what `System.realloc` requires.
        unsafe { System.realloc(pointer, layout, size) }
    }
}

/// A counter that grows whenever this thread allocates or frees.
pub fn calls() -> u64 {
    CALLS.get()
}

/// The bytes that this thread has allocated and not freed; negative if it freed allocations of other
/// threads.
pub fn live() -> isize {
    LIVE.get()
}

/// Calls `work`; returns its result and the maximum number of additional bytes that this thread
/// allocated meanwhile.
pub fn peak_of<T>(work: impl FnOnce() -> T) -> (T, isize) {
    let before = live();
    PEAK.set(before);
    let result = work();
    (result, PEAK.get() - before)
}
