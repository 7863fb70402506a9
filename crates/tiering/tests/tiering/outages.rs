//! A store that is gone or has lost objects, metadata that is lost, and the states in which nothing may be deleted.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_protocol::testing::{Random, seeds};
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::{Fs, ReadError, Retention};
use ottla_tiering::reader::ReadRequest;
use ottla_tiering::{Clock, Host, Policy};

use crate::world::{
    FOR_EVER, Model, Node, POLICY, SMALL, Shape, World, bytes_of, partition, tiered,
};

fn set_retention(node: &Node, retention: Retention) {
    node.broker.policy.lock().unwrap().retention = retention;
}

fn objects(node: &Node) -> usize {
    node.broker.world.outside().objects.len()
}

#[test]
fn a_store_that_is_gone_moves_no_offset_and_fills_no_topic() {
    let random = &mut Random(1);
    let (node, mut model, _) = tiered(40, SMALL, random);
    let (world, starts) = (&node.broker.world, node.starts());
    world.is_store_down.store(true, SeqCst);
    (0..40).for_each(|_| model.write(&node, random));
    (0..3).for_each(|id| model.end_transaction(&node, id, true));
    let records = world.outside().metadata.len();
    (0..20).for_each(|_| node.settle());
    assert_eq!(node.starts(), starts);
    assert!(world.outside().metadata.len() <= records + 6);
    assert!(
        node.manager
            .problem()
            .unwrap()
            .contains("the store is down")
    );
    assert!(node.manager.status().lag_segments > 2);
    assert!(matches!(
        node.read(0, Offset(0), 100),
        Err(ReadError::Io(_))
    ));
    world.is_store_down.store(false, SeqCst);
    world.wait(Duration::from_secs(100));
    node.settle();
    assert!(node.starts().1 > starts.1 && node.manager.status().lag_segments == 0);
    assert_eq!(node.manager.problem(), None);
    node.check(&model, random);
}

#[test]
fn whole_segments_expire_while_the_store_is_gone() {
    let (node, model, _) = tiered(60, SMALL, &mut Random(2));
    let (world, before) = (&node.broker.world, objects(&node));
    world.is_store_down.store(true, SeqCst);
    let retention = Retention { ms: 300, bytes: -1 };
    set_retention(&node, retention);
    node.settle();
    let exact = model.start_for(retention, world.now().0);
    assert!((1..=exact).contains(&node.starts().0) && objects(&node) == before);
    world.is_store_down.store(false, SeqCst);
    node.settle();
    assert!(node.starts().0 == exact && objects(&node) < before);
    // While the first batch stays, retention reads nothing.
    let gets = world.gets.load(SeqCst);
    node.settle();
    assert_eq!(world.gets.load(SeqCst), gets);
}

#[test]
fn a_segment_whose_objects_are_gone_is_copied_again_before_it_leaves_the_disk() {
    let (random, mut model) = (&mut Random(3), Model::default());
    let keep_all = Policy {
        local_retention: FOR_EVER,
        ..POLICY
    };
    let node = Node::start(&CrashFs::default(), &Arc::default(), SMALL, keep_all);
    (0..30).for_each(|_| model.write_records(&node, 0, None, &[vec![1; 200]]));
    node.settle();
    let before = objects(&node);
    assert!(before > 9 && node.starts() == (0, 0));
    (node.broker.world.outside().objects).retain(|key, _| !key.ends_with(".log"));
    *node.broker.policy.lock().unwrap() = POLICY;
    node.manager.run_once();
    assert_eq!(node.starts(), (0, 0));
    (0..before).for_each(|_| node.settle());
    assert!(node.starts().1 > 20 && objects(&node) == before);
    node.check(&model, random);
}

#[test]
fn lost_metadata_is_an_error_and_never_a_new_log_start() {
    let (node, _, fs) = tiered(40, SMALL, &mut Random(4));
    let mut outside = node.broker.world.outside().clone();
    outside.metadata.clear();
    let next = Node::start(&fs.kill(), &World::with(outside), SMALL, POLICY);
    next.settle();
    assert_eq!(
        (next.starts(), objects(&next)),
        (node.starts(), objects(&node))
    );
    assert!(matches!(
        next.read(0, Offset(0), 100),
        Err(ReadError::Io(_))
    ));
    assert!(
        next.manager
            .problem()
            .unwrap()
            .contains("no remote segment for offset 0")
    );
}

