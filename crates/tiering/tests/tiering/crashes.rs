//! A power failure before each change of the disk, the store and the metadata topic.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use ottla_protocol::ids::{LeaderEpoch, Offset};
use ottla_protocol::testing::{Random, seeds};
use ottla_storage::Retention;
use ottla_storage::fs::crash::CrashFs;
use ottla_tiering::{Clock, Policy};

use crate::world::{Model, Node, Outside, POLICY, SMALL, Shape, World, partition, tiered};

/// Collects what a crash would leave at each step.
struct Crashes {
    is_on: AtomicBool,
    found: Mutex<(Random, Vec<(CrashFs, Outside)>)>,
}

impl Crashes {
    fn new(fs: &CrashFs, world: &Arc<World>, seed: u64) -> Arc<Self> {
        let crashes = Arc::new(Self {
            is_on: AtomicBool::new(false),
            found: Mutex::new((Random(seed), Vec::new())),
        });
        let (this, weak) = (Arc::clone(&crashes), Arc::downgrade(world));
        let note = Arc::new(move |fs: &CrashFs| {
            if let Some(world) = weak.upgrade().filter(|_| this.is_on.load(SeqCst)) {
                let (random, found) = &mut *this.found.lock().unwrap();
                let kept = random.one_of(&[0, 50, 50, 100]);
                found.push((fs.crash(random.bits(), kept), world.outside().clone()));
            }
        });
        let (other, disk) = (Arc::clone(&note), fs.clone());
        fs.observe(Box::new(move |fs| note(fs)));
        assert!(world.observer.set(Box::new(move || other(&disk))).is_ok());
        crashes
    }

    fn during(&self, work: impl FnOnce()) -> Vec<(CrashFs, Outside)> {
        self.is_on.store(true, SeqCst);
        work();
        self.is_on.store(false, SeqCst);
        std::mem::take(&mut self.found.lock().unwrap().1)
    }
}

/// The store has three objects for each segment that is copied, and nothing else.
fn assert_no_orphans(node: &Node) {
    let (segments, _) = node.tier.size_of(partition(0)).unwrap();
    assert_eq!(node.broker.world.outside().objects.len(), 3 * segments);
    assert_eq!(node.manager.problem(), None);
}

#[test]
fn copies_and_retention_lose_nothing_and_leave_nothing() {
    let mut checked = 0;
    for seed in seeds(4) {
        let random = &mut Random(seed);
        let retention = match seed % 2 {
            0 => Retention { ms: 330, bytes: -1 },
            _ => Retention {
                ms: -1,
                bytes: 6000,
            },
        };
        let policy = Policy {
            retention,
            ..POLICY
        };
        let (fs, world, mut model) = (CrashFs::default(), Arc::default(), Model::default());
        let node = Node::start(&fs, &world, SMALL, policy);
        let crashes = Crashes::new(&fs, &world, seed);
        for epoch in 0..4 {
            node.broker.epoch.store(epoch, SeqCst);
            (0..16).for_each(|_| model.write(&node, random));
            node.log(0).flush().unwrap();
            let start = model.start_for(retention, world.now().0);
            let before = node.starts().0;
            for (fs, outside) in crashes.during(|| node.settle()) {
                let next = Node::start(&fs, &World::with(outside), SMALL, policy);
                next.broker.epoch.store(epoch + 1, SeqCst);
                assert!((before..=start).contains(&next.starts().0));
                next.load();
                next.check(&model, random);
                next.settle();
                assert_eq!(next.starts().0, start);
                assert_no_orphans(&next);
                // Transactions that are open may have begun in segments that are gone.
                let mut model = model.clone();
                (0..3).for_each(|id| model.end_transaction(&next, id, false));
                next.check(&model, random);
                checked += 1;
            }
            assert_eq!(node.starts().0, start);
            node.check(&model, random);
        }
    }
    assert!(checked > 100, "{checked}");
}

