//! A log with arbitrary bytes in a segment: as they are, and with valid checksums.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::batches::with_checksums;
use ottla_fuzz::log_files::{add_files_to_corpus, with_file};

fuzz_target!(init: add_files_to_corpus("segment", ".log"), |data: &[u8]| {
    with_file("00000000000000000000.log", data);
    with_file("00000000000000000000.log", &with_checksums(data, 1));
});
