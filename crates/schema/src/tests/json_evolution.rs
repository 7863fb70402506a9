//! A change of a JSON Schema is compatible only if the new schema accepts all documents that the old one does.

use ottla_protocol::testing::{Random, seeds};
use serde_json::{Value, json};

use super::parse;
use crate::Format::Json;

type Case = (&'static str, fn(Value) -> Value);

const DRAFT_7: &str = "http://json-schema.org/draft-07/schema#";
const DRAFT_2020: &str = "https://json-schema.org/draft/2020-12/schema";

fn refusal(old: &Value, new: &Value) -> Option<String> {
    let [old, new] = [old, new].map(|it| parse(Json, &it.to_string()));
    new.cannot_read(&old).unwrap()
}

#[test]
fn a_change_that_cannot_be_checked_is_refused_with_its_keyword() {
    let templates: [Case; 8] = [
        (
            "unevaluatedProperties",
            |it| json!({"allOf": [{"$ref": "#/$defs/a"}], "unevaluatedProperties": false, "$defs": {"a": {"properties": {"a": it}}}}),
        ),
        (
            "unevaluatedItems",
            |it| json!({"allOf": [{"prefixItems": [it]}], "unevaluatedItems": false}),
        ),
        (
            "$dynamicRef",
            |it| json!({"items": {"$dynamicRef": "#a"}, "$defs": {"a": {"$dynamicAnchor": "a", "allOf": [it]}}}),
        ),
        (
            "$recursiveRef",
            |it| json!({"items": {"$recursiveRef": "#"}, "properties": {"a": it}}),
        ),
        (
            "if",
            |it| json!({"if": {"required": ["a"]}, "then": {"$ref": "#/$defs/a"}, "$defs": {"a": it}}),
        ),
        (
            "if",
            |it| json!({"enum": [1, "a"], "if": it, "then": false}),
        ),
        (
            "contains",
            |it| json!({"type": ["array", "null"], "contains": it}),
        ),
        (
            "propertyNames",
            |it| json!({"type": "object", "propertyNames": it}),
        ),
    ];
    for (keyword, template) in templates {
        let old = template(json!({"type": "string"}));
        let reason = refusal(&old, &template(json!({"type": "integer"}))).unwrap();
        assert!(
            reason.contains(&format!("\"{keyword}\"")),
            "{old}: {reason}"
        );
        assert_eq!(refusal(&old, &old), None, "{old}");
        if keyword != "$recursiveRef" {
            assert_eq!(
                refusal(&old, &template(json!({"type": "string", "title": "new"}))),
                None,
                "{old}"
            );
        }
    }
}

#[test]
fn usual_changes_are_judged_by_their_documents() {
    let event = |kind: &str| json!({"type": "object", "required": ["kind"], "properties": {"kind": {"const": kind}}});
    let tagged = |kinds: &[&str]| {
        let branches: Vec<_> = kinds
            .iter()
            .map(|it| json!({"properties": {"kind": {"const": it}}}))
            .collect();
        json!({"type": "object", "required": ["kind"], "oneOf": branches})
    };
    let open = |name: &str| json!({"type": "object", "required": [name]});
    let closed = |name: &str| json!({"type": "object", "required": [name], "properties": {name: true}, "additionalProperties": false});
    let conditional = |most: u32| json!({"type": "object", "maxProperties": most, "if": open("a"), "then": open("b")});
    let composed =
        |names: Value| json!({"allOf": [{"properties": names}], "unevaluatedProperties": false});
    let constants = |first: u32| json!({"oneOf": (first..200).map(|it| json!({"const": it})).collect::<Vec<_>>()});
    for (old, new, is_compatible) in [
        (
            json!({"oneOf": [event("a")]}),
            json!({"oneOf": [event("b"), event("a")]}),
            true,
        ),
        (tagged(&["a", "b"]), tagged(&["a", "c", "b"]), true),
        (constants(1), constants(0), true),
        (
            json!({"oneOf": [closed("a")]}),
            json!({"oneOf": [closed("a"), open("b")]}),
            true,
        ),
        (
            json!({"oneOf": [open("a"), open("b")]}),
            json!({"oneOf": [open("b"), open("a"), {"type": "null"}]}),
            true,
        ),
        (
            json!({"oneOf": [open("a")]}),
            json!({"oneOf": [open("a"), open("b")]}),
            false,
        ),
        (
            json!({"oneOf": [open("a")]}),
            json!({"anyOf": [open("a"), open("b")]}),
            true,
        ),
        (
            json!({"type": "integer"}),
            json!({"oneOf": [{"type": "integer"}, {"type": "number"}]}),
            false,
        ),
        (conditional(2), conditional(3), true),
        (conditional(2), json!({"type": "object"}), true),
        (
            json!({"type": "null"}),
            json!({"anyOf": [conditional(2), {"type": "null"}]}),
            true,
        ),
        (
            composed(json!({"a": true, "b": true})),
            composed(json!({"a": true})),
            false,
        ),
        (json!({"minimum": 1}), json!({"type": "number"}), false),
        (
            json!({"type": "object", "allOf": [{"required": ["a"]}]}),
            open("a"),
            true,
        ),
        (
            json!({"$schema": DRAFT_7, "unevaluatedProperties": false}),
            json!({"unevaluatedProperties": false}),
            false,
        ),
        (
            json!({"type": "string"}),
            json!({"type": "string", "format": "email", "connect.index": 1}),
            true,
        ),
    ] {
        let reason = refusal(&old, &new);
        assert_eq!(
            reason.is_none(),
            is_compatible,
            "{old} to {new}: {reason:?}"
        );
    }
}

#[test]
fn a_closed_branch_can_gain_a_property_that_the_other_branches_forbid() {
    let closed = |names: &[&str]| {
        let mut schema = json!({"type": "object", "additionalProperties": false});
        for name in names {
            schema["properties"][*name] = json!({"type": "string"});
        }
        schema
    };
    let events = |customer: &[&str], product: &Value| json!({"oneOf": [{"$ref": "#/$defs/customer"}, product], "$defs": {"customer": closed(customer)}});
    let product = closed(&["id", "price"]);
    let open = json!({"type": "object", "required": ["id"]});
    for (added, other, is_compatible) in [
        ("email", &product, true),
        ("price", &product, false),
        ("email", &open, false),
    ] {
        let old = events(&["id", "name"], other);
        let new = events(&["id", "name", added], other);
        assert_eq!(refusal(&old, &new).is_none(), is_compatible, "{new}");
    }
}

#[test]
fn the_keys_of_a_map_can_be_widened() {
    let map = |keys: &[&str]| json!({"type": "object", "propertyNames": {"enum": keys}});
    assert_eq!(refusal(&map(&["a"]), &map(&["a", "b"])), None);
    assert!(refusal(&map(&["a", "b"]), &map(&["a"])).is_some());
}

#[test]
fn a_verdict_that_assumed_a_refuted_pair_is_not_reused() {
    let defs = |kind: &str| {
        json!({
        "a": {"type": "object", "properties": {"b": {"$ref": "#/$defs/b"}, "c": {"type": kind}}},
        "b": {"type": "array", "items": {"$ref": "#/$defs/a"}}})
    };
    let [a, b] = ["a", "b"].map(|name| json!({"$ref": format!("#/$defs/{name}")}));
    let old = json!({"$defs": defs("string"), "properties": {"a": a, "b": b}});
    let new = json!({"$defs": defs("integer"), "properties": {"a": {"anyOf": [a, true]}, "b": b}});
    assert!(refusal(&old, &new).is_some());
}

/// A schema with one to three groups of keywords. It has no `default`, with which a property may become required.
fn random_schema(random: &mut Random, depth: u32, links: &[Value]) -> Value {
    if random.chance(10) {
        return json!(random.chance(60));
    }
    let mut schema = json!({});
    for _ in 0..random.one_of(&[1, 1, 2, 3]) {
        let number = random.index(3);
        let name = random.one_of(&["a", "b"]);
        let of_type = random.one_of(&[
            "null", "boolean", "integer", "number", "string", "array", "object", "object",
        ]);
        let kind = random.below(if depth == 0 { 14 } else { 32 });
        let mut inner = || random_schema(random, depth - 1, links);
        let keywords = match kind {
            0 | 1 => json!({"type": of_type}),
            2 => json!({"type": [of_type, (["null", "string", "integer"][number])]}),
            3 => json!({(["minimum", "maximum", "exclusiveMinimum"][number]): 1}),
            4 => json!({"multipleOf": ([0.5, 1.0, 2.0][number])}),
            5 => json!({"maxLength": number}),
            6 => json!({"pattern": name}),
            7 => json!({"enum": [number, name]}),
            8 => json!({"enum": [[number], {name: number}, null]}),
            9 => json!({"const": number}),
            10 => json!({"required": [name]}),
            11 => json!({(["minItems", "maxItems", "maxProperties"][number]): 1}),
            12 => json!({(["dependencies", "dependentRequired"][number % 2]): {"a": ["b"]}}),
            13 => links
                .get(number)
                .cloned()
                .unwrap_or(json!({"uniqueItems": true})),
            14 | 15 => json!({"properties": {name: inner()}}),
            16 => json!({"type": "object", "required": [name], "properties": {name: inner()}}),
            17 => json!({"patternProperties": {(["^a", "^(.*)$", "b$"][number]): inner()}}),
            18 => json!({"additionalProperties": inner()}),
            19 => json!({"unevaluatedProperties": inner()}),
            20 => json!({(["items", "unevaluatedItems", "contains"][number]): inner()}),
            21 => json!({"prefixItems": [inner()]}),
            22 => json!({"anyOf": [inner(), inner()]}),
            23 | 24 => json!({"oneOf": [inner(), inner()]}),
            25 => json!({"allOf": [inner(), inner()]}),
            26 => {
                json!({"allOf": [{"properties": {name: inner()}}], "unevaluatedProperties": false})
            }
            27 => json!({"not": inner()}),
            28 => json!({"if": inner(), (["then", "else"][number % 2]): inner()}),
            29 => json!({"propertyNames": inner()}),
            30 => json!({"dependentSchemas": {name: inner()}}),
            _ => json!({"properties": {name: {"$ref": "#"}}}),
        };
        for (keyword, value) in keywords.as_object().unwrap() {
            schema[keyword] = value.clone();
        }
    }
    schema
}

/// Replaces or removes one schema or keyword somewhere in `schema`.
fn mutate(schema: &mut Value, random: &mut Random, links: &[Value]) {
    let keywords: Vec<_> = schema
        .as_object()
        .into_iter()
        .flat_map(|it| it.keys().cloned())
        .collect();
    if keywords.is_empty() || random.chance(15) {
        *schema = random_schema(random, 1, links);
        return;
    }
    let keyword = &keywords[random.index(keywords.len())];
    let is_data = [
        "const",
        "enum",
        "required",
        "type",
        "dependencies",
        "dependentRequired",
        "uniqueItems",
    ]
    .contains(&keyword.as_str());
    let is_map =
        ["properties", "patternProperties", "dependentSchemas"].contains(&keyword.as_str());
    match &mut schema[keyword] {
        _ if is_data || random.chance(15) => _ = schema.as_object_mut().unwrap().remove(keyword),
        Value::Array(items) if random.chance(30) => items.push(random_schema(random, 1, links)),
        Value::Array(items) => {
            let at = random.index(items.len());
            mutate(&mut items[at], random, links);
        }
        Value::Object(members) if is_map => mutate(
            members
                .entry(random.one_of(&["a", "b"]))
                .or_insert(json!({})),
            random,
            links,
        ),
        inner @ (Value::Object(_) | Value::Bool(_)) => mutate(inner, random, links),
        _ => _ = schema.as_object_mut().unwrap().remove(keyword),
    }
}

fn random_document(random: &mut Random, depth: u32) -> Value {
    let count = random.below(3);
    match random.below(if depth == 0 { 2 } else { 5 }) {
        0 | 1 => {
            json!([null, true, 0, 1, 2, 0.5, "", "a", "b", "ab", [], {}])[random.index(12)].clone()
        }
        2 => (0..count)
            .map(|_| random_document(random, depth - 1))
            .collect(),
        _ => (0..=count)
            .map(|_| {
                (
                    random.one_of(&["a", "b", "ab"]),
                    random_document(random, depth - 1),
                )
            })
            .collect(),
    }
}

#[test]
fn a_compatible_reader_accepts_every_document_that_the_writer_accepts() {
    let links = [
        json!({"$ref": "#/$defs/shared"}),
        json!({"$dynamicRef": "#shared"}),
    ];
    for seed in seeds(20) {
        let random = &mut Random(seed);
        let documents: Vec<_> = (0..200)
            .map(|_| random_document(random, 2).to_string())
            .collect();
        // The root and the target of the links. Half of the schemas are small changes of the one before.
        let mut parts = [json!(true), json!(true)];
        let mut schemas = Vec::new();
        for index in 0..24 {
            match index % 6 {
                0..3 => {
                    parts = [
                        random_schema(random, 2, &links),
                        random_schema(random, 1, &[]),
                    ]
                }
                3 => mutate(&mut parts[1], random, &[]),
                _ => mutate(&mut parts[0], random, &links),
            }
            let mut root = if parts[0].is_object() {
                parts[0].clone()
            } else {
                json!({"allOf": [parts[0]]})
            };
            root["$defs"] = json!({"shared": {"$dynamicAnchor": "shared", "allOf": [parts[1]]}});
            if random.chance(20) {
                root["$schema"] = random.one_of(&[DRAFT_7, DRAFT_2020]).into();
            }
            let schema = parse(Json, &root.to_string());
            let valid: Vec<_> = documents
                .iter()
                .map(|it| schema.encode(it.as_bytes(), None).is_ok())
                .collect();
            schemas.push((schema, valid));
        }
        for (writer, written) in &schemas {
            let text = writer.text();
            assert_eq!(
                writer.cannot_read(&parse(Json, text)),
                Ok(None),
                "seed {seed}: {text}"
            );
            for (reader, read) in schemas
                .iter()
                .filter(|(it, _)| it.cannot_read(writer) == Ok(None))
            {
                let lost = (0..documents.len()).find(|at| written[*at] && !read[*at]);
                assert_eq!(
                    lost.map(|at| &documents[at]),
                    None,
                    "seed {seed}: {text} to {}",
                    reader.text()
                );
            }
        }
    }
}
