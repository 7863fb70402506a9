//! Java's regular expressions and replacements, as the rules for the names in certificates and in Kerberos tickets have them.

mod java_class;
mod java_flags;
mod java_pattern;

use regex::{Captures, Regex};

#[derive(Debug)]
pub(super) struct JavaRegex {
    whole: Regex,
    anywhere: Regex,
}

/// An expression, and what its matches are replaced by.
#[derive(Debug)]
pub(super) struct Substitution {
    pub(super) regex: JavaRegex,
    replacement: Vec<Piece>,
}

/// What a rule does with the letters of its result.
#[derive(Clone, Copy, Debug)]
pub(super) enum Case {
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

impl Case {
    /// The case that an `L` or a `U` at the beginning of `text` asks for, and the text behind it.
    pub(super) fn take(text: &str) -> (Self, &str) {
        match text.as_bytes().first() {
            Some(b'L') => (Self::Lower, &text[1..]),
            Some(b'U') => (Self::Upper, &text[1..]),
            _ => (Self::Kept, text),
        }
    }

    pub(super) fn apply(self, name: String) -> String {
        match self {
            Self::Kept => name,
            Self::Lower => name.to_lowercase(),
            Self::Upper => name.to_uppercase(),
        }
    }
}

impl JavaRegex {
    /// The error is one line.
    pub(super) fn new(pattern: &str) -> Result<Self, String> {
        let java = java_pattern::translate(pattern)?;
        let compile = |expression: &str| {
            let last_line = |text: String| text.lines().last().unwrap_or_default().to_owned();
            Regex::new(expression).map_err(|error| last_line(error.to_string()))
        };
        Ok(Self {
            whole: compile(&format!("\\A(?:{java})\\z"))?,
            anywhere: compile(&java)?,
        })
    }

    /// Whether it matches the whole text.
    pub(super) fn matches(&self, text: &str) -> bool {
        self.whole.is_match(text)
    }
}

impl Substitution {
    /// `None` if the replacement is invalid.
    pub(super) fn new(regex: JavaRegex, replacement: &str) -> Option<Self> {
        Some(Self {
            replacement: pieces(replacement, &regex.anywhere)?,
            regex,
        })
    }

    /// Java's `replaceAll`, for at most `count` matches. Unlike that of the `regex` crate, it also replaces an empty match directly behind another
    /// match, so `.*` matches twice.
    pub(super) fn replace(&self, name: &str, mut count: usize) -> String {
        let mut replaced = String::new();
        let (mut copied, mut from) = (0, 0);
        while let Some(groups) = (from <= name.len() && count > 0)
            .then(|| self.regex.anywhere.captures_at(name, from))
            .flatten()
        {
            let found = groups.get_match();
            replaced.push_str(&name[copied..found.start()]);
            self.expand(&groups, &mut replaced);
            copied = found.end();
            count -= 1;
            from = if found.is_empty() {
                found.end() + name[copied..].chars().next().map_or(1, char::len_utf8)
            } else {
                found.end()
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

/// The text before the first slash, and that behind it. A backslash before a slash makes it part of the text.
pub(super) fn up_to_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    let end = text.find(|c| {
        let ends = c == '/' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        ends
    })?;
    Some((&text[..end], &text[end + 1..]))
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
