//! Produce, versions 3-13: appends the batches of producers.
//!
//! *Behaviour*: every batch is validated once (`ValidBatch::check`) and then appended as received, except for the
//! changes that `ottla_protocol::record::validate` lists. Versions 0-2 are
//! announced but not supported: librdkafka uses them to decide whether a broker supports compression (KAFKA-18659).
//! With acks=0 there is no response; an error closes the connection instead, which makes the client refresh its
//! metadata. With acks=all the response waits until all in-sync replicas have the records, and until they are flushed to
//! disk, unless `ottla.flush.on.acks.all` is off. Further Produce requests are handled in the meantime.
//!
//! *Versions*: v3 adds the transactional id; v7 zstd (KIP-110); v8 errors per record (KIP-467); v9 flexible; v10 the
//! current leader in the response (KIP-951); v12 adds partitions to transactions implicitly (KIP-890); v13 topic ids
//! (KIP-516).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use ottla_coordinator::transaction::verification::{
    AddPartition, append_refusal, is_retriable, produce_error,
};
use ottla_node::broker::Broker;
use ottla_node::client_usage::handles;
use ottla_node::client_usage::handles::Direction;
use ottla_node::client_usage::note::Note;
use ottla_node::client_usage::refusal::Cause;
use ottla_node::faults;
use ottla_node::request::RequestContext;
use ottla_partition::quota::QuotaKind;
use ottla_partition::topic::Topic;
use ottla_partition::{NotAppended, Partition, Produced};
use ottla_protocol::ids::{Offset, PartitionIndex, Timestamp, TopicId};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use ottla_protocol::messages::{ApiKey, ProduceRequest, ProduceResponse, TransactionalId};
use ottla_protocol::record::{BatchHeader, validate};
use ottla_protocol::{ResponseError, produce_request, produce_response};
use ottla_security::{Operation, Resource};
use ottla_storage::append::AppendInfo;
use ottla_storage::error::AppendError;
use ottla_telemetry::topic::RejectedBatch;

use super::current_leader::CurrentLeaders;
use super::outcomes::{About, Outcomes, client_id_of, copy, either};
use super::{Api, Reply, RequestError, ResponseFuture};

mod delayed_produce;
mod failure;
mod schema_check;
mod transaction;
mod validation;

use delayed_produce::{DelayedProduce, ProduceCommits};
use failure::{Failure, refuse};
use schema_check::Schemas;
use transaction::{Position, TransactionalWrites};
use validation::Validated;

/// First version whose responses name the current leader.
const CURRENT_LEADER_FROM: i16 = 10;
/// First version that supports TRANSACTION_ABORTABLE.
const ABORTABLE_FROM: i16 = 11;
/// First version whose batches implicitly add their partition to the transaction.
const IMPLICIT_ADD_FROM: i16 = 12;

const ACKS_NONE: i16 = 0;
const ACKS_LEADER: i16 = 1;
const ACKS_ALL: i16 = -1;

