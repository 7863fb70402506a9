//! What needs little of a remote segment, and does without the cache: searches by time, dead letters, and the state from
//! which a follower starts. And what the metadata alone can answer.

use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_storage::fs::{Source, read_up_to};
use ottla_storage::{
    DetachedSegment, LeaderEpochs, LogReader, LogSlice, ReadError, RemoteEnd, TimestampMatch,
};

use super::ReadRequest;
use crate::catalog::RemoteSegments;
use crate::segment::{PartitionId, RemoteSegment};
use crate::segment_objects::SegmentObjects;
use crate::store::StoreError;
use crate::tier::Tier;

impl Tier {
    /// Have `job` run on a thread that may wait for the store (KIP-1075). It is dropped if the broker stops, and at once,
    /// with the result false, if too many jobs are waiting.
    pub fn submit(&self, job: Box<dyn FnOnce() + Send>) -> bool {
        let has_room = Arc::strong_count(&self.submitted) <= self.settings.max_pending_searches;
        if has_room {
            let waiting = Arc::clone(&self.submitted);
            let job = move || {
                drop(waiting);
                job();
            };
            self.cache.pool.run(true, Box::new(job));
        }
        has_room
    }

    /// As [`LogReader::offset_for_timestamp`], in both tiers. This waits for the store.
    pub fn offset_for_timestamp(
        &self,
        partition: PartitionId,
        log: &LogReader,
        at: Timestamp,
        below: Offset,
    ) -> Result<Option<TimestampMatch>, ReadError> {
        let mut from = log.log_start_offset();
        loop {
            let (history, local_start) = (log.leader_epochs(), log.local_start_offset());
            from = from.max(log.log_start_offset());
            if from >= local_start {
                let found = log.offset_for_timestamp(at, below)?;
                match local_start == log.local_start_offset() {
                    true => return Ok(found),
                    false => continue,
                }
            }
            let span = self.look_now(partition, |segments| {
                let mut span = segments.span_at(&history, from);
                while let Some(old) = span.take_if(|span| span.segment.max_timestamp < at) {
                    from = old.until;
                    span = segments.span_at(&history, from);
                }
                span
            })?;
            match span.filter(|_| from < local_start) {
                Some(span) => {
                    let found = self.with_segment(&span.segment, &|segment| {
                        segment.offset_for_timestamp(at, span.from)
                    })?;
                    if let Some(found) = found.filter(|found| found.offset < span.until) {
                        return Ok((found.offset < below).then_some(found));
                    }
                    from = span.until;
                }
                None if (log.log_start_offset()..local_start).contains(&from) => {
                    return Err(self.not_in_tier(log, partition, from));
                }
                None => {}
            }
        }
    }

    /// As [`LogReader::read`], in both tiers. This waits for the store, and so do reads from the files of the slice.
    pub fn read_directly(
        &self,
        log: &LogReader,
        request: &ReadRequest,
    ) -> Result<LogSlice, ReadError> {
        let (max_bytes, whole_first) = (request.max_bytes, request.whole_first_batch);
        let (partition, history, mut from) = (request.partition, log.leader_epochs(), request.from);
        while (log.log_start_offset()..log.local_start_offset()).contains(&from) {
            let span = self.look_now(partition, |segments| segments.span_at(&history, from))?;
            let span = span.ok_or_else(|| self.not_in_tier(log, partition, from))?;
            let below = request.below.min(span.until);
            let slice = self.with_segment(&span.segment, &|segment| {
                segment.read_via(Source::Disk, from, below, max_bytes, whole_first)
            })?;
            if !slice.is_empty() || slice.leaves_out_first_batch() || below < span.until {
                return Ok(slice);
            }
            from = span.until;
        }
        log.read(from, request.below, max_bytes, whole_first)
    }

    /// The state of a log at the end of the remote segment whose record at `offset` has `epoch`. This waits for the store.
    pub fn end_of_segment(
        &self,
        partition: PartitionId,
        offset: Offset,
        epoch: LeaderEpoch,
    ) -> Result<RemoteEnd, ReadError> {
        let find = |segments: &RemoteSegments| segments.with_record(offset, epoch).cloned();
        if let Some(manager) = self.manager.get().and_then(Weak::upgrade) {
            manager.refresh(partition)?;
        }
        let Some(segment) = self.look_now(partition, find)? else {
            let what =
                format!("no remote segment is known yet for offset {offset} in epoch {epoch}");
            return Err(io::Error::other(what).into());
        };
        self.state_after(&segment)
    }

