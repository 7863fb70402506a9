//! A cluster of several brokers, which register and send heartbeats.

use std::time::Duration;

use ottla_metadata::image::BrokerRegistration;
use ottla_metadata::record::{DIRECTORY_LOST, DIRECTORY_UNASSIGNED, NO_LEADER};
use ottla_protocol::declared::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use ottla_protocol::messages::broker_registration_request::Listener;
use ottla_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::update_features_request::FeatureUpdateKey;
use ottla_protocol::messages::{
    AlterPartitionRequest, AssignReplicasToDirsRequest, ControllerRegistrationRequest,
    CreateTopicsRequest, IncrementalAlterConfigsRequest, UnregisterBrokerRequest,
    UpdateFeaturesRequest, alter_partition_request as alter,
    assign_replicas_to_dirs_request as assign,
};
use ottla_protocol::testing::{Random, seeds};

use super::*;

const SESSION: Duration = Duration::from_secs(9);
const SECOND: Duration = Duration::from_secs(1);
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

/// The first or second data directory of a broker.
fn directory(broker: i32, index: u128) -> Uuid {
    Uuid::from_u128(200 + 10 * u128::from(broker.unsigned_abs()) + index)
}

fn brokers(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().map(|id| BrokerId(*id)).collect()
}

/// Controller 100 and its brokers.
struct Controlled {
    cluster: Cluster,
    heartbeats: BrokerHeartbeatManager,
    time: Duration,
}

impl Controlled {
    /// Brokers 1, 2 and 3 run.
    fn new(elr: bool) -> Self {
        let mut cluster = Cluster::empty(elr);
        cluster.feature("metadata.version", MetadataVersion::MAXIMUM.0);
        cluster.config = BrokerConfig::with_overrides([
            ("process.roles", "controller"),
            ("node.id", "100"),
            ("listeners", "CONTROLLER://localhost:9093"),
            ("controller.listener.names", "CONTROLLER"),
        ])
        .unwrap();
        let mut controlled = Self {
            cluster,
            heartbeats: BrokerHeartbeatManager::new(SESSION),
            time: Duration::ZERO,
        };
        (1..=3).for_each(|id| controlled.start(id, -1));
        controlled
    }

    /// The same with topic `t`, whose partitions have these replicas.
    fn with(elr: bool, partitions: &[&[i32]]) -> Self {
        let mut controlled = Self::new(elr);
        let (name, topic_id) = ("t".to_owned(), TopicId(Uuid::from_u128(700)));
        let mut records = vec![TopicRecord { name, topic_id }.into()];
        for (index, replicas) in (0..).zip(partitions) {
            let directories = vec![DIRECTORY_UNASSIGNED; replicas.len()];
            let new = PartitionRegistration::new(brokers(replicas), directories, brokers(replicas));
            records.push(new.to_record(topic_id, PartitionIndex(index)).into());
        }
        controlled.cluster.apply(Decision {
            records,
            response: (),
        });
        controlled
    }

    fn create(&mut self, name: &str, partitions: &[&[i32]]) -> i16 {
        let assignments = (0..).zip(partitions).map(|(index, replicas)| {
            CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids(replicas.iter().map(|id| (*id).into()).collect())
        });
        self.create_topic(name, -1, -1, assignments.collect())
    }

    fn create_topic(
        &mut self,
        name: &str,
        partitions: i32,
        factor: i16,
        assignments: Vec<CreatableReplicaAssignment>,
    ) -> i16 {
        let topic = CreatableTopic::default()
            .with_name(messages::TopicName(text(name)))
            .with_num_partitions(partitions)
            .with_replication_factor(factor)
            .with_assignments(assignments);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        self.cluster.run(|it| it.create_topics(&request)).topics[0].error_code
    }

    fn request(&self, id: i32, previous_epoch: i64) -> BrokerRegistrationRequest {
        let request = self.cluster.registration(id, previous_epoch);
        request.with_log_dirs(vec![directory(id, 0), directory(id, 1)])
    }

    fn register(&mut self, request: &BrokerRegistrationRequest) -> Result<i64, ResponseError> {
        let (heartbeats, time) = (&self.heartbeats, self.time);
        let admitted =
            (self.cluster).run(|it| it.admit_broker(request, CLUSTER_ID, heartbeats, time));
        admitted.map_err(|refusal| refusal.error)
    }

