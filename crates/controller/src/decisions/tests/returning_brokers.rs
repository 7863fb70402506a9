//! Brokers of Ottla, which send signs of life and report their logs, fail and return with all kinds of disks.

use std::time::Duration;

use ottla_metadata::features::FLUSH_FEATURE;
use ottla_metadata::features::LIVENESS_INTERVAL;
use ottla_metadata::features::MAJORITY_FEATURE;
use ottla_metadata::features::PRESENCE_FEATURE;
use ottla_metadata::image::ConfigResourceType;
use ottla_metadata::record::{ConfigRecord, NO_LEADER, PartitionChangeRecord};
use ottla_protocol::declared::ottla_presence::{
    INCOMPLETE, OttlaEpochStart, OttlaReplicaLog, RESTARTED, UNINTERRUPTED, UNSYNCED,
};
use ottla_protocol::ids::LeaderEpoch;
use ottla_protocol::messages::ElectLeadersRequest;

use super::world::{SESSION, TOPIC, address};
use super::*;
use crate::decisions::fencing::Failure;

/// The log end offset of a replica with all records.
const END: i64 = 100;
const ORDERS: [[i32; 3]; 6] = [
    [1, 2, 3],
    [1, 3, 2],
    [2, 1, 3],
    [2, 3, 1],
    [3, 1, 2],
    [3, 2, 1],
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disk {
    Intact,
    Empty,
    Older,
    Absent,
}

/// What a process reports of its replica.
struct Log {
    history: i8,
    end: i64,
    /// False once all records are deleted.
    has_epoch: bool,
}

/// A controller, and three brokers with a replica each of one partition.
type World = super::world::World<Log>;

impl World {
    fn new(has_elr: bool, min_isr: u8, features: &[&'static str]) -> Self {
        let mut world = Self::without_brokers(has_elr, features);
        (1..=3).for_each(|broker| world.start(broker, Disk::Intact));
        world.pass(1000);
        (world.processes.iter_mut().flatten()).for_each(|it| it.state.history = UNINTERRUPTED);
        let replicas: Vec<_> = (1..=3).map(BrokerId).collect();
        let directories = (201..=203).map(Uuid::from_u128).collect();
        let partition = PartitionRegistration::new(replicas.clone(), directories, replicas);
        let (name, topic_id) = ("t".to_owned(), TOPIC);
        world.append(TopicRecord { name, topic_id }.into());
        world.append(partition.to_record(TOPIC, PartitionIndex(0)).into());
        world.configure("min.insync.replicas", &min_isr.to_string());
        world
    }

    fn flushing() -> Self {
        Self::new(true, 2, &[PRESENCE_FEATURE, FLUSH_FEATURE])
    }

    fn configure(&mut self, name: &str, value: &str) {
        let record = ConfigRecord {
            resource_type: ConfigResourceType::TOPIC.0,
            resource_name: "t".to_owned(),
            name: name.to_owned(),
            value: Some(value.to_owned()),
        };
        self.append(record.into());
    }

    fn partition(&self) -> &PartitionRegistration {
        self.cluster.partition("t", 0)
    }

    fn start(&mut self, broker: i32, disk: Disk) {
        let mut directory = Uuid::from_u128(200 + broker as u128);
        let (history, end) = match disk {
            Disk::Absent => return,
            Disk::Intact => (RESTARTED, END),
            Disk::Older => (RESTARTED, END / 2),
            Disk::Empty => {
                directory = Uuid::from_u128(300 + broker as u128);
                (INCOMPLETE, 0)
            }
        };
        let log = Log {
            history,
            end,
            has_epoch: end > 0,
        };
        self.launch(broker, vec![directory], -1, log);
    }

    /// All brokers and controllers crash, and a controller becomes active again.
    fn crash(&mut self) {
        self.processes = Default::default();
        self.fail_over();
    }

    fn pass(&mut self, ms: u128) {
        for _ in 0..ms / LIVENESS_INTERVAL.as_millis() {
            self.time += LIVENESS_INTERVAL;
            (1..=3).for_each(|broker| self.work(broker));
            self.fence_and_elect();
        }
    }

    /// A broker reports its log to the controller, and then its directory.
    fn work(&mut self, broker: i32) {
        let process = self.processes[broker as usize].as_ref();
        let Some(process) = process.filter(|it| !it.is_paused) else {
            return;
        };
        let partition = self
            .cluster
            .image
            .topics
            .partition(TOPIC, PartitionIndex(0));
        let partition = partition.filter(|_| process.epoch.is_some()).cloned();
        let leaderless = partition.as_ref().filter(|it| !it.has_leader());
        let log = leaderless.map(|partition| OttlaReplicaLog {
            topic_id: TOPIC,
            partition: PartitionIndex(0),
            leader_epoch: partition.leader_epoch,
            history: process.state.history,
            end_offset: Offset(process.state.end),
            high_watermark: Offset(0),
            epochs: Vec::from_iter(process.state.has_epoch.then_some(OttlaEpochStart {
                epoch: LeaderEpoch(0),
                start_offset: Offset(0),
            })),
        });
        let own = process.request.log_dirs[0];
        self.contact_controller(broker, log);
        let directories = partition.map(|it| it.directories);
        if let Some(mut directories) = directories.filter(|named| !named.contains(&own)) {
            directories[broker as usize - 1] = own;
            let assigned = PartitionChangeRecord {
                topic_id: TOPIC,
                partition_id: PartitionIndex(0),
                directories: Some(directories),
                ..Default::default()
            };
            self.append(assigned.into());
            self.cluster.run(|it| it.elect_preferred_leaders(&[]));
        }
    }

    /// An operator asks for unclean elections.
    fn elect_on_request(&mut self) {
        let request = ElectLeadersRequest::default()
            .with_election_type(1)
            .with_topic_partitions(None);
        (self.cluster).run(|it| it.elect_leaders(&request, Some(&self.heartbeats)));
    }

    /// The disk of the leader, unless there is none or it has not been fenced yet.
    fn leading(&self, disks: [Disk; 3]) -> Option<Disk> {
        let leader = usize::try_from(self.partition().leader.0).ok()?;
        self.processes[leader].as_ref()?.epoch?;
        Some(disks[leader - 1])
    }
}

fn all_disks() -> impl Iterator<Item = [Disk; 3]> {
    let kinds = [Disk::Intact, Disk::Empty, Disk::Older, Disk::Absent];
    (0..64).map(move |number: usize| [0, 2, 4].map(|shift| kinds[(number >> shift) & 3]))
}

#[test]
fn among_brokers_that_return_together_the_one_with_most_records_leads() {
    for (disks, order) in all_disks().flat_map(|disks| ORDERS.map(|order| (disks, order))) {
        for min_isr in [1, 2] {
            let mut world = World::new(true, min_isr, &[PRESENCE_FEATURE, FLUSH_FEATURE]);
            world.crash();
            for broker in order {
                world.start(broker, disks[broker as usize - 1]);
                world.pass(500);
            }
            world.pass(6000);
            let best = [Disk::Intact, Disk::Older].into_iter();
            let expected = (best.clone().find(|kind| disks.contains(kind)))
                .or((disks == [Disk::Empty; 3]).then_some(Disk::Empty));
            assert_eq!(world.leading(disks), expected, "{disks:?} {order:?}");
        }
    }
}

#[test]
fn an_empty_disk_waits_for_all_others_however_late_they_are() {
    let features = [PRESENCE_FEATURE, FLUSH_FEATURE];
    for (disks, order) in all_disks().flat_map(|disks| ORDERS.map(|order| (disks, order))) {
        let variants = [(true, 2, false), (true, 1, true), (false, 2, false)];
        for (has_elr, count, is_unclean) in variants
            .into_iter()
            .filter(|_| disks.contains(&Disk::Empty))
        {
            let mut world = World::new(has_elr, 2, &features[..count]);
            world.configure("unclean.leader.election.enable", &is_unclean.to_string());
            world.crash();
            for broker in order {
                world.start(broker, disks[broker as usize - 1]);
                world.pass(5000);
                let is_wrong = world.leading(disks) == Some(Disk::Empty);
                assert!(
                    !is_wrong || disks == [Disk::Empty; 3],
                    "{disks:?} {order:?}"
                );
            }
            let are_all_back = !disks.contains(&Disk::Absent);
            assert!(!are_all_back || world.leading(disks).is_some(), "{disks:?}");
        }
    }
}

#[test]
fn a_replica_that_left_the_isr_first_leads_if_the_eligible_one_is_older() {
    let mut world = World::flushing();
    for broker in 1..=3 {
        world.kill(broker);
        world.pass(1000);
    }
    assert_eq!(world.partition().eligible_leader_replicas.len(), 2);
    world.start(2, Disk::Older);
    world.start(1, Disk::Intact);
    world.pass(3000);
    let partition = world.partition();
    assert_eq!(partition.leader, BrokerId(1));
    assert_eq!(partition.eligible_leader_replicas, [BrokerId(3)]);
    assert_eq!(partition.leader_recovery_state, Default::default());
}

#[test]
fn a_replica_that_is_not_eligible_leads_only_on_request_and_then_before_an_empty_one() {
    let mut world = World::flushing();
    for broker in [2, 1, 3] {
        world.kill(broker);
        world.pass(1000);
    }
    world.start(1, Disk::Empty);
    world.start(2, Disk::Older);
    world.pass(30_000);
    assert_eq!(world.partition().leader, NO_LEADER);
    world.elect_on_request();
    assert_eq!(world.partition().leader, BrokerId(2));
}

/// All have crashed while their disks could be late.
fn after_a_power_cut() -> World {
    let mut world = World::new(
        true,
        2,
        &[PRESENCE_FEATURE, FLUSH_FEATURE, MAJORITY_FEATURE],
    );
    world.crash();
    world.start(3, Disk::Older);
    world.process(3).state.history = UNSYNCED;
    world.pass(30_000);
    assert_eq!(world.partition().leader, NO_LEADER);
    world
}

#[test]
fn a_replica_that_may_lack_records_leads_without_a_witness_only_uncleanly() {
    let by_config = |world: &mut World| world.configure("unclean.leader.election.enable", "true");
    let as_the_last_one = |world: &mut World| {
        [1, 2]
            .into_iter()
            .for_each(|id| world.start(id, Disk::Empty))
    };
    for allow in [World::elect_on_request, by_config, as_the_last_one] {
        let mut world = after_a_power_cut();
        allow(&mut world);
        world.pass(3000);
        let partition = world.partition();
        assert_eq!(partition.leader, BrokerId(3));
        assert_ne!(partition.leader_recovery_state, Default::default());
    }
}

#[test]
fn a_log_whose_records_are_all_deleted_leads_before_a_shorter_one_and_after_a_longer_one() {
    for (end, leader) in [(END, 1), (END / 2 - 1, 3)] {
        let mut world = after_a_power_cut();
        world.start(1, Disk::Intact);
        let emptied = &mut world.process(1).state;
        (emptied.history, emptied.end, emptied.has_epoch) = (UNSYNCED, end, false);
        world.pass(3000);
        let partition = world.partition();
        assert_eq!(partition.leader, BrokerId(leader));
        let shorter = BrokerId(4 - leader);
        assert!(!partition.eligible_leader_replicas.contains(&shorter));
    }
}

#[test]
fn a_broker_that_crashes_and_returns_with_an_earlier_release_is_not_eligible() {
    let mut world = after_a_power_cut();
    world.features.pop();
    world.start(1, Disk::Older);
    world.pass(3000);
    assert!(
        !world
            .partition()
            .eligible_leader_replicas
            .contains(&BrokerId(1))
    );
    assert_ne!(world.partition().leader, NO_LEADER, "but it is a witness");
}

#[test]
fn the_empty_disk_of_a_broker_that_reports_nothing_does_not_lead_either() {
    for empty in 0..3 {
        let (mut world, mut disks) = (World::new(true, 2, &[]), [Disk::Intact; 3]);
        disks[empty] = Disk::Empty;
        world.crash();
        (1..=3).for_each(|broker| world.start(broker, disks[broker as usize - 1]));
        world.pass(12_000);
        assert_eq!(world.leading(disks), Some(Disk::Intact), "{disks:?}");
    }
}

#[test]
fn evidence_fences_a_broker_before_its_session_has_expired() {
    let mut world = World::flushing();
    world.process(2).is_paused = true;
    world.pass(2500);
    world.process(2).is_paused = false;
    // A connection that is replaced at once is no evidence either.
    world.heartbeats.connection_closed(address(3), world.time);
    world.pass(5000);
    assert_eq!(world.fenced, []);
    world.kill(1);
    world.pass(500);
    assert_eq!(world.fenced, [(BrokerId(1), Failure::Closed)]);
    assert_eq!(world.partition().leader, BrokerId(2));
    world.process(2).is_paused = true;
    world.pass(3000);
    assert_eq!(world.fenced[1..], [(BrokerId(2), Failure::Silent)]);
}

#[test]
fn the_session_timeout_counts_if_it_is_set_or_the_broker_is_not_ours() {
    let mut set = World::flushing();
    set.heartbeats = BrokerHeartbeatManager::new(SESSION);
    (set.heartbeats).activate(&set.cluster.image.cluster, set.time);
    for mut world in [set, World::new(true, 2, &[])] {
        world.pass(1000);
        world.kill(1);
        world.pass(SESSION.as_millis());
        assert_eq!(world.fenced, []);
        world.pass(250);
        assert_eq!(world.fenced, [(BrokerId(1), Failure::SessionExpired)]);
    }
}

#[test]
fn a_controller_that_was_paused_itself_listens_before_it_judges() {
    let mut world = World::flushing();
    world.time += Duration::from_secs(5);
    assert!(!(world.heartbeats).has_failed_brokers(&world.cluster.image.cluster, world.time));
    world.pass(5000);
    assert_eq!(world.fenced, []);
}

#[test]
fn the_next_process_is_let_in_at_once_but_a_copy_is_not() {
    let mut world = World::flushing();
    let (copy, now) = (world.process(1).request.clone(), world.time);
    let copy = copy.with_incarnation_id(Uuid::from_u128(9));
    assert!(!(world.cluster).decide(|it| it.note_successor(&copy, &world.heartbeats, now)));
    world.crash();
    (1..=3).for_each(|broker| world.start(broker, Disk::Intact));
    world.pass(1000);
    let restarted = [1, 2, 3].map(|id| (BrokerId(id), Failure::Restarted));
    assert_eq!(world.fenced, restarted);
    assert_eq!(world.leading([Disk::Intact; 3]), Some(Disk::Intact));
}

#[test]
fn a_broker_that_keeps_failing_is_on_probation() {
    let heartbeats = BrokerHeartbeatManager::new(SESSION).fencing_early(true);
    let seconds = Duration::from_secs;
    for at in [10, 20] {
        heartbeats.note_failure(BrokerId(1), seconds(at));
        heartbeats.note_failure(BrokerId(2), seconds(at));
    }
    assert_eq!(heartbeats.on_probation(seconds(21)), []);
    heartbeats.note_failure(BrokerId(2), seconds(60));
    assert_eq!(heartbeats.on_probation(seconds(89)), [BrokerId(2)]);
    assert_eq!(heartbeats.on_probation(seconds(90)), []);
}
