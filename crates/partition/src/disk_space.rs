//! Disk space of a data directory: rejects producers' batches while its file system is nearly full.
//!
//! A reserve (`ottla.disk.reserve.bytes`) is kept free of producers' data, so that commits of group offsets,
//! transaction markers, metadata, compaction and deletions still work and space can be freed. Each append is subtracted
//! from the space beyond the reserve, which is measured again once a second to account for other writes. The directory
//! becomes *full* when that space is used up or an append runs out of space. It becomes *available* again once 25% more
//! than the reserve is free, so that the state does not flap.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use ottla_telemetry::striped::Advance;

/// Bytes that must at least be free beyond the reserve before producers' batches are accepted again.
const MIN_MARGIN: u64 = 1 << 20;
/// The reserve is at most the size of the file system divided by this.
const MIN_TOTAL_TO_RESERVE: u64 = 20;

/// While more than [`PLENTY`] is left, a thread takes this many bytes for its next batches as well.
const ADVANCE: u64 = 1 << 20;
const PLENTY: i64 = 1 << 30;

/// Disk space of one data directory.
#[derive(Debug)]
pub struct DiskSpace {
    reserve: u64,
    /// Bytes that producers may still append before the next measurement.
    remaining: AtomicI64,
    advance: Advance,
    full: AtomicBool,
    /// An append has run out of space since the last measurement.
    ran_out: AtomicBool,
    /// Size of the largest batch rejected since a measurement last found enough space.
    largest_rejected: AtomicU64,
    refused: AtomicU64,
}

/// Change of state after a measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Producers' batches are now rejected.
    Full,
    /// Producers' batches are accepted again.
    Available,
}

impl DiskSpace {
    /// Disk space on a file system of `total` bytes, with `reserve` bytes that producers cannot use, but at most 5% of
    /// `total`.
    pub fn new(reserve: u64, total: u64) -> Self {
        Self {
            reserve: reserve.min(total / MIN_TOTAL_TO_RESERVE),
            remaining: AtomicI64::new(i64::MAX),
            advance: Advance::default(),
            full: AtomicBool::new(false),
            ran_out: AtomicBool::new(false),
            largest_rejected: AtomicU64::new(0),
            refused: AtomicU64::new(0),
        }
    }

    /// Subtract a producer's batch from the remaining space; false if it does not fit.
    pub fn take(&self, bytes: usize) -> bool {
        let size = bytes as u64;
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let left = self.remaining.load(Ordering::Relaxed);
        if left > PLENTY && size <= ADVANCE {
            if !self.advance.spend(size) {
                self.remaining
                    .fetch_sub(ADVANCE.cast_signed(), Ordering::Relaxed);
                self.advance.add(ADVANCE - size);
            }
            return true;
        }
        let fits = left >= bytes && self.remaining.fetch_sub(bytes, Ordering::Relaxed) >= bytes;
        if !fits {
            self.largest_rejected.fetch_max(size, Ordering::Relaxed);
            self.refused.fetch_add(1, Ordering::Relaxed);
        }
        fits
    }

    /// Subtract a journal of `bytes` from the remaining space; false unless as much as the reserve is left after it. With
    /// less, deleted topics would have to make room for it.
    pub(crate) fn take_for_journal(&self, bytes: u64) -> bool {
        let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        let needed = signed(
            bytes
                .saturating_add(self.reserve)
                .saturating_add(MIN_MARGIN),
        );
        let take = |left: i64| (left > needed).then(|| left - signed(bytes));
        (self
            .remaining
            .try_update(Ordering::Relaxed, Ordering::Relaxed, take))
        .is_ok()
    }