    /// The state at the end of the last remote segment that ends within `offsets`, and belongs to the log with this
    /// `history` there. `None` if there is none. This waits for the store.
    pub fn last_end_within(
        &self,
        partition: PartitionId,
        history: &LeaderEpochs,
        offsets: Range<Offset>,
    ) -> Result<Option<RemoteEnd>, ReadError> {
        let fits = |segment: &&Arc<RemoteSegment>| {
            let last = segment.end.plus(-1);
            offsets.contains(&last) && segment.epoch_at(last) == history.epoch_at(last)
        };
        let found = self.look_now(partition, |all| all.copied().filter(fits).last().cloned())?;
        found.map(|segment| self.state_after(&segment)).transpose()
    }

    /// Pass the batches with these `offsets` of the log with this `history` to `each`, some at a time, with the offset from
    /// which they were read. This waits for the store.
    pub fn read_batches(
        &self,
        partition: PartitionId,
        history: &LeaderEpochs,
        Range {
            start: mut from,
            end,
        }: Range<Offset>,
        each: &dyn Fn(Offset, &[u8]) -> io::Result<()>,
    ) -> Result<(), ReadError> {
        const AT_ONCE: u32 = 4 << 20;
        while from < end {
            let span = self.look_now(partition, |segments| segments.span_at(history, from))?;
            let missing =
                || io::Error::other(format!("no remote segment is known yet for offset {from}"));
            let span = span.ok_or_else(missing)?;
            let until = span.until.min(end);
            self.with_segment(&span.segment, &|segment| {
                let mut next = span.from;
                while next < until {
                    let slice = segment.read_via(Source::Disk, next, until, AT_ONCE, true)?;
                    if slice.is_empty() {
                        break;
                    }
                    let (mut bytes, mut filled) = (vec![0; slice.len as usize], 0);
                    for range in &slice.ranges {
                        let room = &mut bytes[filled..][..range.len as usize];
                        filled += read_up_to(&*range.file, room, range.position)?;
                    }
                    each(next, &bytes[..filled])?;
                    next = slice.next_offset;
                }
                Ok(())
            })?;
            from = until;
        }
        Ok(())
    }

    fn state_after(&self, segment: &RemoteSegment) -> Result<RemoteEnd, ReadError> {
        let download = || {
            let objects = self.objects_of(segment)?;
            let epochs = LeaderEpochs::parse(&objects.index(&objects.places.leader_epoch)?);
            Ok(RemoteEnd {
                offset: segment.end,
                epochs: epochs.map_err(|error| StoreError::Invalid(error.to_string()))?,
                producer_snapshot: objects.index(&objects.places.producer_snapshot)?,
            })
        };
        let end: Result<_, StoreError> = download();
        (self.counters).count_fetch(end.as_ref().err(), self.clock.monotonic());
        Ok(end.map_err(io::Error::from)?)
    }

    /// The first offset of a log that is not in the tier; `None` if none of its offsets is.
    pub fn copied_until(
        &self,
        partition: PartitionId,
        log: &LogReader,
    ) -> Result<Option<Offset>, ReadError> {
        let (history, local_start) = (log.leader_epochs(), log.local_start_offset());
        let until = self.look_now(partition, |all| all.copied_until(&history, local_start))?;
        Ok((until > log.log_start_offset()).then_some(until))
    }

    /// The largest timestamp of the remote segment with this offset.
    pub fn max_timestamp_at(
        &self,
        partition: PartitionId,
        log: &LogReader,
        offset: Offset,
    ) -> Option<Timestamp> {
        let span =
            (self.known().for_partition(partition))?.span_at(&log.leader_epochs(), offset)?;
        Some(span.segment.max_timestamp)
    }

    fn look_now<T>(
        &self,
        partition: PartitionId,
        at: impl FnOnce(&RemoteSegments) -> T,
    ) -> Result<T, ReadError> {
        let loading = || io::Error::other("the metadata of the remote tier is being loaded");
        self.look(partition, at)?.ok_or_else(|| loading().into())
    }

    pub(crate) fn objects_of(&self, segment: &RemoteSegment) -> Result<SegmentObjects, StoreError> {
        SegmentObjects::find(&self.store, &self.settings.storage.prefix, segment)
    }

    /// Read a segment from the store.
    pub(crate) fn with_segment<T>(
        &self,
        segment: &RemoteSegment,
        read: &dyn Fn(&DetachedSegment) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        let opened = (self.objects_of(segment)).and_then(|objects| objects.open(segment, None));
        let opened = opened.map_err(|error| io::Error::from(error).into());
        self.counters.fetch_requests.fetch_add(1, Ordering::Relaxed);
        (opened.and_then(|segment| read(&segment)))
            .inspect_err(|error| self.counters.fail_read(error, self.clock.monotonic()))
    }
}
