//! Whether a reader's JSON Schema accepts all documents that a writer's accepts.
//!
//! A schema is taken apart into [`Shape`]s, all of which a document must have. `constraints.rs` compares two schemas of
//! one type, and `values.rs` tries the values of an enum. The check is cautious: it refuses some changes that are harmless, such as another spelling of a pattern.

use std::mem::discriminant;

use super::JsonSchema;
use super::links::{Links, identity};
use crate::comparison::{Verdict, Work};
use crate::json::Json;
use crate::number::Number;

/// The keywords that imply a type in a schema without `type`.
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
    /// At least one of them, or with the flag exactly one.
    Any(Vec<Shape<'a>>, bool),
    Not(&'a Json),
    Values(&'a [Json]),
    /// The type, and the schema with its constraints.
    Typed(&'a str, &'a Json),
}

/// The links of both sides.
pub(super) struct Comparison<'a>([Links<'a>; 2]);

impl JsonSchema {
    pub(crate) fn reads(&self, writer: &Self, work: &mut Work) -> Verdict {
        Comparison([self.links()?, writer.links()?]).accepts(&self.root, &writer.root, work)
    }
}

impl<'a> Comparison<'a> {
    pub(super) fn accepts(&self, wanted: &'a Json, written: &'a Json, work: &mut Work) -> Verdict {
        work.once((identity(wanted), identity(written)), &mut |work| {
            work.spend(wanted.members().len() + written.members().len())?;
            self.covers(&self.shape(wanted), &self.shape(written), work)
        })
    }

    pub(super) fn shape(&self, schema: &'a Json) -> Shape<'a> {
        if *schema == Json::Bool(false) {
            return Shape::Any(Vec::new(), false);
        }
        let mut parts = Vec::from_iter(
            self.0
                .iter()
                .find_map(|it| it.target(schema))
                .map(Shape::Schema),
        );
        for (keyword, value) in schema.members() {
            let schemas = value.items().iter().map(Shape::Schema);
            match (keyword.as_str(), value) {
                ("type", Json::Text(name)) => parts.push(Shape::Typed(name, schema)),
                ("type", _) => {
                    let types = value.items().iter().filter_map(Json::text);
                    parts.push(Shape::Any(
                        types.map(|it| Shape::Typed(it, schema)).collect(),
                        false,
                    ));
                }
                ("enum", _) => parts.push(Shape::Values(value.items())),
                ("const", _) => parts.push(Shape::Values(std::slice::from_ref(value))),
                ("not", _) => parts.push(Shape::Not(value)),
                ("allOf", _) => parts.extend(schemas),
                ("anyOf" | "oneOf", _) => {
                    parts.push(Shape::Any(schemas.collect(), keyword == "oneOf"))
                }
                _ => {}
            }
        }
        if schema.get("type").is_none() {
            let implied = IMPLIED
                .iter()
                .filter(|(_, keywords)| keywords.iter().any(|it| schema.get(it).is_some()));
            parts.extend(implied.map(|(name, _)| Shape::Typed(name, schema)));
        }
        if parts.len() == 1 {
            parts.remove(0)
        } else {
            Shape::All(parts)
        }
    }

    fn covers(&self, wanted: &Shape<'a>, written: &Shape<'a>, work: &mut Work) -> Verdict {
        work.spend(1)?;
        if let Some(verdict) = self.covers_values(wanted, written, work) {
            return verdict;
        }
        match (wanted, written) {
            (Shape::Schema(wanted), Shape::Schema(written)) => self.accepts(wanted, written, work),
            (Shape::All(parts), _) => parts
                .iter()
                .try_for_each(|it| self.covers(it, written, work)),
            (Shape::Any(choices, true), Shape::Any(others, false))
                if choices.len() > 1 && matches!(others[..], [Shape::Schema(_), _, ..]) =>
            {
                Err("oneOf refuses a value that fits several branches of anyOf".into())
            }
            (Shape::Any(choices, _), Shape::Any(others, _)) => {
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
            (_, Shape::Any(others, _)) => others
                .iter()
                .try_for_each(|it| self.covers(wanted, it, work)),
            _ => self.covers_in_any_way(wanted, written, work),
        }
    }

    /// `None` unless the writer lists its values.
    fn covers_values(
        &self,
        wanted: &Shape<'a>,
        written: &Shape<'a>,
        work: &mut Work,
    ) -> Option<Verdict> {
        let listed = |shape: &Shape<'a>| match shape {
            Shape::Values(values) => Some(*values),
            Shape::Typed("null", _) => Some(&NULLS[..]),
            Shape::Typed("boolean", _) => Some(&BOOLEANS[..]),
            _ => None,
        };
        let values = match written {
            Shape::All(parts) => parts.iter().find_map(listed),
            _ => listed(written),
        }?;
        let mut compare = || {
            let mut used = Vec::from_iter(values);
            if self.admitted(wanted, used.clone(), work)?.len() == used.len() {
                return Ok(());
            }
            // The writer's other demands may exclude some of its values.
            used = self.admitted(written, used, work)?;
            let mut admitted = self.admitted(wanted, used.clone(), work)?.into_iter();
            match used
                .iter()
                .find(|it| admitted.next().is_none_or(|own| !std::ptr::eq(own, **it)))
            {
                Some(value) => Err(format!("the value {value} is not allowed").into()),
                None => Ok(()),
            }
        };
        Some(compare())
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
        if let Shape::Any(choices, _) = wanted {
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
        match (wanted, written) {
            (_, Shape::Schema(inner)) => work.deeper(inner.members().len(), &mut |work| {
                self.covers(wanted, &self.shape(inner), work)
            }),
            (Shape::Schema(inner), _) => work.deeper(inner.members().len(), &mut |work| {
                self.covers(&self.shape(inner), written, work)
            }),
            (Shape::Not(own), Shape::Not(other)) => self
                .accepts(other, own, work)
                .map_err(|_| "\"not\" excludes more values".into()),
            (Shape::Typed(own, wanted), Shape::Typed(other, written))
                if own == other
                    || (matches!(*own, "number" | "integer") && is_whole(other, written)) =>
            {
                self.allows(other, wanted, written, work)
            }
            // Without `type`, constraints concern only the values of their own type.
            (Shape::Typed(_, wanted), Shape::Typed(_, written))
                if wanted.get("type").is_none() && written.get("type").is_some() =>
            {
                Ok(())
            }
            _ => Err(format!(
                "the data can have {}, but the schema takes {}",
                written.description(),
                wanted.description()
            )
            .into()),
        }
    }
}

impl Shape<'_> {
    fn description(&self) -> String {
        match self {
            Self::Typed(name, _) => format!("the type {name}"),
            Self::All(parts) if parts.is_empty() => "any value".to_owned(),
            Self::Any(choices, _) if choices.is_empty() => "no value".to_owned(),
            Self::Values(_) => "the values of an enum".to_owned(),
            Self::Not(_) => "what \"not\" allows".to_owned(),
            Self::Schema(_) | Self::All(_) | Self::Any(..) => "a combination of schemas".to_owned(),
        }
    }
}

/// Whether a schema of this type has only whole numbers.
pub(super) fn is_whole(of_type: &str, schema: &Json) -> bool {
    let step = Number::of(&schema["multipleOf"]);
    of_type == "integer" || (of_type == "number" && step.is_some_and(|it| it.is_whole()))
}
