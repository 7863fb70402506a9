//! Committed offsets: storage, OffsetCommit and OffsetFetch.
//!
//! Offsets committed in a transaction stay pending until its marker is written. They then become visible, unless a
//! later commit of the same partition is already in the log (`OffsetMetadataManager`).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{Offset, ProducerId, Timestamp, TopicId};
use ottla_protocol::kafka_protocol::protocol::Message;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use ottla_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse, TopicName};

pub(super) use super::committed_offset::CommittedOffset;
use super::config::GroupConfig;
use super::open_transactions::OpenTransactions;
use super::outdated_offsets::{outdated_in, parked_name, without_outdated};
use super::records::{GroupRecord, OffsetCommitKey, OffsetCommitValue};
use super::shard_state::text;
use super::topics::Topics;
use ottla_metadata::response_budget::ResponseBudget;

/// The memory of a group in a map of offsets, with the first node of its topics, bytes.
const GROUP_BYTES: usize = 1280;
/// The memory of a topic in the offsets of a group, with the first node of its partitions, bytes.
const TOPIC_BYTES: usize = 1152;
/// The memory of an offset with metadata of up to [`USUAL_METADATA`], bytes.
const OFFSET_BYTES: usize = 256;
/// Metadata counts at least this much, so that usual metadata can change when memory is short, bytes.
const USUAL_METADATA: usize = 32;

/// An offset that a client wants to commit, as far as its size depends on it.
#[derive(Clone, Copy, Debug)]
pub(super) struct NewOffset<'a> {
    pub(super) topic: &'a str,
    pub(super) partition: i32,
    pub(super) metadata: &'a str,
}

impl<'a> NewOffset<'a> {
    /// The offset that a record commits.
    pub(super) fn from_record(record: &'a GroupRecord) -> Option<Self> {
        let GroupRecord::OffsetCommit(key, Some(value)) = record else {
            return None;
        };
        Some(Self {
            topic: &key.topic,
            partition: key.partition,
            metadata: &value.metadata,
        })
    }
}

/// Offsets by topic and partition.
pub(super) type TopicOffsets = BTreeMap<Arc<str>, BTreeMap<i32, CommittedOffset>>;

/// The committed offsets of all groups in a shard.
#[derive(Debug, Default, PartialEq)]
pub struct Offsets {
    by_group: HashMap<Arc<str>, TopicOffsets>,
    /// Offsets of open transactions, by producer and group.
    pending: BTreeMap<i64, HashMap<Arc<str>, TopicOffsets>>,
    /// The same by partition.
    open: OpenTransactions,
    /// The memory of all of them.
    bytes: usize,
}