#[test]
fn a_read_only_broker_and_a_replaced_one_delete_nothing() {
    let random = &mut Random(5);
    let (node, mut model, _) = tiered(40, SMALL, random);
    let (world, retention) = (&node.broker.world, Retention { ms: 500, bytes: -1 });
    let before = world.outside().clone();
    node.broker.is_read_only.store(true, SeqCst);
    (0..30).for_each(|_| model.write(&node, random));
    set_retention(&node, retention);
    node.settle();
    assert_eq!(node.starts().0, model.start_for(retention, world.now().0));
    node.check(&model, random);
    node.broker.is_deleted.store(true, SeqCst);
    node.settle();
    assert_eq!(world.outside().objects, before.objects);
    assert_eq!(world.outside().metadata, before.metadata);

    node.broker.is_read_only.store(false, SeqCst);
    node.broker.node().adopt(&**world, "p/").unwrap();
    node.settle();
    assert_eq!(objects(&node), before.objects.len() + 1);
    assert!(
        node.manager
            .problem()
            .unwrap()
            .contains("has adopted the tier")
    );
}

#[test]
fn objects_outlive_their_segments_by_the_delay() {
    let shape = Shape {
        delete_delay_ms: 1000,
        ..SMALL
    };
    let (node, _, _) = tiered(40, shape, &mut Random(6));
    let before = objects(&node);
    set_retention(&node, Retention { ms: 0, bytes: -1 });
    node.settle();
    assert_eq!(node.tier.size_of(partition(0)), Some((0, 0)));
    node.broker.world.outside().now += 999;
    node.settle();
    assert_eq!(objects(&node), before);
    node.broker.world.outside().now += 1;
    node.settle();
    assert_eq!(objects(&node), 0);
}

#[test]
fn turning_tiering_off_gives_up_the_remote_records() {
    let random = &mut Random(7);
    let (node, model, _) = tiered(40, SMALL, random);
    let (_, local_start) = node.starts();
    *node.broker.policy.lock().unwrap() = Policy {
        is_tiered: false,
        deletes_on_disable: true,
        ..POLICY
    };
    node.log(0).lock().set_tiered(false);
    node.settle();
    assert_eq!(
        (node.starts(), objects(&node)),
        ((local_start, local_start), 0)
    );
    node.check(&model, random);
}

#[test]
fn open_transactions_lag_and_delay_keep_segments_local() {
    let mut model = Model::default();
    let node = Node::start(&CrashFs::default(), &Arc::default(), SMALL, POLICY);
    let with = |policy| {
        *node.broker.policy.lock().unwrap() = policy;
        node.settle();
        objects(&node) / 3
    };
    (0..4).for_each(|_| model.write_records(&node, 0, Some(1), &[vec![0; 1000]]));
    assert_eq!(with(POLICY), 0);
    model.end_transaction(&node, 1, true);
    node.broker.visible_end.store(0, SeqCst);
    let lag = |copy_lag_ms, copy_lag_bytes| Policy {
        copy_lag_ms,
        copy_lag_bytes,
        ..POLICY
    };
    let disabled = Policy {
        is_copy_disabled: true,
        ..POLICY
    };
    assert_eq!((with(disabled), with(lag(51, -1))), (0, 0));
    assert_eq!(
        (with(lag(50, -1)), with(lag(99, 2000)), with(POLICY)),
        (1, 2, 3)
    );
    assert_eq!(node.starts(), (0, 0));
    node.broker.visible_end.store(i64::MAX, SeqCst);
    let local_retention = Retention { ms: 5, bytes: -1 };
    assert_eq!(
        with(Policy {
            local_retention,
            ..POLICY
        }),
        4,
        "the idle segment is rolled"
    );
    assert_eq!(node.starts(), (0, 5));
}

#[test]
fn missing_producer_snapshots_are_rebuilt() {
    let (random, fs, mut model) = (&mut Random(8), CrashFs::default(), Model::default());
    let node = Node::start(&fs, &Arc::default(), SMALL, POLICY);
    (0..40).for_each(|_| model.write(&node, random));
    (0..3).for_each(|id| model.end_transaction(&node, id, true));
    node.broker.logs.checkpoint().unwrap();
    let (damaged, dir) = (fs.kill(), std::path::Path::new("data/t-0"));
    let other = Node::start(
        &damaged,
        &World::with(node.broker.world.outside().clone()),
        SMALL,
        POLICY,
    );
    for entry in damaged.list(dir).unwrap() {
        if entry.name.ends_with(".snapshot") {
            damaged.remove_file(&dir.join(entry.name)).unwrap();
        }
    }
    let indexes = |node: &Node| {
        node.settle();
        let mut objects = node.broker.world.outside().objects.clone();
        objects.retain(|key, _| key.ends_with(".indexes"));
        objects.into_values().collect::<Vec<_>>()
    };
    assert!(indexes(&node).len() > 2);
    assert_eq!(indexes(&other), indexes(&node));
}

