//! Keys and values of `_schemas` on alternating lines. The state takes any of them, and its own NOOP afterwards.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_schema::State;

fuzz_target!(|data: &[u8]| {
    let mut state = State::default();
    let lines: Vec<_> = data.split(|byte| *byte == b'\n').collect();
    for (record, offset) in lines.chunks(2).zip(0..) {
        // An empty line is a tombstone.
        let value = record.get(1).copied().filter(|it| !it.is_empty());
        drop(state.apply(offset, record[0], value));
    }
    let noop = state.noop();
    let value = noop.value.as_deref().map(str::as_bytes);
    assert_eq!(state.apply(0, noop.key.as_bytes(), value), Ok(()));
    assert!(!state.needs_noop());
});
