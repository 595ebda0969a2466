//! glibc's allocator, set up to use memory again instead of asking for new.
//!
//! Each byte of an event passes through buffers of all sizes that live for a moment: frame, entry,
//! record, sled's copy and sled's segment. A page that is touched for the first time costs several
//! times what filling it does, and an acknowledgement waits for that. A heap that joins free
//! neighbours serves them all from the same pages (`docs/BENCHMARKS.md`).

use std::alloc::{GlobalAlloc, Layout, System};
use std::ffi::c_int;
use std::num::NonZero;
use std::thread;
use std::time::Duration;

const HUGE_PAGE_BYTES: usize = 2 << 20;
/// Blocks of this size are mapped by themselves: sled's page tables, which stay nearly empty, then take
/// nearly nothing.
const MAPPED_BYTES_MIN: c_int = 2_000_000;
/// So much may lie free at the end of a heap …
const FREE_BYTES_MAX: c_int = 128 << 20;
/// … and so often all that is free goes back to the system.
const TRIM_EVERY: Duration = Duration::from_secs(10);

/// The system's allocator; large buffers that are to be filled get huge pages.
struct Heap;

#[global_allocator]
static HEAP: Heap = Heap;

// SAFETY: each call goes to the system's allocator as it came. The advice is about whole pages within
// the new block, and changes no contents.
unsafe impl GlobalAlloc for Heap {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let block = unsafe { System.alloc(layout) };
        if layout.size() >= 2 * HUGE_PAGE_BYTES && !block.is_null() {
            let before = block.addr().next_multiple_of(HUGE_PAGE_BYTES) - block.addr();
            let whole = (layout.size() - before) / HUGE_PAGE_BYTES * HUGE_PAGE_BYTES;
            // A kernel without them refuses, and small pages do.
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

/// To be called first in `main`. There are as many heaps as threads work on tasks, unless
/// `MALLOC_ARENA_MAX` says otherwise: what is free in one is of no use to the others.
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
    // Without the thread free memory stays with the process.
    let _ = thread::Builder::new().name("heap-trim".into()).spawn(|| {
        loop {
            thread::sleep(TRIM_EVERY);
            // SAFETY: takes the allocator's locks, and touches nothing that is in use.
            unsafe { libc::malloc_trim(0) };
        }
    });
}
