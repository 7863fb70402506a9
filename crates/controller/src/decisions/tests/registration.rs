use ottla_metadata::image::LeaderRecoveryState;
use ottla_metadata::record::{NO_LEADER, RegisterControllerRecord};
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::{CreateTopicsRequest, UnregisterControllerRequest};

use super::*;

fn with_topic(elr: bool) -> (Cluster, i64) {
    let mut cluster = Cluster::empty(elr);
    let epoch = cluster.start(1, -1);
    let topic = CreatableTopic::default()
        .with_name(messages::TopicName(text("t")))
        .with_num_partitions(2)
        .with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let response = cluster.run(|controller| controller.create_topics(&request));
    assert_eq!(response.topics[0].error_code, 0);
    (cluster, epoch)
}

#[test]
fn clean_shutdown_removes_the_leader_and_the_next_start_bumps_the_epoch() {
    for elr in [false, true] {
        let (mut cluster, epoch) = with_topic(elr);
        cluster.run(|controller| controller.shut_down_broker(BrokerId(1)));
        let stopped = cluster.partition("t", 1);
        assert_eq!(
            (
                stopped.leader,
                stopped.leader_epoch.0,
                stopped.partition_epoch
            ),
            (NO_LEADER, 1, 1)
        );
        let expected = if elr {
            (vec![], vec![BrokerId(1)])
        } else {
            (vec![BrokerId(1)], vec![])
        };
        assert_eq!(
            (
                stopped.isr.clone(),
                stopped.eligible_leader_replicas.clone()
            ),
            expected
        );
        assert!(!cluster.image.cluster.is_active(BrokerId(1)));

        let next = cluster.start(1, epoch);
        assert!(next > epoch);
        let started = cluster.partition("t", 1);
        assert_eq!(
            (
                started.leader,
                started.leader_epoch.0,
                started.partition_epoch
            ),
            (BrokerId(1), 2, 2)
        );
        assert_eq!(
            (&started.isr, &started.eligible_leader_replicas),
            (&vec![BrokerId(1)], &vec![])
        );
        assert_eq!(
            started.leader_recovery_state,
            LeaderRecoveryState::Recovered
        );
        assert!(cluster.image.cluster.is_active(BrokerId(1)));
    }
}

#[test]
fn registration_after_a_crash_removes_the_leader() {
    for elr in [false, true] {
        let (mut cluster, _) = with_topic(elr);
        // There was no controlled shutdown, so there is no previous broker epoch.
        let request = cluster.registration(1, -1);
        cluster.run(|controller| controller.register_broker(&request, CLUSTER_ID).unwrap());
        let without_leader = cluster.partition("t", 0);
        assert_eq!(
            (without_leader.leader, without_leader.leader_epoch.0),
            (NO_LEADER, 1)
        );
        let expected = if elr {
            (vec![], vec![BrokerId(1)])
        } else {
            (vec![BrokerId(1)], vec![])
        };
        assert_eq!(
            (
                without_leader.isr.clone(),
                without_leader.last_known_elr.clone()
            ),
            expected
        );

        cluster.run(|controller| controller.unfence_broker(BrokerId(1)));
        let restarted = cluster.partition("t", 0);
        assert_eq!(
            (restarted.leader, restarted.leader_epoch.0, &restarted.isr),
            (BrokerId(1), 2, &vec![BrokerId(1)])
        );
        // As in Kafka, a replica that may have lost records is recovering until its leader has completed the recovery.
        assert_eq!(
            restarted.leader_recovery_state == LeaderRecoveryState::Recovering,
            elr
        );
        cluster.run(|controller| controller.complete_leader_recovery(BrokerId(1)));
        let recovered = cluster.partition("t", 0);
        assert_eq!(
            (recovered.leader_recovery_state, recovered.leader_epoch.0),
            (LeaderRecoveryState::Recovered, 2)
        );
        assert!(recovered.last_known_elr.is_empty());
    }
}

#[test]
fn same_incarnation_keeps_its_epoch_and_leaderships() {
    let mut cluster = Cluster::empty(false);
    let request = cluster.registration(1, -1);
    let register = |cluster: &mut Cluster| {
        cluster
            .run(|controller| controller.register_broker(&request, CLUSTER_ID).unwrap())
            .broker_epoch
    };
    let epoch = register(&mut cluster);
    cluster.run(|controller| controller.unfence_broker(BrokerId(1)));
    assert_eq!(register(&mut cluster), epoch);
    assert!(cluster.image.cluster.is_active(BrokerId(1)));
}

