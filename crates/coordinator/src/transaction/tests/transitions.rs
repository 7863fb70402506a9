//! Single transitions: fencing, retries and exhausted epochs.

use std::sync::Arc;

use ottla_protocol::ResponseError as Error;
use ottla_protocol::ids::{ProducerEpoch, ProducerId};

use super::world::{ProducerResult, World, partitions};
use crate::shard::AppendFailure;
use crate::transaction::message::{Producer, Task, TransactionRequest, TransactionResponse};
use crate::transaction::metadata::TransactionMetadata;
use crate::transaction::state::TransactionState;

const TIMEOUT_MS: i32 = 1_000;
const V1: i16 = 0;
const V2: i16 = 2;

fn initialize(
    world: &mut World,
    expected: Option<(ProducerId, ProducerEpoch)>,
) -> Option<ProducerResult> {
    let ticket = world.send(|new_id| TransactionRequest::InitProducerId {
        transactional_id: Arc::from("id"),
        timeout_ms: TIMEOUT_MS,
        expected,
        new_id,
    });
    world.take_response(ticket).map(|response| match response {
        TransactionResponse::Producer(result) => result,
        other => panic!("{other:?}"),
    })
}

fn begin(world: &mut World) -> Producer {
    let (id, epoch) = initialize(world, None).unwrap().unwrap();
    producer(id, epoch)
}

fn producer(id: ProducerId, epoch: ProducerEpoch) -> Producer {
    Producer {
        transactional_id: "id".into(),
        id,
        epoch,
    }
}

fn add(world: &mut World, producer: &Producer, client_version: i16) -> Result<(), Error> {
    add_to(world, producer, 0, client_version)
}

fn add_to(
    world: &mut World,
    producer: &Producer,
    partition: usize,
    client_version: i16,
) -> Result<(), Error> {
    let ticket = world.send(|_| TransactionRequest::AddPartitions {
        producer: producer.clone(),
        partitions: partitions(&[partition]),
        client_version,
    });
    match world.take_response(ticket).unwrap() {
        TransactionResponse::Done(outcome) => outcome,
        other => panic!("{other:?}"),
    }
}

fn send_end(world: &mut World, producer: &Producer, committed: bool, client_version: i16) -> u64 {
    world.send(|new_id| TransactionRequest::EndTxn {
        producer: producer.clone(),
        committed,
        client_version,
        new_id,
    })
}

/// End the transaction and write its markers.
fn end(
    world: &mut World,
    producer: &Producer,
    committed: bool,
    client_version: i16,
) -> ProducerResult {
    let ticket = send_end(world, producer, committed, client_version);
    world.run_tasks();
    match world.take_response(ticket).unwrap() {
        TransactionResponse::Producer(result) => result,
        other => panic!("{other:?}"),
    }
}

fn metadata(world: &World) -> TransactionMetadata {
    world.shard.get("id").unwrap().clone()
}

/// A producer with this epoch, reached by initializing it repeatedly.
fn producer_at_epoch(level: i16, epoch: i16) -> (World, Producer) {
    let mut world = World::new(level, 1);
    let mut producer = begin(&mut world);
    while producer.epoch.0 < epoch {
        let (_, epoch) = initialize(&mut world, None).unwrap().unwrap();
        assert_eq!(epoch.0, producer.epoch.0 + 1);
        producer.epoch = epoch;
    }
    (world, producer)
}

