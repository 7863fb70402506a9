//! The requests with which an observer reads the metadata log, and what the answers mean
//! (`KafkaRaftClient.buildFetchRequest`, `handleFetchResponse`).

use bytes::Bytes;
use ottla_config::Endpoint;
use ottla_config::topic_name::CLUSTER_METADATA;
use ottla_metadata::snapshot::SnapshotId;
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicId};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use ottla_protocol::messages::fetch_snapshot_request::{
    PartitionSnapshot, SnapshotId as RequestedSnapshot, TopicSnapshot,
};
use ottla_protocol::messages::{
    FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, TopicName,
};
use ottla_protocol::{ResponseError, messages};
use uuid::Uuid;

use super::leader::Named;

/// The newest version of Fetch: the leader answers as soon as it has more committed records than the observer knows of
/// (KIP-1166).
pub(super) const FETCH: i16 = 18;
/// The newest version of FetchSnapshot.
pub(super) const FETCH_SNAPSHOT: i16 = 1;
/// First version of Fetch with the replica in `ReplicaState`.
const REPLICA_STATE: i16 = 15;
/// How long the leader waits for new records (`KafkaRaftClient.MAX_FETCH_WAIT_MS`).
const MAX_WAIT_MS: i32 = 500;

/// Who observes, and how much it reads at once.
#[derive(Clone, Debug)]
pub(super) struct Reader {
    pub(super) cluster_id: StrBytes,
    pub(super) node_id: BrokerId,
    /// `directory.id` of the directory with the metadata log.
    pub(super) directory_id: Uuid,
    pub(super) max_fetch_bytes: i32,
    pub(super) max_snapshot_bytes: i32,
}

/// The state of the local log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    /// The epoch of the quorum.
    pub(super) epoch: LeaderEpoch,
    /// End offset of the log.
    pub(super) end: Offset,
    /// Epoch of the last record; 0 if there is none.
    pub(super) last_epoch: LeaderEpoch,
    /// What is known to be committed.
    pub(super) high_watermark: Offset,
}

/// What the leader sends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fetched {
    /// Batches that continue the log, possibly none, and the high watermark if the leader knows it.
    Records(Bytes, Option<Offset>),
    /// The logs differ: the leader has records of this epoch only up to this offset.
    Diverging(LeaderEpoch, Offset),
    /// The leader's log does not reach back to the position: read this snapshot first.
    Snapshot(SnapshotId),
    /// An error.
    Refused(ResponseError),
}

/// A part of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Piece {
    /// These bytes at the position that was asked for, and the size of the whole snapshot.
    Bytes(Bytes, u64),
    /// The leader does not have the snapshot any more.
    Gone,
    /// An error.
    Refused(ResponseError),
}

impl Reader {
    /// The Fetch request for a position. `version` is the one that it is sent in.
    pub(super) fn fetch(&self, at: Position, version: i16) -> FetchRequest {
        let partition = FetchPartition::default()
            .with_partition(0)
            .with_current_leader_epoch(at.epoch.0)
            .with_fetch_offset(at.end.0)
            .with_last_fetched_epoch(at.last_epoch.0)
            .with_partition_max_bytes(self.max_fetch_bytes)
            .with_replica_directory_id(self.directory_id)
            .with_high_watermark(at.high_watermark.0);
        let topic = FetchTopic::default()
            .with_topic(metadata_topic())
            .with_topic_id(TopicId::METADATA.0)
            .with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_cluster_id(Some(self.cluster_id.clone()))
            .with_max_wait_ms(MAX_WAIT_MS)
            .with_min_bytes(0)
            .with_max_bytes(self.max_fetch_bytes)
            .with_topics(vec![topic]);
        let replica = messages::BrokerId(self.node_id.0);
        match version {
            ..REPLICA_STATE => request.with_replica_id(replica),
            _ => request.with_replica_state(ReplicaState::default().with_replica_id(replica)),
        }
    }

