//! The offsets that were deleted before a group had committed them.
//!
//! A running consumer soon commits another offset, which would hide what it has missed. So the coordinator compares committed
//! offsets with the starts of the logs regularly, and also before the first commit after a deletion. It remembers the result
//! for a day after the group has moved on.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use ottla_protocol::ids::{Offset, PartitionIndex, Timestamp, TopicId};
use tokio::time::Instant;

use super::{Leaders, TIMEOUT, sample, sample_shards};
use crate::coordinator::group::coordinator::GroupCoordinator;
use crate::coordinator::group::sample::GroupView;
use crate::lock::lock;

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
    /// For each shard, the number of deletions when its groups were last compared.
    compared_at: Mutex<HashMap<usize, u64>>,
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

    /// Look for missed offsets before a commit of `group` hides them. That costs nothing unless records were just deleted.
    pub async fn before_commit(&self, coordinator: &GroupCoordinator, group: &str) {
        let deletions = (self.partitions.replica_context().deletions).load(Ordering::Acquire);
        let Some(shard) = coordinator.shard_of(group).filter(|_| deletions > 0) else {
            return;
        };
        let compared_at = lock(&self.missed.compared_at).insert(shard, deletions);
        if compared_at != Some(deletions)
            && let Some(sample) = sample(coordinator, shard, Instant::now() + TIMEOUT).await
        {
            sample.groups.iter().for_each(|group| self.find_gaps(group));
        }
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
                if let Some(start) = start.filter(|start| (Offset(0)..*start).contains(committed)) {
                    let mut all = lock(&self.missed.gaps);
                    let gaps = all.entry(Arc::clone(&group.id)).or_default();
                    let gap = gaps.entry(topic.id).or_default().entry(index).or_default();
                    gap.extend(*committed, start, self.clock.now());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
