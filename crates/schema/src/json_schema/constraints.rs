//! Compares the constraints of two JSON Schemas of the same type.

use std::collections::{HashMap, HashSet};

use super::compatibility::{Comparison, is_whole};
use super::keywords::plain_unevaluated;
use super::links::ANYTHING;
use crate::comparison::{Fault, Verdict, Work, require};
use crate::json::Json;
use crate::number::Number;

/// The lowest value, and whether it is itself excluded. A stricter bound is greater, and `None` is no bound.
type Bound = Option<(Number, bool)>;

/// The lower bound of some numbers, and that of their negatives.
pub(super) struct Range([Bound; 2]);

impl Range {
    fn between(lower: Bound, upper: Bound) -> Self {
        Self([
            lower,
            upper.map(|(it, is_excluded)| (it.negated(), is_excluded)),
        ])
    }

    pub(super) fn only(number: Number) -> Self {
        Self::between(Some((number.clone(), false)), Some((number, false)))
    }

    /// `of` is what follows `min` and `max` in the keywords.
    pub(super) fn for_count(schema: &Json, of: &str) -> Self {
        let [lower, upper] =
            ["min", "max"].map(|it| Number::from_json(&schema[&format!("{it}{of}")]));
        Self::between(
            Some((lower.unwrap_or_default(), false)),
            upper.map(|it| (it, false)),
        )
    }

    pub(super) fn for_number(schema: &Json) -> Self {
        let bound =
            |keyword: &str, is_excluded| Some((Number::from_json(&schema[keyword])?, is_excluded));
        let [low, high] = ["exclusiveMinimum", "exclusiveMaximum"];
        // In draft 4, these two keywords are flags of the other two.
        let Self([lower, upper]) = Self::between(
            bound("minimum", schema[low].is_true()),
            bound("maximum", schema[high].is_true()),
        );
        let Self([above, below]) = Self::between(bound(low, true), bound(high, true));
        Self([lower.max(above), upper.max(below)])
    }

    /// From the first whole number in it to the last one.
    fn whole(self) -> Self {
        Self(self.0.map(|bound| {
            let (number, is_excluded) = bound?;
            Some(
                match number.floor().filter(|_| is_excluded || !number.is_whole()) {
                    Some(floor) => ((floor + 1).into(), false),
                    None => (number, is_excluded),
                },
            )
        }))
    }

    pub(super) fn contains(&self, other: &Self) -> bool {
        self.check(other, ["", ""]).is_ok()
    }

    /// `keywords` are those of the lower and the upper bound.
    fn check(&self, written: &Self, keywords: [&str; 2]) -> Verdict {
        for ((own, other), keyword) in self.0.iter().zip(&written.0).zip(keywords) {
            require!(own <= other, "{keyword} is new or stricter");
        }
        Ok(())
    }
}

/// The schemas of the first items of an array, and that of all others.
pub(super) fn item_schemas(schema: &Json) -> (&[Json], &Json) {
    let (first, rest) = match &schema["items"] {
        Json::Array(first) => (&first[..], "additionalItems"),
        _ => (schema["prefixItems"].items(), "items"),
    };
    let rest = schema
        .get(rest)
        .or(plain_unevaluated(schema, "unevaluatedItems"));
    (first, rest.unwrap_or(&ANYTHING))
}

impl<'a> Comparison<'a> {
    /// `of_type` is the writer's.
    pub(super) fn allows(
        &self,
        of_type: &str,
        wanted: &'a Json,
        written: &'a Json,
        work: &mut Work,
    ) -> Verdict {
        match of_type {
            "string" => {
                require!(
                    wanted["pattern"].is_null() || wanted["pattern"] == written["pattern"],
                    "the pattern is new or different"
                );
                counts("Length", wanted, written)
            }
            "number" | "integer" => numbers(wanted, written, is_whole(of_type, written)),
            "array" => self.items(wanted, written, work),
            "object" => self.objects(wanted, written, &|_| false, work),
            _ => Ok(()),
        }
    }

    /// Compares two schemas for the objects that have no property for which `is_absent` holds.
    pub(super) fn objects(
        &self,
        wanted: &'a Json,
        written: &'a Json,
        is_absent: &dyn Fn(&str) -> bool,
        work: &mut Work,
    ) -> Verdict {
        counts("Properties", wanted, written)?;
        self.properties(wanted, written, is_absent, work)?;
        self.dependencies(wanted, written, work)
    }

    fn items(&self, wanted: &'a Json, written: &'a Json, work: &mut Work) -> Verdict {
        counts("Items", wanted, written)?;
        let most = written["maxItems"].number().unwrap_or(usize::MAX);
        require!(
            !wanted["uniqueItems"].is_true() || written["uniqueItems"].is_true() || most < 2,
            "uniqueItems is new"
        );
        let [own, other] = [wanted, written].map(item_schemas);
        (0..=own.0.len().max(other.0.len()))
            .take(most)
            .try_for_each(|index| {
                let [own, other] =
                    [own, other].map(|(first, rest)| first.get(index).unwrap_or(rest));
                self.accepts(own, other, work)
                    .map_err(|fault| fault.within("items"))
            })
    }

    fn dependencies(&self, wanted: &'a Json, written: &'a Json, work: &mut Work) -> Verdict {
        let of = |schema: &'a Json| {
            ["dependencies", "dependentRequired", "dependentSchemas"]
                .into_iter()
                .flat_map(|it| schema[it].members())
        };
        let is_list = |json: &Json| matches!(json, Json::Array(_));
        let before: HashMap<_, _> = of(written)
            .map(|(name, it)| ((name, is_list(it)), it))
            .collect();
        work.spend(before.len())?;
        of(wanted).try_for_each(|(name, demand)| {
            let before = before
                .get(&(name, is_list(demand)))
                .copied()
                .unwrap_or(&ANYTHING);
            match lacking(demand, before, work)?.first() {
                Some(other) => Err(format!(
                    "the property {name} requires {other}, but the data can lack that"
                )
                .into()),
                None if is_list(demand) => Ok(()),
                None => self
                    .accepts(demand, before, work)
                    .map_err(|fault| fault.within(name).within("dependencies")),
            }
        })
    }
}

/// The names in the first list that are not in the second.
pub(super) fn lacking<'a>(
    wanted: &'a Json,
    written: &Json,
    work: &mut Work,
) -> Result<Vec<&'a str>, Fault> {
    work.spend(1 + wanted.items().len() + written.items().len())?;
    let present: HashSet<_> = written.items().iter().filter_map(Json::text).collect();
    Ok(wanted
        .items()
        .iter()
        .filter_map(Json::text)
        .filter(|it| !present.contains(it))
        .collect())
}

fn numbers(wanted: &Json, written: &Json, is_whole: bool) -> Verdict {
    let used = Range::for_number(written);
    let used = if is_whole { used.whole() } else { used };
    Range::for_number(wanted).check(&used, ["the minimum", "the maximum"])?;
    if let Some(own) = Number::from_json(&wanted["multipleOf"]) {
        let steps = [
            Number::from_json(&written["multipleOf"]),
            is_whole.then(|| 1.into()),
        ];
        require!(
            steps.iter().flatten().any(|it| it.is_multiple_of(&own)),
            "multipleOf is new or stricter"
        );
    }
    Ok(())
}

fn counts(of: &str, wanted: &Json, written: &Json) -> Verdict {
    let [lower, upper] = ["min", "max"].map(|it| format!("{it}{of}"));
    Range::for_count(wanted, of).check(&Range::for_count(written, of), [&lower, &upper])
}
