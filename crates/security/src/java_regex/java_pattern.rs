//! Translates a regular expression of Java (`java.util.regex.Pattern`) for the `regex` crate.
//!
//! The two look alike, but differ in what decides who a client is. In Java `\w`, `\p{Alpha}` and `(?i)` know only ASCII, `(?U)`
//! changes that and not the greed, `\<` is a `<`, and `[[:alpha:]]` is six characters. So nothing is passed on unread: each
//! character becomes its code, each class is spelled out, and flags are applied here.

use super::java_class;
use super::java_flags::Flags;

/// Deepest nesting of character classes.
const MAX_DEPTH: usize = 32;

/// What stands for one character.
enum Atom {
    Character(char),
    /// In the syntax of the `regex` crate.
    Class(String),
}

struct Translator<'a> {
    rest: &'a str,
    flags: Flags,
}

/// The same pattern for the `regex` crate, or why there is none.
pub(super) fn translate(pattern: &str) -> Result<String, String> {
    let mut translator = Translator {
        rest: &unquote(pattern),
        flags: Flags::default(),
    };
    translator.pattern()
}

/// Replace the characters between `\Q` and `\E` by their codes.
fn unquote(pattern: &str) -> String {
    let mut plain = String::new();
    let mut rest = pattern.chars();
    while let Some(next) = rest.next() {
        if let Some(quoted) = rest.as_str().strip_prefix('Q').filter(|_| next == '\\') {
            let (quoted, behind) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            plain.extend(quoted.chars().map(code));
            rest = behind.chars();
            continue;
        }
        plain.push(next);
        if next == '\\' {
            plain.extend(rest.next());
        }
    }
    plain
}

fn code(character: char) -> String {
    format!(r"\x{{{:x}}}", u32::from(character))
}

fn unsupported<T>(what: &str) -> Result<T, String> {
    Err(format!("{what} are not supported"))
}

impl<'a> Translator<'a> {
    fn pattern(&mut self) -> Result<String, String> {
        let mut translated = String::new();
        // The flags outside of each open group.
        let mut outer = Vec::new();
        while let Some(next) = self.token() {
            let Flags {
                multiline,
                unix_lines,
                ..
            } = self.flags;
            translated += &match next {
                '(' => self.group(&mut outer)?,
                ')' => {
                    self.flags = outer.pop().ok_or("a `)` closes no group")?;
                    ")".to_owned()
                }
                '|' => "|".to_owned(),
                '*' | '+' | '?' => self.quantifier(next.to_string())?,
                '{' => {
                    let counts = self.until('}')?;
                    self.quantifier(format!("{{{counts}}}"))?
                }
                '^' | '$' if multiline && unix_lines => format!("(?m:{next})"),
                '^' | '$' if multiline => format!("(?mR:{next})"),
                '^' | '$' => next.to_string(),
                '.' if self.flags.dotall => "(?s:.)".to_owned(),
                '.' if unix_lines => r"[^\n]".to_owned(),
                '.' => r"[^\n\r\x{85}\x{2028}\x{2029}]".to_owned(),
                '[' => {
                    let class = self.class(0)?;
                    self.folded(class)
                }
                '\\' if self.rest.starts_with(['A', 'b', 'B', 'z', 'Z', 'R']) => {
                    match self.character()? {
                        'Z' => r"\z".to_owned(),
                        'R' => r"(?:\r\n|[\n-\r\x{85}\x{2028}\x{2029}])".to_owned(),
                        same => format!(r"\{same}"),
                    }
                }
                _ => match self.atom(next)? {
                    Atom::Character(one) => self.folded(format!("[{}]", self.range(one, one))),
                    Atom::Class(class) => class,
                },
            };
        }
        Ok(translated)
    }

    /// What follows a `(`.
    fn group(&mut self, outer: &mut Vec<Flags>) -> Result<String, String> {
        outer.push(self.flags);
        if !self.eat("?") {
            return Ok("(".to_owned());
        }
        if ["=", "!", "<=", "<!"].iter().any(|kind| self.eat(kind)) {
            return unsupported("look-ahead and look-behind");
        }
        if self.eat(">") {
            return unsupported("atomic groups");
        }
        if self.eat("<") || self.eat("P<") {
            return Ok(format!("(?<{}>", self.until('>')?));
        }
        let mut is_on = true;
        loop {
            match self.character()? {
                ':' => return Ok("(?:".to_owned()),
                // The flags hold until the end of the enclosing group.
                ')' => {
                    outer.pop();
                    return Ok(String::new());
                }
                '-' => is_on = false,
                'i' => self.flags.case_insensitive = is_on,
                'd' => self.flags.unix_lines = is_on,
                'm' => self.flags.multiline = is_on,
                's' => self.flags.dotall = is_on,
                'u' => self.flags.unicode_case = is_on,
                'x' => self.flags.comments = is_on,
                'U' => {
                    self.flags.unicode_character_class = is_on;
                    self.flags.unicode_case = is_on;
                }
                other => return Err(format!("there is no flag `{other}`")),
            }
        }
    }

    fn quantifier(&mut self, quantifier: String) -> Result<String, String> {
        self.skip_comments();
        match self.eat("+") {
            true => unsupported("possessive quantifiers such as `*+`"),
            false if self.eat("?") => Ok(quantifier + "?"),
            false => Ok(quantifier),
        }
    }

