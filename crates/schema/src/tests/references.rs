//! The names that references have in real registries.

use serde_json::json;

use crate::{Format, Schema};

#[test]
fn a_protobuf_import_finds_its_reference() {
    let address = "syntax = 'proto3'; package shop; message Address { string city = 1; }";
    let other = "syntax = 'proto3'; message Other {}";
    for (path, name) in [
        ("common/address.proto", "common/address.proto"),
        ("./address.proto", "./address.proto"),
        ("../common/address.proto", "../common/address.proto"),
        ("/protos/address.proto", "/protos/address.proto"),
        ("common/address.proto", "address.proto"),
        ("address.proto", "./address.proto"),
        ("address.proto", r"protos\address.proto"),
        ("address.proto", "shop.Address"),
        ("shop.Address", "shop.Address"),
    ] {
        let text = format!(
            "syntax = 'proto3'; import 'other.proto'; import '{path}'; message Order {{ shop.Address to = 1; }}"
        );
        let parse = |text: &str| {
            let parsed = Schema::parse(
                Format::Protobuf,
                text,
                &[(name, address), ("other.proto", other)],
            );
            parsed.unwrap_or_else(|error| panic!("{path} as {name}: {error}"))
        };
        let schema = parse(&text);
        assert!(
            schema.text().contains(&format!("import \"{path}\";")),
            "{}",
            schema.text()
        );
        assert_eq!(parse(schema.text()).text(), schema.text());
        assert_eq!(
            parse(&schema.formatted("serialized").unwrap()).comparable(),
            schema.comparable()
        );
        assert_eq!(
            schema.decode(b"\0\x0a\x03\x0a\x01x").unwrap(),
            r#"{"to":{"city":"x"}}"#
        );
    }
    let text = "syntax = 'proto3'; import 'a.proto'; import 'b.proto';";
    assert!(Schema::parse(Format::Protobuf, text, &[("one", address), ("two", other)]).is_err());
}

#[test]
fn a_json_ref_finds_its_reference() {
    let target = json!({"id": "https://example.com/by-id#", "type": "string", "definitions": {"a": {"type": "string"}}}).to_string();
    for (link, name) in [
        ("a.json", "./a.json"),
        ("./a.json#", "a.json"),
        ("a.json#/definitions/a", "a.json"),
        ("a.json#/definitions/a", "a.json#/definitions/a"),
        ("x/../a.json", "x/../a.json"),
        ("my%20a.json", "my%20a.json"),
        ("my%20a.json", "my a.json"),
        (".a.json", ".a.json"),
        ("https://Example.com", "https://Example.com"),
        ("https://example.com/a?v=1", "https://example.com/a?v=1"),
        ("https://example.com/by-id", "other-name"),
        ("file:a.json", "file:a.json"),
        ("classpath:/schemas/a.json", "classpath:/schemas/a.json"),
        ("com.example.Address", "com.example.Address"),
        (":.east:address:1", ":.east:address:1"),
    ] {
        for mut root in [
            json!({}),
            json!({"$id": "https://example.com/schemas/order.json"}),
            json!({"$id": "urn:order"}),
        ] {
            root["items"] = json!({"$ref": link});
            let parsed = Schema::parse(
                Format::Json,
                &root.to_string(),
                &[("b.json", "false"), (name, &target)],
            );
            let schema = parsed.unwrap_or_else(|error| panic!("{root} with {name}: {error}"));
            assert!(
                schema.encode(br#"["x"]"#, None).is_ok() && schema.encode(b"[1]", None).is_err(),
                "{root}"
            );
        }
    }
}

#[test]
fn the_name_of_an_avro_reference_does_not_matter() {
    let address = r#"{"type": "fixed", "name": "shop.Address", "size": 1}"#;
    for name in ["shop.Address", "Address", "address.avsc", "address-value"] {
        Schema::parse(Format::Avro, r#"["shop.Address"]"#, &[(name, address)]).unwrap();
    }
}
