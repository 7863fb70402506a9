//! `oneOf` refuses a value that fits two branches, so a new or wider branch can make old data invalid.

use super::compatibility::{Bound, Comparison, Shape};
use super::keywords::kind_of;
use super::links::ANYTHING;
use super::properties::Properties;
use crate::comparison::{Fault, Verdict, Work, require};
use crate::json::Json;

/// The levels of required properties that are searched for a difference between two branches.
const MAX_LEVELS: usize = 3;
/// The links that are followed from a branch to its schema.
const MAX_LINKS: usize = 8;

/// What is known about a value besides the two shapes that are compared.
#[derive(Clone, Copy, Default)]
struct Known<'a> {
    /// If it is an object, a schema that it fits.
    object: Option<&'a Json>,
    /// The number of properties that have led to it.
    level: usize,
}

impl<'a> Comparison<'a> {
    /// Checks that no value of the shape `written` fits two of `branches`.
    pub(super) fn keeps_apart(
        &self,
        branches: &'a [Json],
        written: &Shape<'a>,
        work: &mut Work,
    ) -> Verdict {
        let mut old_branches: &'a [Json] = &[];
        let mut known = Known::default();
        for part in written.parts() {
            match part {
                Shape::AtMostOne(branches) => old_branches = branches,
                Shape::Typed("object", schema) => known.object = Some(schema),
                _ => {}
            }
        }
        // Two branches that are within two different branches of the writer's `oneOf` share none of its values.
        let mut earlier = Vec::from_iter(old_branches);
        let mut is_within = Vec::new();
        for branch in branches {
            let origin = earlier
                .iter()
                .position(|it| self.accepts(it, branch, work).is_ok())
                .or_else(|| {
                    earlier
                        .iter()
                        .position(|it| self.widens_safely(it, branch, old_branches, work).is_ok())
                });
            is_within.push(origin.map(|at| earlier.remove(at)).is_some());
        }
        for (at, branch) in branches
            .iter()
            .enumerate()
            .filter(|(at, _)| !is_within[*at])
        {
            let branch = Shape::Schema(branch);
            if self.are_apart(&branch, written, known, work)? {
                continue;
            }
            for (other_at, other) in branches
                .iter()
                .enumerate()
                .filter(|(other, _)| *other != at)
            {
                let other = Shape::Schema(other);
                require!(
                    self.are_apart(&branch, &other, known, work)?
                        || self.are_apart(&other, written, known, work)?,
                    "the data may fit both the branches {} and {} of \"oneOf\", which refuses that. Use \"anyOf\", or tell \
                     the branches apart by a required property",
                    at.min(other_at),
                    at.max(other_at)
                );
            }
        }
        Ok(())
    }

    /// Checks that `branch` widens `origin`, which is one of `old_branches`, without gaining a value of the others. An
    /// object can therefore change in the properties that the other branches forbid.
    fn widens_safely(
        &self,
        origin: &'a Json,
        branch: &'a Json,
        old_branches: &'a [Json],
        work: &mut Work,
    ) -> Verdict {
        let old = self.plain_object(origin)?;
        let new = self.plain_object(branch)?;
        self.accepts(branch, origin, work)?;
        let widened = Shape::Schema(branch);
        for other in old_branches.iter().filter(|it| !std::ptr::eq(*it, origin)) {
            if !self.are_apart(&widened, &Shape::Schema(other), Known::default(), work)? {
                let others = Properties::from_schema(self.plain_object(other)?, work)?;
                self.objects(old, new, &|name| others.forbids(name), work)?;
            }
        }
        Ok(())
    }

    /// The schema that a branch is or links to, if it has the type object and only the constraints of that type.
    fn plain_object(&self, mut schema: &'a Json) -> Result<&'a Json, Fault> {
        for _ in 0..MAX_LINKS {
            match self.shape(schema) {
                Shape::Schema(target) => schema = target,
                Shape::Typed("object", object) => return Ok(object),
                _ => break,
            }
        }
        Err("the branch is not a plain object".into())
    }

    /// Whether surely no value has both shapes.
    fn are_apart(
        &self,
        one: &Shape<'a>,
        other: &Shape<'a>,
        known: Known<'a>,
        work: &mut Work,
    ) -> Result<bool, Fault> {
        use Shape::{All, Any, IfTyped, Schema, Typed};
        work.spend(1)?;
        for (one, other) in [(one, other), (other, one)] {
            if let Some(values) = one.listed() {
                let values = self.admitted(one, values, Bound::Possibly, work)?;
                return Ok(self
                    .admitted(other, values, Bound::Possibly, work)?
                    .is_empty());
            }
        }
        match (one, other) {
            (Schema(schema), other) | (other, Schema(schema)) => {
                let mut are_apart = false;
                work.deeper(schema.members().len(), &mut |work| {
                    are_apart = self.are_apart(&self.shape(schema), other, known, work)?;
                    Ok(())
                })?;
                Ok(are_apart)
            }
            (Any(choices), other) | (other, Any(choices)) => {
                choices.iter().try_fold(true, |all, it| {
                    Ok(all && self.are_apart(it, other, known, work)?)
                })
            }
            (All(parts), other) | (other, All(parts)) => parts.iter().try_fold(false, |any, it| {
                Ok(any || self.are_apart(it, other, known, work)?)
            }),
            (Typed(own, _), Typed(other, _)) if kind_of(own) != kind_of(other) => Ok(true),
            (IfTyped(..), IfTyped(..)) if known.object.is_none() => Ok(false),
            (
                Typed("object", one) | IfTyped("object", one),
                Typed("object", other) | IfTyped("object", other),
            ) => self.differ_in_a_property(one, other, known, work),
            _ => Ok(false),
        }
    }

    /// Whether an object needs a property for which no value fits both schemas.
    fn differ_in_a_property(
        &self,
        one: &'a Json,
        other: &'a Json,
        known: Known<'a>,
        work: &mut Work,
    ) -> Result<bool, Fault> {
        let own = Properties::from_schema(one, work)?;
        let others = Properties::from_schema(other, work)?;
        if known.level == MAX_LEVELS || own.has_unknown_patterns() || others.has_unknown_patterns()
        {
            return Ok(false);
        }
        let within = Known {
            object: None,
            level: known.level + 1,
        };
        let schemas = [one, other, known.object.unwrap_or(&ANYTHING)];
        for name in schemas
            .iter()
            .flat_map(|it| it["required"].items())
            .filter_map(Json::text)
        {
            let [own, others] = [&own, &others]
                .map(|it| Shape::All(it.get(name).into_iter().map(Shape::Schema).collect()));
            if self.are_apart(&own, &others, within, work)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
