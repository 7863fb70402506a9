//! State of the idempotent and transactional producers of a log (`ProducerStateManager.java`). For each producer it has
//! the epoch and the last five batches, to detect duplicates and gaps. It also has the open transactions, which
//! determine the last stable offset.
//!
//! The state is derived from the batches in the log. A snapshot is written at every roll and clean shutdown; after a
//! crash, the latest snapshot is loaded and the batches after it are applied again.

use std::collections::{BTreeMap, HashMap};

use ottla_protocol::ids::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use ottla_protocol::record::{BatchHeader, EndTxnMarker};

use self::expiration::has_expired;
use crate::segment::transaction_index::AbortedTxn;

mod expiration;
pub mod snapshot;

/// Number of batches kept for each producer (`ProducerStateEntry.NUM_BATCHES_TO_RETAIN`).
pub(crate) const BATCHES_RETAINED: usize = 5;

/// A batch written by a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchMetadata {
    /// Sequence of the last record.
    pub last_sequence: Sequence,
    /// Offset of the last record.
    pub last_offset: Offset,
    /// Last offset minus first offset.
    pub offset_delta: i32,
    /// Max timestamp.
    pub timestamp: Timestamp,
}

impl BatchMetadata {
    fn from_header(header: &BatchHeader) -> Self {
        Self {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta(),
            timestamp: header.max_timestamp(),
        }
    }

    /// Offset of the first record.
    pub fn first_offset(&self) -> Offset {
        self.last_offset.plus(-i64::from(self.offset_delta))
    }

    /// Sequence of the first record.
    pub fn first_sequence(&self) -> Sequence {
        let Sequence(last) = self.last_sequence;
        match last.checked_sub(self.offset_delta) {
            Some(first) if first >= 0 => Sequence(first),
            // The sequence wrapped around from i32::MAX to 0 within the batch.
            _ => Sequence((i64::from(last) - i64::from(self.offset_delta) + (1 << 31)) as i32),
        }
    }
}

/// State of one producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerEntry {
    /// Latest epoch, or [`ProducerEpoch::NONE`] if unknown.
    pub epoch: ProducerEpoch,
    /// Epoch of the transaction coordinator that wrote the last marker, or -1 if there is none.
    pub coordinator_epoch: i32,
    /// Timestamp of the last batch.
    pub last_timestamp: Timestamp,
    /// First offset of the open transaction.
    pub txn_first_offset: Option<Offset>,
    /// The last batches in this epoch, oldest first.
    pub batches: Vec<BatchMetadata>,
}

impl ProducerEntry {
    /// An unknown producer.
    pub(crate) fn unknown() -> Self {
        Self {
            epoch: ProducerEpoch::NONE,
            coordinator_epoch: -1,
            last_timestamp: Timestamp::NONE,
            txn_first_offset: None,
            batches: Vec::new(),
        }
    }

    /// Sequence of the last record in this epoch.
    pub fn last_sequence(&self) -> Sequence {
        let last = self.batches.last();
        last.map_or(Sequence::NONE, |batch| batch.last_sequence)
    }

    /// The batch of which this one is a duplicate.
    pub(crate) fn duplicate_of(&self, header: &BatchHeader) -> Option<&BatchMetadata> {
        let same = |batch: &&BatchMetadata| {
            batch.last_sequence == header.last_sequence()
                && batch.first_sequence() == header.base_sequence()
        };
        (header.producer_epoch() == self.epoch)
            .then(|| self.batches.iter().find(same))
            .flatten()
    }

    fn enter_epoch(&mut self, epoch: ProducerEpoch) {
        if epoch != self.epoch {
            self.batches.clear();
            self.epoch = epoch;
        }
    }

    fn add_batch(&mut self, batch: BatchMetadata) {
        if self.batches.len() == BATCHES_RETAINED {
            self.batches.remove(0);
        }
        // A broker can have millions of entries, most with a single batch.
        self.batches.reserve_exact(1);
        self.batches.push(batch);
    }
}