impl Offsets {
    /// The memory of all committed and pending offsets, bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// At most how many more bytes the group's offsets take after a commit.
    pub(super) fn growth<'a>(
        &self,
        group: &str,
        offsets: impl IntoIterator<Item = NewOffset<'a>>,
    ) -> usize {
        growth(group, self.by_group.get(group), offsets)
    }

    /// As [`Self::growth`], while the producer's transaction is open.
    pub(super) fn pending_growth<'a>(
        &self,
        producer: ProducerId,
        group: &str,
        offsets: impl IntoIterator<Item = NewOffset<'a>>,
    ) -> usize {
        let pending = self.pending.get(&producer.0);
        growth(group, pending.and_then(|groups| groups.get(group)), offsets)
    }

    /// The producers whose open transactions have committed an offset for the partition.
    pub(super) fn pending_of(
        &self,
        group: &str,
        topic: &str,
        partition: i32,
    ) -> impl Iterator<Item = ProducerId> {
        let producers = self.open.producers((group, topic, partition));
        producers.map(ProducerId)
    }

    /// The committed offsets of a group.
    pub fn for_group(&self, group: &str) -> Option<&TopicOffsets> {
        self.by_group.get(group)
    }

    /// The groups that have committed offsets in a topic.
    pub(super) fn groups_in(&self, topic: &str) -> impl Iterator<Item = &Arc<str>> {
        let groups = self.by_group.iter();
        groups.filter_map(move |(id, topics)| topics.contains_key(topic).then_some(id))
    }

    /// The committed offset of one partition.
    pub fn get(&self, group: &str, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        self.by_group.get(group)?.get(topic)?.get(&partition)
    }

    /// Number of committed offsets.
    pub fn len(&self) -> usize {
        let topics = self.by_group.values().flat_map(BTreeMap::values);
        topics.map(BTreeMap::len).sum()
    }

    /// Whether there are no committed offsets.
    pub fn is_empty(&self) -> bool {
        self.by_group.is_empty()
    }

    /// Whether an open transaction has committed an offset for the partition.
    pub fn is_pending(&self, group: &str, topic: &str, partition: i32) -> bool {
        self.pending_of(group, topic, partition).next().is_some()
    }

    /// Whether an open transaction has committed an offset for the group.
    pub(crate) fn has_open_transaction(&self, group: &str) -> bool {
        self.open.partitions(group).next().is_some()
    }

    /// The partitions for which the group has a committed or pending offset.
    pub fn partitions(&self, group: &str) -> BTreeSet<(Arc<str>, i32)> {
        (self.by_group.get(group).into_iter().flatten())
            .flat_map(|(topic, partitions)| partitions.keys().map(move |index| (topic, *index)))
            .chain(self.open.partitions(group))
            .map(|(topic, index)| (Arc::clone(topic), index))
            .collect()
    }

    /// The groups and partitions with committed or pending offsets for a topic.
    pub fn for_topic(&self, topic: &str) -> BTreeSet<(Arc<str>, i32)> {
        let pending = self.pending.values().flatten();
        let groups = self.by_group.iter().chain(pending);
        groups
            .filter_map(|(group, topics)| Some((group, topics.get(topic)?)))
            .flat_map(|(group, partitions)| {
                partitions.keys().map(|index| (Arc::clone(group), *index))
            })
            .collect()
    }

    /// Apply an offset commit from the log.
    pub fn replay(
        &mut self,
        position: Offset,
        producer_id: ProducerId,
        key: &OffsetCommitKey,
        value: OffsetCommitValue,
    ) {
        let committed = CommittedOffset {
            offset: Offset(value.offset),
            leader_epoch: value.leader_epoch,
            metadata: value.metadata.into(),
            committed_at: Timestamp(value.commit_timestamp),
            expires_at: Some(Timestamp(value.expire_timestamp)).filter(|at| *at != Timestamp::NONE),
            topic_id: value.topic_id,
            position,
        };
        let at = (&*key.group, &*key.topic, key.partition);
        let groups = match producer_id {
            ProducerId::NONE => &mut self.by_group,
            ProducerId(id) => self.pending.entry(id).or_default(),
        };
        put(groups, at, committed, &mut self.bytes);
        if producer_id != ProducerId::NONE
            && let Some((group, topics)) = groups.get_key_value(&*key.group)
            && let Some((topic, _)) = topics.get_key_value(&*key.topic)
        {
            self.open.insert(group, topic, key.partition, producer_id.0);
        }
    }

    /// Apply a tombstone from the log, which also deletes pending offsets of open transactions.
    pub(crate) fn replay_tombstone(&mut self, key: &OffsetCommitKey) {
        self.bytes -= remove(&mut self.by_group, key);
        let at = (&*key.group, &*key.topic, key.partition);
        for producer in Vec::from_iter(self.open.producers(at)) {
            self.open.remove(at, producer);
            if let Entry::Occupied(mut groups) = self.pending.entry(producer) {
                self.bytes -= remove(groups.get_mut(), key);
                if groups.get().is_empty() {
                    groups.remove();
                }
            }
        }
    }

    /// Apply a transaction marker from the log.
    pub(crate) fn replay_end_transaction(&mut self, producer_id: ProducerId, committed: bool) {
        let Some(groups) = self.pending.remove(&producer_id.0) else {
            return;
        };
        for (group, topics) in groups {
            self.bytes -= group_bytes(&group);
            for (topic, partitions) in topics {
                self.bytes -= topic_bytes(&topic);
                for (partition, offset) in partitions {
                    self.bytes -= offset_bytes(&group, &topic, &offset.metadata);
                    let at = (&*group, &*topic, partition);
                    self.open.remove(at, producer_id.0);
                    let current = self.get(&group, &topic, partition);
                    if committed && current.is_none_or(|current| current.position < offset.position)
                    {
                        put(&mut self.by_group, at, offset, &mut self.bytes);
                    }
                }
            }
        }
    }

    /// Handle OffsetFetch, without the offsets that are outdated according to `cluster`. An unknown group has no
    /// offsets, which is not an error.
    pub(super) fn fetch(
        &self,
        cluster: &dyn Topics,
        request: &OffsetFetchRequestGroup,
        require_stable: bool,
        mut budget: ResponseBudget,
    ) -> Result<OffsetFetchResponseGroup, ResponseError> {
        let group: &str = &request.group_id;
        let look_up = |topic: &str, partition: i32| {
            if require_stable && self.is_pending(group, topic, partition) {
                let code = ResponseError::UnstableOffsetCommit.code();
                return no_offset(partition).with_error_code(code);
            }
            let committed = self.get(group, topic, partition);
            let committed = committed.filter(|committed| !outdated_in(cluster, topic)(committed));
            // The offsets of an undeleted topic stay parked until the write that moves them back succeeds.
            let parked = || {
                let id = cluster.by_name(topic)?.id;
                self.get(group, &parked_name(topic, id), partition)
            };
            match committed.or_else(parked) {
                None => no_offset(partition),
                Some(committed) => OffsetFetchResponsePartitions::default()
                    .with_partition_index(partition)
                    .with_committed_offset(committed.offset.0)
                    .with_committed_leader_epoch(committed.leader_epoch)
                    .with_metadata(Some(text(&committed.metadata))),
            }
        };
        let version = OffsetFetchResponsePartitions::VERSIONS.max;
        let mut fetch_partition =
            |topic: &str, partition| budget.put(version, || look_up(topic, partition));
        let topic = |name: TopicName, partitions: Vec<OffsetFetchResponsePartitions>| {
            OffsetFetchResponseTopics::default()
                .with_name(name)
                .with_partitions(partitions)
        };
        let topics = match &request.topics {
            Some(topics) => (topics.iter())
                .map(|requested| {
                    let indexes = requested.partition_indexes.iter();
                    let partitions = indexes.map(|index| fetch_partition(&requested.name, *index));
                    Ok(topic(
                        requested.name.clone(),
                        partitions.collect::<Result<_, _>>()?,
                    ))
                })
                .collect::<Result<_, _>>()?,
            None => (self.by_group.get(group).into_iter().flatten())
                .filter(|(name, all)| without_outdated(cluster, name, all).next().is_some())
                .map(|(name, all)| {
                    let current = without_outdated(cluster, name, all);
                    let partitions = current.map(|(index, _)| fetch_partition(name, *index));
                    Ok(topic(
                        text(name).into(),
                        partitions.collect::<Result<_, _>>()?,
                    ))
                })
                .collect::<Result<_, _>>()?,
        };
        Ok(OffsetFetchResponseGroup::default()
            .with_group_id(request.group_id.clone())
            .with_topics(topics))
    }
}