    fn start(&mut self, id: i32, previous_epoch: i64) {
        self.register(&self.request(id, previous_epoch)).unwrap();
        assert!(!self.beat(id, |_| {}).is_fenced);
    }

    fn broker(&self, id: i32) -> &BrokerRegistration {
        self.cluster.image.cluster.broker(BrokerId(id)).unwrap()
    }

    /// A heartbeat of a broker that has applied everything.
    fn beat(
        &mut self,
        id: i32,
        change: impl FnOnce(&mut BrokerHeartbeatRequest),
    ) -> BrokerHeartbeatResponse {
        let mut request = BrokerHeartbeatRequest {
            broker_id: id,
            broker_epoch: self.broker(id).epoch(),
            current_metadata_offset: self.cluster.offset - 1,
            ..Default::default()
        };
        change(&mut request);
        let (heartbeats, time) = (&self.heartbeats, self.time);
        (self.cluster).run(|it| it.broker_heartbeat(&request, heartbeats, time))
    }

    fn ask_to_stop(&mut self, id: i32) -> bool {
        let response = self.beat(id, |request| request.want_shut_down = true);
        response.should_shut_down
    }

    /// Let time pass, at whose end `alive` send heartbeats. Returns the brokers that are fenced then.
    fn pass(&mut self, time: Duration, alive: &[i32]) -> Vec<BrokerId> {
        self.time += time;
        for id in alive {
            self.beat(*id, |_| {});
        }
        let (heartbeats, time) = (&self.heartbeats, self.time);
        let fence = || (self.cluster).run(|it| it.fence_stale_broker(heartbeats, time));
        std::iter::from_fn(fence).collect()
    }

    /// Leader and ISR of a partition of `t`.
    fn state(&self, index: i32) -> (i32, Vec<i32>) {
        let partition = self.cluster.partition("t", index);
        let isr = partition.isr.iter().map(|broker| broker.0);
        (partition.leader.0, isr.collect())
    }

    /// The leader of a partition asks for this ISR, as often as `times` in one request. Returns the error codes.
    fn alter(&mut self, index: i32, isr: &[i32], times: usize) -> Vec<i16> {
        let partition = self.cluster.partition("t", index);
        let member = |id: &i32| alter::BrokerState::default().with_broker_id((*id).into());
        let data = alter::PartitionData::default()
            .with_partition_index(index)
            .with_leader_epoch(partition.leader_epoch.0)
            .with_partition_epoch(partition.partition_epoch)
            .with_new_isr_with_epochs(isr.iter().map(member).collect());
        let topic = alter::TopicData::default()
            .with_topic_id(self.cluster.topic("t").id().0)
            .with_partitions(vec![data; times]);
        let request = AlterPartitionRequest::default()
            .with_broker_id(partition.leader.0.into())
            .with_broker_epoch(self.broker(partition.leader.0).epoch())
            .with_topics(vec![topic]);
        let response = self.cluster.run(|it| it.alter_partition(&request));
        let results = response.topics[0].partitions.iter();
        results.map(|result| result.error_code).collect()
    }

    fn assign(&mut self, id: i32, index: i32, directory: Uuid) {
        let partition = assign::PartitionData::default().with_partition_index(index);
        let topic = assign::TopicData::default()
            .with_topic_id(self.cluster.topic("t").id().0)
            .with_partitions(vec![partition]);
        let directory = assign::DirectoryData::default()
            .with_id(directory)
            .with_topics(vec![topic]);
        let request = AssignReplicasToDirsRequest::default()
            .with_broker_id(id.into())
            .with_broker_epoch(self.broker(id).epoch())
            .with_directories(vec![directory]);
        let response = self.cluster.run(|it| it.assign_replicas_to_dirs(&request));
        assert_eq!(
            response.directories[0].topics[0].partitions[0].error_code,
            0
        );
    }

    fn configure(&mut self, (kind, name): (i8, &str), key: &str, value: &str) -> i16 {
        let config = AlterableConfig::default()
            .with_name(text(key))
            .with_value(Some(text(value)));
        let resource = AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let response = self
            .cluster
            .run(|it| it.incremental_alter_configs(&request));
        response.responses[0].error_code
    }