/// A transaction completed by a marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompletedTxn {
    /// Producer id.
    pub producer_id: ProducerId,
    /// Offset of the first record.
    pub first_offset: Offset,
    /// Offset of the marker.
    pub last_offset: Offset,
    /// Whether it was aborted.
    pub aborted: bool,
    /// First offset of the oldest open transaction of another producer, or the offset after the marker.
    pub last_stable_offset: Offset,
}

impl CompletedTxn {
    /// Its entry in the transaction index, if it was aborted.
    pub(crate) fn index_entry(&self) -> Option<AbortedTxn> {
        self.aborted.then_some(AbortedTxn {
            producer_id: self.producer_id,
            first_offset: self.first_offset,
            last_offset: self.last_offset,
            last_stable_offset: self.last_stable_offset,
        })
    }
}

/// State of all producers of one log.
#[derive(Clone, Debug, Default)]
pub struct ProducerState {
    producers: HashMap<ProducerId, ProducerEntry>,
    /// Open transactions by first offset.
    ongoing: BTreeMap<Offset, ProducerId>,
    /// Completed transactions whose marker is not below the high watermark yet: first offset to marker offset.
    unreplicated: BTreeMap<Offset, Offset>,
    /// All batches below this offset have been applied.
    end: Offset,
    /// The offset of the snapshot that it comes from, or the start of the log.
    restored_at: Offset,
    /// It has only the last batch of each producer from before that offset.
    lacks_older_batches: bool,
}

impl ProducerState {
    /// An empty state as of `offset`.
    pub(crate) fn starting_at(offset: Offset) -> Self {
        Self {
            end: offset,
            restored_at: offset,
            ..Self::default()
        }
    }

    /// Restore the state from the entries of a snapshot, without expired producers.
    pub(crate) fn restore(
        at: Offset,
        entries: Vec<(ProducerId, ProducerEntry)>,
        expiration_ms: i64,
        now: Timestamp,
    ) -> Self {
        let mut state = Self::starting_at(at);
        state.lacks_older_batches = !entries.is_empty();
        for (id, entry) in entries {
            if let Some(first) = entry.txn_first_offset {
                state.ongoing.insert(first, id);
            } else if has_expired(&entry, expiration_ms, now) {
                continue;
            }
            state.producers.insert(id, entry);
        }
        state
    }

    /// All producers, in no particular order.
    pub fn producers(&self) -> impl ExactSizeIterator<Item = (ProducerId, &ProducerEntry)> {
        self.producers.iter().map(|(id, entry)| (*id, entry))
    }

    /// The producers with an open transaction, the oldest first.
    pub fn open_transactions(&self) -> impl Iterator<Item = (ProducerId, &ProducerEntry)> {
        self.ongoing
            .values()
            .filter_map(|id| Some((*id, self.get(*id)?)))
    }

    /// The state of one producer.
    pub fn get(&self, id: ProducerId) -> Option<&ProducerEntry> {
        self.producers.get(&id)
    }

    /// All batches below this offset have been applied.
    pub fn end(&self) -> Offset {
        self.end
    }

    pub(crate) fn set_end(&mut self, end: Offset) {
        self.end = end;
    }

    /// It has seen the batches from this offset on, and knows the earlier ones from a snapshot at most.
    pub(crate) fn restored_at(&self) -> Offset {
        self.restored_at
    }

    /// Whether it has the same open transactions as `other`, which is as of the same offset. Where it knows a transaction
    /// only from its snapshot, it first takes the word of `other`, because compaction may have removed the marker.
    pub(crate) fn reconcile(&mut self, other: &Self) -> bool {
        let later = self.ongoing.split_off(&self.restored_at);
        for id in std::mem::replace(&mut self.ongoing, later).into_values() {
            let first = other.get(id).and_then(|entry| entry.txn_first_offset);
            self.producers
                .entry(id)
                .and_modify(|entry| entry.txn_first_offset = first);
            self.ongoing.extend(first.map(|first| (first, id)));
        }
        self.ongoing == other.ongoing
    }

    /// The markers below this offset are known to be replicated.
    pub(crate) fn replicated_below(&self) -> Offset {
        self.unreplicated
            .values()
            .copied()
            .fold(self.end, Offset::min)
    }

