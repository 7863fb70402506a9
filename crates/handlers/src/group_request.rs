//! Shared by the handlers of the group APIs: the origin of a request, and sending it to the group's coordinator.

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::group::message::{GroupRequest, GroupResponse, Origin};
use ottla_coordinator::group::topic_access::TopicAccess;
use ottla_metadata::restore::was_restored;
use ottla_node::broker::Broker;
use ottla_node::faults;
use ottla_node::request::RequestContext;
use ottla_partition::pending_commits::PendingCommits;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{Offset, PartitionIndex};
use ottla_runtime::computation::in_order::InOrder;
use ottla_security::{Operation, Resource, Subject};

/// How long a new member waits for its coordinator to start, and how often it looks.
const START_WAIT: Duration = Duration::from_millis(500);
const START_POLL: Duration = Duration::from_millis(5);

/// The topics of an OffsetCommit or TxnOffsetCommit request, each with the indexes and offsets of its partitions.
macro_rules! offsets_of {
    ($request:expr) => {
        Vec::from_iter($request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter();
            let offsets = partitions.map(|it| (it.partition_index, it.committed_offset));
            (topic.name.as_str(), Vec::from_iter(offsets))
        }))
    };
}
pub(super) use offsets_of;

/// What has to be done before `group` commits these offsets.
///
/// The records below them go to disk first. Otherwise a power failure could keep the offset and lose the records, and the
/// group would skip the new ones that take their place. A partition whose flush fails goes offline.
pub(super) async fn before_commit(
    broker: &Broker,
    group: &str,
    offsets: &[(&str, Vec<(i32, i64)>)],
) {
    let mut flushes = PendingCommits::default();
    for (name, offsets) in offsets {
        let topic = broker.partitions().topic(name);
        for (index, offset) in offsets {
            if let Some(topic) = &topic
                && let Ok(partition) = topic.partition(PartitionIndex(*index))
                && let Some(records) = partition.unflushed_below(Offset(*offset))
            {
                flushes.add((), partition, records);
            }
        }
    }
    flushes.wait().done().await;
    (broker.leaders())
        .before_commit(broker.groups(), group, offsets)
        .await;
}

/// The client that sent the request, as recorded by the coordinator.
pub(super) fn origin(context: &RequestContext<'_>, version: i16) -> Origin {
    let address = context.connection.peer_addr.ip().to_canonical();
    Origin {
        version,
        client_id: context.client_id.as_deref().unwrap_or_default().into(),
        // The format of `InetAddress.toString` without a host name: a slash and the address.
        client_host: format!("/{address}").into(),
    }
}

/// Whether `group.coordinator.rebalance.protocols` has the protocol.
fn is_enabled(broker: &Broker, protocol: &str) -> bool {
    let enabled = &broker.config.groups.group_coordinator_rebalance_protocols;
    enabled.iter().any(|name| name == protocol)
}

/// Whether the consumer protocol is enabled, and the cluster has finalized a `group.version` with it
/// (`GroupVersion.GV_1`). Older Kafka versions create clusters without it, and could not read the records of such
/// groups.
pub(super) fn serves_consumer_protocol(broker: &Broker) -> bool {
    is_enabled(broker, "consumer") && broker.metadata().image().features.level("group.version") >= 1
}

/// Whether the streams protocol is enabled, and the cluster has finalized a `streams.version` with it
/// (`StreamsVersion.SV_1`).
pub(super) fn serves_streams_protocol(broker: &Broker) -> bool {
    is_enabled(broker, "streams")
        && broker.metadata().image().features.level("streams.version") >= 1
}

/// Whether the cluster has finalized a `share.version` with share groups (`ShareVersion.SV_1`).
pub(super) fn serves_share_groups(broker: &Broker) -> bool {
    broker.metadata().image().features.level("share.version") >= 1
}

/// Send a request to the group's coordinator; `take` extracts the expected kind of response.
pub(super) async fn ask<T>(
    broker: &Broker,
    group: &str,
    request: GroupRequest,
    take: impl FnOnce(GroupResponse) -> Option<T>,
) -> Result<T, ResponseError> {
    ask_with_access(broker, group, None, request, take).await
}

/// The permissions of the client on topics; `None` without an authorizer.
pub(super) fn topic_access(broker: &Broker, context: &RequestContext<'_>) -> Option<TopicAccess> {
    if !broker.has_authorizer() {
        return None;
    }
    let known_offset = broker.metadata().image().provenance.last_contained_offset;
    let authorizer = Arc::clone(&broker.authorizer);
    let principal = context.connection.principal.clone();
    let host = context.connection.peer_addr.ip();
    Some(TopicAccess::new(known_offset, move |topic| {
        let principal = &principal;
        let subject = Subject { principal, host };
        authorizer.authorize(subject, Operation::Describe, Resource::Topic(topic))
    }))
}

