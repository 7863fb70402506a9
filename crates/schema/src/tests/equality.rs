//! When a request means a version that exists.

use serde_json::{Value, json};

use super::{Registry, fixed};
use crate::Code;

/// The request for the Avro type `name`, with further members.
fn request(name: &str, mut more: Value) -> Value {
    more["schema"] = json!(name).to_string().into();
    more
}

fn rules(names: &[&str]) -> Value {
    let rules: Vec<_> = names
        .iter()
        .map(|name| json!({"name": name, "type": "CEL"}))
        .collect();
    json!({"domainRules": rules})
}

impl Registry {
    /// The version that a lookup finds.
    fn look_up(&mut self, subject: &str, body: Value) -> Result<i64, Code> {
        let found = self.send(&format!("POST /subjects/{subject}"), body)?;
        Ok(found["version"].as_i64().unwrap())
    }
}

#[test]
fn metadata_and_rules_are_the_same_in_each_spelling() {
    let rule = json!({"name": "r", "type": "CEL", "tags": ["b", "a"]});
    let spelt_out = json!({"name": "r", "type": "CEL", "tags": ["a", "b"], "kind": "TRANSFORM", "mode": "WRITEREAD",
        "disabled": false, "params": {}, "doc": null, "onFailure": ""});
    for (one, other) in [
        (
            json!({}),
            json!({"metadata": {}, "ruleSet": {"domainRules": []}}),
        ),
        (
            json!({"metadata": {"properties": {"major": 2}}}),
            json!({"metadata": {"properties": {"major": "2"}, "sensitive": [], "tags": null}}),
        ),
        (
            json!({"metadata": {"tags": {"f": ["b", "a"]}}}),
            json!({"metadata": {"tags": {"f": ["a", "b"]}, "properties": {}}}),
        ),
        (
            json!({"ruleSet": {"domainRules": [rule]}}),
            json!({"ruleSet": {"domainRules": [spelt_out], "migrationRules": [], "encodingRules": []}}),
        ),
    ] {
        for (stored, sent) in [(&one, &other), (&other, &one)] {
            let mut it = Registry::default();
            it.post("s", request("int", stored.clone())).unwrap();
            let sent = request("int", sent.clone());
            assert_eq!(it.look_up("s", sent.clone()), Ok(1), "{sent}");
            assert_eq!([it.post("s", sent.clone()), it.post("t", sent)], [Ok(1); 2]);
            assert_eq!(it.ask("GET /subjects/s/versions"), Ok(json!([1])));
        }
    }
}

#[test]
fn each_contract_has_its_own_version() {
    let mut it = Registry::default();
    let requests = [
        json!({}),
        json!({"ruleSet": rules(&["a", "b"])}),
        json!({"ruleSet": rules(&["b", "a"])}),
        json!({"ruleSet": {"domainRules": [{"name": "a", "type": "CEL", "disabled": true}]}}),
        json!({"ruleSet": rules(&["a"]), "metadata": {"sensitive": ["key"]}}),
    ]
    .map(|more| request("int", more));
    for (body, number) in requests.iter().zip(1..) {
        assert_eq!(it.post("s", body.clone()), Ok(number));
    }
    for (body, number) in requests.into_iter().zip(1..) {
        assert_eq!(it.look_up("s", body), Ok(number));
    }
}

#[test]
fn an_override_reaches_a_schema_that_is_registered_again() {
    let mut it = Registry::default();
    let own = request(
        "int",
        json!({"ruleSet": rules(&["own"]), "metadata": {"tags": {"f": ["OLD"]}}}),
    );
    it.post("s", own.clone()).unwrap();
    let config =
        json!({"overrideRuleSet": rules(&["all"]), "overrideMetadata": {"tags": {"f": ["NEW"]}}});
    it.send("PUT /config", config).unwrap();
    assert_eq!(
        [it.register("s", json!("int")), it.post("s", own.clone())],
        [Ok(2); 2]
    );
    let stored = it.ask("GET /schemas/ids/2").unwrap();
    assert_eq!(stored["ruleSet"], rules(&["own", "all"]));
    assert_eq!(stored["metadata"], json!({"tags": {"f": ["NEW"]}}));
    it.post("t", own.clone()).unwrap();
    assert_eq!(it.look_up("t", own), Ok(1));
}