#[test]
fn invalid_registrations_are_rejected() {
    let mut cluster = Cluster::new();
    cluster.feature("future.version", 1);
    let share = cluster.registration(2, -1);
    cluster.feature("future.version", 0);
    let valid = cluster.registration(2, -1);
    let change = |change: fn(&mut BrokerRegistrationRequest)| {
        let mut request = valid.clone();
        change(&mut request);
        request
    };
    let table = [
        (
            change(|r| r.cluster_id = text("other")),
            104,
            "Expected cluster ID MkU3OEVBNTcwNTJENDM2Qg, but got cluster ID other",
        ),
        (
            change(|r| r.log_dirs.clear()),
            119,
            "No directories specified in request",
        ),
        (
            change(|r| r.log_dirs = vec![Uuid::from_u128(99)]),
            119,
            "Reserved directory ID in request",
        ),
        (
            change(|r| r.log_dirs = vec![Uuid::from_u128(500); 2]),
            119,
            "Duplicate directory ID in request",
        ),
        (
            change(|r| r.log_dirs = vec![Uuid::from_u128(201)]),
            119,
            "Broker 1 is already registered with directory AAAAAAAAAAAAAAAAAAAAyQ",
        ),
        (
            change(|r| {
                r.features
                    .retain(|feature| feature.name.as_str() != "metadata.version")
            }),
            119,
            "Request features do not contain 'metadata.version'",
        ),
        (
            change(|r| r.features[3].max_supported_version = 26),
            35,
            "Unable to register because the broker does not support finalized version 27 of metadata.version. The broker \
             wants a version between 7 and 26, inclusive.",
        ),
    ];
    for (request, code, message) in table {
        let error = cluster
            .decide(|controller| controller.register_broker(&request, CLUSTER_ID))
            .unwrap_err();
        assert_eq!(
            (error.error.code(), error.message.as_deref()),
            (code, Some(message))
        );
    }
    cluster.feature("future.version", 1);
    let error = cluster
        .decide(|controller| controller.register_broker(&share, CLUSTER_ID))
        .unwrap_err();
    assert!(
        error
            .message
            .unwrap()
            .contains("finalized version 1 of future.version")
    );
}

#[test]
fn only_stopped_brokers_can_be_unregistered() {
    let mut cluster = cluster(&[(&[1, 2], &[1, 2], 2)]);
    let unregister = |cluster: &mut Cluster, broker: i32| {
        let request =
            messages::UnregisterBrokerRequest::default().with_broker_id(messages::BrokerId(broker));
        let response = cluster.run(|controller| controller.unregister_broker(&request));
        response.error_code
    };
    let running = ResponseError::InvalidRequest.code();
    assert_eq!(unregister(&mut cluster, 2), running);
    assert_eq!(unregister(&mut cluster, 1), running);
    cluster.run(|controller| controller.shut_down_broker(BrokerId(2)));
    assert_eq!(unregister(&mut cluster, 2), 0);
    assert!(cluster.image.cluster.broker(BrokerId(2)).is_none());
    let partition = cluster.partition("t", 0);
    assert_eq!(
        (&partition.isr, partition.leader),
        (&vec![BrokerId(1)], BrokerId(1))
    );
    let unknown = ResponseError::BrokerIdNotRegistered.code();
    assert_eq!(unregister(&mut cluster, 2), unknown);
}

#[test]
fn the_active_controller_unregisters_its_own_id_only_if_it_is_no_broker() {
    let mut cluster = Cluster::new();
    cluster.run(|controller| controller.shut_down_broker(BrokerId(1)));
    let request = messages::UnregisterBrokerRequest::default().with_broker_id(1.into());
    let response = cluster.run(|controller| controller.unregister_broker(&request));
    assert_eq!(response.error_code, ResponseError::InvalidRequest.code());
    cluster.config.node.process_roles = vec!["controller".to_owned()];
    let response = cluster.run(|controller| controller.unregister_broker(&request));
    assert_eq!(response.error_code, 0);
    assert!(cluster.image.cluster.broker(BrokerId(1)).is_none());
}

#[test]
fn controllers_that_have_left_can_be_unregistered() {
    let mut cluster = Cluster::new();
    let unregister = |cluster: &mut Cluster, controller_id| {
        let request = UnregisterControllerRequest::default().with_controller_id(controller_id);
        let response = cluster.run(|controller| controller.unregister_controller(&request));
        response.error_code
    };
    let other = RegisterControllerRecord {
        controller_id: 7,
        ..Default::default()
    };
    cluster.apply(Decision {
        records: vec![other.into()],
        response: (),
    });
    assert_eq!(unregister(&mut cluster, 7), 35, "UNSUPPORTED_VERSION");
    cluster.feature("metadata.version", MetadataVersion::IBP_4_4_IV2.0);
    assert_eq!(unregister(&mut cluster, 1), 42, "this controller");
    assert_eq!(unregister(&mut cluster, 8), 136);
    assert_eq!(unregister(&mut cluster, 7), 0);
    assert_eq!(unregister(&mut cluster, 7), 136);
}
