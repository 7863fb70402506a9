//! Offset checkpoints and leader epoch checkpoints: parses them, and opens a log with them.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::add_to_corpus;
use ottla_fuzz::log_files::{add_files_to_corpus, with_file};
use ottla_storage::checkpoint::parse_offsets;
use ottla_storage::leader_epoch::LeaderEpochs;

fn fill_corpus() {
    add_files_to_corpus("checkpoint", "leader-epoch-checkpoint");
    add_to_corpus("checkpoint", &[b"0\n2\norders 0 17\nrefunds 3 0\n"]);
    add_to_corpus("checkpoint", &[b"0\n2\n0 0\n4 17\n"]);
}

fuzz_target!(init: fill_corpus(), |data: &[u8]| check(data));

fn check(data: &[u8]) {
    let _ = parse_offsets(data);
    if let Ok(epochs) = LeaderEpochs::parse(data) {
        let ascend = epochs.entries().windows(2).all(|pair| {
            pair[0].epoch < pair[1].epoch && pair[0].start_offset < pair[1].start_offset
        });
        assert!(ascend, "{epochs:?}");
    }
    with_file("leader-epoch-checkpoint", data);
}
