//! Reads all local segments in the background, so that damage is found while other replicas still have good copies.
//!
//! A *pass* goes through all logs, one after the other. It begins `ottla.scrub.interval.ms` after the end of the last one,
//! or on request. What it finds becomes a suspect of its partition (`damage.rs`).

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_config::dynamic::broker_number;
use ottla_config::key_name;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::ids::{Offset, Timestamp, TopicPartition};
use ottla_storage::checkpoint::Offsets;
use ottla_storage::fs::File;
use ottla_storage::lock::lock;
use ottla_storage::scrub::{bytes_from, scrub, segment_with};

use super::PartitionManager;
use crate::Partition;

/// No pass is due this soon after the start of the broker, when the disks have enough to do.
const START_DELAY: Duration = Duration::from_secs(600);
/// The progress of a pass is saved this often.
const CHECKPOINT_PERIOD: Duration = Duration::from_secs(60);
/// The time of a checkpoint that is written before the first pass has ended.
const NEVER: Timestamp = Timestamp(0);
/// Opening a segment counts as reading this many bytes.
const SEGMENT_COST: i64 = 32 << 10;
/// One call reads for at most this long, whatever the rate.
const TURN: Duration = Duration::from_secs(1);
/// One step reads at most this many bytes, so that a turn can end in time.
const STEP_BYTES: i64 = 16 << 20;

#[derive(Debug, Default)]
pub(super) struct Scrubber {
    has_begun: AtomicBool,
    /// It is not held while a disk is used.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The logs that the current pass has not finished, with the offsets at which it goes on.
    next: Offsets,
    is_in_pass: bool,
    bytes_read: u64,
    /// Bytes that may still be read; negative after a step has read more.
    credit: i64,
    last_pass: Option<Timestamp>,
    /// The monotonic time of the first turn.
    started_at: Duration,
    /// When the checkpoint has to be written next; `None` if it has all progress.
    save_at: Option<Duration>,
    /// The damage that the checkpoint has.
    saved_damage: Offsets,
}

/// How far the scrubber has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubProgress {
    pub bytes_read: u64,
    /// `None` between two passes.
    pub bytes_left: Option<u64>,
    pub last_pass: Option<Timestamp>,
}

impl PartitionManager {
    /// The open replica of a partition.
    pub fn replica(&self, id: &TopicPartition) -> Option<Arc<Partition>> {
        self.topic(&id.topic)?.replica(id.partition).ok().cloned()
    }

    /// Have the segment examined whose file could not be sent.
    pub fn suspect_file(&self, file: &Arc<dyn File>) {
        for topic in self.topics() {
            for partition in topic.partitions() {
                if let Some(base) = segment_with(partition.log(), file) {
                    return partition.suspect(base);
                }
            }
        }
    }

    /// Begin a pass over all logs, also if one is under way.
    pub fn start_scrub(&self) {
        let topics = self.topics();
        let partitions = topics.iter().flat_map(|topic| topic.partitions());
        let all: Offsets = partitions.map(|it| (it.id.clone(), Offset(0))).collect();
        let mut state = lock(&self.scrubber.state);
        (state.next, state.is_in_pass, state.bytes_read) = (all, true, 0);
        state.save_at = Some(Duration::ZERO);
    }

    /// Have one whole log scrubbed.
    pub fn scrub_log(&self, id: &TopicPartition) {
        lock(&self.scrubber.state)
            .next
            .insert(id.clone(), Offset(0));
    }

    pub fn scrub_progress(&self) -> ScrubProgress {
        let state = lock(&self.scrubber.state);
        let (next, mut progress) = (
            state.next.clone(),
            ScrubProgress {
                bytes_read: state.bytes_read,
                bytes_left: state.is_in_pass.then_some(0),
                last_pass: state.last_pass,
            },
        );
        drop(state);
        if let Some(bytes) = &mut progress.bytes_left {
            let left = next
                .iter()
                .filter_map(|(id, from)| Some(bytes_from(self.replica(id)?.log(), *from)));
            *bytes = left.sum();
        }
        progress
    }

    /// Read the next part of the logs. To be called every second.
    pub fn scrub(&self, image: &MetadataImage, is_stopping: &dyn Fn() -> bool) {
        if !self.is_loaded() {
            return;
        }
        if !self.scrubber.has_begun.swap(true, Ordering::Relaxed) {
            self.begin_scrubbing();
        }
        self.save_segment_lists();
        let layers = image.configs.layers(&self.config, &());
        if self.is_pass_due(broker_number(key_name!("ottla.scrub.interval.ms"), &layers)) {
            self.start_scrub();
        }
        let rate = broker_number(key_name!("ottla.scrub.bytes.per.second"), &layers);
        {
            let mut state = lock(&self.scrubber.state);
            state.credit = state.credit.saturating_add(rate).min(rate);
        }
        let deadline = self.clock.monotonic() + TURN;
        while self.clock.monotonic() < deadline && !is_stopping() && self.scrub_step() {}
        self.save_scrub_progress();
    }

