//! The partitions whose progress the share coordinator stores for a group: which have state, and which are being created or
//! deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::ids::{Timestamp, TopicId};

use crate::group::records::{
    ShareGroupStatePartitionMetadataValue, TopicInfo, TopicPartitionsInfo,
};
use crate::group::topics::{Topic, Topics};
use crate::share::message::SharePartitionKey;

/// How long an initialization may take before it is repeated, ms (`group.share.initialize.retry.interval.ms`).
const RETRY_INTERVAL_MS: i64 = 30_000;

/// Partitions by topic.
pub(super) type Partitions = BTreeMap<TopicId, BTreeSet<i32>>;

/// Partitions whose state the share coordinator has to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitializeState {
    /// Group id.
    pub group: Arc<str>,
    /// The new state epoch.
    pub state_epoch: i32,
    /// The partitions with their start offsets; -1 if `share.auto.offset.reset` decides.
    pub partitions: Vec<(TopicId, i32, i64)>,
}

impl InitializeState {
    /// The partitions as the share coordinator knows them, with their start offsets.
    pub fn keys(&self) -> impl Iterator<Item = (SharePartitionKey, i64)> {
        self.partitions
            .iter()
            .map(|(topic_id, partition, start_offset)| {
                let key = SharePartitionKey {
                    group: Arc::clone(&self.group),
                    topic_id: *topic_id,
                    partition: *partition,
                };
                (key, *start_offset)
            })
    }
}

/// What the share coordinator has done for a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateChange {
    /// These partitions have state now, with this state epoch.
    Initialized(Vec<(TopicId, i32)>, i32),
    /// The state of these partitions could not be created.
    Failed(Vec<(TopicId, i32)>),
    /// The state of these topics was deleted, up to this state epoch.
    Deleted(Vec<TopicId>, i32),
}

/// Partitions of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) name: Arc<str>,
    pub(super) partitions: BTreeSet<i32>,
}

/// The progress that is stored for a group. It is written whole whenever it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// Partitions whose state is being created.
    pub(super) initializing: BTreeMap<TopicId, Entry>,
    /// Partitions that have state.
    pub(super) initialized: BTreeMap<TopicId, Entry>,
    /// Topics whose state is being deleted.
    pub(super) deleting: BTreeMap<TopicId, Arc<str>>,
}

impl Progress {
    /// The progress as a record.
    pub(super) fn record(&self) -> ShareGroupStatePartitionMetadataValue {
        let partitions = |topics: &BTreeMap<TopicId, Entry>| {
            let topics = topics.iter().map(|(topic_id, entry)| TopicPartitionsInfo {
                topic_id: *topic_id,
                topic_name: entry.name.to_string(),
                partitions: entry.partitions.iter().copied().collect(),
            });
            topics.collect()
        };
        let deleting = self.deleting.iter().map(|(topic_id, name)| TopicInfo {
            topic_id: *topic_id,
            topic_name: name.to_string(),
        });
        ShareGroupStatePartitionMetadataValue {
            initializing_topics: partitions(&self.initializing),
            initialized_topics: partitions(&self.initialized),
            deleting_topics: deleting.collect(),
        }
    }

    /// The progress in a record.
    pub(super) fn from_record(value: ShareGroupStatePartitionMetadataValue) -> Self {
        let entries = |topics: Vec<TopicPartitionsInfo>| {
            let topics = topics.into_iter().map(|topic| {
                let entry = Entry {
                    name: topic.topic_name.into(),
                    partitions: topic.partitions.into_iter().collect(),
                };
                (topic.topic_id, entry)
            });
            topics.collect::<BTreeMap<_, _>>()
        };
        let deleting = value.deleting_topics.into_iter();
        Self {
            initializing: entries(value.initializing_topics),
            initialized: entries(value.initialized_topics),
            deleting: deleting
                .map(|topic| (topic.topic_id, topic.topic_name.into()))
                .collect::<BTreeMap<_, _>>(),
        }
    }

    /// The partitions of these topics without state. Partitions whose initialization began a while ago, at `since`, count
    /// as such again.
    pub(super) fn missing(
        &self,
        topics: impl Iterator<Item = Topic>,
        since: Option<Timestamp>,
        now: Timestamp,
    ) -> Vec<(Topic, BTreeSet<i32>)> {
        let is_current = since.is_some_and(|since| now.0 - since.0 < RETRY_INTERVAL_MS);
        let known = |entries: &BTreeMap<TopicId, Entry>, topic: &Topic, index: i32| {
            (entries.get(&topic.id)).is_some_and(|entry| entry.partitions.contains(&index))
        };
        let missing = topics.map(|topic| {
            let is_missing = |index: &i32| {
                let initializes = is_current && known(&self.initializing, &topic, *index);
                !initializes && !known(&self.initialized, &topic, *index)
            };
            let indexes = (0..topic.partitions).filter(is_missing).collect();
            (topic, indexes)
        });
        missing
            .filter(|(_, indexes): &(_, BTreeSet<i32>)| !indexes.is_empty())
            .collect()
    }

