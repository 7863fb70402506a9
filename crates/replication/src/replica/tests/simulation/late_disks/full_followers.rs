//! Histories in which the leader takes records with acks=1 while its followers cannot write them.

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ids::Offset;

use super::{BROKERS, ONE, Simulation, THREE, TWO};

/// Broker 1 is alone in the ISR. It has committed one record, and has five more.
fn stalled() -> Simulation {
    let mut cluster = Simulation::with_one_record();
    cluster.acknowledged = Some(Vec::new());
    cluster.set_disk(TWO, true);
    cluster.set_disk(THREE, true);
    cluster.write_unawaited(5);
    let known = cluster.metadata.partition();
    assert_eq!(known.isr, [ONE]);
    assert!(!known.eligible_leader_replicas.is_empty());
    assert_eq!(cluster.high_watermark_on(ONE), 1);
    cluster
}

/// Let the followers write again, which they can once they have deleted their logs.
fn assert_all_start_at(mut cluster: Simulation, start: i64) {
    assert_eq!(cluster.log_on(ONE).offsets().log_start, Offset(start));
    BROKERS
        .into_iter()
        .for_each(|id| cluster.set_disk(id, false));
    for _ in 0..100 {
        cluster.round();
    }
    assert_eq!(cluster.metadata.partition().isr.len(), 3);
    for id in BROKERS {
        let offsets = cluster.log_on(id).offsets();
        assert_eq!((offsets.log_start.0, offsets.high_watermark.0), (start, 6));
    }
}

#[test]
fn uncommitted_records_are_deleted_once_no_other_replica_is_eligible() {
    let mut cluster = stalled();
    let leader = cluster.log_on(ONE);
    let manager = Arc::clone(&cluster.running(ONE).unwrap().manager);
    let delete = |offset| {
        leader.commit_for_deletion(Offset(offset));
        manager.delete_records(&[(Arc::clone(&leader), Offset(offset), leader.leader_epoch())])
    };
    assert_eq!(leader.uncommitted_deletable_end(), Some(Offset(6)));
    assert!(delete(4)[0].is_err());
    assert!(!leader.prepare_deletion(Offset(1)) && !leader.prepare_deletion(Offset(7)));

    assert!(leader.prepare_deletion(Offset(4)));
    cluster.settle(ONE);
    cluster.exchange();
    assert_eq!(cluster.metadata.partition().eligible_leader_replicas, []);
    assert!(!leader.prepare_deletion(Offset(4)));
    assert!(delete(4)[0].is_ok());
    assert_eq!(cluster.high_watermark_on(ONE), 4, "the others stay hidden");
    assert_all_start_at(cluster, 4);
}

#[test]
fn retention_takes_uncommitted_records_only_when_they_have_expired() {
    let mut cluster = stalled();
    let manager = Arc::clone(&cluster.running(ONE).unwrap().manager);
    let check_twice = |cluster: &mut Simulation| {
        for _ in 0..2 {
            cluster.exchange();
            manager.apply_retention();
            cluster.settle(ONE);
        }
    };
    check_twice(&mut cluster);
    assert_ne!(cluster.metadata.partition().eligible_leader_replicas, []);
    assert_eq!(cluster.high_watermark_on(ONE), 1);

    cluster.metadata.configure("retention.ms", "100");
    cluster.pass(Duration::from_millis(200));
    check_twice(&mut cluster);
    assert_all_start_at(cluster, 6);
}

#[test]
fn a_former_leader_without_room_for_its_tail_drops_it_once_the_log_is_deleted() {
    let mut cluster = stalled();
    cluster.log_on(ONE).log().flush().unwrap();
    cluster.lose_cache(ONE);
    cluster.set_disk(TWO, false);
    cluster.set_disk(THREE, false);
    cluster.fence_all();
    cluster.start_and_wait(TWO);
    cluster.recover(ONE);
    cluster.node(ONE).unwrap().disk.refuse_files(".doubtful");
    cluster.start_and_wait(ONE);
    let end = |cluster: &Simulation| cluster.log_on(ONE).reader().log_end_offset();
    assert_eq!(end(&cluster), Offset(6));

    let id = cluster.metadata.partition().leader;
    let leader = cluster.log_on(id);
    let all = [(Arc::clone(&leader), Offset(-1), leader.leader_epoch())];
    let deleted = cluster.running(id).unwrap().manager.delete_records(&all);
    assert_eq!(*deleted[0].as_ref().unwrap(), Offset(1));
    for _ in 0..20 {
        cluster.round();
    }
    assert_eq!(end(&cluster), Offset(1));
    assert_eq!(cluster.log_on(ONE).reader().size(), 0);
}
