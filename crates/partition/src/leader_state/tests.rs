use ottla_metadata::features::REASSIGNMENT_FEATURE;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::record::{
    BrokerFeature, BrokerRegistrationChangeRecord, ControllerFeature, DIRECTORY_LOST,
    RegisterBrokerRecord, RegisterControllerRecord,
};

use super::*;

const LAG: Duration = Duration::from_secs(30);
const ONE: BrokerId = BrokerId(1);
const TWO: BrokerId = BrokerId(2);
const THREE: BrokerId = BrokerId(3);

/// Broker 1 leads, 2 and 3 follow. The epoch of each broker is its id.
struct World {
    cluster: ClusterImage,
    state: LeaderState,
    registration: PartitionRegistration,
    end: Offset,
    now: Duration,
    min_isr: usize,
}

impl World {
    fn new(isr: &[BrokerId]) -> Self {
        let mut image = MetadataImage::default();
        for broker_id in [ONE, TWO, THREE] {
            let record = RegisterBrokerRecord {
                broker_id,
                broker_epoch: broker_id.0.into(),
                fenced: false,
                ..Default::default()
            };
            image.replay(&record.into()).unwrap();
        }
        let replicas = vec![ONE, TWO, THREE];
        let registration = PartitionRegistration::new(replicas, Vec::new(), isr.to_vec());
        let offsets = LeaderOffsets {
            epoch_start: Offset(10),
            locally_durable_end: Offset(10),
            high_watermark: Offset(5),
        };
        Self {
            cluster: image.cluster,
            state: LeaderState::new(ONE, &registration, offsets, Duration::ZERO),
            registration,
            end: Offset(10),
            now: Duration::ZERO,
            min_isr: 1,
        }
    }

    fn inputs(&self) -> DecisionInputs<'_> {
        DecisionInputs {
            cluster: &self.cluster,
            leader_end: self.end,
            now: self.now,
            max_lag: LAG,
            min_isr: self.min_isr,
        }
    }

    fn append(&mut self, count: i64) {
        self.state.appended(self.end, self.now);
        self.end = self.end.plus(count);
        self.state.raise_locally_durable_end(self.end);
    }

    /// Whether the fetch is recorded.
    fn fetch(&mut self, follower: BrokerId, offset: i64) -> bool {
        let fetch = ReplicaFetch {
            offset: Offset(offset),
            log_start: Offset(follower.0.into()),
            broker_epoch: follower.0.into(),
            leader_epoch: self.registration.leader_epoch,
            leader_end: self.end,
            at: self.now,
        };
        self.state.fetched(follower, &fetch, &self.cluster).is_ok()
    }

    fn advance(&mut self) -> i64 {
        let cluster = self.cluster.clone();
        let inputs = DecisionInputs {
            cluster: &cluster,
            ..self.inputs()
        };
        let can_advance = self.state.can_advance(&inputs);
        let before = self.state.high_watermark;
        let after = self.state.advance(&inputs);
        assert_eq!(can_advance, after > before);
        after.0
    }

    fn expand(&mut self, follower: BrokerId) -> Option<IsrProposal> {
        self.state.expand(follower, &self.cluster)
    }

    fn shrink(&mut self) -> Option<IsrProposal> {
        let cluster = self.cluster.clone();
        let inputs = DecisionInputs {
            cluster: &cluster,
            ..self.inputs()
        };
        self.state.shrink(&inputs)
    }

    fn answer(&mut self, proposal: &IsrProposal) {
        let partition_epoch = proposal.partition_epoch + 1;
        let answer = IsrAnswer::Accepted { partition_epoch };
        assert_eq!(self.state.answered(proposal.id, answer), Answered::Settled);
    }

    /// The controller makes the change, and the metadata arrive.
    fn accept(&mut self, proposal: &IsrProposal) {
        self.answer(proposal);
        self.registration.isr = proposal.isr.iter().map(|(broker, _)| *broker).collect();
        self.registration.partition_epoch += 1;
        (self.state).apply(&self.registration, Offset(10), self.now);
    }

    fn fence(&mut self, broker_id: BrokerId) {
        let mut image = MetadataImage {
            cluster: self.cluster.clone(),
            ..Default::default()
        };
        let record = BrokerRegistrationChangeRecord {
            broker_id,
            broker_epoch: broker_id.0.into(),
            fenced: 1,
            ..Default::default()
        };
        image.replay(&record.into()).unwrap();
        self.cluster = image.cluster;
    }
}

