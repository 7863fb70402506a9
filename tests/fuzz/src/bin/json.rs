//! The JSON of `ottla produce --json`: it agrees with serde_json, and the pieces in which it comes make no difference.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::add_to_corpus;
use serde_json::Value;

#[allow(dead_code)]
#[path = "../../../../crates/cli/src/json.rs"]
mod json;

fn documents(bytes: &[u8], size: usize) -> Vec<(u64, Vec<u8>)> {
    let (mut documents, mut found) = (json::Documents::default(), Vec::new());
    for mut piece in bytes.chunks(size) {
        while let Some(document) = documents.next(&mut piece) {
            found.push(document);
        }
    }
    found.extend(documents.finish());
    found
}

fn fill_corpus() {
    for text in [
        r#"{"key":null,"value":{"a":[1,-2.5e3,true,false]},"headers":{"b":"c"}}"#,
        r#""a\n\u00e4\ud83d\ude00\\\"""#,
        "\u{feff}{\"a\": 1}\r\n[{}, []]\n",
    ] {
        add_to_corpus("json", &[text.as_bytes()]);
    }
}

fuzz_target!(init: fill_corpus(), |bytes: &[u8]| check(bytes));

fn check(bytes: &[u8]) {
    let found = documents(bytes, usize::MAX);
    assert_eq!(documents(bytes, 1), found);
    let compact = json::Reader::new(bytes).compact();
    if let Err(fault) = &compact {
        assert!(fault.at <= bytes.len());
    }
    let Ok(value) = serde_json::from_slice::<Value>(bytes) else {
        return;
    };
    let compact = compact.expect("it is JSON");
    assert_eq!(serde_json::from_slice::<Value>(&compact).unwrap(), value);
    match value {
        Value::String(text) => assert_eq!(json::Reader::new(bytes).string(), Ok(text.into_bytes())),
        Value::Array(_) | Value::Object(_) => {
            assert!(found.len() == 1 && found[0].1 == bytes.trim_ascii());
        }
        _ => {}
    }
}
