//! Reads through the cache: its limits, shared downloads, read-ahead, and chunks that the plugin has compressed.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use base64::Engine;
use ottla_protocol::compression::{Codec, Compression};
use ottla_protocol::ids::Offset;
use ottla_protocol::testing::{Random, add_to_corpus};
use ottla_storage::fs::crash::CrashFs;
use ottla_tiering::Clock;
use ottla_tiering::reader::RemoteRead;
use serde_json::{Value, json};

use crate::world::{Model, Node, POLICY, SMALL, Shape, bytes_of, tiered};

/// A node whose partitions each have `count` remote batches with values of `size` bytes, in one segment.
fn filled(partitions: i32, count: usize, size: usize, cache_bytes: u64) -> (Node, Vec<Model>) {
    let shape = Shape {
        partitions,
        segment_bytes: (count * (size + 100)) as u32,
        cache_bytes,
        ..SMALL
    };
    let node = Node::start(&CrashFs::default(), &Arc::default(), shape, POLICY);
    let fill = |index| {
        let mut model = Model::default();
        for batch in 0..count {
            model.write_records(
                &node,
                index,
                None,
                &[vec![(batch as i32 + index) as u8; size]],
            );
        }
        node.log(index)
            .lock()
            .roll(node.broker.world.now())
            .unwrap();
        model.clone().write_records(&node, index, None, &[vec![]]);
        model
    };
    let models = (0..partitions).map(fill).collect();
    node.settle();
    assert_eq!(node.starts(), (0, count as i64));
    node.broker.world.downloaded.store(0, SeqCst);
    (node, models)
}

fn size_of(model: &Model) -> u64 {
    model
        .batches
        .iter()
        .map(|batch| batch.bytes.len() as u64)
        .sum()
}

#[test]
fn many_readers_share_a_small_cache_and_download_little_twice() {
    const CACHE: u64 = 256 << 10;
    let (node, models) = filled(200, 12, 5000, CACHE);
    let (world, mut next) = (&node.broker.world, vec![0; models.len()]);
    while next.iter().any(|next| *next < 12) {
        // As in a fetch, what was found is held until all partitions were read.
        let mut response = Vec::new();
        for (index, next) in next.iter_mut().enumerate().filter(|(_, next)| **next < 12) {
            let read = node
                .try_read(index as i32, Offset(*next as i64), 11_000)
                .unwrap();
            if let RemoteRead::Found(found) = read {
                let until = found.slice.next_offset.0 as usize;
                let expected = models[index].batches[*next..until].iter();
                let expected: Vec<u8> = expected.flat_map(|batch| batch.bytes.to_vec()).collect();
                let ranges = found.chunks.resolve(&found.slice.ranges);
                assert!(
                    bytes_of(&ranges) == expected && ranges.iter().all(|r| r.file.fd().is_some())
                );
                response.push(ranges);
                *next = until;
            }
            let (bytes, files) = node.tier.cache_usage();
            assert!(
                bytes <= CACHE && files <= 128,
                "{bytes} bytes in {files} files"
            );
        }
        // No chunk waits so long for its reader that it is given up, so progress needs no timeout.
        if world.monotonic() < Duration::from_secs(4) {
            world.wait(Duration::from_micros(500));
        }
        std::thread::yield_now();
    }
    let (downloaded, size) = (
        world.downloaded.load(SeqCst),
        models.iter().map(size_of).sum::<u64>(),
    );
    assert!(downloaded < 2 * size, "{downloaded} of {size}");
}

#[test]
fn a_batch_that_is_larger_than_the_cache_is_sent() {
    let (node, models) = filled(1, 3, 400_000, 256 << 10);
    for batch in &models[0].batches {
        assert!(node.read(0, batch.start, 1).unwrap().0 == batch.bytes[..]);
    }
}

#[test]
fn readers_share_downloads_and_a_miss_does_not_wait() {
    let (node, models) = filled(1, 10, 1000, 16 << 20);
    let world = &node.broker.world;
    let gate = world.gate.lock().unwrap();
    for _ in 0..50 {
        assert!(matches!(
            node.try_read(0, Offset(0), 1 << 20),
            Ok(RemoteRead::Pending(None))
        ));
    }
    let gets = world.gets.load(SeqCst);
    drop(gate);
    for _ in 0..50 {
        assert_eq!(
            node.read(0, Offset(0), 1 << 20).unwrap().0.len() as u64,
            size_of(&models[0])
        );
    }
    assert_eq!(
        world.gets.load(SeqCst) - gets,
        3,
        "manifest, indexes, batches"
    );
}

#[test]
fn a_reader_finds_the_next_chunks_on_their_way() {
    const CHUNK: u64 = 64 << 10;
    let (node, models) = filled(1, 400, 5000, 16 * CHUNK);
    let mut next = 0;
    while next < 100 {
        next += node.read(0, Offset(next as i64), 1).map(|_| 1).unwrap();
    }
    let sent = size_of(&models[0]) / 4;
    while node.broker.world.downloaded.load(SeqCst) < sent + 4 * CHUNK {
        node.read(0, Offset(99), 1).unwrap();
    }
    assert!(node.broker.world.downloaded.load(SeqCst) < sent + 10 * CHUNK);
}

#[test]
fn downloads_keep_to_the_quota() {
    let (node, models) = filled(1, 200, 5000, 1 << 20);
    node.broker.fetch_rate.store(100_000, SeqCst);
    node.manager.run_once();
    for batch in &models[0].batches {
        node.read(0, batch.start, 1).unwrap();
    }
    // The simulated clock runs only while the reader is told to wait.
    let waited = node.broker.world.monotonic().as_secs_f64();
    assert!((9.0..11.0).contains(&waited), "{waited}");
}

#[test]
fn chunks_that_the_plugin_has_compressed_are_read() {
    const CHUNK: usize = 400;
    let random = &mut Random(1);
    let (node, model, _) = tiered(60, SMALL, random);
    let compress = |bytes: &[u8]| {
        let mut frame = Vec::new();
        Codec::from(Compression::Zstd)
            .compress(bytes, &mut frame)
            .unwrap();
        frame
    };
    let mut outside = node.broker.world.outside();
    let logs = outside.objects.clone().into_iter();
    for (key, log) in logs.filter(|(key, _)| key.ends_with(".log")) {
        let chunks: Vec<_> = log.chunks(CHUNK).map(compress).collect();
        let (last, others) = chunks.split_last().unwrap();
        let base = others.iter().map(Vec::len).min().unwrap() as u32;
        let mut sizes = [(chunks.len() as u32).to_be_bytes(), base.to_be_bytes()].concat();
        sizes.push(2);
        sizes.extend(
            others
                .iter()
                .flat_map(|one| ((one.len() as u32 - base) as u16).to_be_bytes()),
        );
        sizes.extend((last.len() as u32).to_be_bytes());
        let name = key.replace(".log", ".rsm-manifest");
        let mut manifest: Value = serde_json::from_slice(&outside.objects[&name]).unwrap();
        manifest["compression"] = true.into();
        manifest["chunkIndex"] = json!({
            "type": "variable",
            "originalChunkSize": CHUNK,
            "originalFileSize": log.len(),
            "transformedChunks": base64::engine::general_purpose::STANDARD.encode(compress(&sizes)),
        });
        add_to_corpus("manifest", &[manifest.to_string().as_bytes()]);
        outside
            .objects
            .insert(name, Arc::new(manifest.to_string().into()));
        outside.objects.insert(key, Arc::new(chunks.concat()));
    }
    drop(outside);
    node.check(&model, random);
}
