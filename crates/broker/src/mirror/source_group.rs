//! The groups of a source, and their offsets.
//!
//! Each broker is asked for the groups that it coordinates. FindCoordinator is not used, because it can make the source
//! create a topic.

use std::collections::BTreeMap;

use ottla_protocol::ResponseError;
use ottla_protocol::declared::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use ottla_protocol::declared::offset_fetch::OffsetFetchRequest;
use ottla_protocol::messages::{BrokerId, ListGroupsRequest};
use regex::Regex;

use crate::client::{Client, ClientError, check};

/// The last version of OffsetFetch with a single group, and the first that can wait for transactions.
const OFFSET_FETCH: i16 = 7;
/// The first version of ListGroups with the types of groups.
const LIST_GROUPS: i16 = 5;

/// Offsets with their metadata, by topic and partition. The error is that of a single partition.
pub(super) type GroupOffsets = BTreeMap<(String, i32), Result<(i64, String), ResponseError>>;

#[derive(Clone, Debug)]
pub(crate) struct SourceGroup {
    pub(crate) id: String,
    pub(super) is_share_group: bool,
    /// False if the source is too old to tell.
    pub(super) has_members: bool,
    coordinator: BrokerId,
}

/// The groups of one broker that match `wanted`.
pub(crate) async fn list(
    source: &Client,
    coordinator: BrokerId,
    wanted: &Regex,
) -> Result<Vec<SourceGroup>, ClientError> {
    let listed = source
        .broker(coordinator)
        .await?
        .call(&ListGroupsRequest::default(), LIST_GROUPS)
        .await?;
    check(
        listed.error_code,
        None,
        format!("the groups of broker {}", coordinator.0),
    )?;
    let groups = listed
        .groups
        .iter()
        .filter(|group| wanted.is_match(&group.group_id))
        .map(|group| SourceGroup {
            id: group.group_id.to_string(),
            is_share_group: group.group_type.eq_ignore_ascii_case("share"),
            has_members: !matches!(&*group.group_state, "" | "Empty" | "Dead"),
            coordinator,
        });
    Ok(groups.collect())
}

impl SourceGroup {
    /// With `must_be_stable`, an offset that an open transaction is about to change has an error.
    pub(super) async fn offsets(
        &self,
        source: &Client,
        must_be_stable: bool,
    ) -> Result<GroupOffsets, ClientError> {
        let (connection, group_id) = (source.broker(self.coordinator).await?, self.id.clone());
        let mut offsets = GroupOffsets::new();
        let mut add = |topic: &str, index, code, offset, metadata| {
            if code != 0 || offset >= 0 {
                offsets.insert(
                    (topic.to_owned(), index),
                    ResponseError::try_from_code(code).map_or(Ok((offset, metadata)), Err),
                );
            }
        };
        if self.is_share_group {
            let groups = vec![DescribeShareGroupOffsetsRequestGroup {
                group_id,
                topics: None,
            }];
            for group in connection
                .call(&DescribeShareGroupOffsetsRequest { groups }, 0)
                .await?
                .groups
            {
                check(group.error_code, None, "DescribeShareGroupOffsets")?;
                for topic in group.topics {
                    for it in topic.partitions {
                        add(
                            &topic.topic_name,
                            it.partition_index,
                            it.error_code,
                            it.start_offset,
                            String::new(),
                        );
                    }
                }
            }
            return Ok(offsets);
        }
        let require_stable = must_be_stable
            && connection.version::<OffsetFetchRequest>(OFFSET_FETCH)? == OFFSET_FETCH;
        let request = OffsetFetchRequest {
            group_id,
            topics: None,
            require_stable,
            ..Default::default()
        };
        let response = connection.call(&request, OFFSET_FETCH).await?;
        check(response.error_code, None, "OffsetFetch")?;
        for topic in response.topics {
            for it in topic.partitions {
                add(
                    &topic.name,
                    it.partition_index,
                    it.error_code,
                    it.committed_offset,
                    it.metadata.unwrap_or_default(),
                );
            }
        }
        Ok(offsets)
    }
}
