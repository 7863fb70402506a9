//! ListPartitionReassignments: the partitions that are being reassigned to other replicas.
//!
//! Version 0. In a cluster the controller answers. A single broker has no ongoing reassignments, but a data directory taken
//! from a cluster may contain unfinished ones. Null topics request all partitions; those not being reassigned are omitted.

use std::ops::RangeInclusive;

use ottla_metadata::api_error::error_text;
use ottla_metadata::image::{PartitionRegistration, TopicImage};
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::PartitionIndex;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use ottla_protocol::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, TopicName,
};
use ottla_security::{Operation, Resource};

use super::partition_view::wire;
use super::{Errors, Handler, ThrottleTime};

/// The ListPartitionReassignments API.
#[derive(Debug)]
pub(super) struct ListPartitionReassignments;

impl Handler for ListPartitionReassignments {
    type Request = ListPartitionReassignmentsRequest;
    const NAME: &'static str = "ListPartitionReassignments";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> =
        |response, errors| errors.add_with(response.error_code, &response.error_message);
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: ListPartitionReassignmentsRequest,
    ) -> ListPartitionReassignmentsResponse {
        if !broker.authorize(context, Operation::Describe, Resource::Cluster) {
            return refused(&request, ResponseError::ClusterAuthorizationFailed);
        }
        // This broker's metadata may not have a reassignment yet that the client has just started.
        if !broker.config().is_single_node() {
            let controller = broker.controller(context);
            match controller
                .list_partition_reassignments(request.clone())
                .await
            {
                Ok(Some(listed)) => return listed,
                // This is the active controller.
                Ok(None) => {}
                Err(_) => return refused(&request, ResponseError::NotController),
            }
        }
        let image = broker.metadata().image();
        let topics: Vec<_> = match &request.topics {
            None => image
                .topics
                .iter()
                .filter_map(|topic| ongoing(topic, topic.partitions()))
                .collect(),
            Some(requested) => {
                let moving = requested.iter().filter_map(|requested| {
                    let topic = image.topics.by_name(&requested.name)?;
                    let indexes = requested
                        .partition_indexes
                        .iter()
                        .map(|index| PartitionIndex(*index));
                    ongoing(
                        topic,
                        indexes.filter_map(|index| Some((index, topic.partition(index)?))),
                    )
                });
                moving.collect()
            }
        };
        ListPartitionReassignmentsResponse::default()
            .with_error_message(None)
            .with_topics(topics)
    }
}

/// The error, and every partition that was asked for, without replicas.
fn refused(
    request: &ListPartitionReassignmentsRequest,
    error: ResponseError,
) -> ListPartitionReassignmentsResponse {
    let topics = request.topics.iter().flatten().map(|topic| {
        let partitions = topic.partition_indexes.iter();
        let partitions = partitions
            .map(|index| OngoingPartitionReassignment::default().with_partition_index(*index));
        OngoingTopicReassignment::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    ListPartitionReassignmentsResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(error_text(error).into()))
        .with_topics(topics.collect())
}

fn ongoing<'a>(
    topic: &TopicImage,
    partitions: impl Iterator<Item = (PartitionIndex, &'a PartitionRegistration)>,
) -> Option<OngoingTopicReassignment> {
    let moving = partitions.filter(|(_, partition)| partition.is_reassigning());
    let partitions: Vec<_> = moving
        .map(|(index, partition)| {
            OngoingPartitionReassignment::default()
                .with_partition_index(index.0)
                .with_replicas(wire(&partition.replicas))
                .with_adding_replicas(wire(&partition.adding_replicas))
                .with_removing_replicas(wire(&partition.removing_replicas))
        })
        .collect();
    let name = TopicName(StrBytes::from_string(topic.name().to_string()));
    (!partitions.is_empty()).then(|| {
        OngoingTopicReassignment::default()
            .with_name(name)
            .with_partitions(partitions)
    })
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::BrokerId;
    use ottla_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;

    use super::*;
    use crate::metadata::tests::image;
    use crate::testing::call;
    use ottla_metadata::record::PartitionChangeRecord;
    use ottla_node::broker::testing::{broker, fixed};

    #[tokio::test]
    async fn only_reassigning_partitions_are_listed() {
        let mut image = image();
        let change = PartitionChangeRecord {
            partition_id: PartitionIndex(2),
            topic_id: image.topics.by_name("a").unwrap().id(),
            adding_replicas: Some(vec![BrokerId(3)]),
            ..Default::default()
        };
        let none = ListPartitionReassignmentsRequest::default().with_topics(None);
        let unmoved = broker(fixed(image.clone()));
        let response = call::<ListPartitionReassignments>(&unmoved, 0, &none).await;
        assert!(response.topics.is_empty());

        image.replay(&change.into()).unwrap();
        let broker = broker(fixed(image));
        let ask = |name: &'static str, partitions: &[i32]| {
            let topic = ListPartitionReassignmentsTopics::default()
                .with_name(TopicName(StrBytes::from_static_str(name)))
                .with_partition_indexes(partitions.to_vec());
            ListPartitionReassignmentsRequest::default().with_topics(Some(vec![topic]))
        };
        for (request, found) in [
            (none, 1),
            (ask("a", &[1, 2, 99]), 1),
            (ask("a", &[0, 1]), 0),
            (ask("b", &[0]), 0),
            (ask("none", &[2]), 0),
        ] {
            let response = call::<ListPartitionReassignments>(&broker, 0, &request).await;
            assert_eq!(response.topics.len(), found, "{request:?}");
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            assert!(
                partitions
                    .into_iter()
                    .all(|partition| partition.partition_index == 2)
            );
        }
    }
}
