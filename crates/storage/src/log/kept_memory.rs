//! Limits the memory of the batches that all logs keep for the journal. They pile up while a disk is slow, and the journal
//! can read them from the page cache as well.

use std::sync::atomic::{AtomicUsize, Ordering};

/// The limit for the whole process.
const MAX_BYTES: usize = 8 << 20;
/// A batch counts this much more than its size, because it keeps the rest of its request in memory.
const BYTES_PER_BATCH: usize = 1024;

static USED: AtomicUsize = AtomicUsize::new(0);

/// A part of the limit. It is given back when this is dropped.
#[derive(Default)]
pub(super) struct KeptMemory(usize);

impl KeptMemory {
    /// Count a batch of `size` bytes. If that exceeds the limit, the result is false and the caller drops this.
    pub(super) fn add(&mut self, size: usize) -> bool {
        let bytes = size + BYTES_PER_BATCH;
        self.0 += bytes;
        USED.fetch_add(bytes, Ordering::Relaxed) + bytes <= MAX_BYTES
    }
}

impl Drop for KeptMemory {
    fn drop(&mut self) {
        if self.0 > 0 {
            USED.fetch_sub(self.0, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_share_the_limit_and_give_their_parts_back() {
        for _ in 0..3 {
            let mut first = KeptMemory::default();
            assert!(first.add(MAX_BYTES / 2));
            assert!(!KeptMemory::default().add(MAX_BYTES / 2));
        }
    }
}