#[test]
fn retries_of_end_txn_are_distinguished_from_new_requests() {
    let mut world = World::new(2, 1);
    let first = begin(&mut world);
    // Only in version 2 may a producer end a transaction that has not started.
    assert_eq!(
        end(&mut world, &first, true, V1),
        Err(Error::InvalidTxnState)
    );
    assert_eq!(
        end(&mut world, &first, false, V1),
        Err(Error::InvalidTxnState)
    );
    let bumped = |epoch| Ok((first.id, ProducerEpoch(epoch)));
    assert_eq!(end(&mut world, &first, false, V2), bumped(1));
    assert_eq!(end(&mut world, &first, false, V2), bumped(1), "retry");
    assert_eq!(
        end(&mut world, &first, true, V2),
        Err(Error::ProducerFenced)
    );
    let second = producer(first.id, ProducerEpoch(1));
    assert_eq!(add(&mut world, &first, V2), Err(Error::ProducerFenced));
    assert_eq!(add(&mut world, &second, V2), Ok(()));
    assert_eq!(
        end(&mut world, &first, false, V2),
        Err(Error::ProducerFenced)
    );
    assert_eq!(end(&mut world, &second, true, V2), bumped(2));
    assert_eq!(end(&mut world, &second, true, V2), bumped(2), "retry");
    assert_eq!(
        end(&mut world, &second, false, V2),
        Err(Error::InvalidTxnState)
    );
    // The epoch is bumped even if no transaction had started, so that delayed writes of the old epoch are fenced.
    for epoch in [2, 3] {
        let unstarted = producer(first.id, ProducerEpoch(epoch));
        assert_eq!(end(&mut world, &unstarted, false, V2), bumped(epoch + 1));
    }
}

/// KAFKA-20785.
#[test]
fn commit_after_a_timeout_is_fenced_and_the_producer_can_continue() {
    let mut world = World::new(2, 1);
    let late = begin(&mut world);
    assert_eq!(add(&mut world, &late, V2), Ok(()));
    world.sleep(TIMEOUT_MS as u64 + 1);
    world.run_tasks();
    assert_eq!(metadata(&world).state, TransactionState::CompleteAbort);
    assert_eq!(end(&mut world, &late, true, V2), Err(Error::ProducerFenced));
    assert_eq!(
        end(&mut world, &late, false, V2),
        Ok((late.id, ProducerEpoch(1)))
    );
}

/// KAFKA-21181.
#[test]
fn commit_of_a_transaction_that_the_coordinator_has_not_seen_needs_a_write() {
    for ended in [None, Some(true), Some(false)] {
        let mut world = World::new(2, 1);
        let mut current = begin(&mut world);
        if let Some(committed) = ended {
            assert_eq!(add(&mut world, &current, V2), Ok(()));
            current.epoch = end(&mut world, &current, committed, V2).unwrap().1;
        }
        world.append_failure = Some(AppendFailure::NotLeader);
        assert_eq!(
            end(&mut world, &current, true, V2),
            Err(Error::NotCoordinator)
        );
        world.append_failure = None;
        let next = Ok((current.id, ProducerEpoch(current.epoch.0 + 1)));
        assert_eq!(end(&mut world, &current, true, V2), next);
        assert_eq!(end(&mut world, &current, true, V2), next, "retry");
        assert_eq!(metadata(&world).state, TransactionState::CompleteCommit);
    }
}

#[test]
fn version_1_keeps_the_epoch_across_transactions() {
    let mut world = World::new(2, 1);
    let producer = begin(&mut world);
    for committed in [true, false, true] {
        assert_eq!(add(&mut world, &producer, V1), Ok(()));
        let same = Ok((producer.id, producer.epoch));
        assert_eq!(end(&mut world, &producer, committed, V1), same);
        assert_eq!(end(&mut world, &producer, committed, V1), same, "retry");
        let other = end(&mut world, &producer, !committed, V1);
        assert_eq!(other, Err(Error::InvalidTxnState));
    }
}

#[test]
fn producer_can_reinitialize_with_its_epoch_unless_it_was_replaced() {
    let mut world = World::new(2, 1);
    let first = begin(&mut world);
    let previous = Some((first.id, first.epoch));
    let second = Ok((first.id, ProducerEpoch(1)));
    assert_eq!(initialize(&mut world, previous), Some(second));
    assert_eq!(initialize(&mut world, previous), Some(second), "retry");
    assert_eq!(begin(&mut world).epoch, ProducerEpoch(2));
    assert_eq!(
        initialize(&mut world, previous),
        Some(Err(Error::ProducerFenced))
    );
    let other_id = Some((ProducerId(7), ProducerEpoch(2)));
    assert_eq!(
        initialize(&mut world, other_id),
        Some(Err(Error::ProducerFenced))
    );
}

