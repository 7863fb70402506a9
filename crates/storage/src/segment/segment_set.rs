//! The segments of a log, ordered by base offset (`LogSegments.java`). A set is immutable; the writer publishes a new
//! one for each change.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_protocol::ids::Offset;

use crate::fs::Source;
use crate::segment::Segment;
use crate::segment::transaction_index::AbortedTxn;

/// The segments of a log. There is always at least one; the last one is active.
pub(crate) struct SegmentSet {
    segments: Vec<Arc<Segment>>,
    /// For each segment, the index up to which it and the following ones are known to have no aborted transactions.
    /// Only the active segment can get more.
    no_aborts_until: OnceLock<Box<[AtomicUsize]>>,
}

impl SegmentSet {
    /// Create a set. `segments` must not be empty and must be sorted by base offset.
    pub(crate) fn new(segments: Vec<Arc<Segment>>) -> Self {
        assert!(!segments.is_empty(), "invariant: a log has a segment");
        assert!(
            segments.is_sorted_by(|a, b| a.base() < b.base()),
            "invariant: segments ascend"
        );
        Self {
            segments,
            no_aborts_until: OnceLock::new(),
        }
    }

    /// All segments, in order.
    pub(crate) fn all(&self) -> &[Arc<Segment>] {
        &self.segments
    }

    /// The active segment.
    pub(crate) fn active(&self) -> &Arc<Segment> {
        self.segments
            .last()
            .expect("invariant: a log has a segment")
    }

    /// The first segment.
    pub(crate) fn first(&self) -> &Arc<Segment> {
        self.segments
            .first()
            .expect("invariant: a log has a segment")
    }

    /// The segments from the one that contains `offset` on, or all of them if `offset` is below the first one.
    pub(crate) fn from(&self, offset: Offset) -> &[Arc<Segment>] {
        let above = self
            .segments
            .partition_point(|segment| segment.base() <= offset);
        &self.segments[above.saturating_sub(1)..]
    }

    /// Add the aborted transactions that overlap the offsets from `from` to `to` (exclusive) to `found`.
    pub(crate) fn collect_aborted(
        &self,
        source: Source,
        (from, to): (Offset, Offset),
        found: &mut Vec<AbortedTxn>,
    ) -> io::Result<()> {
        let mut at = self.segments.len() - self.from(from).len();
        while at < self.segments.len() {
            at = self.next_with_aborts(at, source)?;
            if (self.segments[at].txn_index).collect(from, to, found, source)? {
                break;
            }
            at += 1;
        }
        Ok(())
    }

    /// The index of the first segment from `first` on that has aborted transactions, or else of the active one.
    fn next_with_aborts(&self, first: usize, source: Source) -> io::Result<usize> {
        let active = self.segments.len() - 1;
        if first == active {
            return Ok(active);
        }
        let known =
            (self.no_aborts_until).get_or_init(|| (0..active).map(AtomicUsize::new).collect());
        let start = known[first].load(Ordering::Relaxed);
        let mut at = start;
        while at < active && self.segments[at].txn_index.is_empty_via(source)? {
            at = known[at].load(Ordering::Relaxed).max(at + 1);
        }
        if at > start {
            (known[first..at].iter()).for_each(|until| until.store(at, Ordering::Relaxed));
        }
        Ok(at)
    }

    /// A copy with another segment at the end.
    pub(crate) fn with(&self, segment: Arc<Segment>) -> Self {
        let mut segments = self.segments.clone();
        segments.push(segment);
        Self::new(segments)
    }

    /// A copy without the first `count` segments.
    pub(crate) fn without_first(&self, count: usize) -> Self {
        Self::new(self.segments[count..].to_vec())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ottla_protocol::ids::ProducerId;
    use ottla_protocol::testing::{Random, seeds};

    use super::*;
    use crate::fs::Fs;
    use crate::fs::crash::CrashFs;
    use crate::fs::fault::{Fault, FaultFs};
    use crate::segment::lazy_file::LogPath;

    /// Offsets in a segment.
    const SPAN: i64 = 100_000;

    fn segments(count: i64) -> (SegmentSet, FaultFs) {
        let counting = FaultFs::new(Arc::new(CrashFs::default()), Fault::ShortWrite);
        let fs: Arc<dyn Fs> = Arc::new(counting.clone());
        fs.create_dir(Path::new("/t-0")).unwrap();
        let dir = LogPath::new(Path::new("/t-0"));
        let segment = |at| Arc::new(Segment::new(&fs, &dir, Offset(at * SPAN), 0, 0));
        (SegmentSet::new((0..count).map(segment).collect()), counting)
    }

    /// Abort a transaction of `len` offsets. None of the others is longer than `longest`.
    fn abort(set: &SegmentSet, last: i64, len: i64, longest: i64) -> AbortedTxn {
        let txn = AbortedTxn {
            producer_id: ProducerId(last),
            first_offset: Offset((last - len).max(0)),
            last_offset: Offset(last),
            last_stable_offset: Offset((last - longest).max(0)),
        };
        set.from(Offset(last))[0].txn_index.append(&txn).unwrap();
        txn
    }

    fn aborted(set: &SegmentSet, from: i64, to: i64) -> Vec<AbortedTxn> {
        let mut found = Vec::new();
        (set.collect_aborted(Source::Disk, (Offset(from), Offset(to)), &mut found)).unwrap();
        found
    }

    #[test]
    fn all_aborted_transactions_are_found_whatever_is_skipped() {
        for seed in seeds(30) {
            let (mut random, (set, _), mut all) = (Random(seed), segments(12), Vec::new());
            let longest = 1 + random.below(3 * SPAN as u64) as i64;
            let mut add = |random: &mut Random, last| {
                all.push(abort(
                    &set,
                    last,
                    random.below(longest as u64) as i64,
                    longest,
                ));
                all.clone()
            };
            for segment in 0..11 {
                let count = [0, 0, 0, 2, 700][random.index(5)];
                for at in 0..count {
                    add(&mut random, segment * SPAN + 1 + at * (SPAN / count));
                }
            }
            for round in 1..40 {
                let all = add(&mut random, 11 * SPAN + round);
                let from = random.below(12 * SPAN as u64) as i64;
                let to = from + 1 + random.below(SPAN as u64 / 10) as i64;
                let overlaps = |it: &AbortedTxn| it.last_offset.0 >= from && it.first_offset.0 < to;
                let expected = Vec::from_iter(all.into_iter().filter(overlaps));
                assert_eq!(aborted(&set, from, to), expected, "seed {seed}");
            }
        }
    }

    #[test]
    fn segments_without_aborted_transactions_are_walked_once() {
        let (set, _) = segments(50);
        abort(&set, 30 * SPAN + 5, 1, 1);
        assert_eq!(aborted(&set, 0, 1), []);
        let known = set.no_aborts_until.get().unwrap();
        assert!((known[..=30].iter()).all(|until| until.load(Ordering::Relaxed) == 30));
    }

    #[test]
    fn a_long_index_is_not_read_from_its_start() {
        let (set, fs) = segments(1);
        (1..30_000).for_each(|at| _ = abort(&set, 2 * at, 1, 1));
        let before = fs.waits();
        assert_eq!(aborted(&set, 59_000, 59_001).len(), 1);
        assert!((1..=12).contains(&(fs.waits() - before)));
    }
}
