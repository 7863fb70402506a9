//! Notices that a follower of a compacted topic was away for too long.
//!
//! Tombstones and transaction markers stay for `delete.retention.ms`. A follower that was away for longer may never get
//! them, but still has the records that they applied to. As a leader it would bring back deleted keys and aborted records.
//! So it copies the log again, if the leader has indeed removed something that the follower never had.

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_protocol::record::BatchHeader;

use crate::lock::lock;
use crate::partition::Partition;
use crate::partition::follower::FetchedFromLeader;

/// How far a follower has come since it was last behind the high watermark.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum CatchUp {
    /// It has all committed records, or has not fetched yet.
    #[default]
    Done,
    /// It has missed no tombstone.
    AfterShortAbsence,
    /// It may have.
    AfterLongAbsence,
}

impl Partition {
    /// Whether the log has to be copied again instead of appending `fetched`. The follower is then not in the ISR, because
    /// it lacks committed records.
    pub fn has_missed_deletions(&self, fetched: &FetchedFromLeader<'_>, now: Timestamp) -> bool {
        let rules = self.rules();
        if !rules.compact {
            return false;
        }
        let mut state = lock(&self.replication.catch_up);
        if fetched.high_watermark <= fetched.fetch_offset {
            *state = CatchUp::Done;
        } else if *state == CatchUp::Done {
            let horizon = now.0.saturating_sub(rules.log.delete_retention_ms);
            *state = match self.reader().last_append_time() {
                Ok(Some(last)) if last.0 <= horizon => CatchUp::AfterLongAbsence,
                _ => CatchUp::AfterShortAbsence,
            };
        }
        let (is_thinned, end) = is_thinned(fetched.records, fetched.fetch_offset);
        let has_missed = is_thinned && *state == CatchUp::AfterLongAbsence;
        if has_missed {
            // The new copy has gaps too.
            *state = CatchUp::AfterShortAbsence;
        } else if end >= fetched.high_watermark {
            *state = CatchUp::Done;
        }
        has_missed
    }

    /// The log could not be emptied after [`Self::has_missed_deletions`].
    pub fn check_absence_again(&self) {
        *lock(&self.replication.catch_up) = CatchUp::AfterLongAbsence;
    }
}

/// Whether the whole batches in `records` lack a record from offset `from` on, and the offset after them.
fn is_thinned(mut records: &[u8], from: Offset) -> (bool, Offset) {
    let (mut is_thinned, mut next) = (false, from);
    while let Some(header) = BatchHeader::read_stored(records)
        && let Some(rest) = header.stored_size().and_then(|size| records.get(size..))
    {
        let is_whole = header.records_count() > header.last_offset_delta();
        is_thinned |= !header.is_legacy() && (header.base_offset() > next || !is_whole);
        (records, next) = (rest, header.next_offset());
    }
    (is_thinned, next)
}
