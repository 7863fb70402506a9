//! Fetch and FetchSnapshot on a controller listener: brokers copy `__cluster_metadata-0` (KIP-595, KIP-630,
//! `KafkaRaftClient.handleFetchRequest`). Both need ClusterAction.
//!
//! Only committed records are sent, so a broker never has to remove one that it got from here. It may have others from the
//! controllers that it followed before; the response then says where the logs diverge.
//!
//! A voter that does not lead names the one that does. During an election it waits for the result, as for new records.
//!
//! Fetch has versions 13-18, which name the topic by its id. v15: replica state; v16: the address of the leader; v17:
//! directory ids; v18: the high watermark that the broker knows (KIP-1166). FetchSnapshot has versions 0-1. v1: the address
//! of the leader.

use std::cmp::Ordering;
use std::io;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use ottla_config::topic_name::CLUSTER_METADATA;
use ottla_controller::raft_log::{CommittedLog, Continuation};
use ottla_controller::server::ControllerServer;
use ottla_controller::voter::leadership::Leadership;
use ottla_metadata::snapshot::SnapshotId;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicId};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::fetch_request::FetchPartition;
use ottla_protocol::messages::{
    FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, fetch_response,
    fetch_snapshot_request, fetch_snapshot_response,
};
use ottla_runtime::computation::spawn;
use ottla_telemetry::log::Repeats;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::any_cluster_action;
use crate::{Errors, Handler, ThrottleTime};

/// Maximum size of the records in a response, which is that of the largest batch, bytes.
const MAX_BYTES: i32 = 8 * 1024 * 1024;
/// The longest wait for new records.
const MAX_WAIT: Duration = Duration::from_secs(30);
/// First version of Fetch with the replica in `ReplicaState`.
const REPLICA_STATE: i16 = 15;

/// The version of Fetch that Apache Kafka has from 3.9 on, when it learned to read the voters in the log.
const READS_VOTERS: i16 = 17;
/// How the client ids of Apache Kafka's brokers begin.
const KAFKA_CLIENT: &str = "raft-client-";

/// Rate-limit the log lines, because brokers retry.
static FAILURES: Repeats = Repeats::new(10_000);
static OLD_BROKERS: Repeats = Repeats::new(10_000);

/// The Fetch API.
#[derive(Debug)]
pub(super) struct Fetch;

impl Handler for Fetch {
    type Request = FetchRequest;
    const NAME: &'static str = "Fetch";
    const VERSIONS: RangeInclusive<i16> = 13..=18;
    const ERRORS: Errors<Self> = |response, errors| {
        errors.add(response.error_code);
        let partitions = response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions);
        errors.add_all(partitions.map(|partition| partition.error_code));
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};
    const IS_EXEMPT: bool = true;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: FetchRequest,
    ) -> FetchResponse {
        let refused = |code| FetchResponse::default().with_error_code(code);
        let server = match controller_for_cluster(broker, context, request.cluster_id.as_deref()) {
            Ok(server) => server,
            Err(code) => return refused(code),
        };
        let topic = only(&request.topics).filter(|topic| topic.topic_id == TopicId::METADATA.0);
        let asked = topic.and_then(|topic| only(&topic.partitions));
        let Some(asked) = asked.filter(|asked| asked.partition == 0) else {
            return refused(ResponseError::InvalidRequest.code());
        };
        let replica = match version {
            ..REPLICA_STATE => request.replica_id,
            _ => request.replica_state.replica_id,
        };
        // It would store the records, and fail on them at each start, also with Kafka's controllers.
        if version < READS_VOTERS && context.client().starts_with(KAFKA_CLIENT) {
            if let Some(suppressed) = OLD_BROKERS.pass(broker.now()) {
                ottla_runtime::warn!(
                    suppressed,
                    "refusing broker {}: Apache Kafka before 3.9 cannot read the metadata of Ottla's controllers. Start Ottla in its place",
                    replica.0
                );
            }
            return refused(ResponseError::UnsupportedVersion.code());
        }
        let fetched = fetch(
            broker,
            context,
            server,
            BrokerId(replica.0),
            &request,
            asked,
        )
        .await;
        let known = server.leadership().borrow().clone();
        // What was read in another epoch would be taken for an answer of the new leader.
        let fetched = fetched
            .and_then(|data| check_leader(&known, asked.current_leader_epoch).map(|()| data));
        let leader = known.leader.map_or(-1, |leader| leader.0).into();
        let current = fetch_response::LeaderIdAndEpoch::default()
            .with_leader_id(leader)
            .with_leader_epoch(known.epoch.0);
        let start = server.replica.applied().map(|it| it.log.start_offset());
        let partition = fetched
            .unwrap_or_else(|error| {
                partition(Offset(-1), Bytes::new()).with_error_code(error.code())
            })
            .with_log_start_offset(start.map_or(-1, |start| start.0))
            .with_current_leader(current);
        let topic = fetch_response::FetchableTopicResponse::default()
            .with_topic_id(TopicId::METADATA.0)
            .with_partitions(vec![partition]);
        let endpoint = known
            .endpoint(&context.connection.listener)
            .map(|endpoint| {
                fetch_response::NodeEndpoint::default()
                    .with_node_id(leader)
                    .with_host(StrBytes::from_string(endpoint.host.clone()))
                    .with_port(endpoint.port.into())
            });
        FetchResponse::default()
            .with_responses(vec![topic])
            .with_node_endpoints(endpoint.into_iter().collect())
    }
}

