//! Whether a reader's JSON Schema accepts the values that a writer's lists, as an `enum` does.

use std::collections::HashSet;

use super::compatibility::{Bound, Comparison, Shape};
use super::constraints::{Range, item_schemas};
use super::keywords::kind_of;
use super::links::identity;
use super::properties::{Properties, compile};
use crate::comparison::{Fault, Work};
use crate::json::Json;
use crate::number::Number;

impl<'a> Comparison<'a> {
    /// Those of `values` that have the shape.
    pub(super) fn admitted(
        &self,
        shape: &Shape<'a>,
        mut values: Vec<&'a Json>,
        bound: Bound,
        work: &mut Work,
    ) -> Result<Vec<&'a Json>, Fault> {
        work.spend(1 + values.len())?;
        if values.is_empty() {
            return Ok(values);
        }
        match shape {
            Shape::Schema(inner) => work.deeper(inner.members().len(), &mut |work| {
                values =
                    self.admitted(&self.shape(inner), std::mem::take(&mut values), bound, work)?;
                Ok(())
            })?,
            Shape::All(parts) => {
                for part in parts {
                    values = self.admitted(part, values, bound, work)?;
                }
            }
            Shape::Any(choices) => {
                let mut left = values.clone();
                for choice in choices {
                    left = self.rejected(choice, left, bound, work)?;
                }
                values = without(values, &left);
            }
            Shape::AtMostOne(branches) => {
                let mut once = HashSet::new();
                let mut twice = Vec::new();
                for branch in *branches {
                    let admitted = self.admitted(
                        &Shape::Schema(branch),
                        values.clone(),
                        bound.opposite(),
                        work,
                    )?;
                    twice.extend(admitted.into_iter().filter(|it| !once.insert(identity(it))));
                }
                values = without(values, &twice);
            }
            Shape::Not(inner) => {
                values = self.rejected(&Shape::Schema(inner), values, bound.opposite(), work)?
            }
            Shape::Values(known) => {
                let all = known.iter().chain(values.iter().copied());
                work.spend(all.map(|it| it.footprint() / 48).sum())?;
                let known: HashSet<_> = known.iter().map(canonical).collect();
                values.retain(|it| known.contains(&canonical(it)));
            }
            Shape::Opaque(keyword, _) => {
                values
                    .retain(|it| !keyword.concerns(type_of(it)) || self.guess(keyword.name, bound));
            }
            Shape::Typed(name, schema) | Shape::IfTyped(name, schema) => {
                let has_text = *name == "string" && values.iter().any(|it| it.text().is_some());
                let pattern = schema["pattern"].text().filter(|_| has_text);
                let pattern = pattern.map(|it| compile(it, work)).transpose()?;
                let mut admitted = Vec::new();
                for value in values {
                    let passes = match (&pattern, value.text()) {
                        _ if type_of(value) != kind_of(name) => matches!(shape, Shape::IfTyped(..)),
                        (Some(Some(pattern)), Some(text)) if !pattern.is_match(text) => false,
                        (Some(None), Some(_)) if !self.guess("pattern", bound) => false,
                        _ => self.is_within(name, schema, value, bound, work)?,
                    };
                    admitted.extend(passes.then_some(value));
                }
                values = admitted;
            }
        }
        Ok(values)
    }

    /// Those of `values` that are not [admitted](Self::admitted).
    pub(super) fn rejected(
        &self,
        shape: &Shape<'a>,
        values: Vec<&'a Json>,
        bound: Bound,
        work: &mut Work,
    ) -> Result<Vec<&'a Json>, Fault> {
        let admitted = self.admitted(shape, values.clone(), bound, work)?;
        Ok(without(values, &admitted))
    }

    /// Whether a value passes a keyword that cannot be evaluated.
    fn guess(&self, keyword: &'static str, bound: Bound) -> bool {
        self.doubt.set(keyword);
        bound == Bound::Possibly
    }

    /// Whether a value has the type, and keeps its constraints apart from a pattern.
    fn is_within(
        &self,
        of_type: &str,
        schema: &'a Json,
        value: &'a Json,
        bound: Bound,
        work: &mut Work,
    ) -> Result<bool, Fault> {
        let counts = |of: &str, count: usize| {
            Range::for_count(schema, of).contains(&Range::only((count as i128).into()))
        };
        // The schemas of its parts.
        let mut parts = Vec::new();
        let is_within = match (of_type, value) {
            ("null", Json::Null) | ("boolean", Json::Bool(_)) => true,
            ("string", Json::Text(text)) => counts("Length", text.chars().count()),
            ("number" | "integer", Json::Number(_)) => {
                Number::from_json(value).is_some_and(|number| {
                    (of_type == "number" || number.is_whole())
                        && Number::from_json(&schema["multipleOf"])
                            .is_none_or(|it| number.is_multiple_of(&it))
                        && Range::for_number(schema).contains(&Range::only(number))
                })
            }
            ("array", Json::Array(items)) => {
                let (first, rest) = item_schemas(schema);
                parts.extend(first.iter().chain(std::iter::repeat(rest)).zip(items));
                let distinct = || items.iter().map(canonical).collect::<HashSet<_>>().len();
                counts("Items", items.len())
                    && (!schema["uniqueItems"].is_true() || distinct() == items.len())
            }
            ("object", Json::Object(members)) => {
                let (properties, given) = (Properties::from_schema(schema, work)?, value.by_name());
                if properties.has_unknown_patterns() {
                    return Ok(self.guess("patternProperties", bound));
                }
                for (name, member) in members {
                    parts.extend(properties.get(name).into_iter().map(|it| (it, member)));
                }
                let mut required = schema["required"].items().to_vec();
                let dependencies = ["dependencies", "dependentRequired", "dependentSchemas"];
                for (name, demand) in dependencies.iter().flat_map(|it| schema[*it].members()) {
                    match demand {
                        _ if !given.contains_key(name.as_str()) => {}
                        Json::Array(names) => required.extend_from_slice(names),
                        _ => parts.push((demand, value)),
                    }
                }
                work.spend(required.len())?;
                let mut required = required.iter().filter_map(Json::text);
                counts("Properties", members.len()) && required.all(|it| given.contains_key(it))
            }
            _ => false,
        };
        for (schema, part) in parts {
            if self
                .admitted(&Shape::Schema(schema), vec![part], bound, work)?
                .is_empty()
            {
                return Ok(false);
            }
        }
        Ok(is_within)
    }
}

fn without<'a>(mut values: Vec<&'a Json>, removed: &[&'a Json]) -> Vec<&'a Json> {
    let removed: HashSet<_> = removed.iter().map(|it| identity(it)).collect();
    values.retain(|it| !removed.contains(&identity(it)));
    values
}

fn type_of(value: &Json) -> &'static str {
    match value {
        Json::Null => "null",
        Json::Bool(_) => "boolean",
        Json::Number(_) => "number",
        Json::Text(_) => "string",
        Json::Array(_) => "array",
        Json::Object(_) => "object",
    }
}

/// A text that equal values share. 1 equals 1.0.
pub(super) fn canonical(value: &Json) -> String {
    match value {
        Json::Number(_) => format!("{:?}", Number::from_json(value)),
        Json::Array(items) => format!(
            "[{}]",
            Vec::from_iter(items.iter().map(canonical)).join(",")
        ),
        Json::Object(members) => {
            let members = members.iter();
            let mut members =
                Vec::from_iter(members.map(|(name, it)| format!("{name:?}:{}", canonical(it))));
            members.sort();
            format!("{{{}}}", members.join(","))
        }
        _ => value.to_string(),
    }
}
