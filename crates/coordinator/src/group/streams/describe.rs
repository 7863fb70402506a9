//! A streams group as StreamsGroupDescribe returns it.

use ottla_protocol::declared::streams_group_describe as describe;
use ottla_protocol::declared::streams_group_heartbeat::{KeyValue, TopicInfo};

use super::ASSIGNOR;
use super::group::StreamsGroup;
use super::topology::configure;
use crate::group::records::{InternalTopic, StreamsGroupTopologyValue};
use crate::group::shard_state::ShardState;

impl StreamsGroup {
    /// The group with its members.
    pub(in crate::group) fn describe(&self, shard: &ShardState) -> describe::DescribedGroup {
        let members = self.members.values().map(|member| {
            let offsets = self.specific.volatile.offsets.get(&member.id);
            member.describe(self.target.get(&member.id), offsets)
        });
        let topology = self.specific.topology.as_deref();
        describe::DescribedGroup {
            group_id: self.id.to_string(),
            group_state: self.state_name().to_owned(),
            group_epoch: self.epoch,
            assignment_epoch: self.target_epoch,
            topology: topology.map(|topology| self.describe_topology(topology, shard)),
            members: members.collect(),
            assignor_name: Some(ASSIGNOR.to_owned()),
            ..describe::DescribedGroup::default()
        }
    }

    /// The topology; internal topics have the partitions that the coordinator decided on, if it could.
    fn describe_topology(
        &self,
        topology: &StreamsGroupTopologyValue,
        shard: &ShardState,
    ) -> describe::Topology {
        let configured = configure(topology, &*shard.topics).ok();
        let configured = configured.filter(|configured| configured.missing.is_empty());
        let partitions = |topic: &InternalTopic| {
            let decided = configured.as_ref()?.partitions.get(&topic.name);
            decided.copied()
        };
        let internal = |topics: &[InternalTopic]| {
            let topics = topics.iter().map(|topic| TopicInfo {
                name: topic.name.clone(),
                partitions: partitions(topic).unwrap_or(topic.partitions),
                replication_factor: topic.replication_factor,
                topic_configs: (topic.topic_configs.iter())
                    .map(|config| KeyValue {
                        key: config.key.clone(),
                        value: config.value.clone(),
                    })
                    .collect(),
            });
            let mut topics: Vec<TopicInfo> = topics.collect();
            topics.sort_by(|a, b| a.name.cmp(&b.name));
            topics
        };
        let subtopologies = topology
            .subtopologies
            .iter()
            .map(|of| describe::Subtopology {
                subtopology_id: of.subtopology_id.clone(),
                source_topics: sorted(&of.source_topics),
                repartition_sink_topics: sorted(&of.repartition_sink_topics),
                state_changelog_topics: internal(&of.state_changelog_topics),
                repartition_source_topics: internal(&of.repartition_source_topics),
            });
        let mut subtopologies: Vec<_> = subtopologies.collect();
        subtopologies.sort_by(|a, b| a.subtopology_id.cmp(&b.subtopology_id));
        describe::Topology {
            epoch: topology.epoch,
            subtopologies: Some(subtopologies),
        }
    }
}

fn sorted(names: &[String]) -> Vec<String> {
    let mut names = names.to_vec();
    names.sort();
    names
}
