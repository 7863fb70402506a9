//! Restores the producer state from the latest snapshot and the batches after it.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, ProducerId, Timestamp};

use super::Loading;
use super::files::Files;
use crate::error::ReadError;
use crate::fs::{Fs, Source, is_no_space, remove_if_exists};
use crate::log::log_config::LogConfig;
use crate::log::producer_state::{ProducerEntry, ProducerState, snapshot};
use crate::segment::Segment;
use crate::segment::batch_scan::BatchScan;

impl Loading<'_> {
    /// Restore the producer state as of offset `end`. Also returns the offsets of the remaining snapshots.
    pub(super) fn load_producers(
        &mut self,
        files: &Files,
        end: Offset,
        now: Timestamp,
    ) -> Result<(ProducerState, BTreeSet<Offset>), ReadError> {
        let dir = self.dir.get();
        let mut snapshots = files.snapshots.clone();
        let durable = if self.opening.clean {
            end
        } else {
            self.opening.recovery_point.min(end)
        };
        for stray in strays(&snapshots, &self.segments, end) {
            snapshots.remove(&stray);
            remove_if_exists(&**self.fs, &dir.join(snapshot::file_name(stray)))?;
        }
        if !self.opening.clean {
            // Each was written without a sync, and only one of them is loaded below.
            let newer: Vec<Offset> = snapshots.range(durable..).copied().collect();
            for at in newer {
                if load_or_delete(&**self.fs, &dir, at)?.is_none() {
                    snapshots.remove(&at);
                }
            }
        }
        self.mend_transaction_indexes(files, &mut snapshots, end, now)?;
        // The transaction indexes are durable only below the recovery point, and are rebuilt from there.
        let reindex_from = (!self.opening.clean).then_some(durable);
        // A snapshot at a later offset cannot be used, because the index entries before it would not be rebuilt.
        // Only the one at the first segment knows the producers whose batches were deleted or are in the remote tier.
        let first = self.segments.first();
        let latest = first.map_or(durable, |first| durable.max(first.base()));
        let usable = |at: Offset| at <= latest;
        let rebuild = Rebuild {
            fs: self.fs,
            dir: &dir,
            segments: &self.segments,
            config: self.config,
            reindex_from,
        };
        let (state, batches) = rebuild.run(&mut snapshots, usable, end, now)?;
        self.recovered.producer_batches = batches;
        Ok((state, snapshots))
    }
}

/// Obsolete snapshots: those above the log end offset, and those that are neither at the base offset of a segment nor
/// the latest.
fn strays(snapshots: &BTreeSet<Offset>, segments: &[Arc<Segment>], end: Offset) -> Vec<Offset> {
    let bases: BTreeSet<Offset> = segments.iter().map(|segment| segment.base()).collect();
    let latest = snapshots.range(..=end).next_back();
    let last_base = bases.last();
    let stray = |at: &&Offset| {
        let useful = bases.contains(at) || (Some(*at) == latest && Some(*at) >= last_base);
        **at > end || !useful
    };
    snapshots.iter().filter(stray).copied().collect()
}

/// Read the snapshot as of `at`. A corrupt one is deleted, because an earlier one and the batches take its place.
pub(crate) fn load_or_delete(
    fs: &dyn Fs,
    dir: &Path,
    at: Offset,
) -> io::Result<Option<Vec<(ProducerId, ProducerEntry)>>> {
    match snapshot::load(fs, dir, at) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            tracing::warn!(dir = %dir.display(), %at, %error, "deleting a corrupt producer snapshot");
            remove_if_exists(fs, &dir.join(snapshot::file_name(at)))?;
            Ok(None)
        }
        loaded => loaded.map(Some),
    }
}

/// Rebuilds producer state from snapshots and batches.
pub(crate) struct Rebuild<'a> {
    pub(crate) fs: &'a Arc<dyn Fs>,
    pub(crate) dir: &'a Path,
    pub(crate) segments: &'a [Arc<Segment>],
    pub(crate) config: &'a LogConfig,
    /// Rebuild the transaction indexes from this offset on.
    pub(crate) reindex_from: Option<Offset>,
}

