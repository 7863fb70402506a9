//! Producer snapshots: parses them, and opens a log with them. Half of them get a valid checksum, because others are
//! rejected at once.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::log_files::{add_files_to_corpus, with_file};
use ottla_protocol::record::batch::crc32c;
use ottla_storage::producer_state::snapshot;

fn fill_corpus() {
    add_files_to_corpus("producer_snapshot", ".snapshot");
}

fuzz_target!(init: fill_corpus(), |data: &[u8]| check(data));

fn check(data: &[u8]) {
    let mut bytes = data.to_vec();
    if bytes.len() > 7 && bytes[0] & 2 == 0 {
        let crc = crc32c(&bytes[7..]);
        bytes[3..7].copy_from_slice(&crc.to_be_bytes());
    }
    let _ = snapshot::decode(bytes.get(1..).unwrap_or_default());
    with_file("00000000000000000048.snapshot", &bytes);
}
