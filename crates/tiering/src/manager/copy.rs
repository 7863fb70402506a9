//! Copies the oldest closed segment that is not in the tier and ends at or below the last stable offset: write "started"
//! with a new random id, upload the three objects, write "copied", and read that back.
//!
//! A segment that a backup or a repair has split is copied when its last part is closed, and as one.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_storage::{ClosedSegment, EpochEntry, File, SegmentMeta};
use uuid::Uuid;

use super::{TICK, Turn};
use crate::manifest::{Manifest, SegmentIndexes};
use crate::object_key::{ObjectKind, object_key};
use crate::record::SegmentState;
use crate::segment::RemoteSegment;
use crate::store::{Content, StoreError};
use crate::tier::Manager as _;

/// No copy starts while this many earlier attempts of this broker are not deleted, so that an outage does not fill the
/// metadata topic.
const MAX_ABANDONED: usize = 3;
/// A turn copies at most one in this many of the segments that wait.
const TURNS_FOR_BACKLOG: usize = 16;

impl Turn<'_> {
    /// The first offset that is not copied, and the local segments from the one that has it on.
    fn uncopied(&self) -> io::Result<(Offset, Vec<SegmentMeta>)> {
        let reader = self.log.reader();
        let (history, local_start) = (reader.leader_epochs(), reader.local_start_offset());
        let next = self.look(|segments| segments.copied_until(&history, local_start));
        let segments = reader.whole_local_segments_at(Timestamp(i64::MAX));
        let mut segments = segments.map_err(io::Error::other)?;
        let copied = segments.partition_point(|segment| segment.end_offset <= next);
        segments.drain(..copied.min(segments.len() - 1));
        Ok((next, segments))
    }

    /// The leader epoch, if this broker has to copy the partition.
    fn copies_in(&self) -> Option<LeaderEpoch> {
        let copies = self.policy.is_tiered && !self.policy.is_copy_disabled;
        self.replica.leads_in().filter(|_| copies)
    }

    pub(super) fn measure_lag(&self) {
        let uncopied = self.copies_in().and_then(|_| self.uncopied().ok());
        let (_, mut closed) = uncopied.unwrap_or_default();
        closed.pop();
        let lag = (closed.len() as u64, closed.iter().map(|s| s.size).sum());
        (self.manager).update(self.partition, |progress| progress.lag = lag);
    }

    /// Copy the next segment, or several of a long backlog, because a turn lists them all. False if no more are due.
    pub(super) fn copy_next(&self) -> io::Result<bool> {
        let (Some(epoch), manager) = (self.copies_in(), self.manager) else {
            return Ok(false);
        };
        // Apache Kafka cannot read past a copy that ends within those of the previous leader.
        if manager.update(self.partition, |progress| progress.read_in != Some(epoch)) {
            manager.refresh(self.partition)?;
            manager.update(self.partition, |progress| progress.read_in = Some(epoch));
        }
        let (mut next, segments) = self.uncopied()?;
        let end = self.tier.clock.monotonic() + self.tier.settings.task_interval;
        for _ in 0..segments.len().div_ceil(TURNS_FOR_BACKLOG) {
            let copied = segments.partition_point(|segment| segment.end_offset <= next);
            if !self.copy_first(&segments[copied..], next, epoch)? {
                return Ok(false);
            }
            let (before, history) = (next, self.log.reader().leader_epochs());
            next = self.look(|segments| segments.copied_until(&history, next));
            if next == before {
                return Err(io::Error::other(format!(
                    "the copy of the segment at offset {next} does not count"
                )));
            }
            if self.tier.clock.monotonic() >= end {
                break;
            }
        }
        Ok(true)
    }

    /// Copy the first of the local `segments`, which has the offset `next`. False if it is not due.
    fn copy_first(
        &self,
        segments: &[SegmentMeta],
        next: Offset,
        epoch: LeaderEpoch,
    ) -> io::Result<bool> {
        let ([first, _, ..], now) = (segments, self.tier.clock.now()) else {
            return Ok(false);
        };
        let is_stable = first.end_offset <= self.replica.last_stable_offset();
        if !is_stable || !self.policy.is_due_for_copy(segments, now) {
            return Ok(false);
        }
        if self.log.reader().epoch_at(next).is_none() {
            return Err(io::Error::other(format!(
                "the records at offset {next} are older than leader epochs, so they stay on the local disk until they expire"
            )));
        }
        let broker = self.tier.settings.broker;
        let abandoned = self.look(|segments| {
            let unfinished = segments.unfinished();
            (unfinished.filter(|e| !e.was_copied && e.segment.broker == broker)).count()
        });
        if abandoned >= MAX_ABANDONED {
            return Err(io::Error::other(
                "the store neither takes the next segment nor deletes the earlier attempts",
            ));
        }
        self.manager.check_pause()?;
        let Some(closed) = self.open_whole(first, next, now)? else {
            return Ok(false);
        };
        let counters = &self.tier.counters;
        counters.copy_requests.fetch_add(1, Ordering::Relaxed);
        let copied = self.copy(&closed, epoch, now);
        match &copied {
            Ok(()) => (counters.copy_bytes).fetch_add(closed.meta.size, Ordering::Relaxed),
            Err(_) => counters.copy_errors.fetch_add(1, Ordering::Relaxed),
        };
        copied.map(|()| true)
    }

    /// Join the parts of a segment, from the one with the offset `next` on. `None` if the log has changed.
    fn open_whole(
        &self,
        whole: &SegmentMeta,
        next: Offset,
        now: Timestamp,
    ) -> io::Result<Option<ClosedSegment>> {
        let mut joined: Option<ClosedSegment> = None;
        let mut base = whole.base_offset;
        while base < whole.end_offset {
            let Some(part) = self.open_part(base, now)? else {
                return Ok(None);
            };
            base = part.meta.end_offset;
            joined = match joined {
                // An earlier leader has copied this part.
                None if base <= next => None,
                None => Some(part),
                Some(before) if before.can_join(&part) => Some(before.join(part)?),
                // A repair has added more than a segment can hold. The rest becomes a copy of its own.
                Some(_) => break,
            };
        }
        if let Some(joined) = &mut joined {
            // Parts that are gone or left out count too. So do indexes that were rebuilt just now.
            joined.meta.max_timestamp = joined.meta.max_timestamp.max(whole.max_timestamp);
        }
        Ok(joined)
    }

    /// Open and check the closed segment or part with this base offset, if there is one.
    fn open_part(&self, base: Offset, now: Timestamp) -> io::Result<Option<ClosedSegment>> {
        let closed = self.log.closed_segment(base, now);
        self.log.lock().close_idle_files();
        let closed = closed.inspect_err(|_| _ = self.replica.report_damage(base));
        let Some(closed) = closed.map_err(io::Error::other)? else {
            return Ok(None);
        };
        // All replicas delete their segments once the tier has this one.
        if !closed.is_intact().unwrap_or(false) && !self.replica.report_damage(base) {
            return Err(io::Error::other(format!(
                "the segment at offset {base} is damaged, and is copied when it is repaired"
            )));
        }
        Ok(Some(closed))
    }

    fn copy(&self, closed: &ClosedSegment, epoch: LeaderEpoch, now: Timestamp) -> io::Result<()> {
        let (manager, settings) = (self.manager, &self.tier.settings);
        let segment = self.describe(closed);
        if segment.epochs.is_empty() {
            return Err(io::Error::other("the segment has left the log"));
        }
        let (indexes, places) = join_indexes(closed)?;
        let manifest = Manifest::encode(&segment, now, settings.storage.chunk_size, &places);
        manager.write(self.partition, &[segment.copy_started(now)])?;
        // A follower may truncate the segment.
        let check_leader = || match self.replica.leads_in() == Some(epoch) {
            true => Ok(()),
            false => Err(StoreError::Invalid("the leader has changed".into())),
        };
        let pace = |bytes| loop {
            check_leader()?;
            match manager.throttle.take(bytes, self.tier.clock.monotonic()) {
                Ok(()) => return manager.sleep(Duration::ZERO),
                Err(wait) => manager.sleep(wait.min(TICK))?,
            }
        };
        let contents = [
            Content::File(&*closed.files.log, closed.meta.size),
            Content::Bytes(&indexes),
            Content::Bytes(manifest.as_bytes()),
        ];
        manager.with_store(&|| {
            for (kind, content) in ObjectKind::ALL.into_iter().zip(contents) {
                let key = object_key(&settings.storage.prefix, &segment, kind);
                self.tier.store.put(&key, content, &pace)?;
            }
            check_leader()
        })?;
        let now = self.tier.clock.now();
        let finished = segment.update(SegmentState::CopyFinished, settings.broker, now);
        manager.write(self.partition, &[finished])?;
        tracing::debug!(partition = %self.log.topic_partition(), base = %segment.start, bytes = segment.size, "copied a segment to the remote tier");
        Ok(())
    }

    fn describe(&self, closed: &ClosedSegment) -> RemoteSegment {
        let (meta, epochs) = (&closed.meta, &closed.epochs);
        let later = epochs.partition_point(|entry| entry.start_offset <= meta.base_offset);
        let own = (epochs[later.saturating_sub(1)..].iter()).map(|entry| EpochEntry {
            epoch: entry.epoch,
            start_offset: entry.start_offset.max(meta.base_offset),
        });
        RemoteSegment {
            id: Uuid::new_v4(),
            topic: self.log.topic_partition().topic.as_str().into(),
            partition: self.partition,
            start: meta.base_offset,
            end: meta.end_offset,
            max_timestamp: meta.max_timestamp,
            size: meta.size as u32,
            epochs: own.collect(),
            broker: self.tier.settings.broker,
            custom_metadata: None,
            has_no_aborts: closed.files.txn_index.is_none(),
        }
    }
}

/// The content of the object `.indexes`, and where each index is in it.
fn join_indexes(closed: &ClosedSegment) -> io::Result<(Vec<u8>, SegmentIndexes)> {
    let read = |file: &dyn File| {
        let len = file.len()?;
        Content::File(file, len).read(0..len)
    };
    let (files, mut joined) = (&closed.files, Vec::new());
    let txn_index = files.txn_index.as_deref().map(read).transpose()?;
    let mut add = |bytes: &[u8]| {
        joined.extend_from_slice(bytes);
        (joined.len() - bytes.len()) as u64..joined.len() as u64
    };
    let places = SegmentIndexes {
        offset: add(&read(&*files.offset_index)?),
        timestamp: add(&read(&*files.time_index)?),
        producer_snapshot: add(&closed.producer_snapshot),
        leader_epoch: add(&closed.epoch_checkpoint()),
        transaction: txn_index.as_deref().map(add),
    };
    Ok((joined, places))
}
