//! Computes the dirty ratio of a log and the range that can be cleaned (`LogCleanerManager.cleanableOffsets`,
//! `LogToClean`).

use ottla_protocol::ids::{Offset, Timestamp};

use crate::log::log_config::LogConfig;

/// Properties of a segment that are needed to select a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentState {
    pub(crate) base: Offset,
    pub(crate) size: u64,
    /// Largest timestamp; only used if `min.compaction.lag.ms` is set.
    pub(crate) max_timestamp: Timestamp,
    /// Max timestamp of the first batch; only used if `max.compaction.lag.ms` is set.
    pub(crate) first_timestamp: Timestamp,
}

/// Properties of a log that are needed to select it.
#[derive(Clone, Debug)]
pub(crate) struct LogState {
    /// All segments; the last one is active.
    pub(crate) segments: Vec<SegmentState>,
    pub(crate) start: Offset,
    pub(crate) end: Offset,
    /// Last stable offset.
    pub(crate) stable: Offset,
}

/// The part of a log that can be cleaned.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cleanable {
    /// Start of the dirty part.
    pub first_dirty: Offset,
    /// End of the dirty part: the base offset of the first segment that cannot be cleaned.
    pub(crate) first_uncleanable: Offset,
    /// Size of the segments before the dirty part, in bytes.
    pub(crate) clean_bytes: u64,
    /// Size of the dirty part in bytes.
    pub(crate) dirty_bytes: u64,
    /// Whether it contains records older than `max.compaction.lag.ms`.
    pub overdue: bool,
}

impl Cleanable {
    /// Size of everything that a run would process, in bytes.
    pub fn bytes(&self) -> u64 {
        self.clean_bytes + self.dirty_bytes
    }

    /// The dirty ratio: size of the dirty part divided by the size of everything that a run would process.
    pub fn ratio(&self) -> f64 {
        match self.bytes() {
            0 => 0.0,
            total => self.dirty_bytes as f64 / total as f64,
        }
    }

    /// Whether the log should be cleaned.
    pub(crate) fn is_due(&self, min_ratio: f64) -> bool {
        self.dirty_bytes > 0 && (self.overdue || self.ratio() > min_ratio)
    }
}

/// Start of the dirty part of a log whose last run ended at `cleaned_upto`. If that offset is outside the log, the
/// whole log is dirty.
pub(crate) fn first_dirty(cleaned_upto: Option<Offset>, start: Offset, end: Offset) -> Offset {
    cleaned_upto
        .filter(|offset| (start..=end).contains(offset))
        .unwrap_or(start)
}

/// Find the cleanable part of a log whose last run ended at `cleaned_upto`.
pub(crate) fn cleanable(
    log: &LogState,
    cleaned_upto: Option<Offset>,
    config: &LogConfig,
    now: Timestamp,
) -> Cleanable {
    let first_dirty = first_dirty(cleaned_upto, log.start, log.end);
    let (active, inactive) = log
        .segments
        .split_last()
        .expect("invariant: a log has a segment");
    let dirty_from = segment_index(inactive, first_dirty);
    let dirty = match first_dirty < active.base {
        true => &inactive[dirty_from..],
        false => &[],
    };
    let too_young = too_young(dirty, config, now);
    let limit = [Some(log.stable), Some(active.base), too_young];
    let limit = limit.into_iter().flatten().min().unwrap_or(active.base);
    // Whole segments only.
    let first_uncleanable = log.segments[segment_index(&log.segments, limit)].base;
    let below = |segment: &&SegmentState| segment.base < first_uncleanable;
    let dirty_bytes = dirty.iter().filter(below).map(|s| s.size).sum();
    let clean = inactive.iter().filter(|s| s.base < first_dirty);
    Cleanable {
        first_dirty,
        first_uncleanable: first_uncleanable.max(first_dirty),
        clean_bytes: clean.map(|s| s.size).sum(),
        dirty_bytes,
        overdue: overdue(dirty, config, now),
    }
}

/// Index of the segment that contains `offset`, or 0 if the offset is before all segments.
fn segment_index(segments: &[SegmentState], offset: Offset) -> usize {
    segments
        .partition_point(|segment| segment.base <= offset)
        .saturating_sub(1)
}

/// Base offset of the first segment with a record younger than `min.compaction.lag.ms`.
fn too_young(dirty: &[SegmentState], config: &LogConfig, now: Timestamp) -> Option<Offset> {
    let lag = config.min_compaction_lag_ms;
    let oldest = now.0.saturating_sub(lag);
    let young = |segment: &&SegmentState| lag > 0 && segment.max_timestamp.0 > oldest;
    dirty.iter().find(young).map(|segment| segment.base)
}

