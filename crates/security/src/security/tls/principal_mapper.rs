//! Maps the distinguished name of a client certificate to a user name by `ssl.principal.mapping.rules`
//! (`SslPrincipalMapper`).
//!
//! Rules are separated by commas: `DEFAULT` takes the name as it is, and `RULE:pattern/replacement/[LU]` replaces a name
//! that matches as a whole. The first rule that applies wins.

mod java_class;
mod java_flags;
mod java_pattern;

use regex::{Captures, Regex};

/// The rules of a listener.
#[derive(Debug)]
pub struct PrincipalMapper {
    rules: Vec<Rule>,
    text: String,
}

#[derive(Debug)]
enum Rule {
    Default,
    Replace(Replace),
}

#[derive(Debug)]
struct Replace {
    /// Matches the whole name.
    whole: Regex,
    /// Finds what is replaced.
    pattern: Regex,
    replacement: Vec<Piece>,
    case: Case,
}

#[derive(Clone, Copy, Debug)]
enum Case {
    Kept,
    Lower,
    Upper,
}

/// A piece of a replacement.
#[derive(Debug, PartialEq, Eq)]
enum Piece {
    Text(String),
    Group(usize),
}

/// Why rules are invalid.
#[derive(Debug, thiserror::Error)]
pub enum RuleError {
    /// The text is neither `DEFAULT` nor `RULE:`.
    #[error(
        "ssl.principal.mapping.rules: `{0}` is neither DEFAULT nor RULE:pattern/replacement/[LU]"
    )]
    Invalid(String),
    /// The pattern is not a regular expression.
    #[error("ssl.principal.mapping.rules: the pattern `{pattern}` is not supported: {reason}")]
    Pattern {
        /// The pattern.
        pattern: String,
        /// The reason, on one line.
        reason: String,
    },
    /// The replacement refers to a group that does not exist.
    #[error("ssl.principal.mapping.rules: invalid replacement `{0}`")]
    Replacement(String),
}

/// No rule applies to a certificate's name.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("no rule of ssl.principal.mapping.rules ({rules}) applies to {name}")]
pub struct NoMatchingRule {
    rules: String,
    name: String,
}

impl PrincipalMapper {
    /// Parse the value of `ssl.principal.mapping.rules`.
    ///
    /// # Errors
    /// See [`RuleError`].
    pub fn new(text: &str) -> Result<Self, RuleError> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let (rule, behind) = next_rule(rest)?;
            rules.extend(rule);
            rest = behind;
        }
        Ok(Self {
            rules,
            text: text.to_owned(),
        })
    }

    /// The user name for a certificate with this distinguished name.
    ///
    /// # Errors
    /// Fails when no rule applies.
    pub fn user(&self, name: &str) -> Result<String, NoMatchingRule> {
        let mapped = self.rules.iter().find_map(|rule| rule.apply(name));
        mapped.ok_or_else(|| NoMatchingRule {
            rules: self.text.clone(),
            name: name.to_owned(),
        })
    }
}

/// Take the first rule from `text`, which is not empty. Returns it, unless it is blank, and the text behind its comma.
fn next_rule(text: &str) -> Result<(Option<Rule>, &str), RuleError> {
    let text = text.trim_start();
    let (rule, behind) = match text.strip_prefix("RULE:").and_then(fields) {
        // Pattern and replacement may contain commas.
        Some((pattern, replacement, behind)) => {
            let (case, behind) = match behind.as_bytes().first() {
                Some(b'L') => (Case::Lower, &behind[1..]),
                Some(b'U') => (Case::Upper, &behind[1..]),
                _ => (Case::Kept, behind),
            };
            (Some(Replace::new(pattern, replacement, case)), behind)
        }
        None => (None, text),
    };
    let (rest, behind) = behind.split_once(',').unwrap_or((behind, ""));
    match (rule, rest.trim_end()) {
        (Some(rule), "") => Ok((Some(Rule::Replace(rule?)), behind)),
        (None, "") => Ok((None, behind)),
        (None, "DEFAULT") => Ok((Some(Rule::Default), behind)),
        _ => {
            let length = text.len() - behind.len();
            let rule = text[..length].trim_end_matches(',').trim_end();
            Err(RuleError::Invalid(rule.to_owned()))
        }
    }
}

