//! The filter of `oauth.custom.claim.check`, such as `'kafka-user' in @.roles && @.tenant == 'a'`.
//!
//! Strimzi takes it from Jayway's JSONPath, which is no standard, so no crate has it. What is not implemented here and in
//! `comparison.rs` is refused at the start.

use ottla_config::sasl::claim_path::{ClaimPath, quoted};
use serde_json::Value;

use super::comparison;
use super::comparison::{Comparison, NoList};
use crate::java_regex;
use crate::java_regex::JavaRegex;

/// Deepest nesting of parentheses and negations.
const MAX_DEPTH: usize = 32;

#[derive(Debug)]
pub(super) enum ClaimFilter {
    Any(Vec<Self>),
    All(Vec<Self>),
    Not(Box<Self>),
    Exists(ClaimPath),
    Compares(Operand, Comparison, Operand),
    Matches(Operand, JavaRegex),
}

#[derive(Debug)]
pub(super) enum Operand {
    Claim(ClaimPath),
    Literal(Value),
}

impl ClaimFilter {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut parser = Parser { rest: text };
        let filter = parser.any(0).filter(|_| parser.rest.trim().is_empty());
        filter.ok_or(format!(
            "oauth.custom.claim.check is not supported from character {} on: a filter can have claims such as @.a.b, and ==, \
             !=, <, <=, >, >=, =~, in, nin, contains, anyof, noneof, subsetof, &&, || and !",
            text[..text.len() - parser.rest.len()].chars().count() + 1
        ))
    }

    pub(super) fn admits(&self, claims: &Value) -> bool {
        self.evaluate(claims).unwrap_or(false)
    }

    fn evaluate(&self, claims: &Value) -> Result<bool, NoList> {
        let first_other_than = |filters: &[Self], usual| {
            let mut results = filters.iter().map(|filter| filter.evaluate(claims));
            let other = results.find(|result| !matches!(result, Ok(found) if *found == usual));
            other.unwrap_or(Ok(usual))
        };
        match self {
            Self::Any(filters) => first_other_than(filters, false),
            Self::All(filters) => first_other_than(filters, true),
            Self::Not(filter) => Ok(!filter.evaluate(claims)?),
            Self::Exists(path) => Ok(path.find(claims).is_some()),
            Self::Compares(left, comparison, right) => {
                comparison.holds(left.value(claims), right.value(claims))
            }
            Self::Matches(operand, regex) => comparison::matches(operand.value(claims), regex),
        }
    }
}

impl Operand {
    /// A claim that is missing counts as null.
    fn value<'a>(&'a self, claims: &'a Value) -> &'a Value {
        match self {
            Self::Claim(path) => path.find(claims).unwrap_or(&Value::Null),
            Self::Literal(value) => value,
        }
    }
}

struct Parser<'a> {
    rest: &'a str,
}

