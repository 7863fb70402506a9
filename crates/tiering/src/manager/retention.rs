//! Finds the records that `retention.ms` and `retention.bytes` keep in a log that begins in the tier. The replica decides
//! when the others are deleted. Whole segments expire by their metadata, so also while the store is gone.

use std::io;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_storage::fs::Source;
use ottla_storage::lock::lock;
use ottla_storage::retention::{LocalLog, RetainedLog};
use ottla_storage::{DetachedSegment, Expiry, ReadError, Retention};

use super::Turn;
use crate::catalog::Span;
use crate::policy::{RemoteExpiry, remote_expiry};
use crate::tier::Manager;

/// The first batch that retention has kept, so that the next check reads nothing unless that may have changed.
#[derive(Clone, Copy, Debug)]
pub(super) struct FirstBatch {
    /// Where the search for it began.
    from: Offset,
    offset: Offset,
    timestamp: Timestamp,
    /// The limits for its segment.
    limits: Retention,
}

impl RetainedLog for Turn<'_> {
    fn first_batch(&self, limits: &Retention) -> Result<Offset, ReadError> {
        let now = self.tier.clock.now();
        let expiry = self.remote_expiry(limits, now);
        let Some((span, limits)) = expiry.partly else {
            return self.after_remote(expiry.start, &|local| local.first_batch(limits));
        };
        let start = self.start_within(&span, &limits, now)?;
        Ok(match start > span.from {
            true => start
                .min(span.until)
                .min(self.log.reader().local_start_offset()),
            false => expiry.start,
        })
    }

    fn first_segment(&self, limits: &Retention) -> Result<Offset, ReadError> {
        let expiry = self.remote_expiry(limits, self.tier.clock.now());
        match expiry.partly {
            Some(_) => Ok(expiry.start),
            None => self.after_remote(expiry.start, &|local| local.first_segment(limits)),
        }
    }
}

impl Turn<'_> {
    pub(super) fn expire(&self) -> io::Result<()> {
        let reader = self.log.reader();
        // Without records in the tier alone, it is up to the retention of local logs.
        let local_start = reader.local_start_offset();
        let before = reader.log_start_offset();
        if self.replica.leads_in().is_none() || before >= local_start {
            return Ok(());
        }
        let start = self.start_after_deleted(local_start);
        if start > before {
            self.replica.expire(Expiry {
                start,
                roll: false,
                looked: false,
            })?;
        }
        let applied = self.replica.apply_retention(self);
        if reader.log_start_offset() > before {
            lock(&self.manager.moved).push(Arc::clone(self.log));
        }
        applied
    }

    fn remote_expiry(&self, limits: &Retention, now: Timestamp) -> RemoteExpiry {
        let reader = self.log.reader();
        let offsets = (reader.log_start_offset(), reader.local_start_offset());
        let (history, bytes) = (reader.leader_epochs(), reader.size());
        self.look(|all| remote_expiry(limits, (all, &history), offsets, bytes, now))
    }

    /// Continue a search in the local segments, after all known remote ones have expired and end at `end`. Records that the
    /// metadata does not map are only passed over if a later local record has expired.
    fn after_remote(
        &self,
        end: Offset,
        find: &dyn Fn(&LocalLog<'_>) -> Result<Offset, ReadError>,
    ) -> Result<Offset, ReadError> {
        let reader = self.log.reader();
        let local = LocalLog::new(reader, self.replica.high_watermark(), self.tier.clock.now());
        let start = find(&local)?;
        Ok(if start > reader.local_start_offset() {
            start
        } else {
            end
        })
    }

    /// The log start offset, if a later one was lost: in a crash before its checkpoint, or with another leader. Apache
    /// Kafka takes the first remote segment for the start. That would give up all records whose metadata is missing, so
    /// here the leader epochs or a deleted segment have to show that the records before it were meant to go.
    fn start_after_deleted(&self, local_start: Offset) -> Offset {
        let reader = self.log.reader();
        let (start, history) = (reader.log_start_offset(), reader.leader_epochs());
        let first_epoch = history.entries().first().map_or(start, |e| e.start_offset);
        self.look(|segments| {
            let Some(first) = segments.first_offset_from(start) else {
                // The metadata may be lost, and the leader epochs may have been rebuilt from the local segments.
                return local_start.min(segments.deleted_below());
            };
            (first.min(local_start)).min(first_epoch.max(segments.deleted_below()))
        })
    }

    /// An error if the log begins with records that are not local, and that the metadata does not map to any object.
    pub(super) fn check_start_is_mapped(&self) -> io::Result<()> {
        let reader = self.log.reader();
        let is_mapped = || {
            let (local_start, start) = (reader.local_start_offset(), reader.log_start_offset());
            let history = reader.leader_epochs();
            start >= local_start || self.look(|all| all.span_at(&history, start).is_some())
        };
        if self.replica.leads_in().is_none() || is_mapped() {
            return Ok(());
        }
        self.manager.refresh(self.partition)?;
        match is_mapped() {
            true => Ok(()),
            false => Err(io::Error::other(format!(
                "the metadata has no remote segment for offset {}: `ottla remote verify --rebuild` writes lost metadata again",
                reader.log_start_offset()
            ))),
        }
    }

    /// The first batch of a span that `limits` keep.
    fn start_within(&self, span: &Span, limits: &Retention, now: Timestamp) -> io::Result<Offset> {
        if limits.ms < 0 && limits.bytes < 0 {
            return Ok(span.from);
        }
        let known = (self.manager).update(self.partition, |progress| progress.first_batch);
        if let Some(first) = known.filter(|first| first.limits == *limits)
            && (first.from..=first.offset).contains(&span.from)
            && (limits.ms < 0 || now.0.saturating_sub(first.timestamp.0) <= limits.ms)
        {
            return Ok(first.offset);
        }
        let find = |segment: &DetachedSegment| -> Result<FirstBatch, ReadError> {
            let offset = segment.expired(limits, span.from, now)?;
            let first = segment.read_via(Source::Disk, offset, span.segment.end, 0, true)?;
            let batches = first.batches_via(Source::Disk, offset)?;
            let timestamp = batches.first().map(|batch| batch.header.max_timestamp());
            Ok(FirstBatch {
                from: span.from,
                offset,
                timestamp: timestamp.unwrap_or(Timestamp::NONE),
                limits: *limits,
            })
        };
        self.manager.check_pause()?;
        let first = self.tier.with_segment(&span.segment, &find);
        (self.manager).observe(first.as_ref().err().map(ToString::to_string));
        let first = first.map_err(io::Error::other)?;
        (self.manager).update(self.partition, |progress| {
            progress.first_batch = Some(first)
        });
        Ok(first.offset)
    }
}
