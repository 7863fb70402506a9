//! Deletes remote segments: write "deleting", delete the objects, write "deleted". Every object belongs to a segment in the
//! metadata from before its upload until after its deletion, so a crash leaves no orphans, only work for the next turn.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_protocol::ids::Timestamp;

use super::{RemoteLogManager, Turn};
use crate::catalog::{Entry, RemoteSegments};
use crate::object_key::{ObjectKind, object_key};
use crate::record::SegmentState;
use crate::segment::{PartitionId, RemoteSegment};
use crate::settings::Settings;

/// Segments that are deleted together. S3 takes 1,000 keys at once.
const BATCH: usize = 333;
/// A copy that another broker has not finished within this time is abandoned.
const ABANDONED_AFTER_MS: i64 = 3_600_000;

impl Turn<'_> {
    /// Delete the segments below the log start offset, abandoned copies, and all if tiering was turned off.
    pub(super) fn delete(&self) -> io::Result<()> {
        let Some(epoch) = self.replica.leads_in() else {
            return Ok(());
        };
        let is_started = |entry: &Entry| entry.state == SegmentState::CopyStarted;
        if self.look(|segments| segments.unfinished().any(is_started)) {
            // The copy may have been finished since the topic was read.
            self.manager.refresh(self.partition)?;
        }
        let reader = self.log.reader();
        let (start, history) = (reader.log_start_offset(), reader.leader_epochs());
        let (broker, now) = (self.tier.settings.broker, self.tier.clock.now());
        let is_disabled = !self.policy.is_tiered && self.policy.deletes_on_disable;
        // A leader that was replaced and does not know it yet leaves the segments of later ones alone.
        let last_epoch = match is_disabled {
            true => Some(epoch),
            false => history.epoch_at(start),
        };
        let is_abandoned = |entry: &&Entry| {
            let is_old = now.0.saturating_sub(entry.since.0) > ABANDONED_AFTER_MS;
            is_started(entry) && (entry.segment.broker == broker || is_old)
        };
        let (mut due, abandoned) = self.look(|segments| {
            let expired = (segments.copied())
                .take_while(|segment| is_disabled || segment.end <= start)
                .filter(|segment| Some(segment.last_epoch()) <= last_epoch);
            let abandoned = segments.unfinished().filter(is_abandoned);
            let expired: Vec<_> = expired.cloned().collect();
            (expired, segments_of(abandoned))
        });
        if !due.is_empty() {
            // Otherwise the log could begin with deleted records after a crash.
            let logs = self.manager.host.logs();
            logs.release(std::slice::from_ref(self.log))?;
        }
        due.extend(abandoned);
        self.manager.delete_segments(self.partition, &due)
    }
}

impl RemoteLogManager {
    /// Delete all segments of a partition without a replica on this broker, if its topic is gone for good.
    pub(super) fn sweep(&self, partition: PartitionId) -> io::Result<()> {
        let (now, exists) = (
            self.tier.clock.monotonic(),
            self.host.has_topic(partition.topic),
        );
        let gone_for = self.update(partition, |progress| {
            progress.is_seen |= exists == Some(true);
            // It has to be missing twice: a topic may be on its way out of the trash.
            let since = progress.missing_since.filter(|_| exists == Some(false));
            progress.missing_since = (exists == Some(false)).then(|| since.unwrap_or(now));
            let grace = self.tier.settings.unknown_topic_grace;
            (since.map(|since| now - since)).filter(|time| progress.is_seen || *time >= grace)
        });
        let count = self.metadata.positions(&self.tier, &*self.host)?.len();
        let Some(gone_for) = gone_for.filter(|_| count > 0) else {
            return Ok(());
        };
        // Apache Kafka would not do it as the leader of the metadata. The others step in one after the other.
        let Settings {
            broker,
            task_interval,
            ..
        } = self.tier.settings;
        let is_overdue = gone_for >= task_interval * (3 + broker.0.unsigned_abs() % 8);
        let is_own = is_overdue || self.host.leads(partition.metadata_partition(count));
        if is_own && !self.host.is_read_only() {
            self.refresh(partition)?;
            let all = self.look(partition, |segments: &RemoteSegments| {
                let is_started = |entry: &&Entry| entry.state == SegmentState::CopyStarted;
                let mut all = segments_of(segments.unfinished().filter(is_started));
                all.extend(segments.copied().cloned());
                all
            });
            self.delete_segments(partition, &all)?;
        }
        self.tier.known_mut().catalog.forget_if_empty(partition);
        Ok(())
    }

    /// Give up these segments, and delete the objects of all that were given up long enough ago.
    fn delete_segments(
        &self,
        partition: PartitionId,
        segments: &[Arc<RemoteSegment>],
    ) -> io::Result<()> {
        let (tier, settings) = (&self.tier, &self.tier.settings);
        let change = |batch: &[Arc<RemoteSegment>], state| {
            let update =
                |one: &Arc<RemoteSegment>| one.update(state, settings.broker, tier.clock.now());
            self.write(partition, &batch.iter().map(update).collect::<Vec<_>>())
        };
        (segments.chunks(BATCH))
            .try_for_each(|batch| change(batch, SegmentState::DeleteStarted))?;
        let latest = Timestamp(tier.clock.now().0.saturating_sub(settings.delete_delay_ms));
        let is_due = |entry: &&Entry| {
            let has_waited = settings.delete_delay_ms == 0 || entry.since <= latest;
            entry.state == SegmentState::DeleteStarted && (has_waited || !entry.was_copied)
        };
        let due = self.look(partition, |all| {
            segments_of(all.unfinished().filter(is_due))
        });
        for batch in due.chunks(BATCH) {
            let keys_of =
                |one| ObjectKind::ALL.map(|kind| object_key(&settings.storage.prefix, one, kind));
            let keys: Vec<String> = batch.iter().flat_map(|one| keys_of(one)).collect();
            let (counters, count) = (&tier.counters, batch.len() as u64);
            counters.delete_requests.fetch_add(count, Ordering::Relaxed);
            let delete = || {
                (self.host.node()).check_owner(&*tier.store, &settings.storage.prefix)?;
                tier.store.delete(&keys)
            };
            if let Err(error) = self.with_store(&delete) {
                counters.delete_errors.fetch_add(count, Ordering::Relaxed);
                return Err(error.into());
            }
            change(batch, SegmentState::DeleteFinished)?;
        }
        Ok(())
    }
}

fn segments_of<'a>(entries: impl Iterator<Item = &'a Entry>) -> Vec<Arc<RemoteSegment>> {
    entries.map(|entry| Arc::clone(&entry.segment)).collect()
}