    /// First offset of the oldest transaction that is open or whose marker may not be replicated yet.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        let ongoing = self.ongoing.keys().next();
        let unreplicated = self.unreplicated.keys().next();
        ongoing.into_iter().chain(unreplicated).min().copied()
    }

    /// Whether a marker was written for one of the producers.
    pub(crate) fn has_had_transactions(&self) -> bool {
        (self.producers.values()).any(|entry| entry.coordinator_epoch >= 0)
    }

    /// Markers below `high_watermark` are replicated, so the last stable offset can advance past their transactions.
    pub(crate) fn on_high_watermark(&mut self, high_watermark: Offset) {
        self.unreplicated
            .retain(|_, marker| *marker >= high_watermark);
    }

    /// Apply a batch from the log. `marker` is the transaction marker of a control batch. Returns the transaction that
    /// the marker completes.
    pub(crate) fn apply(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndTxnMarker>,
    ) -> Option<CompletedTxn> {
        self.end = header.next_offset();
        let id = header.producer_id();
        if id == ProducerId::NONE {
            return None;
        }
        if !header.is_control() {
            self.apply_data(id, header);
            return None;
        }
        self.apply_marker(id, header, marker?)
    }

    /// Whether this may be a retry of a batch that [`Self::add_older_batches`] would add.
    pub(crate) fn may_lack_original_of(&self, header: &BatchHeader) -> bool {
        if !self.lacks_older_batches {
            return false;
        }
        let Some(entry) = self.get(header.producer_id()) else {
            return false;
        };
        let is_later = |first: &BatchMetadata| {
            // Sequences wrap around, so the shorter distance counts.
            let distance = (first.first_sequence().0).wrapping_sub(header.base_sequence().0);
            distance & i32::MAX < i32::MAX / 2
        };
        header.producer_epoch() == entry.epoch
            && entry.batches.len() < BATCHES_RETAINED
            && entry.batches.first().is_some_and(is_later)
    }

    /// Add batches from before the snapshot from which the state was restored, in offset order.
    pub(crate) fn add_older_batches(&mut self, older: &[BatchHeader]) {
        self.lacks_older_batches = false;
        for header in older.iter().rev() {
            let Some(entry) = self.producers.get_mut(&header.producer_id()) else {
                continue;
            };
            let follows = entry
                .batches
                .first()
                .is_some_and(|first| header.last_offset() < first.first_offset());
            if follows
                && header.producer_epoch() == entry.epoch
                && entry.batches.len() < BATCHES_RETAINED
            {
                entry.batches.insert(0, BatchMetadata::from_header(header));
            }
        }
    }

    fn apply_data(&mut self, id: ProducerId, header: &BatchHeader) {
        let entry = self
            .producers
            .entry(id)
            .or_insert_with(ProducerEntry::unknown);
        entry.enter_epoch(header.producer_epoch());
        entry.add_batch(BatchMetadata::from_header(header));
        entry.last_timestamp = header.max_timestamp();
        if header.is_transactional() && entry.txn_first_offset.is_none() {
            entry.txn_first_offset = Some(header.base_offset());
            self.ongoing.insert(header.base_offset(), id);
        }
    }

    fn apply_marker(
        &mut self,
        id: ProducerId,
        header: &BatchHeader,
        marker: EndTxnMarker,
    ) -> Option<CompletedTxn> {
        let entry = self
            .producers
            .entry(id)
            .or_insert_with(ProducerEntry::unknown);
        entry.enter_epoch(header.producer_epoch());
        entry.coordinator_epoch = marker.coordinator_epoch;
        entry.last_timestamp = header.max_timestamp();
        let first_offset = entry.txn_first_offset.take()?;
        self.ongoing.remove(&first_offset);
        self.unreplicated.insert(first_offset, header.base_offset());
        let next_open = self.ongoing.keys().next().copied();
        Some(CompletedTxn {
            producer_id: id,
            first_offset,
            last_offset: header.base_offset(),
            aborted: !marker.committed,
            last_stable_offset: next_open.unwrap_or(header.base_offset().plus(1)),
        })
    }
}