fn no_offset(partition: i32) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions::default()
        .with_partition_index(partition)
        .with_committed_offset(-1)
        .with_committed_leader_epoch(-1)
        .with_metadata(Some(text("")))
}

fn group_bytes(group: &str) -> usize {
    GROUP_BYTES + 2 * group.len()
}

fn topic_bytes(topic: &str) -> usize {
    TOPIC_BYTES + 2 * topic.len()
}

/// The names count for each offset, because its tombstone and its metrics have copies of them.
fn offset_bytes(group: &str, topic: &str, metadata: &str) -> usize {
    let metadata = metadata.len().saturating_sub(USUAL_METADATA);
    OFFSET_BYTES + group.len() + topic.len() + metadata + metadata / 4
}

fn growth<'a>(
    group: &str,
    topics: Option<&TopicOffsets>,
    offsets: impl IntoIterator<Item = NewOffset<'a>>,
) -> usize {
    let (mut more, mut last_topic) = (0, None);
    for new in offsets {
        let partitions = topics.and_then(|topics| topics.get(new.topic));
        if partitions.is_none() && last_topic.replace(new.topic) != Some(new.topic) {
            more += topic_bytes(new.topic);
        }
        let old = partitions.and_then(|partitions| partitions.get(&new.partition));
        let old = old.map_or(0, |old| offset_bytes(group, new.topic, &old.metadata));
        more += offset_bytes(group, new.topic, new.metadata).saturating_sub(old);
    }
    match topics.is_none() && more > 0 {
        true => more + group_bytes(group),
        false => more,
    }
}

