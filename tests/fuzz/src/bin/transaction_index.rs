//! A log with arbitrary bytes in a transaction index.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::log_files::{add_files_to_corpus, with_file};

fuzz_target!(init: add_files_to_corpus("transaction_index", ".txnindex"), |data: &[u8]| {
    with_file("00000000000000000000.txnindex", data);
});
