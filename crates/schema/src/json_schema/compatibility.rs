//! Whether a reader's JSON Schema accepts all documents that a writer's accepts.
//!
//! A schema is taken apart into [`Shape`]s, all of which a document must have. `constraints.rs` compares two schemas of
//! one type, `values.rs` tries the values of an enum, `one_of.rs` keeps the branches of `oneOf` apart, and `opaque.rs` has
//! the keywords that must not change.
//!
//! What cannot be shown to be compatible is not, so some harmless changes are refused, such as another spelling of a pattern.

use std::cell::Cell;
use std::mem::discriminant;

use super::JsonSchema;
use super::keywords::{Keyword, keywords, kind_of};
use super::links::{ANYTHING, Links, effective, identity};
use crate::comparison::{Fault, Verdict, Work};
use crate::json::Json;
use crate::number::Number;

/// The keywords that constrain the values of each type.
const IMPLIED: [(&str, &[&str]); 4] = [
    (
        "array",
        &[
            "items",
            "prefixItems",
            "additionalItems",
            "minItems",
            "maxItems",
            "uniqueItems",
            "unevaluatedItems",
        ],
    ),
    (
        "number",
        &[
            "minimum",
            "maximum",
            "exclusiveMinimum",
            "exclusiveMaximum",
            "multipleOf",
        ],
    ),
    ("string", &["minLength", "maxLength", "pattern"]),
    (
        "object",
        &[
            "properties",
            "required",
            "additionalProperties",
            "patternProperties",
            "unevaluatedProperties",
            "minProperties",
            "maxProperties",
            "dependencies",
            "dependentRequired",
            "dependentSchemas",
        ],
    ),
];

static NULLS: [Json; 1] = [Json::Null];
static BOOLEANS: [Json; 2] = [Json::Bool(false), Json::Bool(true)];

