//! Chosen histories on a network without faults: full disks, failed logs, power cuts.

use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use ottla_config::topic_name::OFFSETS_TOPIC;
use ottla_partition::Partition;
use ottla_partition::testing::batch;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, Offset, ProducerEpoch, ProducerId};
use ottla_protocol::record::EndTxnMarker;
use ottla_runtime::clock::Clock;
use ottla_storage::{AppendOrigin, Fs};

use super::{BROKERS, Message, Simulation};
use crate::replica::tests::checker::content;
use crate::replica::tests::metadata::{Metadata, TOPIC};
use crate::replica::tests::node::Setup;

const ONE: BrokerId = BROKERS[0];
const TWO: BrokerId = BROKERS[1];
const THREE: BrokerId = BROKERS[2];
const FIRST_SEGMENT: &str = "/data/t-0/00000000000000000000.log";

impl Simulation {
    /// Broker 1 leads, `min.insync.replicas` is 2, and all have three records.
    fn calm() -> Self {
        let setup = Setup {
            flushes: true,
            holds_flushes: false,
            has_journal: false,
        };
        let mut cluster = Self::start(0, Metadata::new(&BROKERS, 2), setup);
        cluster.is_healing = true;
        (0..3).for_each(|_| cluster.write().unwrap());
        cluster.until("all have the records", Self::is_settled);
        cluster
    }

    fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        for _ in 0..300 {
            if holds(self) {
                return;
            }
            self.round();
        }
        panic!("not within a minute: {what}");
    }

    fn replica_of(&self, id: BrokerId, topic: &str) -> Arc<Partition> {
        let topic = self.running(id).unwrap().manager.topic(topic).unwrap();
        Arc::clone(topic.partitions().next().unwrap())
    }

    fn replica(&self, id: BrokerId) -> Arc<Partition> {
        self.replica_of(id, TOPIC)
    }

    fn leader(&self) -> BrokerId {
        self.metadata.partition().leader
    }

    fn isr(&self) -> &[BrokerId] {
        &self.metadata.partition().isr
    }

    /// Send a record with acks=all to the leader, which has it on disk afterwards.
    fn write(&mut self) -> Result<(), ResponseError> {
        let partition = self.replica(self.leader());
        let produced = partition.produce(self.record(b"v"), None, true, self.clock.now());
        let records = produced.map_err(|error| error.code())?.commit_upto.unwrap();
        partition.commit_soon(records);
        while !partition.is_flushed(records.upto) {
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    /// Write a record, and wait for its commit for less than `replica.lag.time.max.ms`.
    fn write_and_commit(&mut self) {
        let began = self.clock.monotonic();
        self.until("the leader knows its role", |cluster| {
            cluster.replica(cluster.leader()).assignment().is_leader()
        });
        self.write().unwrap();
        let leader = self.replica(self.leader());
        let end = leader.reader().log_end_offset();
        self.until("a commit", |_| leader.offsets().high_watermark == end);
        assert!(self.clock.monotonic() - began < Duration::from_secs(10));
    }

    fn set_full(&mut self, brokers: &[BrokerId], is_full: bool) {
        brokers.iter().for_each(|id| self.set_disk(*id, is_full));
    }

    /// Both followers have refused the fourth record.
    fn with_full_followers() -> Self {
        let mut cluster = Self::calm();
        cluster.set_full(&[TWO, THREE], true);
        cluster.write().unwrap();
        cluster.until("the followers leave", |cluster| cluster.isr() == [ONE]);
        (0..5).for_each(|_| cluster.round());
        assert_eq!(cluster.write(), Err(ResponseError::NotEnoughReplicas));
        cluster
    }

    /// Kill a broker, with a bad sector in the part of its log that the next start has to read.
    fn kill_with_bad_sector(&mut self, id: BrokerId) {
        let disk = &self.running(id).unwrap().disk;
        disk.set_bad_byte(Path::new(FIRST_SEGMENT), Some(0))
            .unwrap();
        self.is_damaged = true;
        self.kill(id);
    }

    fn strays(&self, id: BrokerId) -> Vec<String> {
        let mut names = self.names(id, "/data");
        names.retain(|name| name.ends_with("-stray"));
        names
    }

    /// The names in a directory of a broker.
    fn names(&self, id: BrokerId, dir: &str) -> Vec<String> {
        let entries = self.running(id).unwrap().disk.list(Path::new(dir)).unwrap();
        entries.into_iter().map(|entry| entry.name).collect()
    }

    /// Add a topic that broker 1 leads.
    fn add_topic(&mut self, name: &str, partitions: i32) {
        self.metadata.add_topic(name, partitions);
        (0..20).for_each(|_| self.round());
    }

    /// Fetch for a follower, and return the response that is on its way.
    fn fetch_once(&mut self, follower: BrokerId) -> Message {
        self.send(follower);
        self.deliver();
        assert_eq!(self.network.len(), 1);
        self.network.remove(0)
    }
}

#[test]
fn a_leader_on_a_full_disk_gives_way_and_comes_back() {
    let mut cluster = Simulation::calm();
    // The followers get this one before it leaves: its producer takes it for stored.
    let (leader, now) = (cluster.replica(ONE), cluster.clock.now());
    leader.produce(batch(), None, false, now).unwrap();
    cluster.set_full(&[ONE], true);
    assert_eq!(cluster.write(), Err(ResponseError::KafkaStorageError));
    cluster.check_disk(ONE);
    assert_eq!(cluster.leader(), ONE);
    cluster.until("another leader", |cluster| cluster.leader() != ONE);
    assert_eq!(cluster.replica(TWO).reader().log_end_offset(), Offset(4));
    // It is in sync as long as nothing is written, and must not hold up commits afterwards.
    cluster.until("it follows", |cluster| cluster.isr().len() == 3);
    (0..3).for_each(|_| cluster.write_and_commit());
    assert_eq!(cluster.isr(), [TWO, THREE]);

    cluster.set_full(&[ONE], false);
    cluster.until("it is back", Simulation::is_settled);
    cluster.metadata.elect_preferred();
    cluster.write_and_commit();
    assert_eq!(cluster.leader(), ONE);
}

#[test]
fn when_all_disks_are_full_the_leadership_comes_to_rest() {
    let mut cluster = Simulation::calm();
    cluster.set_full(&BROKERS, true);
    let mut refuse = |rounds| {
        for _ in 0..rounds {
            assert!(cluster.write().is_err());
            cluster.round();
        }
        cluster.metadata.records.len()
    };
    assert_eq!(refuse(40), refuse(150), "the metadata still change");
    assert_eq!((cluster.leader(), cluster.isr().len()), (THREE, 3));
    // The first that has space takes over.
    cluster.set_full(&[ONE], false);
    cluster.until("1 leads", |cluster| cluster.leader() == ONE);
}

#[test]
fn a_leader_whose_log_has_disappeared_gives_way_and_copies_it_again() {
    let mut cluster = Simulation::calm();
    let node = cluster.node(ONE).unwrap();
    node.disk.remove_dir(Path::new("/data/t-0")).unwrap();
    node.manager.checkpoint();
    assert_eq!(cluster.write(), Err(ResponseError::KafkaStorageError));
    cluster.until("another leader", |cluster| cluster.leader() != ONE);
    cluster.write_and_commit();
    cluster.until("it is back", Simulation::is_settled);
    let all = |id| content(&cluster.replica(id), Offset(4));
    assert_eq!(all(ONE), all(TWO));
    assert_eq!(all(ONE).1, Offset(4));
}

#[test]
fn an_unreadable_log_is_kept_and_copied_again_once_there_is_space() {
    let mut cluster = Simulation::calm();
    cluster.kill_with_bad_sector(ONE);
    cluster.until("it has started", |cluster| cluster.running(ONE).is_some());
    let disk = cluster.running(ONE).unwrap().disk.clone();
    for _ in 0..60 {
        disk.set_available(Some(100));
        cluster.round();
    }
    assert_eq!(cluster.isr(), [TWO, THREE]);
    assert!(cluster.strays(ONE).is_empty());

    disk.set_available(None);
    cluster.write_and_commit();
    cluster.until("it is back", Simulation::is_settled);
    let all = |id| content(&cluster.replica(id), Offset(4));
    assert_eq!(all(ONE), all(TWO));
    assert_eq!(all(ONE).1, Offset(4));
    assert_eq!(cluster.strays(ONE).len(), 1);
}

#[test]
fn unreadable_logs_stay_in_place_if_no_replica_is_readable() {
    let mut cluster = Simulation::calm();
    let before = content(&cluster.replica(ONE), Offset(3));
    for id in BROKERS {
        cluster.kill_with_bad_sector(id);
    }
    (0..100).for_each(|_| cluster.round());
    for id in BROKERS {
        assert!(cluster.strays(id).is_empty(), "{id}");
        let disk = &cluster.running(id).unwrap().disk;
        disk.set_bad_byte(Path::new(FIRST_SEGMENT), None).unwrap();
    }
    cluster.until("all are back", Simulation::is_settled);
    assert_eq!(content(&cluster.replica(ONE), Offset(3)), before);
}

#[test]
fn a_failed_log_that_is_still_there_leaves_the_isr_and_is_kept() {
    let mut cluster = Simulation::calm();
    let (dir, aside) = (Path::new("/data/t-0"), Path::new("/data/aside"));
    let node = cluster.node(TWO).unwrap();
    node.disk.rename(dir, aside).unwrap();
    node.manager.checkpoint();
    node.disk.rename(aside, dir).unwrap();
    let files = cluster.names(TWO, "/data/t-0");
    cluster.until("it leaves", |cluster| cluster.isr() == [ONE, THREE]);
    (0..60).for_each(|_| cluster.round());
    assert_eq!(cluster.isr(), [ONE, THREE]);
    assert_eq!(cluster.names(TWO, "/data/t-0"), files);
    cluster.kill(TWO);
    cluster.round();
    cluster.until("it is back after a restart", Simulation::is_settled);
}

#[test]
fn full_followers_delete_records_for_good_and_resume() {
    let mut cluster = Simulation::with_full_followers();
    let leader = cluster.replica(ONE);
    let wanted = [(Arc::clone(&leader), Offset(-1), leader.leader_epoch())];
    let mut deleted = cluster.node(ONE).unwrap().manager.delete_records(&wanted);
    assert_eq!(deleted.remove(0).unwrap(), Offset(3));
    cluster.until("all have deleted", |_| leader.low_watermark() == Offset(3));
    for id in [TWO, THREE] {
        let disk = cluster.node(id).unwrap().disk.crash(0, 0);
        let file = Path::new("/data/log-start-offset-checkpoint");
        let saved = ottla_storage::fs::read_small(&disk, file, 100).unwrap();
        assert_eq!(saved.unwrap(), b"0\n2\nt 0 3\nt## 0 3\n");
        cluster.node(id).unwrap().manager.apply_retention();
        assert_eq!(cluster.replica(id).reader().size(), 0);
    }
    cluster.set_full(&[TWO, THREE], false);
    cluster.until("they are back", Simulation::is_settled);
    cluster.write_and_commit();
}

#[test]
fn a_follower_fetches_on_while_its_log_start_is_checkpointed() {
    let mut cluster = Simulation::calm();
    let (leader, now) = (cluster.replica(ONE), cluster.clock.monotonic());
    let delete = |cluster: &mut Simulation, offset| {
        let wanted = [(Arc::clone(&leader), Offset(offset), leader.leader_epoch())];
        cluster
            .node(ONE)
            .unwrap()
            .manager
            .delete_records(&wanted)
            .remove(0)
            .unwrap();
    };
    let follower = cluster.replica(TWO);
    let reported = || {
        follower
            .position_as_follower(follower.leader_epoch())
            .unwrap()
            .start
    };
    delete(&mut cluster, 1);
    let response = cluster.fetch_once(TWO);
    cluster.receive(response, false);
    let (fetcher, _) = cluster.node(TWO).unwrap().fetchers.get_mut(&ONE).unwrap();
    let slow_checkpoint = fetcher.next_checkpoint(now).unwrap();

    delete(&mut cluster, 2);
    cluster.write_and_commit();
    assert_eq!(cluster.isr().len(), 3);
    assert_eq!(follower.reader().log_start_offset(), Offset(2));
    assert_eq!((reported(), leader.low_watermark()), (Offset(0), Offset(0)));

    slow_checkpoint();
    cluster.round();
    cluster.round();
    assert_eq!((reported(), leader.low_watermark()), (Offset(2), Offset(2)));
}

#[test]
fn log_starts_that_arrive_soon_after_a_checkpoint_wait_for_others() {
    let mut cluster = Simulation::calm();
    let (leader, now) = (cluster.replica(ONE), cluster.clock.monotonic());
    let follower = cluster.replica(TWO);
    let at = |ms| now + Duration::from_millis(ms);
    let delete = |cluster: &mut Simulation, offset| {
        let manager = &cluster.node(ONE).unwrap().manager;
        let wanted = [(Arc::clone(&leader), Offset(offset), leader.leader_epoch())];
        manager.delete_records(&wanted).remove(0).unwrap();
        let response = cluster.fetch_once(TWO);
        cluster.receive(response, false);
    };
    delete(&mut cluster, 1);
    let (fetcher, _) = cluster.node(TWO).unwrap().fetchers.get_mut(&ONE).unwrap();
    fetcher.next_checkpoint(now).unwrap()();
    assert!(fetcher.next_checkpoint(now).is_none() && !follower.has_unsaved_start());

    delete(&mut cluster, 2);
    let (fetcher, _) = cluster.node(TWO).unwrap().fetchers.get_mut(&ONE).unwrap();
    assert!(fetcher.next_checkpoint(at(499)).is_none() && follower.has_unsaved_start());
    assert_eq!(fetcher.next_retry(now), Some(at(500)));
    fetcher.next_checkpoint(at(500)).unwrap()();
    assert!(!follower.has_unsaved_start());
}

#[test]
fn a_follower_whose_start_is_above_the_leaders_end_copies_the_log_again() {
    let mut cluster = Simulation::calm();
    let (leader, follower) = (cluster.replica(ONE), cluster.replica(TWO));
    let end = leader.reader().log_end_offset();
    let wrong = ottla_partition::follower::Truncation::Fully(end.plus(50));
    let manager = &cluster.node(TWO).unwrap().manager;
    manager
        .truncate_follower(&follower, follower.leader_epoch(), wrong)
        .unwrap();
    for _ in 0..100 {
        cluster.clock.advance(Duration::from_millis(100));
        cluster.send(TWO);
        for message in std::mem::take(&mut cluster.network) {
            cluster.receive(message, false);
        }
    }
    assert_eq!(follower.reader().log_start_offset(), Offset(0));
    assert_eq!(follower.reader().log_end_offset(), end);
}

#[test]
fn full_followers_expire_records_and_delete_topics() {
    // The followers hear of the last commit only together with a record that they refuse.
    let mut cluster = Simulation::calm();
    cluster.write().unwrap();
    for id in [TWO, THREE] {
        let response = cluster.fetch_once(id);
        cluster.receive(response, false);
    }
    cluster.set_full(&[TWO, THREE], true);
    cluster.write().unwrap();
    cluster.until("the followers leave", |cluster| cluster.isr() == [ONE]);
    cluster.clock.advance(Duration::from_secs(8 * 86_400));
    (0..10).for_each(|_| cluster.round());
    for id in [TWO, THREE] {
        // The first check begins the grace period.
        cluster.node(id).unwrap().manager.apply_retention();
        cluster.clock.advance(Duration::from_secs(3601));
        cluster.node(id).unwrap().manager.apply_retention();
        let replica = cluster.replica(id);
        assert_eq!(replica.offsets().log_start, Offset(4));
        assert_eq!(replica.reader().size(), 0);
    }

    cluster.metadata.delete_topic();
    cluster.learn(TWO);
    cluster.clock.advance(Duration::from_secs(60));
    cluster.node(TWO).unwrap().manager.delete_files();
    let names = cluster.names(TWO, "/data");
    assert!(
        !names.iter().any(|name| name.starts_with("t-0")),
        "{names:?}"
    );
}

#[test]
fn full_followers_take_group_offsets_and_markers_in_their_reserve() {
    let mut cluster = Simulation::calm();
    cluster.add_topic(OFFSETS_TOPIC, 1);
    cluster.set_full(&[TWO, THREE], true);
    let now = cluster.clock.now();
    let marker = EndTxnMarker {
        committed: false,
        coordinator_epoch: 0,
    };
    let marker = marker.batch(ProducerId(7), ProducerEpoch(0), now).unwrap();
    for (topic, batch) in [(OFFSETS_TOPIC, batch()), (TOPIC, marker)] {
        let leader = cluster.replica_of(ONE, topic);
        let epoch = leader.leader_epoch();
        let appended = leader.append(batch, AppendOrigin::Coordinator, epoch, now);
        let end = appended.unwrap().last_offset.plus(1);
        cluster.until(topic, |_| leader.offsets().high_watermark == end);
        assert!(leader.is_in_sync(TWO) && leader.is_in_sync(THREE));
    }
}

#[test]
fn the_partitions_of_a_response_are_flushed_together_before_the_next_fetch() {
    let mut cluster = Simulation::calm();
    cluster.add_topic("many", 3);
    let topic = cluster.node(ONE).unwrap().manager.topic("many").unwrap();
    for leader in topic.partitions() {
        leader
            .produce(batch(), None, false, cluster.clock.now())
            .unwrap();
    }
    let response = cluster.fetch_once(TWO);
    cluster.receive(response, false);
    // No flush gets anywhere until all three have begun.
    let threads = Arc::new((Mutex::new(Vec::new()), Condvar::new()));
    let seen = Arc::clone(&threads);
    let node = cluster.node(TWO).unwrap();
    node.disk.observe(Box::new(move |_| {
        let (mut ids, own) = (seen.0.lock().unwrap(), std::thread::current().id());
        if !ids.contains(&own) {
            ids.push(own);
            seen.1.notify_all();
            let limit = Duration::from_secs(60);
            let waited = seen.1.wait_timeout_while(ids, limit, |ids| ids.len() < 3);
            assert!(!waited.unwrap().1.timed_out());
        }
    }));
    let topic = node.manager.topic("many").unwrap();
    let reported = || {
        let positions = topic.partitions().map(|replica| {
            let position = replica.position_as_follower(replica.leader_epoch());
            position.map(|position| position.end)
        });
        positions.collect::<Vec<_>>()
    };
    assert_eq!(reported(), [None; 3]);
    node.sync();
    assert_eq!(reported(), [Some(Offset(1)); 3]);
    assert_eq!(threads.0.lock().unwrap().len(), 3);

    cluster.cut_all_power();
    cluster.round();
    let topic = cluster.node(TWO).unwrap().manager.topic("many").unwrap();
    let ends = topic.partitions().map(|one| one.reader().log_end_offset());
    assert_eq!(ends.collect::<Vec<_>>(), [Offset(1); 3]);
}

#[test]
fn records_in_tiered_storage_leave_the_log_of_a_follower_as_it_is() {
    let mut cluster = Simulation::calm();
    cluster.write().unwrap();
    let mut message = cluster.fetch_once(TWO);
    let Message::Fetched {
        answer: Some(answer),
        ..
    } = &mut message
    else {
        panic!("no answer");
    };
    answer.fail(ResponseError::OffsetMovedToTieredStorage);
    let before = content(&cluster.replica(TWO), Offset(i64::MAX));
    cluster.receive(message, false);
    (0..100).for_each(|_| cluster.round());
    assert_eq!(content(&cluster.replica(TWO), Offset(i64::MAX)), before);
    cluster.until("it asks again", Simulation::is_settled);
}

#[test]
fn a_follower_learns_a_high_watermark_that_arrived_while_another_broker_led() {
    let mut cluster = Simulation::calm();
    cluster.write().unwrap();
    // Broker 3 reports the record last, and thereby commits it.
    for id in [TWO, THREE, TWO, THREE] {
        let response = cluster.fetch_once(id);
        cluster.receive(response, false);
    }
    let response = cluster.fetch_once(TWO);
    assert!(cluster.metadata.elect(THREE));
    cluster.learn(TWO);
    cluster.receive(response, false);
    assert_eq!(cluster.replica(TWO).offsets().high_watermark, Offset(3));
    assert!(cluster.metadata.elect(ONE));
    cluster.until("all know of the commit", Simulation::is_settled);
}

#[test]
fn only_a_replica_that_catches_up_uses_the_replication_quotas() {
    let mut cluster = Simulation::calm();
    for side in ["leader", "follower"] {
        cluster
            .metadata
            .configure(&format!("{side}.replication.throttled.replicas"), "*");
    }
    let fetched = |cluster: &Simulation, id| {
        let quotas = cluster.running(id).unwrap().manager.replication_quotas();
        quotas.follower.byte_rate(cluster.clock.monotonic())
    };
    cluster.metadata.reassign(&[ONE, TWO]);
    cluster.until("broker 3 has no replica", |it| {
        let topic = it.running(THREE).unwrap().manager.topic(TOPIC).unwrap();
        topic.partitions().next().is_none()
    });
    cluster.write().unwrap();
    let leader = cluster.replica(ONE);
    let end = leader.reader().log_end_offset();
    cluster.until("the record is committed", |_| {
        leader.offsets().high_watermark == end
    });
    assert!(cluster.replica(TWO).is_throttled_follower());
    assert!(!leader.throttles(TWO) && leader.throttles(THREE));

    cluster.metadata.reassign(&BROKERS);
    cluster.until("broker 3 is in sync", |_| leader.is_in_sync(THREE));
    assert!(fetched(&cluster, THREE) > 0.0);
    assert!(fetched(&cluster, TWO) < f64::EPSILON);
    assert!(!leader.throttles(THREE));
}
