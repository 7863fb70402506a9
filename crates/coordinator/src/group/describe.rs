//! Admin requests: DescribeGroups, ListGroups, DeleteGroups and OffsetDelete.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_metadata::response_budget;
use ottla_metadata::response_budget::ResponseBudget;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::streams_group_describe;
use ottla_protocol::declared::streams_group_describe::StreamsGroupDescribeResponse;
use ottla_protocol::kafka_protocol::protocol::{Message, StrBytes};
use ottla_protocol::messages::delete_groups_response::DeletableGroupResult;
use ottla_protocol::messages::describe_groups_response::DescribedGroup;
use ottla_protocol::messages::list_groups_response::ListedGroup;
use ottla_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use ottla_protocol::messages::{
    ConsumerGroupDescribeResponse, DeleteGroupsResponse, DescribeGroupsResponse,
    ListGroupsResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    consumer_group_describe_response,
};
use ottla_protocol::schema::{Encoding, Field as _};

use super::message::{AfterAppend, GroupFilter};
use super::offsets::tombstone;
use super::records::GroupRecord;
use super::shard_state::text;
use super::{Group, GroupShard};
use crate::shard::ReplyTo;

/// First DescribeGroups version that returns GROUP_ID_NOT_FOUND for unknown groups instead of state Dead (KIP-1043).
const GROUP_ID_NOT_FOUND_FROM: i16 = 6;

impl GroupShard {
    /// Handle DescribeGroups.
    pub(super) fn describe(
        &self,
        version: i16,
        ids: &[Arc<str>],
        mut budget: ResponseBudget,
    ) -> DescribeGroupsResponse {
        let describe = |id: &Arc<str>| match self.groups.get(id) {
            Some(Group::Classic(group)) => group.describe(),
            Some(_) => unknown_group(version, id, "is not a classic group"),
            None => unknown_group(version, id, "not found"),
        };
        let groups = ids.iter().map(|id| {
            let described = budget.put(DescribedGroup::VERSIONS.max, || describe(id));
            described.unwrap_or_else(|error| {
                DescribedGroup::default()
                    .with_group_id(text(id).into())
                    .with_error_code(error.code())
                    .with_error_message(too_large_message(version))
            })
        });
        DescribeGroupsResponse::default().with_groups(groups.collect())
    }

    /// Handle ConsumerGroupDescribe.
    pub(super) fn describe_consumers(
        &self,
        ids: &[Arc<str>],
        mut budget: ResponseBudget,
    ) -> ConsumerGroupDescribeResponse {
        let describe = |id: &Arc<str>| match self.groups.get(id) {
            Some(Group::Consumer(group)) => group.describe(&self.shard),
            other => {
                let message = match other {
                    Some(_) => format!("Group {id} is not a consumer group."),
                    None => format!("Group {id} not found."),
                };
                consumer_group_describe_response::DescribedGroup::default()
                    .with_group_id(text(id).into())
                    .with_error_code(ResponseError::GroupIdNotFound.code())
                    .with_error_message(Some(text(&message)))
            }
        };
        let groups = ids.iter().map(|id| {
            let version = consumer_group_describe_response::DescribedGroup::VERSIONS.max;
            let described = budget.put(version, || describe(id));
            described.unwrap_or_else(|error| {
                consumer_group_describe_response::DescribedGroup::default()
                    .with_group_id(text(id).into())
                    .with_error_code(error.code())
                    .with_error_message(Some(text(response_budget::TOO_LARGE)))
            })
        });
        ConsumerGroupDescribeResponse::default().with_groups(groups.collect())
    }

    /// Handle StreamsGroupDescribe.
    pub(super) fn describe_streams(
        &self,
        ids: &[Arc<str>],
        mut budget: ResponseBudget,
    ) -> StreamsGroupDescribeResponse {
        let failed =
            |id: &Arc<str>, code: i16, message: String| streams_group_describe::DescribedGroup {
                group_id: id.to_string(),
                error_code: code,
                error_message: Some(message),
                ..streams_group_describe::DescribedGroup::default()
            };
        let not_found = ResponseError::GroupIdNotFound.code();
        let describe = |id: &Arc<str>| match self.groups.get(id) {
            Some(Group::Streams(group)) => group.describe(&self.shard),
            Some(_) => failed(id, not_found, format!("Group {id} is not a streams group.")),
            None => failed(id, not_found, format!("Group {id} not found.")),
        };
        let groups = ids.iter().map(|id| {
            let described = budget.take(0).and_then(|()| {
                let described = describe(id);
                let encoding = Encoding::flexible(StreamsGroupDescribeResponse::VERSIONS.max);
                let mut bytes = Vec::new();
                let encoded = described.write(encoding, &mut bytes);
                encoded.map_err(|_| ResponseError::UnknownServerError)?;
                budget.take(bytes.len()).map(|()| described)
            });
            described.unwrap_or_else(|error| {
                failed(id, error.code(), response_budget::TOO_LARGE.to_owned())
            })
        });
        StreamsGroupDescribeResponse {
            throttle_time_ms: 0,
            groups: groups.collect(),
        }
    }

