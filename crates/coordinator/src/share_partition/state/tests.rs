use super::*;
use crate::share_partition::in_flight::State;

mod simulation;
mod throttle;

const LIMITS: ShareLimits = ShareLimits {
    deliveries: 5,
    record_locks: 100,
    lock_duration: Duration::from_secs(30),
    may_renew: true,
    has_dead_letters: false,
};

/// A group that reads from offset 0.
fn new() -> SharePartition {
    SharePartition::new(&StoredState::default(), 1000)
}

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Batches of `size` records from offset 0 on.
fn batches(size: i64) -> Vec<FetchedBatch> {
    let firsts = (0..1000 / size).map(|index| index * size);
    let batch = |first| FetchedBatch {
        first,
        last: first + size - 1,
        is_aborted: false,
    };
    firsts.map(batch).collect()
}

fn request(member: &str, mode: AcquireMode, max_records: i64) -> Acquire {
    Acquire {
        member: member.into(),
        mode,
        max_records,
        batch_size: max_records,
    }
}

/// Acquires up to `max` records, from batches of 10.
fn acquire(
    partition: &mut SharePartition,
    member: &str,
    mode: AcquireMode,
    max: i64,
) -> Vec<(i64, i64, i16)> {
    let Some(range) = partition.next_fetch(&LIMITS, max) else {
        return vec![];
    };
    let request = request(member, mode, max);
    let acquired = partition.acquire(&request, range.from, &batches(10), &LIMITS, seconds(0));
    let records = acquired.records.iter();
    records
        .map(|found| (found.first, found.last, found.deliveries))
        .collect()
}

fn acknowledge(
    partition: &mut SharePartition,
    member: &str,
    (first, last): (i64, i64),
    types: &[AcknowledgeType],
) -> Result<bool, AcknowledgeError> {
    let acknowledgement = Acknowledgement { first, last, types };
    partition.acknowledge(member, &[acknowledgement], &LIMITS, seconds(0))
}

fn write(partition: &mut SharePartition) -> Vec<(i64, i64, Settled, i16)> {
    let write = partition.next_write().unwrap();
    partition.written(true);
    let batches = write.batches.iter();
    batches
        .map(|batch| {
            let StateBatch {
                first_offset: first,
                last_offset: last,
                state,
                deliveries,
            } = *batch;
            (first, last, state, deliveries)
        })
        .collect()
}

use AcknowledgeType::{Accept, Gap, Reject, Release, Renew};
use AcquireMode::{BatchOptimized, RecordLimit};

#[test]
fn members_acquire_whole_batches_or_an_exact_number() {
    let mut group = new();
    assert_eq!(acquire(&mut group, "a", BatchOptimized, 15), [(0, 19, 1)]);
    assert_eq!(acquire(&mut group, "b", RecordLimit, 15), [(20, 34, 1)]);
    assert_eq!(acquire(&mut group, "a", BatchOptimized, 1), [(35, 39, 1)]);
    let found = acquire(&mut group, "a", BatchOptimized, 500);
    assert_eq!(found, [(40, 99, 1)], "100 records may be locked");
    assert_eq!(acquire(&mut group, "a", BatchOptimized, 1), []);
}

#[test]
fn long_ranges_end_with_a_batch() {
    let mut group = new();
    let request = Acquire {
        batch_size: 15,
        ..request("a", BatchOptimized, 50)
    };
    let acquired = group.acquire(&request, 0, &batches(10), &LIMITS, seconds(0));
    let ranges = acquired
        .records
        .iter()
        .map(|found| (found.first, found.last));
    assert_eq!(ranges.collect::<Vec<_>>(), [(0, 19), (20, 39), (40, 49)]);
    assert_eq!((acquired.count, acquired.batches.len()), (50, 5));
}

#[test]
fn accepted_records_move_the_start_once_they_are_written() {
    let mut group = new();
    acquire(&mut group, "a", BatchOptimized, 10);
    let types = [Accept, Accept, Reject, Gap, Release];
    assert_eq!(acknowledge(&mut group, "a", (0, 4), &types), Ok(true));
    assert_eq!(group.start_offset(), 0);
    let write = group.next_write().unwrap();
    assert_eq!(
        (write.start_offset, write.complete, write.batches.len()),
        (0, 4, 3)
    );
    assert_eq!(group.next_write(), None, "one write at a time");
    let again = acknowledge(&mut group, "a", (4, 4), &[Accept]);
    assert!(matches!(again, Err(AcknowledgeError::State(_))));
    assert_eq!(acquire(&mut group, "b", RecordLimit, 1), [(10, 10, 1)]);
    group.written(true);
    assert_eq!(group.start_offset(), 4);
    assert_eq!(acquire(&mut group, "b", RecordLimit, 1), [(4, 4, 2)]);
    assert_eq!(acknowledge(&mut group, "a", (0, 3), &[Accept]), Ok(false));
}

