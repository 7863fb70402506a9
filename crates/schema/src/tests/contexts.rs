//! The routes that fall back to other contexts, and the config that contexts inherit.

use serde_json::json;

use super::{Registry, fixed};
use crate::api::{Host, Request, handle};
use crate::{Code, Record};

/// The ids 1 and 2 mean another schema in each context.
fn sites() -> Registry {
    let mut it = Registry::default();
    it.send("PUT /config", json!({"compatibility": "NONE"}))
        .unwrap();
    for (subject, size) in [
        ("payments", 1),
        ("orders", 2),
        (":.east2:orders", 3),
        (":.east:orders", 4),
        (":.east:orders", 5),
        (":.east:returns", 6),
    ] {
        it.register(subject, fixed(size)).unwrap();
    }
    it
}

#[test]
fn an_id_is_looked_up_in_the_subject_then_in_its_namesakes_then_in_the_context() {
    let mut it = sites();
    for (id, subject, size, holder) in [
        (2, "orders", 2, "orders"),
        (1, "orders", 4, ":.east:orders"),
        (1, "returns", 1, "payments"),
        (1, "", 1, "payments"),
        (1, ":.east2:returns", 3, ":.east2:orders"),
    ] {
        let mut get = |route| {
            it.ask(&format!("GET /schemas/ids/{id}{route}?subject={subject}"))
                .unwrap()
        };
        assert_eq!(
            get("")["schema"],
            format!(r#"{{"type":"fixed","name":"F","size":{size}}}"#)
        );
        assert_eq!(get("/schema"), fixed(size), "{id} in {subject}");
        assert_eq!(get("/subjects"), json!([holder]));
        assert_eq!(get("/versions")[0]["subject"], holder);
    }
    assert_eq!(
        it.ask("GET /schemas/ids/2?subject=:.east2:orders"),
        Err(Code::SchemaNotFound)
    );
}

#[test]
fn only_an_id_in_the_named_subject_is_answered_from_a_state_that_may_lag() {
    let it = sites();
    let host = Host {
        allows: &|_| true,
        denial: &|_| String::new(),
        is_late: &|| false,
        cluster_id: "c",
        first_id: 1,
        max_bytes: 1 << 20,
    };
    for (subject, is_provisional) in [
        ("payments", false),
        ("", false),
        (":.east:x", false),
        ("orders", true),
        ("new", true),
    ] {
        let request = Request {
            method: "GET".into(),
            path: "/schemas/ids/1".into(),
            query: format!("subject={subject}"),
            body: Vec::new(),
        };
        assert_eq!(
            handle(&it.state, &request, &host).unwrap().is_provisional,
            is_provisional,
            "{subject}"
        );
    }
}

#[test]
fn versions_and_schemas_are_found_in_other_contexts() {
    let mut it = sites();
    let schema = |size| json!({"schema": fixed(size).to_string()});
    for (line, body, expected) in [
        ("GET /subjects/orders/versions/1", json!(null), Ok("orders")),
        (
            "GET /subjects/orders/versions/latest",
            json!(null),
            Ok("orders"),
        ),
        (
            "GET /subjects/orders/versions/2",
            json!(null),
            Ok(":.east:orders"),
        ),
        (
            "GET /subjects/returns/versions/latest",
            json!(null),
            Ok(":.east:returns"),
        ),
        (
            "GET /subjects/orders/versions/3",
            json!(null),
            Err(Code::VersionNotFound),
        ),
        (
            "GET /subjects/returns/versions/2",
            json!(null),
            Err(Code::SubjectNotFound),
        ),
        (
            "GET /subjects/:.east2:orders/versions/2",
            json!(null),
            Err(Code::VersionNotFound),
        ),
        (
            "GET /subjects/returns/versions",
            json!(null),
            Err(Code::SubjectNotFound),
        ),
        (
            "GET /subjects/returns/versions/1/referencedby",
            json!(null),
            Err(Code::SubjectNotFound),
        ),
        ("POST /subjects/orders", schema(3), Ok(":.east2:orders")),
        ("POST /subjects/returns", schema(6), Ok(":.east:returns")),
        (
            "POST /subjects/orders",
            schema(6),
            Err(Code::SchemaNotFound),
        ),
        (
            "POST /subjects/:.east:orders",
            schema(3),
            Err(Code::SchemaNotFound),
        ),
        ("POST /subjects/returns/versions", schema(6), Ok("returns")),
    ] {
        let subject = it.send(line, body).map(|answer| answer["subject"].clone());
        assert_eq!(subject, expected.map(|name| json!(name)), "{line}");
    }
    it.own_topic = Some("payments");
    assert_eq!(
        it.ask("GET /subjects/orders/versions/2"),
        Err(Code::Forbidden)
    );
}

#[test]
fn the_global_context_applies_where_nothing_nearer_is_set() {
    let mut it = Registry::default();
    it.append(Record {
        key: r#"{"keytype":"CONFIG","subject":":.__GLOBAL:","magic":0}"#.into(),
        value: Some(r#"{"subject":":.__GLOBAL:","compatibilityLevel":"FULL_TRANSITIVE"}"#.into()),
    });
    let widens = |it: &mut Registry, subject| {
        it.register(subject, json!("int")).unwrap();
        it.register(subject, json!("long")).is_ok()
    };
    assert!(!widens(&mut it, "a") && !widens(&mut it, ":.east:a"));
    it.send("PUT /config", json!({"compatibility": "NONE"}))
        .unwrap();
    assert!(widens(&mut it, "a") && !widens(&mut it, ":.east:a"));
    assert_eq!(
        it.ask("GET /config/:.__GLOBAL:").unwrap()["compatibilityLevel"],
        "FULL_TRANSITIVE"
    );
    it.send(
        "PUT /config/:.__GLOBAL:",
        json!({"compatibility": "BACKWARD"}),
    )
    .unwrap();
    assert!(widens(&mut it, ":.east:a"));

    assert_eq!(
        it.register(":.__GLOBAL:a", json!("int")),
        Err(Code::InvalidSubject)
    );
    assert_eq!(
        it.send("PUT /mode/:.__GLOBAL:", json!({"mode": "IMPORT"})),
        Err(Code::NotPermitted)
    );
    it.send("PUT /mode/:.__GLOBAL:", json!({"mode": "READONLY"}))
        .unwrap();
    for subject in ["b", ":.east:b"] {
        assert_eq!(it.register(subject, json!("int")), Err(Code::NotPermitted));
    }
}
