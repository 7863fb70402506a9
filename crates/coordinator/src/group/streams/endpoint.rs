//! Where interactive queries can be sent: the source partitions of the tasks of each member that has an endpoint.

use std::collections::HashSet;

use ottla_protocol::declared::streams_group_heartbeat::{EndpointToPartitions, TopicPartition};

use super::group::StreamsGroup;
use super::member::endpoint;
use super::tasks;
use super::tasks::TaskSet;
use super::topology::sources;
use crate::group::topics::Topics;

impl StreamsGroup {
    /// One entry for each member with an endpoint.
    pub(super) fn partitions_by_endpoint(&self, topics: &dyn Topics) -> Vec<EndpointToPartitions> {
        let members = self.members.values();
        let with_endpoint = members.filter_map(|member| Some((member, member.endpoint.as_ref()?)));
        with_endpoint
            .map(|(member, address)| {
                let mut copies = member.assigned.standby.clone();
                for (subtopology, partition) in tasks::each(&member.assigned.warmup) {
                    tasks::insert(&mut copies, subtopology, partition);
                }
                let active = tasks::without_epochs(&member.assigned.active);
                EndpointToPartitions {
                    user_endpoint: endpoint(address),
                    active_partitions: self.source_partitions(&active, topics),
                    standby_partitions: self.source_partitions(&copies, topics),
                }
            })
            .collect()
    }

    /// The partitions that the tasks read.
    fn source_partitions(&self, tasks: &TaskSet, topics: &dyn Topics) -> Vec<TopicPartition> {
        let subtopologies = self
            .specific
            .topology
            .iter()
            .flat_map(|of| &of.subtopologies);
        let with_tasks = subtopologies.filter_map(|subtopology| {
            let partitions = tasks.get(&*subtopology.subtopology_id)?;
            Some((subtopology, partitions))
        });
        with_tasks
            .flat_map(|(subtopology, partitions)| {
                let mut seen = HashSet::new();
                let names = sources(subtopology).filter(move |name| seen.insert(*name));
                let topics = names.filter_map(|name| topics.by_name(name));
                topics.map(move |topic| TopicPartition {
                    topic: topic.name.to_string(),
                    partitions: partitions.range(..topic.partitions).copied().collect(),
                })
            })
            .filter(|topic| !topic.partitions.is_empty())
            .collect()
    }
}
