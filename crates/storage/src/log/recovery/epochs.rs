//! Derives the leader epochs from the batches if their checkpoint was removed, emptied or replaced by an older copy.
//!
//! Each flush saves the epochs, so the file must know the epoch of the last flushed batch. Without it, replicas would
//! find a wrong point of divergence, and the scrubber would take sound batches for corrupt.

use ottla_protocol::ids::LeaderEpoch;
use ottla_protocol::record::BatchHeader;

use super::{Loading, unless_damaged};
use crate::error::ReadError;
use crate::fs::Source;
use crate::segment::batch_scan::BatchScan;

/// No checksum covers the epoch of a batch. One that is further ahead of the file than this is left to the scrubber.
const MAX_MISSED_EPOCHS: i32 = 10_000;

impl Loading<'_> {
    /// Read all batch headers if the file, whose latest epoch is `saved`, is behind the flushed batches.
    pub(super) fn catch_up_epochs(&mut self, saved: Option<LeaderEpoch>) -> Result<(), ReadError> {
        let Some(flushed) = self.last_flushed_epoch()?.filter(|it| it.0 >= 0) else {
            return Ok(());
        };
        if saved.is_some_and(|saved| !(1..=MAX_MISSED_EPOCHS).contains(&(flushed.0 - saved.0))) {
            return Ok(());
        }
        tracing::warn!(dir = %self.dir.get().display(), "leader-epoch-checkpoint does not have the epoch of the last batch, reading the epochs from the log");
        let latest = (self.epochs.latest()).map_or(flushed, |it| it.epoch.max(flushed));
        let (mut previous, start) = (LeaderEpoch::NONE, self.opening.log_start_offset);
        let mut adopt = |header: BatchHeader| {
            let epoch = header.leader_epoch();
            if (previous..=latest).contains(&epoch) {
                let (base, last) = (header.base_offset(), header.last_offset());
                self.epochs_changed |= self.epochs.recover(epoch, base, last, start);
                previous = epoch;
            }
        };
        // One wrong bit raises the epoch of a batch. So an epoch counts once the next batch agrees with it.
        let mut unconfirmed: Option<BatchHeader> = None;
        for segment in &self.segments {
            let file = segment.log.get()?;
            let mut scan = BatchScan::headers(&*file, 0, segment.size().into());
            while let Some(Some(batch)) = unless_damaged(segment, scan.next().map_err(Into::into))?
            {
                let earlier = unconfirmed.replace(batch.header);
                if let Some(earlier) = earlier
                    && earlier.leader_epoch() <= batch.header.leader_epoch()
                {
                    adopt(earlier);
                }
            }
            segment.close_files();
        }
        // If the file contradicts the last batch alone, the scrubber compares that with the other replicas.
        if let (Some(last), None) = (unconfirmed, saved) {
            adopt(last);
        }
        Ok(())
    }

    /// The epoch of the last batch that is known to be flushed, unless it is deleted or unreadable.
    fn last_flushed_epoch(&self) -> Result<Option<LeaderEpoch>, ReadError> {
        let (is_clean, flushed) = (self.opening.clean, self.opening.recovery_point);
        let mut segments = self.segments.iter();
        let Some(segment) = segments.rfind(|it| it.size() > 0 && (is_clean || it.base() < flushed))
        else {
            return Ok(None);
        };
        let read = || {
            let end = segment.end(Source::Disk)?.1;
            let end = if is_clean { end } else { end.min(flushed) };
            if end <= self.opening.log_start_offset {
                return Ok(None);
            }
            if is_clean {
                return segment.last_epoch();
            }
            let batch = segment.find(end.plus(-1), segment.size(), Source::Disk)?;
            Ok(batch.map(|it| it.header.leader_epoch()))
        };
        Ok(unless_damaged(segment, read())?.flatten())
    }
}
