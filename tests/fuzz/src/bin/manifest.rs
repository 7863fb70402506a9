//! Manifests of remote segments, and the sizes of compressed chunks in them.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_tiering::chunk_index::decode_sizes;
use ottla_tiering::manifest::Manifest;

fuzz_target!(|data: &[u8]| {
    let _ = decode_sizes(&String::from_utf8_lossy(data));
    let Ok(manifest) = Manifest::parse(data) else {
        return;
    };
    if let Some(chunks) = &manifest.compressed
        && let Some(last) = u64::from(manifest.size).checked_sub(1)
    {
        let (original, stored) = chunks.chunk_at(last).expect("a chunk");
        assert_eq!((original.end, stored.end), (last + 1, chunks.stored_size()));
    }
});