#[test]
fn a_failed_write_returns_the_locks() {
    let mut group = new();
    acquire(&mut group, "a", BatchOptimized, 10);
    acknowledge(&mut group, "a", (0, 9), &[Accept]).unwrap();
    group.next_write().unwrap();
    group.written(false);
    assert_eq!(acknowledge(&mut group, "a", (0, 9), &[Accept]), Ok(true));
    assert_eq!(write(&mut group), [(0, 9, Settled::Acknowledged, 1)]);
    assert!(group.is_clean());
}

#[test]
fn only_the_owner_can_acknowledge() {
    let mut group = new();
    let unknown = acknowledge(&mut group, "a", (0, 0), &[Accept]);
    assert!(matches!(unknown, Err(AcknowledgeError::State(_))));
    acquire(&mut group, "a", BatchOptimized, 10);
    for (member, range) in [("b", (0, 0)), ("b", (5, 9))] {
        let refused = acknowledge(&mut group, member, range, &[Accept]);
        assert!(matches!(refused, Err(AcknowledgeError::State(_))));
    }
    for range in [(5, 10), (10, 10)] {
        let refused = acknowledge(&mut group, "a", range, &[Accept]);
        assert!(matches!(refused, Err(AcknowledgeError::Request(_))));
    }
    let good = Acknowledgement {
        first: 0,
        last: 0,
        types: &[Accept],
    };
    let bad = Acknowledgement {
        first: 1,
        last: 99,
        types: &[Accept],
    };
    let refused = group.acknowledge("a", &[good, bad], &LIMITS, seconds(0));
    assert!(refused.is_err());
    assert!(
        group.is_clean(),
        "all acknowledgements are applied, or none"
    );
}

#[test]
fn locks_time_out_unless_they_are_renewed() {
    let mut group = new();
    acquire(&mut group, "a", BatchOptimized, 10);
    assert_eq!(group.expire(&LIMITS, seconds(29)), 0);
    let acknowledgement = Acknowledgement {
        first: 0,
        last: 4,
        types: &[Renew],
    };
    let renewed = group.acknowledge("a", &[acknowledgement], &LIMITS, seconds(20));
    assert_eq!(renewed, Ok(false));
    assert_eq!(group.expire(&LIMITS, seconds(30)), 5);
    assert_eq!(group.next_timeout(), Some(seconds(50)));
    assert_eq!(write(&mut group), [(5, 9, Settled::Available, 1)]);
    assert_eq!(group.expire(&LIMITS, seconds(50)), 5);
    assert_eq!(group.next_timeout(), None);
    let fixed = ShareLimits {
        may_renew: false,
        ..LIMITS
    };
    let refused = group.acknowledge("a", &[acknowledgement], &fixed, seconds(20));
    assert!(matches!(refused, Err(AcknowledgeError::State(_))));
}

#[test]
fn records_that_fail_are_delivered_in_smaller_groups_and_then_archived() {
    let mut group = new();
    let mut found = Vec::new();
    while group.start_offset() == 0 {
        assert!(!group.take_has_dropped());
        let records = acquire(&mut group, "a", BatchOptimized, 10);
        let (first, last, deliveries) = records[0];
        found.push((last - first + 1, deliveries));
        acknowledge(&mut group, "a", (first, last), &[Release]).unwrap();
        write(&mut group);
    }
    let expected = [(10, 1), (10, 2), (10, 3), (5, 4), (1, 5)];
    assert_eq!(found, expected);
    assert!(group.take_has_dropped() && !group.take_has_dropped());
}

#[test]
fn the_records_of_a_member_are_released_when_it_leaves() {
    let mut group = new();
    acquire(&mut group, "a", BatchOptimized, 10);
    acquire(&mut group, "b", BatchOptimized, 10);
    assert!(group.release("a", &LIMITS));
    assert!(!group.release("a", &LIMITS));
    assert_eq!(acquire(&mut group, "b", BatchOptimized, 10), [(20, 29, 1)]);
    assert_eq!(write(&mut group), [(0, 9, Settled::Available, 1)]);
    assert_eq!(acquire(&mut group, "b", BatchOptimized, 10), [(0, 9, 2)]);
}