    /// The message of the refusal, if there is one.
    fn upgrade(&mut self, feature: &str, level: i16) -> Option<String> {
        let update = FeatureUpdateKey::default()
            .with_feature(text(feature))
            .with_max_version_level(level)
            .with_upgrade_type(1);
        let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
        let response = self.cluster.run(|it| it.update_features(&request, 2));
        (response.error_code != 0).then(|| response.error_message.unwrap().to_string())
    }
}

#[test]
fn a_broker_is_unfenced_when_it_asks_and_has_applied_its_registration() {
    let mut it = Controlled::with(true, &[&[1, 2], &[1]]);
    it.time += SESSION + SECOND;
    let epoch = it.register(&it.request(1, -1)).unwrap();
    // The records that take its leaderships away come first.
    let behind = it.beat(1, |request| request.current_metadata_offset = epoch);
    assert_eq!((behind.is_caught_up, behind.is_fenced), (false, true));
    let loading = it.beat(1, |request| request.want_fence = true);
    assert_eq!((loading.is_caught_up, loading.is_fenced), (true, true));
    assert_eq!(it.state(1).0, -1);
    assert!(!it.beat(1, |_| {}).is_fenced);
    assert_eq!((it.state(0), it.state(1)), ((2, vec![2]), (1, vec![1])));
    let stale = it.beat(1, |request| request.broker_epoch = epoch - 1);
    assert_eq!(stale.error_code, ResponseError::StaleBrokerEpoch.code());
    assert!(it.beat(1, |request| request.want_fence = true).is_fenced);
    assert_eq!(it.state(1).0, -1);
}

#[test]
fn silent_brokers_are_fenced_one_by_one_the_longest_silent_first() {
    let mut it = Controlled::with(false, &[&[1, 2, 3], &[2, 1]]);
    assert_eq!(it.pass(SECOND, &[1, 3]), []);
    assert_eq!(it.pass(SESSION - SECOND, &[3]), []);
    assert_eq!(it.pass(2 * SECOND, &[3]), brokers(&[2, 1]));
    assert_eq!((it.state(0), it.state(1)), ((3, vec![3]), (-1, vec![1])));
    assert_eq!(it.pass(SECOND, &[1, 3]), []);
    assert_eq!(it.state(1), (1, vec![1]));
}

#[test]
fn a_heartbeat_counts_from_its_arrival_and_a_new_controller_begins_new_sessions() {
    let mut it = Controlled::new(true);
    for (id, offset) in [(1, 0), (2, 1)] {
        let epoch = it.broker(id).epoch() + offset;
        it.heartbeats.arrived(BrokerId(id), epoch, SESSION);
    }
    assert_eq!(it.pass(SESSION + SECOND, &[]), brokers(&[2, 3]));
    it.time += 10 * SESSION;
    it.heartbeats.activate(&it.cluster.image.cluster, it.time);
    assert_eq!(it.pass(SESSION, &[]), []);
    assert!(it.register(&it.request(2, -1)).is_ok());
    assert_eq!(it.pass(SECOND, &[]), brokers(&[1]));
}

#[test]
fn a_shutdown_is_granted_when_all_running_brokers_know_the_new_leaders() {
    let mut it = Controlled::with(true, &[&[1, 2, 3], &[2, 1, 3]]);
    let before = it.cluster.offset - 1;
    assert!(!it.ask_to_stop(1));
    assert_eq!(
        (it.state(0), it.state(1)),
        ((2, vec![2, 3]), (2, vec![2, 3]))
    );
    assert!(!it.broker(1).is_active() && !it.broker(1).record().fenced);
    // It gets no new replicas meanwhile, and cannot return to an ISR.
    assert_eq!(it.create_topic("three", 1, 3, Vec::new()), 38);
    assert_eq!(it.alter(0, &[1, 2, 3], 1), [107]);
    it.beat(2, |_| {});
    it.beat(3, |request| request.current_metadata_offset = before);
    assert!(!it.ask_to_stop(1));
    it.beat(3, |_| {});
    assert!(it.ask_to_stop(1));
    assert!(it.broker(1).record().fenced);
    assert!(it.ask_to_stop(1), "the response may have been lost");
    // Without leaderships there is nothing to wait for.
    assert!(it.ask_to_stop(3));
    assert_eq!(it.state(0), (2, vec![2]));
    let epoch = it.broker(1).epoch();
    it.start(1, epoch);
    assert!(it.broker(1).is_active());
}

