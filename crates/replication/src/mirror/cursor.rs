//! Decides for one partition what to fetch from the source, and what to do with the answer.
//!
//! A cursor begins by fetching the last local batch again. It copies only if the source still has that batch, or if
//! compaction or retention can have removed it. It begins anew after every error and for every new connection or leader
//! epoch, because only then can the source have lost records.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::mirror::batches;
use ottla_client::mirror::batches::{Batch, Unusable};
use ottla_client::mirror::comparison::equal_records;
use ottla_partition::NotAppended;
use ottla_partition::pending_commits::PendingCommits;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_protocol::messages::fetch_response::PartitionData;

use super::open_transactions::{abort_markers, open_producers};
use super::progress::{Condition, LedPartition, Stop};

/// The pause before a waiting partition tries again.
const RETRY: Duration = Duration::from_secs(1);
/// The pause before the cause of a stop is checked again.
const RECHECK: Duration = Duration::from_secs(15);
/// For this long the high watermark of a new leader at the source may be behind that of the old one.
const ELECTION: Duration = Duration::from_secs(10);
/// A partition that is behind for this long no longer counts as live, ms.
const LIVE_MS: i64 = 2000;
/// After this many responses in a row with nothing but records above their high watermark, the partition waits.
const MAX_EARLY: u8 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Begins anew at this time.
    Paused(Duration),
    Comparing,
    Copying,
    /// The source does not have the fetch offset, and is asked which offsets it has.
    OutOfRange,
    /// Goes on at the source's log start, which is beyond the local end.
    Skipping(Offset),
}

enum Obstacle {
    Wait(String),
    Stop(Stop),
    /// The local log or its leader has changed.
    Outdated,
}

impl From<Stop> for Obstacle {
    fn from(stop: Stop) -> Self {
        Self::Stop(stop)
    }
}

/// What the partitions of one response share.
pub(super) struct Intake<'a> {
    pub(super) now: Timestamp,
    pub(super) monotonic: Duration,
    /// When the request was sent.
    pub(super) asked_at: Timestamp,
    pub(super) follows_log_start: bool,
    /// Bytes of records in the partitions before this one.
    pub(super) bytes: usize,
    pub(super) buffer: &'a mut Vec<u8>,
    pub(super) commits: PendingCommits<()>,
}

#[derive(Debug)]
pub(super) struct Cursor {
    pub(super) led: Arc<LedPartition>,
    pub(super) source_epoch: LeaderEpoch,
    phase: Phase,
    /// The end of the local log. An append fails if that is no longer true.
    end: Offset,
    /// A high watermark of the source that is not reached yet, and when it was asked for.
    goal: Option<(Offset, Timestamp)>,
    is_at_end: bool,
    /// Since when the source's high watermark is below `end`.
    shorter_since: Option<Duration>,
    /// The base offsets in the last response, if it had an unexpected gap.
    doubted: Vec<Offset>,
    /// The responses in a row that had only records above their high watermark.
    early: u8,
}

impl Cursor {
    pub(super) fn new(led: Arc<LedPartition>, source_epoch: LeaderEpoch) -> Self {
        let mut cursor = Self {
            led,
            source_epoch,
            phase: Phase::Comparing,
            end: Offset(0),
            goal: None,
            is_at_end: false,
            shorter_since: None,
            doubted: Vec::new(),
            early: 0,
        };
        cursor.begin();
        cursor
    }

    pub(super) fn begin(&mut self) {
        self.end = self.led.partition.reader().log_end_offset();
        self.phase = if self.end == Offset(0) {
            Phase::Copying
        } else {
            Phase::Comparing
        };
        (self.goal, self.is_at_end) = (None, false);
    }

    /// Whether a pause is over, or the operator has ended it.
    pub(super) fn is_due(&self, now: Duration) -> bool {
        matches!(self.phase, Phase::Paused(until) if until <= now || self.led.progress().condition == Condition::Starting)
    }

    pub(super) fn fetch_offset(&self) -> Option<Offset> {
        match self.phase {
            Phase::Paused(_) | Phase::OutOfRange => None,
            Phase::Comparing => Some(self.end.plus(-1)),
            Phase::Copying => Some(self.end),
            Phase::Skipping(to) => Some(to),
        }
    }

    pub(super) fn is_out_of_range(&self) -> bool {
        self.phase == Phase::OutOfRange
    }

    /// The source has answered a request of this time. In a fetch session, it leaves out partitions without news.
    pub(super) fn confirm(&self, asked_at: Timestamp) {
        let mut progress = self.led.progress();
        progress.answered_at = asked_at;
        if self.is_at_end {
            progress.complete_at = asked_at;
        }
    }

