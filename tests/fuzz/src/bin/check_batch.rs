//! A batch in a Produce request. The first byte selects the topic settings, and the CRC is corrected, because a batch
//! with a wrong one is rejected at once. An accepted batch must have a valid CRC and readable records.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use ottla_fuzz::add_to_corpus;
use ottla_fuzz::batches::{NOW, valid_batches};
use ottla_protocol::record::batch::{CRC_AT, CRC_START, crc32c};
use ottla_protocol::record::{
    BatchRules, StoredRecords, TimestampType, TopicCodec, ValidBatch, Validation,
};

fn fill_corpus() {
    for batch in valid_batches() {
        // The codec of the producer, and each other one.
        for choice in [0, 7, 16 << 3, 24 << 3, 28 << 3, 30 << 3, 31 << 3] {
            add_to_corpus("check_batch", &[&[choice], &batch]);
        }
    }
}

fuzz_target!(init: fill_corpus(), |data: &[u8]| check(data));

fn check(data: &[u8]) {
    let Some((choice, batch)) = data.split_first() else {
        return;
    };
    let mut batch = batch.to_vec();
    if batch.len() > CRC_START {
        let crc = crc32c(&batch[CRC_START..]);
        batch[CRC_AT..CRC_START].copy_from_slice(&crc.to_be_bytes());
    }
    let (batch, rules) = (Bytes::from(batch), rules(*choice));
    let by_header = ValidBatch::check_with(Validation::Header, batch.clone(), &rules);
    if let Ok(unread) = &by_header {
        assert!(unread.header().matches_crc(&unread.to_bytes()));
        let _ = StoredRecords::check(unread.header(), unread.body(), 1 << 20);
    }
    if let Ok(valid) = ValidBatch::check(batch, &rules) {
        assert!(by_header.is_ok());
        let header = valid.header();
        assert_eq!(header.crc(), crc32c(&valid.to_bytes()[CRC_START..]));
        assert_eq!(header.size(), Some(valid.size()));
        let mut records = valid.records(usize::MAX).expect("a codec");
        let mut count = 0;
        while let Some(record) = records.next().expect("a record") {
            assert_eq!(record.offset_delta, count);
            record.headers.for_each(drop);
            count += 1;
        }
        assert_eq!(header.records_count(), count);
    }
}

fn rules(choice: u8) -> BatchRules {
    BatchRules {
        max_message_bytes: 1 << 20,
        max_record_bytes: usize::MAX,
        max_decompressed_bytes: 1 << 20,
        timestamp_type: if choice & 1 == 0 {
            TimestampType::CreateTime
        } else {
            TimestampType::LogAppendTime
        },
        timestamp_before_max_ms: if choice & 2 == 0 { i64::MAX } else { 1000 },
        timestamp_after_max_ms: if choice & 2 == 0 { i64::MAX } else { 1000 },
        require_keys: choice & 4 != 0,
        codec: match choice >> 3 {
            0..16 => TopicCodec::Producer,
            16..24 => TopicCodec::Uncompressed,
            24..28 => TopicCodec::Snappy,
            28..30 => TopicCodec::Lz4 { level: 1 },
            30 => TopicCodec::Gzip { level: 1 },
            _ => TopicCodec::Zstd { level: 1 },
        },
        now: NOW,
        produce_version: 12,
    }
}
