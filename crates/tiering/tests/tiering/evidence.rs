//! Metadata that is missing or damaged never deletes an object.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use ottla_protocol::testing::{Random, seeds};
use ottla_tiering::catalog::Catalog;
use ottla_tiering::manifest::Manifest;
use ottla_tiering::record::SegmentState;
use ottla_tiering::verify::verify;
use ottla_tiering::{Policy, RemoteSegment, Store};

use crate::world::{Node, POLICY, SMALL, World, tiered};

#[test]
fn the_objects_of_an_unknown_topic_stay_and_are_reported() {
    let (node, _, _) = tiered(40, SMALL, &mut Random(1));
    let (broker, before) = (&node.broker, node.broker.world.outside().clone());
    broker.is_deleted.store(true, SeqCst);
    broker.is_unknown.store(true, SeqCst);
    for _ in 0..5 {
        node.manager.run_once();
        broker.world.wait(Duration::from_secs(86_400));
    }
    assert_eq!(broker.world.outside().objects, before.objects);
    assert_eq!(broker.world.outside().metadata, before.metadata);
    let problem = node.manager.problem().unwrap();
    assert!(problem.contains("remote segments are kept"), "{problem}");

    broker.is_unknown.store(false, SeqCst);
    (0..2).for_each(|_| _ = node.manager.run_once());
    assert!(broker.world.outside().objects.is_empty());
    assert_eq!(node.manager.problem(), None);
}

#[test]
fn a_topic_that_has_lost_its_config_for_tiering_keeps_its_objects() {
    let (node, _, fs) = tiered(40, SMALL, &mut Random(5));
    let before = node.broker.world.outside().clone();
    let untiered = Policy {
        is_tiered: false,
        ..POLICY
    };
    let next = Node::start(&fs.kill(), &World::with(before.clone()), SMALL, untiered);
    next.settle();
    assert_eq!(next.broker.world.outside().objects, before.objects);
    assert!(next.manager.problem().unwrap().contains("is not tiered"));
    next.broker.policy.lock().unwrap().deletes_on_disable = true;
    next.settle();
    assert!(next.broker.world.outside().objects.is_empty());
}

#[test]
fn a_metadata_topic_that_has_lost_its_end_costs_no_object() {
    let random = &mut Random(2);
    let (node, model, fs) = tiered(40, SMALL, random);
    let whole = node.broker.world.outside().clone();
    for kept in 0..whole.metadata.len() {
        let mut outside = whole.clone();
        outside.metadata.truncate(kept);
        let next = Node::start(&fs.kill(), &World::with(outside), SMALL, POLICY);
        next.settle();
        assert_eq!(next.broker.world.outside().objects, whole.objects, "{kept}");
        assert_eq!(next.starts(), node.starts(), "{kept}");
        if kept == 0 {
            assert!(next.manager.problem().unwrap().contains("--rebuild"));
        }
        // Only the record is lost that the last copy has finished.
        if kept + 1 == whole.metadata.len() {
            next.check(&model, random);
        }
    }
}

#[test]
fn copies_go_on_when_the_metadata_topic_begins_again() {
    let random = &mut Random(3);
    let (node, mut model, _) = tiered(60, SMALL, random);
    let before = node.starts();
    node.broker.world.outside().metadata.clear();
    (0..20).for_each(|_| model.write(&node, random));
    (0..3).for_each(|id| model.end_transaction(&node, id, true));
    node.settle();
    assert!(node.starts().1 > before.1);
    node.check(&model, random);
}

#[test]
fn verify_finds_each_object_with_another_size() {
    let (node, _, _) = tiered(40, SMALL, &mut Random(4));
    let whole = node.broker.world.outside().clone();
    let manifests = (whole.objects.iter()).filter(|(key, _)| key.ends_with("manifest"));
    let segments: Vec<(RemoteSegment, _)> =
        (manifests.map(|(_, bytes)| Manifest::parse(bytes).unwrap().segment.unwrap())).collect();
    let catalog = || {
        let mut catalog = Catalog::default();
        for (segment, time) in &segments {
            catalog.apply(segment.copy_started(*time));
            catalog.apply(segment.update(SegmentState::CopyFinished, segment.broker, *time));
        }
        Ok(catalog)
    };
    let damaged = |outside| {
        let store: Arc<dyn Store> = World::with(outside);
        verify(&store, "p/", &catalog).unwrap().damaged
    };
    assert!(damaged(whole.clone()).is_empty());
    for seed in seeds(60) {
        let (random, mut outside) = (&mut Random(seed), whole.clone());
        let (key, bytes) = whole
            .objects
            .iter()
            .nth(random.index(whole.objects.len()))
            .unwrap();
        let mut bytes = bytes.to_vec();
        bytes.resize(
            random.one_of(&[0, bytes.len() / 2, bytes.len() - 1, bytes.len() + 1]),
            0,
        );
        outside.objects.insert(key.clone(), Arc::new(bytes));
        let found = damaged(outside);
        assert!(
            matches!(&found[..], [one] if one.contains(key)),
            "seed {seed}: {found:?}"
        );
    }
}
