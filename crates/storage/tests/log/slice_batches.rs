//! Parts of a slice: the batches below an offset, and the file ranges of some of them.

use ottla_protocol::ids::Offset;
use ottla_protocol::testing::Random;
use ottla_storage::fs::Source;

use crate::support::{Opening, append, batch, batches, bytes, open, small_config};

#[test]
fn the_ranges_of_some_batches_contain_exactly_these() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), small_config(), Opening::UNKNOWN);
    let mut random = Random(3);
    for _ in 0..60 {
        let count = 1 + random.below(5) as usize;
        append(&mut log, batch(&mut random, count, 100, 5));
    }
    let slice = log
        .reader()
        .read(Offset(4), Offset(i64::MAX), 1 << 20, true)
        .unwrap();
    let all = batches(&bytes(&slice));
    assert!(slice.ranges.len() > 3, "several segments");
    for below in [0, 4, 5, 50, i64::MAX] {
        let found = slice.batches_via(Source::Disk, Offset(below)).unwrap();
        let wanted = all.iter().skip(1);
        let wanted = wanted.take_while(|(header, _)| header.base_offset() < Offset(below));
        assert_eq!(found.len(), 1 + wanted.count());
    }
    let found = slice
        .batches_via(Source::PageCache, Offset(i64::MAX))
        .unwrap();
    for _ in 0..50 {
        let chosen: Vec<bool> = found.iter().map(|_| random.chance(60)).collect();
        let some = found.iter().zip(&chosen).filter(|(_, chosen)| **chosen);
        let ranges = slice.ranges_of(some.map(|(batch, _)| batch));
        let mut part = slice.clone();
        part.len = ranges.iter().map(|range| range.len).sum();
        part.ranges = ranges;
        let some = all.iter().zip(&chosen).filter(|(_, chosen)| **chosen);
        let expected: Vec<u8> = some.flat_map(|((_, batch), _)| batch.clone()).collect();
        assert_eq!(bytes(&part), expected);
    }
    assert!(slice.ranges_of(&found).len() <= slice.ranges.len());
}