/// Split `pattern/replacement/rest`. A backslash before a slash makes it part of the text.
fn fields(text: &str) -> Option<(&str, &str, &str)> {
    let (pattern, rest) = field(text)?;
    let (replacement, rest) = field(rest)?;
    Some((pattern, replacement, rest))
}

fn field(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    let end = text.find(|c| {
        let ends = c == '/' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        ends
    })?;
    Some((&text[..end], &text[end + 1..]))
}

impl Rule {
    fn apply(&self, name: &str) -> Option<String> {
        match self {
            Self::Default => Some(name.to_owned()),
            Self::Replace(replace) => replace.apply(name),
        }
    }
}

impl Replace {
    fn new(pattern: &str, replacement: &str, case: Case) -> Result<Self, RuleError> {
        let refused = |reason| RuleError::Pattern {
            pattern: pattern.to_owned(),
            reason,
        };
        let java = java_pattern::translate(pattern).map_err(refused)?;
        let compile = |expression: &str| {
            let last_line = |text: String| text.lines().last().unwrap_or_default().to_owned();
            Regex::new(expression).map_err(|error| refused(last_line(error.to_string())))
        };
        let whole = compile(&format!("\\A(?:{java})\\z"))?;
        let pattern = compile(&java)?;
        let pieces = pieces(replacement, &pattern);
        Ok(Self {
            replacement: pieces.ok_or_else(|| RuleError::Replacement(replacement.to_owned()))?,
            whole,
            pattern,
            case,
        })
    }

    fn apply(&self, name: &str) -> Option<String> {
        if !self.whole.is_match(name) {
            return None;
        }
        let replaced = self.replace_all(name);
        Some(match self.case {
            Case::Kept => replaced,
            Case::Lower => replaced.to_lowercase(),
            Case::Upper => replaced.to_uppercase(),
        })
    }

    /// Java's `replaceAll`. Unlike that of the `regex` crate, it also replaces an empty match directly behind another
    /// match, so `.*` matches twice.
    fn replace_all(&self, name: &str) -> String {
        let mut replaced = String::new();
        let (mut copied, mut from) = (0, 0);
        while let Some(groups) = (from <= name.len())
            .then(|| self.pattern.captures_at(name, from))
            .flatten()
        {
            let found = groups.get_match();
            replaced.push_str(&name[copied..found.start()]);
            self.expand(&groups, &mut replaced);
            copied = found.end();
            from = match found.is_empty() {
                true => found.end() + name[copied..].chars().next().map_or(1, char::len_utf8),
                false => found.end(),
            };
        }
        replaced.push_str(&name[copied..]);
        replaced
    }

    fn expand(&self, groups: &Captures<'_>, to: &mut String) {
        for piece in &self.replacement {
            to.push_str(match piece {
                Piece::Text(text) => text,
                Piece::Group(group) => groups.get(*group).map_or("", |group| group.as_str()),
            });
        }
    }
}

/// Parse a replacement: `$1` and `${name}` stand for groups, and a backslash makes the next character literal. A number
/// above that of the last group is literal text too, if there are groups at all. `None` if it is invalid.
fn pieces(replacement: &str, pattern: &Regex) -> Option<Vec<Piece>> {
    let last_group = pattern.captures_len() - 1;
    let mut pieces = Vec::new();
    let mut text = String::new();
    let mut rest = replacement.chars();
    while let Some(next) = rest.next() {
        let group = match next {
            '\\' => {
                text.push(rest.next()?);
                continue;
            }
            '$' if rest.as_str().starts_with('{') => {
                let (name, behind) = rest.as_str()[1..].split_once('}')?;
                rest = behind.chars();
                pattern
                    .capture_names()
                    .position(|group| group == Some(name))?
            }
            '$' => {
                let mut group = rest.next()?.to_digit(10)? as usize;
                if group > last_group {
                    (last_group > 0).then(|| text.push_str(&format!("${group}")))?;
                    continue;
                }
                while let Some(digit) = rest.clone().next().and_then(|next| next.to_digit(10)) {
                    let longer = group * 10 + digit as usize;
                    if longer > last_group {
                        break;
                    }
                    group = longer;
                    rest.next();
                }
                group
            }
            other => {
                text.push(other);
                continue;
            }
        };
        pieces.push(Piece::Text(std::mem::take(&mut text)));
        pieces.push(Piece::Group(group));
    }
    pieces.push(Piece::Text(text));
    Some(pieces)
}

#[cfg(test)]
mod tests;