    /// An append has run out of space: reject producers' batches until the next measurement.
    pub fn ran_out(&self) {
        self.ran_out.store(true, Ordering::Relaxed);
        self.remaining.store(0, Ordering::Relaxed);
        self.refused.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether `available` bytes are too few. The caller should then release preallocated space before it calls
    /// [`Self::observe`].
    pub(crate) fn is_short(&self, available: u64) -> bool {
        let rejected = self.largest_rejected.load(Ordering::Relaxed);
        self.ran_out.load(Ordering::Relaxed) || available <= self.reserve.saturating_add(rejected)
    }

    /// Whether `available` bytes are so few that producers' batches may soon be rejected. Deleted topics that are kept
    /// in the trash are then deleted permanently.
    pub fn is_tight(&self, available: u64) -> bool {
        let soon = self.reserve.saturating_mul(2).saturating_add(MIN_MARGIN);
        self.is_short(available) || available <= soon
    }

    /// Record a measurement: the file system has `available` bytes left.
    pub fn observe(&self, available: u64) -> Option<Change> {
        let was_full = self.full.load(Ordering::Relaxed);
        let rejected = self.largest_rejected.load(Ordering::Relaxed);
        let margin = MIN_MARGIN.max(self.reserve / 4).max(rejected);
        let full = match was_full {
            true => available < self.reserve.saturating_add(margin),
            false => self.is_short(available),
        };
        self.ran_out.store(false, Ordering::Relaxed);
        if !full {
            self.largest_rejected.store(0, Ordering::Relaxed);
        }
        let remaining = if full { 0 } else { available - self.reserve };
        self.remaining.store(
            i64::try_from(remaining).unwrap_or(i64::MAX),
            Ordering::Relaxed,
        );
        self.advance.clear();
        self.full.store(full, Ordering::Relaxed);
        match (was_full, full) {
            (false, true) => Some(Change::Full),
            (true, false) => Some(Change::Available),
            _ => None,
        }
    }

    /// Whether producers' batches are rejected.
    pub fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// Number of batches rejected because the disk was full.
    pub fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    /// Bytes that producers cannot use.
    pub fn reserve(&self) -> u64 {
        self.reserve
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plenty_of_space_is_taken_in_large_steps_and_the_rest_exactly() {
        let space = DiskSpace::new(0, u64::MAX);
        let available = PLENTY.cast_unsigned() + 2 * ADVANCE;
        space.observe(available);
        let left_after_batch = |_| {
            assert!(space.take(1024));
            space.remaining.load(Ordering::Relaxed)
        };
        let mut left = Vec::from_iter((0..1024).map(left_after_batch));
        left.dedup();
        assert_eq!(left.len(), 1, "writes to the shared counter");
        let later = (0..).take_while(|_| space.take(1 << 16)).count() as u64;
        let taken = 1024 * 1024 + (later << 16);
        assert!((available - ADVANCE..=available).contains(&taken));
    }

    const MIB: u64 = 1 << 20;

    #[test]
    fn producers_cannot_use_the_reserve_and_resume_with_a_margin() {
        let space = DiskSpace::new(40 * MIB, 1000 * MIB);
        assert_eq!(space.observe(100 * MIB), None);
        assert!(space.take(40 << 20) && space.take(20 << 20));
        assert!(!space.take(1), "60 MiB were available beyond the reserve");
        assert_eq!(space.refused(), 1);
        let measurements = [
            (41, None),
            (40, Some(Change::Full)),
            (45, None),
            (49, None),
            (50, Some(Change::Available)),
            (41, None),
        ];
        for (mib, change) in measurements {
            assert_eq!(space.observe(mib * MIB), change, "{mib} MiB");
        }
        assert!(space.take(1 << 20));
        assert!(!space.take(1));
    }

    #[test]
    fn space_too_small_for_a_rejected_batch_counts_as_full() {
        let space = DiskSpace::new(40 * MIB, 1000 * MIB);
        assert!(space.is_tight(81 * MIB) && !space.is_tight(82 * MIB));
        assert_eq!(space.observe(42 * MIB), None);
        assert!(!space.take(3 << 20));
        assert_eq!(space.observe(43 * MIB), Some(Change::Full));
        assert_eq!(space.observe(49 * MIB), None);
        assert_eq!(space.observe(50 * MIB), Some(Change::Available));
        // If the rejected batch fits at the next measurement, the disk is not full.
        assert!(!space.take(11 << 20));
        assert_eq!(space.observe(60 * MIB), None);
        assert!(space.take(11 << 20));
    }

    #[test]
    fn an_append_that_runs_out_of_space_marks_the_disk_as_full() {
        let space = DiskSpace::new(0, u64::MAX);
        assert_eq!(space.observe(100 * MIB), None);
        space.ran_out();
        assert!(!space.take(1));
        assert_eq!(space.observe(100 * MIB), Some(Change::Full));
        assert!(!space.take(1) && space.is_full());
        assert_eq!(space.observe(100 * MIB), Some(Change::Available));
        assert!(space.take(1));
    }

    #[test]
    fn a_journal_is_counted_and_stays_clear_of_the_reserve() {
        let space = DiskSpace::new(40 * MIB, 1000 * MIB);
        assert_eq!(space.observe(100 * MIB), None);
        assert!(!space.take_for_journal(20 * MIB) && space.refused() == 0);
        assert!(space.take_for_journal(10 * MIB) && !space.is_tight(90 * MIB));
        assert!(space.take(50 << 20) && !space.take(1));
    }

    #[test]
    fn a_small_file_system_has_a_small_reserve() {
        assert_eq!(DiskSpace::new(256 * MIB, 100 * MIB).reserve(), 5 * MIB);
        assert_eq!(DiskSpace::new(256 * MIB, u64::MAX).reserve(), 256 * MIB);
    }
}
