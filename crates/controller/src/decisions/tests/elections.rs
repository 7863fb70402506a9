use ottla_metadata::image::ConfigResourceType;
use ottla_metadata::record::{ConfigRecord, PartitionChangeRecord};
use ottla_protocol::messages::elect_leaders_request::TopicPartitions;
use ottla_protocol::messages::{ElectLeadersRequest, TopicName};

use super::*;

fn elect(cluster: &mut Cluster, election: i8, partitions: Option<&[i32]>) -> Vec<(i32, i16)> {
    let topics = partitions.map(|partitions| {
        vec![
            TopicPartitions::default()
                .with_topic(TopicName(text("t")))
                .with_partitions(partitions.to_vec()),
        ]
    });
    let request = ElectLeadersRequest::default()
        .with_election_type(election)
        .with_topic_partitions(topics);
    let response = cluster.run(|controller| controller.elect_leaders(&request, None));
    assert_eq!(response.error_code, 0);
    let results = response
        .replica_election_results
        .iter()
        .flat_map(|topic| &topic.partition_result);
    results
        .map(|result| (result.partition_id, result.error_code))
        .collect()
}

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

#[test]
fn preferred_replica_is_elected_if_it_is_in_sync() {
    let partitions: [(&[i32], &[i32], i32); 4] = [
        (&[1, 2], &[1, 2], 1),
        (&[2, 1], &[1, 2], 1),
        (&[3, 1], &[1], 1),
        (&[2, 1], &[1], 1),
    ];
    let mut some = cluster(&partitions);
    let results = elect(&mut some, PREFERRED, Some(&[0, 1, 2, 3, 9]));
    // If the preferred replica is not available, the current leader stays.
    assert_eq!(results, [(0, 84), (1, 0), (2, 80), (3, 80), (9, 3)]);
    let leaders =
        |cluster: &Cluster| [0, 1, 2, 3].map(|index| cluster.partition("t", index).leader.0);
    assert_eq!(leaders(&some), [1, 2, 1, 1]);
    let mut all = cluster(&partitions);
    assert_eq!(elect(&mut all, PREFERRED, None), [(1, 0), (2, 80), (3, 80)]);
    assert_eq!(leaders(&all), leaders(&some));
}

#[test]
fn unclean_election_elects_any_available_replica() {
    let mut cluster = cluster(&[(&[1], &[1], 1), (&[3, 2], &[3], -1), (&[3], &[3], -1)]);
    assert_eq!(
        elect(&mut cluster, UNCLEAN, Some(&[0, 1, 2])),
        [(0, 84), (1, 0), (2, 83)]
    );
    let elected = cluster.partition("t", 1);
    assert_eq!(
        (elected.leader, &elected.isr, elected.leader_epoch.0),
        (BrokerId(2), &vec![BrokerId(2)], 1)
    );
    assert_eq!(
        elected.leader_recovery_state,
        ottla_metadata::image::LeaderRecoveryState::Recovering
    );
}

#[test]
fn a_replica_that_is_being_added_is_elected_only_on_request() {
    let mut cluster = cluster(&[(&[2, 3], &[3], -1)]);
    let adding = PartitionChangeRecord {
        topic_id: cluster.topic("t").id(),
        partition_id: PartitionIndex(0),
        adding_replicas: Some(vec![BrokerId(2)]),
        ..Default::default()
    };
    let allowed = ConfigRecord {
        resource_type: ConfigResourceType::TOPIC.0,
        resource_name: "t".to_owned(),
        name: "unclean.leader.election.enable".to_owned(),
        value: Some("true".to_owned()),
    };
    cluster.apply(Decision {
        records: vec![adding.into(), allowed.into()],
        response: (),
    });
    cluster.run(|controller| controller.elect_unclean_leaders());
    assert!(!cluster.partition("t", 0).has_leader());
    assert_eq!(elect(&mut cluster, UNCLEAN, Some(&[0])), [(0, 0)]);
    assert_eq!(cluster.partition("t", 0).leader, BrokerId(2));
}

#[test]
fn unknown_election_type_is_rejected() {
    let cluster = Cluster::new();
    let request = ElectLeadersRequest::default()
        .with_election_type(7)
        .with_topic_partitions(None);
    let decision = cluster.decide(|controller| controller.elect_leaders(&request, None));
    assert_eq!(
        (decision.records.len(), decision.response.error_code),
        (0, 42)
    );
    // The election type of an empty request is not validated.
    let request = request.with_topic_partitions(Some(Vec::new()));
    let decision = cluster.decide(|controller| controller.elect_leaders(&request, None));
    assert_eq!(decision.response.error_code, 0);
}