impl Parser<'_> {
    fn takes(&mut self, word: &str) -> bool {
        self.rest = self.rest.trim_start();
        let behind = self.rest.strip_prefix(word);
        self.rest = behind.unwrap_or(self.rest);
        behind.is_some()
    }

    /// One or more of something, with a separator between them.
    fn list<T>(
        &mut self,
        separator: &str,
        item: impl Fn(&mut Self) -> Option<T>,
    ) -> Option<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.takes(separator) {
            items.push(item(self)?);
        }
        Some(items)
    }

    fn any(&mut self, depth: usize) -> Option<ClaimFilter> {
        let all = |parser: &mut Self| {
            parser
                .list("&&", |it| it.condition(depth))
                .map(ClaimFilter::All)
        };
        self.list("||", all).map(ClaimFilter::Any)
    }

    fn condition(&mut self, depth: usize) -> Option<ClaimFilter> {
        if depth > MAX_DEPTH {
            return None;
        }
        if self.takes("!") {
            // Jayway would drop the negation if a comparison followed this claim.
            let negated = match self.claim() {
                Some(path) => ClaimFilter::Exists(path),
                None => self.condition(depth + 1)?,
            };
            return Some(ClaimFilter::Not(Box::new(negated)));
        }
        if self.takes("(") {
            return self.any(depth + 1).filter(|_| self.takes(")"));
        }
        let left = self.operand()?;
        if self.takes("=~") {
            return Some(ClaimFilter::Matches(left, self.regex()?));
        }
        let written = Comparison::ALL
            .into_iter()
            .find(|(text, _)| self.takes(text));
        match (written, left) {
            (Some((_, comparison)), left) => {
                let right = self.operand()?;
                // Jayway compares whole lists by the classes that it happens to have parsed them into.
                let has_list = [&left, &right]
                    .iter()
                    .any(|it| matches!(it, Operand::Literal(Value::Array(_))));
                let is_equality = matches!(comparison, Comparison::Equal | Comparison::NotEqual);
                (!has_list || !is_equality)
                    .then_some(ClaimFilter::Compares(left, comparison, right))
            }
            (None, Operand::Claim(path)) => Some(ClaimFilter::Exists(path)),
            (None, Operand::Literal(_)) => None,
        }
    }

    /// An expression between slashes, with its flags.
    fn regex(&mut self) -> Option<JavaRegex> {
        let text = self.rest.trim_start().strip_prefix('/')?;
        let (pattern, behind) = java_regex::up_to_slash(text)?;
        let rest = behind.trim_start_matches(['d', 'i', 'x', 'm', 's', 'u', 'U']);
        let regex = match &behind[..behind.len() - rest.len()] {
            "" => JavaRegex::new(pattern),
            flags => JavaRegex::new(&format!("(?{flags}){pattern}")),
        };
        regex.ok().inspect(|_| self.rest = rest)
    }

    fn claim(&mut self) -> Option<ClaimPath> {
        self.takes("@").then(|| {
            let (path, rest) = ClaimPath::take(self.rest);
            self.rest = rest;
            path
        })
    }

    fn operand(&mut self) -> Option<Operand> {
        if let Some(path) = self.claim() {
            return Some(Operand::Claim(path));
        }
        if self.takes("[") {
            let items = self.list(",", Self::scalar).filter(|_| self.takes("]"))?;
            return Some(Operand::Literal(items.into()));
        }
        self.scalar().map(Operand::Literal)
    }

    fn scalar(&mut self) -> Option<Value> {
        let text = self.rest.trim_start();
        if let Some((inside, rest)) = quoted(text) {
            self.rest = rest;
            return Some(inside.into());
        }
        let rest = text
            .trim_start_matches(|next: char| next.is_ascii_alphanumeric() || "-.".contains(next));
        let value = text[..text.len() - rest.len()].parse().ok()?;
        self.rest = rest;
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_filter_has_the_meaning_that_it_has_in_strimzi() {
        let claims = json!({"tenant": "a", "level": 9, "on": true, "none": null, "roles": {"kafka": ["user"]}});
        for (filter, expected) in [
            ("@.tenant == 'a' && \"user\" in @.['roles'].kafka", true),
            (
                "@.tenant == 'b' || @.level in [8, 9.0] && @.on == true",
                true,
            ),
            (
                "(@.tenant == 'b' || @.level == '9') && !(@.on != true)",
                true,
            ),
            ("@.none && !@.missing && @.missing == null", true),
            ("'admin' nin @.roles.kafka", true),
            (
                "@.level > 7 && @.level <= 9.0 && @.tenant =~ /A|b\\/c/i",
                true,
            ),
            (
                "@.roles.kafka anyof ['user', 'b'] && @.roles.kafka contains 'user'",
                true,
            ),
            ("@.tenant anyof ['a']", false),
            ("@.tenant == 'A'", false),
            ("'a' in @.tenant", false),
            ("'admin' nin @.missing", false),
            ("'admin' in @.missing || @.on", false),
        ] {
            assert_eq!(
                ClaimFilter::parse(filter).unwrap().admits(&claims),
                expected,
                "{filter}"
            );
        }
    }

    #[test]
    fn what_is_not_implemented_is_refused() {
        let deep = format!("{}@.a{}", "(".repeat(10_000), ")".repeat(10_000));
        for filter in [
            "",
            "@.a =~ /(?=b)/",
            "@.a size 1",
            "@.a == [1]",
            "@.a === 1",
            "!@.a == 'b'",
            "$.a",
            "@..a",
            "@.a == 'b\\'c'",
            "'a'",
            "(@.a",
            &deep,
        ] {
            assert!(ClaimFilter::parse(filter).is_err(), "{filter}");
        }
    }
}
