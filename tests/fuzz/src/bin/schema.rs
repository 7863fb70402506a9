//! A schema, a zero byte and a payload. No format panics, and a value that is written can be read.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_schema::{Format, Schema};

fuzz_target!(|data: &[u8]| {
    let mut parts = data.splitn(2, |byte| *byte == 0);
    let text = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let payload = parts.next().unwrap_or_default();
    for format in Format::ALL {
        let Ok(schema) = Schema::parse(format, &text, &[]) else {
            continue;
        };
        if let Ok(printed) = Schema::parse(format, schema.text(), &[]) {
            drop(printed.cannot_read(&schema));
        }
        drop(schema.decode(payload));
        if let Ok(written) = schema.encode(payload, None) {
            schema
                .decode(&written)
                .expect("it reads what it has written");
        }
    }
});
