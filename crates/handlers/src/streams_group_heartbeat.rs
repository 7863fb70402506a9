//! StreamsGroupHeartbeat, versions 0-1: the complete protocol of streams groups in one API (KIP-1071).
//!
//! *Behaviour*: returns UNSUPPORTED_VERSION if the cluster's `streams.version` is 0. Missing internal topics are created
//! before the response is sent; the tasks follow with a later heartbeat.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use ottla_config::topic_name::{is_internal, validate};
use ottla_coordinator::group::message::{GroupRequest, GroupResponse};
use ottla_coordinator::group::records::InternalTopic;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, Topology,
};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::CreateTopicsRequest;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_security::{Operation, Resource};

use super::group_membership::{note_membership, note_shutdown};
use super::group_request::{ask, origin, serves_streams_protocol};
use super::outcomes::About;
use super::{Errors, Handler, ThrottleTime};

/// The status of a group whose internal topics do not exist yet.
const MISSING_INTERNAL_TOPICS: i8 = 3;
/// The statuses of a group that gets no tasks, because its topics are missing or have the wrong partition counts.
const OF_TOPICS: RangeInclusive<i8> = 1..=MISSING_INTERNAL_TOPICS;
/// Number of failures listed in a status.
const LISTED: usize = 3;
/// Maximum length of each of them, characters.
const MAX_LISTED_LEN: usize = 500;

/// The StreamsGroupHeartbeat API.
#[derive(Debug)]
pub(super) struct StreamsGroupHeartbeat;

