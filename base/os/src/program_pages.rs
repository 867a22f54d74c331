//! Unmaps the pages of the program's file that were read so far.
//!
//! The kernel maps much more of a file than a process touches, and most of what a start touches never runs again. The
//! pages stay in the page cache, where the kernel may now reclaim them first; those that are used are mapped again.

use libc::{PF_W, PT_LOAD, c_int, c_void, dl_phdr_info};

/// Removes the program's code and constants from its resident memory.
pub fn release_program_pages() {
    // SAFETY: `release` has the signature of a callback, and does not use its data.
    unsafe { libc::dl_iterate_phdr(Some(release), std::ptr::null_mut()) };
}

/// Releases the read-only segments of an object. The first object is the program, so this ends the iteration.
unsafe extern "C" fn release(object: *mut dl_phdr_info, _: usize, _: *mut c_void) -> c_int {
    // SAFETY: the loader passes a valid object with this many headers; `sysconf` has no requirements.
    let (base, headers, page) = unsafe {
        let object = &*object;
        let headers = std::slice::from_raw_parts(object.dlpi_phdr, object.dlpi_phnum.into());
        (object.dlpi_addr as usize, headers, libc::sysconf(libc::_SC_PAGESIZE) as usize)
    };
    for header in headers.iter().filter(|it| it.p_type == PT_LOAD && it.p_flags & PF_W == 0) {
        let first = base + header.p_vaddr as usize;
        let start = first.next_multiple_of(page);
        let end = (first + header.p_filesz as usize) / page * page;
        if start < end {
            // SAFETY: these whole pages belong to a segment that is never written, not even by relocations, so they are
            // read from the file again with the same bytes. After an error they just stay mapped.
            unsafe { libc::madvise(start as *mut c_void, end - start, libc::MADV_DONTNEED) };
        }
    }
    1
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::File;
    use std::os::unix::fs::FileExt;

    /// Whether the page at an address is mapped: the highest bit of its entry in `pagemap`.
    fn is_mapped(address: usize) -> bool {
        // SAFETY: has no requirements.
        let page = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize;
        let file = File::open("/proc/self/pagemap").expect("Linux has it");
        let mut entry = [0; 8];
        file.read_exact_at(&mut entry, (address / page * 8) as u64).expect("the page has an entry");
        u64::from_ne_bytes(entry) >> 63 == 1
    }

    #[test]
    fn a_constant_is_unmapped_and_then_read_again() {
        // So large that no other test maps its middle by reading something near it.
        static CONSTANT: [u8; 6 << 20] = [7; 6 << 20];
        let middle = &raw const CONSTANT[3 << 20];
        let read = || std::hint::black_box(&CONSTANT)[3 << 20];
        assert!(read() == 7 && is_mapped(middle.addr()));
        release_program_pages();
        assert!(!is_mapped(middle.addr()));
        assert_eq!(read(), 7);
    }
}
