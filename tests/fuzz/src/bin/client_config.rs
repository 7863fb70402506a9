//! The file of `--command-config`, and durations and sizes.
#![no_main]

use std::io::ErrorKind;

use libfuzzer_sys::fuzz_target;
use ottla_client::ClientConfig;
use ottla_config::{SecurityProtocol, units};
use ottla_fuzz::add_to_corpus;

fn fill_corpus() {
    for text in [
        "bootstrap.servers=a:1,[::1]:2\nclient.id=a\nrequest.timeout.ms=30s",
        "sasl.mechanism=SCRAM-SHA-256\nsasl.username=a",
        "sasl.jaas.config=a.PlainLoginModule required \\\n  username=\"a\" password=\"b\";\nsasl.mechanism : PLAIN",
        "config.providers=env\nclient.id=${env:A}\nschema.registry.url=http://localhost:8081",
        "1h30m",
        "7d",
        "1.5GiB",
        "-1",
    ] {
        add_to_corpus("client_config", &[text.as_bytes()]);
    }
}

fuzz_target!(init: fill_corpus(), |bytes: &[u8]| check(bytes));

fn check(bytes: &[u8]) {
    // With TLS it would read the files that the input names.
    let file = [
        b"sasl.password=secret\n",
        bytes,
        b"\n\nsecurity.protocol=PLAINTEXT",
    ]
    .concat();
    if let Ok(config) =
        ClientConfig::parse(&file, None, &|_| None, &|_| Err(ErrorKind::NotFound.into()))
    {
        assert_eq!(config.protocol, SecurityProtocol::Plaintext);
        let text = String::from_utf8_lossy(bytes);
        let may_be_unset = text.contains("sasl.password") || text.contains('\\');
        assert!(may_be_unset || !config.warnings().is_empty());
    }
    let Ok(text) = str::from_utf8(bytes) else {
        return;
    };
    if let Ok(duration) = units::duration(text) {
        assert_eq!(
            units::duration(&format!("{}ms", duration.as_millis())),
            Ok(duration)
        );
    }
    for key in ["a.ms", "a.hours", "a.bytes", "a_byte_rate"] {
        if let Ok(value) = units::plain(key, text) {
            assert!(value == text || value.parse::<i64>().is_ok());
        }
    }
}
