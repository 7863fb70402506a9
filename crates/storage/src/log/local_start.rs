//! The local start offset of a tiered log (KIP-405): the records between the log start offset and it are only in the
//! remote tier. It is the base offset of the first segment, and is not checkpointed.
//!
//! The leader epochs still begin at the log start offset, because they tell which remote segments belong to the log.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_protocol::ids::{Offset, Timestamp};

use crate::error::ReadError;
use crate::fs::{OpenMode, Source, write_atomically};
use crate::log::leader_epoch::LeaderEpochs;
use crate::log::producer_state::{ProducerState, snapshot};
use crate::log::read::LogReader;
use crate::log::recovery::files::DELETED_SUFFIX;
use crate::log::split::WholeSegment;
use crate::log::{Log, SegmentMeta};
use crate::segment::segment_set::SegmentSet;
use crate::segment::transaction_index::AbortedTxn;
use crate::segment::{INDEX_SUFFIX, LOG_SUFFIX, Segment, TIME_INDEX_SUFFIX, file_name};

/// The state of a log at the end of a remote segment, from which a follower continues.
#[derive(Clone, Debug)]
pub struct RemoteEnd {
    /// The offset after the segment.
    pub offset: Offset,
    /// The leader epochs up to there.
    pub epochs: LeaderEpochs,
    /// The content of the producer snapshot there.
    pub producer_snapshot: Vec<u8>,
}

impl LogReader {
    /// Whether segments of the log may be in a remote tier.
    pub fn is_tiered(&self) -> bool {
        self.is_tiered.load(Ordering::Acquire)
    }

    /// The first offset that can be read from the segments. Only in a tiered log it can be above the log start offset.
    pub fn local_start_offset(&self) -> Offset {
        let remote_below = Offset(self.remote_below.load(Ordering::Acquire));
        self.log_start_offset().max(remote_below)
    }

    /// The segments, oldest first. One whose records have no timestamps has the modification time of its file instead.
    pub fn local_segments(&self) -> Result<Vec<SegmentMeta>, ReadError> {
        self.retry_if_replaced(|set| {
            let (_, end) = set.active().end(Source::Disk)?;
            let ends = set.all().iter().skip(1).map(|next| next.base());
            let describe = |(segment, end_offset): (&Arc<Segment>, Offset)| {
                Ok(SegmentMeta {
                    base_offset: segment.base(),
                    end_offset,
                    size: segment.size().into(),
                    max_timestamp: segment.newest_timestamp()?,
                })
            };
            let segments = set.all().iter().zip(ends.chain([end]));
            segments.map(describe).collect()
        })
    }

    /// The segments for local retention, where the parts of a split segment count as one. A segment with a timestamp after
    /// `now` has the modification time of its file, so that one such record cannot keep all later ones on the disk
    /// (KAFKA-20609).
    pub fn whole_local_segments_at(&self, now: Timestamp) -> Result<Vec<SegmentMeta>, ReadError> {
        self.retry_if_replaced(|set| {
            let (_, end) = set.active().end(Source::Disk)?;
            let all = self.whole_segments(set);
            let ends = all.iter().skip(1).map(WholeSegment::base).chain([end]);
            let describe = |(segment, end_offset): (&WholeSegment<'_>, Offset)| {
                Ok(SegmentMeta {
                    base_offset: segment.base(),
                    end_offset,
                    size: segment.size(),
                    max_timestamp: match segment.newest_timestamp()? {
                        ahead if ahead > now => segment.modified()?,
                        newest => newest,
                    },
                })
            };
            all.iter().zip(ends).map(describe).collect()
        })
    }

    /// Add the aborted transactions that overlap the offsets from `from` to `to` (exclusive), and whose markers are in the
    /// segments. Returns the base offset of the first segment: earlier markers are in the remote tier.
    pub fn collect_aborted(
        &self,
        source: Source,
        (from, to): (Offset, Offset),
        found: &mut Vec<AbortedTxn>,
    ) -> Result<Offset, ReadError> {
        let set = self.segments.load_full();
        set.collect_aborted(source, (from, to), found)?;
        Ok(set.first().base())
    }
}

impl Log {
    /// Turn tiering on or off. Without it, the log starts with its first segment.
    pub fn set_tiered(&mut self, is_tiered: bool) {
        if is_tiered == self.reader.is_tiered() {
            return;
        }
        let first = self.reader.segments.load().first().base();
        if !is_tiered {
            self.start_at(first);
        }
        let remote_below = if is_tiered { first.0 } else { 0 };
        (self.reader.remote_below).store(remote_below, Ordering::Release);
        self.reader.is_tiered.store(is_tiered, Ordering::Release);
    }

