//! Validates values with the crate boon.
//!
//! boon refuses many schemas that serializers use: for a meta-schema of their maker, an `$id` that is no URI, or a
//! pattern with look-ahead. So it gets a copy in one dialect, with all links resolved and only the keywords that decide.
//! `format` is not among them, since the serializers do not check it.

use std::collections::{BTreeSet, HashMap};

use boon::{Compiler, Draft, ErrorKind, SchemaIndex, Schemas, ValidationError};
use serde_json::{Map, Value, json};

use super::drafts::{ANY_DRAFT, draft_of, is_ignored};
use super::links::{BASE, Links, identity};
use super::payload::FOR_NAN;
use crate::comparison::{Fault, Verdict};
use crate::json::Json;

pub(super) struct Validator {
    schemas: Schemas,
    root: SchemaIndex,
    /// The patterns that values are not checked against.
    pub(super) unchecked: BTreeSet<String>,
}

impl Validator {
    pub(super) fn new(root: &Json, links: &Links<'_>) -> Result<Self, String> {
        let mut copy = Translation {
            root,
            links,
            targets: Vec::new(),
            places: HashMap::new(),
            unchecked: BTreeSet::new(),
        };
        let (start, mut definitions) = (copy.link(root, ANY_DRAFT), Map::new());
        while let Some((target, draft)) = copy.targets.get(definitions.len()).copied() {
            definitions.insert(definitions.len().to_string(), copy.schema(target, draft));
        }
        let (schemas, root) = compile(json!({"allOf": [start], "$defs": definitions}))
            .map_err(|error| format!("values cannot be checked against this schema: {error}"))?;
        Ok(Self {
            schemas,
            root,
            unchecked: copy.unchecked,
        })
    }

    pub(super) fn validate(&self, value: &Value) -> Verdict {
        let outcome = self.schemas.validate(value, self.root);
        let Some(cause) = outcome.as_ref().err().and_then(first_cause) else {
            return Ok(());
        };
        let fault = Fault::from(cause.kind.to_string());
        Err(
            match cause.instance_location.to_string().strip_prefix('/') {
                Some(path) => fault.within(path),
                None => fault,
            },
        )
    }
}

/// The document has only links into itself, so boon loads nothing.
fn compile(document: Value) -> Result<(Schemas, SchemaIndex), String> {
    let (mut compiler, mut schemas) = (Compiler::new(), Schemas::new());
    compiler.set_default_draft(Draft::V2019_09);
    let describe = |error| format!("{error:#}");
    compiler.add_resource(BASE, document).map_err(describe)?;
    let root = compiler.compile(BASE, &mut schemas).map_err(describe)?;
    Ok((schemas, root))
}

/// Copies schemas into the draft 2019-09.
struct Translation<'a> {
    root: &'a Json,
    links: &'a Links<'a>,
    /// The schemas that links lead to, each with the draft around the first link.
    targets: Vec<(&'a Json, u16)>,
    places: HashMap<usize, usize>,
    unchecked: BTreeSet<String>,
}

impl<'a> Translation<'a> {
    fn link(&mut self, target: &'a Json, draft: u16) -> Value {
        let place = *self.places.entry(identity(target)).or_insert_with(|| {
            self.targets.push((target, draft));
            self.targets.len() - 1
        });
        json!({"$ref": format!("#/$defs/{place}")})
    }

    fn schema(&mut self, schema: &'a Json, around: u16) -> Value {
        let Json::Object(members) = schema else {
            return plain(schema);
        };
        let draft = schema["$schema"].text().map_or(around, draft_of);
        let target = self.links.target(schema);
        if let Some(target) = target.filter(|_| draft <= 7) {
            return self.link(target, draft);
        }
        let mut copy = Map::new();
        for (keyword, value) in members {
            if let Some((keyword, value)) = self.keyword(schema, keyword, value, draft) {
                copy.insert(keyword.to_owned(), value);
            }
        }
        // Nobody knows which properties such a pattern leaves over.
        let mut patterns = schema["patternProperties"].members().iter();
        if patterns.any(|(pattern, _)| self.unchecked.contains(pattern)) {
            copy.remove("additionalProperties");
            copy.remove("unevaluatedProperties");
        }
        let dynamic = self.links.dynamic_target(schema, self.root);
        for target in target.into_iter().chain(dynamic) {
            if let Value::Array(all) = copy.entry("allOf").or_insert(json!([])) {
                all.push(self.link(target, draft));
            }
        }
        Value::Object(copy)
    }

