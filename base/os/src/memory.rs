//! The program's memory allocator: mimalloc, with fewer aligned allocations.
//!
//! The crate `mimalloc` passes an alignment for every block. Version 3 then rounds the size up to a power of
//! two: 48 bytes need 64, and free blocks of 48 bytes are not reused. But mimalloc aligns all blocks of at
//! least 16 bytes to 16 anyway, so this module omits the alignment where it can.

use libmimalloc_sys as mi;
use std::alloc::{GlobalAlloc, Layout};

/// The allocator, to be used as `#[global_allocator]`.
#[derive(Debug)]
pub struct Allocator;

/// The alignment of every block that is at least as large; smaller blocks are aligned to 8.
const ALIGNED: usize = 16;

/// Whether mimalloc aligns a block of this size sufficiently without being given an alignment.
fn is_plain(size: usize, align: usize) -> bool {
    align <= ALIGNED && align <= size
}

/// Returns free pages to the system. mimalloc does that by itself only while the process goes on allocating.
pub fn trim_memory() {
    // SAFETY: has no preconditions.
    unsafe { mi::mi_collect(true) }
}

// SAFETY: mimalloc is an allocator: blocks do not overlap and stay valid until they are freed, and nothing here
// unwinds. A plain block is aligned to 16; if it is smaller than 16, it is aligned to 8, and so small an
// alignment is required (`MI_MAX_ALIGN_SIZE`). All other blocks are allocated with their alignment.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let size = layout.size();
        let align = layout.align();
        // SAFETY: accepts any size, and any power of two as alignment.
        let block = unsafe {
            if is_plain(size, align) {
                mi::mi_malloc(size)
            } else {
                mi::mi_malloc_aligned(size, align)
            }
        };
        block.cast()
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let size = layout.size();
        let align = layout.align();
        // SAFETY: as above.
        let block = unsafe {
            if is_plain(size, align) {
                mi::mi_zalloc(size)
            } else {
                mi::mi_zalloc_aligned(size, align)
            }
        };
        block.cast()
    }

    unsafe fn dealloc(&self, block: *mut u8, _: Layout) {
        // SAFETY: the caller guarantees that this allocator returned the block, which always uses mimalloc.
        unsafe { mi::mi_free(block.cast()) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let block = block.cast();
        let align = layout.align();
        // SAFETY: as for the two above.
        let block = unsafe {
            if is_plain(size, align) {
                mi::mi_realloc(block, size)
            } else {
                mi::mi_realloc_aligned(block, size, align)
            }
        };
        block.cast()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_have_the_requested_alignment_and_keep_their_bytes_when_they_grow() {
        for align in [1, 2, 4, 8, 16, 32, 64, 4096] {
            for size in (1..200).chain([800, 1024, 5000, 70_000, 3 << 20]) {
                let layout = Layout::from_size_align(size, align).expect("a power of two");
                // SAFETY: each block is written within its size and freed once.
                unsafe {
                    let first = Allocator.alloc(layout);
                    first.write_bytes(7, size);
                    let larger = Allocator.realloc(first, layout, 2 * size);
                    let kept = std::slice::from_raw_parts(larger, size);
                    assert!(kept.iter().all(|byte| *byte == 7));
                    let zeroed = Allocator.alloc_zeroed(layout);
                    let zeros = std::slice::from_raw_parts(zeroed, size);
                    assert!(zeros.iter().all(|byte| *byte == 0));
                    for block in [larger, zeroed] {
                        assert_eq!(block.addr() % align, 0, "{size} bytes at {align}");
                    }
                    let grown = Layout::from_size_align(2 * size, align).expect("the same");
                    Allocator.dealloc(larger, grown);
                    Allocator.dealloc(zeroed, layout);
                }
            }
        }
    }
}
