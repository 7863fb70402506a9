//! AssignReplicasToDirs (`ReplicationControlManager.handleAssignReplicasToDirs`, KIP-858): a broker tells in which data
//! directories its replicas are.

use std::collections::HashMap;

use ottla_metadata::image::{BrokerRegistration, PartitionRegistration};
use ottla_metadata::record::{MetadataVersion, PartitionChangeRecord};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, PartitionIndex, TopicId};
use ottla_protocol::messages::{
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse,
    assign_replicas_to_dirs_response as response,
};
use uuid::Uuid;

use super::partition_change::{BrokerEvent, ElectionRules};
use super::{Controller, Decision};

impl Controller<'_> {
    /// Handle AssignReplicasToDirs. Each partition has its own result. In a cluster, a replica in a directory that is not
    /// online leaves the ISR.
    pub fn assign_replicas_to_dirs(
        &self,
        request: &AssignReplicasToDirsRequest,
    ) -> Decision<AssignReplicasToDirsResponse> {
        let broker = match self.assigning(BrokerId(request.broker_id.0), request.broker_epoch) {
            Ok(broker) => broker,
            Err(error) => {
                let response = AssignReplicasToDirsResponse::default();
                return Decision::without_records(response.with_error_code(error.code()));
            }
        };
        let mut records = Vec::new();
        // A request may have a partition more than once.
        let mut states: HashMap<(TopicId, PartitionIndex), PartitionRegistration> = HashMap::new();
        let directories = request.directories.iter().map(|directory| {
            let topics = directory.topics.iter().map(|requested| {
                let topic = self.image.topics.get(TopicId(requested.topic_id));
                let topic = topic.map(|topic| (topic, self.rules(topic)));
                let mut assign = |index| -> Result<(), ResponseError> {
                    let (topic, rules) = topic.ok_or(ResponseError::UnknownTopicId)?;
                    let known = topic.partition(index);
                    let known = known.ok_or(ResponseError::UnknownTopicOrPartition)?;
                    let id = (topic.id(), index);
                    let state = states.entry(id).or_insert_with(|| known.clone());
                    let changes = self.assign(broker, id, state, directory.id, rules)?;
                    records.extend(changes.into_iter().map(Into::into));
                    Ok(())
                };
                let partitions = requested.partitions.iter().map(|partition| {
                    let error = assign(PartitionIndex(partition.partition_index)).err();
                    response::PartitionData::default()
                        .with_partition_index(partition.partition_index)
                        .with_error_code(error.map_or(0, |error| error.code()))
                });
                response::TopicData::default()
                    .with_topic_id(requested.topic_id)
                    .with_partitions(partitions.collect())
            });
            response::DirectoryData::default()
                .with_id(directory.id)
                .with_topics(topics.collect())
        });
        let response =
            AssignReplicasToDirsResponse::default().with_directories(directories.collect());
        Decision { records, response }
    }

    fn assigning(
        &self,
        broker: BrokerId,
        epoch: i64,
    ) -> Result<&BrokerRegistration, ResponseError> {
        if self.image.features.metadata_version() < MetadataVersion::IBP_3_7_IV2 {
            return Err(ResponseError::UnsupportedVersion);
        }
        match self.image.cluster.broker(broker) {
            None => Err(ResponseError::BrokerIdNotRegistered),
            Some(registered) if registered.epoch() != epoch => Err(ResponseError::StaleBrokerEpoch),
            Some(registered) => Ok(registered),
        }
    }

    /// The changes that put the replica of `broker` into `directory`. They are applied to `partition`.
    fn assign(
        &self,
        broker: &BrokerRegistration,
        (topic_id, partition_id): (TopicId, PartitionIndex),
        partition: &mut PartitionRegistration,
        directory: Uuid,
        rules: ElectionRules,
    ) -> Result<Vec<PartitionChangeRecord>, ResponseError> {
        if !partition.is_replica(broker.id()) {
            return Err(ResponseError::NotLeaderOrFollower);
        }
        let elect =
            |partition: &PartitionRegistration, event, rules| match self.config.is_single_node() {
                true => None,
                false => self.change(topic_id, partition_id, partition, event, rules),
            };
        let merge = |partition: &PartitionRegistration, change: &PartitionChangeRecord| {
            partition
                .merge(change)
                .map_err(|_| ResponseError::UnknownServerError)
        };
        let unchanged = PartitionChangeRecord {
            topic_id,
            partition_id,
            ..Default::default()
        };
        // As in Apache Kafka, every report is a chance for a partition without a leader.
        let change = elect(partition, BrokerEvent::None, rules.without_unclean());
        let mut change = change.unwrap_or_else(|| unchanged.clone());
        let mut after = merge(partition, &change)?;
        if let Some(at) = after.replicas.iter().position(|id| *id == broker.id())
            && std::mem::replace(&mut after.directories[at], directory) != directory
        {
            change.directories = Some(after.directories.clone());
        }
        let mut changes = Vec::new();
        if change != unchanged {
            changes.push(change);
        }
        if !broker.has_online_dir(directory)
            && let Some(change) = elect(&after, BrokerEvent::CleanShutdown(broker.id()), rules)
        {
            after = merge(&after, &change)?;
            changes.push(change);
        }
        *partition = after;
        Ok(changes)
    }
}