async fn fetch(
    broker: &Broker,
    context: &RequestContext<'_>,
    server: &ControllerServer,
    replica: BrokerId,
    request: &FetchRequest,
    asked: &FetchPartition,
) -> Result<fetch_response::PartitionData, ResponseError> {
    let (end, last_epoch) = (Offset(asked.fetch_offset), asked.last_fetched_epoch);
    let wait_ms = u64::try_from(request.max_wait_ms).map_err(|_| ResponseError::InvalidRequest)?;
    if end < Offset(0) || !(0..=asked.current_leader_epoch).contains(&last_epoch) {
        return Err(ResponseError::InvalidRequest);
    }
    let (mut leadership, epoch) = (server.leadership(), asked.current_leader_epoch);
    let (began, wait) = (
        broker.clock().monotonic(),
        Duration::from_millis(wait_ms).min(MAX_WAIT),
    );
    let deadline = Instant::now() + wait;
    let known = leadership.borrow_and_update().clone();
    let Ok(log) = &led_log(server, &known, epoch) else {
        elected(broker, &mut leadership, deadline).await;
        let known = leadership.borrow().clone();
        // If it has just become the leader of that epoch, the next fetch gets the records.
        return check_leader(&known, epoch).and(Err(ResponseError::NotLeaderOrFollower));
    };
    let empty = partition(log.high_watermark(), Bytes::new());
    match log.continuation(end, LeaderEpoch(last_epoch)) {
        Continuation::Records => server.fetched(
            (replica, asked.replica_directory_id),
            end,
            log.high_watermark(),
        ),
        Continuation::Diverging(epoch, end) => {
            let diverging = fetch_response::EpochEndOffset::default()
                .with_epoch(epoch.0)
                .with_end_offset(end.0);
            return Ok(empty.with_diverging_epoch(diverging));
        }
        Continuation::Snapshot(id) => {
            let id = fetch_response::SnapshotId::default()
                .with_epoch(id.epoch.0)
                .with_end_offset(id.end_offset.0);
            return Ok(empty.with_snapshot_id(id));
        }
    }
    if asked.high_watermark >= log.high_watermark().0 {
        tokio::select! {
            _ = timeout_at(deadline, log.wait_for(end)) => {}
            _ = leadership.changed() => {}
            () = broker.shutdown().requested() => {}
        }
        elected(broker, &mut leadership, deadline).await;
        context
            .waited
            .add(broker.clock().monotonic().saturating_sub(began));
    }
    let committed = log.high_watermark();
    if committed <= end {
        return Ok(partition(committed, Bytes::new()));
    }
    let (log, max_bytes) = (log.clone(), max_bytes(request.max_bytes));
    let read = spawn::blocking(move || log.read(end, committed, max_bytes)).await;
    let records = read.unwrap_or_else(|error| Err(io::Error::other(error)));
    Ok(partition(
        committed,
        records.map_err(|error| unreadable(broker, &error))?,
    ))
}

fn partition(high_watermark: Offset, records: Bytes) -> fetch_response::PartitionData {
    fetch_response::PartitionData::default()
        .with_high_watermark(high_watermark.0)
        .with_records(Some(records))
}

/// The FetchSnapshot API.
#[derive(Debug)]
pub(super) struct FetchSnapshot;

