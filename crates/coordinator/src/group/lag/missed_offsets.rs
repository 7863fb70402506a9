//! The offsets that were deleted before a group had committed them.
//!
//! A running consumer soon commits another offset, which would hide what it has missed. So the coordinator compares committed
//! offsets with the starts of the logs regularly, and also those that a commit is about to replace. It remembers the result
//! for a day after the group has moved on.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use ottla_protocol::ids::{Offset, PartitionIndex, Timestamp, TopicId};
use ottla_storage::lock::lock;
use tokio::time::Instant;

use super::{Leaders, sample_shards};
use crate::group::coordinator::GroupCoordinator;
use crate::group::sample::GroupView;
use crate::group::steps::step;

/// How long a gap is reported after the group has moved past it, in ms.
const MEMORY_MS: i64 = 24 * 3_600_000;
/// Maximum number of lines that one pass over all groups logs. The next pass continues.
const MAX_LINES: usize = 100;

/// What a group has missed in one partition.
#[derive(Clone, Copy, Debug, Default)]
struct Gap {
    offsets: i64,
    /// The log start offset up to which they are counted.
    until: Offset,
    /// When the committed offset was last seen below the log start offset.
    seen_ms: i64,
    is_logged: bool,
}

impl Gap {
    /// The group has committed an offset below `start`. Each offset counts once.
    fn extend(&mut self, committed: Offset, start: Offset, now: Timestamp) {
        self.seen_ms = now.0;
        if start > self.until {
            self.offsets += start.0 - committed.max(self.until).0;
            (self.until, self.is_logged) = (start, false);
        }
    }
}

type Gaps = BTreeMap<TopicId, BTreeMap<PartitionIndex, Gap>>;

/// The gaps of the groups that this broker coordinates, usually none.
#[derive(Default)]
pub(super) struct MissedOffsets {
    gaps: Mutex<HashMap<Arc<str>, Gaps>>,
}

/// The log start offsets of the partitions of a topic that have deleted records.
struct LogStarts {
    name: Arc<str>,
    id: TopicId,
    starts: Vec<(PartitionIndex, Offset)>,
}

fn sum(gaps: &BTreeMap<PartitionIndex, Gap>) -> i64 {
    (gaps.values()).fold(0, |sum, gap| gap.offsets.saturating_add(sum))
}

impl Leaders {
    /// How many offsets a group has missed in each topic in which it has missed some.
    pub fn missed_by(&self, group: &GroupView) -> BTreeMap<Arc<str>, i64> {
        self.find_gaps(group);
        let image = self.metadata.cache.image();
        let all = lock(&self.missed.gaps);
        let topics = all.get(&group.id).into_iter().flatten();
        topics
            .filter_map(|(id, gaps)| Some((Arc::clone(image.topics.get(*id)?.name()), sum(gaps))))
            .collect()
    }

    fn has_seen_deletions(&self) -> bool {
        (self.partitions.replica_context().deletions).load(Ordering::Acquire) > 0
    }

    /// Look for missed offsets before a commit of `group` for these partitions hides them. Only their offsets are read, and
    /// only if a replica on this broker knows of deleted records.
    pub async fn before_commit(
        self: &Arc<Self>,
        coordinator: &GroupCoordinator,
        group: &str,
        topics: &[(&str, Vec<(i32, i64)>)],
    ) {
        if !self.has_seen_deletions() {
            return;
        }
        let topics = Vec::from_iter(
            (topics.iter()).filter_map(|(name, partitions)| self.log_starts(name, partitions)),
        );
        if topics.is_empty() {
            return;
        }
        let leaders = Arc::clone(self);
        let id = Arc::<str>::from(group);
        let inspected = coordinator.inspect(group, move |shard| {
            let Some(offsets) = shard.offsets().for_group(&id) else {
                return;
            };
            for topic in topics {
                let Some(of_topic) = offsets.get(&topic.name) else {
                    continue;
                };
                for (index, start) in topic.starts {
                    // The offset may be that of an earlier topic with the same name.
                    let committed = (of_topic.get(&index.0))
                        .filter(|it| [topic.id, TopicId::ZERO].contains(&it.topic_id));
                    if let Some(committed) = committed {
                        leaders.compare(&id, topic.id, index, committed.offset, start);
                    }
                }
            }
        });
        inspected.await;
    }

    /// `None` if none of these partitions is known to have deleted records.
    fn log_starts(&self, name: &str, partitions: &[(i32, i64)]) -> Option<LogStarts> {
        let topic = self.partitions.topic(name)?;
        let starts = partitions
            .iter()
            .map(|(index, _)| PartitionIndex(*index))
            .filter_map(|index| {
                let start = topic.replica(index).ok()?.leader_start_offset();
                (start > Offset(0)).then_some((index, start))
            });
        let starts = Vec::from_iter(starts);
        (!starts.is_empty()).then(|| LogStarts {
            name: Arc::clone(&topic.name),
            id: topic.id,
            starts,
        })
    }

    /// Look for missed offsets in all groups of `coordinator`, and log the new ones. Other groups are forgotten.
    pub async fn log_missed_offsets(&self, coordinator: &GroupCoordinator) {
        let shards = sample_shards(coordinator).await.into_iter().flatten();
        let groups: Vec<_> = shards.flat_map(|shard| shard.groups).collect();
        groups.iter().for_each(|group| self.find_gaps(group));
        let image = self.metadata.cache.image();
        let now = self.clock.now();
        let ids: HashSet<_> = groups.iter().map(|group| &group.id).collect();
        let mut lines = 0;
        lock(&self.missed.gaps).retain(|group, topics| {
            topics.retain(|id, gaps| {
                let Some(topic) = image.topics.get(*id) else {
                    return false;
                };
                gaps.retain(|_, gap| now.0.saturating_sub(gap.seen_ms) <= MEMORY_MS);
                if lines < MAX_LINES && gaps.values().any(|gap| !gap.is_logged) {
                    ottla_runtime::warn!(
                        group = &**group,
                        topic = &**topic.name(),
                        partitions = gaps.len(),
                        missed_offsets = sum(gaps),
                        "retention or DeleteRecords has overtaken the committed offset of a group"
                    );
                    gaps.values_mut().for_each(|gap| gap.is_logged = true);
                    lines += 1;
                }
                !gaps.is_empty()
            });
            !topics.is_empty() && ids.contains(group)
        });
    }

