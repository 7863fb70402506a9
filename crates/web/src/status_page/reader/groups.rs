//! The groups that this broker coordinates, for its report.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use futures_util::future::join_all;
use ottla_coordinator::group::lag::{GroupLags, sample_shard};
use ottla_coordinator::group::sample::{GroupView, SampleScope};
use ottla_diagnosis::group_members::members;
use ottla_diagnosis::group_summary::{summary, to_i64};
use ottla_protocol::declared::ottla_status::{
    GroupStatus, MemberStatus, OffsetStatus, OttlaStatusRequest, ShardStatus,
};
use ottla_protocol::ids::Offset;
use ottla_runtime::computation::spawn;

use super::{ByteBudget, Reader, widen};
use crate::status_page::table::ROWS;

impl Reader<'_> {
    /// The shards that answer in time, with the groups that `request` wants. A list of many comes from the last evaluation.
    pub(super) fn shards(
        &self,
        request: &OttlaStatusRequest,
        budget: &mut ByteBudget,
    ) -> Vec<ShardStatus> {
        let detailed = request.detailed_groups.iter().take(ROWS);
        let detailed: HashSet<_> = detailed.map(String::as_str).collect();
        let coordinator = self.broker.groups();
        let mut shards = Vec::new();
        let mut wanted = coordinator.led_shards();
        let mut named = HashMap::<usize, Vec<Arc<str>>>::new();
        if !request.groups {
            for id in &detailed {
                if let Some(shard) = coordinator.shard_of(id) {
                    named.entry(shard).or_default().push(Arc::from(*id));
                }
            }
            wanted.retain(|it| named.contains_key(it));
        } else if detailed.is_empty() && request.lag_in.is_none() {
            let known = Arc::clone(&self.history.lock().group_rows);
            let evaluated = wanted.extract_if(.., |it| known.contains_key(it));
            shards.extend(evaluated.map(|it| (it, known[&it].clone())));
        }
        let samples = wanted.iter().map(|shard| {
            let scope = SampleScope {
                groups: named.remove(shard),
                topic: request.lag_in.as_deref().map(Arc::from),
            };
            sample_shard(coordinator, *shard, scope)
        });
        let samples = spawn::block_on(self.runtime, join_all(samples));
        let mut lags = GroupLags::new(self.broker.leaders());
        for (index, sample) in wanted.into_iter().zip(samples) {
            let Some(sample) = sample else { continue };
            let mut groups = Vec::new();
            for mut view in sample.groups {
                let is_detailed = detailed.contains(&*view.id);
                (view.offsets).retain(|(topic, index, _)| lags.exists(topic, *index));
                if request.lag_in.is_some() && view.offsets.is_empty() {
                    continue;
                }
                let known = view.offsets.iter().map(|(topic, index, at)| {
                    Some(
                        lags.partition_lag(&view.id, topic, *index, *at)?
                            .lag
                            .records,
                    )
                });
                let mut group = summary(&view, known);
                if is_detailed {
                    self.add_behind(&view, &mut lags, &mut group);
                    let samples = self.history.lock();
                    let lags = samples.group(&view.id).cloned().unwrap_or_default();
                    group.curve = widen(&lags, &samples);
                }
                if is_detailed && request.members {
                    self.add_members(&view, &mut lags, &mut group, budget);
                } else if is_detailed {
                    let rows = self.uncommitted(&view).into_iter();
                    let rows = rows.take_while(|(topic, _)| budget.take(topic.len()));
                    group
                        .offsets
                        .extend(rows.map(|(topic, partition)| OffsetStatus {
                            topic: topic.to_string(),
                            partition,
                            ..OffsetStatus::default()
                        }));
                }
                groups.push(group);
            }
            shards.push((index, groups));
        }
        // A shard with only some of its groups would pass for complete.
        shards.retain(|(_, groups)| groups.iter().all(|group| budget.take(group.id.len())));
        let shards = shards.into_iter().filter_map(|(index, groups)| {
            let index = index.try_into().ok()?;
            Some(ShardStatus { index, groups })
        });
        shards.collect()
    }

    /// Add how long the oldest unread record of a group has waited.
    fn add_behind(&self, view: &GroupView, lags: &mut GroupLags<'_>, group: &mut GroupStatus) {
        let now = self.broker.now();
        let offsets = view.offsets.iter();
        let lags = offsets
            .filter_map(|(topic, index, at)| lags.partition_lag(&view.id, topic, *index, *at));
        for behind in lags.filter(|known| known.lag.records > 0) {
            match behind.age_ms(now) {
                Some(ms) => group.behind_ms = group.behind_ms.max(ms),
                None => group.is_behind_partial = true,
            }
        }
    }

    /// The partitions without a committed offset in the topics that a group reads. Its consumer may be stuck on their
    /// first record.
    fn uncommitted(&self, view: &GroupView) -> Vec<(Arc<str>, i32)> {
        let image = self.broker.metadata().image();
        let mut found = Vec::new();
        for offsets in view.offsets.chunk_by(|a, b| a.0 == b.0) {
            let topic = &offsets[0].0;
            let count = image
                .topics
                .by_name(topic)
                .map_or(0, |it| it.partition_count());
            if offsets.len() < count {
                let committed = HashSet::<i32>::from_iter(offsets.iter().map(|it| it.1));
                let others = (0..).take(count).filter(|it| !committed.contains(it));
                found.extend(others.map(|index| (Arc::clone(topic), index)));
            }
        }
        found
    }

    /// Add the members and the partitions.
    fn add_members(
        &self,
        view: &GroupView,
        lags: &mut GroupLags<'_>,
        group: &mut GroupStatus,
        budget: &mut ByteBudget,
    ) {
        let members = spawn::block_on(self.runtime, members(self.broker, view));
        let mut owners = HashMap::new();
        for member in &members {
            for (topic, partitions) in &member.partitions {
                let topic: Arc<str> = topic.as_str().into();
                let keys = partitions.iter().map(|index| (Arc::clone(&topic), *index));
                owners.extend(keys.map(|key| (key, member.client_id.as_str())));
            }
        }
        let committed = view.offsets.iter().map(|(topic, index, at)| {
            let key = (Arc::clone(topic), *index);
            let owner = owners.remove(&key);
            (key, Some(*at), owner)
        });
        let mut partitions: Vec<_> = committed.collect();
        partitions.extend(self.uncommitted(view).into_iter().map(|key| {
            let owner = owners.remove(&key);
            (key, None, owner)
        }));
        // Partitions that are assigned, in topics of which nothing is committed yet.
        partitions.extend(
            owners
                .into_iter()
                .map(|(key, owner)| (key, None, Some(owner))),
        );
        partitions.sort_by(|a, b| a.0.cmp(&b.0));
        let now = self.broker.now();
        for ((topic, partition), committed, owner) in partitions {
            if !budget.take(topic.len() + owner.map_or(0, str::len)) {
                break;
            }
            let known = lags.partition_lag(
                &view.id,
                &topic,
                partition,
                committed.unwrap_or(Offset(i64::MAX)),
            );
            let lag = known.as_ref().filter(|_| committed.is_some());
            group.offsets.push(OffsetStatus {
                topic: topic.to_string(),
                partition,
                committed: committed.map_or(-1, |at| at.0),
                end: known.as_ref().map_or(-1, |known| known.end.0),
                lag: lag.map_or(-1, |known| known.lag.records),
                behind_ms: lag.and_then(|known| known.age_ms(now)).unwrap_or(-1),
                client_id: owner.map(str::to_owned),
            });
        }
        let shown = members.into_iter().take(ROWS).map(|member| MemberStatus {
            partitions: member
                .partitions
                .iter()
                .map(|(_, all)| to_i64(all.len()))
                .sum(),
            id: member.id,
            instance: member.instance,
            client_id: member.client_id,
            host: member.host,
        });
        group.members = shown.collect();
    }
}
