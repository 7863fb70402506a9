//! Which batches may start a transaction in a partition, and which may continue one.

use ottla_partition::NotAppended;
use ottla_partition::role::{Assignment, Role};
use ottla_partition::verification::{Verification, VerificationGuard};
use ottla_protocol::ids::{LeaderEpoch, ProducerEpoch, ProducerId, Sequence};
use ottla_storage::append::AppendOrigin;
use ottla_storage::error::AppendError;

use super::world::{World, batch, partitions};
use crate::transaction::message::{Markers, Producer};
use crate::transaction::verification::{AddPartition, TransactionGuard};

fn producer(id: i64, epoch: i16) -> Producer {
    Producer {
        transactional_id: "id".into(),
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
    }
}

fn begin(world: &World, producer: &Producer) -> Verification {
    world.partitions[0].begin_verification(
        producer.id,
        producer.epoch,
        ottla_protocol::ids::Sequence::NONE,
        false,
    )
}

/// The result of producing a batch, for a producer that does or does not bump its epoch with each transaction.
fn produce(world: &World, producer: &Producer, sequence: i32, bumps_epoch: bool) -> String {
    let log = &world.partitions[0];
    let add = match bumps_epoch {
        true => AddPartition::Implicit,
        false => AddPartition::Explicit,
    };
    let guard = TransactionGuard::begin(log, producer, Sequence(sequence), add);
    let now = world.now.wall;
    let batch = batch(producer, sequence, "v", now);
    match log.produce(batch, guard.guard(), false, now) {
        Ok(_) => "appended".to_owned(),
        Err(NotAppended::Log(AppendError::OutOfOrderSequence { .. })) => "out of order".to_owned(),
        Err(NotAppended::Log(AppendError::InvalidProducerEpoch { .. })) => "epoch".to_owned(),
        Err(error) => error.to_string(),
    }
}

fn guard(world: &World, producer: &Producer) -> VerificationGuard {
    match begin(world, producer) {
        Verification::Needed(guard) => guard,
        Verification::Open => panic!("the transaction is open"),
    }
}

/// Append a batch. Returns false if the partition is not part of the transaction.
fn is_appended(
    world: &World,
    producer: &Producer,
    sequence: i32,
    guard: Option<VerificationGuard>,
) -> bool {
    let now = world.now.wall;
    let batch = batch(producer, sequence, "v", now);
    let log = &world.partitions[0];
    match log.append_verified(batch, AppendOrigin::Client, guard, LeaderEpoch(0), now) {
        Ok(_) => true,
        Err(NotAppended::Log(AppendError::InvalidTxnState(_))) => false,
        Err(error) => panic!("{error}"),
    }
}

/// Write a marker with the producer's epoch.
fn end(world: &World, producer: &Producer, client_version: i16) {
    let markers = Markers {
        producer: producer.clone(),
        committed: false,
        client_version,
        partitions: partitions(&[0]),
    };
    world.write_marker(&markers, 0);
}

/// A batch arrives, and the coordinator cannot be asked.
fn refuse(world: &World, producer: &Producer, sequence: i32) {
    let (partition, add) = (&world.partitions[0], AddPartition::Explicit);
    drop(TransactionGuard::begin(
        partition,
        producer,
        Sequence(sequence),
        add,
    ));
}

#[test]
fn first_batch_requires_the_guard_of_its_producer() {
    let world = World::new(2, 1);
    let (one, two) = (producer(1, 0), producer(2, 0));
    assert!(!is_appended(&world, &one, 0, None));
    let (guard_one, guard_two) = (guard(&world, &one), guard(&world, &two));
    assert!(!is_appended(&world, &one, 0, Some(guard_two)));
    // Two requests share the guard, and one of them completes.
    assert_eq!(guard(&world, &one), guard_one);
    world.partitions[0].end_verification(one.id, guard_one);
    assert!(is_appended(&world, &one, 0, Some(guard_one)));
    assert_eq!(begin(&world, &one), Verification::Open);
    assert!(is_appended(&world, &one, 1, None));
    assert!(!is_appended(&world, &two, 0, None));
}

#[test]
fn guard_expires_with_the_last_request_that_holds_it() {
    let world = World::new(2, 1);
    let one = producer(1, 0);
    let first = guard(&world, &one);
    world.partitions[0].end_verification(one.id, first);
    assert!(!is_appended(&world, &one, 0, Some(first)));
    assert_ne!(guard(&world, &one), first);
}