#[test]
fn exhausted_epoch_leads_to_a_new_producer_id_on_initialization() {
    let (mut world, last) = producer_at_epoch(2, i16::MAX - 1);
    let (id, epoch) = initialize(&mut world, None).unwrap().unwrap();
    assert_ne!(id, last.id);
    assert_eq!(epoch, ProducerEpoch(0));
    // The old producer has not received the new id.
    assert_eq!(
        add(&mut world, &last, V1),
        Err(Error::InvalidProducerIdMapping)
    );
    world.restart();
    assert_eq!(metadata(&world).producer_id, id);
}

#[test]
fn exhausted_epoch_leads_to_a_new_producer_id_at_the_end_of_a_transaction() {
    for committed in [true, false] {
        let (mut world, last) = producer_at_epoch(2, i16::MAX - 1);
        assert_eq!(add(&mut world, &last, V2), Ok(()));
        let (id, epoch) = end(&mut world, &last, committed, V2).unwrap();
        assert_ne!(id, last.id);
        assert_eq!(epoch, ProducerEpoch(0));
        assert_eq!(
            end(&mut world, &last, committed, V2),
            Ok((id, epoch)),
            "retry"
        );
        assert_eq!(add(&mut world, &producer(id, epoch), V2), Ok(()));
    }
}

#[test]
fn timeout_at_the_last_epoch_does_not_overflow() {
    for level in [0, 1, 2] {
        let (mut world, last) = producer_at_epoch(level, i16::MAX - 1);
        assert_eq!(add(&mut world, &last, V1), Ok(()));
        world.sleep(2_000);
        world.run_tasks();
        let metadata = metadata(&world);
        assert_eq!(
            metadata.state,
            TransactionState::CompleteAbort,
            "level {level}"
        );
        let next = begin(&mut world);
        assert_ne!(next.id, last.id, "level {level}");
        assert!(next.epoch <= ProducerEpoch(1));
    }
}

#[test]
fn new_producer_aborts_the_transaction_of_its_predecessor() {
    for level in [0, 1, 2] {
        let mut world = World::new(level, 1);
        let zombie = begin(&mut world);
        assert_eq!(add(&mut world, &zombie, V1), Ok(()));
        // The response, CONCURRENT_TRANSACTIONS, is held back until the markers are written.
        assert_eq!(initialize(&mut world, None), None);
        assert_eq!(add(&mut world, &zombie, V1), Err(Error::ProducerFenced));
        world.run_tasks();
        let next = begin(&mut world);
        assert!(next.epoch > zombie.epoch);
        assert_eq!(
            end(&mut world, &zombie, true, V1),
            Err(Error::ProducerFenced)
        );
        assert_eq!(
            end(&mut world, &zombie, true, V2),
            Err(Error::ProducerFenced)
        );
    }
}

#[test]
fn transaction_timeout_aborts_the_transaction_even_after_a_restart() {
    for (restart, level) in [(false, 2), (true, 2), (true, 1)] {
        let mut world = World::new(level, 1);
        let slow = begin(&mut world);
        assert_eq!(add(&mut world, &slow, V1), Ok(()));
        world.sleep(600);
        if restart {
            world.restart();
        }
        world.sleep(399);
        assert_eq!(metadata(&world).state, TransactionState::Ongoing);
        world.sleep(1);
        assert_eq!(metadata(&world).state, TransactionState::PrepareAbort);
        world.run_tasks();
        assert_eq!(end(&mut world, &slow, true, V1), Err(Error::ProducerFenced));
    }
}

#[test]
fn markers_are_rewritten_after_a_restart_and_the_response_wait_is_limited() {
    let mut world = World::new(2, 1);
    let producer = begin(&mut world);
    assert_eq!(add(&mut world, &producer, V2), Ok(()));
    let ticket = send_end(&mut world, &producer, true, V2);
    assert_eq!(world.take_response(ticket), None);
    world.sleep(1_000);
    let result = Ok((producer.id, ProducerEpoch(1)));
    assert_eq!(
        world.take_response(ticket),
        Some(TransactionResponse::Producer(result))
    );
    let tasks = std::mem::take(&mut world.tasks);
    assert!(matches!(&tasks[..], [Task::WriteMarkers(markers)] if markers.committed));
    world.restart();
    assert_eq!(world.tasks, tasks);
    world.run_tasks();
    assert_eq!(metadata(&world).state, TransactionState::CompleteCommit);
}

