//! Finishes a commit that was prepared in the backup of its coordinator, so that its producer may have been told of it.
//!
//! The backup of a partition can be from before or after that transaction, with another one open. A marker would commit that
//! one. So each leader is asked what is open first.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::{Lane, topic_name};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId, Timestamp};
use ottla_protocol::messages::DescribeProducersRequest;
use ottla_protocol::messages::describe_producers_request::TopicRequest;

use super::markers::MarkerWriter;
use super::message::{Markers, RestoredCommit};
use super::metadata::EPOCH_BUMP_LEVEL;
use super::other_brokers::OtherBrokers;
use super::state::Partitions;

const RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// The last batch of a transaction that is open in a partition.
#[derive(Clone, Copy, Debug)]
struct LastBatch {
    epoch: ProducerEpoch,
    timestamp: Timestamp,
}

/// Whether the open transaction is the one that was committed. If each transaction has its own epoch, that tells. Otherwise
/// only the producer's timestamps do.
fn is_committed(commit: &RestoredCommit, open: LastBatch) -> bool {
    let epoch = commit.markers.producer.epoch;
    if commit.markers.client_version >= EPOCH_BUMP_LEVEL {
        open.epoch.0.checked_add(1) == Some(epoch.0)
    } else {
        open.epoch == epoch && commit.written_in.contains(&open.timestamp)
    }
}

/// Returns when each partition has answered, and has its marker if it needs one.
pub(super) async fn finish(writer: &MarkerWriter, commit: &RestoredCommit, coordinator_epoch: i32) {
    let partitions = (commit.markers.partitions.iter())
        .flat_map(|(topic, indexes)| indexes.iter().map(move |index| (topic, *index)));
    let finished =
        partitions.map(|(topic, index)| finish_in(writer, commit, coordinator_epoch, topic, index));
    join_all(Vec::from_iter(finished)).await;
}

async fn finish_in(
    writer: &MarkerWriter,
    commit: &RestoredCommit,
    coordinator_epoch: i32,
    topic: &Arc<str>,
    index: i32,
) {
    let producer = &commit.markers.producer;
    let transactional_id = &producer.transactional_id;
    let open = loop {
        let found = find_open(writer, producer.id, topic, index).await;
        writer.partitions.note_marker(topic, index, found.map(drop));
        match found {
            Ok(None) => return,
            Ok(Some(open)) => break open,
            Err(_) => tokio::time::sleep(RETRY_BACKOFF).await,
        }
    };
    if !is_committed(commit, open) {
        ottla_runtime::warn!(%transactional_id, %topic, partition = index,
            "the restored partition seems to have another transaction open than the one that was being committed, and will abort it");
        return;
    }
    let markers = Markers {
        producer: producer.clone(),
        partitions: Partitions::from_iter([(Arc::clone(topic), BTreeSet::from([index]))]),
        ..commit.markers
    };
    writer.write_all(&markers, coordinator_epoch).await;
}

/// What the producer has open at the leader of a partition. A partition that does not exist has nothing.
async fn find_open(
    writer: &MarkerWriter,
    producer: ProducerId,
    topic: &str,
    index: i32,
) -> Result<Option<LastBatch>, ResponseError> {
    if let Some(others) = &writer.others
        && let Some(found) = ask_leader(others, producer, topic, index).await
    {
        return found;
    }
    let Some(topic) = writer.partitions.topic(topic) else {
        return Ok(None);
    };
    let partition = match topic.replica(PartitionIndex(index)) {
        Err(ResponseError::UnknownTopicOrPartition) => return Ok(None),
        replica => replica?,
    };
    if !partition.assignment().is_leader() {
        return Err(ResponseError::NotLeaderOrFollower);
    }
    let mut producers = partition.producers().into_iter();
    let open = producers.find(|(id, entry)| *id == producer && entry.txn_first_offset.is_some());
    Ok(open.map(|(_, entry)| LastBatch {
        epoch: entry.epoch,
        timestamp: entry.last_timestamp,
    }))
}

/// As [`find_open`]; `None` unless another broker leads the partition.
async fn ask_leader(
    others: &OtherBrokers,
    producer: ProducerId,
    topic: &str,
    index: i32,
) -> Option<Result<Option<LastBatch>, ResponseError>> {
    let leader = others.leader_of(topic, index)?;
    let wanted = TopicRequest::default()
        .with_name(topic_name(topic))
        .with_partition_indexes(vec![index]);
    let request = DescribeProducersRequest::default().with_topics(vec![wanted]);
    let response = others
        .brokers
        .call(leader, Lane::Markers, &request, 0)
        .await;
    let topics = response.into_iter().flat_map(|it| it.topics);
    let Some(answer) = topics.flat_map(|it| it.partitions).next() else {
        return Some(Err(ResponseError::NetworkException));
    };
    if let Some(error) = ResponseError::try_from_code(answer.error_code) {
        return Some(Err(error));
    }
    let mut producers = answer.active_producers.into_iter();
    let open =
        producers.find(|it| it.producer_id.0 == producer.0 && it.current_txn_start_offset >= 0);
    Some(Ok(open.map(|it| LastBatch {
        epoch: ProducerEpoch(it.producer_epoch as i16),
        timestamp: Timestamp(it.last_timestamp),
    })))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transaction::message::Producer;

    #[test]
    fn neither_an_earlier_nor_a_later_transaction_is_committed() {
        for (client_version, epoch, timestamp, expected) in [
            (2, 4, 0, true),
            (2, 3, 150, false),
            (2, 5, 150, false),
            (0, 5, 150, true),
            (0, 4, 150, false),
            (0, 5, 99, false),
            (0, 5, 200, false),
        ] {
            let markers = Markers {
                producer: Producer {
                    transactional_id: "p".into(),
                    id: ProducerId(1),
                    epoch: ProducerEpoch(5),
                },
                committed: true,
                client_version,
                partitions: Partitions::new(),
            };
            let commit = RestoredCommit {
                markers,
                written_in: Timestamp(100)..Timestamp(200),
            };
            let open = LastBatch {
                epoch: ProducerEpoch(epoch),
                timestamp: Timestamp(timestamp),
            };
            assert_eq!(is_committed(&commit, open), expected, "{open:?}");
        }
    }
}