/// The batch was verified, but arrives after the transaction has ended. It would start another one that no marker ends.
#[test]
fn marker_invalidates_outstanding_guards() {
    let world = World::new(2, 1);
    let one = producer(1, 0);
    let old_guard = guard(&world, &one);
    end(&world, &one, 0);
    assert!(!is_appended(&world, &one, 0, Some(old_guard)));
    let next = guard(&world, &one);
    assert!(is_appended(&world, &one, 0, Some(next)));
    end(&world, &one, 0);
    assert!(!is_appended(&world, &one, 1, Some(next)));
    assert!(!is_appended(&world, &one, 1, None));
    assert!(!world.is_hanging(0));
}

/// A first batch with another sequence number has overtaken earlier batches.
#[test]
fn producer_that_bumps_its_epoch_must_start_at_sequence_0() {
    let world = World::new(2, 1);
    let one = producer(1, 0);
    assert_eq!(produce(&world, &one, 1, true), "out of order");
    assert_eq!(produce(&world, &one, 0, true), "appended");
    assert_eq!(produce(&world, &one, 1, true), "appended");
    let next = producer(1, 1);
    end(&world, &next, 2);
    assert_eq!(produce(&world, &next, 2, true), "out of order");
    assert_eq!(produce(&world, &one, 2, true), "epoch");
    assert_eq!(produce(&world, &next, 0, true), "appended");
    // Without an epoch bump the sequence continues from the last transaction, whose records may have been deleted.
    assert_eq!(produce(&world, &producer(2, 0), 7, false), "appended");
}

#[test]
fn open_transaction_only_accepts_its_own_epoch() {
    let world = World::new(2, 1);
    let (old, new) = (producer(1, 0), producer(1, 1));
    let old_guard = guard(&world, &old);
    assert!(is_appended(&world, &old, 0, Some(old_guard)));
    assert!(!is_appended(&world, &new, 0, None));
    assert!(matches!(begin(&world, &new), Verification::Needed(_)));
}

#[test]
fn marker_of_an_earlier_transaction_leaves_the_guard_valid() {
    for (marked, client_version) in [(1, 2), (0, 2), (0, 0)] {
        let world = World::new(2, 1);
        let next = producer(1, 1);
        let next_guard = guard(&world, &next);
        end(&world, &producer(1, marked), client_version);
        assert!(is_appended(&world, &next, 0, Some(next_guard)));
    }
}

/// In version 1 the next transaction has the same epoch.
#[test]
fn write_that_was_verified_for_one_transaction_stays_out_of_the_next() {
    let world = World::new(2, 1);
    let one = producer(1, 0);
    let old_guard = guard(&world, &one);
    end(&world, &one, 0);
    assert_eq!(produce(&world, &one, 0, false), "appended");
    assert!(!is_appended(&world, &one, 1, Some(old_guard)));
}

#[test]
fn second_batch_does_not_overtake_a_refused_one() {
    let world = World::new(2, 1);
    let one = producer(1, 0);
    refuse(&world, &one, 7);
    assert_eq!(produce(&world, &one, 8, false), "out of order");
    assert_eq!(produce(&world, &one, 7, false), "appended");
    assert_eq!(produce(&world, &one, 8, false), "appended");
    // A late copy of an old batch does not hold up the next transaction.
    end(&world, &one, 0);
    refuse(&world, &one, 7);
    assert_eq!(produce(&world, &one, 9, false), "appended");
}

#[test]
fn refused_batches_of_a_thousand_producers_are_remembered() {
    let world = World::new(2, 1);
    (0..=1_000).for_each(|id| refuse(&world, &producer(id, 0), 0));
    assert_eq!(produce(&world, &producer(1, 0), 1, false), "out of order");
    assert_eq!(produce(&world, &producer(0, 0), 1, false), "appended");
}

/// Another leader may end the transaction while the coordinator's answer is on its way.
#[test]
fn guard_from_a_time_without_the_leadership_permits_nothing() {
    let world = World::new(2, 1);
    let (one, partition) = (producer(1, 0), &world.partitions[0]);
    let assign = |role, epoch| {
        let leader_epoch = LeaderEpoch(epoch);
        partition.apply(Assignment { role, leader_epoch }, None);
    };
    assign(Role::Follower, 1);
    let late = TransactionGuard::begin(partition, &one, Sequence(0), AddPartition::Explicit);
    assign(Role::Leader, 2);
    let current = guard(&world, &one);
    let now = world.now.wall;
    let produced = partition.produce(batch(&one, 0, "v", now), late.guard(), false, now);
    assert!(matches!(
        produced,
        Err(NotAppended::Log(AppendError::InvalidTxnState(_)))
    ));
    assert!(!world.is_hanging(0));
    drop(late);
    assert!(partition.is_guard_valid(one.id, current));
}