#[test]
fn records_are_committed_once_all_members_of_the_isr_have_them() {
    let mut world = World::new(&[ONE, TWO]);
    assert_eq!(world.advance(), 5, "broker 2 has not fetched yet");
    world.fetch(TWO, 8);
    assert_eq!(world.advance(), 8);
    assert!(world.state.is_behind_previous());
    world.fetch(TWO, 10);
    assert_eq!(world.advance(), 10);
    assert!(!world.state.is_behind_previous());
    world.append(5);
    world.fetch(TWO, 15);
    assert_eq!(world.advance(), 15, "broker 3 is neither in sync nor close");
    world.fetch(TWO, 12);
    assert_eq!(world.advance(), 15, "it never goes back");
}

#[test]
fn a_leader_that_has_not_flushed_its_records_holds_the_high_watermark_back() {
    let mut world = World::new(&[ONE, TWO]);
    world.end = Offset(20);
    world.fetch(TWO, 20);
    assert_eq!(world.advance(), 10);
    world.state.raise_locally_durable_end(Offset(20));
    assert_eq!(world.advance(), 20);
}

#[test]
fn a_follower_that_cannot_write_is_not_waited_for_and_joins_only_with_everything() {
    let mut world = World::new(&[ONE, THREE]);
    world.registration.directories = vec![DIRECTORY_LOST; 3];
    world.registration.partition_epoch += 1;
    (world.state).apply(&world.registration, Offset(10), world.now);
    world.fetch(TWO, 10);
    world.append(5);
    world.fetch(THREE, 10);
    assert_eq!(world.advance(), 10);
    assert_eq!(world.expand(TWO), None);
    world.fetch(THREE, 15);
    assert_eq!(world.advance(), 15);
    world.fetch(TWO, 15);
    assert!(world.expand(TWO).is_some());
}

#[test]
fn a_follower_joins_the_isr_once_it_has_everything_that_may_be_committed() {
    let mut world = World::new(&[ONE]);
    assert_eq!(world.advance(), 10);
    world.fetch(TWO, 9);
    assert_eq!(world.expand(TWO), None, "below the start of the epoch");
    world.append(10);
    world.fetch(TWO, 10);
    assert_eq!(world.advance(), 10, "it is waited for");
    let proposal = world.expand(TWO).unwrap();
    assert_eq!(proposal.isr, [(ONE, 1), (TWO, 2)]);
    assert_eq!(world.expand(THREE), None, "an answer is pending");
    world.now += LAG * 2;
    world.append(10);
    assert_eq!(world.advance(), 10, "it counts already");
    world.accept(&proposal);
    assert_eq!(world.state.isr().committed(), [ONE, TWO]);
    world.fetch(TWO, 30);
    assert_eq!(world.advance(), 30);
}

#[test]
fn only_current_processes_of_live_brokers_join() {
    let mut world = World::new(&[ONE]);
    world.fetch(TWO, 10);
    world.fence(TWO);
    assert_eq!(world.expand(TWO), None);
    let mut fetch = ReplicaFetch {
        offset: Offset(10),
        log_start: Offset(0),
        broker_epoch: 2,
        leader_epoch: LeaderEpoch(0),
        leader_end: Offset(10),
        at: Duration::ZERO,
    };
    let fetched = |world: &mut World, fetch: &ReplicaFetch| {
        let fetched = world.state.fetched(THREE, fetch, &world.cluster);
        fetched.is_ok()
    };
    assert!(!fetched(&mut world, &fetch), "an earlier process");
    fetch.broker_epoch = 4;
    assert!(fetched(&mut world, &fetch));
    assert_eq!(world.expand(THREE), None, "not registered yet");
    fetch.broker_epoch = 3;
    fetch.leader_epoch = LeaderEpoch(1);
    assert!(!fetched(&mut world, &fetch), "another leader epoch");
}

