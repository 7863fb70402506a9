//! A log with arbitrary bytes in an offset index.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::log_files::{add_files_to_corpus, with_file};

fuzz_target!(init: add_files_to_corpus("offset_index", ".index"), |data: &[u8]| {
    with_file("00000000000000000000.index", data);
});