    /// Handles the partition's part of a Fetch response. May wait for the disk.
    pub(super) fn take(&mut self, data: &PartitionData, intake: &mut Intake<'_>) {
        let Some(from) = self.fetch_offset() else {
            return;
        };
        self.is_at_end = false;
        let outcome = match ResponseError::try_from_code(data.error_code) {
            None => self.take_records(data, from, intake),
            Some(ResponseError::OffsetOutOfRange) => {
                self.phase = Phase::OutOfRange;
                Ok(())
            }
            Some(error) => Err(refusal(error)),
        };
        self.conclude(outcome, intake.monotonic);
    }

    /// Handles the source's log start and high watermark, after the fetch offset was out of range.
    pub(super) fn take_range(
        &mut self,
        range: Result<Range<Offset>, ResponseError>,
        now: Duration,
    ) {
        let next = range
            .map_err(refusal)
            .and_then(|range| self.phase_within(range));
        let outcome = next.map(|phase| self.phase = phase);
        self.conclude(outcome, now);
    }

    fn conclude(&mut self, outcome: Result<(), Obstacle>, now: Duration) {
        let pause = match outcome {
            Ok(()) => return,
            Err(Obstacle::Outdated) => Duration::ZERO,
            Err(Obstacle::Wait(reason)) => {
                self.led.wait(&reason);
                RETRY
            }
            Err(Obstacle::Stop(stop)) => {
                self.led.stop(stop);
                RECHECK
            }
        };
        self.phase = Phase::Paused(now + pause);
    }

    fn phase_within(&self, source: Range<Offset>) -> Result<Phase, Obstacle> {
        let end = self.end;
        let may_skip = {
            let mut progress = self.led.progress();
            progress.source_end = Some(source.end);
            progress.accepts_loss || progress.is_first_copy
        };
        if source.end < end {
            return Err(Stop::Shorter {
                source_end: source.end,
                end,
            }
            .into());
        }
        if source.start < end {
            return Err(refusal(ResponseError::OffsetOutOfRange));
        }
        self.do_without_proof(true)?;
        match source.start {
            start if start == end => Ok(Phase::Copying),
            start if may_skip => Ok(Phase::Skipping(start)),
            start => Err(Stop::Overtaken {
                first: end,
                last: start.plus(-1),
            }
            .into()),
        }
    }

    /// The last local record cannot be compared. `is_explained`: compaction or retention can have removed it.
    fn do_without_proof(&self, is_explained: bool) -> Result<(), Stop> {
        let progress = self.led.progress();
        match self.end == Offset(0)
            || progress.accepts_loss
            || is_explained && !progress.has_diverged
        {
            true => Ok(()),
            false => Err(Stop::Unproven(self.end.plus(-1))),
        }
    }

    fn take_records(
        &mut self,
        data: &PartitionData,
        from: Offset,
        intake: &mut Intake<'_>,
    ) -> Result<(), Obstacle> {
        let (records, source_end) = (
            data.records.as_deref().unwrap_or_default(),
            Offset(data.high_watermark),
        );
        self.check_length(source_end, intake.monotonic)?;
        let damaged = || {
            Obstacle::Wait(format!(
                "at offset {from} the source sends {}",
                Unusable::Damaged
            ))
        };
        let mut batches = batches::split(records, from).map_err(|unusable| match unusable {
            Unusable::OldFormat => Stop::OldFormat(from).into(),
            Unusable::Damaged => damaged(),
        })?;
        // A broker notes its high watermark before it reads, so it can send a batch that was committed in between.
        let continues = batches
            .first()
            .is_some_and(|it| it.header.base_offset() <= from);
        // What is above the high watermark can still be lost, or has a damaged offset.
        batches.retain(|batch| batch.header.last_offset() < source_end);
        self.early = match continues && batches.is_empty() {
            true => self.early.saturating_add(1),
            false => 0,
        };
        if self.early > MAX_EARLY {
            return Err(Obstacle::Wait(format!(
                "at offset {from} the source sends only records that it has not committed"
            )));
        }
        // The first batch of a response comes whole, whatever its size.
        if batches.is_empty() && !continues && !records.is_empty() && intake.bytes == 0 {
            return Err(damaged());
        }
        if self.end == Offset(0) {
            self.led.progress().first_source_end = Some(source_end);
        }
        let mut new = &batches[..];
        intake.buffer.clear();
        match (self.phase, batches.first()) {
            (Phase::Comparing, None) => return Ok(()),
            (Phase::Comparing, Some(first)) => {
                self.compare(first)?;
                new = &new[usize::from(first.header.base_offset() < self.end)..];
            }
            (Phase::Skipping(to), None) if to < source_end => return Ok(()),
            (Phase::Skipping(to), first) => self.skip(to, first, intake)?,
            _ => {}
        }
        self.check_continuation(new, intake.now)?;
        let new = self.confirmed(new);
        let skipped = match std::mem::replace(&mut self.phase, Phase::Copying) {
            Phase::Skipping(to) if self.end > Offset(0) => to.0 - self.end.0,
            _ => 0,
        };
        // No checksum covers the log start. One above the fetch offset contradicts the answer that it came with.
        if intake.follows_log_start && data.log_start_offset <= from.0 {
            let mut progress = self.led.progress();
            progress.start = progress.start.max(Offset(data.log_start_offset));
        }
        self.append(new, intake)?;
        self.note_transactions(new, intake.asked_at);
        self.note_expired(skipped);
        self.note_progress(source_end, intake);
        Ok(())
    }

