//! Counts allocations. libFuzzer does so only with a sanitizer, and would miss memory that is reserved but not touched.

use std::alloc::System;

use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Far more than an input of a few KiB has a reason to need.
const MAX_BYTES: usize = 64 << 20;

/// Panics if `work` allocates too much. Memory that is freed again counts as well.
pub fn with_little_memory(work: impl FnOnce()) {
    let region = Region::new(ALLOCATOR);
    work();
    let allocated = region.change().bytes_allocated;
    assert!(allocated <= MAX_BYTES, "{allocated} bytes were allocated");
}
