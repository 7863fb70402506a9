//! Merges the reports of all brokers into the rows of a page. No I/O.
//!
//! The metadata says which topics and partitions there are. Each partition, and each shard of the group coordinator, counts
//! once, with the values of its leader. What no report has is unknown.

use std::collections::HashMap;

use ottla_client::topic_activity::merged;
use ottla_health::{PartitionState, TopicState};
use ottla_protocol::declared::ottla_activity::Idle;
use ottla_protocol::declared::ottla_status::{
    ClientStatus, GroupStatus, NodeStatus, OttlaStatusResponse, PartitionStatus, TopicStatus,
};

use super::figure::{Figure, Traffic};
use super::peers::Absence;

/// The report of each broker, or why there is none. By id.
#[derive(Debug, Default)]
pub(crate) struct Reports(pub(super) Vec<(i32, Result<OttlaStatusResponse, Absence>)>);

/// What the brokers tell about one topic.
#[derive(Debug)]
pub(super) struct TopicFigures {
    /// By index; `None` where no leader has told anything.
    pub(super) partitions: Vec<Option<PartitionStatus>>,
    /// `None` if a leader counts its traffic only in total.
    pub(super) traffic: Option<Traffic>,
    pub(super) written: Idle,
    pub(super) read: Idle,
}

/// The groups of a cluster.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    /// By id.
    pub(super) known: Vec<GroupStatus>,
    /// The partitions of `__consumer_offsets` whose groups are unknown.
    pub(super) missing_shards: Vec<i32>,
}

impl Reports {
    fn answers(&self) -> impl Iterator<Item = (i32, &OttlaStatusResponse)> {
        let all = self.0.iter();
        all.filter_map(|(id, report)| Some((*id, report.as_ref().ok()?)))
    }

    /// The brokers that have told nothing, and why.
    pub(super) fn absences(&self) -> impl Iterator<Item = (i32, &Absence)> {
        let all = self.0.iter();
        all.filter_map(|(id, report)| Some((*id, report.as_ref().err()?)))
    }

    /// The brokers whose reports were too large to be complete.
    pub(super) fn cut(&self) -> impl Iterator<Item = i32> {
        let cut = self.answers().filter(|(_, report)| report.is_cut);
        cut.map(|(id, _)| id)
    }

    /// The brokers that run and have told nothing. One that is down has neither traffic nor clients.
    fn unknown(&self) -> impl Iterator<Item = i32> {
        let running = self.absences().filter(|(_, why)| **why != Absence::Down);
        running.map(|(id, _)| id)
    }

    /// Whether all brokers that run have told everything.
    pub(super) fn is_complete(&self) -> bool {
        self.unknown().chain(self.cut()).next().is_none()
    }

    /// What the brokers tell about themselves.
    pub(super) fn nodes(&self) -> impl Iterator<Item = (i32, &NodeStatus)> {
        let answers = self.answers();
        answers.filter_map(|(id, report)| Some((id, report.node.as_ref()?)))
    }

    /// The traffic of all topics.
    pub(super) fn traffic(&self) -> Traffic {
        let mut traffic = Traffic {
            is_complete: self.unknown().next().is_none(),
            ..Traffic::default()
        };
        self.nodes()
            .for_each(|(_, node)| traffic.add(&node.traffic));
        traffic
    }

    /// The parts of each topic, with the broker that has told each.
    pub(super) fn by_topic(&self) -> HashMap<&str, Vec<(i32, &TopicStatus)>> {
        let mut parts: HashMap<&str, Vec<_>> = HashMap::new();
        for (id, report) in self.answers() {
            for topic in &report.topics {
                parts.entry(&topic.name).or_default().push((id, topic));
            }
        }
        parts
    }

    /// The topics whose traffic a leader counts only in total, once for each such leader.
    pub(super) fn uncounted_topics(&self) -> impl Iterator<Item = &str> {
        let parts = self.answers().flat_map(|(_, report)| &report.topics);
        parts
            .filter(|it| is_uncounted(it))
            .map(|it| it.name.as_str())
    }

