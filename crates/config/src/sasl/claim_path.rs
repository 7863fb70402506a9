//! The place of a claim in a token, in the part of JSONPath that names one value: `$.a.b`, `['a'].['b']` or `a[0]`.

use serde_json::Value;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimPath(Vec<Step>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    Field(String),
    Item(usize),
}

impl ClaimPath {
    /// A claim at the top of a token, whatever characters its name has.
    pub fn from_name(name: &str) -> Self {
        Self(vec![Step::Field(name.to_owned())])
    }

    /// `None` unless the whole text is a path.
    pub fn parse(text: &str) -> Option<Self> {
        let dotted = format!(".{text}");
        let (path, rest) = Self::take(text.strip_prefix('$').unwrap_or(&dotted));
        (rest.is_empty() && !path.0.is_empty()).then_some(path)
    }

    /// The steps at the beginning of `text`, and the text behind them.
    pub fn take(mut text: &str) -> (Self, &str) {
        let mut steps = Vec::new();
        while let Some((step, rest)) = Step::take(text) {
            steps.push(step);
            text = rest;
        }
        (Self(steps), text)
    }

    /// The paths that a filter of `oauth.custom.claim.check` reads. Its strings and regular expressions have none.
    pub(super) fn all_in(filter: &str) -> Vec<Self> {
        let mut paths = Vec::new();
        let mut rest = filter;
        while let Some(at) = rest.find(['@', '\'', '"', '/']) {
            let behind = &rest[at + 1..];
            rest = match rest.as_bytes()[at] {
                b'@' => {
                    let (path, behind) = Self::take(behind);
                    paths.push(path);
                    behind
                }
                delimiter => behind_literal(behind, delimiter),
            };
        }
        paths
    }

    /// Whether this is the claim `name` at the top of a token, or a part of it.
    pub fn is_within(&self, name: &str) -> bool {
        matches!(self.0.first(), Some(Step::Field(first)) if first == name)
    }

    pub fn find<'a>(&self, claims: &'a Value) -> Option<&'a Value> {
        self.0.iter().try_fold(claims, |value, step| match step {
            Step::Field(name) => value.get(name),
            Step::Item(index) => value.get(index),
        })
    }
}

impl Step {
    fn take(text: &str) -> Option<(Self, &str)> {
        let after_dot = text.strip_prefix('.');
        if let Some(inside) = after_dot.unwrap_or(text).strip_prefix('[') {
            if let Some((name, rest)) = quoted(inside) {
                return Some((Self::Field(name.to_owned()), rest.strip_prefix(']')?));
            }
            let (index, rest) = inside.split_once(']')?;
            return Some((Self::Item(index.parse().ok()?), rest));
        }
        let is_of_name = |next: char| next.is_alphanumeric() || "_-:/".contains(next);
        let text = after_dot?;
        let (name, rest) = text.split_at(text.find(|next| !is_of_name(next)).unwrap_or(text.len()));
        (!name.is_empty()).then(|| (Self::Field(name.to_owned()), rest))
    }
}

/// The text between the quotes at the beginning of `text`, and what follows. Escapes are not supported.
pub fn quoted(text: &str) -> Option<(&str, &str)> {
    let quote = text.chars().next().filter(|it| matches!(it, '\'' | '"'))?;
    let (inside, rest) = text[1..].split_once(quote)?;
    (!inside.contains('\\')).then_some((inside, rest))
}

/// What follows the first `delimiter` that no backslash escapes.
fn behind_literal(text: &str, delimiter: u8) -> &str {
    let mut is_escaped = false;
    for (at, byte) in text.bytes().enumerate() {
        if byte == delimiter && !is_escaped {
            return &text[at + 1..];
        }
        is_escaped = byte == b'\\' && !is_escaped;
    }
    ""
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn all_spellings_find_the_same_claim() {
        let claims = json!({"a": {"b-c": [7]}, "x.y": 7});
        for text in [
            "a.b-c[0]",
            "$.a.b-c[0]",
            "['a'].['b-c'][0]",
            "$[\"a\"]['b-c'].[0]",
            "['x.y']",
        ] {
            assert_eq!(
                ClaimPath::parse(text).unwrap().find(&claims),
                Some(&json!(7)),
                "{text}"
            );
        }
        for text in [
            "",
            "$",
            "$..a",
            "a.*",
            "a[*]",
            "['a','b']",
            "a[?(@.b)]",
            "a.length()",
            "a b",
        ] {
            assert_eq!(ClaimPath::parse(text), None, "{text}");
        }
    }
}
