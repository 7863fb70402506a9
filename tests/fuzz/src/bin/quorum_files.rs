//! The files in the directory `raft`: opens a store with them, and reads its entries.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| ottla_quorum::fuzzing::files(data));
