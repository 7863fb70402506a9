//! Metrics of a group shard: its groups, their committed offsets and counters.

use std::sync::Arc;

use ottla_protocol::ids::Offset;

use super::GroupShard;
use super::outdated_offsets::without_outdated;
use super::records::GroupRecord;

/// The part of a shard to sample. The default is all of it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SampleScope {
    /// Only these groups.
    pub groups: Option<Vec<Arc<str>>>,
    /// Only the offsets in this topic. Groups without any are left out, unless `groups` names them.
    pub topic: Option<Arc<str>>,
}

/// Metrics of one shard at the time of a scrape.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShardSample {
    /// Its groups, in no particular order.
    pub groups: Vec<GroupView>,
    /// Counters since the shard was loaded.
    pub counts: Counts,
}

/// Metrics of one group.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupView {
    /// Group id.
    pub id: Arc<str>,
    /// Group type as in ListGroups, in lower case.
    pub protocol: &'static str,
    /// State as in ListGroups.
    pub state: String,
    /// Number of members.
    pub members: usize,
    /// Committed offsets by topic and partition.
    pub offsets: Vec<(Arc<str>, i32, Offset)>,
}

/// Counters of a shard since it was loaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Offsets committed outside transactions.
    pub offset_commits: u64,
    /// Expired offsets.
    pub offset_expirations: u64,
    /// Generations of classic groups whose assignment was stored.
    pub classic_rebalances: u64,
    /// Epoch bumps of consumer groups.
    pub consumer_rebalances: u64,
    /// Epoch bumps of streams groups.
    pub streams_rebalances: u64,
    /// Epoch bumps of share groups.
    pub share_rebalances: u64,
}

impl Counts {
    /// Count records that are about to be appended.
    pub(super) fn add_records(&mut self, records: &[GroupRecord]) {
        for record in records {
            match record {
                GroupRecord::OffsetCommit(_, Some(_)) => self.offset_commits += 1,
                GroupRecord::ConsumerGroupMetadata(_, Some(_)) => self.consumer_rebalances += 1,
                GroupRecord::ShareGroupMetadata(_, Some(_)) => self.share_rebalances += 1,
                GroupRecord::StreamsGroupMetadata(_, Some(_)) => self.streams_rebalances += 1,
                _ => {}
            }
        }
    }

    /// Add the counters of another shard.
    pub fn add(&mut self, other: Self) {
        self.offset_commits += other.offset_commits;
        self.offset_expirations += other.offset_expirations;
        self.classic_rebalances += other.classic_rebalances;
        self.consumer_rebalances += other.consumer_rebalances;
        self.share_rebalances += other.share_rebalances;
        self.streams_rebalances += other.streams_rebalances;
    }
}

impl GroupShard {
    /// Collect the shard's metrics. Only the groups and offsets in `scope` are copied.
    pub(super) fn sample(&self, scope: &SampleScope) -> ShardSample {
        let topic = scope.topic.as_deref();
        let view = |id: &Arc<str>| self.view(id, topic);
        let groups = match (&scope.groups, topic) {
            (Some(ids), _) => ids.iter().filter_map(view).collect(),
            (None, Some(topic)) => self.offsets.groups_in(topic).filter_map(view).collect(),
            (None, None) => self.groups.keys().filter_map(view).collect(),
        };
        ShardSample {
            groups,
            counts: self.shard.counts,
        }
    }

    /// A group with its offsets in all topics, or `only` in one.
    fn view(&self, id: &Arc<str>, only: Option<&str>) -> Option<GroupView> {
        let group = self.groups.get(id)?;
        Some(GroupView {
            id: id.clone(),
            protocol: group.type_name(),
            state: group.state_name(),
            members: group.member_count(),
            offsets: (self.offsets.for_group(id).into_iter().flatten())
                .filter(|&(topic, _)| only.is_none_or(|only| only == &**topic))
                .flat_map(|(topic, partitions)| {
                    let partitions = without_outdated(&*self.shard.topics, topic, partitions);
                    // Clients take a negative offset for none.
                    let partitions = partitions.filter(|(_, at)| at.offset.0 >= 0);
                    partitions.map(|(index, at)| (topic.clone(), *index, at.offset))
                })
                .collect(),
        })
    }
}
