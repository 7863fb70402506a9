//! What must hold at any time, whatever has failed.

use std::sync::Arc;

use ottla_partition::Partition;
use ottla_protocol::ids::{LeaderEpoch, Offset};
use ottla_protocol::record::BatchHeader;
use ottla_storage::fs::read_up_to;

/// Everything that any replica has considered committed.
#[derive(Default)]
pub(super) struct Checker {
    committed: Vec<u8>,
    end: Offset,
    /// The leader epoch in which the last record was found to be committed.
    epoch: Option<LeaderEpoch>,
}

impl Checker {
    /// Check what a replica considers committed.
    pub(super) fn check(&mut self, partition: &Arc<Partition>) {
        let (found, end) = content(partition, partition.offsets().high_watermark);
        let common = found.len().min(self.committed.len());
        assert!(
            found[..common] == self.committed[..common],
            "a committed record is another one on this replica"
        );
        if end > self.end {
            (self.committed, self.end) = (found, end);
            self.epoch = Some(partition.leader_epoch());
        }
    }

    /// Check that a new leader has everything.
    pub(super) fn check_leader(&self, partition: &Arc<Partition>) {
        // A broker may learn of its election when its successor has committed more.
        if Some(partition.leader_epoch()) < self.epoch {
            return;
        }
        let (found, _) = content(partition, partition.reader().log_end_offset());
        assert!(
            found.starts_with(&self.committed),
            "the new leader does not have all committed records"
        );
    }

    /// Check a record that was acknowledged at an offset below `upto`.
    pub(super) fn check_acknowledged(&self, value: &[u8], upto: Offset) {
        assert!(upto <= self.end, "acknowledged, but not committed");
        let mut places = self.committed.windows(value.len());
        assert!(
            places.any(|place| place == value),
            "an acknowledged record is missing"
        );
    }
}

/// Check that a replica knows the leader epoch of each of its batches. Followers and consumers truncate by them.
pub(super) fn check_epochs(partition: &Partition) {
    let reader = partition.reader();
    let (all, _) = content(partition, reader.log_end_offset());
    let mut rest = &all[..];
    while let Some(header) = BatchHeader::read(rest) {
        let offset = header.base_offset();
        assert_eq!(
            reader.epoch_at(offset),
            Some(header.leader_epoch()),
            "the leader epochs contradict the batch at offset {offset}"
        );
        rest = &rest[header.size().unwrap()..];
    }
}

/// The bytes of all batches below an offset, and where they end.
pub(super) fn content(partition: &Partition, below: Offset) -> (Vec<u8>, Offset) {
    let reader = partition.reader();
    let mut all = Vec::new();
    let mut next = Offset(0);
    while next < below {
        let slice = reader.read(next, below, 1 << 30, true).unwrap();
        if slice.is_empty() {
            break;
        }
        for range in &slice.ranges {
            let start = all.len();
            all.resize(start + range.len as usize, 0);
            let read = read_up_to(&*range.file, &mut all[start..], range.position).unwrap();
            assert_eq!(read, range.len as usize);
        }
        next = slice.next_offset;
    }
    (all, next)
}
