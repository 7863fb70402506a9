//! ListOffsets, versions 0-11: finds offsets by timestamp, and the start and end offsets of partitions.
//!
//! *Behaviour*: timestamp -1 returns the end offset for the isolation level, -2 the earliest offset, -3 the local record
//! with the largest timestamp, -4 the local start offset, and -5 and -6 the last offset in the remote tier and the first
//! one that is not there yet. Any other timestamp returns the first record that is not older, found by reading the records
//! of its batch. If there is none, offset and timestamp are -1, without an error.
//!
//! For a consumer, the earliest offset is that of the first batch that has not expired. See [`skips_expired`] for who gets
//! the log start offset instead.
//!
//! The replica id -2 is for debugging: a follower answers too, and the end offset is that of the replica's log. A query
//! that is marked for a deletion also finds the uncommitted records that DeleteRecords can reach.
//!
//! *Versions*: v0 returns the base offsets of segments, see `v0.rs`; v2 adds the isolation level (KIP-98); v4 leader
//! epochs (KIP-320); v7 the largest timestamp (KIP-734); v8, v9 and v11 tiered storage (KIP-405, KIP-1005,
//! KIP-1023).

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::join_all;
use ottla_metadata::expired_records::ExpiredRecords;
use ottla_node::broker::Broker;
use ottla_node::client_usage::handles::invalid_request;
use ottla_node::request::RequestContext;
use ottla_partition::topic::Topic;
use ottla_partition::{Isolation, Partition, error_code};
use ottla_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp};
use ottla_protocol::list_offsets_v0::ListOffsetsRequestV0;
use ottla_protocol::messages::list_offsets_request::ListOffsetsPartition;
use ottla_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use ottla_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use ottla_protocol::{ResponseError, deletion_fields};
use ottla_runtime::computation::spawn;
use ottla_security::{Operation, Resource};

use super::outcomes::{NO_MESSAGE, by_name};
use super::{Api, Errors, Handler, ResponseFuture, ThrottleTime};

#[cfg(test)]
mod tests;
mod timestamp_search;
mod v0;

use timestamp_search::TimestampSearch;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// The replica id of a client that asks any replica about its own log.
const DEBUGGING_REPLICA_ID: i32 = -2;

/// First version that supports OFFSET_NOT_AVAILABLE.
const OFFSET_NOT_AVAILABLE_FROM: i16 = 5;

/// Partitions of a tiered topic that are searched at the same time.
const CONCURRENT_SEARCHES: usize = 16;

/// The entry in [`super::APIS`].
pub(super) const API: Api = Api {
    run: |broker, context, version, body| -> ResponseFuture<'_> {
        match version {
            0 => Box::pin(async move {
                let request = ListOffsetsRequestV0::decode(&body)?;
                v0::respond(broker, context, request).await
            }),
            _ => super::run::<ListOffsets>(broker, context, version, body),
        }
    },
    ..super::api::<ListOffsets>()
};

/// The ListOffsets API from version 1 on.
#[derive(Debug)]
pub(super) struct ListOffsets;

/// What the sender of a request sees of a log.
#[derive(Clone, Copy)]
struct View {
    /// `None` for a follower, which sees the end of the log.
    isolation: Option<Isolation>,
    is_debugging: bool,
}

/// The record or offset found, or `None` if there is none.
type Found = Option<(Timestamp, Offset, LeaderEpoch)>;

/// How far a query gets without reading the local log.
enum Lookup {
    Done(Found),
    Search(TimestampSearch),
}