/// As [`ask`], for a request through which the client may find topics that it has not named.
pub(super) async fn ask_with_access<T>(
    broker: &Broker,
    group: &str,
    access: Option<TopicAccess>,
    request: GroupRequest,
    take: impl FnOnce(GroupResponse) -> Option<T>,
) -> Result<T, ResponseError> {
    let member_epoch = match &request {
        GroupRequest::ConsumerGroupHeartbeat(_, request) => Some(request.member_epoch),
        GroupRequest::ShareGroupHeartbeat(_, request) => Some(request.member_epoch),
        GroupRequest::StreamsGroupHeartbeat(_, request) => Some(request.member_epoch),
        _ => None,
    };
    if member_epoch == Some(0) || matches!(request, GroupRequest::JoinGroup(..)) {
        Box::pin(await_coordinator(broker, group)).await;
    }
    let mut response = match access {
        Some(access) => Box::pin(broker.groups().ask_with_access(group, access, request)).await?,
        None if faults::are_on() => Box::pin(faults::ask_group(broker, group, request)).await?,
        None => broker.groups().ask(group, request).await?,
    };
    if member_epoch > Some(0) {
        rejoin_lost_group(broker, &mut response);
    }
    take(response).ok_or(ResponseError::UnknownServerError)
}

/// Wait a moment for a coordinator that is starting, as each is after FindCoordinator has created its topic. After an
/// error, librdkafka would pause for up to three seconds.
async fn await_coordinator(broker: &Broker, group: &str) {
    let deadline = tokio::time::Instant::now() + START_WAIT;
    while broker.groups().is_starting(group) && tokio::time::Instant::now() < deadline {
        tokio::time::sleep(START_POLL).await;
    }
}

/// Have a member join again whose group is younger than a restored backup. GROUP_ID_NOT_FOUND would end the client.
fn rejoin_lost_group(broker: &Broker, response: &mut GroupResponse) {
    let code = match response {
        GroupResponse::ConsumerGroupHeartbeat(response) => &mut response.error_code,
        GroupResponse::ShareGroupHeartbeat(response, _) => &mut response.error_code,
        GroupResponse::StreamsGroupHeartbeat(heartbeat) => &mut heartbeat.response.error_code,
        _ => return,
    };
    if *code == ResponseError::GroupIdNotFound.code() && was_restored(&broker.metadata().image()) {
        *code = ResponseError::UnknownMemberId.code();
    }
}

/// Group ids by the coordinator shard that owns them, in shard order. `None` if there are no shards yet.
pub(super) fn by_shard(
    broker: &Broker,
    groups: &[Arc<str>],
) -> Option<Vec<(usize, Vec<Arc<str>>)>> {
    let mut shards = Vec::with_capacity(groups.len());
    for group in groups {
        shards.push((broker.groups().shard_of(group)?, Arc::clone(group)));
    }
    Some(shards.into_iter().grouped())
}

#[cfg(test)]
mod tests {
    use super::super::APIS;
    use ottla_protocol::api::encode_response;
    use ottla_protocol::kafka_protocol::protocol::{Encodable, HeaderVersion, StrBytes};
    use ottla_protocol::messages::describe_groups_response::{
        DescribedGroup, DescribedGroupMember,
    };
    use ottla_protocol::messages::join_group_response::JoinGroupResponseMember;
    use ottla_protocol::messages::list_groups_response::ListedGroup;
    use ottla_protocol::messages::{
        ApiKey, DescribeGroupsResponse, JoinGroupResponse, ListGroupsResponse, SyncGroupResponse,
    };

    fn text(value: &'static str) -> StrBytes {
        StrBytes::from_static_str(value)
    }

    /// The coordinator fills in all fields; old versions must omit those they do not have.
    fn encodes_in_all_versions<R: Encodable + HeaderVersion + 'static>(key: ApiKey, response: &R) {
        let api = APIS.iter().find(|api| api.key == key as i16).unwrap();
        for version in api.min..=api.max {
            let encoded = encode_response(key as i16, version, 1, response);
            assert!(encoded.is_ok(), "{key:?} {version}: {encoded:?}");
        }
    }

    #[test]
    fn full_responses_encode_in_all_versions() {
        let member = JoinGroupResponseMember::default()
            .with_member_id(text("m"))
            .with_group_instance_id(Some(text("i")));
        let join = JoinGroupResponse::default()
            .with_protocol_type(Some(text("consumer")))
            .with_protocol_name(Some(text("range")))
            .with_members(vec![member]);
        encodes_in_all_versions(ApiKey::JoinGroup, &join);
        let sync = SyncGroupResponse::default()
            .with_protocol_type(Some(text("consumer")))
            .with_protocol_name(Some(text("range")));
        encodes_in_all_versions(ApiKey::SyncGroup, &sync);
        let member = DescribedGroupMember::default().with_group_instance_id(Some(text("i")));
        let group = DescribedGroup::default()
            .with_group_state(text("Stable"))
            .with_members(vec![member]);
        let groups = DescribeGroupsResponse::default().with_groups(vec![group]);
        encodes_in_all_versions(ApiKey::DescribeGroups, &groups);
        let group = ListedGroup::default()
            .with_group_state(text("Stable"))
            .with_group_type(text("classic"));
        let groups = ListGroupsResponse::default().with_groups(vec![group]);
        encodes_in_all_versions(ApiKey::ListGroups, &groups);
    }
}