impl Rebuild<'_> {
    /// Rebuild the state as of offset `end`. Also returns the number of batches applied. Corrupt snapshots are deleted.
    pub(crate) fn run(
        &self,
        snapshots: &mut BTreeSet<Offset>,
        usable: impl Fn(Offset) -> bool,
        end: Offset,
        now: Timestamp,
    ) -> Result<(ProducerState, u64), ReadError> {
        let mut state = self.restore(snapshots, usable, now)?;
        let reindex_from = self.reindex_from.map(|from| from.max(state.end()));
        if let Some(from) = reindex_from {
            for segment in self.segments {
                segment.txn_index.truncate(from)?;
            }
        }
        let mut batches = 0;
        if state.end() >= end {
            return Ok((state, batches));
        }
        let restored_at = state.end();
        let above = self.segments.partition_point(|s| s.base() <= restored_at);
        for segment in &self.segments[above.saturating_sub(1)..] {
            let base = segment.base();
            let is_recovered = reindex_from.is_some_and(|from| base >= from);
            if is_recovered && base > restored_at {
                if snapshots.contains(&base) {
                    self.correct_by_snapshot(&mut state, base, now)?;
                } else {
                    state.set_end(base);
                    snapshots.extend(self.replace_snapshot(&state)?);
                }
            }
            if base >= end {
                break;
            }
            batches += replay(segment, &mut state, end, reindex_from)?;
            if is_recovered {
                segment.close_files();
            }
        }
        state.set_end(end);
        Ok((state, batches))
    }

    /// Go on from the snapshot at `base` if batches before it are missing, or if it has other open transactions than the
    /// replay. It was written while the log still had these batches. A repair relies on this (`log/repaired.rs`).
    fn correct_by_snapshot(
        &self,
        state: &mut ProducerState,
        base: Offset,
        now: Timestamp,
    ) -> Result<(), ReadError> {
        let Some(entries) = load_or_delete(&**self.fs, self.dir, base)? else {
            return Ok(());
        };
        let saved =
            ProducerState::restore(base, entries, self.config.producer_id_expiration_ms, now);
        if state.end() < base || !state.reconcile(&saved) {
            *state = saved;
        }
        Ok(())
    }

    /// Write the snapshot of a roll again that a power cut has taken. Once the segments before it are deleted, it is all that
    /// is left of their producers. Returns its offset, or `None` if the disk is full.
    fn replace_snapshot(&self, state: &ProducerState) -> io::Result<Option<Offset>> {
        match snapshot::save(&**self.fs, self.dir, state) {
            Err(error) if is_no_space(&error) => {
                let path = self.dir.join(snapshot::file_name(state.end()));
                remove_if_exists(&**self.fs, &path).map(|()| None)
            }
            saved => saved.map(|()| Some(state.end())),
        }
    }

    fn restore(
        &self,
        snapshots: &mut BTreeSet<Offset>,
        usable: impl Fn(Offset) -> bool,
        now: Timestamp,
    ) -> Result<ProducerState, ReadError> {
        while let Some(at) = snapshots.iter().rev().copied().find(|at| usable(*at)) {
            if let Some(entries) = load_or_delete(&**self.fs, self.dir, at)? {
                let expiration_ms = self.config.producer_id_expiration_ms;
                return Ok(ProducerState::restore(at, entries, expiration_ms, now));
            }
            snapshots.remove(&at);
        }
        let start = self.segments.first().map_or(Offset(0), |s| s.base());
        Ok(ProducerState::starting_at(start))
    }
}

/// Apply the batches of a segment that are not included in the state yet, up to offset `end`.
fn replay(
    segment: &Segment,
    state: &mut ProducerState,
    end: Offset,
    reindex_from: Option<Offset>,
) -> Result<u64, ReadError> {
    let size = segment.size();
    let Some(first) = segment.find(state.end(), size, Source::Disk)? else {
        return Ok(0);
    };
    let file = segment.log.get()?;
    let mut scan = BatchScan::headers(&*file, first.position, size.into());
    let mut batches = 0;
    while let Some(batch) = scan.next()? {
        if batch.header.base_offset() >= end {
            break;
        }
        batches += 1;
        let marker = scan.marker(&batch)?;
        let completed = state.apply(&batch.header, marker);
        if let Some(txn) = completed.and_then(|txn| txn.index_entry())
            && reindex_from.is_some_and(|from| txn.last_offset >= from)
        {
            segment.txn_index.append(&txn)?;
        }
    }
    Ok(batches)
}