/// The entry in [`super::APIS`].
pub(super) const API: Api = Api {
    key: ApiKey::Produce as i16,
    name: "Produce",
    announced_min: 0,
    min: 3,
    max: 13,
    is_exempt: false,
    #[cfg(test)]
    list_errors: |version, bytes, errors| {
        super::testing::list_errors::<ProduceRequest>(version, bytes, errors, list_errors)
    },
    run: |broker, context, version, mut body| -> ResponseFuture<'_> {
        Box::pin(async move {
            let request = produce_request::decode(&mut body, version)?;
            drop(body);
            let acks = request.acks;
            let timeout_ms = u64::try_from(request.timeout_ms).unwrap_or(0);
            let about = About::transaction(request.transactional_id.as_deref());
            let (mut response, commits) = handle(broker, context, version, request).await;
            response.throttle_time_ms = throttle_time_ms(broker, context, acks);
            let outcomes =
                |about| Outcomes::for_request(broker, context, (API.key, API.name), about);
            if acks == ACKS_NONE {
                list_errors(&response, &mut outcomes(about));
                return match first_error(&response) {
                    Some(error) => Err(RequestError::UnacknowledgedFailure(error)),
                    None => Ok(Reply::None),
                };
            }
            let correlation_id = context.correlation_id;
            let Some(commits) = commits else {
                let leaders = CurrentLeaders::new(broker.metadata(), context.connection);
                name_leaders(leaders, version, &mut response);
                list_errors(&response, &mut outcomes(about));
                let bytes = produce_response::encode(correlation_id, version, &response)?;
                return Ok(Reply::Bytes(bytes));
            };
            let timeout = Duration::from_millis(timeout_ms);
            commits.limit(timeout);
            let notes = handles::take_notes();
            // Only a batch that has failed already can be fenced. A part of the request would keep all of it in memory.
            let transactional_id = about.transactional_id.filter(|_| !notes.is_empty());
            let pending = DelayedProduce {
                version,
                correlation_id,
                response,
                commits,
                handles: broker.reply_handles(),
                timeout,
                client_id: client_id_of(broker, context).map(handles::shared_client_id),
                transactional_id: transactional_id.as_deref().map(copy),
                notes,
            };
            Ok(Reply::Deferred(Box::new(pending)))
        })
    },
};

#[inline]
fn list_errors(response: &ProduceResponse, errors: &mut Outcomes<'_>) {
    for topic in &response.responses {
        for it in &topic.partition_responses {
            errors.partition(
                either(&topic.name, topic.topic_id),
                it.index,
                it.error_code,
                &it.error_message,
            );
        }
    }
}

/// Apply the client's quotas. Requests with acks=0 are exempt from the request quota, because there is no response to
/// report the throttle time; the client is still muted when it exceeds its produce quota.
fn throttle_time_ms(broker: &Broker, context: &RequestContext<'_>, acks: i16) -> i32 {
    let quotas = broker.quotas();
    if let Some(limit) = context.limit(quotas, QuotaKind::Produce) {
        let ms = quotas.record(&limit, context.size as f64, quotas.now_ms());
        context.throttle.raise(QuotaKind::Produce, ms);
    }
    match acks {
        ACKS_NONE => context.throttle.ms(),
        _ => context.throttle_time_ms(quotas),
    }
}

async fn handle(
    broker: &Broker,
    context: &RequestContext<'_>,
    version: i16,
    request: ProduceRequest,
) -> (ProduceResponse, Option<ProduceCommits>) {
    let mut responses = Vec::with_capacity(request.topic_data.len());
    let mut commits = None;
    let refused = refuse_request(broker, context, &request);
    let transaction = match (&request.transactional_id, &refused) {
        (Some(id), None) => {
            let data = &request.topic_data;
            let mut topics = Vec::with_capacity(data.len());
            for topic in data {
                topics.push(find_topic(broker, context, version, topic));
            }
            let begun =
                TransactionalWrites::begin(broker, id, data, topics, add_partition(version));
            // Boxed, so that other requests need no room for it.
            Some(Box::pin(begun).await)
        }
        _ => None,
    };
    for (in_request, data) in request.topic_data.into_iter().enumerate() {
        // A copy, because a response that waits for its commit would keep the whole request in memory.
        let name = StrBytes::from_string(data.name.as_str().to_owned());
        let mut response = TopicProduceResponse::default()
            .with_name(name.into())
            .with_topic_id(data.topic_id);
        let topic = match (&refused, &transaction) {
            (Some((error, message)), _) => Err((*error, message.clone())),
            (None, Some(writes)) => {
                (writes.topics[in_request].clone()).map_err(|error| (error, None))
            }
            (None, None) => {
                find_topic(broker, context, version, &data).map_err(|error| (error, None))
            }
        };
        let named = (data.name.as_str(), TopicId(data.topic_id));
        response.partition_responses = match topic {
            Ok(topic) => {
                let produce = TopicProduce {
                    broker,
                    context,
                    version,
                    acks: request.acks,
                    transaction: transaction.as_ref(),
                    in_request,
                    named,
                    topic: &topic,
                };
                let at = responses.len();
                produce
                    .append_all(data.partition_data, at, &mut commits)
                    .await
            }
            Err((error, message)) => data
                .partition_data
                .iter()
                .map(|partition| {
                    note_refusal(broker, named, partition.index, header_of(partition), error);
                    refuse(partition.index, error, message.clone())
                })
                .collect(),
        };
        // As in `KafkaApis.handleProduceRequest`, a topic without partitions is omitted.
        if !response.partition_responses.is_empty() {
            responses.push(response);
        }
    }
    (
        ProduceResponse::default().with_responses(responses),
        commits,
    )
}

