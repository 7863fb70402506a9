//! Compares the properties of two JSON Schemas of objects.
//!
//! A member must fit the schema under its name, and that of every pattern that its name matches. If there is none of
//! either, it must fit `additionalProperties`.

use std::collections::HashMap;

use regex::{Regex, RegexBuilder};

use super::compatibility::Comparison;
use super::constraints::lacking;
use super::keywords::plain_unevaluated;
use super::links::ANYTHING;
use crate::comparison::{Fault, Verdict, Work, require};
use crate::json::Json;

/// The memory for one compiled pattern, and the steps that its compilation counts as.
const PATTERN_BYTES: usize = 256 << 10;
const PATTERN_STEPS: usize = 5000;

/// `None` for a pattern that is too large, or has look-ahead.
pub(super) fn compile(pattern: &str, work: &mut Work) -> Result<Option<Regex>, Fault> {
    work.spend(PATTERN_STEPS)?;
    let build = |it: &str| RegexBuilder::new(it).size_limit(PATTERN_BYTES).build().ok();
    // With the letters of all scripts, even `\w{1,64}` is too large.
    Ok(build(pattern).or_else(|| build(&pattern.replace(r"\w", "[0-9A-Za-z_]"))))
}

struct Pattern<'a> {
    text: &'a str,
    compiled: Option<Regex>,
    schema: &'a Json,
}

impl Pattern<'_> {
    fn matches(&self, name: &str) -> Option<bool> {
        Some(self.compiled.as_ref()?.is_match(name))
    }

    /// What each name begins with that it matches, and the rest of the pattern.
    fn prefix(&self) -> (&str, &str) {
        let Some(text) = self.text.strip_prefix('^').filter(|it| !it.contains('|')) else {
            return ("", self.text);
        };
        let is_literal = |it: &u8| it.is_ascii_alphanumeric() || b"_-:/@".contains(it);
        let len = text.bytes().take_while(is_literal).count();
        let is_optional = text[len..].starts_with(['?', '*', '{']);
        text.split_at(len.saturating_sub(is_optional.into()))
    }

    /// Whether it surely matches each name that begins with `start`.
    fn matches_all_from(&self, start: &str) -> bool {
        let (prefix, rest) = self.prefix();
        start.starts_with(prefix)
            && matches!(rest.replace(['(', ')'], "").as_str(), "" | ".*" | ".*$")
    }

    fn includes(&self, other: &Self) -> bool {
        self.text == other.text || self.matches_all_from(other.prefix().0)
    }

    fn may_overlap(&self, other: &Self) -> bool {
        let (own, other) = (self.prefix().0, other.prefix().0);
        own.starts_with(other) || other.starts_with(own)
    }
}

pub(super) struct Properties<'a> {
    declared: HashMap<&'a str, &'a Json>,
    patterns: Vec<Pattern<'a>>,
    others: &'a Json,
}

impl<'a> Properties<'a> {
    pub(super) fn from_schema(schema: &'a Json, work: &mut Work) -> Result<Self, Fault> {
        let (declared, mut patterns) = (schema["properties"].by_name(), Vec::new());
        work.spend(declared.len())?;
        for (text, schema) in schema["patternProperties"].members() {
            patterns.push(Pattern {
                text,
                compiled: compile(text, work)?,
                schema,
            });
        }
        Ok(Self {
            declared,
            patterns,
            others: schema
                .get("additionalProperties")
                .or(plain_unevaluated(schema, "unevaluatedProperties"))
                .unwrap_or(&ANYTHING),
        })
    }

    /// The schemas that a member must fit. There is at least one.
    pub(super) fn get(&self, name: &str) -> Vec<&'a Json> {
        let patterns = self.patterns.iter();
        let matching = patterns.filter(|it| it.matches(name) == Some(true));
        let declared = self.declared.get(name).copied().into_iter();
        let all: Vec<_> = declared.chain(matching.map(|it| it.schema)).collect();
        if all.is_empty() {
            vec![self.others]
        } else {
            all
        }
    }

    /// The patterns of which it is not known which names they match.
    fn unknown(&self) -> impl Iterator<Item = &Pattern<'a>> {
        self.patterns.iter().filter(|it| it.compiled.is_none())
    }

    pub(super) fn has_unknown_patterns(&self) -> bool {
        self.unknown().next().is_some()
    }

    /// Whether surely no object has a member of this name.
    pub(super) fn forbids(&self, name: &str) -> bool {
        !self.has_unknown_patterns() && self.get(name).contains(&&Json::Bool(false))
    }

    /// Whether a name can be left over for `others`.
    fn has_others(&self) -> bool {
        !self.patterns.iter().any(|it| it.matches_all_from(""))
    }
}