    /// `None` for a keyword that decides nothing in this draft.
    fn keyword(
        &mut self,
        schema: &'a Json,
        keyword: &'a str,
        value: &'a Json,
        draft: u16,
    ) -> Option<(&'a str, Value)> {
        let has_prefix = draft >= 2020 && schema.get("prefixItems").is_some();
        let copied = match keyword {
            _ if is_ignored(keyword, draft) => return None,
            "additionalItems" if has_prefix => return None,
            "items" if has_prefix => return Some(("additionalItems", self.schemas(value, draft))),
            "prefixItems" => return Some(("items", self.schemas(value, draft))),
            // In draft 4, a flag makes the bound exclusive.
            "minimum" if schema["exclusiveMinimum"].is_true() => {
                return Some(("exclusiveMinimum", plain(value)));
            }
            "maximum" if schema["exclusiveMaximum"].is_true() => {
                return Some(("exclusiveMaximum", plain(value)));
            }
            "exclusiveMinimum" | "exclusiveMaximum" => {
                Some(plain(value)).filter(Value::is_number)?
            }
            "pattern" => self.usable(value.text()?)?.into(),
            // Since 2020, the items that `contains` matches count as evaluated.
            "unevaluatedItems" if draft >= 2020 && schema.get("contains").is_some() => {
                json!({"anyOf": [self.schema(value, draft), self.schema(&schema["contains"], draft)]})
            }
            "required" | "type" if matches!(value, Json::Array(_)) => {
                let names: BTreeSet<_> = value.items().iter().filter_map(Json::text).collect();
                json!(names)
            }
            "type" | "enum" | "const" | "minimum" | "maximum" | "multipleOf" | "minLength"
            | "maxLength" | "minItems" | "maxItems" | "uniqueItems" | "minContains"
            | "maxContains" | "minProperties" | "maxProperties" | "dependentRequired" => {
                plain(value)
            }
            "allOf"
            | "anyOf"
            | "oneOf"
            | "not"
            | "if"
            | "then"
            | "else"
            | "items"
            | "additionalItems"
            | "unevaluatedItems"
            | "contains"
            | "additionalProperties"
            | "unevaluatedProperties"
            | "propertyNames" => self.schemas(value, draft),
            "properties" | "patternProperties" | "dependencies" | "dependentSchemas" => {
                let mut copy = Map::new();
                for (name, member) in value.members() {
                    let name = match keyword {
                        "patternProperties" => self.usable(name),
                        _ => Some(name.clone()),
                    };
                    if let Some(name) = name {
                        copy.insert(name, self.schema(member, draft));
                    }
                }
                Value::Object(copy)
            }
            _ => return None,
        };
        Some((keyword, copied))
    }

    /// One schema, or an array of them.
    fn schemas(&mut self, value: &'a Json, draft: u16) -> Value {
        match value {
            Json::Array(items) => items.iter().map(|it| self.schema(it, draft)).collect(),
            _ => self.schema(value, draft),
        }
    }

    /// The pattern for boon. As in Python, `\w` takes the letters of all scripts, unless that makes the pattern too large.
    fn usable(&mut self, pattern: &str) -> Option<String> {
        let parts = pattern
            .split(r"\\")
            .map(|it| it.replace(r"\w", r"[\p{L}\p{N}_]"));
        let spellings = [Vec::from_iter(parts).join(r"\\"), pattern.to_owned()];
        let usable = spellings
            .into_iter()
            .find(|it| compile(json!({"pattern": it})).is_ok());
        if usable.is_none() {
            self.unchecked.insert(pattern.to_owned());
        }
        usable
    }
}

fn plain(json: &Json) -> Value {
    serde_json::from_str(&json.to_string()).unwrap_or_default()
}

/// `None` if the error only comes from boon's use of doubles: for it, 19.99 is no multiple of 0.01.
fn first_cause<'a, 's, 'v>(
    error: &'a ValidationError<'s, 'v>,
) -> Option<&'a ValidationError<'s, 'v>> {
    let mut causes = error.causes.iter().map(first_cause);
    match &error.kind {
        ErrorKind::Minimum { got, .. }
        | ErrorKind::Maximum { got, .. }
        | ErrorKind::ExclusiveMinimum { got, .. }
        | ErrorKind::ExclusiveMaximum { got, .. }
            if got
                .as_f64()
                .is_some_and(|it| (it / FOR_NAN - 1.0).abs() < 1e-12) =>
        {
            None
        }
        ErrorKind::ExclusiveMinimum { got, want } | ErrorKind::ExclusiveMaximum { got, want } => {
            let is_minimum = matches!(error.kind, ErrorKind::ExclusiveMinimum { .. });
            let whole = got.as_i128().zip(want.as_i128());
            let is_within =
                whole.is_some_and(|(got, want)| got != want && is_minimum == (got > want));
            (!is_within).then_some(error)
        }
        ErrorKind::MultipleOf { got, want } => {
            let times = got.as_f64()? / want.as_f64()?;
            let is_rounded =
                want.is_f64() && (times - times.round()).abs() <= 2.0 * f64::EPSILON * times.abs();
            let whole = got.as_i128().zip(want.as_i128());
            let is_exact = whole.is_some_and(|(got, want)| got.checked_rem(want) == Some(0));
            (!is_rounded && !is_exact).then_some(error)
        }
        _ if error.causes.is_empty() => Some(error),
        ErrorKind::AnyOf | ErrorKind::OneOf(None) => {
            causes.next()?.filter(|_| causes.all(|it| it.is_some()))
        }
        _ => causes.flatten().next(),
    }
}