    /// Make an empty tiered log continue after a remote segment, with the state at its end. The log start offset stays.
    /// One rename decides: after a crash the log is empty as before, or has all of the new state.
    pub(crate) fn continue_after(&mut self, remote: &RemoteEnd, now: Timestamp) -> io::Result<()> {
        let (dir, start, base) = (self.dir(), self.log_start_offset(), remote.offset);
        let invalid = |what: String| io::Error::new(io::ErrorKind::InvalidData, what);
        if !self.reader.is_tiered() || self.end != start || base <= start {
            return Err(invalid(format!("the log cannot continue at offset {base}")));
        }
        let producers = snapshot::decode(&remote.producer_snapshot);
        let producers = producers.map_err(|error| invalid(error.to_string()))?;
        let mut epochs = remote.epochs.clone();
        epochs.truncate_from_end(base);
        epochs.truncate_from_start(start);
        self.disk.flush_conflicts += 1;
        let snapshot_path = dir.join(snapshot::file_name(base));
        write_atomically(&*self.fs, &snapshot_path, &remote.producer_snapshot)?;
        epochs.save(&*self.fs, &dir)?;
        for suffix in [INDEX_SUFFIX, TIME_INDEX_SUFFIX] {
            (self.fs).open(&dir.join(file_name(base, suffix)), OpenMode::Truncate)?;
        }
        let old = Arc::clone(&self.active);
        (self.fs).rename(&old.log.path(), &dir.join(file_name(base, LOG_SUFFIX)))?;
        self.fs.sync_dir(&dir)?;
        let appended = self.reader.appended.load(Ordering::Relaxed);
        self.active = Arc::new(Segment::new(&self.fs, &self.dir, base, 0, appended));
        self.reader.remote_below.store(base.0, Ordering::Release);
        let set = SegmentSet::new(vec![Arc::clone(&self.active)]);
        self.reader.segments.store(Arc::new(set));
        (self.end, self.disk.recovery_point, self.reserved) = (base, base, 0);
        self.roll = self.fresh_roll_state(now);
        let expiration_ms = self.config.producer_id_expiration_ms;
        self.producers = ProducerState::restore(base, producers, expiration_ms, now);
        self.snapshots.insert(base);
        self.epochs = epochs;
        self.publish_epochs();
        self.publish_first_unstable();
        self.assert_invariants();
        self.discard_indexes(&old)
    }

    /// Take the first segment out of a tiered log if it ends at or below `below`, and rename its batches for deletion.
    /// Its indexes stay until that is on disk ([`Self::discard_indexes`]): a segment that a power failure brings back
    /// needs its transaction index.
    pub(crate) fn drop_first_segment(&mut self, below: Offset) -> io::Result<Option<Arc<Segment>>> {
        let set = self.reader.segments.load_full();
        let [first, next, ..] = set.all() else {
            return Ok(None);
        };
        let is_due = next.base() <= below.min(self.disk.recovery_point) && self.hidden.is_empty();
        if !is_due || !self.reader.is_tiered() || self.failure().is_some() || first.is_pinned() {
            return Ok(None);
        }
        // A reader that still has the segment would take a missing file for an empty index.
        first.txn_index.is_empty()?;
        first.max_timestamp()?;
        // This comes first, so that no reader skips from an offset in the segment to the next one.
        (self.reader.remote_below).store(next.base().0, Ordering::Release);
        self.reader.segments.store(Arc::new(set.without_first(1)));
        self.disk
            .unsynced
            .retain(|other| other.base() >= next.base());
        let path = first.log.path();
        let mut to = path.clone().into_os_string();
        to.push(DELETED_SUFFIX);
        if let Err(error) = self.fs.rename(&path, to.as_ref()) {
            // Otherwise the next segment could go while this one stays on disk.
            self.reader.segments.store(Arc::clone(&set));
            (self.reader.remote_below).store(first.base().0, Ordering::Release);
            return Err(error);
        }
        self.garbage.push(to.into());
        Ok(Some(Arc::clone(first)))
    }

    /// Delete the other files of a segment after [`Self::drop_first_segment`].
    pub(crate) fn discard_indexes(&mut self, segment: &Segment) -> io::Result<()> {
        self.discard(segment)?;
        let first = self.reader.segments.load().first().base();
        let old: Vec<Offset> = self.snapshots.range(..first).copied().collect();
        old.into_iter().try_for_each(|at| self.remove_snapshot(at))
    }
}
