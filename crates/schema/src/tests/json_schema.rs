//! JSON Schema's text, links and rules.

use serde_json::json;

use super::{assert_invalid, directions, parse};
use crate::Format::Json;
use crate::Schema;

pub(super) const SCHEMA: &str = r##"{"$id": "https://example.com/tree", "type": "object", "required": ["size"], "additionalProperties": false,
    "properties": {"size": {"$ref": "#/definitions/a~1b"}, "children": {"type": ["array", "null"], "items": {"$ref": "#"}}},
    "definitions": {"a/b": {"oneOf": [{"type": "number", "maximum": 1.50}, {"enum": ["-7", 1e3]}]}}}"##;
pub(super) const VALUE: &str = r#"{"size":1,"children":[{"size":"-7"}]}"#;

#[test]
fn the_text_keeps_order_and_digits() {
    assert_eq!(parse(Json, SCHEMA).text(), SCHEMA.replace([' ', '\n'], ""));
    assert_eq!(
        directions(Json, SCHEMA, &SCHEMA.replace("1.50", "2")),
        (true, false)
    );
}

#[test]
fn links_stay_within_the_references() {
    assert_invalid(
        Json,
        r#"{"$ref": "https://example.com/other"}"#,
        "nor among its references",
    );
    assert_invalid(Json, r##"{"$ref": "#"}"##, "circular");
    assert_invalid(
        Json,
        r#"{"properties": {"a": {"type": "int"}}}"#,
        "at /properties/a/type",
    );
    for name in [
        "tree.json",
        "../common/tree.json",
        "https://example.com/tree",
        "urn:tree",
    ] {
        let schema = Schema::parse(
            Json,
            &json!({"items": {"$ref": name}}).to_string(),
            &[(name, SCHEMA)],
        )
        .unwrap();
        assert_eq!(
            schema.read(&schema, format!("[{VALUE}]").as_bytes()),
            Ok(())
        );
        assert!(
            schema
                .encode(br#"[{"size":2}]"#, None)
                .unwrap_err()
                .starts_with("at /0/size")
        );
    }
}

#[test]
fn changes_are_judged_in_both_directions() {
    let (text, closed) = (
        json!({"type": "string"}),
        |properties| json!({"properties": properties, "additionalProperties": false}),
    );
    for (old, new, expected) in [
        (
            json!({"type": "object"}),
            json!({"type": "object", "properties": {"a": text}}),
            (false, true),
        ),
        (
            json!({"type": "object"}),
            json!({"type": "object", "properties": {"a": {"title": "any"}}}),
            (true, true),
        ),
        (closed(json!({})), closed(json!({"a": text})), (true, false)),
        (
            json!({"patternProperties": {"^a": text}}),
            json!({"patternProperties": {"^a": text}, "properties": {"ab": text}}),
            (true, true),
        ),
        (
            json!({"properties": {"a": {}}}),
            json!({"properties": {"a": {"default": 1}}, "required": ["a"]}),
            (true, true),
        ),
        (
            json!({"type": "integer"}),
            json!({"type": "number"}),
            (true, false),
        ),
        (
            json!({"multipleOf": 0.3}),
            json!({"multipleOf": 0.1}),
            (true, false),
        ),
        (
            text.clone(),
            json!({"oneOf": [{"type": "null"}, text]}),
            (true, false),
        ),
        (
            json!({"type": "string", "enum": ["a"]}),
            json!({"type": "string", "enum": ["b", "a"]}),
            (true, false),
        ),
        (
            json!({"pattern": "a"}),
            json!({"pattern": "b"}),
            (false, false),
        ),
        (
            json!({"items": [text], "additionalItems": false}),
            json!({"items": [text, text]}),
            (true, false),
        ),
        (
            json!({"dependencies": {"a": ["b", "c"]}}),
            json!({"dependencies": {"a": ["b"]}}),
            (true, false),
        ),
        (
            json!({"enum": ["a", "b"]}),
            json!({"type": "string", "enum": ["a", "b"]}),
            (true, true),
        ),
        (
            json!({"enum": ["a", 1.0]}),
            json!({"type": ["string", "integer"], "pattern": "^a"}),
            (true, false),
        ),
        (
            json!({"type": "boolean"}),
            json!({"enum": [true, false]}),
            (true, true),
        ),
        (
            json!({"type": "number", "exclusiveMinimum": 0}),
            json!({"type": "number", "minimum": 0}),
            (true, false),
        ),
        (
            json!({"type": "integer", "exclusiveMaximum": 1}),
            json!({"type": "integer", "maximum": 0, "multipleOf": 1}),
            (true, true),
        ),
        (
            json!({"maximum": (1_u64 << 60) + 1}),
            json!({"maximum": 1_u64 << 60}),
            (false, true),
        ),
        (
            text.clone(),
            json!({"type": "string", "minLength": 0}),
            (true, true),
        ),
        (
            json!({"type": "object"}),
            json!({"type": "object", "patternProperties": {"^(.*)$": text}}),
            (false, true),
        ),
        (
            json!({"additionalProperties": text}),
            json!({"patternProperties": {"^(.*)$": text}}),
            (true, true),
        ),
        (
            json!({"patternProperties": {"^a": text}, "additionalProperties": false}),
            json!({"patternProperties": {"^a": text, "^b": {"type": "null"}}, "additionalProperties": false}),
            (true, false),
        ),
    ] {
        assert_eq!(
            directions(Json, &old.to_string(), &new.to_string()),
            expected,
            "{old} to {new}"
        );
    }
}

#[test]
fn a_pattern_that_is_hard_to_run_hides_no_property() {
    for pattern in [r"^\w{1,64}$", "^(?!x)"] {
        let matching = json!({"additionalProperties": false, "patternProperties": {pattern: {"type": "string"}}});
        let declared =
            json!({"additionalProperties": false, "properties": {"n": {"type": "integer"}}});
        let mut both = matching.clone();
        both["properties"] = declared["properties"].clone();
        for (old, is_compatible) in [(&matching, false), (&declared, false), (&both, true)] {
            assert_eq!(
                directions(Json, &old.to_string(), &both.to_string()).0,
                is_compatible,
                "{old}"
            );
        }
    }
}

#[test]
fn every_price_is_a_multiple_of_a_cent() {
    let schema = parse(
        Json,
        r#"{"items": {"anyOf": [{"type": "null"}, {"multipleOf": 0.01}]}}"#,
    );
    for cents in 0..10_000 {
        let price = format!("{}.{:02}", cents / 100, cents % 100);
        let is_valid = |more| {
            schema
                .encode(format!("[{price}, {price}{more}]").as_bytes(), None)
                .is_ok()
        };
        assert!(is_valid("") && !is_valid("1"), "{price}");
    }
}