    /// Begin to initialize partitions of a topic.
    pub(super) fn begin(&mut self, topic: &Topic, partitions: impl IntoIterator<Item = i32>) {
        self.deleting.remove(&topic.id);
        add(&mut self.initializing, topic.id, &topic.name, partitions);
    }

    /// Apply what the share coordinator has done. `epoch` is the group epoch, with which partitions are initialized.
    pub(super) fn apply(&mut self, change: &StateChange, epoch: i32, topics: &dyn Topics) {
        match change {
            // This was for an earlier group with the same id, and may have replaced the state of this one.
            StateChange::Initialized(partitions, state_epoch) if epoch < *state_epoch => {
                for (topic, index) in partitions {
                    remove(&mut self.initialized, *topic, *index);
                    remove(&mut self.initializing, *topic, *index);
                }
            }
            StateChange::Initialized(partitions, _) => {
                for (topic, index) in partitions {
                    // A topic that was deleted in the meantime has no state.
                    if let Some(topic) = topics.by_id(*topic) {
                        add(&mut self.initialized, topic.id, &topic.name, [*index]);
                    }
                    remove(&mut self.initializing, *topic, *index);
                }
            }
            StateChange::Failed(partitions) => {
                for (topic, index) in partitions {
                    remove(&mut self.initializing, *topic, *index);
                }
            }
            // Somebody may have set the offsets again during the deletion, but only a new epoch protects them.
            StateChange::Deleted(topics, state_epoch) if epoch <= *state_epoch => {
                self.forget(topics)
            }
            StateChange::Deleted(topics, _) => {
                // A late initialization can have succeeded just before its state was deleted.
                let not_begun_again = topics.iter().filter(|it| self.deleting.contains_key(it));
                self.forget(&not_begun_again.copied().collect::<Vec<_>>());
            }
        }
    }

    /// Forget topics that no longer exist.
    pub(super) fn forget(&mut self, deleted: &[TopicId]) {
        self.initializing
            .retain(|topic, _| !deleted.contains(topic));
        self.initialized.retain(|topic, _| !deleted.contains(topic));
        self.deleting.retain(|topic, _| !deleted.contains(topic));
    }

    /// Begin to delete the state of a topic. Returns its partitions.
    pub(super) fn begin_deletion(&mut self, topic: TopicId, topics: &dyn Topics) -> BTreeSet<i32> {
        let mut partitions = BTreeSet::new();
        for entries in [&mut self.initialized, &mut self.initializing] {
            if let Some(entry) = entries.remove(&topic) {
                partitions.extend(entry.partitions);
                self.deleting.insert(topic, entry.name);
            }
        }
        // A deletion that was interrupted is repeated.
        if let Some(topic) = topics
            .by_id(topic)
            .filter(|topic| self.deleting.contains_key(&topic.id))
        {
            partitions.extend(0..topic.partitions);
        }
        partitions
    }

    /// The topics that have state, or may have it.
    pub(super) fn topics(&self) -> BTreeSet<TopicId> {
        let partitions = self.initialized.keys().chain(self.initializing.keys());
        partitions.chain(self.deleting.keys()).copied().collect()
    }

    /// The partitions that have state.
    pub(super) fn initialized(&self) -> Partitions {
        let entries = self.initialized.iter();
        entries
            .map(|(topic, entry)| (*topic, entry.partitions.clone()))
            .collect::<BTreeMap<_, _>>()
    }
}

fn add(
    entries: &mut BTreeMap<TopicId, Entry>,
    topic: TopicId,
    name: &Arc<str>,
    partitions: impl IntoIterator<Item = i32>,
) {
    let entry = entries.entry(topic).or_insert_with(|| Entry {
        name: Arc::clone(name),
        partitions: BTreeSet::new(),
    });
    entry.partitions.extend(partitions);
}

fn remove(entries: &mut BTreeMap<TopicId, Entry>, topic: TopicId, index: i32) {
    if let Some(entry) = entries.get_mut(&topic) {
        entry.partitions.remove(&index);
        if entry.partitions.is_empty() {
            entries.remove(&topic);
        }
    }
}
