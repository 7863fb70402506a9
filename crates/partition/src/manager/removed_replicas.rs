//! Deletes the log of a replica that a reassignment has removed, unless it may be the only copy of committed records.
//!
//! Controllers with a stale ELR (`metadata/image/stale_elr.rs`) can complete a reassignment with a leader that has never copied
//! the log. So the log becomes a stray if the broker has not seen the handover itself. The partition's leader is then
//! asked where the last leader epoch of that log ends. So it is for a replica that was removed while the broker was down.
//!
//! | The leader has | Then |
//! |---|---|
//! | all records | the stray is deleted, unless the broker has found it at its start |
//! | all below the high watermark | the stray stays, with a note |
//! | less | the stray stays, and is a problem |
//!
//! A stray may not record a high watermark, for example if it comes from a backup. Then it is a problem only if the leader has
//! none of its records, because an uncommitted tail is normal.
//!
//! Records that a truncation has kept in files (`kept_tail.rs`) stay in any case.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use ottla_metadata::image::{MetadataImage, PartitionRegistration, TopicImage, stale_elr};
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
use ottla_storage::TailKind;
use ottla_storage::lock::lock;
use ottla_storage::log_manager::{Stray, StrayRecords};
use ottla_telemetry::problem::{Kind, Problem, Subject, argument};

use super::PartitionManager;
use crate::topic::Topic;

/// The high watermark of a stray that records none. Only a leader whose log begins anew ends below it.
const ASSUMED_HIGH_WATERMARK: Offset = Offset(1);

/// Asks the leader of a partition where a leader epoch ends in its log.
#[derive(Clone, Copy, Debug)]
pub struct EpochQuery<'a> {
    pub partition: &'a TopicPartition,
    pub leader: BrokerId,
    pub leader_epoch: LeaderEpoch,
    /// The epoch in question.
    pub epoch: LeaderEpoch,
}

/// The log of a removed replica.
#[derive(Clone, Debug)]
struct RemovedLog {
    topic_id: TopicId,
    partition: TopicPartition,
    high_watermark: Offset,
    /// It was kept only for the comparison.
    is_disposable: bool,
    /// They are read once.
    records: Option<StrayRecords>,
}

#[derive(Clone, Debug)]
enum State {
    /// It waits for the comparison with the leader.
    Unchecked(RemovedLog),
    /// It has records that the leader lacks.
    OnlyCopy(Box<Problem>),
    Settled,
}

/// The strays, by their paths. The lock is not held while a disk or the network is used.
#[derive(Debug, Default)]
pub(super) struct RemovedReplicas(Mutex<BTreeMap<PathBuf, State>>);

impl RemovedReplicas {
    /// One for each stray with records that the leader lacks.
    pub(super) fn problems(&self) -> Vec<Problem> {
        let problem = |state: &State| match state {
            State::OnlyCopy(problem) => Some(Problem::clone(problem)),
            State::Unchecked(_) | State::Settled => None,
        };
        lock(&self.0).values().filter_map(problem).collect()
    }
}

/// Whether `broker` was in sync right up to its removal. The removal takes one leader epoch, and an election another.
fn is_handed_over(
    before: &PartitionRegistration,
    after: &PartitionRegistration,
    broker: BrokerId,
) -> bool {
    before.has_leader()
        && before.isr.contains(&broker)
        && after.leader_epoch.0 - before.leader_epoch.0 <= 1
}

impl PartitionManager {
    /// Remove this broker's replica of a partition that still exists. `old` and `before` are from the previous metadata.
    pub(super) fn remove_replica(
        &self,
        (topic, index): (&TopicImage, PartitionIndex),
        old: Option<&Topic>,
        before: Option<&PartitionRegistration>,
        image: &MetadataImage,
    ) {
        let id = TopicPartition {
            topic: topic.name().to_string(),
            partition: index,
        };
        let log = self.logs.get(&id);
        let truncated = log.and_then(|log| self.logs.kept_tail(&log).ok().flatten());
        let is_handed_over = (before.zip(topic.partition(index)))
            .is_some_and(|(before, after)| is_handed_over(before, after, self.config.node_id()));
        let is_in_doubt = stale_elr::may_be_stale(image, &self.config)
            && (!is_handed_over || truncated.is_some());
        if !is_in_doubt && truncated != Some(TailKind::Committed) {
            return self.delete_log(topic.name(), index);
        }
        self.offline.remove(&id);
        self.missing.forget(&id);
        let partition = old.and_then(|old| old.replica(index).ok());
        let high_watermark = partition.map(|it| it.offsets().high_watermark);
        match self.logs.keep_removed(&id, high_watermark) {
            Ok(Some((path, high_watermark))) => {
                ottla_runtime::info!(partition = %id, dir = %path.display(), "keeping the log of a removed replica until the leader confirms that it has the records");
                let log = RemovedLog {
                    topic_id: topic.id(),
                    partition: id,
                    high_watermark: high_watermark.unwrap_or(Offset(0)),
                    is_disposable: true,
                    records: None,
                };
                lock(&self.removed.0).insert(path, State::Unchecked(log));
            }
            Ok(None) => {}
            Err(error) => {
                ottla_runtime::error!(partition = %id, %error, "cannot rename the log of a removed replica as a stray");
            }
        }
    }