/// One demand of a schema, or several.
pub(super) enum Shape<'a> {
    /// Another schema, which is taken apart when it is needed.
    Schema(&'a Json),
    All(Vec<Shape<'a>>),
    Any(Vec<Shape<'a>>),
    /// What `oneOf` demands beyond `anyOf`.
    AtMostOne(&'a [Json]),
    Not(&'a Json),
    Values(&'a [Json]),
    /// The type, and the schema with its constraints.
    Typed(&'a str, &'a Json),
    /// The same without `type`, so that the values of all other types pass.
    IfTyped(&'a str, &'a Json),
    /// A keyword that is only compared for equality, and the schema that has it.
    Opaque(&'static Keyword, &'a Json),
}

pub(super) struct Comparison<'a> {
    /// Those of both sides.
    pub(super) links: [Links<'a>; 2],
    /// Whether both sides have the same documents.
    pub(super) is_unchanged: bool,
    /// The last keyword for which it was not known whether a value passes.
    pub(super) doubt: Cell<&'static str>,
}

/// How to count a value that depends on a keyword or a pattern which cannot be evaluated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Bound {
    /// As refused.
    Surely,
    /// As admitted.
    Possibly,
}

impl Bound {
    pub(super) fn opposite(self) -> Self {
        match self {
            Self::Surely => Self::Possibly,
            Self::Possibly => Self::Surely,
        }
    }
}

impl JsonSchema {
    pub(crate) fn reads(&self, writer: &Self, work: &mut Work) -> Verdict {
        let wanted = self.effective_documents()?;
        let written = writer.effective_documents()?;
        let comparison = Comparison {
            links: [
                Links::from_schema(&wanted.0, &wanted.1)?,
                Links::from_schema(&written.0, &written.1)?,
            ],
            is_unchanged: wanted == written,
            doubt: Cell::default(),
        };
        comparison.accepts(&wanted.0, &written.0, work)
    }

    /// The root and the imports without the keywords that their drafts ignore.
    fn effective_documents(&self) -> Result<(Json, Vec<(String, Json)>), Fault> {
        let links = self.links()?;
        let imports = self.imports.iter();
        let imports = imports.map(|(name, json)| (name.clone(), effective(json, &links)));
        Ok((effective(&self.root, &links), imports.collect()))
    }
}

impl<'a> Comparison<'a> {
    pub(super) fn accepts(&self, wanted: &'a Json, written: &'a Json, work: &mut Work) -> Verdict {
        work.once((identity(wanted), identity(written)), &mut |work| {
            work.spend(wanted.members().len() + written.members().len())?;
            self.covers(&self.shape(wanted), &self.shape(written), work)
        })
    }

    pub(super) fn target(&self, schema: &Json) -> Option<&'a Json> {
        self.links.iter().find_map(|it| it.target(schema))
    }

    /// The target of a `$ref` that makes the other keywords of the schema void, as it does up to draft 7.
    pub(super) fn replacement(&self, schema: &Json) -> Option<&'a Json> {
        let draft = self.links.iter().find_map(|it| it.draft(schema))?;
        self.target(schema).filter(|_| draft <= 7)
    }

    pub(super) fn shape(&self, schema: &'a Json) -> Shape<'a> {
        if *schema == Json::Bool(false) {
            return Shape::Any(Vec::new());
        }
        if let Some(target) = self.replacement(schema) {
            return Shape::Schema(target);
        }
        // These come first, so that a message names them and not one of their consequences.
        let mut parts = Vec::from_iter(keywords(schema).map(|it| Shape::Opaque(it, schema)));
        parts.extend(self.target(schema).map(Shape::Schema));
        for (keyword, value) in schema.members() {
            let schemas = value.items().iter().map(Shape::Schema);
            match (keyword.as_str(), value) {
                ("type", Json::Text(name)) => parts.push(Shape::Typed(name, schema)),
                ("type", _) => {
                    let types = value.items().iter().filter_map(Json::text);
                    parts.push(Shape::Any(
                        types.map(|it| Shape::Typed(it, schema)).collect(),
                    ));
                }
                ("enum", _) => parts.push(Shape::Values(value.items())),
                ("const", _) => parts.push(Shape::Values(std::slice::from_ref(value))),
                ("not", _) => parts.push(Shape::Not(value)),
                ("allOf", _) => parts.extend(schemas),
                ("anyOf", _) => parts.push(Shape::Any(schemas.collect())),
                ("oneOf", _) => parts.extend([
                    Shape::Any(schemas.collect()),
                    Shape::AtMostOne(value.items()),
                ]),
                _ => {}
            }
        }
        if schema.get("type").is_none() {
            let implied = IMPLIED
                .iter()
                .filter(|(_, keywords)| keywords.iter().any(|it| schema.get(it).is_some()));
            parts.extend(implied.map(|(name, _)| Shape::IfTyped(name, schema)));
        }
        if parts.len() == 1 {
            parts.remove(0)
        } else {
            Shape::All(parts)
        }
    }

    pub(super) fn covers(
        &self,
        wanted: &Shape<'a>,
        written: &Shape<'a>,
        work: &mut Work,
    ) -> Verdict {
        work.spend(1)?;
        let Some(mut values) = written.listed() else {
            return self.covers_by_shape(wanted, written, work);
        };
        values = self.rejected(wanted, values, Bound::Surely, work)?;
        if values.is_empty() {
            return Ok(());
        }
        let doubt = self.doubt.get();
        // The writer's other demands may exclude some of its values.
        values = self.admitted(written, values, Bound::Possibly, work)?;
        let Some(value) = values.first().copied() else {
            return Ok(());
        };
        if let Some(value) = self
            .rejected(wanted, values, Bound::Possibly, work)?
            .first()
        {
            return Err(format!("the value {value} is not allowed").into());
        }
        self.covers_by_shape(wanted, written, work).map_err(|_| {
            format!("it cannot be checked whether \"{doubt}\" allows the value {value}").into()
        })
    }

    fn covers_by_shape(&self, wanted: &Shape<'a>, written: &Shape<'a>, work: &mut Work) -> Verdict {
        match (wanted, written) {
            (Shape::Schema(wanted), Shape::Schema(written)) => self.accepts(wanted, written, work),
            (Shape::All(parts), _) => parts
                .iter()
                .try_for_each(|it| self.covers(it, written, work)),
            (Shape::Any(choices), Shape::Any(others)) => {
                others.iter().enumerate().try_for_each(|(index, other)| {
                    // Most branches keep their place.
                    let same = choices.get(index).map(|it| self.covers(it, other, work));
                    match same {
                        Some(verdict) => {
                            verdict.or_else(|fault| self.covers(wanted, other, work).or(Err(fault)))
                        }
                        None => self.covers(wanted, other, work),
                    }
                })
            }
            (_, Shape::Any(others)) => others
                .iter()
                .try_for_each(|it| self.covers(wanted, it, work)),
            (Shape::AtMostOne(branches), _) if !matches!(written, Shape::Schema(_)) => self
                .keeps_apart(branches, written, work)
                .or_else(|fault| self.covers_in_any_way(wanted, written, work).or(Err(fault))),
            _ => self.covers_in_any_way(wanted, written, work),
        }
    }

    /// It is enough that one choice of the reader covers the writer, or that the reader covers one demand of the writer.
    fn covers_in_any_way(
        &self,
        wanted: &Shape<'a>,
        written: &Shape<'a>,
        work: &mut Work,
    ) -> Verdict {
        let mut ways = Vec::new();
        if let Shape::All(parts) = written {
            ways.extend(parts.iter().map(|it| (wanted, it)));
            ways.sort_by_key(|(_, it)| discriminant(*it) != discriminant(wanted));
        }
        if let Shape::Any(choices) = wanted {
            ways.extend(choices.iter().map(|it| (it, written)));
        }
        work.spend(ways.len())?;
        let mut first = None;
        for (wanted, written) in ways {
            match self.covers(wanted, written, work) {
                Ok(()) => return Ok(()),
                Err(fault) => first = first.or(Some(fault)),
            }
        }
        self.covers_directly(wanted, written, work)
            .map_err(|fault| first.unwrap_or(fault))
    }

    fn covers_directly(&self, wanted: &Shape<'a>, written: &Shape<'a>, work: &mut Work) -> Verdict {
        use Shape::{IfTyped, Typed};
        match (wanted, written) {
            (_, Shape::Schema(inner)) => work.deeper(inner.members().len(), &mut |work| {
                self.covers(wanted, &self.shape(inner), work)
            }),
            (Shape::Schema(inner), _) => work.deeper(inner.members().len(), &mut |work| {
                self.covers(&self.shape(inner), written, work)
            }),
            (Shape::Opaque(keyword, wanted), _) => self.keeps(keyword, wanted, written, work),
            (Shape::Not(own), Shape::Not(other)) => self
                .accepts(other, own, work)
                .map_err(|_| "\"not\" excludes more values".into()),
            (Typed(own, wanted) | IfTyped(own, wanted), Typed(other, written))
                if own == other
                    || (matches!(*own, "number" | "integer") && is_whole(other, written)) =>
            {
                self.allows(other, wanted, written, work)
            }
            (IfTyped(own, wanted), IfTyped(other, written)) if own == other => {
                self.allows(other, wanted, written, work)
            }
            (IfTyped(..), Typed(..)) => Ok(()),
            // One part of the writer may have the type, and another one the constraints.
            (Typed(name, schema), Shape::All(parts))
                if !parts.is_empty() && !std::ptr::eq(*schema, &ANYTHING) =>
            {
                self.covers(&Typed(name, &ANYTHING), written, work)?;
                self.covers(&IfTyped(kind_of(name), schema), written, work)
            }
            (IfTyped(name, schema), _) => self.allows(name, schema, &ANYTHING, work),
            _ => Err(format!(
                "the data can have {}, but the schema takes {}",
                written.description(),
                wanted.description()
            )
            .into()),
        }
    }
}

impl<'a> Shape<'a> {
    /// The demands of which it consists.
    pub(super) fn parts(&self) -> &[Self] {
        match self {
            Self::All(parts) => parts,
            _ => std::slice::from_ref(self),
        }
    }

    /// A list that has all its values, if there is one.
    pub(super) fn listed(&self) -> Option<Vec<&'a Json>> {
        let values = self.parts().iter().find_map(|part| match part {
            Self::Values(values) => Some(*values),
            Self::Typed("null", _) => Some(&NULLS[..]),
            Self::Typed("boolean", _) => Some(&BOOLEANS[..]),
            _ => None,
        });
        values.map(Vec::from_iter)
    }

    fn description(&self) -> String {
        match self {
            Self::Typed(name, _) => format!("the type {name}"),
            Self::IfTyped(..) | Self::Opaque(..) => "any type".to_owned(),
            Self::All(parts) if parts.is_empty() => "any value".to_owned(),
            Self::Any(choices) if choices.is_empty() => "no value".to_owned(),
            Self::Values(_) => "the values of an enum".to_owned(),
            Self::Not(_) => "what \"not\" allows".to_owned(),
            Self::Schema(_) | Self::All(_) | Self::Any(_) | Self::AtMostOne(_) => {
                "a combination of schemas".to_owned()
            }
        }
    }
}

/// Whether a schema of this type has only whole numbers.
pub(super) fn is_whole(of_type: &str, schema: &Json) -> bool {
    let step = Number::from_json(&schema["multipleOf"]);
    of_type == "integer" || (of_type == "number" && step.is_some_and(|it| it.is_whole()))
}