#[test]
fn the_objects_of_a_deleted_topic_go() {
    let (node, _, fs) = tiered(40, SMALL, &mut Random(1));
    let crashes = Crashes::new(&fs, &node.broker.world, 1);
    node.broker.is_deleted.store(true, SeqCst);
    node.manager.run_once();
    assert!(
        !node.broker.world.outside().objects.is_empty(),
        "it has to be missing twice"
    );
    let found = crashes.during(|| _ = node.manager.run_once());
    assert!(found.len() > 9 && node.broker.world.outside().objects.is_empty());
    for (fs, outside) in found {
        let next = Node::start(&fs, &World::with(outside), SMALL, POLICY);
        next.broker.is_deleted.store(true, SeqCst);
        (0..2).for_each(|_| _ = next.manager.run_once());
        assert!(next.broker.world.outside().objects.is_empty());
    }
}

#[test]
fn a_follower_starts_from_the_tier_or_stays_empty() {
    for seed in seeds(6) {
        let random = &mut Random(seed);
        let (fs, world, mut model) = (CrashFs::default(), Arc::default(), Model::default());
        let leader = Node::start(&fs, &world, SMALL, POLICY);
        for epoch in 0..4 {
            leader.broker.epoch.store(epoch, SeqCst);
            (0..12).for_each(|_| model.write(&leader, random));
        }
        (0..3).for_each(|id| model.end_transaction(&leader, id, false));
        leader
            .log(0)
            .lock()
            .advance_start(model.batches[3].start)
            .unwrap();
        leader.settle();
        let (start, local_start) = leader.starts();
        let (last, shape) = (Offset(local_start - 1), Shape { broker: 2, ..SMALL });
        let epoch = leader.log(0).reader().epoch_at(last).unwrap();
        let follower = |fs: &CrashFs| {
            let node = Node::start(fs, &world, shape, POLICY);
            node.load();
            node
        };
        let start_from_tier = |node: &Node| {
            let remote = node.tier.end_of_segment(partition(0), last, epoch).unwrap();
            let logs = &node.broker.logs;
            (logs.continue_after_remote(&node.log(0), Offset(start), &remote, world.now()))
                .unwrap();
        };
        let copy = |node: &Node, from: i64, to: i64| {
            for batch in (model.batches.iter()).filter(|batch| (from..to).contains(&batch.start.0))
            {
                let log = node.log(0);
                (log.lock()
                    .append_as_follower(&batch.bytes, LeaderEpoch(9), world.now()))
                .unwrap();
                log.lock().on_high_watermark(batch.end);
            }
        };
        let fs = CrashFs::default();
        let node = follower(&fs);
        copy(&node, 0, start + 5);
        node.log(0).flush().unwrap();
        let found = Crashes::new(&fs, &world, seed).during(|| start_from_tier(&node));
        assert!(found.len() > 10);
        for fs in found
            .into_iter()
            .map(|(fs, _)| fs)
            .chain([fs.crash(seed, 0)])
        {
            let node = follower(&fs);
            if node.log(0).reader().log_end_offset().0 < local_start {
                start_from_tier(&node);
            }
            assert_eq!(node.starts(), (start, local_start));
            // A truncation to the local start keeps what is in the tier.
            copy(&node, local_start, i64::MAX);
            (node
                .broker
                .logs
                .truncate_to(&node.log(0), Offset(local_start), world.now()))
            .unwrap();
            assert_eq!(node.starts(), (start, local_start));
            copy(&node, local_start, i64::MAX);
            node.check(&model, random);
            let epochs = |node: &Node| node.log(0).reader().leader_epochs();
            assert_eq!(epochs(&node), epochs(&leader));
            // One into the tier starts over, and does not raise the log start offset.
            (node
                .broker
                .logs
                .truncate_to(&node.log(0), last, world.now()))
            .unwrap();
            assert_eq!(node.starts(), (start, start));
        }
    }
}
