//! ShareAcknowledge, versions 1-2: a member of a share group accepts, releases or rejects records, or renews their locks
//! (KIP-932).
//!
//! *Behaviour*: all acknowledgements of a partition are applied, or none. The response is sent when they are written to
//! `__share_group_state`. With session epoch -1 the member leaves: its remaining records are released.
//!
//! *Versions*: v2 renewed locks (KIP-1222).

use std::ops::RangeInclusive;

use ottla_coordinator::share_partition::share_partition_manager::Refusal;
use ottla_coordinator::share_partition::share_session::{FINAL_EPOCH, INITIAL_EPOCH, Member};
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::share_acknowledge::{
    PartitionData, ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
};

use super::current_leader::CurrentLeaders;
use super::outcomes::{About, by_id};
use super::share_request::{Acknowledged, Acknowledger, member, refusal};
use super::{Errors, Handler, ThrottleTime};

/// The ShareAcknowledge API.
#[derive(Debug)]
pub(super) struct ShareAcknowledge;

impl Handler for ShareAcknowledge {
    type Request = ShareAcknowledgeRequest;
    const NAME: &'static str = "ShareAcknowledge";
    const VERSIONS: RangeInclusive<i16> = 1..=2;
    const ERRORS: Errors<Self> = |response, errors| {
        errors.add_with(response.error_code, &response.error_message);
        for topic in &response.responses {
            for it in &topic.partitions {
                errors.partition(
                    by_id(topic.topic_id.0),
                    it.partition_index,
                    it.error_code,
                    &it.error_message,
                );
            }
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    fn about(request: &Self::Request) -> About {
        About::group(request.group_id.as_deref().unwrap_or_default())
    }

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: ShareAcknowledgeRequest,
    ) -> ShareAcknowledgeResponse {
        let acknowledged = acknowledge(broker, context, &request).await;
        acknowledged.unwrap_or_else(|(error, message)| ShareAcknowledgeResponse {
            error_code: error.code(),
            error_message: Some(message),
            ..Default::default()
        })
    }
}

async fn acknowledge(
    broker: &Broker,
    context: &RequestContext<'_>,
    request: &ShareAcknowledgeRequest,
) -> Result<ShareAcknowledgeResponse, Refusal> {
    let (group, id) = (request.group_id.as_deref(), request.member_id.as_deref());
    let member = member(broker, context, group, id)?;
    let epoch = request.share_session_epoch;
    continue_session(broker, &member, epoch).map_err(refusal)?;
    let shares = broker.share_partitions();
    let settings = shares.settings(&member.group);
    let acknowledger = Acknowledger {
        broker,
        context,
        member: &member,
        settings: &settings,
        may_renew: request.is_renew_ack,
    };
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter();
        let partitions =
            partitions.filter(|partition| !partition.acknowledgement_batches.is_empty());
        let partitions = partitions.map(|partition| {
            (
                partition.partition_index,
                &*partition.acknowledgement_batches,
            )
        });
        (topic.topic_id, partitions.collect())
    });
    let acknowledged = acknowledger.apply(topics.collect()).await;
    if epoch == FINAL_EPOCH {
        shares.close_session(&member);
    }
    let lock_ms = settings.limits.lock_duration.as_millis();
    let mut leaders = CurrentLeaders::new(broker.metadata(), context.connection);
    Ok(ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: i32::try_from(lock_ms).unwrap_or(i32::MAX),
        responses: respond(acknowledged, &mut leaders),
        node_endpoints: leaders.into_endpoints(),
        ..Default::default()
    })
}

fn continue_session(broker: &Broker, member: &Member, epoch: i32) -> Result<(), ResponseError> {
    let sessions = broker.share_partitions().sessions();
    match epoch {
        INITIAL_EPOCH => Err(ResponseError::InvalidShareSessionEpoch),
        FINAL_EPOCH if sessions.exists(member) => Ok(()),
        FINAL_EPOCH => Err(ResponseError::ShareSessionNotFound),
        _ => sessions.next(member, epoch, &[], &[]).map(|_| ()),
    }
}

/// The partitions by topic. The request lists those of a topic one after the other.
fn respond(
    acknowledged: Vec<Acknowledged>,
    leaders: &mut CurrentLeaders<'_>,
) -> Vec<ShareAcknowledgeTopicResponse> {
    let mut topics: Vec<ShareAcknowledgeTopicResponse> = Vec::new();
    for ((topic_id, partition_index), result) in acknowledged {
        let (error_code, error_message) = match result {
            Ok(()) => (0, None),
            Err((error, message)) => (error.code(), Some(message)),
        };
        let leader = leaders.for_error(error_code, (topic_id, ""), partition_index);
        let partition = PartitionData {
            partition_index,
            error_code,
            error_message,
            current_leader: leader.map(Into::into).unwrap_or_default(),
        };
        match topics.last_mut().filter(|topic| topic.topic_id == topic_id) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(ShareAcknowledgeTopicResponse {
                topic_id,
                partitions: vec![partition],
            }),
        }
    }
    topics
}
