//! The healer looks at a cluster once a second, and the controller starts its moves.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::healing::HealingSettings;
use ottla_metadata::record::ConfigRecord;
use ottla_protocol::declared::ottla_disks::{OttlaDisksRequest, ReportedDisk, ReportedReplica};
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::{AlterPartitionReassignmentsRequest, TopicName};
use ottla_telemetry::problem::Kind;

use super::*;
use crate::healing::{Healer, Outcome, View};

const DEAD_AFTER: u64 = 60;
/// The default of `log.segment.delete.delay.ms`, and the time to report that.
const FULL_AFTER: u64 = 75;

/// Five brokers with disks of 1,000 bytes.
struct Watched {
    cluster: Cluster,
    healer: Healer,
    now: Duration,
    /// The size of each partition of topic `t`.
    sizes: Vec<i64>,
    /// Changes the report of a broker.
    edit: fn(&mut OttlaDisksRequest),
    silent_voters: Vec<BrokerId>,
}

impl Watched {
    fn new(partitions: &[&[i32]]) -> Self {
        let placed = Vec::from_iter(partitions.iter().map(|it| (*it, *it, it[0])));
        let mut cluster = Cluster::new();
        (2..=5).for_each(|id| _ = cluster.start(id, -1));
        cluster.add_topic(&placed);
        // Brokers only lead replicas in directories that they have.
        let topic = cluster.topic("t");
        let records = topic.partitions().map(|(index, it)| {
            let directories = it
                .replicas
                .iter()
                .map(|id| cluster.decide(|it| it.default_directory(*id)));
            PartitionRecord {
                directories: directories.collect(),
                ..it.to_record(topic.id(), index)
            }
            .into()
        });
        cluster.apply(Decision {
            records: records.collect(),
            response: (),
        });
        let mut watched = Self {
            cluster,
            healer: Healer::default(),
            now: Duration::ZERO,
            sizes: vec![10; partitions.len()],
            edit: |_| {},
            silent_voters: Vec::new(),
        };
        watched.set("ottla.heal.dead.broker.ms", "60000");
        watched.set("ottla.heal.full.disk.percent", "85");
        watched
    }

    fn set(&mut self, name: &str, value: &str) {
        let record = ConfigRecord {
            resource_type: 4,
            resource_name: String::new(),
            name: name.to_owned(),
            value: Some(value.to_owned()),
        };
        (self.cluster).apply(Decision {
            records: vec![record.into()],
            response: (),
        });
    }

    fn fence(&mut self, id: i32) {
        self.cluster.run(|it| it.fence_broker(BrokerId(id)));
    }

    /// An operator's reassignment, or with `None` the end of a running one.
    fn reassign(&mut self, index: i32, replicas: Option<&[i32]>) {
        let replicas = replicas.map(|it| it.iter().copied().map(messages::BrokerId).collect());
        let partition = ReassignablePartition::default()
            .with_partition_index(index)
            .with_replicas(replicas);
        let topic = ReassignableTopic::default()
            .with_name(TopicName(text("t")))
            .with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let response = self.run(|it| it.alter_partition_reassignments(&request));
        assert_eq!(response.responses[0].partitions[0].error_code, 0);
    }