#[test]
fn failed_appends_return_an_error_and_change_nothing() {
    let mut world = World::new(2, 1);
    let producer = begin(&mut world);
    world.append_failure = Some(AppendFailure::Storage);
    assert_eq!(add(&mut world, &producer, V2), Err(Error::NotCoordinator));
    assert_eq!(
        initialize(&mut world, None),
        Some(Err(Error::NotCoordinator))
    );
    world.append_failure = None;
    assert_eq!(add(&mut world, &producer, V2), Ok(()));
    world.append_failure = Some(AppendFailure::NotEnoughReplicas);
    send_end(&mut world, &producer, true, V2);
    assert_eq!(world.tasks, [], "no markers before the decision is stored");
    assert_eq!(
        end(&mut world, &producer, true, V2),
        Err(Error::CoordinatorNotAvailable)
    );
    world.sleep(2_000);
    assert_eq!(metadata(&world).state, TransactionState::Ongoing);
    world.append_failure = None;
    world.sleep(500);
    world.append_failure = Some(AppendFailure::Storage);
    world.run_tasks();
    assert_eq!(metadata(&world).state, TransactionState::PrepareAbort);
    world.append_failure = None;
    world.sleep(500);
    assert_eq!(metadata(&world).state, TransactionState::CompleteAbort);
}

#[test]
fn transaction_timeout_starts_with_the_first_partition() {
    let mut world = World::new(2, 2);
    let slow = begin(&mut world);
    assert_eq!(add(&mut world, &slow, V2), Ok(()));
    world.sleep(600);
    assert_eq!(add_to(&mut world, &slow, 1, V2), Ok(()));
    world.sleep(400);
    assert_eq!(metadata(&world).state, TransactionState::PrepareAbort);
}

#[test]
fn abort_with_a_new_producer_id_is_ignored_for_another_epoch() {
    let mut world = World::new(2, 1);
    let slow = begin(&mut world);
    assert_eq!(add(&mut world, &slow, V2), Ok(()));
    world.append_failure = Some(AppendFailure::Storage);
    world.sleep(1_000);
    world.append_failure = None;
    let other = producer(slow.id, ProducerEpoch(slow.epoch.0 + 1));
    for (requested_by, state) in [
        (other, TransactionState::Ongoing),
        (slow, TransactionState::PrepareAbort),
    ] {
        let id = ProducerId(77);
        world.send(|_| TransactionRequest::AbortTimedOut(requested_by.clone(), id));
        assert_eq!(metadata(&world).state, state);
    }
}

/// In version 1 the next transaction has the same epoch as the one whose markers are being written.
#[test]
fn prepared_transaction_rejects_new_partitions_and_foreign_markers() {
    for committed in [true, false] {
        let mut world = World::new(2, 2);
        let producer_of = |epoch| producer(ProducerId(1_001), ProducerEpoch(epoch));
        assert_eq!(begin(&mut world), producer_of(0));
        assert_eq!(add(&mut world, &producer_of(0), V1), Ok(()));
        send_end(&mut world, &producer_of(0), committed, V1);
        for partition in [0, 1] {
            let added = add_to(&mut world, &producer_of(0), partition, V1);
            assert_eq!(added, Err(Error::ConcurrentTransactions));
        }
        // MarkersWritten for another epoch is ignored, and a prepared transaction never expires.
        world.send(|_| TransactionRequest::MarkersWritten(producer_of(1)));
        world.sleep(8 * 86_400_000);
        assert!(metadata(&world).state.is_prepared());
        world.run_tasks();
        assert!(!metadata(&world).state.is_prepared());
    }
}

/// A transaction without a timeout belongs to an external coordinator (KIP-939), and may be in a log written by Kafka.
#[test]
fn open_transaction_without_a_timeout_does_not_expire() {
    let mut world = World::new(2, 1);
    let producer = begin(&mut world);
    assert_eq!(add(&mut world, &producer, V2), Ok(()));
    let without_limit = TransactionMetadata {
        timeout_ms: i32::MAX,
        ..metadata(&world)
    };
    world.store("id", &without_limit);
    world.restart();
    world.sleep(8 * 86_400_000);
    assert_eq!(metadata(&world), without_limit);
}