#[test]
fn a_second_process_is_refused_while_the_first_has_a_session() {
    let duplicate = Err(ResponseError::DuplicateBrokerRegistration);
    let mut it = Controlled::new(true);
    let (first, second) = (it.request(4, -1), it.request(4, -1));
    let epoch = it.register(&first).unwrap();
    it.beat(4, |request| request.want_fence = true);
    it.time += SESSION;
    assert_eq!(it.register(&second), duplicate);
    assert_eq!(it.register(&first), Ok(epoch));
    it.time += SECOND;
    assert!(it.register(&second).unwrap() > epoch);
    assert_eq!(
        it.register(&it.request(100, -1)),
        duplicate,
        "the controller's id"
    );
}

#[test]
fn registrations_that_other_nodes_could_not_use_are_refused() {
    use ResponseError as E;
    fn listener(name: &str, protocol: i16) -> Vec<Listener> {
        let listener = Listener::default().with_name(text(name));
        vec![listener.with_security_protocol(protocol)]
    }
    type Change = fn(&mut BrokerRegistrationRequest);
    let table: [(Change, E); 8] = [
        (|r| r.listeners = listener("", 0), E::InvalidRegistration),
        (|r| r.listeners = listener("A", 4), E::InvalidRegistration),
        (
            |r| r.rack = Some(text(&"r".repeat(1_001))),
            E::InvalidRegistration,
        ),
        (
            |r| r.log_dirs = (500..1_501).map(Uuid::from_u128).collect(),
            E::InvalidRegistration,
        ),
        (|r| r.broker_id = (-2).into(), E::InvalidRegistration),
        (
            |r| r.is_migrating_zk_broker = true,
            E::BrokerIdNotRegistered,
        ),
        (
            |r| r.features.retain(|one| &*one.name != "kraft.version"),
            E::UnsupportedVersion,
        ),
        // It needs a level of `group.version` that the cluster lacks.
        (
            |r| r.features[1].min_supported_version = 1,
            E::UnsupportedVersion,
        ),
    ];
    let mut it = Controlled::new(true);
    for (at, (change, expected)) in table.into_iter().enumerate() {
        let mut request = it.request(4, -1);
        change(&mut request);
        assert_eq!(it.register(&request), Err(expected), "{at}");
    }
}

#[test]
fn a_broker_that_was_unregistered_is_not_eligible_when_its_id_returns() {
    let mut it = Controlled::with(true, &[&[1, 2]]);
    it.configure((TOPIC, "t"), "min.insync.replicas", "2");
    assert!(it.ask_to_stop(2));
    assert_eq!(
        it.cluster.partition("t", 0).eligible_leader_replicas,
        brokers(&[2])
    );
    let request = UnregisterBrokerRequest::default().with_broker_id(2.into());
    assert_eq!(
        it.cluster
            .run(|it| it.unregister_broker(&request))
            .error_code,
        0
    );
    it.start(2, -1);
    assert_eq!(it.cluster.partition("t", 0).eligible_leader_replicas, []);
}

#[test]
fn replicas_in_a_failed_directory_leave_the_isr_and_are_not_elected() {
    let mut it = Controlled::with(false, &[&[1, 2], &[1, 2], &[1]]);
    for (index, of) in [(0, 0), (1, 1), (2, 0)] {
        it.assign(1, index, directory(1, of));
    }
    let fail =
        |request: &mut BrokerHeartbeatRequest| request.offline_log_dirs = vec![directory(1, 0)];
    it.beat(1, fail);
    let expected = [(2, vec![2]), (1, vec![1, 2]), (-1, vec![1])];
    assert_eq!([0, 1, 2].map(|index| it.state(index)), expected);
    assert_eq!(it.broker(1).record().log_dirs, [directory(1, 1)]);
    let offset = it.cluster.offset;
    it.beat(1, fail);
    assert_eq!(it.cluster.offset, offset, "it is known already");
    it.beat(1, |request| request.want_fence = true);
    it.beat(1, |_| {});
    assert_eq!(it.state(2).0, -1);
}

#[test]
fn a_directory_that_fails_before_the_broker_is_unfenced_gets_no_leadership() {
    let mut it = Controlled::with(true, &[&[1]]);
    it.assign(1, 0, directory(1, 0));
    it.beat(1, |request| request.want_fence = true);
    it.beat(1, |request| {
        request.offline_log_dirs = vec![directory(1, 0)]
    });
    assert!(it.broker(1).is_active());
    assert_eq!(it.cluster.partition("t", 0).leader, NO_LEADER);
}

