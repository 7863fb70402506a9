//! AlterReplicaLogDirs (KIP-113): moves replicas to another log directory of the broker.
//!
//! Versions 0-2. v2: flexible. The response says whether the move has begun; DescribeLogDirs shows how far it is. A
//! replica that is requested where it is stays there. If a partition is listed for two directories, the last one counts.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_partition::manager::PartitionManager;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{PartitionIndex, TopicPartition};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use ottla_protocol::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName,
};
use ottla_runtime::computation::in_order::InOrder;
use ottla_runtime::computation::spawn;
use ottla_security::{Operation, Resource};
use ottla_telemetry::events::words::{listed, quoted};
use ottla_telemetry::events::{Action, NewEvent};

use super::outcomes::{NO_MESSAGE, by_name};
use super::{Errors, Handler, ThrottleTime};

/// Maximum length of a directory name.
const MAX_DIR_NAME_LEN: usize = 255;
/// Length of the suffix in the directory name of a replica that is being moved: a dot, an id and `-future-delete`. In Apache
/// Kafka it is `-future`.
const FUTURE_SUFFIX_LEN: usize = 1 + 32 + 14;

/// The AlterReplicaLogDirs API.
#[derive(Debug)]
pub(super) struct AlterReplicaLogDirs;

impl Handler for AlterReplicaLogDirs {
    type Request = AlterReplicaLogDirsRequest;
    const NAME: &'static str = "AlterReplicaLogDirs";
    const VERSIONS: RangeInclusive<i16> = 0..=2;
    const ERRORS: Errors<Self> = |response, errors| {
        for topic in &response.results {
            for it in &topic.partitions {
                errors.partition(
                    by_name(&topic.topic_name),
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
        _: i16,
        request: AlterReplicaLogDirsRequest,
    ) -> AlterReplicaLogDirsResponse {
        if !broker.authorize(context, Operation::Alter, Resource::Cluster) {
            return refused(&request, ResponseError::ClusterAuthorizationFailed);
        }
        let partitions = Arc::clone(broker.partitions());
        let refused = refused(&request, ResponseError::UnknownServerError);
        // Blocks, because it creates directories.
        let work = spawn::blocking(move || begin_moves(&partitions, &request));
        let (response, moves) = work.await.unwrap_or_else(|error| {
            ottla_runtime::error!(%error, "cannot move replicas");
            (refused, Vec::new())
        });
        if !moves.is_empty() {
            let (node, moves) = (broker.config().node_id(), listed(&moves));
            let text = format!("assigned replicas to directories of broker {node}: {moves}");
            broker.record(context, NewEvent::new(Action::ReplicasReassigned, &text));
        }
        response
    }
}

/// Also returns the moves that have begun, in words.
fn begin_moves(
    partitions: &PartitionManager,
    request: &AlterReplicaLogDirsRequest,
) -> (AlterReplicaLogDirsResponse, Vec<String>) {
    let mut moves = Vec::new();
    let mut wanted: Vec<(StrBytes, (i32, &str))> = Vec::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            for index in &topic.partitions {
                wanted.push((topic.name.0.clone(), (*index, &*dir.path)));
            }
        }
    }
    let wanted = wanted.into_iter().grouped();
    let results = wanted.into_iter().map(|(topic, indexes)| {
        let indexes = indexes.into_iter().latest();
        let results = indexes.into_iter().map(|(index, dir)| {
            let moved = begin_move(partitions, &topic, index, Path::new(dir));
            moves.extend(moved.map(|()| format!("{topic}-{index} to {}", quoted(dir))));
            AlterReplicaLogDirPartitionResult::default()
                .with_partition_index(index)
                .with_error_code(moved.err().map_or(0, |error| error.code()))
        });
        let results = results.collect();
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(TopicName(topic))
            .with_partitions(results)
    });
    let response = AlterReplicaLogDirsResponse::default().with_results(results.collect());
    (response, moves)
}

/// The error for every partition, as often as the request lists it.
fn refused(
    request: &AlterReplicaLogDirsRequest,
    error: ResponseError,
) -> AlterReplicaLogDirsResponse {
    let topics = request.dirs.iter().flat_map(|dir| &dir.topics);
    let results = topics.map(|topic| {
        let partitions = topic.partitions.iter().map(|index| {
            AlterReplicaLogDirPartitionResult::default()
                .with_partition_index(*index)
                .with_error_code(error.code())
        });
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    AlterReplicaLogDirsResponse::default().with_results(results.collect())
}

fn begin_move(
    partitions: &PartitionManager,
    topic: &str,
    index: i32,
    dir: &Path,
) -> Result<(), ResponseError> {
    let id = TopicPartition {
        topic: topic.to_owned(),
        partition: PartitionIndex(index),
    };
    // A name of the maximum length may have been cut.
    if id.to_string().len() + FUTURE_SUFFIX_LEN >= MAX_DIR_NAME_LEN {
        return Err(ResponseError::InvalidTopicException);
    }
    partitions.begin_move(&id, dir)
}
