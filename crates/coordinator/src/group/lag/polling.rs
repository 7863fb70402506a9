//! Keeps the lag of this coordinator's groups up to date in the partitions that other brokers lead.
//!
//! A scrape must not wait for another node, so a task asks the leaders in rounds and keeps their answers. An answer is the
//! lag that the group had at that time. It stays for a few rounds, so that a change of leaders leaves no gap in the metrics,
//! and then the lag is unknown.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::ids::{BrokerId, PartitionIndex};
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use tokio::time::Instant;

use super::leaders::{Leaders, Position};
use super::sample_shards;
use crate::group::coordinator::GroupCoordinator;
use crate::group::sample::GroupView;

/// The pause between two rounds is this long for each committed offset, within the following limits.
const PAUSE_PER_OFFSET: Duration = Duration::from_micros(500);
const MIN_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// An answer is used for two pauses and this long.
const GRACE: Duration = Duration::from_secs(6);

/// What one leader is asked in a round.
#[derive(Debug, Default, PartialEq)]
struct Questions {
    /// Groups that have committed the same offset share a position.
    positions: Vec<Position>,
    /// Each group with the index of one of its positions.
    groups: Vec<(Arc<str>, usize)>,
}

/// The questions for each leader but `node`, about the offsets that the groups have committed.
fn questions(
    groups: &[GroupView],
    image: &MetadataImage,
    node: BrokerId,
) -> HashMap<BrokerId, Questions> {
    let mut by_leader: HashMap<BrokerId, Questions> = HashMap::new();
    let mut indexes = HashMap::new();
    for group in groups {
        for of_topic in group.offsets.chunk_by(|a, b| a.0 == b.0) {
            let Some(topic) = image.topics.by_name(&of_topic[0].0) else {
                continue;
            };
            for (_, partition, offset) in of_topic {
                let position = Position {
                    topic: topic.id(),
                    partition: PartitionIndex(*partition),
                    offset: *offset,
                };
                let known = topic.partition(position.partition);
                let Some(known) = known.filter(|it| it.has_leader() && it.leader != node) else {
                    continue;
                };
                let questions = by_leader.entry(known.leader).or_default();
                let index = *indexes.entry(position).or_insert_with(|| {
                    questions.positions.push(position);
                    questions.positions.len() - 1
                });
                questions.groups.push((Arc::clone(&group.id), index));
            }
        }
    }
    by_leader
}

/// The pause after a round over this many committed offsets.
fn pause(offsets: usize) -> Duration {
    let offsets = u32::try_from(offsets).unwrap_or(u32::MAX);
    (PAUSE_PER_OFFSET.saturating_mul(offsets)).clamp(MIN_PAUSE, MAX_PAUSE)
}

impl Leaders {
    /// Keep the lags of the groups of `coordinator` up to date until the broker stops.
    pub fn follow(self: &Arc<Self>, coordinator: Arc<GroupCoordinator>, shutdown: Shutdown) {
        let (this, busy) = (Arc::clone(self), shutdown.busy());
        spawn::task(async move {
            let rounds = async {
                loop {
                    let pause = this.round(&coordinator).await;
                    tokio::time::sleep(pause).await;
                }
            };
            tokio::select! {
                () = rounds => {}
                () = shutdown.requested() => {}
            }
            drop((this, coordinator));
            drop(busy);
        });
    }

    /// Ask all other leaders once. Returns the pause before the next round.
    async fn round(self: &Arc<Self>, coordinator: &GroupCoordinator) -> Duration {
        let shards = sample_shards(coordinator).await.into_iter().flatten();
        let groups: Vec<_> = shards.flat_map(|shard| shard.groups).collect();
        let offsets = groups.iter().map(|group| group.offsets.len()).sum();
        let (image, node) = (self.metadata.cache.image(), self.metadata.node_id());
        let (pause, by_leader) = (pause(offsets), questions(&groups, &image, node));
        drop((groups, image));
        let asked = by_leader.iter().map(|(leader, questions)| async move {
            let answers = self.ask(*leader, &questions.positions).await;
            let mut lags = questions.groups.iter().filter_map(|(group, index)| {
                let (at, lag) = (questions.positions[*index], answers[*index].clone().ok()?);
                Some(((Arc::clone(group), at.topic, at.partition), lag))
            });
            (self.remote).insert(&mut lags, Instant::now() + 2 * pause + GRACE);
        });
        join_all(asked).await;
        self.remote.remove_expired(Instant::now());
        // With new samples, because a group may have committed and then deleted its records during this round.
        self.log_missed_offsets(coordinator).await;
        pause
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::Offset;
    use ottla_protocol::testing::{Random, seeds};

    use super::*;
    use ottla_partition::testing::Node;

    #[test]
    fn each_offset_in_a_partition_of_another_leader_is_asked_for_once() {
        // Partition 5 and the topic `gone` do not exist.
        const LEADERS: [i32; 5] = [1, 2, 2, 3, -1];
        let mut node = Node::new();
        node.create_topic("t", 5);
        for (index, leader) in (0..).zip(LEADERS) {
            node.publish(&[node.change("t", index, leader, &[1, 2, 3])]);
        }
        for seed in seeds(50) {
            let mut random = Random(seed);
            let (mut groups, mut expected) = (Vec::new(), Vec::new());
            for id in ["a", "b", "c"] {
                let mut offsets = vec![("gone".into(), 1, Offset(0))];
                for index in 0..6 {
                    if random.chance(30) {
                        continue;
                    }
                    let offset = Offset(random.below_i64(2));
                    offsets.push(("t".into(), index, offset));
                    let leader = LEADERS.get(index as usize).filter(|leader| **leader > 1);
                    expected.extend(leader.map(|leader| (id, index, offset, *leader)));
                }
                groups.push(GroupView {
                    id: id.into(),
                    protocol: "classic",
                    state: "Empty".to_owned(),
                    members: 0,
                    offsets,
                });
            }
            let by_leader = questions(&groups, &node.image, BrokerId(1));
            let mut asked = Vec::new();
            for (leader, Questions { positions, groups }) in &by_leader {
                let is_first = |index: usize| !positions[..index].contains(&positions[index]);
                assert!((0..positions.len()).all(is_first), "seed {seed}");
                asked.extend(groups.iter().map(|(group, index)| {
                    let at = positions[*index];
                    (&**group, at.partition.0, at.offset, leader.0)
                }));
            }
            asked.sort();
            assert_eq!(asked, expected, "seed {seed}");
        }
    }

    #[test]
    fn many_offsets_are_asked_for_less_often() {
        let seconds = [0, 4000, 10_000, usize::MAX].map(|offsets| pause(offsets).as_secs());
        assert_eq!(seconds, [2, 2, 5, 10]);
    }
}
