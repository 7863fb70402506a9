//! A stored message of format v0 or v1. If it can be read, it converts to a valid batch with the same records.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::add_to_corpus;
use ottla_protocol::compression::{Codec, Compression};
use ottla_protocol::record::LegacyBatch;
use ottla_protocol::record::legacy_record::lengths_agree;

/// A message without its CRC, which the parser does not check.
fn message(offset: i64, magic: u8, codec: Compression, value: &[u8]) -> Vec<u8> {
    let sized = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes()[..], bytes].concat();
    let timestamp = vec![0; 8 * usize::from(magic)];
    let head = [0, 0, 0, 0, magic, codec.id()];
    let fields = [&head[..], &timestamp, &sized(b"key"), &sized(value)].concat();
    [&offset.to_be_bytes()[..], &sized(&fields)].concat()
}

fn fill_corpus() {
    for magic in [0, 1] {
        let plain = [0, 1]
            .map(|offset| message(offset, magic, Compression::None, b"value"))
            .concat();
        for codec in (0..4).filter_map(Compression::from_id) {
            let mut value = Vec::new();
            Codec::from(codec)
                .compress(&plain, &mut value)
                .expect("a codec");
            add_to_corpus("legacy_batch", &[&message(1, magic, codec, &value)]);
        }
    }
}

fuzz_target!(init: fill_corpus(), |data: &[u8]| check(data));

fn check(data: &[u8]) {
    lengths_agree(data);
    let Ok(message) = LegacyBatch::parse(data) else {
        return;
    };
    let batch = message.up_convert().expect("a batch");
    let header = batch.header();
    assert!(header.matches_crc(&batch.to_bytes()));
    assert_eq!(header.records_count(), message.header().records_count());
    assert_eq!(header.last_offset(), message.header().last_offset());
    let mut records = batch.records(usize::MAX).expect("no codec");
    for old in message.records() {
        let new = records.next().expect("a record").expect("as many");
        let offset = header.base_offset().plus(new.offset_delta.into());
        assert_eq!(
            (offset, new.key, new.value),
            (old.offset, old.key, old.value)
        );
    }
}