/// Whether the first batch of any dirty segment is older than `max.compaction.lag.ms`.
fn overdue(dirty: &[SegmentState], config: &LogConfig, now: Timestamp) -> bool {
    let until = now.0.saturating_sub(config.max_compaction_lag_ms.max(0));
    let old = |segment: &SegmentState| (1..until).contains(&segment.first_timestamp.0);
    dirty.iter().any(old)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A log with ten offsets in each segment; the last one is active.
    fn log(segments: &[(u64, i64)]) -> LogState {
        let state = |(index, (size, timestamp)): (i64, &(u64, i64))| SegmentState {
            base: Offset(index * 10),
            size: *size,
            max_timestamp: Timestamp(*timestamp),
            first_timestamp: Timestamp(*timestamp),
        };
        let end = Offset(10 * segments.len() as i64);
        LogState {
            segments: (0..).zip(segments).map(state).collect(),
            start: Offset(0),
            end,
            stable: end,
        }
    }

    #[test]
    fn the_dirty_part_is_between_the_last_run_and_the_first_uncleanable_segment() {
        let sizes = [(100, 1), (200, 2), (400, 3), (800, 4)];
        let table = [
            // end of last run, log start, last stable offset: first dirty, first uncleanable, clean and dirty bytes
            (None, 0, 40, 0, 30, 0, 700),
            (Some(0), 0, 40, 0, 30, 0, 700),
            (Some(10), 0, 40, 10, 30, 100, 600),
            (Some(15), 0, 40, 15, 30, 300, 600),
            (Some(30), 0, 40, 30, 30, 700, 0),
            (Some(35), 0, 40, 35, 35, 700, 0),
            (Some(41), 0, 40, 0, 30, 0, 700),
            (Some(4), 12, 40, 12, 30, 300, 600),
            (Some(10), 0, 29, 10, 20, 100, 200),
            (Some(10), 0, 20, 10, 20, 100, 200),
            (Some(20), 0, 5, 20, 20, 300, 0),
            (Some(15), 0, 15, 15, 15, 300, 0),
        ];
        for (cleaned_upto, start, stable, dirty, uncleanable, clean_bytes, dirty_bytes) in table {
            let mut log = log(&sizes);
            log.start = Offset(start);
            log.stable = Offset(stable);
            let config = LogConfig::default();
            let found = cleanable(&log, cleaned_upto.map(Offset), &config, Timestamp(1000));
            let expected = Cleanable {
                first_dirty: Offset(dirty),
                first_uncleanable: Offset(uncleanable),
                clean_bytes,
                dirty_bytes,
                overdue: false,
            };
            assert_eq!(
                found, expected,
                "cleaned up to {cleaned_upto:?}, start {start}, stable {stable}"
            );
        }
    }

    #[test]
    fn nothing_is_cleanable_if_the_stable_offset_is_below_the_only_segment() {
        // The offsets were read before the log began anew at a later one.
        let mut log = log(&[(100, 1), (100, 2)]);
        log.segments.remove(0);
        log.stable = Offset(5);
        let found = cleanable(&log, None, &LogConfig::default(), Timestamp(1000));
        assert_eq!(
            (found.first_uncleanable, found.dirty_bytes),
            (Offset(10), 0)
        );
    }

    #[test]
    fn young_segments_are_skipped_and_old_ones_are_overdue() {
        let log = log(&[(100, 10), (100, 30), (100, 20), (100, 40)]);
        for (lag, uncleanable) in [(0, 30), (60, 30), (70, 30), (71, 10), (90, 10), (91, 0)] {
            let config = LogConfig {
                min_compaction_lag_ms: lag,
                ..LogConfig::default()
            };
            let found = cleanable(&log, None, &config, Timestamp(100));
            assert_eq!(found.first_uncleanable, Offset(uncleanable), "lag {lag}");
        }
        for (lag, cleaned_upto, due) in [
            (89, 0, true),
            (90, 0, false),
            (80, 10, false),
            (79, 10, true),
            (1, 30, false),
        ] {
            let config = LogConfig {
                max_compaction_lag_ms: lag,
                ..LogConfig::default()
            };
            let found = cleanable(&log, Some(Offset(cleaned_upto)), &config, Timestamp(100));
            assert_eq!((found.overdue, found.is_due(1.0)), (due, due), "lag {lag}");
        }
    }

    #[test]
    fn the_dirty_ratio_decides() {
        let found = cleanable(
            &log(&[(100, 1), (100, 1), (0, 1)]),
            Some(Offset(10)),
            &LogConfig::default(),
            Timestamp(0),
        );
        assert_eq!(found.ratio(), 0.5);
        assert!(found.is_due(0.49) && !found.is_due(0.5));
        let empty = cleanable(&log(&[(0, 1)]), None, &LogConfig::default(), Timestamp(0));
        assert!(!empty.is_due(0.0));
    }
}