#[test]
fn unused_transactional_ids_expire() {
    let mut world = World::new(2, 1);
    let producer = begin(&mut world);
    world.sleep(7 * 86_400_000 - 3_600_000);
    assert!(world.shard.get("id").is_some());
    world.sleep(2 * 3_600_000);
    assert!(world.shard.get("id").is_none());
    assert_eq!(
        add(&mut world, &producer, V2),
        Err(Error::InvalidProducerIdMapping)
    );
}

#[test]
fn ids_expire_whose_tombstones_do_not_fit_into_one_batch() {
    let mut world = World::new(2, 1);
    begin(&mut world);
    let unused = metadata(&world);
    for number in 0..40 {
        world.store(&format!("{number:32000}"), &unused);
    }
    assert_eq!(world.shard.transactions().count(), 41);
    world.sleep(7 * 86_400_000 + 3_600_000);
    assert_eq!(world.shard.transactions().count(), 0);
}

/// The producer has its next epoch, or even a new producer id, before the markers are written.
#[test]
fn next_transaction_waits_for_the_markers_of_the_last() {
    for epoch in [0, i16::MAX - 1] {
        let mut world = World::new(2, 1);
        let last = begin(&mut world);
        let last = producer(last.id, ProducerEpoch(epoch));
        let at_epoch = TransactionMetadata {
            producer_epoch: last.epoch,
            ..metadata(&world)
        };
        world.store("id", &at_epoch);
        assert_eq!(add(&mut world, &last, V2), Ok(()));
        let ticket = send_end(&mut world, &last, true, V2);
        world.sleep(1_000);
        let Some(TransactionResponse::Producer(Ok((id, epoch)))) = world.take_response(ticket)
        else {
            panic!("the commit is not confirmed");
        };
        let (next, wait) = (producer(id, epoch), Error::ConcurrentTransactions);
        assert_eq!(add(&mut world, &next, V2), Err(wait));
        assert_eq!(initialize(&mut world, Some((id, epoch))), Some(Err(wait)));
        // The markers are written after this request.
        assert_eq!(end(&mut world, &next, false, V2), Err(wait));
        let bumped = (id, ProducerEpoch(epoch.0 + 1));
        assert_eq!(end(&mut world, &next, false, V2), Ok(bumped));
    }
}

#[test]
fn initialization_with_an_exhausted_epoch_can_be_retried_again_and_again() {
    let mut world = World::new(2, 1);
    let last = (begin(&mut world).id, ProducerEpoch(i16::MAX - 1));
    let exhausted = TransactionMetadata {
        producer_epoch: last.1,
        ..metadata(&world)
    };
    world.store("id", &exhausted);
    let rotated = initialize(&mut world, Some(last)).unwrap().unwrap();
    for _ in 0..3 {
        assert_eq!(initialize(&mut world, Some(last)), Some(Ok(rotated)));
    }
}

/// KAFKA-20357
#[test]
fn a_retried_initialization_is_recognized_only_with_the_last_epoch() {
    for epoch in [5, i16::MAX - 1] {
        let (mut world, last) = producer_at_epoch(2, epoch);
        let expected = Some((last.id, last.epoch));
        let bumped = initialize(&mut world, expected).unwrap().unwrap();
        assert_eq!(initialize(&mut world, expected), Some(Ok(bumped)));
        let with_last_epoch = metadata(&world);
        // As in Apache Kafka 4.4, the next coordinator does not find it in the log.
        world.restart();
        assert_eq!(
            initialize(&mut world, expected),
            Some(Err(Error::ProducerFenced))
        );
        // This replays a record that has it, as those written by 0.3.0 do.
        world.store("id", &with_last_epoch);
        assert_eq!(initialize(&mut world, expected), Some(Ok(bumped)));
        // A successor ends that.
        initialize(&mut world, None).unwrap().unwrap();
        assert_eq!(
            initialize(&mut world, expected),
            Some(Err(Error::ProducerFenced))
        );
    }
}