#[test]
fn deleted_records_are_forgotten() {
    let mut group = new();
    acquire(&mut group, "a", BatchOptimized, 20);
    assert!(group.advance(15));
    assert!(!group.advance(15));
    assert_eq!(acknowledge(&mut group, "a", (0, 19), &[Accept]), Ok(true));
    assert_eq!(write(&mut group), [(15, 19, Settled::Acknowledged, 1)]);
    assert_eq!(group.start_offset(), 20);
    assert!(group.advance(500));
    assert_eq!(acquire(&mut group, "a", RecordLimit, 1), [(500, 500, 1)]);
}

#[test]
fn missing_and_aborted_records_are_archived() {
    let mut group = new();
    let mut log = batches(10);
    log.remove(1);
    log[1].is_aborted = true;
    let request = request("a", BatchOptimized, 30);
    let acquired = group.acquire(&request, 0, &log, &LIMITS, seconds(0));
    let ranges = acquired
        .records
        .iter()
        .map(|found| (found.first, found.last));
    assert_eq!(ranges.collect::<Vec<_>>(), [(0, 9), (30, 49)]);
    assert_eq!(acquired.batches, [0, 2, 3]);
    acknowledge(&mut group, "a", (0, 9), &[Accept]).unwrap();
    write(&mut group);
    assert_eq!(group.start_offset(), 30);
}

#[test]
fn a_stored_state_continues_where_it_ended() {
    let batch = |first_offset, last_offset, state, deliveries| StateBatch {
        first_offset,
        last_offset,
        state,
        deliveries,
    };
    let stored = StoredState {
        state_epoch: 7,
        start_offset: 10,
        batches: vec![
            batch(0, 12, Settled::Acknowledged, 1),
            batch(15, 16, Settled::Archived, 5),
            batch(18, 40, Settled::Available, 2),
        ],
    };
    let mut group = SharePartition::new(&stored, 1000);
    assert_eq!((group.start_offset(), group.in_flight()), (13, 28));
    let records = acquire(&mut group, "a", RecordLimit, 6);
    assert_eq!(records, [(13, 14, 1), (17, 17, 1), (18, 20, 3)]);
    group.write_start();
    assert_eq!(group.next_write().unwrap().state_epoch, 7);
    let cut = SharePartition::new(&stored, 20);
    assert_eq!((cut.start_offset(), cut.in_flight()), (13, 7));
    let lost = SharePartition::new(&stored, 5);
    assert_eq!((lost.start_offset(), lost.in_flight()), (5, 0));
}

#[test]
fn records_are_archived_once_their_dead_letters_are_written() {
    let limits = ShareLimits {
        deliveries: 1,
        has_dead_letters: true,
        ..LIMITS
    };
    let mut group = new();
    acquire(&mut group, "a", BatchOptimized, 10);
    let acknowledgement = Acknowledgement {
        first: 0,
        last: 3,
        types: &[Reject, Reject, Gap, Release],
    };
    let acknowledged = group.acknowledge("a", &[acknowledgement], &limits, seconds(0));
    assert_eq!(acknowledged, Ok(true));
    assert_eq!(
        group.take_dead_letters(),
        [],
        "their new state is not written"
    );
    let archiving = [
        (0, 1, Settled::Archiving(Cause::Rejected), 1),
        (2, 2, Settled::Archived, 1),
        (3, 3, Settled::Archiving(Cause::DeliveriesUsedUp), 1),
    ];
    assert_eq!(write(&mut group), archiving);
    let letters = group.take_dead_letters();
    let found: Vec<_> = letters
        .iter()
        .map(|letters| (letters.first, letters.last, letters.cause))
        .collect();
    let expected = [(0, 1, Cause::Rejected), (3, 3, Cause::DeliveriesUsedUp)];
    assert_eq!(found, expected);
    assert_eq!((group.start_offset(), group.is_clean()), (0, false));
    // A restart writes them again.
    let stored = StoredState {
        batches: archiving
            .map(
                |(first_offset, last_offset, state, deliveries)| StateBatch {
                    first_offset,
                    last_offset,
                    state,
                    deliveries,
                },
            )
            .into(),
        ..StoredState::default()
    };
    let mut restarted = SharePartition::new(&stored, 1000);
    assert_eq!(restarted.take_dead_letters(), letters);
    assert!(group.dead_letters_written(&letters));
    let archived = [(0, 1, Settled::Archived, 1), (3, 3, Settled::Archived, 1)];
    assert_eq!(write(&mut group), archived);
    assert_eq!((group.start_offset(), group.is_clean()), (4, true));
    assert!(!group.dead_letters_written(&letters));
}
