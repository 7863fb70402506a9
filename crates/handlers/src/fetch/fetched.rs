//! The result of a fetch: the response, and the file ranges to insert between its pieces.

use ottla_node::broker::Broker;
use ottla_node::client_usage::handles::Direction;
use ottla_node::request::RequestContext;
use ottla_node::request::response::Part;
use ottla_partition::delayed_fetch::FetchedRecords;
use ottla_protocol::api::EncodeError;
use ottla_protocol::ids::TopicId;
use ottla_protocol::messages::FetchResponse;
use ottla_protocol::messages::fetch_request::FetchTopic;
use ottla_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use ottla_protocol::{ResponseError, fetch_frame};
use ottla_storage::read::FileRange;

use super::fetch_context::SessionUpdate;
use super::read::{AskedTopic, PartitionRead, Read, RequestedPartitions};
use crate::current_leader::CurrentLeaders;

/// A response with its records.
#[derive(Default)]
pub(super) struct Fetched {
    pub(super) response: FetchResponse,
    /// One per partition of the response, in the same order.
    pub(super) records: Vec<FetchedRecords>,
    /// The topics that were read, with their traffic.
    pub(super) topics: Vec<AskedTopic>,
    pub(super) session: SessionUpdate,
    /// Record bytes for throttled replicas.
    throttled_bytes: u64,
    /// Empty ranges that tell the connection what to read ahead.
    upcoming: Vec<FileRange>,
}

impl Fetched {
    pub(super) fn refuse(error: ResponseError) -> Self {
        Self {
            response: FetchResponse::default().with_error_code(error.code()),
            ..Self::default()
        }
    }

    /// Build the response with the partitions in the order in which they were read, followed by those that do not exist or
    /// that the client may not read. Adjacent partitions of a topic share one topic entry, so a topic can have two entries
    /// (`KafkaApis.handleFetchRequest`, `FetchResponse.toMessage`).
    pub(super) fn new(
        mut asked: RequestedPartitions,
        mut read: Read,
        mut session: SessionUpdate,
    ) -> Self {
        let mut response =
            ResponseBuilder::with_capacity(asked.topics.len(), read.partitions.len());
        let mut refused = Vec::new();
        let mut throttled_bytes = 0;
        let mut partitions = read.partitions.iter_mut();
        for (at, topic) in asked.topics.iter_mut().enumerate() {
            for index in 0..topic.wanted.partitions.len() {
                let Some(read) = partitions.next() else {
                    break;
                };
                topic.bytes += u64::from(read.records.len);
                throttled_bytes += match read.is_throttled {
                    true => u64::from(read.records.len),
                    false => 0,
                };
                topic.failures += u64::from(read.status.error_code != 0);
                if read.is_refused {
                    refused.push((at, index, read));
                } else if session.add(topic, &topic.wanted.partitions[index], read) {
                    response.push(&topic.wanted, read);
                }
            }
        }
        // Kafka finds unknown ids first.
        let unknown_id = ResponseError::UnknownTopicId.code();
        refused.sort_by_key(|(_, _, read)| read.status.error_code != unknown_id);
        for (at, index, read) in refused {
            let topic = &asked.topics[at];
            if session.add(topic, &topic.wanted.partitions[index], read) {
                response.push(&topic.wanted, read);
            }
        }
        Self {
            response: FetchResponse::default().with_responses(response.topics),
            records: response.records,
            topics: asked.topics,
            session,
            throttled_bytes,
            upcoming: read.look_ahead.map(|it| it.upcoming).unwrap_or_default(),
        }
    }

    /// Withhold the records from a client that is throttled for `ms`. Changes nothing if `ms` is 0.
    pub(super) fn throttle(&mut self, ms: i32) {
        if ms != 0 {
            *self = Self {
                response: FetchResponse::default().with_throttle_time_ms(ms),
                session: std::mem::take(&mut self.session).withheld(),
                ..Self::default()
            };
        }
    }

