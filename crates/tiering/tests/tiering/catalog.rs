//! The catalog against a search through all segments.

use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, Timestamp};
use ottla_protocol::testing::{Random, seeds};
use ottla_storage::{EpochEntry, LeaderEpochs};
use ottla_tiering::RemoteSegment;
use ottla_tiering::catalog::Catalog;
use ottla_tiering::record::SegmentState::{self, *};
use uuid::Uuid;

use crate::world::partition;

pub(crate) fn segment(id: u128, (start, end): (i64, i64), epochs: &[(i32, i64)]) -> RemoteSegment {
    let entry = |&(epoch, start): &(i32, i64)| EpochEntry {
        epoch: LeaderEpoch(epoch),
        start_offset: Offset(start),
    };
    RemoteSegment {
        id: Uuid::from_u128(id),
        topic: "t".into(),
        partition: partition(0),
        start: Offset(start),
        end: Offset(end),
        max_timestamp: Timestamp(5),
        size: 100,
        epochs: epochs.iter().map(entry).collect(),
        broker: BrokerId(1),
        custom_metadata: None,
        has_no_aborts: false,
    }
}

fn apply(catalog: &mut Catalog, segment: &RemoteSegment, states: &[SegmentState]) {
    for state in states {
        assert!(catalog.apply(match state {
            CopyStarted => segment.copy_started(Timestamp(1)),
            state => segment.update(*state, BrokerId(1), Timestamp(2)),
        }));
    }
}

fn history(entries: &[(i32, i64)]) -> LeaderEpochs {
    let lines = entries
        .iter()
        .map(|(epoch, start)| format!("{epoch} {start}\n"));
    let text = format!("0\n{}\n{}", entries.len(), lines.collect::<String>());
    LeaderEpochs::parse(text.as_bytes()).unwrap()
}

#[test]
fn states_only_advance() {
    let table: [(&[SegmentState], Option<SegmentState>); 6] = [
        (&[CopyFinished], None),
        (
            &[CopyStarted, CopyFinished, CopyStarted, CopyFinished],
            Some(CopyFinished),
        ),
        (
            &[CopyStarted, DeleteStarted, CopyFinished],
            Some(DeleteStarted),
        ),
        (
            &[CopyStarted, CopyFinished, DeleteFinished],
            Some(CopyFinished),
        ),
        (
            &[CopyStarted, CopyFinished, DeleteStarted, DeleteStarted],
            Some(DeleteStarted),
        ),
        (
            &[CopyStarted, DeleteStarted, DeleteFinished, CopyFinished],
            None,
        ),
    ];
    for (states, expected) in table {
        let (mut catalog, segment) = (Catalog::default(), segment(1, (0, 10), &[(0, 0)]));
        apply(&mut catalog, &segment, states);
        let segments = catalog.for_partition(partition(0));
        assert_eq!(segments.get(segment.id).map(|entry| entry.state), expected);
        assert_eq!(
            segments.bytes(),
            100 * u64::from(expected == Some(CopyFinished))
        );
    }
}

#[test]
fn epochs_without_records_do_not_hide_a_segment() {
    let mut catalog = Catalog::default();
    let with_empty = segment(1, (0, 20), &[(0, 0), (1, 10), (2, 10), (3, 20)]);
    apply(&mut catalog, &with_empty, &[CopyStarted, CopyFinished]);
    let until = |entries| {
        catalog
            .for_partition(partition(0))
            .copied_until(&history(entries), Offset(0))
    };
    assert_eq!(until(&[(0, 0), (2, 10), (5, 20)]), Offset(20));
    assert_eq!(until(&[(0, 0), (1, 10)]), Offset(10));
    assert_eq!(until(&[(0, 0), (4, 7)]), Offset(7));
}

#[test]
fn each_offset_is_found_in_a_segment_of_its_history_if_there_is_one() {
    for seed in seeds(200) {
        let random = &mut Random(seed);
        // Each history leaves an earlier one at some offset, with a new epoch.
        let mut histories = vec![vec![(0, 0)]];
        for epoch in 1..6 {
            let (mut entries, from) = (
                histories[random.index(histories.len())].clone(),
                1 + random.below_i64(60),
            );
            entries.retain(|(_, start)| *start < from);
            histories.push([entries, vec![(epoch, from)]].concat());
        }
        let (mut catalog, mut all) = (Catalog::default(), Vec::new());
        for id in 0..random.below(12) {
            let (entries, start) = (&histories[random.index(6)], random.below_i64(60));
            let end = start + 1 + random.below_i64(25);
            let first = entries.partition_point(|(_, from)| *from <= start) - 1;
            let own = entries[first..].iter().filter(|(_, from)| *from < end);
            let own: Vec<_> = own
                .map(|(epoch, from)| (*epoch, start.max(*from)))
                .collect();
            all.push(segment(id.into(), (start, end), &own));
            apply(
                &mut catalog,
                &all[id as usize],
                &[CopyStarted, CopyFinished],
            );
        }
        let history = history(&histories[random.index(6)]);
        let has = |one: &RemoteSegment, at: Offset| one.epoch_at(at) == history.epoch_at(at);
        let mut found = Vec::new();
        for span in catalog
            .for_partition(partition(0))
            .spans(&history, Offset(0))
        {
            assert!((span.from.0..span.until.0).all(|at| has(&span.segment, Offset(at))));
            found.extend(span.from.0..span.until.0);
        }
        let expected = (0..100).filter(|at| all.iter().any(|one| has(one, Offset(*at))));
        assert_eq!(found, expected.collect::<Vec<_>>());
    }
}
