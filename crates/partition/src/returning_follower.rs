//! Notices that a follower of a compacted topic was away for too long.
//!
//! Tombstones and transaction markers stay for `delete.retention.ms`. A follower that was away for longer may never get
//! them, but still has the records that they applied to. As a leader it would bring back deleted keys and aborted records.
//! So it copies the log again, if the leader has indeed removed something that the follower never had.
//!
//! The absence counts from the time that the replica has noted while it was in sync or copying. A log that Apache Kafka or
//! an earlier release has left has no such note, and the time of its last file stands in.

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_protocol::record::BatchHeader;
use ottla_storage::lock::order::Rank;

use crate::Partition;
use crate::follower::FetchedFromLeader;
use crate::replication::CatchUp;

impl Partition {
    /// Whether the log has to be copied again instead of appending `fetched`. The follower is then not in the ISR, because
    /// it lacks committed records.
    pub fn has_missed_deletions(&self, fetched: &FetchedFromLeader<'_>, now: Timestamp) -> bool {
        let rules = self.rules();
        if !rules.compact {
            return false;
        }
        let mut state = Rank::CatchUp.lock(&self.replication.catch_up);
        if fetched.high_watermark <= fetched.fetch_offset {
            *state = CatchUp::Done;
        } else if *state == CatchUp::Done {
            let horizon = now.0.saturating_sub(rules.log.delete_retention_ms);
            let appended_at = || self.reader().last_append_time().unwrap_or_default();
            *state = match self.log.current_at().or_else(appended_at) {
                Some(last) if last.0 <= horizon => CatchUp::AfterLongAbsence,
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
        if !has_missed && *state != CatchUp::AfterLongAbsence {
            self.note_current(now);
        }
        has_missed
    }

    /// The replica has missed no deletion so far. The note is saved sixteen times in `delete.retention.ms`.
    pub(super) fn note_current(&self, now: Timestamp) {
        if self.reader().log_end_offset() > Offset(0) {
            let precision_ms = self.rules().log.delete_retention_ms.unsigned_abs() / 16;
            self.log.set_current_at(now, precision_ms.max(1000));
        }
    }

    /// The log could not be emptied after [`Self::has_missed_deletions`].
    pub fn check_absence_again(&self) {
        *Rank::CatchUp.lock(&self.replication.catch_up) = CatchUp::AfterLongAbsence;
    }
}

/// Whether the whole batches in `records` lack a record from offset `from` on, and the offset after them.
fn is_thinned(mut records: &[u8], from: Offset) -> (bool, Offset) {
    let (mut is_thinned, mut next) = (false, from);
    while let Some(header) = BatchHeader::read_stored(records)
        && let Some(rest) = header.stored_size().and_then(|size| records.get(size..))
    {
        is_thinned |= header.is_thinned_after(next);
        (records, next) = (rest, header.next_offset());
    }
    (is_thinned, next)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::{LeaderEpoch, PartitionIndex};

    use super::*;
    use crate::testing::{Node, batch};
    use ottla_metadata::record::ConfigRecord;

    const DAY: i64 = 86_400_000;

    /// Whether a follower discards its log at the time `now` for a batch at `offset`. If not, it appends the batch.
    fn discards(partition: &Partition, offset: i64, now: i64) -> bool {
        let mut batch = batch();
        batch.header_mut().set_base_offset(Offset(offset));
        batch.header_mut().set_leader_epoch(LeaderEpoch(0));
        let fetched = FetchedFromLeader {
            leader_epoch: partition.assignment().leader_epoch,
            fetch_offset: partition.reader().log_end_offset(),
            records: &batch.to_bytes(),
            high_watermark: Offset(offset + 1),
            log_start: Offset(0),
        };
        partition.has_missed_deletions(&fetched, Timestamp(now))
            || (partition.append_as_follower(&fetched, Timestamp(now))).is_err()
    }

    #[test]
    fn an_absence_counts_from_the_last_fetch_whatever_the_timestamps_are() {
        let mut node = Node::new();
        node.create_topic("t", 1);
        let policy = ConfigRecord {
            resource_type: 2,
            resource_name: "t".to_owned(),
            name: "cleanup.policy".to_owned(),
            value: Some("compact".to_owned()),
        };
        node.publish(&[policy.into()]);
        node.elect("t", 2);
        let topic = node.partitions.topic("t").unwrap();
        let partition = topic.replica(PartitionIndex(0)).unwrap();
        assert!(!discards(partition, 0, 9 * DAY) && !discards(partition, 1, 9 * DAY));
        assert!(!discards(partition, 5, 10 * DAY - 1));
        assert!(discards(partition, 9, 11 * DAY));
    }
}