    fn find_gaps(&self, group: &GroupView) {
        let now = Instant::now();
        for of_topic in group.offsets.chunk_by(|a, b| a.0 == b.0) {
            let Some(topic) = self.partitions.topic(&of_topic[0].0) else {
                continue;
            };
            for (_, index, committed) in of_topic {
                let index = PartitionIndex(*index);
                let own = topic.replica(index).ok().map(|it| it.leader_start_offset());
                let reported = || {
                    self.remote
                        .get(&(Arc::clone(&group.id), topic.id, index), now)
                };
                let start = match topic.partition(index) {
                    Ok(_) => own,
                    Err(_) => own.max(reported().map(|lag| lag.start)),
                };
                if let Some(start) = start {
                    self.compare(&group.id, topic.id, index, *committed, start);
                }
            }
        }
    }

    /// Record a gap if the committed offset is below the log start offset.
    fn compare(
        &self,
        group: &Arc<str>,
        topic: TopicId,
        index: PartitionIndex,
        committed: Offset,
        start: Offset,
    ) {
        step();
        if (Offset(0)..start).contains(&committed) {
            let mut all = lock(&self.missed.gaps);
            let gaps = all.entry(Arc::clone(group)).or_default();
            let gap = gaps.entry(topic).or_default().entry(index).or_default();
            gap.extend(committed, start, self.clock.now());
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ResponseError;
    use ottla_protocol::messages::offset_commit_request::{
        OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    };
    use ottla_protocol::messages::{GroupId, OffsetCommitRequest, TopicName};

    use super::*;
    use crate::group::message::{GroupRequest, Origin};
    use crate::group::steps::STEPS;
    use ottla_config::BrokerConfig;
    use ottla_config::topic_name::OFFSETS_TOPIC;
    use ottla_controller::testing::service;
    use ottla_partition::testing::{Node, batch};
    use ottla_runtime::clock::SystemClock;
    use ottla_runtime::shutdown::Shutdown;

    /// Commit `offset` for the first `count` partitions of a topic, as the handler does.
    async fn commit(
        leaders: &Arc<Leaders>,
        groups: &GroupCoordinator,
        topic: &'static str,
        count: i32,
        offset: i64,
    ) {
        let partitions = (0..count).map(|index| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(index)
                .with_committed_offset(offset)
        });
        let offsets = OffsetCommitRequestTopic::default()
            .with_name(TopicName(topic.into()))
            .with_partitions(partitions.collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId("g".into()))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![offsets]);
        let origin = Origin {
            version: 3,
            client_id: "c".into(),
            client_host: "/127.0.0.1".into(),
        };
        let topics = [(topic, Vec::from_iter((0..count).map(|index| (index, 0))))];
        leaders.before_commit(groups, "g", &topics).await;
        let request = || GroupRequest::OffsetCommit(origin.clone(), request.clone());
        while groups.ask("g", request()).await == Err(ResponseError::CoordinatorLoadInProgress) {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn a_commit_after_a_deletion_visits_only_the_offsets_that_it_replaces() {
        let mut node = Node::new();
        let groups = Arc::new(GroupCoordinator::new(
            &BrokerConfig::default(),
            usize::MAX,
            &node.image,
            Arc::clone(&node.partitions),
            Arc::new(SystemClock),
            Shutdown::new(),
        ));
        node.publishers.push(groups.clone());
        for (topic, partitions) in [(OFFSETS_TOPIC, 1), ("other", 50), ("purged", 1)] {
            node.create_topic(topic, partitions);
        }
        let partitions = Arc::clone(&node.partitions);
        let leaders = Leaders::new(service(&[]), partitions, Arc::new(SystemClock), None);
        let leaders = Arc::new(leaders);
        commit(&leaders, &groups, "other", 50, 0).await;
        commit(&leaders, &groups, "purged", 1, 0).await;

        let topic = node.partitions.topic("purged").unwrap();
        let partition = Arc::clone(topic.partition(PartitionIndex(0)).unwrap());
        let now = node.partitions.now();
        partition.produce(batch(), None, false, now).unwrap();
        let epoch = partition.leader_epoch();
        let deleted = node
            .partitions
            .delete_records(&[(partition, Offset(1), epoch)]);
        assert!(deleted[0].is_ok());

        STEPS.set(0);
        commit(&leaders, &groups, "other", 50, 0).await;
        assert_eq!(STEPS.get(), 0);
        commit(&leaders, &groups, "purged", 1, 1).await;
        assert_eq!(STEPS.get(), 1);
        assert_eq!(sum(&lock(&leaders.missed.gaps)["g"][&topic.id]), 1);
    }

    #[test]
    fn each_missed_offset_counts_once() {
        let mut gap = Gap::default();
        // The fourth start is that of a new leader, which has deleted less.
        for (committed, start, missed) in
            [(3, 10, 7), (3, 10, 7), (3, 12, 9), (3, 11, 9), (20, 25, 14)]
        {
            gap.extend(Offset(committed), Offset(start), Timestamp(0));
            assert_eq!(gap.offsets, missed, "{committed} below {start}");
        }
    }
}
