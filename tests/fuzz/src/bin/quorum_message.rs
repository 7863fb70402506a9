//! The requests and responses of voters: decodes them, and encodes them again.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| ottla_quorum::fuzzing::message(data));
