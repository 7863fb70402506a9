//! Consumers learn of aborted records in the tier, whatever became of the transaction indexes.

use std::path::Path;
use std::sync::Arc;

use ottla_protocol::ids::Offset;
use ottla_protocol::record::BatchHeader;
use ottla_protocol::testing::{Random, seeds};
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::{AbortedTransaction, Fs};
use serde_json::Value;

use crate::world::{Model, Node, POLICY, SMALL, tiered};

/// Stop the node, remove the transaction indexes of both tiers, and start it again.
fn without_indexes(node: &Node, fs: &CrashFs) -> Node {
    node.broker.logs.close(1).unwrap();
    let fs = fs.kill();
    let dir = Path::new("data/t-0");
    for entry in fs.list(dir).unwrap() {
        if entry.name.ends_with(".txnindex") {
            fs.remove_file(&dir.join(entry.name)).unwrap();
        }
    }
    let world = &node.broker.world;
    for (key, object) in &mut world.outside().objects {
        if key.ends_with("manifest") {
            let mut manifest: Value = serde_json::from_slice(object).unwrap();
            manifest["segmentIndexes"]["transaction"] = Value::Null;
            *object = Arc::new(manifest.to_string().into_bytes());
        }
    }
    let restarted = Node::start(&fs, world, SMALL, POLICY);
    restarted.load();
    restarted
}

/// Whether a consumer with this list hides the batch.
fn hides(aborted: &[AbortedTransaction], header: &BatchHeader) -> bool {
    aborted.iter().any(|txn| {
        txn.producer_id == header.producer_id()
            && (txn.first_offset..txn.last_offset).contains(&header.base_offset())
    })
}

/// Read all remote batches, and return how many are hidden.
fn check(node: &Node, model: &Model, random: &mut Random) -> usize {
    let mut hidden = 0;
    let mut next = Offset(0);
    while next.0 < node.starts().1 {
        let (bytes, aborted) = node
            .read(0, next, random.one_of(&[1, 700, 1 << 20]))
            .unwrap();
        let mut rest = &bytes[..];
        while let Some(header) = BatchHeader::read(rest) {
            assert_eq!(
                hides(&aborted, &header),
                hides(&model.aborted, &header),
                "at {next}"
            );
            hidden += usize::from(hides(&aborted, &header));
            next = header.next_offset();
            rest = &rest[header.size().unwrap()..];
        }
    }
    hidden
}

#[test]
fn the_markers_tell_what_no_index_has() {
    let mut hidden = 0;
    for seed in seeds(20) {
        let random = &mut Random(seed);
        let (node, model, fs) = tiered(80, SMALL, random);
        hidden += check(&without_indexes(&node, &fs), &model, random);
    }
    assert!(hidden > 0);
}

#[test]
fn a_marker_is_found_many_segments_later_on_the_local_disk() {
    for is_committed in [false, true] {
        let fs = CrashFs::default();
        let node = Node::start(&fs, &Arc::default(), SMALL, POLICY);
        let mut model = Model::default();
        (0..60).for_each(|_| model.write_records(&node, 0, Some(1), &[vec![0; 100]]));
        model.end_transaction(&node, 1, is_committed);
        node.settle();
        let remote = node.starts().1 as usize;
        assert!(remote > 30);
        let hidden = check(&without_indexes(&node, &fs), &model, &mut Random(1));
        assert_eq!(hidden, if is_committed { 0 } else { remote });
    }
}