    fn check_length(&mut self, source_end: Offset, now: Duration) -> Result<(), Obstacle> {
        self.led.progress().source_end = Some(source_end);
        if source_end >= self.end {
            self.shorter_since = None;
            return Ok(());
        }
        Err(
            match *self.shorter_since.get_or_insert(now) + ELECTION <= now {
                true => Stop::Shorter {
                    source_end,
                    end: self.end,
                }
                .into(),
                false => Obstacle::Wait(format!(
                    "the source has committed only the offsets below {source_end}"
                )),
            },
        )
    }

    /// `theirs` is the source's first batch from the last local offset on.
    fn compare(&self, theirs: &Batch<'_>) -> Result<(), Obstacle> {
        let (partition, last) = (&self.led.partition, self.end.plus(-1));
        let unreadable = |cause: &dyn std::fmt::Display| {
            partition.suspect(last);
            Obstacle::Wait(format!(
                "the mirror cannot read its own offset {last}: {cause}"
            ))
        };
        let bytes = partition
            .batch_before(self.end)
            .map_err(|error| unreadable(&error))?;
        let ours = batches::split(&bytes, last).map_err(|error| unreadable(&error))?;
        let ours = ours.first().filter(|ours| ours.header.records_count() > 0);
        let equal = match ours {
            _ if theirs.header.base_offset() > last => Some(0),
            Some(ours) => equal_records(ours, theirs),
            None => (theirs.header.last_offset() == last).then_some(0),
        };
        if equal.ok_or(Stop::Differs(last))? == 0 {
            self.do_without_proof(ours.is_none() || partition.rules().compact)?;
        }
        partition.commit_mirrored(self.end, self.led.leader_epoch);
        Ok(())
    }

