//! Combines the stored state batches of a partition with new ones (`PersisterStateBatchCombiner`).

use std::collections::BTreeMap;

use super::records::StateBatch;

/// Delivery count and delivery state; the highest wins.
type Rank = (i16, i8);

/// The state of the batches after `changes` are applied to `current`, without the offsets below `start_offset`; -1 keeps
/// them all. For each offset the highest delivery count wins, then the highest delivery state. The result is in order and
/// has the fewest batches possible.
pub(crate) fn combine(
    current: &[StateBatch],
    changes: &[StateBatch],
    start_offset: i64,
) -> Vec<StateBatch> {
    let kept: Vec<StateBatch> = (current.iter().chain(changes))
        .filter(|batch| start_offset == -1 || batch.last_offset >= start_offset)
        .map(|batch| StateBatch {
            first_offset: batch.first_offset.max(start_offset),
            ..*batch
        })
        .collect();
    if kept.len() <= 1 {
        return kept;
    }
    // How many batches with a count and state begin or end at an offset.
    let mut edges: BTreeMap<i64, Vec<(Rank, i32)>> = BTreeMap::new();
    for batch in &kept {
        let state = (batch.delivery_count, batch.delivery_state);
        let end = batch.last_offset.saturating_add(1);
        edges
            .entry(batch.first_offset)
            .or_default()
            .push((state, 1));
        edges.entry(end).or_default().push((state, -1));
    }
    let mut open: BTreeMap<Rank, i32> = BTreeMap::new();
    let mut combined: Vec<StateBatch> = Vec::new();
    let mut from = 0;
    for (offset, changes) in edges {
        if let Some(((delivery_count, delivery_state), _)) = open.last_key_value() {
            let next = StateBatch {
                first_offset: from,
                last_offset: offset - 1,
                delivery_state: *delivery_state,
                delivery_count: *delivery_count,
            };
            match combined.last_mut().filter(|last| continues(last, &next)) {
                Some(last) => last.last_offset = next.last_offset,
                None => combined.push(next),
            }
        }
        for (state, change) in changes {
            let count = open.entry(state).or_default();
            *count += change;
            if *count == 0 {
                open.remove(&state);
            }
        }
        from = offset;
    }
    combined
}

/// Whether `next` directly follows `last` and has the same state.
fn continues(last: &StateBatch, next: &StateBatch) -> bool {
    last.last_offset + 1 == next.first_offset
        && last.delivery_state == next.delivery_state
        && last.delivery_count == next.delivery_count
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    fn batches(of: &[(i64, i64, i8, i16)]) -> Vec<StateBatch> {
        let batch = |&(first_offset, last_offset, delivery_state, delivery_count)| StateBatch {
            first_offset,
            last_offset,
            delivery_state,
            delivery_count,
        };
        of.iter().map(batch).collect()
    }

    type Batches<'a> = &'a [(i64, i64, i8, i16)];

    #[test]
    fn later_deliveries_replace_earlier_ones() {
        let table: [(Batches<'_>, Batches<'_>, i64, Batches<'_>); 9] = [
            (&[], &[], -1, &[]),
            (&[(1, 5, 0, 1)], &[], 3, &[(3, 5, 0, 1)]),
            (&[(1, 5, 0, 1)], &[], 6, &[]),
            // The same offsets with a higher count, then with a higher state.
            (&[(1, 5, 0, 1)], &[(1, 5, 0, 2)], -1, &[(1, 5, 0, 2)]),
            (&[(1, 5, 0, 2)], &[(1, 5, 2, 2)], -1, &[(1, 5, 2, 2)]),
            (&[(1, 5, 2, 2)], &[(1, 5, 0, 1)], -1, &[(1, 5, 2, 2)]),
            // The middle changes.
            (
                &[(1, 9, 0, 1)],
                &[(3, 4, 2, 1)],
                2,
                &[(2, 2, 0, 1), (3, 4, 2, 1), (5, 9, 0, 1)],
            ),
            // Neighbours with the same state are joined, others are not.
            (
                &[(1, 3, 2, 1), (4, 6, 2, 1)],
                &[(7, 9, 2, 1), (11, 12, 2, 1)],
                -1,
                &[(1, 9, 2, 1), (11, 12, 2, 1)],
            ),
            (
                &[(1, 5, 0, 1), (10, 20, 0, 3)],
                &[(4, 15, 2, 2)],
                -1,
                &[(1, 3, 0, 1), (4, 9, 2, 2), (10, 20, 0, 3)],
            ),
        ];
        for (current, changes, start, expected) in table {
            let found = combine(&batches(current), &batches(changes), start);
            assert_eq!(found, batches(expected), "{current:?} + {changes:?}");
        }
    }

    #[test]
    fn each_offset_has_the_state_with_the_highest_count() {
        for seed in seeds(500) {
            let mut random = Random(seed);
            let mut next = |limit| random.below(limit);
            let mut some = || {
                let count = next(6);
                let batch = |_| {
                    let first = next(30).cast_signed();
                    StateBatch {
                        first_offset: first,
                        last_offset: first + next(8).cast_signed(),
                        delivery_state: [0, 2, 4][next(3) as usize],
                        delivery_count: 1 + i16::try_from(next(3)).unwrap(),
                    }
                };
                (0..count).map(batch).collect::<Vec<_>>()
            };
            let (current, changes) = (some(), some());
            let start = next(20).cast_signed() - 1;
            let combined = combine(&current, &changes, start);
            for offset in 0..40 {
                let at = |batch: &&StateBatch| {
                    (batch.first_offset..=batch.last_offset).contains(&offset)
                };
                let of = |batch: &StateBatch| (batch.delivery_count, batch.delivery_state);
                let expected = current.iter().chain(&changes).filter(at).map(of).max();
                let found: Vec<_> = combined.iter().filter(at).map(of).collect();
                let expected: Vec<_> = expected.filter(|_| offset >= start).into_iter().collect();
                assert_eq!(found, expected, "{offset} of {current:?} + {changes:?}");
            }
        }
    }
}