impl Handler for StreamsGroupHeartbeat {
    type Request = StreamsGroupHeartbeatRequest;
    const NAME: &'static str = "StreamsGroupHeartbeat";
    const VERSIONS: RangeInclusive<i16> = 0..=1;
    const ERRORS: Errors<Self> = |response, errors| {
        errors.add_with(response.error_code, &response.error_message);
        let mut statuses = response.status.iter().flatten();
        if let Some(status) = statuses.find(|it| OF_TOPICS.contains(&it.status_code)) {
            errors.topology_status(&status.status_detail);
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    fn about(request: &Self::Request) -> About {
        About::group(&request.group_id)
    }

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: StreamsGroupHeartbeatRequest,
    ) -> StreamsGroupHeartbeatResponse {
        if !serves_streams_protocol(broker) {
            return refused(ResponseError::UnsupportedVersion, None);
        }
        let group = request.group_id.clone();
        if !broker.authorize(context, Operation::Read, Resource::Group(&group)) {
            return refused(ResponseError::GroupAuthorizationFailed, None);
        }
        if let Some(topology) = &request.topology
            && let Err((error, message)) = check_topics(broker, context, topology)
        {
            return refused(error, message);
        }
        if request.shutdown_application {
            note_shutdown(broker, context, &group);
        }
        let request = GroupRequest::StreamsGroupHeartbeat(origin(context, version), request);
        note_membership(broker, context, &group, &request);
        let heartbeat = ask(broker, &group, request, |response| match response {
            GroupResponse::StreamsGroupHeartbeat(heartbeat) => Some(*heartbeat),
            _ => None,
        });
        let mut heartbeat = match heartbeat.await {
            Ok(heartbeat) => heartbeat,
            Err(error) => return refused(error, None),
        };
        if !heartbeat.missing_topics.is_empty() {
            let failure = create_topics(broker, context, &heartbeat.missing_topics).await;
            let statuses = heartbeat.response.status.iter_mut().flatten();
            let mut missing =
                statuses.filter(|status| status.status_code == MISSING_INTERNAL_TOPICS);
            if let Some((status, failure)) = missing.next().zip(failure) {
                status.status_detail.push_str(&failure);
            }
        }
        heartbeat.response
    }
}

fn refused(error: ResponseError, message: Option<String>) -> StreamsGroupHeartbeatResponse {
    StreamsGroupHeartbeatResponse {
        error_code: error.code(),
        error_message: message,
        ..StreamsGroupHeartbeatResponse::default()
    }
}

/// All topics of the topology need valid names, must not belong to Kafka itself, and the client must be allowed to
/// describe them.
fn check_topics(
    broker: &Broker,
    context: &RequestContext<'_>,
    topology: &Topology,
) -> Result<(), (ResponseError, Option<String>)> {
    let subtopologies = topology.subtopologies.iter();
    let names: BTreeSet<&str> = subtopologies
        .flat_map(|of| {
            let internal = of
                .repartition_source_topics
                .iter()
                .chain(&of.state_changelog_topics);
            let named = of.source_topics.iter().chain(&of.repartition_sink_topics);
            named.chain(internal.map(|topic| &topic.name))
        })
        .map(String::as_str)
        .collect();
    let join = |wanted: &dyn Fn(&str) -> bool| {
        let names = names.iter().copied().filter(|name| wanted(name));
        list(&names.collect::<Vec<_>>(), ",")
    };
    let invalid = |message| Err((ResponseError::StreamsInvalidTopology, Some(message)));
    let prohibited = join(&is_internal);
    if !prohibited.is_empty() {
        return invalid(format!(
            "Use of Kafka internal topics {prohibited} in a Kafka Streams topology is prohibited."
        ));
    }
    if names.iter().any(|name| validate(name).is_err()) {
        let bad = join(&|name| validate(name).is_err());
        return invalid(format!("Topic names {bad} are not valid topic names."));
    }
    let may_describe =
        |name: &&str| broker.authorize(context, Operation::Describe, Resource::Topic(name));
    match names.iter().all(may_describe) {
        true => Ok(()),
        false => Err((ResponseError::TopicAuthorizationFailed, None)),
    }
}

/// Create the internal topics of an application. Returns what failed, as an addition to the status.
async fn create_topics(
    broker: &Broker,
    context: &RequestContext<'_>,
    topics: &[InternalTopic],
) -> Option<String> {
    if !broker.authorize_quietly(context, Operation::Create, Resource::Cluster) {
        let names = topics.iter().map(|topic| &*topic.name);
        let denied = names
            .filter(|name| !broker.authorize(context, Operation::Create, Resource::Topic(name)));
        let denied: Vec<&str> = denied.collect();
        if !denied.is_empty() {
            let denied = list(&denied, ", ");
            return Some(format!("; Unauthorized to CREATE on topics {denied}."));
        }
    }
    let text = |text: &String| StrBytes::from_string(text.clone());
    let creatable = topics.iter().map(|topic| {
        let configs = topic.topic_configs.iter().map(|config| {
            CreatableTopicConfig::default()
                .with_name(text(&config.key))
                .with_value(Some(text(&config.value)))
        });
        let replicas = match topic.replication_factor {
            0 => -1,
            replicas => replicas,
        };
        CreatableTopic::default()
            .with_name(text(&topic.name).into())
            .with_num_partitions(topic.partitions)
            .with_replication_factor(replicas)
            .with_configs(configs.collect())
    });
    let request = CreateTopicsRequest::default().with_topics(creatable.collect());
    let response = broker.controller(context).create_topics(request).await;
    let results = match response {
        Ok(response) => response.topics,
        Err(_) => return Some("; Creation failed: the controller is not available.".to_owned()),
    };
    // Another member may have had them created at the same time.
    let exists = ResponseError::TopicAlreadyExists.code();
    let failed = results
        .iter()
        .filter(|topic| ![0, exists].contains(&topic.error_code));
    let failed: Vec<String> = failed
        .map(|topic| {
            let message = topic.error_message.as_deref().unwrap_or_default();
            format!("{} ({message})", &**topic.name)
        })
        .collect();
    if failed.is_empty() {
        return None;
    }
    Some(format!("; Creation failed: {}.", list(&failed, ", ")))
}

/// The first of `names`, and how many more there are: an application can have more than fit in a message.
fn list<S: AsRef<str>>(names: &[S], separator: &str) -> String {
    let short = |name: &S| name.as_ref().chars().take(MAX_LISTED_LEN).collect();
    let first: Vec<String> = names.iter().take(LISTED).map(short).collect();
    ottla_text::with_rest(first.join(separator), names.len().saturating_sub(LISTED))
}