#[test]
fn searches_and_direct_reads_find_each_batch() {
    for seed in seeds(5) {
        let (node, model, _) = tiered(50, SMALL, &mut Random(seed));
        let (log, start) = (node.log(0), model.batches[7].start);
        log.lock().advance_start(start).unwrap();
        let search = |at| {
            let found = (node.tier).offset_for_timestamp(
                partition(0),
                log.reader(),
                Timestamp(at),
                model.end(),
            );
            found.unwrap().map(|found| found.offset)
        };
        assert_eq!((search(0), search(i64::MAX)), (Some(start), None));
        for batch in &model.batches[7..] {
            assert_eq!(
                (search(batch.time - 5), search(batch.time)),
                (Some(batch.start), Some(batch.start))
            );
            let request = ReadRequest {
                partition: partition(0),
                from: batch.end.plus(-1),
                below: model.end(),
                max_bytes: 0,
                whole_first_batch: true,
                is_read_committed: false,
            };
            let slice = node.tier.read_directly(log.reader(), &request).unwrap();
            assert_eq!(bytes_of(&slice.ranges), &batch.bytes[..]);
        }
        let below_start = node.read(0, start.plus(-1), 1);
        assert!(matches!(
            below_start,
            Err(ReadError::OffsetOutOfRange { .. })
        ));
    }
}

#[test]
fn after_an_unclean_election_only_the_new_history_is_served() {
    for seed in seeds(10) {
        let (random, fs, mut model) = (&mut Random(seed), CrashFs::default(), Model::default());
        let old = Node::start(&fs, &Arc::default(), SMALL, POLICY);
        (0..10 + random.below(20)).for_each(|_| model.write(&old, random));
        let (behind, mut lost) = (fs.kill(), model.clone());
        (0..30).for_each(|_| lost.write(&old, random));
        (0..3).for_each(|id| lost.end_transaction(&old, id, false));
        old.settle();
        let new = Node::start(
            &behind,
            &old.broker.world,
            Shape { broker: 2, ..SMALL },
            POLICY,
        );
        new.broker.epoch.store(1, SeqCst);
        let diverges = model.end().0;
        (0..40).for_each(|_| model.write(&new, random));
        (0..3).for_each(|id| model.end_transaction(&new, id, true));
        new.settle();
        assert!(new.starts().1 > diverges);
        new.check(&model, random);
        // Both histories expire.
        set_retention(&new, Retention { ms: 0, bytes: -1 });
        (0..200).for_each(|_| model.write_records(&new, 0, None, &[vec![]]));
        new.settle();
        assert_eq!(objects(&new), 0);
    }
}

#[test]
fn segments_that_an_unclean_election_has_cut_off_stay_until_their_retention_ends() {
    cut_off_segments_expire(true);
}

#[test]
fn a_copy_that_the_old_leader_did_not_finish_expires_with_its_other_segments() {
    cut_off_segments_expire(false);
}

fn cut_off_segments_expire(is_last_copy_finished: bool) {
    let (random, fs, mut model) = (&mut Random(9), CrashFs::default(), Model::default());
    let old = Node::start(&fs, &Arc::default(), SMALL, POLICY);
    (0..3).for_each(|_| model.write_records(&old, 0, None, &[vec![1; 200]]));
    let (behind, mut lost) = (fs.kill(), model.clone());
    (0..40).for_each(|_| lost.write_records(&old, 0, None, &[vec![2; 200]]));
    old.settle();
    let (world, before) = (&old.broker.world, objects(&old));
    if !is_last_copy_finished {
        world.outside().metadata.pop();
    }
    let new = Node::start(&behind, world, Shape { broker: 2, ..SMALL }, POLICY);
    new.broker.epoch.store(1, SeqCst);
    model.write_records(&new, 0, None, &[vec![3]]);
    set_retention(
        &new,
        Retention {
            ms: 1000,
            bytes: -1,
        },
    );
    new.settle();
    assert_eq!(objects(&new), before);
    new.check(&model, random);
    world.outside().now += 1001;
    new.settle();
    assert_eq!((new.starts().0, objects(&new)), (4, 0));
}
