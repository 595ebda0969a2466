//! Makes a target fail when it holds more memory than its input explains.
//!
//! libFuzzer sees allocations only with a sanitizer, and its limit on resident memory misses a block that is
//! reserved and never filled.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// What most targets may hold for any input.
pub const MEMORY_BYTES: usize = 16 << 20;
/// What a target may hold besides, for each byte of its input.
const BYTES_PER_BYTE: usize = 256;

static HELD: AtomicUsize = AtomicUsize::new(0);
static CEILING: AtomicUsize = AtomicUsize::new(usize::MAX);

/// Sets the limit for this input. Each target calls it first.
pub fn limit_memory(input: &[u8], bytes: usize) {
    CEILING.store(HELD.load(Relaxed) + bytes + BYTES_PER_BYTE * input.len(), Relaxed);
}

fn take(bytes: usize) {
    if HELD.fetch_add(bytes, Relaxed).saturating_add(bytes) > CEILING.load(Relaxed) {
        // A refusal could be caught, and an allocator must not unwind.
        CEILING.store(usize::MAX, Relaxed);
        eprintln!("an allocation of {bytes} bytes exceeds the memory that this input may take");
        eprintln!("{}", std::backtrace::Backtrace::force_capture());
        std::process::abort();
    }
}

struct Limited;

#[global_allocator]
static ALLOCATOR: Limited = Limited;

// SAFETY: everything is handed to the system's allocator as it came.
unsafe impl GlobalAlloc for Limited {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        take(layout.size());
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        take(layout.size());
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        HELD.fetch_sub(layout.size(), Relaxed);
        unsafe { System.dealloc(memory, layout) }
    }
}
