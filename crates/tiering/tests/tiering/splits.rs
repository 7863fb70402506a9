//! Segments that a backup or a repair has split.

use std::fmt::Write;
use std::path::Path;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_protocol::testing::{Random, seeds};
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::{OpenMode, write_all_at};
use ottla_storage::{Fs, Retention};
use ottla_tiering::Clock;

use crate::world::{Model, Node, POLICY, SMALL, Shape, World, partition};

/// No segment gets full, and there is an index entry for every few batches.
const SHAPE: Shape = Shape {
    segment_bytes: 8000,
    ..SMALL
};

/// A node whose only segment has three closed parts and an empty active one.
fn with_split_segment(random: &mut Random) -> (Node, Model) {
    let fs = CrashFs::default();
    let world = Arc::<World>::default();
    let node = Node::start(&fs, &world, SHAPE, POLICY);
    let mut model = Model::default();
    let mut splits = String::new();
    for is_last in [false, false, true] {
        (0..8).for_each(|_| model.write(&node, random));
        if is_last {
            (0..3).for_each(|id| model.end_transaction(&node, id, false));
        }
        node.log(0).lock().roll(world.now()).unwrap();
        let newest = model.batches.last().unwrap().time;
        writeln!(splits, "{} 0 0 0 {newest}", model.end()).unwrap();
    }
    assert_eq!(node.log(0).reader().local_segments().unwrap().len(), 4);
    drop(node);
    let file = fs.open(Path::new("data/t-0/ottla.splits"), OpenMode::Create);
    write_all_at(&*file.unwrap(), &[splits.as_bytes()], 0).unwrap();
    (Node::start(&fs, &world, SHAPE, POLICY), model)
}

#[test]
fn the_parts_of_a_segment_are_copied_as_one_when_the_last_is_closed() {
    for seed in seeds(10) {
        let random = &mut Random(seed);
        let (node, mut model) = with_split_segment(random);
        let world = &node.broker.world;
        node.settle();
        assert!(world.outside().objects.is_empty(), "seed {seed}");
        assert_eq!(node.manager.status().lag_segments, 0);

        node.log(0).lock().roll(world.now()).unwrap();
        let end = model.end();
        let in_tier = model.batches.clone();
        model.write_records(&node, 0, None, &[vec![1]]);
        node.settle();
        assert_eq!(node.manager.status().segments, 1, "seed {seed}");
        assert_eq!(node.starts(), (0, end.0), "seed {seed}");
        node.check(&model, random);
        let log = node.log(0);
        for batch in &in_tier {
            let at = Timestamp(batch.time);
            let found = (node.tier).offset_for_timestamp(partition(0), log.reader(), at, end);
            assert_eq!(found.unwrap().unwrap().offset, batch.start, "seed {seed}");
        }
        let newest = (node.tier).max_timestamp_at(partition(0), log.reader(), Offset(0));
        assert_eq!(newest, in_tier.last().map(|batch| Timestamp(batch.time)));
    }
}

#[test]
fn local_retention_closes_a_split_segment_only_when_all_its_parts_are_old() {
    let (node, model) = with_split_segment(&mut Random(1));
    let world = &node.broker.world;
    node.broker.policy.lock().unwrap().local_retention = Retention { ms: 50, bytes: -1 };
    node.settle();
    assert_eq!(node.starts(), (0, 0));
    world.outside().now += 50;
    node.settle();
    assert_eq!(node.starts(), (0, model.end().0));
    assert_eq!(node.manager.status().segments, 1);
}
