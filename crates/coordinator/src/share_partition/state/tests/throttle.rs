//! The portions in which records come that fail again and again.

use super::*;

/// The size of each portion with the deliveries of its first record, until the log is done with. `kind` is the
/// acknowledgement of an offset.
fn portions(
    group: &mut SharePartition,
    log: &[FetchedBatch],
    request: &Acquire,
    deliveries: i16,
    kind: impl Fn(i64) -> AcknowledgeType,
) -> Vec<(i64, i16)> {
    let limits = ShareLimits {
        deliveries,
        record_locks: 2_000,
        ..LIMITS
    };
    let mut portions = Vec::new();
    while group.start_offset() <= log[log.len() - 1].last {
        let from = group.next_fetch(&limits, request.max_records).unwrap().from;
        let acquired = group.acquire(request, from, log, &limits, seconds(0));
        portions.push((acquired.count, acquired.records[0].deliveries));
        for AcquiredRecords { first, last, .. } in acquired.records {
            let types = &Vec::from_iter((first..=last).map(&kind));
            let acknowledgement = Acknowledgement { first, last, types };
            group
                .acknowledge("a", &[acknowledgement], &limits, seconds(0))
                .unwrap();
        }
        write(group);
    }
    portions
}

/// The sizes of the portions that begin with a record in this delivery.
fn sizes(portions: &[(i64, i16)], delivery: i16) -> Vec<i64> {
    let portions = portions.iter().filter(|(_, of)| *of == delivery);
    portions.map(|(size, _)| *size).collect()
}

#[test]
fn each_delivery_halves_the_records_that_were_acquired_together() {
    // It does not matter how the producer has batched them.
    for log in [&batches(128)[..1], &batches(8)[..16]] {
        for mode in [BatchOptimized, RecordLimit] {
            let found = portions(&mut new(), log, &request("a", mode, 500), 10, |_| Release);
            for (delivery, size) in (1..).zip([128, 128, 128, 128, 128, 64, 32, 16, 8, 1]) {
                assert_eq!(sizes(&found, delivery), vec![size; 128 / size as usize]);
            }
        }
    }
}

#[test]
fn a_portion_ends_with_its_in_flight_batch() {
    let request = Acquire {
        batch_size: 25,
        ..request("a", BatchOptimized, 500)
    };
    let found = portions(&mut new(), &batches(25)[..2], &request, 5, |_| Release);
    assert_eq!(sizes(&found, 3), [50]);
    assert_eq!(sizes(&found, 4), [12, 12, 1, 12, 12, 1]);
    assert_eq!(sizes(&found, 5), [1; 50]);
}

#[test]
fn accepted_records_still_count_for_the_size() {
    let request = request("a", BatchOptimized, 500);
    let kind = |offset| {
        if offset < 20 || offset % 4 == 0 {
            Accept
        } else {
            Release
        }
    };
    let found = portions(&mut new(), &batches(100)[..1], &request, 5, kind);
    assert_eq!(sizes(&found, 3), [60]);
    assert_eq!(sizes(&found, 4), [50, 10]);
}

#[test]
fn only_a_record_limit_makes_a_portion_smaller() {
    let fourth = |mode| {
        let found = portions(
            &mut new(),
            &batches(100)[..1],
            &request("a", mode, 20),
            5,
            |_| Release,
        );
        sizes(&found, 4)
    };
    assert_eq!(fourth(BatchOptimized), [50, 50]);
    assert_eq!(fourth(RecordLimit), [20; 5]);
}

#[test]
fn after_a_restart_the_stored_batches_are_halved() {
    let stored = StoredState {
        batches: vec![StateBatch {
            first_offset: 10,
            last_offset: 49,
            state: Settled::Available,
            deliveries: 3,
        }],
        ..StoredState::default()
    };
    let mut group = SharePartition::new(&stored, 100);
    let request = request("a", BatchOptimized, 500);
    let found = portions(&mut group, &batches(100)[..1], &request, 5, |_| Accept);
    assert_eq!(found, [(10, 1), (20, 4), (20, 4), (50, 1)]);
}