    /// What follows a `[`.
    fn class(&mut self, depth: usize) -> Result<String, String> {
        let mut class = String::from(if self.eat("^") { "[^" } else { "[" });
        let empty = class.len();
        loop {
            match self.token().ok_or("a `[` is not closed")? {
                // An intersection without a second side has no effect.
                ']' if class.len() > empty => {
                    return Ok(format!("{}]", class.trim_end_matches('&')));
                }
                '[' if depth == MAX_DEPTH => return Err("classes are nested too deeply".to_owned()),
                '[' => class += &self.class(depth + 1)?,
                '&' if self.eat("&") => class += if class.len() > empty { "&&" } else { "" },
                next => match self.atom(next)? {
                    Atom::Class(inner) => class += &inner,
                    Atom::Character(first) => {
                        let last = self.end_of_range()?.unwrap_or(first);
                        class += &self.range(first, last);
                    }
                },
            }
        }
    }

    /// The `z` of `a-z`, if a range follows.
    fn end_of_range(&mut self) -> Result<Option<char>, String> {
        self.skip_comments();
        if self.rest.starts_with("-]") || self.rest.starts_with("-[") || !self.eat("-") {
            return Ok(None);
        }
        let next = self.token().ok_or("a `[` is not closed")?;
        match self.atom(next)? {
            Atom::Character(last) => Ok(Some(last)),
            Atom::Class(_) => Err("a range ends with a class".to_owned()),
        }
    }

    /// A range within a class, with the ASCII letters of the other case if case does not matter.
    fn range(&self, first: char, last: char) -> String {
        let mut range = format!("{}-{}", code(first), code(last));
        if self.flags.case_insensitive {
            let letters = (first..=last.min('z')).filter(char::is_ascii_alphabetic);
            range.extend(letters.flat_map(|it| [it.to_ascii_lowercase(), it.to_ascii_uppercase()]));
        }
        range
    }

    /// `class`, with all other cases if the flags say so.
    fn folded(&self, class: String) -> String {
        match self.flags.case_insensitive && self.flags.unicode_case {
            true => format!("(?i:{class})"),
            false => class,
        }
    }

    /// The character or escape that begins with `first`.
    fn atom(&mut self, first: char) -> Result<Atom, String> {
        if first != '\\' {
            return Ok(Atom::Character(first));
        }
        let letter = self.character()?;
        let class = |members: &str| {
            let not = if letter.is_uppercase() { "^" } else { "" };
            Ok(Atom::Class(format!("[{not}{members}]")))
        };
        if let Some(members) = java_class::predefined(letter.to_ascii_lowercase(), self.flags) {
            return class(members);
        }
        let code = match letter {
            'p' | 'P' if self.eat("{") => {
                return class(&java_class::property(self.until('}')?, self.flags)?);
            }
            'p' | 'P' => {
                let name = self.character()?.to_string();
                return class(&java_class::property(&name, self.flags)?);
            }
            'a' => 0x07,
            'e' => 0x1b,
            'f' => 0x0c,
            'n' => 0x0a,
            'r' => 0x0d,
            't' => 0x09,
            'c' => u32::from(self.character()?) ^ 0x40,
            '0' if self.rest.starts_with(['0', '1', '2', '3']) => self.number(8, 1, 3)?,
            '0' => self.number(8, 1, 2)?,
            'x' if self.eat("{") => {
                u32::from_str_radix(self.until('}')?, 16).map_err(|error| error.to_string())?
            }
            'x' => self.number(16, 2, 2)?,
            'u' => match self.number(16, 4, 4)? {
                high @ 0xd800..0xdc00 if self.eat(r"\u") => {
                    0x10000 + ((high & 0x3ff) << 10) + (self.number(16, 4, 4)? & 0x3ff)
                }
                unit => unit,
            },
            '1'..='9' | 'k' => return unsupported("back-references"),
            _ if letter.is_ascii_alphabetic() => {
                return Err(format!(r"`\{letter}` is not supported"));
            }
            other => other.into(),
        };
        let character = char::from_u32(code).ok_or("a code is not that of a character")?;
        Ok(Atom::Character(character))
    }

    fn number(&mut self, radix: u32, min_digits: usize, max_digits: usize) -> Result<u32, String> {
        let digits = self.rest.chars().take(max_digits);
        let digits: Vec<_> = digits.map_while(|digit| digit.to_digit(radix)).collect();
        if digits.len() < min_digits {
            return Err("the code of a character lacks digits".to_owned());
        }
        self.rest = &self.rest[digits.len()..];
        Ok(digits
            .iter()
            .fold(0, |number, digit| number * radix + digit))
    }

    /// The next character that means something.
    fn token(&mut self) -> Option<char> {
        self.skip_comments();
        self.character().ok()
    }

    fn skip_comments(&mut self) {
        while self.flags.comments {
            self.rest = (self.rest).trim_start_matches(|next| matches!(next, ' ' | '\t'..='\r'));
            if !self.eat("#") {
                return;
            }
            self.rest = self
                .rest
                .trim_start_matches(|next| !matches!(next, '\n' | '\r'));
        }
    }

    fn character(&mut self) -> Result<char, String> {
        let next = self.rest.chars().next().ok_or("it ends too early")?;
        self.rest = &self.rest[next.len_utf8()..];
        Ok(next)
    }

    /// Skip `text` if it comes next.
    fn eat(&mut self, text: &str) -> bool {
        let behind = self.rest.strip_prefix(text);
        self.rest = behind.unwrap_or(self.rest);
        behind.is_some()
    }

    fn until(&mut self, end: char) -> Result<&'a str, String> {
        let split = self.rest.split_once(end);
        let (text, behind) = split.ok_or_else(|| format!("a `{end}` is missing"))?;
        self.rest = behind;
        Ok(text)
    }
}