#[test]
fn a_lost_replica_gives_way_and_can_lead_again_in_its_real_directory() {
    let mut it = Controlled::with(true, &[&[1, 2], &[1]]);
    it.assign(1, 0, DIRECTORY_LOST);
    it.assign(1, 1, DIRECTORY_LOST);
    assert_eq!((it.state(0), it.state(1)), ((2, vec![2]), (-1, vec![])));
    // As in Apache Kafka, the election is held on the directory before the report.
    it.assign(1, 1, directory(1, 0));
    assert_eq!(it.state(1).0, -1);
    it.assign(1, 1, directory(1, 0));
    assert_eq!(it.state(1), (1, vec![1]));
}

#[test]
fn a_broker_with_only_cordoned_directories_gets_no_new_replicas() {
    let mut it = Controlled::new(true);
    let cordon = |it: &mut Controlled, indexes: &[u128]| {
        let offset = it.cluster.offset;
        let ids = indexes.iter().map(|index| directory(1, *index)).collect();
        it.beat(1, |request| request.cordoned_log_dirs = Some(ids));
        it.cluster.offset - offset
    };
    assert_eq!(cordon(&mut it, &[0]), 1);
    assert_eq!(it.create_topic("a", 1, 3, Vec::new()), 0);
    assert_eq!((cordon(&mut it, &[0, 1]), cordon(&mut it, &[1, 0])), (1, 0));
    assert_eq!(it.create_topic("b", 1, 3, Vec::new()), 38);
    assert_eq!(it.create("b", &[&[2, 1]]), 39);
    assert_eq!(it.create_topic("b", 6, 2, Vec::new()), 0);
    let uses_it = |index| it.cluster.partition("b", index).is_replica(BrokerId(1));
    assert!(!(0..6).any(uses_it));
    assert_eq!(cordon(&mut it, &[]), 1);
    assert_eq!(it.create("c", &[&[2, 1]]), 0);
}

#[test]
fn topics_are_placed_by_the_racks_of_the_registrations() {
    let mut it = Controlled::new(true);
    it.register(&it.request(4, -1).with_rack(Some(text("b"))))
        .unwrap();
    it.beat(4, |_| {});
    assert_eq!(it.create_topic("t", 12, 2, Vec::new()), 0);
    assert!((0..12).all(|index| it.cluster.partition("t", index).is_replica(BrokerId(4))));
}

#[test]
fn periodic_elections_choose_preferred_leaders_and_unclean_ones_where_allowed() {
    let mut it = Controlled::with(false, &[&[1, 2], &[1, 2], &[3, 1]]);
    it.pass(SESSION + SECOND, &[2, 3]);
    it.pass(SESSION + SECOND, &[2]);
    it.beat(1, |_| {});
    assert_eq!(
        it.alter(0, &[2, 1], 2),
        [0, 95],
        "the second has an old epoch"
    );
    let elect = |it: &mut Controlled| {
        let preferred = it.cluster.run(|it| it.elect_preferred_leaders(&[]));
        (preferred, it.cluster.run(|it| it.elect_unclean_leaders()))
    };
    assert_eq!(elect(&mut it), (1, 0));
    assert_eq!([0, 1, 2].map(|index| it.state(index).0), [1, 2, -1]);
    it.configure((TOPIC, "t"), "unclean.leader.election.enable", "true");
    assert_eq!((elect(&mut it), elect(&mut it)), ((0, 1), (0, 0)));
    assert_eq!(it.state(2), (1, vec![1]));
}

#[test]
fn a_change_of_min_insync_replicas_clears_the_eligible_leader_replicas() {
    for resource in [(TOPIC, "t"), (BROKER, "")] {
        let mut it = Controlled::with(true, &[&[1, 2, 3]]);
        it.configure((BROKER, ""), "min.insync.replicas", "3");
        assert!(it.ask_to_stop(3));
        let eligible =
            |it: &Controlled| it.cluster.partition("t", 0).eligible_leader_replicas.len();
        it.configure((TOPIC, "t"), "retention.ms", "1");
        assert_eq!(eligible(&it), 1);
        assert_eq!(it.configure(resource, "min.insync.replicas", "2"), 0);
        assert_eq!(eligible(&it), 0);
    }
}