    /// No checksum covers the offsets of batches. So in a topic that is not compacted, a gap counts only if a second
    /// response has it too.
    fn confirmed<'a, 'b>(&mut self, new: &'a [Batch<'b>]) -> &'a [Batch<'b>] {
        let seen = std::mem::take(&mut self.doubted);
        if matches!(self.phase, Phase::Skipping(_))
            || self.led.partition.rules().compact
            || !batches::have_gaps(new, self.end)
        {
            return new;
        }
        let offsets = new.iter().map(|batch| batch.header.base_offset());
        self.doubted = offsets.clone().collect();
        &new[..offsets
            .zip(seen)
            .take_while(|(now, before)| now == before)
            .count()]
    }

    /// Prepares to go on at `to`. The source's first batch can begin below that.
    fn skip(
        &self,
        to: Offset,
        first: Option<&Batch<'_>>,
        intake: &mut Intake<'_>,
    ) -> Result<(), Stop> {
        let is_new = self.end == Offset(0);
        if is_new {
            self.led.progress().start = to;
        }
        if !is_new || first.is_none() {
            let to = first.map_or(to, |first| to.min(first.header.base_offset()));
            let aborts = abort_markers(&self.led.partition, intake.now);
            // Any of them may have ended in the gap. If it stayed open, its producer's next marker would decide it.
            if (1..aborts.len() as i64).contains(&(to.0 - self.end.0)) {
                return Err(Stop::NoRoomForAborts(self.end));
            }
            batches::bridge(
                self.end,
                to,
                aborts,
                (self.led.leader_epoch, intake.now),
                intake.buffer,
            );
        }
        Ok(())
    }

    /// A source removes a tombstone or marker `delete.retention.ms` after it has removed the records that it concerns. If
    /// the mirror was behind for that long, it may have those records and miss the tombstone.
    fn check_continuation(&self, new: &[Batch<'_>], now: Timestamp) -> Result<(), Stop> {
        if new
            .first()
            .is_some_and(|first| first.header.base_offset() < self.end)
        {
            return Err(Stop::Differs(self.end.plus(-1)));
        }
        let rules = self.led.partition.rules();
        // A skip has a gap anyway, and aborts the open transactions.
        if matches!(self.phase, Phase::Skipping(_)) || !batches::have_gaps(new, self.end) {
            return Ok(());
        }
        let open = open_producers(&self.led.partition);
        let progress = self.led.progress();
        if progress.is_source_idle() {
            return Ok(());
        }
        let kept_ms = rules
            .log
            .delete_retention_ms
            .min(progress.delete_retention_ms.unwrap_or(i64::MAX));
        let is_late = |since: Timestamp| now.0.saturating_sub(since.0) > kept_ms;
        if !is_late(progress.complete_at) {
            return Ok(());
        }
        // The producer's next marker would decide such a transaction, so the operator cannot accept this.
        if open.into_iter().any(|producer| {
            progress
                .transactions_seen
                .get(&producer)
                .is_none_or(|seen| is_late(*seen))
                && batches::may_lack_marker(new, self.end, self.led.producer_ids, producer)
        }) {
            return Err(Stop::MarkerGone(self.end));
        }
        let has_records = self.led.partition.reader().log_start_offset() < self.end;
        match rules.compact && has_records && !progress.accepts_loss {
            true => Err(Stop::Compacted(self.end)),
            false => Ok(()),
        }
    }

    /// A source keeps a marker while it has records of its transaction, and for `delete.retention.ms` after that.
    fn note_transactions(&self, new: &[Batch<'_>], asked_at: Timestamp) {
        let seen = &mut self.led.progress().transactions_seen;
        for Batch { header, .. } in new.iter().filter(|it| it.header.is_transactional()) {
            let producer = self.led.producer_ids.map(header.producer_id());
            if header.is_control() {
                seen.remove(&producer);
            } else if header.records_count() > 0 {
                seen.insert(producer, asked_at);
            }
        }
    }

    fn note_expired(&self, skipped: i64) {
        let mut progress = self.led.progress();
        if skipped > 0 {
            progress.transactions_seen.clear();
        }
        if skipped > 0 && progress.is_first_copy {
            progress.expired += skipped;
            ottla_runtime::info!(partition = %self.led.partition.id, offsets = skipped, "records expired at the source before the first copy reached them");
        }
    }

    fn append(&mut self, new: &[Batch<'_>], intake: &mut Intake<'_>) -> Result<(), Obstacle> {
        let led = &*self.led;
        batches::rewrite(new, led.producer_ids, led.leader_epoch, intake.buffer);
        if intake.buffer.is_empty() {
            return Ok(());
        }
        let appended =
            led.partition
                .append_mirrored(intake.buffer, led.leader_epoch, self.end, intake.now);
        let appended = appended.map_err(|error| match error {
            NotAppended::NotLeader | NotAppended::NotAtEnd => Obstacle::Outdated,
            error => Obstacle::Wait(format!("the mirror cannot be written: {error}")),
        })?;
        intake.commits.add((), &led.partition, appended);
        let records = new
            .iter()
            .filter(|it| !it.header.is_control())
            .map(|it| u64::from(it.header.records_count().unsigned_abs()));
        led.counters
            .batch_appended(records.sum(), intake.buffer.len() as u64);
        let known = match self.end {
            Offset(0) => intake.asked_at,
            _ => new
                .last()
                .map_or(Timestamp::NONE, |last| last.header.max_timestamp()),
        };
        led.progress().record_batch_time(known, intake.now);
        self.end = appended.upto;
        Ok(())
    }

    fn note_progress(&mut self, source_end: Offset, intake: &Intake<'_>) {
        let mut progress = self.led.progress();
        (progress.condition, progress.has_diverged) = (Condition::Copying, false);
        progress.answered_at = intake.asked_at;
        self.is_at_end = self.end >= source_end;
        if self.is_at_end {
            (progress.is_live, progress.accepts_loss) = (true, false);
            (progress.is_first_copy, progress.delete_retention_ms) = (false, None);
            (progress.complete_at, self.goal) = (intake.asked_at, None);
            return;
        }
        if let Some((_, asked_at)) = self.goal.take_if(|(offset, _)| *offset <= self.end) {
            progress.complete_at = progress.complete_at.max(asked_at);
        }
        let (_, since) = *self.goal.get_or_insert((source_end, intake.asked_at));
        progress.is_live &= intake.now.0 - since.0 < LIVE_MS;
    }
}

fn refusal(error: ResponseError) -> Obstacle {
    Obstacle::Wait(match error {
        ResponseError::TopicAuthorizationFailed => {
            "the source does not let this user read the topic".to_owned()
        }
        error => format!("the source answers with the error {error:?}"),
    })
}