impl Handler for ListOffsets {
    type Request = ListOffsetsRequest;
    const NAME: &'static str = "ListOffsets";
    const VERSIONS: std::ops::RangeInclusive<i16> = 0..=11;
    const ERRORS: Errors<Self> = |response, errors| {
        for topic in &response.topics {
            for it in &topic.partitions {
                errors.partition(
                    by_name(&topic.name),
                    it.partition_index,
                    it.error_code,
                    NO_MESSAGE,
                );
            }
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |response, ms| response.throttle_time_ms = ms;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: ListOffsetsRequest,
    ) -> ListOffsetsResponse {
        let is_consumer = request.replica_id.0 < 0;
        let view = View {
            isolation: is_consumer.then(|| Isolation::from_wire(request.isolation_level)),
            is_debugging: request.replica_id.0 == DEBUGGING_REPLICA_ID,
        };
        let mut topics = Vec::with_capacity(request.topics.len());
        // With the positions of their topics and partitions in the response.
        let mut searches = Vec::new();
        for wanted in request.topics {
            if !broker.authorize(context, Operation::Describe, Resource::Topic(&wanted.name)) {
                let denied = Err(ResponseError::TopicAuthorizationFailed);
                let partitions = wanted.partitions.iter();
                let partitions =
                    partitions.map(|query| respond(query.partition_index, version, denied));
                topics.push(
                    ListOffsetsTopicResponse::default()
                        .with_partitions(partitions.collect())
                        .with_name(wanted.name),
                );
                continue;
            }
            let topic = broker.partitions().topic(&wanted.name);
            let mut partitions = Vec::with_capacity(wanted.partitions.len());
            let (queries, repeated) = unique(wanted.partitions);
            partitions.extend(repeated.iter().map(|query| {
                respond(
                    query.partition_index,
                    version,
                    Err(invalid_request("it names a partition twice in one request")),
                )
            }));
            let look_up = |query| look_up(broker, topic.as_deref(), version, view, query);
            let mut lookups = Vec::with_capacity(queries.len());
            if topic
                .as_ref()
                .is_some_and(|topic| topic.rules().tier().is_some())
            {
                for queries in queries.chunks(CONCURRENT_SEARCHES) {
                    lookups.extend(join_all(queries.iter().map(look_up)).await);
                }
            } else {
                for query in &queries {
                    lookups.push(look_up(query).await);
                }
            }
            for (query, lookup) in queries.iter().zip(lookups) {
                let found = lookup.map(|lookup| match lookup {
                    Lookup::Done(found) => found,
                    Lookup::Search(search) => {
                        searches.push(((topics.len(), partitions.len()), search));
                        None
                    }
                });
                partitions.push(respond(query.partition_index, version, found));
            }
            // As in `ReplicaManager.fetchOffset`, a topic without partitions is omitted.
            if !partitions.is_empty() {
                topics.push(
                    ListOffsetsTopicResponse::default()
                        .with_name(wanted.name)
                        .with_partitions(partitions),
                );
            }
        }
        let (positions, searches): (Vec<_>, Vec<_>) = searches.into_iter().unzip();
        let results = timestamp_search::run_all(searches, broker.now()).await;
        for ((topic, partition), found) in positions.into_iter().zip(results) {
            let response = &mut topics[topic].partitions[partition];
            *response = respond(response.partition_index, version, found);
        }
        ListOffsetsResponse::default().with_topics(topics)
    }
}

async fn look_up(
    broker: &Broker,
    topic: Option<&Topic>,
    version: i16,
    view: View,
    query: &ListOffsetsPartition,
) -> Result<Lookup, ResponseError> {
    let epoch = LeaderEpoch(query.current_leader_epoch);
    let index = PartitionIndex(query.partition_index);
    let partition = match topic {
        _ if !is_known_to(version, query.timestamp) => Err(ResponseError::UnsupportedVersion),
        Some(topic) if view.is_debugging => topic.replica_in(epoch, index),
        Some(topic) => topic.partition_in(epoch, index),
        None => Err(ResponseError::UnknownTopicOrPartition),
    };
    let partition = partition?;
    let epoch = partition.leader_epoch();
    let lookup = find(broker, partition, view, query, epoch).await;
    if !view.is_debugging {
        partition.check_leader_since(epoch)?;
    }
    lookup
}

/// Split the queries into those for partitions listed once, and one for each partition listed several times.
fn unique(
    queries: Vec<ListOffsetsPartition>,
) -> (Vec<ListOffsetsPartition>, Vec<ListOffsetsPartition>) {
    let mut count = HashMap::new();
    for query in &queries {
        *count.entry(query.partition_index).or_insert(0) += 1;
    }
    let (once, mut repeated): (Vec<_>, Vec<_>) = queries
        .into_iter()
        .partition(|query| count.get(&query.partition_index) == Some(&1));
    repeated.sort_by_key(|query| query.partition_index);
    repeated.dedup_by_key(|query| query.partition_index);
    (once, repeated)
}

async fn find(
    broker: &Broker,
    partition: &Arc<Partition>,
    view: View,
    query: &ListOffsetsPartition,
    leader_epoch: LeaderEpoch,
) -> Result<Lookup, ResponseError> {
    let visible = partition.visible(broker.clock().as_ref()).await;
    let failed = |error| partition.report_read_failure(partition.offsets().high_watermark, &error);
    let visible = visible.map_err(failed)?;
    // A search that ended earlier than the last query for the end would have newer records deleted.
    let sees_all = deletion_fields::is_for_deletion(query)
        && (query.timestamp >= 0 || partition.uncommitted_deletable_end().is_some());
    let isolation = view.isolation.filter(|_| !sees_all);
    let end = match isolation {
        Some(isolation) => visible.offsets.end_for(isolation),
        None => partition.reader().log_end_offset(),
    };
    let is_behind = isolation.is_some() && partition.is_behind_previous_leader();
    let at = |offset| {
        // An empty log has no epochs; its next record will have the current leader epoch.
        let epoch = partition.reader().epoch_at(offset);
        Some((
            Timestamp::NONE,
            offset,
            epoch.unwrap_or(partition.leader_epoch()),
        ))
    };
    let copied_until =
        || (partition.copied_until()).map_err(|error| error_code::for_read_error(&error));
    let earliest = visible.offsets.log_start;
    let found = match query.timestamp {
        // Its searches still end where a consumer's do: our commands use this id to find expired records.
        LATEST if view.is_debugging => {
            let log_end = partition.reader().log_end_offset();
            Ok(Some((Timestamp::NONE, log_end, partition.leader_epoch())))
        }
        // After this error, clients look for the leader again.
        LATEST if may_be_deposed(broker, partition) => Err(ResponseError::LeaderNotAvailable),
        LATEST if is_behind => Err(ResponseError::OffsetNotAvailable),
        LATEST => Ok(Some((Timestamp::NONE, end, partition.leader_epoch()))),
        EARLIEST => Ok(at(earliest)),
        EARLIEST_LOCAL => Ok(at(earliest.max(partition.reader().local_start_offset()))),
        LATEST_TIERED => Ok(copied_until()?.and_then(|next| at(next.plus(-1)))),
        EARLIEST_PENDING_UPLOAD if partition.tier().is_none() => Ok(None),
        EARLIEST_PENDING_UPLOAD => Ok(at(copied_until()?.unwrap_or(visible.offsets.log_start))),
        ExpiredRecords::QUERY => expired_records(broker, partition).await,
        timestamp => {
            let search = TimestampSearch {
                partition: Arc::clone(partition),
                end,
                timestamp,
                is_behind,
                leader_epoch: (!view.is_debugging).then_some(leader_epoch),
            };
            match search.in_tiers().await {
                Some(found) => found,
                None => return Ok(Lookup::Search(search)),
            }
        }
    };
    found.map(Lookup::Done)
}

/// Whether another broker may lead the partition by now, and have more of it. That is only worth a refusal where
/// applications rebuild their state by reading to the end: other topics stay readable on the last broker that is left.
fn may_be_deposed(broker: &Broker, partition: &Partition) -> bool {
    let lease = broker.metadata().broker_epoch.lease();
    partition.rules().compact && partition.may_be_deposed(lease, broker.clock().monotonic())
}

/// Whether a version supports a special timestamp. As in Kafka, this is checked first
/// (`ReplicaManager.isListOffsetsTimestampUnsupported`).
fn is_known_to(version: i16, timestamp: i64) -> bool {
    let since = match timestamp {
        MAX_TIMESTAMP => 7,
        EARLIEST_LOCAL => 8,
        LATEST_TIERED => 9,
        EARLIEST_PENDING_UPLOAD => 11,
        0.. | LATEST | EARLIEST | ExpiredRecords::QUERY => 1,
        _ => i16::MAX,
    };
    version >= since
}

/// When the expired records of the partition will be deleted, if it has any.
async fn expired_records(
    broker: &Broker,
    partition: &Arc<Partition>,
) -> Result<Found, ResponseError> {
    let (partition, now) = (Arc::clone(partition), broker.now());
    let expired = spawn::blocking(move || partition.expired_records(now)).await;
    let expired = expired.map_err(|_| ResponseError::UnknownServerError)?;
    let expired = expired.map_err(|error| error_code::for_read_error(&error))?;
    Ok(expired.map(|expired| {
        let (timestamp, offset) = expired.to_wire();
        (timestamp, offset, LeaderEpoch::NONE)
    }))
}

fn respond(
    index: i32,
    version: i16,
    found: Result<Found, ResponseError>,
) -> ListOffsetsPartitionResponse {
    let none = (Timestamp::NONE, Offset(-1), LeaderEpoch::NONE);
    let (error, (timestamp, offset, epoch)) = match found {
        Ok(found) => (0, found.unwrap_or(none)),
        Err(ResponseError::OffsetNotAvailable) if version < OFFSET_NOT_AVAILABLE_FROM => {
            (ResponseError::LeaderNotAvailable.code(), none)
        }
        Err(error) => (error.code(), none),
    };
    ListOffsetsPartitionResponse::default()
        .with_partition_index(index)
        .with_error_code(error)
        .with_timestamp(timestamp.0)
        .with_offset(offset.0)
        // The field exists from version 4 on.
        .with_leader_epoch(if version >= 4 { epoch.0 } else { -1 })
}
