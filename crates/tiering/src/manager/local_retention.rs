//! Deletes whole local segments beyond `local.retention.ms` and `local.retention.bytes`, once the metadata says that they
//! are copied and the store shows that it has them.

use std::io;

use ottla_storage::Expiry;

use super::Turn;
use crate::record::SegmentState;
use crate::segment::RemoteSegment;
use crate::store::StoreError;

/// Segments that one turn looks for in the store.
const MAX_CHECKED: usize = 256;

impl Turn<'_> {
    /// Delete the local segments that are beyond the local retention and are in the tier. With `may_roll`, also close the
    /// active segment if it is beyond that retention. The caller allows that only now and then, or a stream of old records
    /// would become a tiny remote segment in each turn.
    pub(super) fn apply_local_retention(&self, may_roll: bool) -> io::Result<()> {
        if !self.policy.is_tiered || self.policy.is_copy_disabled {
            return Ok(());
        }
        let (reader, now) = (self.log.reader(), self.tier.clock.now());
        let segments = (reader.whole_local_segments_at(now)).map_err(io::Error::other)?;
        let beyond = self.policy.beyond_local_retention(&segments, now);
        let (history, local_start) = (reader.leader_epochs(), reader.local_start_offset());
        let copied = self.look(|segments| segments.copied_until(&history, local_start));
        let Some((active, closed)) = segments.split_last().filter(|_| beyond > 0) else {
            return Ok(());
        };
        // While earlier segments wait for their copy, another one would only be small.
        if may_roll && beyond > closed.len() && active.size > 0 && copied >= active.base_offset {
            self.replica.expire(Expiry {
                start: reader.log_start_offset(),
                roll: true,
                looked: false,
            })?;
        }
        let limit = (copied.min(self.replica.high_watermark())).min(self.replica.visible_end()?);
        let ends = closed.iter().take(beyond).map(|segment| segment.end_offset);
        let Some(wanted) = ends.take_while(|end| *end <= limit).last() else {
            return Ok(());
        };
        let spans: Vec<_> = self.look(|segments| {
            let spans = segments.spans(&history, local_start).take(MAX_CHECKED);
            spans.take_while(|span| span.from < wanted).collect()
        });
        let mut safe = local_start;
        let checked = spans.iter().try_for_each(|span| {
            self.check_present(&span.segment)?;
            safe = if span.from == safe { span.until } else { safe };
            io::Result::Ok(())
        });
        if safe > local_start {
            let logs = self.manager.host.logs();
            let dropped = logs.drop_local_segments(self.log, safe.min(wanted), now);
            dropped.map_err(io::Error::other)?;
        }
        checked
    }

    /// Look for the objects of a segment, which may be in another bucket than the configured one, or deleted by somebody
    /// else. The leader gives up a copy that is gone, and so makes another one, if it still has all its records.
    fn check_present(&self, segment: &RemoteSegment) -> io::Result<()> {
        let (manager, tier) = (self.manager, self.tier);
        let present = manager.with_store(&|| tier.objects_of(segment)?.check());
        let reader = self.log.reader();
        let is_local = segment.start.max(reader.log_start_offset()) >= reader.local_start_offset();
        if matches!(present, Err(StoreError::NotFound(_)))
            && is_local
            && self.replica.leads_in().is_some()
        {
            let (broker, now) = (tier.settings.broker, tier.clock.now());
            let given_up = segment.update(SegmentState::DeleteStarted, broker, now);
            manager.write(self.partition, &[given_up])?;
        }
        Ok(present?)
    }
}
