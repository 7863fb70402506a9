//! A stored message of format v0 or v1. If it can be read, it converts to a valid batch with the same records.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_protocol::record::LegacyBatch;
use ottla_protocol::record::legacy_record::lengths_agree;

fuzz_target!(|data: &[u8]| {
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
});