impl Handler for FetchSnapshot {
    type Request = FetchSnapshotRequest;
    const NAME: &'static str = "FetchSnapshot";
    const VERSIONS: RangeInclusive<i16> = 0..=1;
    const ERRORS: Errors<Self> = |response, errors| {
        errors.add(response.error_code);
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        errors.add_all(partitions.map(|partition| partition.error_code));
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};
    const IS_EXEMPT: bool = true;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: FetchSnapshotRequest,
    ) -> FetchSnapshotResponse {
        let refused = |code| FetchSnapshotResponse::default().with_error_code(code);
        let server = match controller_for_cluster(broker, context, request.cluster_id.as_deref()) {
            Ok(server) => server,
            Err(code) => return refused(code),
        };
        let topic = only(&request.topics);
        let Some((topic, asked)) = topic.zip(topic.and_then(|topic| only(&topic.partitions)))
        else {
            return refused(ResponseError::InvalidRequest.code());
        };
        let known = server.leadership().borrow().clone();
        let is_metadata = topic.name.as_str() == CLUSTER_METADATA && asked.partition == 0;
        let piece = match led_log(server, &known, asked.current_leader_epoch) {
            _ if !is_metadata => Err(ResponseError::UnknownTopicOrPartition),
            Ok(log) => piece(broker, &log, asked, max_bytes(request.max_bytes)).await,
            Err(error) => Err(error),
        };
        let leader = known.leader.map_or(-1, |leader| leader.0).into();
        let current = fetch_snapshot_response::LeaderIdAndEpoch::default()
            .with_leader_id(leader)
            .with_leader_epoch(known.epoch.0);
        let partition = piece
            .unwrap_or_else(|error| {
                fetch_snapshot_response::PartitionSnapshot::default().with_error_code(error.code())
            })
            .with_index(asked.partition)
            .with_current_leader(current);
        let topic = fetch_snapshot_response::TopicSnapshot::default()
            .with_name(topic.name.clone())
            .with_partitions(vec![partition]);
        let endpoint = known
            .endpoint(&context.connection.listener)
            .map(|endpoint| {
                fetch_snapshot_response::NodeEndpoint::default()
                    .with_node_id(leader)
                    .with_host(StrBytes::from_string(endpoint.host.clone()))
                    .with_port(endpoint.port)
            });
        FetchSnapshotResponse::default()
            .with_topics(vec![topic])
            .with_node_endpoints(endpoint.into_iter().collect())
    }
}

async fn piece(
    broker: &Broker,
    log: &CommittedLog,
    asked: &fetch_snapshot_request::PartitionSnapshot,
    max_bytes: u32,
) -> Result<fetch_snapshot_response::PartitionSnapshot, ResponseError> {
    let id = SnapshotId {
        epoch: LeaderEpoch(asked.snapshot_id.epoch),
        end_offset: Offset(asked.snapshot_id.end_offset),
    };
    let (log, position) = (
        log.clone(),
        u64::try_from(asked.position).unwrap_or(u64::MAX),
    );
    let read = spawn::blocking(move || log.read_snapshot(id, position, max_bytes)).await;
    let read = read.unwrap_or_else(|error| Err(io::Error::other(error)));
    let read = read.map_err(|error| unreadable(broker, &error))?;
    let (bytes, size) = read.ok_or(ResponseError::SnapshotNotFound)?;
    if position >= size {
        return Err(ResponseError::PositionOutOfRange);
    }
    let id = fetch_snapshot_response::SnapshotId::default()
        .with_epoch(id.epoch.0)
        .with_end_offset(id.end_offset.0);
    Ok(fetch_snapshot_response::PartitionSnapshot::default()
        .with_snapshot_id(id)
        .with_size(i64::try_from(size).unwrap_or(i64::MAX))
        .with_position(asked.position)
        .with_unaligned_records(bytes))
}

/// The controller, if the sender may read its log and does not mean another cluster; else the error code.
fn controller_for_cluster<'a>(
    broker: &'a Broker,
    context: &RequestContext<'_>,
    cluster_id: Option<&str>,
) -> Result<&'a ControllerServer, i16> {
    let server = any_cluster_action(broker, context)?;
    match cluster_id.is_none_or(|id| *id == *broker.cluster_id()) {
        true => Ok(server),
        false => Err(ResponseError::InconsistentClusterId.code()),
    }
}

/// Check that this node leads the epoch that the sender knows. It learns the right one from the response.
fn check_leader(known: &Leadership, epoch: i32) -> Result<(), ResponseError> {
    match epoch.cmp(&known.epoch.0) {
        Ordering::Less => Err(ResponseError::FencedLeaderEpoch),
        Ordering::Equal if known.is_active => Ok(()),
        Ordering::Equal => Err(ResponseError::NotLeaderOrFollower),
        Ordering::Greater => Err(ResponseError::UnknownLeaderEpoch),
    }
}

/// The log, if this node leads that epoch.
fn led_log(
    server: &ControllerServer,
    known: &Leadership,
    epoch: i32,
) -> Result<CommittedLog, ResponseError> {
    check_leader(known, epoch)?;
    let log = server.replica.applied().map(|applied| applied.log.clone());
    log.ok_or(ResponseError::NotLeaderOrFollower)
}

/// Wait until there is a leader to name.
async fn elected(broker: &Broker, leadership: &mut watch::Receiver<Leadership>, until: Instant) {
    tokio::select! {
        _ = timeout_at(until, leadership.wait_for(|known| known.leader.is_some())) => {}
        () = broker.shutdown().requested() => {}
    }
}

fn only<T>(items: &[T]) -> Option<&T> {
    items.first().filter(|_| items.len() == 1)
}

fn max_bytes(requested: i32) -> u32 {
    requested.clamp(1, MAX_BYTES).unsigned_abs()
}

fn unreadable(broker: &Broker, error: &io::Error) -> ResponseError {
    if let Some(suppressed) = FAILURES.pass(broker.now()) {
        ottla_runtime::warn!(%error, suppressed, "cannot read the metadata log for a broker");
    }
    ResponseError::UnknownServerError
}