#[test]
fn a_follower_that_is_behind_leaves_the_isr_only_when_the_controller_agrees() {
    let mut world = World::new(&[ONE, TWO, THREE]);
    world.fetch(TWO, 10);
    world.fetch(THREE, 10);
    world.append(10);
    world.now += LAG;
    world.fetch(THREE, 20);
    assert_eq!(world.shrink(), None);
    world.now += Duration::from_millis(1);
    let proposal = world.shrink().unwrap();
    assert_eq!(proposal.isr, [(ONE, 1), (THREE, 3)]);
    assert_eq!(world.shrink(), None, "an answer is pending");
    assert_eq!(world.advance(), 10);

    for (error, answered, is_pending) in [
        (ResponseError::NotController, Answered::Retry, true),
        (ResponseError::InvalidUpdateVersion, Answered::Settled, true),
        (ResponseError::IneligibleReplica, Answered::Settled, false),
    ] {
        let refused = IsrAnswer::Refused(error);
        assert_eq!(world.state.answered(proposal.id, refused), answered);
        assert_eq!(world.state.isr().is_changing(), is_pending);
    }
    let again = world.shrink().unwrap();
    world.answer(&proposal);
    assert_eq!(world.advance(), 10, "a late answer");
    world.accept(&again);
    assert_eq!(world.advance(), 20);
}

#[test]
fn a_follower_that_has_everything_is_caught_up_until_there_is_more() {
    let mut world = World::new(&[ONE, TWO]);
    world.fetch(TWO, 10);
    world.now += LAG * 3;
    assert_eq!(world.shrink(), None);
    world.append(1);
    world.append(1);
    world.now += LAG;
    assert_eq!(world.shrink(), None);
    world.now += Duration::from_millis(1);
    assert!(world.shrink().is_some());
}

#[test]
fn too_few_replicas_in_sync() {
    let mut world = World::new(&[ONE]);
    world.min_isr = 2;
    assert!(!world.state.has_min_isr(2) && world.state.has_min_isr(1));
    world.append(10);
    assert_eq!(world.advance(), 5, "nothing is committed");
    let check = |world: &World, upto| world.state.check_committed(Offset(upto), 2);
    assert_eq!(check(&world, 6), Err(ResponseError::RequestTimedOut));
    let after_append = ResponseError::NotEnoughReplicasAfterAppend;
    assert_eq!(check(&world, 5), Err(after_append));
    world.fetch(TWO, 20);
    world.expand(TWO).unwrap();
    assert_eq!(check(&world, 5), Ok(()));
    assert_eq!(world.advance(), 5, "the ISR is not committed yet");
    assert!(world.state.has_min_isr(1));
}

#[test]
fn what_followers_have_is_forgotten_if_another_broker_may_have_led() {
    let mut world = World::new(&[ONE, TWO]);
    world.fetch(TWO, 10);
    let mut next = |epoch: i32, partition_epoch: i32| {
        world.registration.leader_epoch = LeaderEpoch(epoch);
        world.registration.partition_epoch = partition_epoch;
        (world.state).apply(&world.registration, Offset(12), Duration::ZERO);
        world.state.follower(TWO).unwrap().end
    };
    assert_eq!(next(1, 1), Offset(10));
    assert_eq!(next(3, 3), Offset(-1));
    assert_eq!(next(4, 2), Offset(-1), "older metadata");
    assert_eq!(world.state.leader_epoch, LeaderEpoch(3));
    assert_eq!(world.state.epoch_start, Offset(12));
}

#[test]
fn a_refusal_from_an_earlier_leadership_does_not_end_a_pending_change() {
    let mut world = World::new(&[ONE, TWO]);
    world.fetch(THREE, 10);
    let earlier = world.expand(THREE).unwrap();
    world.registration.leader_epoch = LeaderEpoch(2);
    world.registration.partition_epoch = 2;
    (world.state).apply(&world.registration, Offset(10), Duration::ZERO);
    world.fetch(THREE, 10);
    let pending = world.expand(THREE).unwrap();
    let refused = IsrAnswer::Refused(ResponseError::IneligibleReplica);
    world.state.answered(earlier.id, refused);
    assert!(world.state.isr().is_in_maximal(THREE));
    world.accept(&pending);
    assert_eq!(world.state.isr().committed(), [ONE, TWO, THREE]);
}

