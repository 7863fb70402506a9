//! Corrects what was derived from a segment while some of its batches were missing or corrupt.
//!
//! A start without a later producer snapshot replays such a segment. It may then leave a transaction open that has ended,
//! or not know where an aborted one began, and the error goes on into later snapshots and transaction indexes. Nothing
//! records that, so each repair compares the open transactions with the next snapshot. Usually they agree at once.

use std::ops::Range;

use ottla_protocol::ids::{Offset, Timestamp};

use super::Log;
use super::producer_state::{ProducerState, snapshot};
use super::recovery::{aborted_in, load_or_delete, readable_entries};
use crate::error::ReadError;
use crate::fs::write_atomically;

impl Log {
    /// The segment at `base` was repaired, and `derived` has the producers after it. Nothing is derived across the offsets
    /// that are still `lost`: their repair goes on from there.
    pub(crate) fn correct_after(
        &mut self,
        base: Offset,
        mut derived: ProducerState,
        lost: &[Range<Offset>],
        now: Timestamp,
    ) -> Result<(), ReadError> {
        self.reader.abort_check.forget();
        let (set, dir, from) = (
            self.reader.segment_set(),
            self.dir.get(),
            derived.restored_at(),
        );
        let is_whole_below = |end: Offset| lost.iter().all(|it| it.end <= from || it.start >= end);
        for segment in &set.from(base)[1..] {
            let at = segment.base();
            if !is_whole_below(at) {
                return Ok(());
            }
            derived.set_end(at);
            if self.snapshots.contains(&at) {
                let saved = load_or_delete(&*self.fs, &dir, at)?;
                let expiration_ms = self.config.producer_id_expiration_ms;
                if saved.is_some_and(|it| {
                    derived.reconcile(&ProducerState::restore(at, it, expiration_ms, now))
                }) {
                    return Ok(());
                }
                write_atomically(
                    &*self.fs,
                    &dir.join(snapshot::file_name(at)),
                    &snapshot::encode(&derived),
                )?;
            }
            let indexed = readable_entries(segment)?;
            let aborted = aborted_in(segment, &indexed, &mut derived)?;
            if aborted != indexed {
                segment.txn_index.replace(&aborted)?;
            }
        }
        derived.set_end(self.end);
        if !is_whole_below(self.end) || derived.reconcile(&self.producers) {
            return Ok(());
        }
        derived.on_high_watermark(self.producers.replicated_below());
        self.producers = derived;
        self.publish_first_unstable();
        let outdated = Vec::from_iter(self.snapshots.range(self.active.base().plus(1)..).copied());
        self.disk.changed = true;
        self.disk.dir_changes += 1;
        Ok(outdated
            .into_iter()
            .try_for_each(|at| self.remove_snapshot(at))?)
    }
}
