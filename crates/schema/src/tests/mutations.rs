//! Damaged schemas and payloads are refused or work, and never cause a panic.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_protocol::testing::{Random, add_to_corpus, seeds};

use super::{avro, json_schema, parse, protobuf};
use crate::{Format, Schema};

fn damaged(random: &mut Random, bytes: &[u8]) -> Vec<u8> {
    let (mut copy, at, from) = (
        bytes.to_vec(),
        random.index(bytes.len()),
        random.index(bytes.len()),
    );
    let end = |start: usize, len| bytes.len().min(start + len);
    match random.below(4) {
        0 => copy[at] = bytes[from],
        1 => copy[at] ^= 1 << random.below(8),
        2 => drop(copy.drain(at..end(at, random.index(30)))),
        _ => drop(copy.splice(
            at..at,
            bytes[from..end(from, random.index(30))].iter().copied(),
        )),
    }
    copy
}

#[test]
fn what_is_accepted_is_stored_as_a_text_that_parses_again() {
    for (format, text, value) in [
        (Format::Avro, avro::SCHEMA, avro::VALUE),
        (Format::Json, json_schema::SCHEMA, json_schema::VALUE),
        (Format::Protobuf, protobuf::SCHEMA, protobuf::VALUE),
        (
            Format::Protobuf,
            protobuf::OLD_SYNTAX,
            r#"{"s":"x","item":[{}]}"#,
        ),
    ] {
        let intact = parse(format, text);
        let payload = intact.encode(value.as_bytes(), None).unwrap();
        add_to_corpus("schema", &[text.as_bytes(), &[0], value.as_bytes()]);
        add_to_corpus("schema", &[text.as_bytes(), &[0], &payload]);
        let descriptor = intact
            .formatted("serialized")
            .map(|it| STANDARD.decode(it).unwrap());
        for seed in seeds(200) {
            let random = &mut Random(seed);
            drop(intact.decode(&damaged(random, &payload)));
            let text = match descriptor.as_ref().filter(|_| random.chance(50)) {
                Some(bytes) => STANDARD.encode(damaged(random, bytes)),
                None => String::from_utf8_lossy(&damaged(random, text.as_bytes())).into_owned(),
            };
            if let Ok(schema) = Schema::parse(format, &text, &[])
                && schema.check_new().is_ok()
            {
                assert_eq!(
                    parse(format, schema.text()).cannot_read(&schema),
                    Ok(None),
                    "{text}"
                );
                parse(format, &schema.normalized().unwrap());
                drop(schema.read(&intact, &payload));
            }
        }
    }
}
