//! Tunes glibc's allocator to reuse memory instead of mapping new pages.
//!
//! Each event passes through short-lived buffers of all sizes: frame, entry, record, sled's copy
//! and sled's segment. The first touch of a page costs several times as much as filling it, and
//! delays the acknowledgement. A heap that coalesces free blocks serves all these buffers from the
//! same pages (`docs/BENCHMARKS.md`).

use std::alloc::{GlobalAlloc, Layout, System};
use std::ffi::c_int;
use std::num::NonZero;
use std::thread;
use std::time::Duration;

const HUGE_PAGE_BYTES: usize = 2 << 20;
/// Blocks of at least this size get their own mapping, so sled's nearly empty page tables use
/// almost no memory.
const MAPPED_BYTES_MIN: c_int = 2_000_000;
/// Free memory at the top of a heap that glibc keeps instead of returning it.
const FREE_BYTES_MAX: c_int = 128 << 20;
/// Interval at which all free memory is returned to the system.
const TRIM_EVERY: Duration = Duration::from_secs(10);

/// The system allocator, with huge pages for large blocks that are not zeroed.
struct Heap;

#[global_allocator]
static HEAP: Heap = Heap;

// SAFETY: every call is passed to the system allocator unchanged. The advice covers only whole
// pages within the new block, and does not change their contents.
unsafe impl GlobalAlloc for Heap {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let block = unsafe { System.alloc(layout) };
        if layout.size() >= 2 * HUGE_PAGE_BYTES && !block.is_null() {
            let before = block.addr().next_multiple_of(HUGE_PAGE_BYTES) - block.addr();
            let whole = (layout.size() - before) / HUGE_PAGE_BYTES * HUGE_PAGE_BYTES;
            // Fails on a kernel without huge pages, where small pages work as well.
            unsafe { libc::madvise(block.add(before).cast(), whole, libc::MADV_HUGEPAGE) };
        }
        block
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        unsafe { System.realloc(block, layout, size) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { System.dealloc(block, layout) }
    }
}

/// Configures the allocator; call it first in `main`. Uses one arena per worker thread unless
/// `MALLOC_ARENA_MAX` is set, because arenas cannot share free memory.
pub fn tune() {
    let heaps = thread::available_parallelism().map_or(1, NonZero::get).div_ceil(2);
    // SAFETY: stores numbers that the allocator reads; no other thread runs yet.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, MAPPED_BYTES_MIN);
        libc::mallopt(libc::M_TRIM_THRESHOLD, FREE_BYTES_MAX);
        if std::env::var_os("MALLOC_ARENA_MAX").is_none() {
            libc::mallopt(libc::M_ARENA_MAX, heaps as c_int);
        }
    }
    // If the thread cannot start, the process merely keeps its free memory.
    let _ = thread::Builder::new().name("heap-trim".into()).spawn(|| {
        loop {
            thread::sleep(TRIM_EVERY);
            // SAFETY: takes the allocator's locks, and touches nothing that is in use.
            unsafe { libc::malloc_trim(0) };
        }
    });
}
