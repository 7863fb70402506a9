//! A value is written exactly or refused, and shown as it is stored. `compat-tests/registry/values` has the comparison
//! with the reference libraries.

use ottla_protocol::testing::{Random, add_to_corpus, seeds};
use serde_json::json;

use super::parse;
use crate::Format::{self, Avro, Json, Protobuf};
use crate::number::{Number, float};

/// What is shown after `given` has been written.
fn through(format: Format, schema: &str, given: &str) -> Result<String, String> {
    add_to_corpus("schema", &[schema.as_bytes(), &[0], given.as_bytes()]);
    let schema = parse(format, schema);
    schema.decode(&schema.encode(given.as_bytes(), None)?)
}

fn logical(of_type: &str, name: &str) -> String {
    json!({"type": of_type, "logicalType": name}).to_string()
}

const PRICE: &str =
    r#"["null", {"type": "bytes", "logicalType": "decimal", "precision": 10, "scale": 2}]"#;

fn message(field: &str) -> String {
    let imports = ["any", "duration", "struct", "timestamp", "wrappers"];
    let imports = imports.map(|it| format!("import 'google/protobuf/{it}.proto';"));
    format!(
        "syntax = 'proto3'; package google.protobuf; {} message M {{ {field} f = 1; string s = 2; }}",
        imports.concat()
    )
}

