//! Maps the distinguished name of a client certificate to a user name by `ssl.principal.mapping.rules`
//! (`SslPrincipalMapper`).
//!
//! Rules are separated by commas: `DEFAULT` takes the name as it is, and `RULE:pattern/replacement/[LU]` replaces a name
//! that matches as a whole. The first rule that applies wins.

use crate::java_regex::{Case, JavaRegex, Substitution, up_to_slash};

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
    substitution: Substitution,
    case: Case,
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
            let (case, behind) = Case::take(behind);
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

/// Split `pattern/replacement/rest`.
fn fields(text: &str) -> Option<(&str, &str, &str)> {
    let (pattern, rest) = up_to_slash(text)?;
    let (replacement, rest) = up_to_slash(rest)?;
    Some((pattern, replacement, rest))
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
        let regex = JavaRegex::new(pattern).map_err(|reason| RuleError::Pattern {
            pattern: pattern.to_owned(),
            reason,
        })?;
        let invalid = || RuleError::Replacement(replacement.to_owned());
        Ok(Self {
            substitution: Substitution::new(regex, replacement).ok_or_else(invalid)?,
            case,
        })
    }

    fn apply(&self, name: &str) -> Option<String> {
        let replaced = || self.case.apply(self.substitution.replace(name, usize::MAX));
        self.substitution.regex.matches(name).then(replaced)
    }
}

#[cfg(test)]
mod tests;
