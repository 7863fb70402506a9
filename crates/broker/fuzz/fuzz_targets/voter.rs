//! What voters send each other inside the messages of Raft: entries, and their details.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| ottla_broker::metadata::voter::decode_any(bytes));