#[test]
fn avro_writes_the_given_value_or_nothing() {
    let duration = r#"{"type": "fixed", "name": "D", "size": 12, "logicalType": "duration"}"#;
    let unclear = PRICE.replace("2}", "\"2\"}");
    for (schema, given, shown) in [
        (PRICE, "1.2e3", Some("1200.00")),
        (PRICE, "-99999999.990", Some("-99999999.99")),
        (PRICE, "100000000", None),
        (PRICE, "1e-3", None),
        (PRICE, r#""$12.34""#, None),
        (PRICE, r#""""#, None),
        (PRICE, r#"{"bytes": "N/A"}"#, None),
        (&unclear, "12.34", None),
        (&unclear, r#""12.34""#, None),
        (&logical("bytes", "big-decimal"), "-12.30", Some("-12.30")),
        (&logical("bytes", "big-decimal"), r#""12.30""#, None),
        (&logical("string", "uuid"), r#""none""#, None),
        (&logical("int", "time-millis"), "86400000", None),
        (&logical("long", "time-micros"), "-1", None),
        (duration, r#""P1Y2M3DT4H5M""#, None),
        (r#""float""#, "0.10000000149011612", Some("0.1")),
        (r#""float""#, "3.4028235e38", Some("3.4028235e38")),
        (r#""float""#, "16777217", None),
        (r#""float""#, "1e-50", None),
        (r#""float""#, "1e39", None),
        (
            r#""double""#,
            "1.797693134862315708145274237317e+308",
            Some("1.7976931348623157e308"),
        ),
        (r#""double""#, "9007199254740993", None),
        (
            r#"["float", "long"]"#,
            "16777216",
            Some(r#"{"long":16777216}"#),
        ),
        (r#"["float", "double"]"#, "0.1", Some(r#"{"double":0.1}"#)),
        (
            r#"["bytes", "string"]"#,
            r#""é""#,
            Some(r#"{"string":"é"}"#),
        ),
        (
            r#"{"type": "map", "values": "int"}"#,
            r#"{"a": 1, "a": 2}"#,
            None,
        ),
    ] {
        assert_eq!(
            through(Avro, schema, given).ok().as_deref(),
            shown,
            "{given} as {schema}"
        );
    }
}

#[test]
fn protobuf_writes_the_given_value_or_nothing() {
    for (field, given, shown) in [
        ("int64", "9007199254740993.0", Some(r#""9007199254740993""#)),
        ("int64", "9223372036854775808.0", None),
        ("int64", "-9223372036854775809", None),
        ("uint64", "18446744073709551616", None),
        ("int32", "1.0000000000000000001", None),
        ("double", "-0.0", Some("-0.0")),
        ("double", r#""1e999""#, None),
        ("float", "16777217", None),
        ("FloatValue", r#""NaN""#, Some(r#""NaN""#)),
        ("Value", "9007199254740993", None),
        (
            "Timestamp",
            r#""2026-01-01T00:00:00-00:30""#,
            Some(r#""2026-01-01T00:30:00Z""#),
        ),
        ("Timestamp", r#""2016-12-31T23:59:60Z""#, None),
        ("Timestamp", r#""2026-02-30T00:00:00Z""#, None),
        ("Timestamp", r#""2026-01-01T00:00:00.0000000001Z""#, None),
        ("Duration", r#""-0.5s""#, Some(r#""-0.500s""#)),
        ("map<int32, bool>", r#"{"1": true, "01": false}"#, None),
        ("Struct", r#"{"@bytes": "CgcKAWESAiAB"}"#, None),
        ("M", r#"{"s": "a", "@bytes": "EgFi"}"#, None),
        (
            "Any",
            r#"{"@type": "x/google.protobuf.M", "@bytes": "Egk="}"#,
            None,
        ),
        ("repeated string", "[null]", None),
        ("bytes", r#""hello""#, None),
    ] {
        let found = through(Protobuf, &message(field), &format!(r#"{{"f": {given}}}"#));
        assert_eq!(
            found.ok(),
            shown.map(|it| format!(r#"{{"f":{it}}}"#)),
            "{given} as {field}"
        );
    }
}

#[test]
fn a_protobuf_field_without_a_json_form_hides_no_other_one() {
    for (field, stored, shown, can_be_written) in [
        (
            "Any",
            &b"\n\x03x/Y\x12\x02\x08\x01"[..],
            r#"{"@type":"x/Y","@bytes":"CAE="}"#,
            true,
        ),
        (
            "Timestamp",
            b"\x08\x80\x80\x80\x80\x80\x20",
            r#"{"seconds":"1099511627776"}"#,
            true,
        ),
        (
            "Value",
            b"\x11\0\0\0\0\0\0\xf0\x7f",
            r#"{"@bytes":"EQAAAAAAAPB/"}"#,
            false,
        ),
        (
            "M",
            b"\x12\x01a\x18\x07",
            r#"{"s":"a","@bytes":"GAc="}"#,
            true,
        ),
        ("M", b"\x12\x09", r#"{"@bytes":"Egk="}"#, false),
        ("string", b"M\xfcller", r#""M\udcfcller""#, false),
    ] {
        let payload = [&[0, 10, stored.len() as u8], stored, b"\x12\x02ok"].concat();
        let schema = parse(Protobuf, &message(field));
        let json = schema.decode(&payload).unwrap();
        assert_eq!(json, format!(r#"{{"f":{shown},"s":"ok"}}"#));
        assert_eq!(
            schema.encode(json.as_bytes(), None).ok(),
            can_be_written.then_some(payload),
            "{json}"
        );
    }
}

#[test]
fn protobuf_merges_what_occurs_twice() {
    let schema = parse(
        Protobuf,
        "message M { optional M m = 1; repeated int32 n = 2; oneof o { int32 a = 3; int32 b = 4; } }",
    );
    assert_eq!(
        schema.decode(b"\0\n\x02\x10\x01\x18\x01\n\x04\x12\x02\x02\x03\x20\x01\x20\x02"),
        Ok(r#"{"m":{"n":[1,2,3]},"b":2}"#.to_owned())
    );
    assert!(schema.decode(b"\0\n\x05").is_err());
}

#[test]
fn avro_and_json_show_what_their_format_does_not_allow() {
    let pair = r#"{"type": "record", "name": "R", "fields": [{"name": "s", "type": "string"},
        {"name": "e", "type": {"type": "enum", "name": "E", "symbols": ["A"]}}]}"#;
    let schema = parse(Avro, pair);
    assert_eq!(
        schema.decode(b"\x04a\xff\x06").unwrap(),
        r#"{"s":"a\udcff","e":3}"#
    );
    assert!(schema.read(&schema, b"\0\x06").is_err());
    let schema = parse(
        Json,
        r#"{"properties": {"n": {"items": {"type": "number", "minimum": 1}}, "s": {"maxLength": 1}}}"#,
    );
    let stored = br#"{"n": [NaN, Infinity, 1e999, 1.50], "s": "\ud83d", "a": "\u00fc", "a": 2}"#;
    assert_eq!(
        schema.decode(stored).unwrap(),
        r#"{"n":["NaN","Infinity",1e999,1.50],"s":"\ud83d","a":"ü","a":2}"#
    );
    assert_eq!(schema.read(&schema, stored), Ok(()));
    assert!(schema.encode(stored, None).is_err());
    for broken in ["[1 2]", "{", "nul l", ""] {
        assert!(schema.decode(broken.as_bytes()).is_err(), "{broken}");
    }
}

#[test]
fn a_default_that_a_reader_needs_must_fit() {
    let with = |fields: &str| {
        let inner = format!(r#"{{"type": "record", "name": "I", "fields": [{fields}]}}"#);
        parse(Avro, &format!(r#"["null", {inner}]"#))
    };
    let amount = &PRICE[9..PRICE.len() - 1];
    for (of_type, default, fits) in [
        (r#""string""#, "null", false),
        (r#""int""#, "1.0", false),
        (r#""float""#, r#""+Infinity""#, true),
        (r#"["null", "float"]"#, r#""NaN""#, false),
        (r#"["string", "null"]"#, "null", true),
        (amount, r#""\u0000""#, true),
        (amount, r#""2""#, true),
        (amount, r#""0.00""#, false),
        (amount, r#""""#, false),
        (amount, "0", false),
    ] {
        let reader = with(&format!(
            r#"{{"name": "f", "type": {of_type}, "default": {default}}}"#
        ));
        // Java throws even on a record that does not reach the field.
        assert_eq!(
            reader.read(&with(""), &[0]).is_ok(),
            fits,
            "{default} for {of_type}"
        );
        assert_eq!(reader.read(&reader, &[0]), Ok(()));
    }
}

#[test]
fn a_reader_must_keep_the_meaning_of_a_value() {
    let (amount, text, bytes) = (&PRICE[9..PRICE.len() - 1], r#""string""#, r#""bytes""#);
    let [uuid, time, stamp] = [
        ("string", "uuid"),
        ("int", "time-millis"),
        ("long", "timestamp-millis"),
    ]
    .map(|(of_type, name)| logical(of_type, name));
    let narrow = amount.replace("10", "4");
    for (writer, given, reader, reads) in [
        (text, r#""12.34""#, amount, false),
        (amount, "0.65", text, false),
        (amount, "99.99", &narrow, true),
        (amount, "100", &narrow, false),
        (bytes, r#""""#, amount, false),
        (bytes, r#""ÿ""#, text, false),
        (bytes, r#""a""#, text, true),
        (text, r#""order-17""#, &uuid, false),
        (r#""int""#, "-5", &time, false),
        (r#""int""#, "5", &time, true),
        (&time, "5", &stamp, false),
        (&stamp, "5", &logical("long", "timestamp-micros"), false),
        (
            &stamp,
            "5",
            &logical("long", "local-timestamp-millis"),
            true,
        ),
    ] {
        let [old, new] = [writer, reader].map(|it| parse(Avro, &format!("[{it}]")));
        let payload = old.encode(given.as_bytes(), None).unwrap();
        assert_eq!(
            new.read(&old, &payload).is_ok(),
            reads,
            "{given} as {reader}"
        );
    }
}

#[test]
fn json_schemas_that_serializers_take_can_validate() {
    let integer = json!({"type": "integer"});
    for (schema, valid, invalid) in [
        (
            json!({"$schema": "urn:own", "$id": "My Order", "type": "integer", "description": null}),
            "1",
            "true",
        ),
        (
            json!({"type": "string", "format": "date-time"}),
            r#""2026-01-01T12:00:00""#,
            "1",
        ),
        (
            json!({"$ref": "#/$defs/Map<a, b>", "$defs": {"Map<a, b>": integer}}),
            "1",
            "true",
        ),
        (
            json!({"prefixItems": [integer], "items": false}),
            "[1]",
            "[1, 2]",
        ),
        (json!({"minimum": 0, "exclusiveMinimum": true}), "1", "0"),
        (
            json!({"exclusiveMaximum": 1_u64 << 63}),
            "9223372036854775807",
            "9223372036854775808",
        ),
        (
            json!({"type": "string", "pattern": "^(?!x)"}),
            r#""a""#,
            "1",
        ),
        (json!({"pattern": r"^[\w-]\w+$"}), r#""Zoë""#, r#""a b""#),
        (
            json!({"contains": integer, "unevaluatedItems": false}),
            "[1]",
            "[1, true]",
        ),
        (
            json!({"$dynamicAnchor": "n", "type": "array", "items": {"$dynamicRef": "#n"}}),
            "[[]]",
            "[1]",
        ),
    ] {
        let parsed = parse(Json, &schema.to_string());
        assert_eq!(
            parsed.encode(valid.as_bytes(), None),
            Ok(valid.into()),
            "{schema}"
        );
        assert_eq!(parsed.read(&parsed, valid.as_bytes()), Ok(()), "{schema}");
        assert!(parsed.encode(invalid.as_bytes(), None).is_err(), "{schema}");
    }
    let looking = parse(Json, r#"{"pattern": "^(?!x)"}"#);
    assert_eq!(looking.unchecked_patterns(), ["^(?!x)"]);
    assert!(looking.read(&parse(Json, "{}"), b"\"x\"").is_err());
}

#[test]
fn numbers_behave_as_integers_and_floats_do() {
    for seed in seeds(300) {
        let mut random = Random(seed);
        let [one, other] =
            [(); 2].map(|()| (random.below(u64::MAX) as i64 >> random.below(64)) as i128);
        let [own, others] = [one, other].map(|it| Number::parse(&format!("{it}e-3")).unwrap());
        assert_eq!(own.cmp(&others), one.cmp(&other), "seed {seed}");
        assert_eq!(own.floor(), Some(one.div_euclid(1000)), "seed {seed}");
        assert_eq!(
            own.is_multiple_of(&others),
            one == other || one.checked_rem(other) == Some(0),
            "seed {seed}"
        );
        let single = f32::from_bits(random.below(0x7f80_0000) as u32);
        for print in [
            format!("{single}"),
            format!("{single:.8e}"),
            format!("{}", f64::from(single)),
        ] {
            assert_eq!(float(&print), Ok(single), "seed {seed}");
        }
        let decimal = r#"{"type": "bytes", "logicalType": "decimal", "precision": 38}"#;
        let (product, schema) = (one * other, parse(Avro, decimal));
        let bytes = schema.encode(product.to_string().as_bytes(), None).unwrap();
        assert!(product.to_be_bytes().ends_with(&bytes), "seed {seed}");
        assert_eq!(
            schema.decode(&bytes),
            Ok(product.to_string()),
            "seed {seed}"
        );
    }
}