    /// Applies a decision, and shows its records to the healer.
    fn run<R>(&mut self, decide: impl FnOnce(&Controller<'_>) -> Decision<R>) -> R {
        let decision = self.cluster.decide(decide);
        let next_look = self.now + Duration::from_secs(1);
        for record in &decision.records {
            self.healer
                .history
                .replay(record, Duration::ZERO, next_look);
        }
        self.cluster.apply(decision)
    }

    fn report(&self, id: BrokerId) -> OttlaDisksRequest {
        let topic = self.cluster.topic("t");
        let held = topic.partitions().filter(|(_, it)| it.isr.contains(&id));
        let replicas = held.map(|(partition, _)| ReportedReplica {
            topic_id: topic.id(),
            partition,
            bytes: self.sizes[partition.0 as usize],
            is_intact: true,
        });
        let replicas: Vec<_> = replicas.collect();
        let fenced = self
            .cluster
            .image
            .cluster
            .brokers()
            .filter(|it| it.record().fenced);
        let mut report = OttlaDisksRequest {
            broker_id: id,
            disks: vec![ReportedDisk {
                total: 1000,
                free: 1000 - replicas.iter().map(|it| it.bytes).sum::<i64>(),
                replicas,
                ..ReportedDisk::default()
            }],
            unreached: fenced.map(|it| it.id()).collect(),
            ..OttlaDisksRequest::default()
        };
        (self.edit)(&mut report);
        report
    }

    fn look(&mut self) -> Outcome {
        self.now += Duration::from_secs(1);
        let image = Arc::new(self.cluster.image.clone());
        let running = image.cluster.brokers().filter(|it| !it.record().fenced);
        let reports =
            BTreeMap::from_iter(running.map(|it| (it.id(), Arc::new(self.report(it.id())))));
        let view = View {
            image: &image,
            config: &self.cluster.config,
            reports: &reports,
            heard: &[],
            silent_voters: &self.silent_voters,
            now: self.now,
        };
        (self.healer).look(
            &view,
            HealingSettings::from_layers(&image.configs.layers(view.config, &())),
        )
    }

    /// Lets time pass, and returns the number of moves that have begun, and the reasons that block healing at the end.
    fn pass(&mut self, seconds: u64) -> (usize, String) {
        let mut started = 0;
        let mut blocked = String::new();
        for _ in 0..seconds {
            let outcome = self.look();
            started += self.run(|it| it.start_replacements(&outcome.moves));
            let problems = outcome
                .problems
                .iter()
                .filter(|it| it.kind == Kind::HealingBlocked);
            blocked = Vec::from_iter(problems.map(|it| it.line())).join("; ");
        }
        (started, blocked)
    }

    fn assert_blocked(&mut self, reason: &str) {
        let (started, blocked) = self.pass(100);
        assert!(
            started == 0 && blocked.contains(reason),
            "{started}: {blocked}"
        );
    }

    fn replicas(&self, index: i32) -> Vec<i32> {
        (self.cluster.partition("t", index).replicas.iter())
            .map(|it| it.0)
            .collect()
    }
}

#[test]
fn the_replicas_of_a_dead_broker_move_after_the_set_time_and_it_keeps_them_until_then() {
    let mut watched = Watched::new(&[&[1, 2, 3], &[3, 1, 2], &[1, 2, 4]]);
    watched.fence(3);
    assert_eq!(watched.pass(DEAD_AFTER), (0, String::new()));
    assert_eq!(watched.pass(1), (2, String::new()));
    assert_eq!(
        [0, 1, 2].map(|it| watched.replicas(it)),
        [vec![1, 2, 5, 3], vec![4, 1, 2, 3], vec![1, 2, 4]]
    );
    assert_eq!(watched.pass(100), (0, String::new()));
    assert!(
        watched
            .pass(30)
            .1
            .contains("no closer to their end: 2 partitions still lack 20 B")
    );
}

#[test]
fn a_return_a_new_controller_a_pause_and_a_cancelled_move_each_start_the_clock_again() {
    let interruptions: [fn(&mut Watched); 5] = [
        |it| {
            it.cluster.start(3, -1);
            it.fence(3);
        },
        |it| it.healer.reset(),
        |it| it.now += Duration::from_secs(20),
        |it| {
            it.set("ottla.heal.paused", "true");
            assert_eq!(it.pass(100).0, 0);
            it.set("ottla.heal.paused", "false");
        },
        |it| {
            assert_eq!(it.pass(20).0, 1);
            it.reassign(0, None);
        },
    ];
    for interrupt in interruptions {
        let mut watched = Watched::new(&[&[1, 2, 3]]);
        watched.fence(3);
        watched.pass(DEAD_AFTER - 5);
        interrupt(&mut watched);
        assert_eq!((watched.pass(DEAD_AFTER).0, watched.pass(1).0), (0, 1));
    }
}

#[test]
fn nothing_moves_while_the_network_is_the_likelier_cause() {
    let mut watched = Watched::new(&[&[1, 2, 3], &[1, 2, 4]]);
    watched.fence(3);
    watched.edit = |it| {
        it.reached
            .extend((it.broker_id.0 == 5).then_some(BrokerId(3)))
    };
    watched.assert_blocked("broker 3 is fenced, but still runs");
    watched.edit = |_| {};
    watched.silent_voters = vec![BrokerId(100)];
    watched.assert_blocked("the nodes 3, 100 are missing at once");
    watched.silent_voters.clear();
    watched.fence(4);
    watched.assert_blocked("the nodes 3, 4 are missing at once");
    watched.cluster.start(4, -1);
    assert_eq!((watched.pass(DEAD_AFTER).0, watched.pass(1).0), (0, 1));
}

#[test]
fn a_broker_that_was_emptied_earlier_does_not_count_as_missing() {
    let mut watched = Watched::new(&[&[1, 2, 3]]);
    watched.fence(3);
    watched.fence(4);
    watched.silent_voters = vec![BrokerId(4)];
    assert_eq!(watched.pass(DEAD_AFTER + 1).0, 1);
    assert_eq!(watched.replicas(0), [1, 2, 5, 3]);
}

#[test]
fn a_dead_broker_keeps_what_may_be_the_only_good_copy() {
    let mut watched = Watched::new(&[&[3], &[3, 1], &[3, 2]]);
    watched.edit = |it| match it.broker_id.0 {
        1 => it.disks[0].replicas[0].is_intact = false,
        2 => it.disks.clear(),
        _ => {}
    };
    watched.fence(3);
    for reason in [
        "have no leader: t-0",
        "are damaged: t-1",
        "do not report their disks: t-2",
    ] {
        watched.assert_blocked(reason);
    }
}

#[test]
fn an_operators_move_that_begins_after_the_look_is_planned_for_again() {
    let mut watched = Watched::new(&[&[1, 2, 3]]);
    watched.fence(3);
    watched.pass(DEAD_AFTER);
    let planned = watched.look().moves;
    watched.reassign(0, Some(&[1, 4, 3]));
    assert_eq!(
        (
            planned.len(),
            watched.cluster.run(|it| it.start_replacements(&planned))
        ),
        (1, 0)
    );
    // Only the dead broker is replaced in its target.
    assert_eq!(watched.pass(10), (1, String::new()));
    let replicas = watched.replicas(0);
    assert!(
        replicas.starts_with(&[1, 4]) && replicas[2] != 3,
        "{replicas:?}"
    );
}

#[test]
fn a_move_that_waits_for_a_dead_broker_gets_another_target() {
    let mut watched = Watched::new(&[&[1], &[1, 2, 4]]);
    watched.edit = |it| it.disks[0].is_cordoned = [1, 2, 4].contains(&it.broker_id.0);
    watched.reassign(0, Some(&[3]));
    watched.reassign(1, Some(&[1, 2, 3]));
    watched.fence(3);
    assert_eq!(watched.pass(DEAD_AFTER + 10), (2, String::new()));
    assert_eq!(
        [0, 1].map(|it| watched.replicas(it)),
        [vec![5, 1], vec![1, 2, 5, 4]]
    );
    for index in 0..2 {
        let partition = watched.cluster.partition("t", index);
        assert_eq!(partition.adding_replicas, [BrokerId(5)]);
        assert_eq!(partition.leader, BrokerId(1));
    }
}

#[test]
fn the_most_endangered_partitions_go_first_and_running_moves_count_against_the_room() {
    let mut partitions: Vec<&[i32]> = vec![&[1, 2, 3]; 30];
    partitions.push(&[1, 3]);
    let mut watched = Watched::new(&partitions);
    watched.sizes.fill(25);
    // Broker 4 has room for twelve of them, and broker 5 for none.
    watched.edit = |it| it.disks[0].free = [0, 500, 100, 0, 500, 100][it.broker_id.0 as usize];
    watched.set("ottla.heal.full.disk.percent", "0");
    watched.fence(3);
    let (started, blocked) = watched.pass(100);
    assert!(
        started == 12 && blocked.contains("no other disk has room"),
        "{started}: {blocked}"
    );
    assert_eq!(watched.replicas(30), [1, 4, 3]);
}

#[test]
fn a_full_disk_gives_away_little_more_than_it_must() {
    let mut watched = Watched::new(&[&[1], &[1], &[1], &[1], &[1]]);
    watched.sizes = vec![500, 250, 70, 40, 30];
    assert_eq!(watched.pass(FULL_AFTER).0, 0);
    assert_eq!(watched.pass(100), (2, String::new()));
    let moving = [0, 1, 2, 3, 4].map(|it| watched.cluster.partition("t", it).is_reassigning());
    assert_eq!(moving, [false, false, true, false, true]);
}

#[test]
fn the_files_of_a_move_that_ends_between_two_looks_get_their_time_to_be_deleted() {
    let mut watched = Watched::new(&[&[1], &[1], &[1]]);
    watched.sizes = vec![400, 300, 200];
    assert_eq!(watched.pass(FULL_AFTER + 1).0, 1);
    let completed = ottla_metadata::record::PartitionChangeRecord {
        topic_id: watched.cluster.topic("t").id(),
        partition_id: PartitionIndex(2),
        leader: BrokerId(watched.replicas(2)[0]),
        isr: Some(vec![BrokerId(watched.replicas(2)[0])]),
        adding_replicas: Some(Vec::new()),
        removing_replicas: Some(Vec::new()),
        replicas: Some(vec![BrokerId(watched.replicas(2)[0])]),
        directories: Some(watched.cluster.partition("t", 2).directories[..1].to_vec()),
        ..Default::default()
    };
    watched.run(|_| Decision {
        records: vec![completed.into()],
        response: (),
    });
    watched.edit = |it| it.disks[0].free -= if it.broker_id.0 == 1 { 200 } else { 0 };
    assert_eq!(watched.pass(FULL_AFTER - 1).0, 0);
}

#[test]
fn a_full_disk_is_left_alone_if_moves_would_not_help_or_undo_an_operators() {
    let mut watched = Watched::new(&[&[1, 2]]);
    watched.edit = |it| it.disks[0].free -= if it.broker_id.0 == 1 { 900 } else { 0 };
    watched.assert_blocked("other files fill it");

    let mut watched = Watched::new(&[&[2]]);
    watched.pass(1);
    watched.reassign(0, Some(&[2, 1]));
    watched.pass(1);
    let topic_id = watched.cluster.topic("t").id();
    let isr = vec![BrokerId(2), BrokerId(1)];
    let completed = ottla_metadata::record::PartitionChangeRecord {
        topic_id,
        partition_id: PartitionIndex(0),
        isr: Some(isr),
        adding_replicas: Some(Vec::new()),
        ..Default::default()
    };
    (watched.cluster).apply(Decision {
        records: vec![completed.into()],
        response: (),
    });
    watched.sizes = vec![300];
    watched.edit = |it| it.disks[0].free -= if it.broker_id.0 == 1 { 600 } else { 0 };
    watched.assert_blocked("moved there within the last day: t-0");
}

#[test]
fn a_demoted_broker_gets_a_replica_but_comes_last() {
    let mut watched = Watched::new(&[&[3, 1, 2, 5]]);
    watched.set("ottla.demoted.brokers", "4");
    watched.fence(3);
    watched.pass(DEAD_AFTER + 1);
    assert_eq!(watched.replicas(0), [1, 2, 5, 4, 3]);
    let placed = watched
        .cluster
        .decide(|it| it.place_replicas(20, 3))
        .unwrap();
    assert!(placed.iter().all(|it| it.leader != BrokerId(4)));
}

#[test]
fn a_demoted_broker_comes_last_after_a_cancelled_move() {
    let mut watched = Watched::new(&[&[1, 2, 3]]);
    watched.reassign(0, Some(&[1, 2, 4]));
    watched.set("ottla.demoted.brokers", "1");
    watched.reassign(0, None);
    assert_eq!(watched.replicas(0), [2, 3, 1]);
}
