//! A shard whose log comes from the backup of a cluster.

use ottla_metadata::restore::ClusterRestore;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{ProducerEpoch, ProducerId};

use super::world::{ProducerResult, World, partitions};
use crate::shard::AppendFailure;
use crate::transaction::message::{Producer, Task, TransactionRequest, TransactionResponse};
use crate::transaction::metadata::TransactionMetadata;
use crate::transaction::state::TransactionState;

const OLD: (ProducerId, ProducerEpoch) = (ProducerId(7), ProducerEpoch(3));
const NEXT_ID: ProducerId = ProducerId(1_700_000_000_000_999);

fn restored(level: i16, state: TransactionState) -> World {
    let mut world = World::new(level, 1);
    let mut metadata = TransactionMetadata {
        state,
        producer_epoch: OLD.1,
        ..TransactionMetadata::new(OLD.0, 60_000)
    };
    if state == TransactionState::Ongoing || state.is_prepared() {
        metadata.partitions = partitions(&[0]);
    }
    world.store("p", &metadata);
    world.next_producer_id = NEXT_ID.0;
    world.restart_after(ClusterRestore::at(NEXT_ID));
    world
}

fn answer(
    world: &mut World,
    request: impl Fn(Option<ProducerId>) -> TransactionRequest,
) -> ProducerResult {
    let ticket = world.send(request);
    match world.take_response(ticket) {
        Some(TransactionResponse::Producer(outcome)) => outcome,
        Some(TransactionResponse::Done(Err(error))) => Err(error),
        other => panic!("{other:?}"),
    }
}

fn initialize(world: &mut World, expected: Option<(ProducerId, ProducerEpoch)>) -> ProducerResult {
    answer(world, |new_id| TransactionRequest::InitProducerId {
        transactional_id: "p".into(),
        timeout_ms: 60_000,
        expected,
        new_id,
    })
}

fn assert_old_producer_is_refused(world: &mut World, client_version: i16) {
    let producer = Producer {
        transactional_id: "p".into(),
        id: OLD.0,
        epoch: OLD.1,
    };
    let added = answer(world, |_| TransactionRequest::AddPartitions {
        producer: producer.clone(),
        partitions: partitions(&[0]),
        client_version,
    });
    let committed = answer(world, |new_id| TransactionRequest::EndTxn {
        producer: producer.clone(),
        committed: true,
        client_version,
        new_id,
    });
    assert!(added.is_err() && committed.is_err());
}

#[test]
fn a_restored_producer_id_is_replaced_after_its_prepared_commit() {
    for level in 0..=2 {
        for state in TransactionState::ALL {
            let mut world = restored(level, state);
            if state == TransactionState::PrepareCommit {
                assert!(matches!(world.tasks[..], [Task::FinishCommit(_)]));
            } else {
                assert!(matches!(world.tasks[..], [Task::NewProducerId(_)]));
            }
            assert_old_producer_is_refused(&mut world, level);
            let early = initialize(&mut world, None);
            assert_eq!(early, Err(ResponseError::ConcurrentTransactions));

            world.run_tasks();
            assert_old_producer_is_refused(&mut world, level);
            let continued = initialize(&mut world, Some(OLD));
            assert_eq!(continued, Err(ResponseError::ProducerFenced));
            let (id, _) = initialize(&mut world, None).unwrap();
            assert!(id > NEXT_ID, "{state:?}");

            world.restart_after(ClusterRestore::at(NEXT_ID));
            world.sleep(120_000);
            assert_eq!(world.tasks, []);
            assert_eq!(initialize(&mut world, None).unwrap().0, id);
            assert_eq!(world.partitions[0].offsets().high_watermark.0, 0);
        }
    }
}

#[test]
fn the_replacement_is_repeated_after_a_failed_write() {
    let mut world = restored(2, TransactionState::PrepareCommit);
    world.append_failure = Some(AppendFailure::Storage);
    world.run_tasks();
    world.append_failure = None;
    world.sleep(2_000);
    assert!(matches!(world.tasks[..], [Task::NewProducerId(_)]));
    world.run_tasks();
    assert!(initialize(&mut world, None).unwrap().0 > NEXT_ID);
}