    /// Compare the logs of removed replicas with those of their leaders. `ask` returns the end offset of the epoch, or
    /// `None` if the leader does not answer. This blocks, and is to be called every second.
    pub fn check_removed_replicas(
        &self,
        image: &MetadataImage,
        ask: &dyn Fn(EpochQuery<'_>) -> Option<Offset>,
    ) {
        if !self.is_loaded() {
            return;
        }
        self.adopt_strays(image);
        let unchecked = |(path, state): (&PathBuf, &State)| match state {
            State::Unchecked(log) => Some((path.clone(), log.clone())),
            State::OnlyCopy(_) | State::Settled => None,
        };
        let due = Vec::from_iter(lock(&self.removed.0).iter().filter_map(unchecked));
        let mut has_changed = false;
        for (path, log) in due {
            let is_new = log.is_disposable && log.records.is_none();
            let state = self.compare_with_leader(&path, log, image, ask);
            has_changed |= is_new || !matches!(state, State::Unchecked(_));
            lock(&self.removed.0).insert(path, state);
        }
        if has_changed {
            self.strays.find(&self.logs);
        }
    }

    /// Take on the strays whose partitions are known, and forget those that are gone.
    fn adopt_strays(&self, image: &MetadataImage) {
        let strays = self.strays.list();
        let mut states = lock(&self.removed.0);
        // The list is sorted. It lacks a new stray until that was looked at once.
        states.retain(|path, state| {
            strays.binary_search_by_key(&path, |it| &it.path).is_ok()
                || matches!(state, State::Unchecked(log) if log.is_disposable && log.records.is_none())
        });
        let unknown = Vec::from_iter(strays.iter().filter(|it| !states.contains_key(&it.path)));
        drop(states);
        for stray in unknown {
            let noted = self.logs.stray_high_watermark(&stray.path);
            let noted = noted.or_else(|| {
                let partition = TopicPartition {
                    topic: image.topics.get(stray.topic_id?)?.name().to_string(),
                    partition: stray.partition_index()?,
                };
                Some((partition, ASSUMED_HIGH_WATERMARK))
            });
            let state = match stray.topic_id.zip(noted) {
                Some((topic_id, (partition, high_watermark))) => State::Unchecked(RemovedLog {
                    topic_id,
                    partition,
                    high_watermark,
                    is_disposable: false,
                    records: None,
                }),
                None => State::Settled,
            };
            (lock(&self.removed.0).entry(stray.path.clone())).or_insert(state);
        }
    }

    fn compare_with_leader(
        &self,
        path: &Path,
        mut log: RemovedLog,
        image: &MetadataImage,
        ask: &dyn Fn(EpochQuery<'_>) -> Option<Offset>,
    ) -> State {
        let topic = image.topics.get(log.topic_id);
        let Some(known) = topic.and_then(|it| it.partition(log.partition.partition)) else {
            // The topic has been deleted since the replica was removed.
            if image.topics.removed.all_ids().any(|id| id == log.topic_id) {
                self.dispose_of(path, &log, None);
            }
            return State::Settled;
        };
        let records = match log
            .records
            .map_or_else(|| self.logs.stray_records(path), Ok)
        {
            Ok(records) => records,
            Err(error) => {
                ottla_runtime::warn!(dir = %path.display(), %error, "cannot compare a stray with the log of the leader");
                return State::Settled;
            }
        };
        log.records = Some(records);
        if let Some((epoch, end)) = records.end {
            let query = EpochQuery {
                partition: &log.partition,
                leader: known.leader,
                leader_epoch: known.leader_epoch,
                epoch,
            };
            let answer = (image.cluster.is_active(known.leader)).then(|| ask(query));
            let Some(leader_end) = answer.flatten() else {
                return State::Unchecked(log);
            };
            if leader_end < end {
                let kind = if leader_end < log.high_watermark {
                    TailKind::Committed
                } else {
                    TailKind::Doubtful
                };
                let kind = records.truncated.map_or(kind, |it| it.max(kind));
                let from = records.truncated.is_none().then_some(leader_end);
                return only_copy(path, &log.partition, kind, from);
            }
        }
        self.dispose_of(path, &log, records.truncated);
        (records.truncated).map_or(State::Settled, |kind| {
            only_copy(path, &log.partition, kind, None)
        })
    }

    /// Delete a log that was kept only for the comparison.
    fn dispose_of(&self, path: &Path, log: &RemovedLog, truncated: Option<TailKind>) {
        if !log.is_disposable {
            return;
        }
        if truncated.is_none() {
            let stray = Stray {
                path: path.to_owned(),
                topic_id: Some(log.topic_id),
                bytes: 0,
            };
            self.logs.delete_stray(stray, self.now());
        } else if let Err(error) = self.logs.delete_stray_segments(path) {
            ottla_runtime::warn!(dir = %path.display(), %error, "cannot delete the segments of a removed replica");
        }
    }
}

/// The state of a stray with records that the leader lacks: those of its log `from` an offset on, or else truncated ones.
fn only_copy(
    path: &Path,
    partition: &TopicPartition,
    kind: TailKind,
    from: Option<Offset>,
) -> State {
    let (kind, what) = match kind {
        TailKind::Committed => (Kind::RecordsRemoved, "committed records"),
        TailKind::Doubtful => (Kind::RecordsSetAside, "possibly committed records"),
    };
    let dir = path.display().to_string();
    let text = format!("{dir} has {what} of {partition} that its leader lacks");
    ottla_runtime::warn!("{text}");
    let topic = argument(&partition.topic, "TOPIC");
    let from = from.map_or_else(String::new, |offset| format!(" --from-offset {offset}"));
    let advice = format!(
        "This may be their only copy. `ottla restore FOLDER --topic {topic} --append{from}` writes them to the topic again. Delete the folder afterwards."
    );
    let problem = Problem::new(kind, Subject::Directory(dir), text);
    State::OnlyCopy(Box::new(problem.with_advice(advice)))
}