    /// The request for the part of a snapshot that begins at `position`.
    pub(super) fn fetch_snapshot(
        &self,
        epoch: LeaderEpoch,
        id: SnapshotId,
        position: u64,
    ) -> FetchSnapshotRequest {
        let snapshot = RequestedSnapshot::default()
            .with_end_offset(id.end_offset.0)
            .with_epoch(id.epoch.0);
        let partition = PartitionSnapshot::default()
            .with_partition(0)
            .with_current_leader_epoch(epoch.0)
            .with_snapshot_id(snapshot)
            .with_position(i64::try_from(position).unwrap_or(i64::MAX))
            .with_replica_directory_id(self.directory_id);
        let topic = TopicSnapshot::default()
            .with_name(metadata_topic())
            .with_partitions(vec![partition]);
        FetchSnapshotRequest::default()
            .with_cluster_id(Some(self.cluster_id.clone()))
            .with_replica_id(messages::BrokerId(self.node_id.0))
            .with_max_bytes(self.max_snapshot_bytes)
            .with_topics(vec![topic])
    }
}

fn metadata_topic() -> TopicName {
    TopicName(StrBytes::from_static_str(CLUSTER_METADATA))
}

/// Read a Fetch response: the leader that it names, and the rest. A refusal of the whole request names no leader.
pub(super) fn read_fetch(response: FetchResponse) -> (Option<Named>, Fetched) {
    if let Some(error) = ResponseError::try_from_code(response.error_code) {
        return (None, Fetched::Refused(error));
    }
    let endpoints = response.node_endpoints.iter();
    let endpoints = endpoints.map(|node| (node.node_id.0, &node.host, node.port));
    let endpoints: Vec<_> = endpoints.collect();
    let mut partitions = response
        .responses
        .into_iter()
        .flat_map(|topic| topic.partitions);
    let Some(partition) = partitions.next() else {
        return (
            None,
            Fetched::Refused(ResponseError::UnknownTopicOrPartition),
        );
    };
    let error = ResponseError::try_from_code(partition.error_code);
    let current = &partition.current_leader;
    let named = named(error, current.leader_id.0, current.leader_epoch, &endpoints);
    let (diverging, snapshot) = (&partition.diverging_epoch, &partition.snapshot_id);
    let fetched = match error {
        Some(error) => Fetched::Refused(error),
        None if diverging.epoch >= 0 => {
            Fetched::Diverging(LeaderEpoch(diverging.epoch), Offset(diverging.end_offset))
        }
        None if snapshot.epoch >= 0 && snapshot.end_offset >= 0 => Fetched::Snapshot(SnapshotId {
            epoch: LeaderEpoch(snapshot.epoch),
            end_offset: Offset(snapshot.end_offset),
        }),
        None => {
            let known = (partition.high_watermark >= 0).then_some(Offset(partition.high_watermark));
            Fetched::Records(partition.records.unwrap_or_default(), known)
        }
    };
    (Some(named), fetched)
}

/// Read a FetchSnapshot response.
pub(super) fn read_snapshot(response: FetchSnapshotResponse) -> (Option<Named>, Piece) {
    if let Some(error) = ResponseError::try_from_code(response.error_code) {
        return (None, Piece::Refused(error));
    }
    let endpoints = response.node_endpoints.iter();
    let endpoints = endpoints.map(|node| (node.node_id.0, &node.host, i32::from(node.port)));
    let endpoints: Vec<_> = endpoints.collect();
    let mut partitions = response
        .topics
        .into_iter()
        .flat_map(|topic| topic.partitions);
    let Some(partition) = partitions.next() else {
        return (None, Piece::Refused(ResponseError::UnknownTopicOrPartition));
    };
    let error = ResponseError::try_from_code(partition.error_code);
    let current = &partition.current_leader;
    let named = named(error, current.leader_id.0, current.leader_epoch, &endpoints);
    let piece = match error {
        Some(ResponseError::SnapshotNotFound) => Piece::Gone,
        Some(error) => Piece::Refused(error),
        None if partition.snapshot_id.end_offset < 0 || partition.snapshot_id.epoch < 0 => {
            Piece::Gone
        }
        None => Piece::Bytes(
            partition.unaligned_records,
            u64::try_from(partition.size).unwrap_or(0),
        ),
    };
    (Some(named), piece)
}

