//! The keywords whose meaning the comparison does not work out. A reader may drop one, or keep it exactly as the writer has
//! it. Every other change that involves one is incompatible, except for a wider `propertyNames`.

use std::collections::BTreeSet;

use super::compatibility::{Comparison, Shape};
use super::keywords::Keyword;
use super::links::identity;
use super::values::canonical;
use crate::comparison::{Verdict, Work, require};
use crate::json::Json;

/// The keywords that decide about a value, by what they hold: schemas, schemas by name, or plain values.
#[rustfmt::skip]
const WITH_SCHEMAS: [&str; 15] = [
    "additionalItems", "additionalProperties", "allOf", "anyOf", "contains", "else", "if", "items", "not", "oneOf",
    "prefixItems", "propertyNames", "then", "unevaluatedItems", "unevaluatedProperties",
];
const WITH_NAMED_SCHEMAS: [&str; 4] = [
    "dependencies",
    "dependentSchemas",
    "patternProperties",
    "properties",
];
#[rustfmt::skip]
const WITH_VALUES: [&str; 20] = [
    "const", "dependentRequired", "enum", "exclusiveMaximum", "exclusiveMinimum", "maxContains", "maxItems", "maxLength",
    "maxProperties", "maximum", "minContains", "minItems", "minLength", "minProperties", "minimum", "multipleOf", "pattern",
    "required", "type", "uniqueItems",
];

impl<'a> Comparison<'a> {
    /// Whether all values of the shape `written` pass this keyword of the schema `wanted`.
    pub(super) fn keeps(
        &self,
        keyword: &Keyword,
        wanted: &'a Json,
        written: &Shape<'a>,
        work: &mut Work,
    ) -> Verdict {
        let is_kept = match (written, keyword.beside) {
            (Shape::Typed(name, _), _) => !keyword.concerns(name),
            (Shape::Opaque(other, _), _) if other.name != keyword.name => false,
            // Maps whose keys are an enum have it, and it can be widened like the schema of a value.
            (Shape::Opaque(_, written), _) if keyword.name == "propertyNames" => self
                .accepts(&wanted[keyword.name], &written[keyword.name], work)
                .is_ok(),
            (Shape::Opaque(_, written), None) => self.same(wanted, written, work).is_ok(),
            (Shape::Opaque(_, written), Some(beside)) => {
                let mut names = beside.iter().chain([&keyword.name]);
                names.all(|name| self.same_keyword(name, wanted, written, work).is_ok())
            }
            _ => false,
        };
        require!(
            is_kept,
            "\"{}\" is new or depends on something that has changed, and such a change cannot be checked",
            keyword.name
        );
        Ok(())
    }

    /// Whether two schemas differ only in annotations, and in where the targets of their links are.
    fn same(&self, one: &'a Json, other: &'a Json, work: &mut Work) -> Verdict {
        // No schema has an odd address, so these pairs are apart from those of `accepts`.
        work.once((identity(one) + 1, identity(other)), &mut |work| match (
            self.replacement(one),
            self.replacement(other),
            one,
            other,
        ) {
            (Some(target), ..) => self.same(target, other, work),
            (_, Some(target), ..) => self.same(one, target, work),
            (_, _, Json::Object(own), Json::Object(others)) => {
                work.spend(own.len() + others.len())?;
                let names: BTreeSet<_> = own.iter().chain(others).map(|(name, _)| name).collect();
                names
                    .iter()
                    .try_for_each(|name| self.same_keyword(name, one, other, work))
            }
            (_, _, Json::Array(own), Json::Array(others)) if own.len() == others.len() => own
                .iter()
                .zip(others)
                .try_for_each(|(own, other)| self.same(own, other, work)),
            _ => differs_unless(one == other),
        })
    }

    fn same_keyword(&self, name: &str, one: &'a Json, other: &'a Json, work: &mut Work) -> Verdict {
        let is_link = ["$ref", "$dynamicRef", "$recursiveRef"].contains(&name);
        if !is_link
            && ![&WITH_SCHEMAS[..], &WITH_NAMED_SCHEMAS, &WITH_VALUES]
                .iter()
                .any(|it| it.contains(&name))
        {
            return Ok(());
        }
        let (Some(own), Some(others)) = (one.get(name), other.get(name)) else {
            return differs_unless(one.get(name).is_none() && other.get(name).is_none());
        };
        if is_link {
            let target = |schema: &'a Json| match name {
                "$ref" => self.target(schema),
                _ => self
                    .links
                    .iter()
                    .find(|it| it.draft(schema).is_some())?
                    .sole_anchor(schema[name].text()?),
            };
            match (target(one), target(other)) {
                (Some(own), Some(other)) => self.same(own, other, work),
                // The target depends on the way that the validation has taken.
                _ => differs_unless(self.is_unchanged && own == others),
            }
        } else if WITH_NAMED_SCHEMAS.contains(&name) {
            let others = others.by_name();
            work.spend(others.len())?;
            differs_unless(own.members().len() == others.len())?;
            own.members().iter().try_for_each(|(name, own)| {
                self.same(own, others.get(name.as_str()).ok_or(DIFFERENT)?, work)
            })
        } else if WITH_SCHEMAS.contains(&name) {
            self.same(own, others, work)
        } else {
            work.spend((own.footprint() + others.footprint()) / 48)?;
            differs_unless(canonical(own) == canonical(others))
        }
    }
}

const DIFFERENT: &str = "the schemas differ";

fn differs_unless(is_same: bool) -> Verdict {
    require!(is_same, "{DIFFERENT}");
    Ok(())
}
