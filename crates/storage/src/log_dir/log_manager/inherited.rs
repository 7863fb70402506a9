//! Checks a few of the indexes and producer snapshots that were found at the start, at each checkpoint and at the stop.
//!
//! This is not needed to serve or to keep records: each of these files is also checked before it decides anything. It lets a
//! damaged file be repaired although nobody uses it, so that `ottla log verify` and Apache Kafka find a sound directory.

use super::{LogManager, PartitionLog};
use crate::error::ReadError;

/// The segments that one round checks have at most this many bytes together. A larger one waits until it is used.
const BYTES_PER_ROUND: u64 = 16 << 20;
/// Opening a file costs as much as reading this many bytes.
const BYTES_PER_FILE: u64 = 32 << 10;

impl LogManager {
    /// Check some files, and repair all that are known to be damaged.
    pub(super) fn mend_inherited_files(&self) {
        let mut budget = BYTES_PER_ROUND;
        for log in self.list().iter().filter(|log| log.failure().is_none()) {
            if let Err(error) = log.mend_inherited_files(&mut budget) {
                tracing::warn!(partition = %log.topic_partition, %error, "cannot check or rebuild the indexes of a log");
            }
        }
    }
}

impl PartitionLog {
    fn mend_inherited_files(&self, budget: &mut u64) -> Result<(), ReadError> {
        for segment in self.reader.segment_set().all().iter().rev() {
            let cost = u64::from(segment.size()) + BYTES_PER_FILE;
            if segment.has_unchecked_indexes() && cost <= *budget {
                *budget -= cost;
                segment.check_indexes()?;
            }
        }
        while *budget >= BYTES_PER_FILE && self.lock().check_next_snapshot()? {
            *budget -= BYTES_PER_FILE;
        }
        self.lock().rebuild_wrong_indexes()
    }
}