fn header_of(data: &PartitionProduceData) -> Option<BatchHeader> {
    BatchHeader::read(data.records.as_ref()?)
}

/// Keep the batches that follow a refused one from overtaking it.
fn note_refusal(
    broker: &Broker,
    topic: NamedTopic<'_>,
    index: i32,
    header: Option<BatchHeader>,
    error: ResponseError,
) {
    if let Some(header) = header {
        let first_batches = &broker.parts().first_batches;
        first_batches.refused((topic, index), &header, error, broker.now());
    }
}

/// How the partitions of a request in this version become part of its transaction.
fn add_partition(version: i16) -> AddPartition {
    match version < IMPLICIT_ADD_FROM {
        true => AddPartition::Explicit,
        false => AddPartition::Implicit,
    }
}

/// The error for all partitions if the whole request is rejected: a transactional batch requires a transactional id
/// that the client may use, and an invalid batch ahead of the first transactional one is an error for the whole request
/// (`KafkaApis.handleProduceRequest`).
fn refuse_request(
    broker: &Broker,
    context: &RequestContext<'_>,
    request: &ProduceRequest,
) -> Option<(ResponseError, Option<String>)> {
    let mut partitions = request.topic_data.iter().flat_map(|t| &t.partition_data);
    let is_transactional = partitions.find_map(|partition| {
        let records = partition.records.as_deref().unwrap_or_default();
        match validate::begins_transactional(records) {
            Ok(false) => None,
            result => Some(result),
        }
    });
    let may_write = |id: &TransactionalId| {
        broker.authorize(context, Operation::Write, Resource::TransactionalId(id))
    };
    match is_transactional? {
        Err(invalid) => Some((invalid.error_code(), Some(invalid.to_string()))),
        Ok(_) if (request.transactional_id.as_ref()).is_some_and(may_write) => None,
        Ok(_) => Some((ResponseError::TransactionalIdAuthorizationFailed, None)),
    }
}

/// The topic, if the client may write to it. Otherwise the error does not reveal whether a topic with this name exists.
fn find_topic(
    broker: &Broker,
    context: &RequestContext<'_>,
    version: i16,
    data: &TopicProduceData,
) -> Result<Arc<Topic>, ResponseError> {
    let check =
        |name: &str| match broker.authorize(context, Operation::Write, Resource::Topic(name)) {
            true => Ok(()),
            false => Err(ResponseError::TopicAuthorizationFailed),
        };
    let partitions = broker.partitions();
    if version >= 13 {
        let topic = partitions.topic_by_id(TopicId(data.topic_id));
        let topic = topic.ok_or(ResponseError::UnknownTopicId)?;
        check(&topic.name)?;
        return Ok(topic);
    }
    check(&data.name)?;
    let topic = partitions.topic(&data.name);
    topic.ok_or(ResponseError::UnknownTopicOrPartition)
}

/// A topic as a request names it: by name or by id, depending on the version.
type NamedTopic<'a> = (&'a str, TopicId);

/// The part of a request for one topic.
struct TopicProduce<'a> {
    broker: &'a Broker,
    context: &'a RequestContext<'a>,
    version: i16,
    acks: i16,
    /// Set if the request has a transactional id.
    transaction: Option<&'a TransactionalWrites>,
    /// Index of the topic in the request.
    in_request: usize,
    named: NamedTopic<'a>,
    topic: &'a Topic,
}

