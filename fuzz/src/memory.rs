//! Measures how much memory a target uses, with a counting allocator: malicious input must not use much more than its
//! own length.

#![expect(unsafe_code, reason = "an allocator cannot be written without it")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

/// What any input may use: two filters with the maximal number of regular expressions, and one that is being compiled.
/// `MAX_PATTERNS_BYTES` limits the compiled expressions, not their text. Nothing else uses nearly as much.
const BASE: i64 = 16 << 20;

/// What each byte of an input may use in addition: two bytes can be a value in a list of a tree.
const PER_BYTE: i64 = 1024;

struct Counting;

thread_local! {
    static HELD: Cell<i64> = const { Cell::new(0) };
    static MOST: Cell<i64> = const { Cell::new(0) };
}

fn note(bytes: i64) {
    // A thread that is ending has no counter any more; its memory is not counted.
    let _ = HELD.try_with(|held| {
        held.set(held.get() + bytes);
        let _ = MOST.try_with(|most| most.set(most.get().max(held.get())));
    });
}

// SAFETY: forwards every call to the system's allocator, and counts in thread-local cells that are initialised without
// allocating.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        note(layout.size() as i64);
        // SAFETY: the caller guarantees the requirements.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        note(-(layout.size() as i64));
        // SAFETY: the caller guarantees the requirements.
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        note(size as i64 - layout.size() as i64);
        // SAFETY: the caller guarantees the requirements.
        unsafe { System.realloc(pointer, layout, size) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Runs `work` on an input of this length, and panics if it used too much memory at any time.
///
/// Memory that a first call allocates and keeps (such as a test catalog) is not counted.
pub fn bounded(length: usize, work: impl FnOnce()) {
    let before = HELD.get();
    MOST.set(before);
    work();
    let took = MOST.get() - before;
    let most = BASE + PER_BYTE * length as i64;
    assert!(took <= most, "{length} bytes took {took} bytes of memory, {most} are allowed");
}