    /// Update the session, now that the response is final.
    pub(super) fn update_session(&mut self, broker: &Broker) {
        match std::mem::take(&mut self.session).apply(broker) {
            Ok(id) => self.response.session_id = id,
            Err((error, id)) => {
                let throttle_ms = self.response.throttle_time_ms;
                *self = Self::refuse(error);
                self.response.session_id = id;
                self.response.throttle_time_ms = throttle_ms;
            }
        }
    }

    /// Name the leaders of the partitions for which the client has asked the wrong broker, or with an old epoch.
    pub(super) fn name_leaders(&mut self, mut leaders: CurrentLeaders<'_>) {
        for topic in &mut self.response.responses {
            let of = (TopicId(topic.topic_id), topic.topic.as_str());
            for data in &mut topic.partitions {
                if let Some(leader) = leaders.for_error(data.error_code, of, data.partition_index) {
                    data.current_leader = leader.into();
                }
            }
        }
        self.response.node_endpoints = leaders.into_endpoints();
    }

    /// Count the records as sent to a follower, not to a consumer.
    pub(super) fn replicated(&mut self, broker: &Broker) {
        let topics = self.topics.iter_mut();
        let bytes = topics.map(|topic| std::mem::take(&mut topic.bytes)).sum();
        broker.telemetry().topics.replicated_out(bytes);
        if self.throttled_bytes > 0 {
            let quotas = broker.partitions().replication_quotas();
            let now = broker.clock().monotonic();
            quotas.leader.record(self.throttled_bytes, now);
        }
    }

    pub(super) fn count_traffic(
        &self,
        broker: &Broker,
        context: &RequestContext<'_>,
        is_consumer: bool,
    ) {
        for topic in &self.topics {
            if let Ok(found) = &topic.found {
                found.counters.fetched(topic.bytes, topic.failures);
                if is_consumer {
                    (broker.usage).count(context, found, Direction::Out, topic.bytes);
                }
            }
        }
    }

    pub(super) fn into_parts(
        self,
        correlation_id: i32,
        version: i16,
    ) -> Result<Vec<Part>, EncodeError> {
        let lens: Vec<u32> = self.records.iter().map(|records| records.len).collect();
        let frame = fetch_frame::encode(correlation_id, version, &self.response, &lens)?;
        let mut pieces = frame.pieces();
        let mut parts = Vec::with_capacity(2 * frame.piece_count());
        parts.extend(self.upcoming.into_iter().map(Part::File));
        for records in self.records.into_iter().filter(|records| records.len > 0) {
            parts.extend(pieces.next().map(Part::Bytes));
            parts.extend(records.ranges.into_iter().map(Part::File));
        }
        parts.extend(pieces.map(Part::Bytes));
        Ok(parts)
    }
}

/// Builds a response partition by partition.
struct ResponseBuilder {
    topics: Vec<FetchableTopicResponse>,
    records: Vec<FetchedRecords>,
}

impl ResponseBuilder {
    fn with_capacity(topics: usize, partitions: usize) -> Self {
        Self {
            topics: Vec::with_capacity(topics),
            records: Vec::with_capacity(partitions),
        }
    }

    /// Add a partition, whose records are taken out of `read`.
    fn push(&mut self, wanted: &FetchTopic, read: &mut PartitionRead) {
        let is_same = |last: &FetchableTopicResponse| {
            last.topic == wanted.topic && last.topic_id == wanted.topic_id
        };
        if !self.topics.last().is_some_and(is_same) {
            let mut topic = FetchableTopicResponse::default()
                .with_topic(wanted.topic.clone())
                .with_topic_id(wanted.topic_id);
            topic.partitions.reserve_exact(wanted.partitions.len());
            self.topics.push(topic);
        }
        if let Some(topic) = self.topics.last_mut() {
            let data = topic.partitions.push_mut(PartitionData::default());
            read.status.write_to(data);
            self.records.push(std::mem::take(&mut read.records));
        }
    }
}