impl TopicProduce<'_> {
    async fn append_all(
        &self,
        partitions: Vec<PartitionProduceData>,
        topic_at: usize,
        commits: &mut Option<ProduceCommits>,
    ) -> Vec<PartitionProduceResponse> {
        self.topic.counters.produce_requested();
        let mut responses = Vec::with_capacity(partitions.len());
        let mut written = 0;
        let schemas = Schemas::for_broker(self.broker);
        for data in partitions {
            let index = data.index;
            let bytes = data.records.as_ref().map_or(0, Bytes::len);
            let position = (self.in_request, responses.len());
            let header = header_of(&data);
            let mut records = data.records.unwrap_or_default();
            let appended = loop {
                if self.acks == ACKS_LEADER && self.broker.holds_writes() {
                    let held = self.broker.hold_write(self.topic.id, PartitionIndex(index));
                    if let Err(error) = Box::pin(held).await {
                        break Err(error.into());
                    }
                }
                let mut append = || self.append(index, &mut records, header, position, &schemas);
                let appended = if faults::are_on() {
                    Box::pin(faults::produce(self.topic, index, append)).await
                } else {
                    append()
                };
                let may_be_new = appended.as_ref().is_err_and(|it| it.may_be_new_schema);
                if !(may_be_new && Box::pin(schemas.catch_up()).await) {
                    break appended;
                }
            };
            responses.push(match appended {
                Ok((partition, Produced { info, commit_upto })) => {
                    if !info.duplicate {
                        written += bytes as u64;
                        (partition.produced_bytes).fetch_add(bytes as u64, Ordering::Relaxed);
                    }
                    match commit_upto {
                        Some(upto) if self.acks == ACKS_NONE => partition.commit_soon(upto),
                        Some(upto) => commits.get_or_insert_default().add(
                            (topic_at, responses.len()),
                            partition,
                            upto,
                        ),
                        None => {}
                    }
                    accept(index, &info)
                }
                Err(failure) => {
                    if let Some(header) = header.filter(|_| failure.is_behind_refused) {
                        let first_batches = &self.broker.parts().first_batches;
                        first_batches.held_back((self.named, index), &header, self.broker.now());
                    } else {
                        note_refusal(self.broker, self.named, index, header, failure.cause);
                    }
                    self.log_rejection(index, bytes, &failure);
                    failure.response(index)
                }
            });
            tokio::task::consume_budget().await;
        }
        (self.broker.usage).count(self.context, self.topic, Direction::In, written);
        responses
    }

    /// Validate one partition's batch, admit its producer, and append it to the log.
    fn append(
        &self,
        index: i32,
        sent: &mut Bytes,
        header: Option<BatchHeader>,
        position: Position,
        schemas: &Schemas<'_>,
    ) -> Result<(&Arc<Partition>, Produced), Failure> {
        let partition = self.topic.partition(PartitionIndex(index))?;
        let now = self.broker.now();
        let valid = self.validate(partition, sent, header, position, schemas, now)?;
        self.admit(partition, index, valid.batch.header(), now)?;
        let produced = self.append_to_log(partition, index, valid, header, now)?;
        Ok((partition, produced))
    }

    /// Refuse a valid batch that would overtake an earlier one of its producer, or exceed a limit on producers.
    fn admit(
        &self,
        partition: &Partition,
        index: i32,
        batch: &BatchHeader,
        now: Timestamp,
    ) -> Result<(), Failure> {
        let first_batches = &self.broker.parts().first_batches;
        first_batches
            .check((self.named, index), batch, partition, now)
            .map_err(|overtaking| Failure::from_overtaking(overtaking, batch, partition))?;
        self.broker
            .admit_producer(partition, batch.producer_id(), self.context)
            .map_err(|reached| {
                Failure::with_message(ResponseError::PolicyViolation, reached.to_string())
            })
    }

    /// Append the batch, and count it unless it is a duplicate. `header` is the one that the producer has sent.
    fn append_to_log(
        &self,
        partition: &Partition,
        index: i32,
        valid: Validated,
        header: Option<BatchHeader>,
        now: Timestamp,
    ) -> Result<Produced, Failure> {
        let Validated {
            batch,
            guard,
            expected,
        } = valid;
        let records = u64::try_from(batch.header().records_count()).unwrap_or(0);
        let bytes = batch.size() as u64;
        let stored_codec = batch.header().codec_id();
        let produced = match expected {
            None => partition.produce(batch, guard, self.acks == ACKS_ALL, now),
            Some(expected) => partition.produce_at(expected, batch, now),
        };
        let produced = produced
            .map_err(|error| self.not_appended(error, partition, index, header, expected, now))?;
        if !produced.info.duplicate {
            self.topic.counters.batch_appended(records, bytes);
            if header.is_some_and(|sent| sent.codec_id() != stored_codec) {
                self.topic.counters.batch_converted(records);
            }
        }
        Ok(produced)
    }

    /// What the producer is told about a batch that the partition has refused.
    fn not_appended(
        &self,
        error: NotAppended,
        partition: &Partition,
        index: i32,
        header: Option<BatchHeader>,
        expected: Option<Offset>,
        now: Timestamp,
    ) -> Failure {
        let is_transactional = header.is_some_and(|header| header.is_transactional());
        let first_batches = &self.broker.parts().first_batches;
        let place = (self.named, index);
        match error {
            NotAppended::NotAtEnd => Failure {
                message: Some(error.to_string()),
                reason: error.to_string(),
                is_lost_race: expected != Some(Offset(0)),
                ..error.code().into()
            },
            NotAppended::NotEnoughReplicas if partition.is_mirror() => {
                let source = partition
                    .rules()
                    .mirror
                    .as_ref()
                    .map(|it| it.source.clone())
                    .unwrap_or_default();
                let reason = format!(
                    "The topic is a mirror. It takes records after `ottla mirror promote {source}`"
                );
                Failure::with_message(error.code(), reason)
            }
            NotAppended::NotLeader | NotAppended::NotEnoughReplicas => error.code().into(),
            NotAppended::Log(AppendError::InvalidTxnState(_)) if is_transactional => {
                self.not_in_transaction(partition, append_refusal(error.code()))
            }
            NotAppended::Log(AppendError::OutOfOrderSequence { .. })
                if header.is_some_and(|header| first_batches.is_behind(place, &header, now)) =>
            {
                Failure::behind_refused()
            }
            NotAppended::Log(error @ AppendError::OutOfOrderSequence { .. })
                if let Some(header) = header
                    && let Some(known) = partition.producer_epoch(header.producer_id())
                    && known < header.producer_epoch() =>
            {
                Failure::from_append_error(&error, partition).in_new_epoch(&header)
            }
            NotAppended::Log(error) => Failure::from_append_error(&error, partition),
        }
    }

    /// The failure of a batch that may not be written within its transaction, temporarily or permanently.
    fn not_in_transaction(&self, partition: &Partition, refusal: ResponseError) -> Failure {
        if refusal == ResponseError::TransactionAbortable && self.version < ABORTABLE_FROM {
            return Failure {
                message: Some("Partition was not added to the transaction".to_owned()),
                ..ResponseError::InvalidTxnState.into()
            };
        }
        let code = produce_error(refusal, add_partition(self.version));
        if !is_retriable(refusal) {
            return code.into();
        }
        // If this broker is cut off, it may have been replaced. Only after this error do clients look for the leader again.
        let lease = self.broker.metadata().broker_epoch.lease();
        let code = match partition.may_be_deposed(lease, self.broker.clock().monotonic()) {
            true => ResponseError::LeaderNotAvailable,
            false => code,
        };
        let reason = match refusal {
            ResponseError::ConcurrentTransactions => "a transaction of the producer is just ending",
            _ => "the transaction coordinator is not available",
        };
        Failure {
            message: (code != refusal).then(|| format!("Try again: {reason} ({refusal})")),
            reason: format!("{reason}; the client tries again"),
            cause: refusal,
            ..code.into()
        }
    }

    /// The cause of a failure, if its error code does not tell it.
    fn cause_of(&self, index: i32, failure: &Failure) -> Option<Cause> {
        let partition = self.topic.partition(PartitionIndex(index));
        if matches!(failure.refusal, Some((RejectedBatch::NoKey, _))) {
            Some(Cause::MissingKey)
        } else if failure.cause == ResponseError::NotEnoughReplicas
            && partition.is_ok_and(|partition| partition.is_mirror())
        {
            Some(Cause::ReadOnly)
        } else if matches!(failure.refusal, Some((RejectedBatch::Schema, _))) {
            Some(Cause::Schema)
        } else if failure.is_behind_refused || failure.is_lost_race {
            Some(Cause::Routine)
        } else if failure.is_of_broker {
            Some(Cause::Cluster)
        } else {
            None
        }
    }

    fn log_rejection(&self, index: i32, bytes: usize, failure: &Failure) {
        let cause = self.cause_of(index, failure);
        let reason = match cause {
            Some(Cause::MissingKey) => "a record has no key, which a compacted topic requires",
            _ if failure.cause == ResponseError::InvalidTopicException => {
                "only brokers write to this topic"
            }
            _ if failure.reason == failure.cause.to_string() => "",
            _ => &failure.reason,
        };
        let note = Note::new(failure.cause, reason).caused_by(cause);
        handles::explain(note.on(&self.topic.name, Some(index)));
        if failure.is_lost_race {
            return;
        }
        let counters = &self.topic.counters;
        counters.produce_failed();
        if failure.code == ResponseError::MessageTooLarge {
            counters.batch_too_large(bytes as u64);
        }
        if let Some((refusal, count)) = failure.refusal {
            counters.batch_refused(refusal, count);
        }
        if failure.no_space {
            // A full disk is logged once, not for every producer.
            return;
        }
        let connection = self.context.connection;
        let Some(suppressed) = connection.refusals.pass(self.broker.now()) else {
            return;
        };
        // The level of a line must be a constant.
        macro_rules! log {
            ($level:ident) => {
                tracing::$level!(client = self.context.client(), peer = %connection.peer_addr, topic = %self.topic.name,
                    partition = index, error = %failure.cause, reason = %failure.reason, suppressed, "produce request rejected")
            };
        }
        match failure.cause {
            ResponseError::KafkaStorageError => log!(warn),
            _ => log!(info),
        }
    }
}

