use ottla_protocol::messages::AssignReplicasToDirsRequest;
use ottla_protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};

use super::*;

/// Has a broker report that its replica of a partition is in `directory`. Returns the error codes of the request and the
/// partition.
fn assign(
    cluster: &mut Cluster,
    (broker, epoch): (i32, i64),
    (topic, index): (Uuid, i32),
    directory: u128,
) -> (i16, Option<i16>) {
    let partition = PartitionData::default().with_partition_index(index);
    let topic = TopicData::default()
        .with_topic_id(topic)
        .with_partitions(vec![partition]);
    let directory = DirectoryData::default()
        .with_id(Uuid::from_u128(directory))
        .with_topics(vec![topic]);
    let request = AssignReplicasToDirsRequest::default()
        .with_broker_id(messages::BrokerId(broker))
        .with_broker_epoch(epoch)
        .with_directories(vec![directory]);
    let response = cluster.run(|controller| controller.assign_replicas_to_dirs(&request));
    let mut topics = response.directories.iter().flat_map(|one| &one.topics);
    let partition = topics.next().map(|topic| topic.partitions[0].error_code);
    (response.error_code, partition)
}

#[test]
fn a_broker_reports_the_directories_of_its_replicas() {
    let mut cluster = cluster(&[(&[1, 2], &[1, 2], 1)]);
    let epoch = |cluster: &Cluster| {
        let broker = cluster.image.cluster.broker(BrokerId(2));
        broker.unwrap().epoch()
    };
    let (broker, topic) = ((2, epoch(&cluster)), cluster.topic("t").id().0);
    let directories = |cluster: &Cluster| {
        let partition = cluster.partition("t", 0);
        let ids = partition.directories.iter().map(Uuid::as_u128);
        (ids.collect::<Vec<_>>(), partition.partition_epoch)
    };
    let (before, partition_epoch) = directories(&cluster);
    let leader_epoch = cluster.partition("t", 0).leader_epoch;
    assert_eq!(assign(&mut cluster, broker, (topic, 0), 900), (0, Some(0)));
    let moved = (vec![before[0], 900], partition_epoch + 1);
    assert_eq!(directories(&cluster), moved);
    assert_eq!(cluster.partition("t", 0).leader_epoch, leader_epoch);
    // Nothing changes, so there is no record.
    assert_eq!(assign(&mut cluster, broker, (topic, 0), 900), (0, Some(0)));
    assert_eq!(directories(&cluster), moved);

    let code = |error: ResponseError| error.code();
    let refused = [
        (broker, (topic, 1), ResponseError::UnknownTopicOrPartition),
        (
            broker,
            (Uuid::from_u128(1), 0),
            ResponseError::UnknownTopicId,
        ),
    ];
    for (broker, partition, error) in refused {
        let expected = (0, Some(code(error)));
        assert_eq!(assign(&mut cluster, broker, partition, 901), expected);
    }
    let stale = assign(&mut cluster, (2, broker.1 - 1), (topic, 0), 901);
    assert_eq!(stale, (code(ResponseError::StaleBrokerEpoch), None));
    let unknown = assign(&mut cluster, (9, broker.1), (topic, 0), 901);
    assert_eq!(unknown, (code(ResponseError::BrokerIdNotRegistered), None));
    assert_eq!(directories(&cluster), moved);
}
