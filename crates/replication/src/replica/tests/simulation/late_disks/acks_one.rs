//! Histories with records that no producer waits for.

use std::sync::Arc;

use ottla_partition::Partition;
use ottla_protocol::ids::BrokerId;
use ottla_protocol::testing::seeds;
use ottla_runtime::clock::Clock;

use super::{BROKERS, ONE, Simulation, THREE, TWO};
use crate::replica::tests::checker::content;

impl Simulation {
    /// A network without faults. Broker 1 leads, and has committed one record.
    pub(super) fn with_one_record() -> Self {
        let mut cluster = Self::with_late_disks(0, 2);
        cluster.is_healing = true;
        assert!(cluster.is_acknowledged_at_once());
        cluster
    }

    pub(super) fn log_on(&self, id: BrokerId) -> Arc<Partition> {
        self.running(id).unwrap().partition().unwrap()
    }

    /// Write `count` records with acks=1, and let each be replicated.
    pub(super) fn write_unawaited(&mut self, count: usize) {
        for _ in 0..count {
            let leader = self.log_on(self.metadata.partition().leader);
            let batch = self.record(&[1; 10]);
            let produced = leader.produce(batch, None, false, self.clock.now());
            assert_eq!(produced.unwrap().commit_upto, None);
            self.exchange();
        }
    }

    pub(super) fn high_watermark_on(&self, id: BrokerId) -> i64 {
        self.log_on(id).offsets().high_watermark.0
    }
}

#[test]
fn what_consumers_have_seen_survives_a_power_cut_of_all_machines() {
    for late in BROKERS {
        let mut cluster = Simulation::with_one_record();
        cluster.set_stalled(late, true);
        cluster.write_unawaited(3);
        assert_eq!(cluster.high_watermark_on(ONE), 4, "{late}");
        BROKERS.into_iter().for_each(|id| cluster.lose_cache(id));
        cluster.fence_all();
        cluster.start_and_wait(late);
        cluster.heal();
        assert_eq!(BROKERS.map(|id| cluster.high_watermark_on(id)), [4; 3]);
    }
}

#[test]
fn consumers_see_no_record_that_is_on_fewer_than_two_disks() {
    let mut cluster = Simulation::with_one_record();
    cluster.set_stalled(TWO, true);
    cluster.set_stalled(THREE, true);
    cluster.write_unawaited(2);
    assert_eq!(cluster.log_on(TWO).reader().log_end_offset().0, 3);
    assert_eq!(BROKERS.map(|id| cluster.high_watermark_on(id)), [1; 3]);
    cluster.set_stalled(TWO, false);
    cluster.exchange();
    assert_eq!(cluster.high_watermark_on(ONE), 3);
}

#[test]
fn no_record_with_acks_all_is_lost_among_others() {
    for seed in seeds(8) {
        let mut cluster = Simulation::with_late_disks(seed, 2 - u64::from(seed % 4 == 3));
        cluster.acknowledged = Some(Vec::new());
        cluster.reads_ahead = seed % 2 == 0;
        for _ in 0..5 {
            (0..6).for_each(|_| cluster.produce(cluster.metadata.partition().leader));
            cluster.exchange();
            cluster.chapter();
            // All replicas are equal by now.
            let partition = cluster.log_on(ONE);
            let (bytes, _) = content(&partition, partition.reader().log_end_offset());
            for value in cluster.acknowledged.iter().flatten() {
                let is_there = bytes.windows(value.len()).any(|it| it == value);
                assert!(is_there, "seed {seed}: an acknowledged record is missing");
            }
        }
    }
}