#[test]
fn a_reassignment_waits_for_old_replicas_only_if_it_lowers_their_number() {
    use ottla_protocol::messages::AlterPartitionReassignmentsRequest;
    use ottla_protocol::messages::alter_partition_reassignments_request::{
        ReassignablePartition, ReassignableTopic,
    };
    let mut it = Controlled::with(true, &[&[1, 2], &[1, 2]]);
    it.start(4, -1);
    let reassign = |it: &mut Controlled, index, replicas: &[i32]| {
        let partition = ReassignablePartition::default()
            .with_partition_index(index)
            .with_replicas(Some(replicas.iter().map(|id| (*id).into()).collect()));
        let topic = ReassignableTopic::default()
            .with_name(messages::TopicName(text("t")))
            .with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        it.cluster
            .run(|it| it.alter_partition_reassignments(&request));
    };
    let is_moving = |it: &Controlled, index| it.cluster.partition("t", index).is_reassigning();
    assert!(it.ask_to_stop(2));
    for index in 0..2 {
        reassign(&mut it, index, &[1, 2, 3]);
        assert!(is_moving(&it, index));
        assert_eq!(it.alter(index, &[1, 3], 1), [0]);
        assert!(!is_moving(&it, index), "broker 2 need not be in sync");
    }
    reassign(&mut it, 0, &[1, 2, 4]);
    it.alter(0, &[1, 3, 4], 1);
    assert!(!is_moving(&it, 0));
    reassign(&mut it, 1, &[1, 2]);
    assert!(is_moving(&it, 1), "it would leave a single copy");
}

#[test]
fn features_need_the_support_of_all_brokers_and_controllers() {
    let mut it = Controlled::new(true);
    let mut old = it.request(4, -1);
    old.features.retain(|one| &*one.name != "share.version");
    old.features.iter_mut().for_each(|one| {
        one.max_supported_version -= i16::from(&*one.name == "transaction.version");
    });
    it.register(&old).unwrap();
    let refusal = it.upgrade("share.version", 1).unwrap();
    assert!(
        refusal.ends_with("Broker 4 does not support this feature."),
        "{refusal}"
    );
    let refusal = it.upgrade("transaction.version", 2).unwrap();
    assert!(
        refusal.ends_with("Broker 4 only supports versions 0-1"),
        "{refusal}"
    );
    assert_eq!(it.upgrade("transaction.version", 1), None);

    let other = ControllerRegistrationRequest::default().with_controller_id(101);
    assert_eq!(it.cluster.run(|it| it.register_controller(&other)), Ok(()));
    let refusal = it.upgrade("group.version", 1).unwrap();
    assert!(
        refusal.ends_with("Controller 101 does not support this feature."),
        "{refusal}"
    );
    it.cluster
        .feature("metadata.version", MetadataVersion::IBP_3_6_IV2.0);
    let refused = it.cluster.run(|it| it.register_controller(&other));
    assert_eq!(
        refused.unwrap_err().error,
        ResponseError::UnsupportedVersion
    );
}

#[test]
fn configs_of_all_registered_nodes_are_stored() {
    let mut it = Controlled::new(false);
    // The broker that passes the request on has checked it.
    assert_eq!(it.configure((BROKER, "2"), "a.plugin.key", "1"), 0);
    assert_eq!(it.configure((BROKER, "3"), "min.insync.replicas", "2"), 0);
    assert_eq!(it.configure((BROKER, "9"), "log.retention.ms", "1"), 102);
    assert_eq!(it.configure((BROKER, "x"), "log.retention.ms", "1"), 42);
    assert_eq!(it.upgrade("eligible.leader.replicas.version", 1), None);
    let configs = &it.cluster.image.configs;
    assert_eq!(configs.broker(BrokerId(2)).len(), 1);
    assert!(configs.broker(BrokerId(3)).is_empty());
}