    /// Take up the pass that a stop has interrupted.
    fn begin_scrubbing(&self) {
        let checkpoint = self.logs.scrub_checkpoint();
        for (id, offset) in &checkpoint.next {
            // The replica may have been waiting for a good copy.
            if let Some(partition) = self.replica(id).filter(|_| *offset > Offset(0)) {
                partition.suspect(offset.plus(-1));
            }
        }
        let mut state = lock(&self.scrubber.state);
        state.started_at = self.clock.monotonic();
        state.last_pass = checkpoint.written.filter(|at| *at != NEVER);
        if !state.is_in_pass {
            state.is_in_pass = !checkpoint.next.is_empty();
            state.next.extend(checkpoint.next);
            state.save_at = (state.is_in_pass).then_some(state.started_at + CHECKPOINT_PERIOD);
        }
    }

    /// Let the next start find the segments that replicas have lost.
    fn save_segment_lists(&self) {
        for partition in self.with_other_replicas() {
            let log = partition.log();
            // It is tried again in a second. Appends notice a disk that is full or has failed.
            if log.failure().is_none()
                && let Err(error) = log.save_segment_list()
            {
                ottla_runtime::debug!(partition = %partition.id, %error, "cannot save the list of segments");
            }
            let lost = log.lost_ranges().into_iter();
            lost.for_each(|offsets| partition.suspect(offsets.start));
        }
    }

    fn is_pass_due(&self, interval_ms: i64) -> bool {
        let state = lock(&self.scrubber.state);
        let interval = Duration::from_millis(interval_ms.unsigned_abs());
        let has_settled = self.clock.monotonic() >= state.started_at + START_DELAY.min(interval);
        let is_old = |last: Timestamp| self.now().0.saturating_sub(last.0) >= interval_ms;
        interval_ms >= 0 && !state.is_in_pass && has_settled && state.last_pass.is_none_or(is_old)
    }

    /// Read a part of the first unfinished log. False if there is none, or if the rate allows no more.
    fn scrub_step(&self) -> bool {
        let (id, from, credit) = {
            let mut state = lock(&self.scrubber.state);
            let Some((id, from)) = state.next.first_key_value() else {
                if std::mem::take(&mut state.is_in_pass) {
                    state.last_pass = Some(self.now());
                    state.save_at = Some(Duration::ZERO);
                    ottla_runtime::info!(bytes = state.bytes_read, "scrubbed all logs");
                }
                return false;
            };
            (id.clone(), *from, state.credit)
        };
        if credit <= 0 {
            return false;
        }
        let (mut next, mut bytes) = (None, 0);
        if let Some(partition) = self.replica(&id).filter(|it| it.log().failure().is_none()) {
            let Ok(scrubbed) = scrub(partition.log(), from, credit.min(STEP_BYTES).unsigned_abs())
            else {
                // There are no file descriptors at the moment.
                return false;
            };
            scrubbed
                .suspect
                .inspect(|offset| partition.suspect(*offset));
            // This walks all segments. Until then, the limit of open files closes those that were read.
            if scrubbed.next.is_none() {
                partition.log().lock().close_idle_files();
            }
            (next, bytes) = (scrubbed.next, scrubbed.bytes);
        }
        let mut state = lock(&self.scrubber.state);
        state.bytes_read += bytes;
        state.credit -= SEGMENT_COST.max(bytes.cast_signed());
        // A new pass may have begun meanwhile.
        if state.next.get(&id) == Some(&from) {
            match next {
                Some(next) => state.next.insert(id, next),
                None => state.next.remove(&id),
            };
        }
        true
    }

    /// Write the checkpoint now and then during a pass, at its end, and when other replicas are damaged than before. The
    /// entry of a damaged replica is just above its first damage.
    fn save_scrub_progress(&self) {
        let damaged = self.suspect_replicas().into_iter();
        let damage: Offsets = damaged
            .filter_map(|it| Some((it.id.clone(), it.damage().first()?.0.from.plus(1))))
            .collect();
        let now = self.clock.monotonic();
        let mut state = lock(&self.scrubber.state);
        if state.save_at.is_none_or(|at| now < at) && state.saved_damage == damage {
            return;
        }
        let mut entries = state.next.clone();
        for (id, offset) in &damage {
            let entry = entries.entry(id.clone()).or_insert(*offset);
            *entry = (*entry).min(*offset);
        }
        state.saved_damage = damage;
        state.save_at = (!state.next.is_empty()).then_some(now + CHECKPOINT_PERIOD);
        let last_pass = state.last_pass.unwrap_or(NEVER);
        drop(state);
        let written = self.logs.write_scrub_checkpoint(&entries);
        let backdate = |()| self.logs.backdate_scrub_checkpoint(last_pass);
        if let Err(error) = written.and_then(backdate) {
            ottla_runtime::warn!(%error, "cannot save the progress of the scrubber");
        }
    }
}
