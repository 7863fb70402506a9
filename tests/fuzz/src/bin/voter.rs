//! What voters send each other inside the messages of Raft: entries, and their details.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::batches::with_checksums;
use ottla_controller::voter::decode_any;

/// The version, the epoch and the offset of an entry are in front of its batches.
const BATCHES_AT: usize = 13;

fuzz_target!(|bytes: &[u8]| decode_any(&with_checksums(bytes, BATCHES_AT)));
