//! Tunes glibc's allocator to reuse memory instead of mapping new pages.
//!
//! Each event passes through short-lived buffers of all sizes: frame, entry, record, sled's copy
//! and sled's segment. The first touch of a page costs several times as much as filling it, and
//! delays the acknowledgement. A heap that coalesces free blocks serves all these buffers from the
//! same pages (`docs/internals/benchmarks.md`).
//!
//! Free pages are returned every 10 s, and whenever a node nears its limit. Blocks of 2 MB or more are mappings
//! of their own. Other systems use their allocator as it is.

use std::alloc::{GlobalAlloc, Layout, System};
use std::ffi::{c_int, c_void};
use std::num::NonZero;
use std::time::Duration;
use std::{ptr, thread};

const HUGE_PAGE_BYTES: usize = 2 << 20;
/// The alignment that every mapping has.
const PAGE_BYTES_MIN: usize = 4096;
/// Blocks of at least this size get their own mapping, so sled's nearly empty page tables use
/// almost no memory.
const MAPPED_BYTES_MIN: usize = 2_000_000;
/// Free memory at the top of a single arena that glibc keeps until the next trim.
const FREE_BYTES_MAX: c_int = 128 << 20;
/// The same for each of several arenas. A trim returns the top of only the first one.
const FREE_BYTES_PER_ARENA: c_int = 4 << 20;
const ARENAS_MAX: usize = 4;
/// Interval at which all free memory is returned to the system.
const TRIM_EVERY: Duration = Duration::from_secs(10);

/// The system allocator for small blocks, and a mapping of its own for each large one.
///
/// glibc maps a large block only if its heap has no room for it. After a burst of events it has, and
/// would then fill every zeroed block, and keep the advice for huge pages when the block is freed.
struct Heap;

#[global_allocator]
static HEAP: Heap = Heap;

fn is_mapped(layout: Layout) -> bool {
    layout.size() >= MAPPED_BYTES_MIN && layout.align() <= PAGE_BYTES_MIN
}

/// A new mapping, which reads as zeros, or null.
fn map(bytes: usize) -> *mut u8 {
    let (access, kind) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANON);
    // SAFETY: the kernel chooses an unused address.
    or_null(unsafe { libc::mmap(ptr::null_mut(), bytes, access, kind, -1, 0) })
}

fn or_null(mapping: *mut c_void) -> *mut u8 {
    if mapping == libc::MAP_FAILED { ptr::null_mut() } else { mapping.cast() }
}

// SAFETY: a block's layout decides whether it is a mapping or the system allocator's, and callers
// pass the layout that the block has. The advice does not change a block's contents.
unsafe impl GlobalAlloc for Heap {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if !is_mapped(layout) {
            return unsafe { System.alloc(layout) };
        }
        let block = map(layout.size());
        if layout.size() >= 2 * HUGE_PAGE_BYTES && !block.is_null() {
            // Fails on a kernel without huge pages, where small pages work as well.
            unsafe { libc::madvise(block.cast(), layout.size(), libc::MADV_HUGEPAGE) };
        }
        block
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if is_mapped(layout) { map(layout.size()) } else { unsafe { System.alloc_zeroed(layout) } }
    }

    unsafe fn realloc(&self, block: *mut u8, old: Layout, size: usize) -> *mut u8 {
        let new = unsafe { Layout::from_size_align_unchecked(size, old.align()) };
        match (is_mapped(old), is_mapped(new)) {
            (false, false) => unsafe { System.realloc(block, old, size) },
            (true, true) => or_null(unsafe {
                libc::mremap(block.cast(), old.size(), size, libc::MREMAP_MAYMOVE)
            }),
            _ => unsafe {
                let moved = self.alloc(new);
                if !moved.is_null() {
                    ptr::copy_nonoverlapping(block, moved, old.size().min(size));
                    self.dealloc(block, old);
                }
                moved
            },
        }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if is_mapped(layout) {
            unsafe { libc::munmap(block.cast(), layout.size()) };
        } else {
            unsafe { System.dealloc(block, layout) }
        }
    }
}

/// Configures the allocator; call it before any other thread starts. Uses one arena per worker thread, up to
/// [`ARENAS_MAX`], unless `MALLOC_ARENA_MAX` is set, because arenas cannot share free memory.
pub fn tune() {
    let heaps = thread::available_parallelism().map_or(1, NonZero::get).div_ceil(2);
    let is_set = std::env::var_os("MALLOC_ARENA_MAX").is_some();
    let free_bytes = if heaps > 1 || is_set { FREE_BYTES_PER_ARENA } else { FREE_BYTES_MAX };
    // SAFETY: stores numbers that the allocator reads; no other thread runs yet.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, MAPPED_BYTES_MIN as c_int);
        libc::mallopt(libc::M_TRIM_THRESHOLD, free_bytes);
        if !is_set {
            libc::mallopt(libc::M_ARENA_MAX, heaps.min(ARENAS_MAX) as c_int);
        }
    }
    // If the thread cannot start, the process merely keeps its free memory.
    let _ = thread::Builder::new().name("heap-trim".into()).spawn(|| {
        loop {
            thread::sleep(TRIM_EVERY);
            trim();
        }
    });
    aqueduct::unstable::env::memory::set_trim(trim);
}

/// Returns the free pages to the system.
fn trim() {
    // SAFETY: takes the allocator's locks, and touches nothing that is in use.
    unsafe { libc::malloc_trim(0) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_keeps_its_bytes_through_every_change_of_size() {
        let sizes = [100, MAPPED_BYTES_MIN - 1, MAPPED_BYTES_MIN, 5 * HUGE_PAGE_BYTES + 1];
        let pattern: Vec<u8> = (0..=250).cycle().take(sizes[3]).collect();
        for (from, to) in sizes.into_iter().flat_map(|from| sizes.map(|to| (from, to))) {
            let mut block = pattern[..from].to_vec();
            block.reserve_exact(to.saturating_sub(from));
            block.resize(to, 7);
            block.shrink_to_fit();
            let kept = from.min(to);
            assert!(block[..kept] == pattern[..kept], "from {from} to {to}");
        }
    }

    #[test]
    fn a_large_zeroed_block_takes_no_memory_although_the_heap_has_room() {
        let mut burst: Vec<Vec<u8>> = (0..1000).map(|_| vec![1; 32 << 10]).collect();
        // The last block keeps the heap from shrinking.
        let _last = burst.pop();
        drop(burst);
        let block = std::hint::black_box(vec![0u8; 16 << 20]);
        let page = rustix::param::page_size();
        let whole = &block[block.as_ptr().align_offset(page)..];
        let mut pages = vec![0; whole.len().div_ceil(page)];
        let start = whole.as_ptr().cast_mut().cast();
        // SAFETY: `pages` has a byte for each page of the range.
        assert_eq!(unsafe { libc::mincore(start, whole.len(), pages.as_mut_ptr()) }, 0);
        // A neighbour's huge page can cover an end of the block.
        assert!(pages.iter().filter(|page| **page & 1 == 1).count() < pages.len() / 2);
    }
}
