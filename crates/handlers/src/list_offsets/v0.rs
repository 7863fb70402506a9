//! ListOffsets 0: base offsets of segments (`UnifiedLog.legacyFetchOffsetsBefore` of Apache Kafka 3.9). librdkafka
//! before 1.8 uses it to find the start and the end of a partition.
//!
//! *Behaviour*: the response lists offsets from the latest to the earliest, at most as many as requested. -1 starts at
//! the end of the log, followed by all segments; -2 returns the earliest offset only; a timestamp starts at the last
//! segment whose file was not modified after it. Offsets beyond the high watermark are not returned.

use ottla_metadata::response_budget::ResponseBudget;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_partition::topic::Topic;
use ottla_partition::{Partition, error_code};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_protocol::list_offsets_v0::{
    ListOffsetsRequestV0, ListOffsetsResponseV0, PartitionResponse, Query, TopicResponse,
};
use ottla_runtime::computation::spawn;
use ottla_security::{Operation, Resource};
use ottla_storage::error::ReadError;

use super::{API, DEBUGGING_REPLICA_ID, EARLIEST, LATEST};
use crate::outcomes::{About, NO_MESSAGE, Outcomes, by_name};
use crate::{Reply, RequestError};

/// Size of a partition in the response, without its offsets.
const PARTITION_LEN: usize = 10;

/// Handle a request.
pub(super) async fn respond(
    broker: &Broker,
    context: &RequestContext<'_>,
    request: ListOffsetsRequestV0,
) -> Result<Reply, RequestError> {
    let now = broker.now();
    let is_debugging = request.replica_id.0 == DEBUGGING_REPLICA_ID;
    let mut budget = ResponseBudget::default();
    let mut topics = Vec::with_capacity(request.topics.len());
    for queries in request.topics {
        let topic = broker.partitions().topic(&queries.name);
        let name = Resource::Topic(&queries.name);
        let may_describe = broker.authorize(context, Operation::Describe, name);
        let mut partitions = Vec::with_capacity(queries.partitions.len());
        for query in queries.partitions {
            let found = if may_describe {
                find(broker, topic.as_deref(), &query, now, is_debugging).await
            } else {
                Err(ResponseError::TopicAuthorizationFailed)
            };
            let found = found.and_then(|offsets| {
                budget.take(PARTITION_LEN + size_of::<Offset>() * offsets.len())?;
                Ok(offsets)
            });
            partitions.push(PartitionResponse {
                partition: query.partition,
                error_code: found.as_ref().err().map_or(0, ResponseError::code),
                offsets: found.unwrap_or_default(),
            });
        }
        topics.push(TopicResponse {
            name: queries.name,
            partitions,
        });
    }
    // The response has no field for the throttle time, but the quota applies.
    context.throttle_time_ms(broker.quotas());
    let mut errors = Outcomes::for_request(broker, context, (API.key, API.name), About::default());
    for topic in &topics {
        for it in &topic.partitions {
            errors.partition(
                by_name(&topic.name),
                it.partition.0,
                it.error_code,
                NO_MESSAGE,
            );
        }
    }
    let response = ListOffsetsResponseV0 { topics };
    Ok(Reply::Bytes(response.encode(context.correlation_id)?))
}

async fn find(
    broker: &Broker,
    topic: Option<&Topic>,
    query: &Query,
    now: Timestamp,
    is_debugging: bool,
) -> Result<Vec<Offset>, ResponseError> {
    let at = query.timestamp;
    if at.0 < EARLIEST {
        return Err(ResponseError::UnsupportedVersion);
    }
    let topic = topic.ok_or(ResponseError::UnknownTopicOrPartition)?;
    let partition = if is_debugging {
        topic.replica_in(LeaderEpoch::NONE, query.partition)?
    } else {
        topic.partition(query.partition)?
    };
    let epoch = partition.leader_epoch();
    let starts = match at.0 {
        LATEST | EARLIEST => partition.reader().segment_starts(None),
        _ => segment_starts_at(partition, at).await,
    };
    let mut offsets = starts.map_err(|error| error_code::for_read_error(&error))?;
    let (start, end) = (
        partition.offsets().log_start,
        partition.reader().log_end_offset(),
    );
    if partition.is_remote(start) {
        // The remote tier counts as one segment.
        offsets.push(start);
    }
    if at.0 == EARLIEST {
        offsets.drain(..offsets.len().saturating_sub(1));
    } else if (at.0 == LATEST || at >= now) && offsets.first() != Some(&end) {
        offsets.insert(0, end);
    }
    offsets.truncate(usize::try_from(query.max_num_offsets).unwrap_or(0));
    if is_debugging {
        return Ok(offsets);
    }
    let visible = partition.visible(broker.clock().as_ref()).await;
    partition.check_leader_since(epoch)?;
    let visible = visible.map_err(|error| error_code::for_read_error(&error))?;
    Ok(up_to(visible.offsets.high_watermark, offsets))
}

/// Read the files' modification times, on a thread that may block.
async fn segment_starts_at(partition: &Partition, at: Timestamp) -> Result<Vec<Offset>, ReadError> {
    let reader = partition.shared_reader();
    let look = spawn::blocking(move || reader.segment_starts(Some(at)));
    look.await
        .unwrap_or_else(|error| Err(ReadError::Io(std::io::Error::other(error))))
}

/// Replace the offsets beyond the high watermark with the high watermark.
fn up_to(high_watermark: Offset, mut offsets: Vec<Offset>) -> Vec<Offset> {
    let beyond = offsets.partition_point(|offset| *offset > high_watermark);
    if beyond > 0 {
        offsets.splice(..beyond, [high_watermark]);
    }
    offsets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_beyond_the_high_watermark_is_returned() {
        let offsets = |offsets: &[i64]| offsets.iter().copied().map(Offset).collect::<Vec<_>>();
        for (high_watermark, expected) in [
            (9, &[9, 5, 0][..]),
            (7, &[7, 5, 0]),
            (3, &[3, 0]),
            (0, &[0, 0]),
        ] {
            let found = up_to(Offset(high_watermark), offsets(&[9, 5, 0]));
            assert_eq!(found, offsets(expected), "{high_watermark}");
        }
    }
}