#[test]
fn the_low_watermark_is_that_of_all_live_replicas() {
    let mut world = World::new(&[ONE, TWO]);
    let low = |world: &World| world.state.low_watermark(Offset(9), &world.cluster).0;
    world.fetch(TWO, 10);
    assert_eq!(low(&world), -1, "broker 3 has not fetched yet");
    world.fetch(THREE, 10);
    assert_eq!(low(&world), 2);
    world.fence(TWO);
    assert_eq!(low(&world), 3);
}

#[test]
fn a_slow_follower_is_out_of_the_isr_while_two_others_are_in_it() {
    let mut world = World::new(&[ONE, TWO, THREE]);
    assert!(world.fetch(TWO, 10) && world.fetch(THREE, 10));
    for (slow, min_isr) in [(&[THREE][..], 3), (&[TWO, THREE], 1), (&[ONE, THREE], 1)] {
        world.state.spare(slow, min_isr);
        assert_eq!(world.shrink(), None, "{slow:?}");
    }
    world.state.spare(&[THREE], 1);
    let proposal = world.shrink().unwrap();
    world.accept(&proposal);
    assert_eq!(world.state.isr().committed(), [ONE, TWO]);
    assert_eq!(world.expand(THREE), None);
    world.append(5);
    world.fetch(TWO, 15);
    assert_eq!(world.advance(), 15);

    // The other follower fails.
    world.append(5);
    world.now += 2 * LAG;
    let proposal = world.shrink().unwrap();
    world.accept(&proposal);
    world.fetch(THREE, 20);
    world.state.spare(&[THREE], 1);
    assert!(world.expand(THREE).is_some());
}

/// Broker 1 has the sole replica, and a reassignment adds 2 and 3.
fn adding_two_replicas(controller_feature: &str) -> World {
    let mut world = World::new(&[ONE]);
    let mut image = MetadataImage {
        cluster: world.cluster,
        ..Default::default()
    };
    let feature = ControllerFeature {
        name: controller_feature.to_owned(),
        ..Default::default()
    };
    let controller = RegisterControllerRecord {
        features: vec![feature],
        ..Default::default()
    };
    let leader = RegisterBrokerRecord {
        broker_id: ONE,
        fenced: false,
        features: vec![BrokerFeature {
            name: REASSIGNMENT_FEATURE.to_owned(),
            ..Default::default()
        }],
        ..Default::default()
    };
    image.replay(&leader.into()).unwrap();
    image.replay(&controller.into()).unwrap();
    world.cluster = image.cluster;
    world.min_isr = 3;
    world.registration.adding_replicas = vec![TWO, THREE];
    world
        .state
        .note_adding_replicas(&world.registration, &world.cluster);
    world
}

#[test]
fn added_replicas_raise_the_minimum_isr_only_under_controllers_that_count_them() {
    assert_eq!(adding_two_replicas(REASSIGNMENT_FEATURE).advance(), 10);
    assert_eq!(adding_two_replicas("metadata.version").advance(), 5);
}

#[test]
fn the_minimum_isr_rises_with_the_metadata_that_complete_the_reassignment() {
    let mut world = adding_two_replicas(REASSIGNMENT_FEATURE);
    for follower in [TWO, THREE] {
        assert!(world.state.has_min_isr(3));
        assert!(world.fetch(follower, 10));
        let proposal = world.expand(follower).unwrap();
        world.accept(&proposal);
    }
    world.registration.adding_replicas.clear();
    (world.state).note_adding_replicas(&world.registration, &world.cluster);
    world.append(1);
    world.now += 2 * LAG;
    let proposal = world.shrink().unwrap();
    world.accept(&proposal);
    assert!(!world.state.has_min_isr(3));
}

/// The controller may have a higher `min.insync.replicas`, and so count the follower as eligible.
#[test]
fn commits_wait_for_a_follower_until_the_metadata_have_the_smaller_isr() {
    let mut world = World::new(&[ONE, TWO]);
    world.fetch(TWO, 10);
    world.append(5);
    world.now += 2 * LAG;
    let proposal = world.shrink().unwrap();
    world.answer(&proposal);
    assert_eq!(world.advance(), 10);
    world.accept(&proposal);
    assert_eq!(world.advance(), 15);
}