impl<'a> Comparison<'a> {
    pub(super) fn properties(
        &self,
        wanted: &'a Json,
        written: &'a Json,
        is_absent: &dyn Fn(&str) -> bool,
        work: &mut Work,
    ) -> Verdict {
        let (own, other) = (
            Properties::from_schema(wanted, work)?,
            Properties::from_schema(written, work)?,
        );
        let declared = [wanted, written].map(|it| it["properties"].members());
        for (name, _) in declared.into_iter().flatten() {
            work.spend(own.patterns.len() + other.patterns.len())?;
            if is_absent(name.as_str()) {
                continue;
            }
            let before = other.get(name);
            let is_declared = other.declared.contains_key(name.as_str());
            let is_open = !is_declared && before[0].is_true();
            // A pattern that cannot be run may match the name, on either side.
            let is_new = |it: &&Pattern<'_>| written["patternProperties"].get(it.text).is_none();
            let mut demands = own
                .get(name)
                .into_iter()
                .chain(own.unknown().filter(is_new).map(|it| it.schema));
            let verdict = demands.try_for_each(|demand| {
                self.accepts_one(demand, &before, work)?;
                let mut possible = other.unknown().filter(|_| !is_declared);
                possible.try_for_each(|it| self.accepts(demand, it.schema, work))
            });
            verdict.map_err(|fault| match is_open {
                true => format!(
                    "the data can have any value in the property {name}, because their schema neither declares it nor has \
                     \"additionalProperties\": false"
                ).into(),
                false => fault.within(name),
            })?;
        }
        for name in lacking(&wanted["required"], &written["required"], work)? {
            require!(
                own.get(name)[0].get("default").is_some(),
                "the property {name} is required and has no default, but the data can lack it"
            );
        }
        work.spend(own.patterns.len() * other.patterns.len())?;
        for pattern in &own.patterns {
            self.pattern(pattern, &other, work)
                .map_err(|fault| fault.within(pattern.text).within("patternProperties"))?;
        }
        let is_dropped = |old: &&Pattern<'_>| !own.patterns.iter().any(|it| it.includes(old));
        let dropped = other.patterns.iter().filter(is_dropped).map(|it| it.schema);
        dropped
            .chain(other.has_others().then_some(other.others))
            .filter(|_| own.has_others())
            .try_for_each(|it| self.accepts(own.others, it, work))
            .map_err(|fault| fault.within("additionalProperties"))
    }

    /// Compare what the data can have under the undeclared names that a pattern of the reader matches.
    fn pattern(&self, own: &Pattern<'a>, other: &Properties<'a>, work: &mut Work) -> Verdict {
        let including = other.patterns.iter().filter(|it| it.includes(own));
        let including: Vec<_> = including.map(|it| it.schema).collect();
        if !including.is_empty() {
            return self.accepts_one(own.schema, &including, work);
        }
        let overlapping = other.patterns.iter().filter(|it| it.may_overlap(own));
        let mut possible = overlapping.map(|it| it.schema).chain([other.others]);
        possible.try_for_each(|it| self.accepts(own.schema, it, work))
    }

    /// The data fit all of `written`, so it is enough to accept one of them.
    fn accepts_one(&self, wanted: &'a Json, written: &[&'a Json], work: &mut Work) -> Verdict {
        let mut first = None;
        for schema in written {
            match self.accepts(wanted, schema, work) {
                Ok(()) => return Ok(()),
                Err(fault) => first = first.or(Some(fault)),
            }
        }
        first.map_or(Ok(()), Err)
    }
}