/// Whatever brokers do, a leader runs, is in sync and has its directory; and a broker is fenced by the controller exactly
/// when it was silent for a session.
#[test]
fn leaders_are_fit_in_random_histories() {
    const PARTITIONS: [&[i32]; 4] = [&[1, 2, 3], &[2, 3], &[3, 1, 2], &[1]];
    for seed in seeds(60) {
        let mut random = Random(seed);
        let mut it = Controlled::with(seed % 3 > 0, &PARTITIONS);
        it.configure(
            (TOPIC, "t"),
            "min.insync.replicas",
            ["1", "2"][random.index(2)],
        );
        if random.chance(30) {
            it.configure((TOPIC, "t"), "unclean.leader.election.enable", "true");
        }
        let mut heard = [Duration::ZERO; 4];
        for _ in 0..200 {
            let (id, index) = (1 + random.index(3) as i32, random.index(4) as i32);
            let (replicas, leader) = (PARTITIONS[index as usize], it.state(index).0);
            match random.below(20) {
                0..8 => {
                    let may_fail = it.broker(id).record().log_dirs.len() > 1 && random.chance(10);
                    let is_leaving = it.broker(id).record().in_controlled_shutdown;
                    it.beat(id, |request| {
                        request.want_fence = random.chance(10);
                        request.want_shut_down = is_leaving || random.chance(10);
                        request.current_metadata_offset -= random.below_i64(3);
                        request
                            .offline_log_dirs
                            .extend(may_fail.then(|| directory(id, 0)));
                    });
                    heard[id as usize] = it.time;
                }
                8..10 => {
                    let previous = random.one_of(&[-1, it.broker(id).epoch()]);
                    let is_silent = it.time - heard[id as usize] > SESSION;
                    let is_running = !it.broker(id).record().fenced;
                    let is_admitted = it.register(&it.request(id, previous)).is_ok();
                    assert!(is_admitted || !is_silent);
                    assert!(!is_admitted || is_silent || !is_running);
                }
                10..13 => {
                    let fenced = it.pass(SECOND * random.below(8) as u32, &[]);
                    for id in 1..=3 {
                        let is_silent = it.time - heard[id as usize] > SESSION;
                        assert!(is_silent || !fenced.contains(&BrokerId(id)));
                        assert!(!is_silent || it.broker(id).record().fenced);
                    }
                }
                13..16 if leader >= 0 => {
                    let is_in_sync = |id: &i32| *id == leader || random.chance(80);
                    let isr: Vec<_> = replicas.iter().copied().filter(is_in_sync).collect();
                    it.alter(index, &isr, 1);
                }
                16..19 if replicas.contains(&id) => {
                    let choices = [directory(id, 0), directory(id, 1), DIRECTORY_LOST];
                    it.assign(id, index, random.one_of(&choices));
                }
                _ => {
                    it.cluster.run(|it| it.elect_preferred_leaders(&[]));
                    it.cluster.run(|it| it.elect_unclean_leaders());
                }
            }
            for (_, partition) in it.cluster.topic("t").partitions() {
                let eligible = &partition.eligible_leader_replicas;
                assert!(
                    !partition.isr.iter().any(|id| eligible.contains(id)),
                    "{partition:?}"
                );
                assert!(
                    !partition.last_known_elr.contains(&NO_LEADER),
                    "{partition:?}"
                );
                if partition.has_leader() {
                    let leader = it.broker(partition.leader.0);
                    let directory = partition.directory(partition.leader).unwrap();
                    assert!(
                        leader.is_active() && leader.has_online_dir(directory),
                        "{partition:?}"
                    );
                    assert!(partition.isr.contains(&partition.leader), "{partition:?}");
                }
            }
        }
    }
}

#[test]
fn a_cordon_of_all_or_no_directories_counts_before_the_broker_has_reported_it() {
    let mut it = Controlled::new(true);
    let configure = |it: &mut Controlled, value: &str| {
        let cordon = ottla_metadata::record::ConfigRecord {
            resource_type: BROKER,
            resource_name: "1".to_owned(),
            name: "cordoned.log.dirs".to_owned(),
            value: Some(value.to_owned()),
        };
        let records = vec![cordon.into()];
        it.cluster.apply(Decision {
            records,
            response: (),
        });
    };
    configure(&mut it, "*");
    assert_eq!(it.create_topic("a", 1, 3, Vec::new()), 38);
    assert_eq!(it.create("a", &[&[2, 1]]), 39);
    let all = vec![directory(1, 0), directory(1, 1)];
    it.beat(1, |request| request.cordoned_log_dirs = Some(all));
    configure(&mut it, "");
    assert_eq!(it.create("a", &[&[2, 1]]), 0);
}
