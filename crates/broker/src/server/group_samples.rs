//! Group metrics, from the coordinator's shards and the partitions at each scrape (`coordinator/group/lag.rs`).
//!
//! Each broker reports the groups that it coordinates, with all their partitions. The groups of shards that do not respond in time
//! are missing from the scrape, and their counters keep the previous values.
//!
//! Only `ottla.metrics.group.offsets.max` committed offsets have series of their own. The other groups have their sums.

use std::sync::{Arc, Mutex, Weak};

use ottla_coordinator::group::coordinator::GroupCoordinator;
use ottla_coordinator::group::lag::{GroupLags, Leaders, sample_shards};
use ottla_coordinator::group::sample::{Counts, GroupView, ShardSample};
use ottla_node::broker::Broker;
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;
use ottla_telemetry::sample::group::{GroupTotals, OffsetSample, write_group, write_sums};
use ottla_telemetry::{Collect, Name, Page};
use tokio::runtime::Handle;

/// Collects group metrics at each scrape, on a thread that may block.
pub(super) struct GroupSamples {
    runtime: Handle,
    /// Weak, because the partitions own the telemetry that owns this.
    groups: Weak<GroupCoordinator>,
    leaders: Weak<Leaders>,
    counts: LastCounts,
    max_offsets: usize,
}

impl GroupSamples {
    /// Samples for the groups of `broker`.
    pub(super) fn new(broker: &Broker) -> Self {
        Self {
            runtime: Handle::current(),
            groups: Arc::downgrade(&broker.parts().groups),
            leaders: Arc::downgrade(broker.leaders()),
            counts: LastCounts::default(),
            max_offsets: broker.config().ottla.ottla_metrics_group_offsets_max as usize,
        }
    }
}

/// The latest counters of each shard. They are kept for shards that do not respond, because a counter that decreases
/// looks like a restart.
#[derive(Default)]
struct LastCounts(Mutex<Vec<Counts>>);

impl LastCounts {
    /// Stores the counters of the shards that have responded, and returns the totals.
    fn update(&self, shards: &[Option<ShardSample>]) -> Counts {
        let mut last = lock(&self.0);
        // The topic, and with it the shards, may be created after the first scrape.
        last.resize(shards.len(), Counts::default());
        let mut sum = Counts::default();
        for (last, shard) in last.iter_mut().zip(shards) {
            if let Some(shard) = shard {
                *last = shard.counts;
            }
            sum.add(*last);
        }
        sum
    }
}

impl Collect for GroupSamples {
    fn collect(&self, page: &mut Page) {
        let (Some(groups), Some(leaders)) = (self.groups.upgrade(), self.leaders.upgrade()) else {
            return;
        };
        let shards = spawn::block_on(&self.runtime, sample_shards(&groups));
        let mut lags = GroupLags::new(&leaders);
        let counts = self.counts.update(&shards);
        let mut totals = GroupTotals::default();
        let views = shards.iter().flatten().flat_map(|shard| &shard.groups);
        let mut omitted = 0;
        for (group, is_detailed) in choose_detailed(views.collect(), self.max_offsets) {
            omitted += if is_detailed { 0 } else { group.offsets.len() };
            totals.add(group.protocol, &group.state, group.offsets.len() as u64);
            write_samples(group, is_detailed, &mut lags, page);
            for (topic, missed) in leaders.missed_by(group) {
                page.labelled(
                    Name::ConsumerGroupMissedOffsets,
                    &[&group.id, &topic],
                    missed,
                );
            }
        }
        totals.write(page);
        page.integer(Name::GroupOffsetsOmitted, &[], omitted as u64);
        let states = groups.shard_states();
        for (state, count) in ["loading", "active", "failed"].into_iter().zip(states) {
            page.integer(Name::CoordinatorPartitions, &[state], count as u64);
        }
        page.integer(Name::OffsetCommits, &[], counts.offset_commits);
        page.integer(Name::OffsetExpirations, &[], counts.offset_expirations);
        page.integer(Name::ClassicRebalances, &[], counts.classic_rebalances);
        page.integer(Name::ConsumerRebalances, &[], counts.consumer_rebalances);
        page.integer(Name::ShareRebalances, &[], counts.share_rebalances);
        page.integer(Name::StreamsRebalances, &[], counts.streams_rebalances);
    }
}

/// Each group with whether its offsets are among the `max` that get series. Groups with members come first, and then the
/// ids decide, so that each scrape has the same ones.
fn choose_detailed(mut groups: Vec<&GroupView>, mut max: usize) -> Vec<(&GroupView, bool)> {
    groups.sort_unstable_by_key(|&group| (group.members == 0, &group.id));
    let choose = |group: &GroupView| {
        let left = max.checked_sub(group.offsets.len());
        max = left.unwrap_or(max);
        left.is_some()
    };
    let chosen: Vec<_> = groups.iter().copied().map(choose).collect();
    groups.into_iter().zip(chosen).collect()
}

fn write_samples(group: &GroupView, is_detailed: bool, lags: &mut GroupLags<'_>, page: &mut Page) {
    let offsets = group
        .offsets
        .iter()
        .filter_map(|(topic, index, committed)| {
            let lag = lags.partition_lag(&group.id, topic, *index, *committed);
            if lag.is_none() && !lags.exists(topic, *index) {
                return None;
            }
            let lag_ms = (lag.as_ref())
                .filter(|_| is_detailed && page.wants(Name::ConsumerGroupLagSeconds))
                .and_then(|lag| lag.age_ms(page.now));
            Some(OffsetSample {
                topic,
                partition: *index,
                committed: committed.0,
                lag: lag.map(|lag| lag.lag.records),
                lag_ms,
            })
        });
    let offsets: Vec<_> = offsets.collect();
    let write = if is_detailed { write_group } else { write_sums };
    write(&group.id, group.members as u64, &offsets, page);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_groups_get_series_while_there_is_room_and_those_with_members_first() {
        let group = |(id, members, offsets): (&str, usize, usize)| GroupView {
            id: id.into(),
            protocol: "classic",
            state: String::new(),
            members,
            offsets: vec![("t".into(), 0, ottla_protocol::ids::Offset(1)); offsets],
        };
        let groups = [("c", 0, 2), ("b", 0, 2), ("a", 0, 5), ("z", 1, 3)].map(group);
        let detailed = |max| -> String {
            let chosen = choose_detailed(groups.iter().collect(), max).into_iter();
            let chosen = chosen.filter(|(_, is_detailed)| *is_detailed);
            chosen.map(|(group, _)| &*group.id).collect()
        };
        assert_eq!([0, 3, 6, 12].map(detailed), ["", "z", "zb", "zabc"]);
    }

    #[test]
    fn counters_of_unresponsive_shards_are_kept() {
        let shard = |offset_commits| {
            let counts = Counts {
                offset_commits,
                ..Counts::default()
            };
            let groups = Vec::new();
            Some(ShardSample { groups, counts })
        };
        let last = LastCounts::default();
        assert_eq!(last.update(&[]).offset_commits, 0);
        assert_eq!(last.update(&[None, shard(2)]).offset_commits, 2);
        assert_eq!(last.update(&[shard(5), None]).offset_commits, 7);
        assert_eq!(last.update(&[None, None]).offset_commits, 7);
        assert_eq!(last.update(&[shard(6), shard(3)]).offset_commits, 9);
    }
}