#[test]
fn the_version_minus_one_makes_an_earlier_schema_the_latest() {
    let mut it = Registry::default();
    it.send("PUT /config", json!({"compatibility": "NONE"}))
        .unwrap();
    let latest = |name| request(name, json!({"version": -1}));
    let numbered = |name, number: &str| {
        request(
            name,
            json!({"metadata": {"properties": {"confluent:version": number}}}),
        )
    };
    it.register("s", json!("int"))
        .and(it.register("s", json!("long")))
        .unwrap();
    assert_eq!(it.post("s", latest("long")), Ok(2));
    assert_eq!(
        [it.post("s", latest("int")), it.post("s", latest("int"))],
        [Ok(3); 2]
    );
    assert_eq!(
        [
            it.register("s", json!("string")),
            it.register("s", json!("string"))
        ],
        [Ok(4); 2]
    );
    for number in ["3", "4"] {
        let stored = it
            .ask(&format!("GET /subjects/s/versions/{number}"))
            .unwrap();
        assert_eq!(
            stored["metadata"],
            json!({"properties": {"confluent:version": number}})
        );
    }
    assert_eq!(it.look_up("s", numbered("int", "1")), Ok(1));
    assert_eq!(it.look_up("s", numbered("int", "3")), Ok(3));
    assert_eq!(
        it.look_up("s", numbered("int", "2")),
        Err(Code::SchemaNotFound)
    );
}

#[test]
fn a_generated_avro_class_finds_the_version_with_references() {
    let mut it = Registry::default();
    let order = |to: Value| json!({"type": "record", "name": "Order", "fields": [{"name": "to", "type": to}, {"name": "from", "type": "F"}]});
    it.register("base", fixed(1)).unwrap();
    let references = json!([{"name": "F", "subject": "base", "version": 1}]);
    it.post(
        "s",
        json!({"schema": order(json!("F")).to_string(), "references": references}),
    )
    .unwrap();
    let generated = |size| json!({"schema": order(fixed(size)).to_string()});
    assert_eq!(it.look_up("s", generated(1)), Ok(1));
    assert_eq!(it.post("s", generated(1)), Ok(2));
    assert_eq!(it.look_up("s", generated(2)), Err(Code::SchemaNotFound));
    assert_eq!(it.ask("GET /subjects/s/versions"), Ok(json!([1])));
}

#[test]
fn an_optional_field_is_the_same_as_its_synthetic_oneof() {
    let file = |field: &str| {
        let text = format!(
            "syntax = \"proto3\";\npackage shop;\n\nmessage Address {{\n  string street = 1;\n  {field}\n}}\n"
        );
        json!({"schemaType": "PROTOBUF", "schema": text})
    };
    for label in ["", "optional "] {
        let mut it = Registry::default();
        let mut stored = file(&format!(
            "oneof _floor {{\n    {label}int32 floor = 2;\n  }}"
        ));
        stored["id"] = 1.into();
        it.send("PUT /mode", json!({"mode": "IMPORT"})).unwrap();
        it.post("s", stored).unwrap();
        it.ask("DELETE /mode").unwrap();
        it.send("PUT /config", json!({"compatibility": "FULL"}))
            .unwrap();
        let schema = it
            .state
            .schema(crate::wire::SchemaId::Id(1), &crate::Subject::new("s"))
            .unwrap();
        assert!(
            schema
                .decode(&[0, 0x10, 7])
                .unwrap()
                .contains(r#""floor":7"#)
        );
        it.ask("GET /schemas/ids/1?format=serialized").unwrap();
        assert_eq!(it.look_up("s", file("optional int32 floor = 2;")), Ok(1));
        assert_eq!(
            it.post("s", file("optional string floor = 2;")),
            Err(Code::Incompatible)
        );
        assert_eq!(
            it.post("s", file("optional int32 floor = 2; bool lift = 3;")),
            Ok(2)
        );
    }
}
