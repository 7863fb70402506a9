//! The table of the keywords whose meaning the comparison does not work out. `opaque.rs` compares them.

use crate::json::Json;

pub(super) struct Keyword {
    pub(super) name: &'static str,
    /// The keywords on which its meaning depends; `None` if it depends on the whole schema.
    pub(super) beside: Option<&'static [&'static str]>,
    /// The type of the values that it constrains, unless it constrains all.
    of_type: Option<&'static str>,
}

#[rustfmt::skip]
static KEYWORDS: [Keyword; 7] = [
    Keyword { name: "$dynamicRef", beside: Some(&[]), of_type: None },
    Keyword { name: "$recursiveRef", beside: Some(&[]), of_type: None },
    Keyword { name: "if", beside: Some(&["then", "else"]), of_type: None },
    Keyword { name: "contains", beside: Some(&["minContains", "maxContains"]), of_type: Some("array") },
    Keyword { name: "propertyNames", beside: Some(&[]), of_type: Some("object") },
    Keyword { name: "unevaluatedItems", beside: None, of_type: Some("array") },
    Keyword { name: "unevaluatedProperties", beside: None, of_type: Some("object") },
];

/// The keywords through which other schemas can evaluate the members or items of the same value.
#[rustfmt::skip]
const APPLICATORS: [&str; 10] = [
    "$ref", "$dynamicRef", "$recursiveRef", "allOf", "anyOf", "oneOf", "if", "contains", "dependencies", "dependentSchemas",
];

impl Keyword {
    pub(super) fn concerns(&self, of_type: &str) -> bool {
        self.of_type.is_none_or(|own| own == kind_of(of_type))
    }
}

/// `unevaluatedProperties` or `unevaluatedItems` where it means the same as `additionalProperties` or `items`.
pub(super) fn plain_unevaluated<'a>(schema: &'a Json, keyword: &str) -> Option<&'a Json> {
    let value = schema.get(keyword)?;
    (value.is_true() || APPLICATORS.iter().all(|it| schema.get(it).is_none())).then_some(value)
}

/// The opaque keywords of a schema.
pub(super) fn keywords(schema: &Json) -> impl Iterator<Item = &'static Keyword> {
    KEYWORDS.iter().filter(|it| {
        schema.get(it.name).is_some()
            && (it.beside.is_some() || plain_unevaluated(schema, it.name).is_none())
    })
}

/// The kind of JSON value that has this type.
pub(super) fn kind_of(of_type: &str) -> &str {
    if of_type == "integer" {
        "number"
    } else {
        of_type
    }
}