    /// Handle ListGroups.
    pub(super) fn list(&self, filter: &GroupFilter) -> ListGroupsResponse {
        let mut groups: Vec<ListedGroup> = Vec::new();
        for (id, group) in &self.groups {
            let (state, kind) = (group.state_name(), group.type_name());
            if filter.matches(&state, kind) {
                groups.push(
                    ListedGroup::default()
                        .with_group_id(text(id).into())
                        .with_protocol_type(text(group.protocol_type()))
                        .with_group_state(text(&state))
                        .with_group_type(text(kind)),
                );
            }
        }
        groups.sort_by(|a, b| a.group_id.as_str().cmp(b.group_id.as_str()));
        ListGroupsResponse::default().with_groups(groups)
    }

    /// Handle DeleteGroups, which deletes groups without members and their offsets.
    pub(super) fn delete_groups(&mut self, ids: &[Arc<str>], reply_to: ReplyTo) {
        let mut records = Vec::new();
        let mut outcomes = HashMap::new();
        let results = ids.iter().map(|id| {
            let delete = || self.delete_group(id, &mut records);
            let outcome = *outcomes.entry(id).or_insert_with(delete);
            DeletableGroupResult::default()
                .with_group_id(StrBytes::from_string(id.to_string()).into())
                .with_error_code(outcome.err().map_or(0, |error| error.code()))
        });
        let response = DeleteGroupsResponse::default().with_results(results.collect());
        self.append_in_batches(
            records,
            AfterAppend::Reply(reply_to, Box::new(response.into())),
        );
    }

    fn delete_group(&self, id: &str, records: &mut Vec<GroupRecord>) -> Result<(), ResponseError> {
        let group = self.groups.get(id).ok_or(ResponseError::GroupIdNotFound)?;
        if !group.is_empty() || group.has_share_state() {
            return Err(ResponseError::NonEmptyGroup);
        }
        let partitions = self.offsets.partitions(id);
        records.extend(
            partitions
                .iter()
                .map(|(topic, index)| tombstone(id, topic, *index)),
        );
        records.extend(group.tombstones(id));
        Ok(())
    }

    /// Handle OffsetDelete, which deletes offsets of topics that the group no longer subscribes to.
    pub(super) fn delete_offsets(&mut self, request: &OffsetDeleteRequest, reply_to: ReplyTo) {
        let id: &str = &request.group_id;
        let group = match self.groups.get(id) {
            None => Err(ResponseError::GroupIdNotFound),
            Some(group) => group.check_offset_delete().map(|()| group),
        };
        let group = match group {
            Ok(group) => group,
            Err(error) => {
                let response = OffsetDeleteResponse::default().with_error_code(error.code());
                self.shard.reply(reply_to, response);
                return;
            }
        };
        let mut records = Vec::new();
        let mut with_offset = self.offsets.partitions(id);
        let topics = request.topics.iter().map(|topic| {
            let name: Arc<str> = Arc::from(&**topic.name);
            let error = match group.is_subscribed(&name) {
                true => ResponseError::GroupSubscribedToTopic.code(),
                false => 0,
            };
            let partitions = topic.partitions.iter().map(|partition| {
                let index = partition.partition_index;
                if error == 0 && with_offset.remove(&(name.clone(), index)) {
                    records.push(tombstone(id, &name, index));
                }
                OffsetDeleteResponsePartition::default()
                    .with_partition_index(index)
                    .with_error_code(error)
            });
            OffsetDeleteResponseTopic::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions.collect())
        });
        let response = OffsetDeleteResponse::default().with_topics(topics.collect());
        self.append_in_batches(
            records,
            AfterAppend::Reply(reply_to, Box::new(response.into())),
        );
    }
}

/// Only versions from 6 on have an error message.
fn too_large_message(version: i16) -> Option<StrBytes> {
    (version >= GROUP_ID_NOT_FOUND_FROM).then(|| text(response_budget::TOO_LARGE))
}

fn unknown_group(version: i16, id: &str, reason: &str) -> DescribedGroup {
    let described = DescribedGroup::default()
        .with_group_id(text(id).into())
        .with_group_state(text("Dead"));
    if version < GROUP_ID_NOT_FOUND_FROM {
        return described;
    }
    described
        .with_error_code(ResponseError::GroupIdNotFound.code())
        .with_error_message(Some(text(&format!("Group {id} {reason}."))))
}
