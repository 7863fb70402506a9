//! Gets the batches of a damaged place from other replicas. Each batch comes from the first replica that has it intact, so
//! the other replicas may be damaged too.

use std::ops::Range;

use ottla_protocol::ids::{Offset, ProducerId};
use ottla_protocol::record::BatchHeader;

use super::damage::{Damage, DamageKind};
use crate::cleaner::CleanError;
use crate::log::leader_epoch::LeaderEpochs;
use crate::segment::batch_scan::plausible;

/// The other replicas of a partition.
pub trait Replicas {
    /// Their number.
    fn count(&self) -> usize;
    /// Ask the replica with this index for its batches from offset `from` up to its high watermark.
    fn fetch(&self, replica: usize, from: Offset) -> Fetched;
}

/// The answer of another replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fetched {
    /// The answer to a fetch.
    Batches {
        /// Batches, of which the last one may be cut.
        records: Vec<u8>,
        /// Ignored: the transaction index is derived from the batches.
        aborted: Vec<(ProducerId, Offset)>,
    },
    /// Its own records at that offset are damaged or missing.
    Damaged,
    /// It does not answer, or cannot read the records now.
    Unavailable,
}

/// Where the copies come from.
pub(super) struct Copies<'a> {
    pub(super) replicas: &'a dyn Replicas,
    /// Those of the damaged log. A batch of another epoch is not the one that the log had.
    pub(super) epochs: &'a LeaderEpochs,
    /// The topic is compacted, or the segment was. A damaged replica is not waited for then: it may wait for this one.
    pub(super) is_compacted: bool,
    /// The offsets of the segment that were deleted. A batch can begin among them, and end after them.
    pub(super) deleted: Range<Offset>,
}

impl Copies<'_> {
    /// Pass the batches of `damage` to `take`, until it returns false. The result is false if the replicas that answer have
    /// no batch for some offsets, and another one may have. The replica `preferred` is asked first.
    pub(super) fn fetch(
        &self,
        preferred: usize,
        damage: &Damage,
        mut take: impl FnMut(&BatchHeader, &[u8]) -> Result<bool, CleanError>,
    ) -> Result<bool, CleanError> {
        let (mut next, mut is_certain) = (damage.from, true);
        while next < damage.below {
            let (best, have_all_answered) = self.best_answer(preferred, next);
            let Some((first, records)) = best else {
                return Ok(false);
            };
            is_certain &= first == next || have_all_answered;
            // What the copy of a gap skips would count as a usual gap from then on.
            let would_hide = !is_certain && !self.is_compacted && damage.kind == DamageKind::Gap;
            if first >= damage.below || would_hide {
                break;
            }
            let before = next;
            for (header, bytes) in self.good_batches(&records, next) {
                // After a gap that is not one of compaction, another replica may have more.
                let follows = self.is_compacted || next == before || header.base_offset() == next;
                if header.next_offset() > damage.below || !follows {
                    break;
                }
                next = header.next_offset();
                if !take(&header, bytes)? {
                    return Ok(is_certain);
                }
            }
            if next == before {
                return Ok(false);
            }
        }
        Ok(is_certain)
    }

    /// The records whose first batch is closest to `from`, with the offset of that batch. Also returns whether each replica
    /// that was asked has sent a good batch.
    fn best_answer(&self, preferred: usize, from: Offset) -> (Option<(Offset, Vec<u8>)>, bool) {
        let (mut best, mut have_all_answered) = (None::<(Offset, Vec<u8>)>, true);
        let count = self.replicas.count();
        for replica in (0..count).map(|index| (preferred + index) % count) {
            let (is_damaged, records) = match self.replicas.fetch(replica, from) {
                Fetched::Batches { records, .. } => (!records.is_empty(), records),
                other => (other == Fetched::Damaged, Vec::new()),
            };
            let first = self.good_batches(&records, from).next();
            // A compressed message of format v0 or v1 does not tell its first offset.
            let first = first.map(|(it, _)| {
                if it.is_wrapper() {
                    from
                } else {
                    it.base_offset()
                }
            });
            match first {
                None => have_all_answered &= self.is_compacted && is_damaged,
                Some(first) if first <= from => return (Some((from, records)), true),
                Some(first) if best.as_ref().is_none_or(|(known, _)| first < *known) => {
                    best = Some((first, records));
                }
                Some(_) => {}
            }
        }
        (best, have_all_answered)
    }

    /// The batches at the start of `records` that are intact, and belong to this log from offset `from` on.
    fn good_batches<'r>(
        &self,
        mut records: &'r [u8],
        mut from: Offset,
    ) -> impl Iterator<Item = (BatchHeader, &'r [u8])> {
        std::iter::from_fn(move || {
            let header = BatchHeader::read_stored(records)?;
            let lowest = if from == self.deleted.end {
                self.deleted.start
            } else {
                from
            };
            let size = plausible(header, 0, records.len() as u64, lowest)?.size as usize;
            let (bytes, rest) = records.split_at(size);
            let epoch = self.epochs.epoch_at(header.last_offset());
            let is_ours = header.is_legacy() || epoch.is_none_or(|it| it == header.leader_epoch());
            // The checksum does not cover the base offset. A raised one overlaps the next batch.
            let overlaps = header.base_offset() > from
                && BatchHeader::read_stored(rest)
                    .is_some_and(|after| after.base_offset() < header.next_offset());
            (records, from) = (rest, header.next_offset());
            (is_ours && !overlaps && header.matches_crc(bytes)).then_some((header, bytes))
        })
    }
}