fn named(
    error: Option<ResponseError>,
    leader: i32,
    epoch: i32,
    endpoints: &[(i32, &StrBytes, i32)],
) -> Named {
    let endpoint = endpoints.iter().find(|(id, _, _)| *id == leader);
    Named {
        error,
        leader: (leader >= 0).then_some(BrokerId(leader)),
        epoch: LeaderEpoch(epoch),
        endpoint: endpoint.and_then(|(_, host, port)| {
            Some(Endpoint {
                host: host.to_string(),
                port: u16::try_from(*port).ok()?,
            })
        }),
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::kafka_protocol::protocol::{Encodable, Message};
    use ottla_protocol::messages::fetch_response::{
        EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
        SnapshotId as SentSnapshot,
    };

    use super::*;

    fn reader() -> Reader {
        Reader {
            cluster_id: StrBytes::from_static_str("c"),
            node_id: BrokerId(4),
            directory_id: Uuid::from_u128(500),
            max_fetch_bytes: 1000,
            max_snapshot_bytes: 2000,
        }
    }

    #[test]
    fn requests_can_be_encoded_in_every_version() {
        let at = Position {
            epoch: LeaderEpoch(3),
            end: Offset(10),
            last_epoch: LeaderEpoch(2),
            high_watermark: Offset(9),
        };
        // Before version 12 there is neither a cluster id nor the last epoch: such controllers have no KRaft.
        for version in 12..=FetchRequest::VERSIONS.max.min(FETCH) {
            let request = reader().fetch(at, version);
            request.encode(&mut Vec::new(), version).unwrap();
        }
        let id = SnapshotId::BOOTSTRAP;
        let request = reader().fetch_snapshot(LeaderEpoch(3), id, 7);
        for version in 0..=FETCH_SNAPSHOT {
            request.encode(&mut Vec::new(), version).unwrap();
        }
    }

    fn response(partition: PartitionData) -> FetchResponse {
        let topic = FetchableTopicResponse::default().with_partitions(vec![partition]);
        let node = NodeEndpoint::default()
            .with_node_id(messages::BrokerId(2))
            .with_host(StrBytes::from_static_str("c2"))
            .with_port(9093);
        FetchResponse::default()
            .with_responses(vec![topic])
            .with_node_endpoints(vec![node])
    }

    fn partition() -> PartitionData {
        let leader = LeaderIdAndEpoch::default()
            .with_leader_id(messages::BrokerId(2))
            .with_leader_epoch(5);
        PartitionData::default()
            .with_current_leader(leader)
            .with_high_watermark(-1)
    }

    #[test]
    fn each_answer_has_one_meaning() {
        let bytes = Bytes::from_static(b"batch");
        let diverging = EpochEndOffset::default().with_epoch(0).with_end_offset(7);
        let snapshot = SentSnapshot::default().with_epoch(4).with_end_offset(70);
        for (partition, expected) in [
            (partition(), Fetched::Records(Bytes::new(), None)),
            (
                partition()
                    .with_records(Some(bytes.clone()))
                    .with_high_watermark(0),
                Fetched::Records(bytes, Some(Offset(0))),
            ),
            (
                partition().with_diverging_epoch(diverging),
                Fetched::Diverging(LeaderEpoch(0), Offset(7)),
            ),
            (
                partition().with_snapshot_id(snapshot),
                Fetched::Snapshot(SnapshotId {
                    epoch: LeaderEpoch(4),
                    end_offset: Offset(70),
                }),
            ),
            (
                partition().with_error_code(74),
                Fetched::Refused(ResponseError::FencedLeaderEpoch),
            ),
        ] {
            let (named, fetched) = read_fetch(response(partition));
            assert_eq!(fetched, expected);
            let named = named.unwrap();
            assert_eq!(
                (named.leader, named.epoch),
                (Some(BrokerId(2)), LeaderEpoch(5))
            );
            assert_eq!(named.endpoint.unwrap().to_string(), "c2:9093");
        }
        let refused = FetchResponse::default().with_error_code(104);
        let inconsistent = Fetched::Refused(ResponseError::InconsistentClusterId);
        assert_eq!(read_fetch(refused), (None, inconsistent));
    }
}
