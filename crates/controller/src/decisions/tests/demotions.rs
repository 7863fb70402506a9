//! Demotions and cordons beside assignments that clients choose.

use ottla_config::healing::DEMOTED_BROKERS;
use ottla_metadata::record::ConfigRecord;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::elect_leaders_request::TopicPartitions;
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, ElectLeadersRequest, TopicName,
};

use super::*;

/// Three running brokers, and the topic `t` on these.
fn with_topic(replicas: &[i32]) -> Cluster {
    let mut cluster = Cluster::new();
    (2..=3).for_each(|id| _ = cluster.start(id, -1));
    let directories = replicas
        .iter()
        .map(|id| cluster.decide(|it| it.default_directory(BrokerId(*id))));
    let directories = directories.collect();
    cluster.add_topic(&[(replicas, replicas, replicas[0])]);
    let record = cluster
        .partition("t", 0)
        .to_record(cluster.topic("t").id(), PartitionIndex(0));
    let record = PartitionRecord {
        directories,
        ..record
    };
    cluster.image.replay(&record.into()).unwrap();
    cluster
}

fn set(cluster: &mut Cluster, broker: &str, name: &str, value: &str) {
    let record = ConfigRecord {
        resource_type: 4,
        resource_name: broker.into(),
        name: name.into(),
        value: Some(value.into()),
    };
    cluster.image.replay(&record.into()).unwrap();
}

fn reassign(cluster: &mut Cluster, replicas: &[i32]) -> i16 {
    let replicas = replicas.iter().copied().map(messages::BrokerId);
    let partition = ReassignablePartition::default().with_replicas(Some(replicas.collect()));
    let topic = ReassignableTopic::default()
        .with_name(TopicName(text("t")))
        .with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let response = cluster.run(|it| it.alter_partition_reassignments(&request));
    response.responses[0].partitions[0].error_code
}

fn elect_preferred(cluster: &mut Cluster) -> i16 {
    let topic = TopicPartitions::default()
        .with_topic(TopicName(text("t")))
        .with_partitions(vec![0]);
    let request = ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic]));
    let response = cluster.run(|it| it.elect_leaders(&request, None));
    response.replica_election_results[0].partition_result[0].error_code
}

#[test]
fn a_cordon_refuses_only_new_replicas() {
    let mut cluster = with_topic(&[1, 2]);
    cluster.feature("metadata.version", MetadataVersion::IBP_4_3_IV0.0);
    for broker in ["2", "3"] {
        set(&mut cluster, broker, "cordoned.log.dirs", "*");
    }
    assert_eq!(reassign(&mut cluster, &[2, 1]), 0);
    assert_eq!(cluster.partition("t", 0).replicas, [2, 1].map(BrokerId));
    let refused = ResponseError::InvalidReplicaAssignment.code();
    assert_eq!(reassign(&mut cluster, &[2, 3]), refused);
    set(&mut cluster, "3", "cordoned.log.dirs", "");
    assert_eq!(reassign(&mut cluster, &[2, 3]), 0);
}

#[test]
fn no_preferred_election_undoes_a_demotion() {
    let mut cluster = with_topic(&[1, 2, 3]);
    set(&mut cluster, "", DEMOTED_BROKERS, "3");
    assert_eq!(reassign(&mut cluster, &[3, 1, 2]), 0);
    assert_eq!(cluster.partition("t", 0).replicas, [3, 1, 2].map(BrokerId));
    assert_eq!(cluster.run(|it| it.elect_preferred_leaders(&[])), 0);
    let refused = ResponseError::PreferredLeaderNotAvailable.code();
    assert_eq!(elect_preferred(&mut cluster), refused);
    assert_eq!(cluster.partition("t", 0).leader, BrokerId(1));
    set(&mut cluster, "", DEMOTED_BROKERS, "");
    assert_eq!(elect_preferred(&mut cluster), 0);
    assert_eq!(cluster.partition("t", 0).leader, BrokerId(3));
}

#[test]
fn a_demoted_broker_leads_a_new_partition_only_if_no_other_can() {
    let mut cluster = with_topic(&[1]);
    let leaders = |cluster: &Cluster, factor| {
        let placed = cluster.decide(|it| it.place_replicas(12, factor)).unwrap();
        [1, 2, 3].map(|id| placed.iter().filter(|it| it.leader == BrokerId(id)).count())
    };
    set(&mut cluster, "", DEMOTED_BROKERS, "3");
    assert_eq!(leaders(&cluster, 1), [6, 6, 0]);
    let chosen = Vec::from([3, 1].map(BrokerId));
    let assigned = cluster
        .decide(|it| it.assign_replicas(0, chosen.clone(), None))
        .unwrap();
    assert_eq!((assigned.leader, assigned.replicas), (BrokerId(1), chosen));

    set(&mut cluster, "", DEMOTED_BROKERS, "2,3");
    for factor in 1..=3 {
        assert_eq!(leaders(&cluster, factor), [12, 0, 0]);
    }
    set(&mut cluster, "", DEMOTED_BROKERS, "1,2,3");
    assert_eq!(leaders(&cluster, 1), [4, 4, 4]);
}