/// The setters of the response would copy it each time.
fn accept(index: i32, info: &AppendInfo) -> PartitionProduceResponse {
    let mut response = PartitionProduceResponse::default();
    response.index = index;
    response.base_offset = info.base_offset.0;
    response.log_append_time_ms = info.log_append_time.0;
    response.log_start_offset = info.log_start_offset.0;
    response
}

/// Name the leaders of the partitions that this broker does not lead.
fn name_leaders(mut leaders: CurrentLeaders<'_>, version: i16, response: &mut ProduceResponse) {
    let has_error = |topic: &TopicProduceResponse| {
        (topic.partition_responses.iter()).any(|partition| partition.error_code != 0)
    };
    if version < CURRENT_LEADER_FROM || !response.responses.iter().any(has_error) {
        return;
    }
    for topic in &mut response.responses {
        let of = (TopicId(topic.topic_id), topic.name.as_str());
        for partition in &mut topic.partition_responses {
            if let Some(leader) = leaders.for_error(partition.error_code, of, partition.index) {
                partition.current_leader = leader.into();
            }
        }
    }
    response.node_endpoints = leaders.into_endpoints();
}

fn first_error(response: &ProduceResponse) -> Option<String> {
    response.responses.iter().find_map(|topic| {
        let failed = topic
            .partition_responses
            .iter()
            .find(|partition| partition.error_code != 0)?;
        let code = ResponseError::try_from_code(failed.error_code)?;
        Some(format!("{}-{}: {code}", *topic.name, failed.index))
    })
}
