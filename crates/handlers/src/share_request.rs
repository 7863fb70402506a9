//! What ShareFetch and ShareAcknowledge have in common: the member of the request, and its acknowledgements.

use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use ottla_coordinator::share_partition::group_settings::ShareGroupSettings;
use ottla_coordinator::share_partition::share_partition_manager::{Refusal, StateWrites};
use ottla_coordinator::share_partition::share_session::{Member, SessionPartition};
use ottla_coordinator::share_partition::state::{AcknowledgeType, Acknowledgement};
use ottla_metadata::api_error::error_text;
use ottla_node::broker::Broker;
use ottla_node::client_usage::handles::invalid_request;
use ottla_node::request::RequestContext;
use ottla_partition::topic::Topic;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::share_fetch::AcknowledgementBatch;
use ottla_protocol::ids::TopicId;
use ottla_security::{Operation, Resource};

use super::group_request::serves_share_groups;

/// Maximum length of a member id, which is a UUID.
const MAX_MEMBER_ID: usize = 36;

/// The result of a partition's acknowledgements.
pub(super) type Acknowledged = (SessionPartition, Result<(), Refusal>);

/// A topic, and the acknowledgements for each of its partitions.
pub(super) type AcknowledgedTopic<'a> = (TopicId, Vec<(i32, &'a [AcknowledgementBatch])>);

/// An error with its usual message.
pub(super) fn refusal(error: ResponseError) -> Refusal {
    (error, error_text(error))
}

/// The member that has sent a request, if it may use the group.
pub(super) fn member(
    broker: &Broker,
    context: &RequestContext<'_>,
    group: Option<&str>,
    id: Option<&str>,
) -> Result<Member, Refusal> {
    if !serves_share_groups(broker) {
        return Err(refusal(ResponseError::UnsupportedVersion));
    }
    let invalid = |what: &str| {
        let message = format!("Invalid {what} id in the request.");
        (ResponseError::InvalidRequest, message)
    };
    let group = group.ok_or_else(|| invalid("group"))?;
    if !broker.authorize(context, Operation::Read, Resource::Group(group)) {
        return Err(refusal(ResponseError::GroupAuthorizationFailed));
    }
    let id = id.filter(|id| !id.is_empty() && id.len() <= MAX_MEMBER_ID);
    Ok(Member {
        group: group.into(),
        id: id.ok_or_else(|| invalid("member"))?.into(),
    })
}

/// The topic, if the client may read it.
pub(super) fn topic(
    broker: &Broker,
    context: &RequestContext<'_>,
    id: TopicId,
) -> Result<Arc<Topic>, ResponseError> {
    let topic = broker.partitions().topic_by_id(id);
    let topic = topic.ok_or(ResponseError::UnknownTopicId)?;
    match broker.authorize(context, Operation::Read, Resource::Topic(&topic.name)) {
        true => Ok(topic),
        false => Err(ResponseError::TopicAuthorizationFailed),
    }
}

/// Applies the acknowledgements of a request.
pub(super) struct Acknowledger<'a> {
    pub(super) broker: &'a Broker,
    pub(super) context: &'a RequestContext<'a>,
    pub(super) member: &'a Member,
    pub(super) settings: &'a ShareGroupSettings,
    /// The request announces that it renews locks.
    pub(super) may_renew: bool,
}

impl Acknowledger<'_> {
    /// Apply acknowledgements at once. Their results are available when they are written.
    pub(super) fn apply(
        &self,
        topics: Vec<AcknowledgedTopic<'_>>,
    ) -> impl Future<Output = Vec<Acknowledged>> + Send + use<> {
        let mut pending: Vec<BoxFuture<'static, Acknowledged>> = Vec::new();
        let mut writes = self.broker.share_partitions().writes();
        for (id, partitions) in topics {
            let topic = topic(self.broker, self.context, id);
            if let Ok(topic) = &topic {
                topic.counters.share_acknowledged();
            }
            for (index, batches) in partitions {
                let partition = (id, index);
                let counters = topic.as_ref().ok().map(|topic| Arc::clone(&topic.counters));
                let applied = match &topic {
                    Ok(topic) => self.apply_to(&mut writes, topic, partition, batches),
                    Err(error) => Err(refusal(*error)),
                };
                pending.push(Box::pin(async move {
                    let result = match applied {
                        Ok(written) => written.await,
                        Err(refusal) => Err(refusal),
                    };
                    if let Some(counters) = counters.filter(|_| result.is_err()) {
                        counters.share_acknowledgement_failed();
                    }
                    (partition, result)
                }));
            }
        }
        join_all(pending)
    }

    fn apply_to(
        &self,
        writes: &mut StateWrites<'_>,
        topic: &Topic,
        (topic_id, partition): SessionPartition,
        batches: &[AcknowledgementBatch],
    ) -> Result<BoxFuture<'static, Result<(), Refusal>>, Refusal> {
        if topic.assignment(partition.into()).is_none() {
            return Err(refusal(ResponseError::UnknownTopicOrPartition));
        }
        let types = self.types(batches);
        let types = types.ok_or_else(|| {
            refusal(invalid_request(
                "its acknowledgements overlap, are out of order, or have invalid types",
            ))
        })?;
        if batches.is_empty() {
            return Ok(Box::pin(std::future::ready(Ok(()))));
        }
        let batches = batches.iter().zip(&types);
        let acknowledgements = batches.map(|(batch, types)| Acknowledgement {
            first: batch.first_offset,
            last: batch.last_offset,
            types,
        });
        let acknowledgements: Vec<_> = acknowledgements.collect();
        let key = self.member.key((topic_id, partition));
        let shares = self.broker.share_partitions();
        let id = &self.member.id;
        Ok(Box::pin(shares.acknowledge(
            writes,
            &key,
            id,
            &acknowledgements,
            self.settings,
        )))
    }

    /// The acknowledge types of each batch. `None` if the batches overlap, or a type is not allowed
    /// (`KafkaApis.validateAcknowledgementBatches`).
    fn types(&self, batches: &[AcknowledgementBatch]) -> Option<Vec<Vec<AcknowledgeType>>> {
        let mut previous = -1;
        let check = |batch: &AcknowledgementBatch| {
            let span = batch.last_offset.checked_sub(batch.first_offset)?;
            let len = i64::try_from(batch.acknowledge_types.len()).ok()?;
            let is_valid = span >= 0
                && batch.first_offset > previous
                && batch.last_offset < i64::MAX
                && (len == 1 || len == span + 1);
            previous = batch.last_offset;
            let types = batch.acknowledge_types.iter();
            let types = types.map(|id| {
                let what = AcknowledgeType::from_wire(*id);
                what.filter(|what| self.may_renew || *what != AcknowledgeType::Renew)
            });
            is_valid.then(|| types.collect::<Option<Vec<_>>>())?
        };
        batches.iter().map(check).collect()
    }
}