    /// The figures of each of `topics`.
    pub(super) fn topics(&self, topics: &[TopicState]) -> Vec<TopicFigures> {
        let parts = self.by_topic();
        let unknown: Vec<_> = self.unknown().collect();
        let figures = topics.iter().map(|topic| {
            let parts = parts.get(topic.name.as_str());
            let parts = parts.map_or(&[][..], Vec::as_slice);
            let entries = parts.iter().flat_map(|(id, part)| {
                let partitions = part.partitions.iter();
                partitions.map(|partition| (*id, partition.index, partition.clone()))
            });
            let partitions = leader_entries(&topic.partitions, entries);
            // Consumers may read from followers.
            let mut replicas = topic.partitions.iter().flat_map(|one| &one.replicas);
            let mut traffic = Traffic {
                is_complete: partitions.iter().all(Option::is_some)
                    && !replicas.any(|id| unknown.contains(id)),
                ..Traffic::default()
            };
            (parts.iter().filter_map(|(_, part)| part.traffic.as_ref()))
                .for_each(|it| traffic.add(it));
            let is_counted = !parts.iter().any(|(_, part)| is_uncounted(part));
            let answers = || {
                let part_of = |id: i32| parts.iter().find(|(from, _)| *from == id);
                self.0
                    .iter()
                    .map(move |(id, _)| part_of(*id).map(|(_, part)| *part))
            };
            TopicFigures {
                written: merged(&mut answers().map(|it| Some(&it?.written))),
                read: merged(&mut answers().map(|it| Some(&it?.read))),
                partitions,
                traffic: is_counted.then_some(traffic),
            }
        });
        figures.collect()
    }

    /// Take the groups out of the reports. `shards` are the partitions of `__consumer_offsets`.
    pub(super) fn take_groups(&mut self, shards: &[PartitionState]) -> Groups {
        let entries = self.0.iter_mut().flat_map(|(id, report)| {
            let (id, report) = (*id, report.as_mut().ok());
            let shards = report.map(|report| std::mem::take(&mut report.shards));
            (shards.into_iter().flatten()).map(move |shard| (id, shard.index, shard.groups))
        });
        let mut groups = Groups::default();
        for (shard, reported) in shards.iter().zip(leader_entries(shards, entries)) {
            match reported {
                Some(reported) => groups.known.extend(reported),
                None => groups.missing_shards.push(shard.index),
            }
        }
        groups.known.sort_by(|a, b| a.id.cmp(&b.id));
        groups
    }

    /// The clients of all brokers.
    pub(super) fn clients(&self) -> Vec<ClientStatus> {
        let clients = self.answers().flat_map(|(_, report)| &report.clients);
        merge_clients(clients.cloned().collect())
    }
}

impl TopicFigures {
    /// The size of one replica of each partition.
    pub(super) fn size(&self) -> Figure {
        let sizes = self.partitions.iter();
        Figure::sum(sizes.map(|reported| {
            Figure::from_number(reported.as_ref().map_or(-1, |reported| reported.size))
        }))
    }
}

fn is_uncounted(part: &TopicStatus) -> bool {
    part.traffic.is_none() && !part.partitions.is_empty()
}

/// A value for each partition, from entries with broker, partition number and value. While a leader changes, two brokers
/// may report a partition, or only one that this node does not know as its leader yet.
fn leader_entries<T>(
    partitions: &[PartitionState],
    entries: impl Iterator<Item = (i32, i32, T)>,
) -> Vec<Option<T>> {
    let mut values: Vec<_> = partitions.iter().map(|_| None).collect();
    for (broker, index, value) in entries {
        if let Ok(at) = partitions.binary_search_by_key(&index, |partition| partition.index)
            && (values[at].is_none() || partitions[at].leader == broker)
        {
            values[at] = Some(value);
        }
    }
    values
}

/// One row for all connections with the same client id, library, address and listener, in that order.
pub(super) fn merge_clients(mut clients: Vec<ClientStatus>) -> Vec<ClientStatus> {
    fn key(client: &ClientStatus) -> [&String; 4] {
        [
            &client.id,
            &client.software,
            &client.address,
            &client.listener,
        ]
    }
    clients.sort_by(|a, b| key(a).cmp(&key(b)));
    clients.dedup_by(|next, kept| {
        let is_same = key(next) == key(kept);
        if is_same {
            kept.connections = kept.connections.saturating_add(next.connections);
            kept.idle_ms = kept.idle_ms.min(next.idle_ms);
            kept.age_ms = kept.age_ms.max(next.age_ms);
        }
        is_same
    });
    clients
}

#[cfg(test)]
mod tests;
