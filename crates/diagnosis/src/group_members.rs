//! The members of a group of any protocol, from this broker's coordinator.

use std::sync::Arc;

use ottla_coordinator::group::consumer_protocol::{TopicIndexes, decode_assignment};
use ottla_coordinator::group::message::{GroupRequest, GroupResponse, Origin};
use ottla_coordinator::group::sample::GroupView;
use ottla_coordinator::group::{consumer_protocol, lag};
use ottla_metadata::response_budget::ResponseBudget;
use ottla_node::broker::Broker;
use ottla_protocol::group_type::GroupType;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::describe_groups_response::DescribedGroup;
use ottla_runtime::computation::in_order::InOrder;
use tokio::time::Instant;

/// A member of a group.
pub struct Member {
    pub id: String,
    /// `group.instance.id` of a static member.
    pub instance: Option<String>,
    pub client_id: String,
    pub host: String,
    /// The assigned partitions by topic.
    pub partitions: Vec<(String, Vec<i32>)>,
}

/// None if the shard does not answer in time.
pub async fn members(broker: &Broker, group: &GroupView) -> Vec<Member> {
    let (ids, budget) = (vec![Arc::clone(&group.id)], ResponseBudget::default());
    let request = match GroupType::parse(group.protocol) {
        GroupType::Consumer => GroupRequest::ConsumerGroupDescribe(ids, budget),
        GroupType::Share => GroupRequest::ShareGroupDescribe(ids, budget),
        GroupType::Streams => GroupRequest::StreamsGroupDescribe(ids, budget),
        GroupType::Classic | GroupType::Unknown => describe_classic(ids),
    };
    let optional = |text: &Option<StrBytes>| text.as_ref().map(|text| text.to_string());
    let response = broker.groups().ask(&group.id, request);
    match tokio::time::timeout(lag::TIMEOUT, response).await {
        Ok(Ok(GroupResponse::ConsumerGroupDescribe(response))) => {
            let members = response.groups.iter().flat_map(|group| &group.members);
            let members = members.map(|member| Member {
                id: member.member_id.to_string(),
                instance: optional(&member.instance_id),
                client_id: member.client_id.to_string(),
                host: member.client_host.to_string(),
                partitions: (member.assignment.topic_partitions.iter())
                    .map(|topic| (topic.topic_name.to_string(), topic.partitions.clone()))
                    .collect(),
            });
            members.collect()
        }
        Ok(Ok(GroupResponse::ShareGroupDescribe(response))) => {
            let members = response.groups.iter().flat_map(|group| &group.members);
            let members = members.map(|member| Member {
                id: member.member_id.clone(),
                instance: None,
                client_id: member.client_id.clone(),
                host: member.client_host.clone(),
                partitions: (member.assignment.topic_partitions.iter())
                    .map(|topic| (topic.topic_name.clone(), topic.partitions.clone()))
                    .collect(),
            });
            members.collect()
        }
        Ok(Ok(GroupResponse::StreamsGroupDescribe(response))) => {
            let groups = response.groups.iter();
            let members = groups.flat_map(|group| {
                group.members.iter().map(|member| {
                    let partitions = group.source_partitions(member).into_iter();
                    Member {
                        id: member.member_id.clone(),
                        instance: member.instance_id.clone(),
                        client_id: member.client_id.clone(),
                        host: member.client_host.clone(),
                        partitions: partitions
                            .map(|(topic, partitions)| (topic.to_owned(), partitions))
                            .collect(),
                    }
                })
            });
            members.collect()
        }
        Ok(Ok(GroupResponse::DescribeGroups(response))) => {
            let groups = response.groups.iter();
            let members = groups.flat_map(|group| {
                let is_consumer = *group.protocol_type == *consumer_protocol::PROTOCOL_TYPE;
                group.members.iter().map(move |member| Member {
                    id: member.member_id.to_string(),
                    instance: optional(&member.group_instance_id),
                    client_id: member.client_id.to_string(),
                    host: member.client_host.to_string(),
                    partitions: match is_consumer {
                        true => assignment(&member.member_assignment),
                        false => Vec::new(),
                    },
                })
            });
            members.collect()
        }
        _ => Vec::new(),
    }
}

/// Describe the classic ones of `groups`. Shards that do not answer in time are left out.
pub(crate) async fn classic_groups<'a>(
    broker: &Broker,
    groups: impl Iterator<Item = &'a GroupView>,
) -> Vec<DescribedGroup> {
    let coordinator = broker.groups();
    let classic = groups.filter(|it| GroupType::parse(it.protocol) == GroupType::Classic);
    let by_shard =
        classic.filter_map(|it| Some((coordinator.shard_of(&it.id)?, Arc::clone(&it.id))));
    let deadline = Instant::now() + lag::TIMEOUT;
    let mut described = Vec::new();
    for (shard, ids) in by_shard.grouped() {
        let response = coordinator.ask_shard(shard, describe_classic(ids));
        if let Ok(Ok(GroupResponse::DescribeGroups(response))) =
            tokio::time::timeout_at(deadline, response).await
        {
            described.extend(response.groups);
        }
    }
    described
}

fn describe_classic(ids: Vec<Arc<str>>) -> GroupRequest {
    let origin = Origin {
        version: 5,
        client_id: "".into(),
        client_host: "".into(),
    };
    GroupRequest::DescribeGroups(origin, ids, ResponseBudget::default())
}

fn assignment(bytes: &[u8]) -> Vec<TopicIndexes> {
    decode_assignment(bytes).map_or_else(Vec::new, |(topics, _)| topics)
}