/// Store the offset of a group in a partition of a topic, and update `bytes`.
fn put(
    groups: &mut HashMap<Arc<str>, TopicOffsets>,
    (group, topic, partition): (&str, &str, i32),
    committed: CommittedOffset,
    bytes: &mut usize,
) {
    // Look up the names before copying them: a group keeps committing the same partitions.
    if !groups.contains_key(group) {
        groups.insert(group.into(), TopicOffsets::new());
        *bytes += group_bytes(group);
    }
    let Some(topics) = groups.get_mut(group) else {
        return;
    };
    *bytes += offset_bytes(group, topic, &committed.metadata);
    match topics.get_mut(topic) {
        Some(partitions) => {
            if let Some(old) = partitions.insert(partition, committed) {
                *bytes -= offset_bytes(group, topic, &old.metadata);
            }
        }
        None => {
            topics.insert(
                topic.into(),
                [(partition, committed)]
                    .into_iter()
                    .collect::<BTreeMap<_, _>>(),
            );
            *bytes += topic_bytes(topic);
        }
    }
}

/// Remove an offset, and return the bytes that this frees.
fn remove(groups: &mut HashMap<Arc<str>, TopicOffsets>, key: &OffsetCommitKey) -> usize {
    let Some(topics) = groups.get_mut(&*key.group) else {
        return 0;
    };
    let mut freed = 0;
    if let Some(partitions) = topics.get_mut(&*key.topic) {
        if let Some(old) = partitions.remove(&key.partition) {
            freed += offset_bytes(&key.group, &key.topic, &old.metadata);
        }
        if partitions.is_empty() {
            topics.remove(&*key.topic);
            freed += topic_bytes(&key.topic);
        }
    }
    if topics.is_empty() {
        groups.remove(&*key.group);
        freed += group_bytes(&key.group);
    }
    freed
}

/// The partitions of an OffsetCommit.
pub(super) fn partitions(request: &OffsetCommitRequest) -> impl Iterator<Item = (&str, i32)> {
    let topics = request.topics.iter();
    topics.flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|partition| (&**topic.name, partition.partition_index))
    })
}

/// The records and the response of a valid OffsetCommit.
pub(super) fn commit(
    config: &GroupConfig,
    now: Timestamp,
    request: &OffsetCommitRequest,
) -> (Vec<GroupRecord>, OffsetCommitResponse) {
    let expires_at = match request.retention_time_ms {
        -1 => Timestamp::NONE,
        retention_ms => Timestamp(now.0.saturating_add(retention_ms)),
    };
    let mut records = Vec::new();
    let mut respond = |topic: &OffsetCommitRequestTopic,
                       partition: &OffsetCommitRequestPartition| {
        let metadata = partition.committed_metadata.as_deref().unwrap_or_default();
        let error = match is_too_long(metadata, config.offset_metadata_max) {
            true => ResponseError::OffsetMetadataTooLarge.code(),
            false => 0,
        };
        if error == 0 {
            let key = OffsetCommitKey {
                group: request.group_id.to_string(),
                topic: topic.name.to_string(),
                partition: partition.partition_index,
            };
            let value = OffsetCommitValue {
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: metadata.to_owned(),
                commit_timestamp: now.0,
                expire_timestamp: expires_at.0,
                topic_id: TopicId(topic.topic_id),
            };
            records.push(GroupRecord::OffsetCommit(key, Some(value)));
        }
        OffsetCommitResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_error_code(error)
    };
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter();
        let partitions = partitions
            .map(|partition| respond(topic, partition))
            .collect();
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions)
    });
    let response = OffsetCommitResponse::default().with_topics(topics.collect());
    (records, response)
}

/// Java counts UTF-16 code units, and no string has more of them than UTF-8 bytes.
pub(super) fn is_too_long(metadata: &str, max: usize) -> bool {
    metadata.len() > max && metadata.encode_utf16().count() > max
}

/// An OffsetCommit response with the same error for every partition.
pub(super) fn commit_error_response(
    request: &OffsetCommitRequest,
    error: ResponseError,
) -> OffsetCommitResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            OffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(error.code())
        });
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect())
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}

/// The tombstone that deletes a committed offset.
pub(super) fn tombstone(group: &str, topic: &str, partition: i32) -> GroupRecord {
    let key = OffsetCommitKey {
        group: group.to_owned(),
        topic: topic.to_owned(),
        partition,
    };
    GroupRecord::OffsetCommit(key, None)
}
