//! Histories in which followers ask for the next records before they append the last ones.

use ottla_protocol::ids::Offset;
use ottla_protocol::testing::seeds;
use ottla_runtime::clock::Clock;

use super::{ONE, Simulation, THREE, TWO};

/// Broker 1 leads and has `count` records that the others lack. A response holds one of them.
fn with_backlog(count: usize) -> Simulation {
    let mut cluster = Simulation::with_late_disks(0, 2);
    cluster.is_healing = true;
    assert!(cluster.is_acknowledged_at_once());
    cluster.reads_ahead = true;
    let leader = cluster.running(ONE).unwrap().led().unwrap();
    for _ in 0..count {
        let batch = cluster.record(&[1; 1000]);
        (leader.produce(batch, None, false, cluster.clock.now())).unwrap();
    }
    cluster
}

/// Broker 2 syncs after each response, as a fetcher's task does.
fn deliver_all(cluster: &mut Simulation) {
    while !cluster.network.is_empty() {
        cluster.deliver();
        cluster.node(TWO).unwrap().sync();
    }
}

#[test]
fn only_the_first_request_for_a_backlog_waits_for_an_append() {
    let mut cluster = with_backlog(20);
    cluster.send(TWO);
    deliver_all(&mut cluster);
    assert_eq!(cluster.running(TWO).unwrap().end(), Some(Offset(21)));
}

#[test]
fn the_leader_does_not_count_records_that_are_only_received() {
    let mut cluster = with_backlog(3);
    cluster.set_disk(TWO, true);
    for id in [THREE, TWO] {
        cluster.send(id);
        deliver_all(&mut cluster);
    }
    assert_eq!(cluster.running(TWO).unwrap().end(), Some(Offset(1)));
    let leader = cluster.running(ONE).unwrap().led().unwrap();
    assert_eq!(leader.offsets().high_watermark, Offset(1));
    cluster.acknowledged = Some(Vec::new());
    cluster.heal();
}

#[test]
fn nothing_acknowledged_is_lost() {
    for seed in seeds(4) {
        let mut cluster = Simulation::with_late_disks(seed, 2);
        cluster.reads_ahead = true;
        (0..5).for_each(|_| cluster.chapter());
    }
}
