//! StreamsGroupDescribe, versions 0-1: epochs, topology, members and tasks of groups that use the streams protocol
//! (KIP-1071).
//!
//! *Behaviour*: all groups get UNSUPPORTED_VERSION if the cluster's `streams.version` is 0.
//!
//! *Versions*: v1 adds the task assignor, and descriptions of topologies, which only a plugin stores.

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_coordinator::group::message::{GroupRequest, GroupResponse};
use ottla_metadata::response_budget::ResponseBudget;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::streams_group_describe::{
    DescribedGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, Subtopology,
};
use ottla_protocol::kafka_protocol::protocol::Message;
use ottla_security::{Operation, Resource};

use super::group_request::{by_shard, serves_streams_protocol};
use super::{Errors, Handler, ThrottleTime, authorized_operations};

/// The error message for a group with topics that the client may not describe.
const HIDDEN_TOPICS: &str =
    "The described group uses topics that the client is not authorized to describe.";
/// `TopologyDescriptionStatus` of a group without a stored description.
const NOT_STORED: i8 = 1;

/// The StreamsGroupDescribe API.
#[derive(Debug)]
pub(super) struct StreamsGroupDescribe;

impl Handler for StreamsGroupDescribe {
    type Request = StreamsGroupDescribeRequest;
    const NAME: &'static str = "StreamsGroupDescribe";
    const VERSIONS: RangeInclusive<i16> = 0..=1;
    const ERRORS: Errors<Self> = |response, errors| {
        for it in &response.groups {
            errors.group(&it.group_id, it.error_code, &it.error_message);
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: StreamsGroupDescribeRequest,
    ) -> StreamsGroupDescribeResponse {
        let ids: Vec<Arc<str>> = request.group_ids.into_iter().map(Arc::from).collect();
        if !serves_streams_protocol(broker) {
            let refused = |id: &Arc<str>| refused(id, ResponseError::UnsupportedVersion);
            return respond(ids.iter().map(refused).collect());
        }
        let (ids, denied): (Vec<_>, Vec<_>) = ids
            .into_iter()
            .partition(|id| broker.authorize(context, Operation::Describe, Resource::Group(id)));
        let (named, empty): (Vec<_>, Vec<_>) = ids.into_iter().partition(|id| !id.is_empty());
        let denied = (denied.iter()).map(|id| refused(id, ResponseError::GroupAuthorizationFailed));
        let empty = (empty.iter()).map(|id| refused(id, ResponseError::InvalidGroupId));
        let mut groups: Vec<DescribedGroup> = denied.chain(empty).collect();
        let Some(shards) = by_shard(broker, &named) else {
            let refused = |id: &Arc<str>| refused(id, ResponseError::NotCoordinator);
            groups.extend(named.iter().map(refused));
            return respond(groups);
        };
        let mut budget = ResponseBudget::default();
        for (shard, ids) in shards {
            let request = GroupRequest::StreamsGroupDescribe(ids.clone(), budget);
            match broker.groups().ask_shard(shard, request).await {
                Ok(GroupResponse::StreamsGroupDescribe(response)) => {
                    budget.spend(&response, StreamsGroupDescribeResponse::VERSIONS.max);
                    groups.extend(response.groups);
                }
                Ok(_) => {}
                Err(error) => groups.extend(ids.iter().map(|id| refused(id, error))),
            }
        }
        if broker.has_authorizer() {
            hide_topics(broker, context, &mut groups);
        }
        for group in groups.iter_mut().filter(|group| group.error_code == 0) {
            if request.include_authorized_operations {
                let resource = Resource::Group(&group.group_id);
                group.authorized_operations =
                    authorized_operations::bit_field(broker, context, resource);
            }
            if request.include_topology_description {
                group.topology_description_status = NOT_STORED;
            }
        }
        respond(groups)
    }
}

fn respond(groups: Vec<DescribedGroup>) -> StreamsGroupDescribeResponse {
    StreamsGroupDescribeResponse {
        throttle_time_ms: 0,
        groups,
    }
}

/// Replace groups by an error if the client may not describe all topics of their topology.
fn hide_topics(broker: &Broker, context: &RequestContext<'_>, groups: &mut [DescribedGroup]) {
    let mut is_visible = HashMap::new();
    for group in groups {
        let topology = group.topology.iter();
        let mut names = topology
            .flat_map(|topology| topology.subtopologies.iter().flatten())
            .flat_map(topics);
        let shows_all = names.all(|name| {
            *is_visible.entry(name.clone()).or_insert_with(|| {
                broker.authorize(context, Operation::Describe, Resource::Topic(name))
            })
        });
        drop(names);
        if !shows_all {
            *group = DescribedGroup {
                error_message: Some(HIDDEN_TOPICS.to_owned()),
                ..refused(&group.group_id, ResponseError::TopicAuthorizationFailed)
            };
        }
    }
}

/// All topics of a subtopology.
fn topics(subtopology: &Subtopology) -> impl Iterator<Item = &String> {
    let internal = subtopology.repartition_source_topics.iter();
    let internal = internal.chain(&subtopology.state_changelog_topics);
    let named = subtopology.source_topics.iter();
    let named = named.chain(&subtopology.repartition_sink_topics);
    named.chain(internal.map(|topic| &topic.name))
}

fn refused(id: &str, error: ResponseError) -> DescribedGroup {
    DescribedGroup {
        group_id: id.to_owned(),
        error_code: error.code(),
        ..DescribedGroup::default()
    }
}
