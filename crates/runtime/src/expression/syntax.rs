//! Translates RE2/J's syntax (`Parser.java`) into that of the `regex` crate.
//!
//! Both engines match in the same way but parse some characters differently. In RE2/J, `[`, `&&`, `--` and `~~` are
//! literals within a class, and so is a `{` that does not start a repetition; `\Q...\E` and octal escapes are
//! supported; `\d`, `\s` and `\w` are ASCII only; `a**` and `a++` are invalid. Named groups become plain ones, because
//! captures are never read.

use std::fmt::Write;
use std::str::Chars;

use super::ExpressionError;

/// Maximum repetition count in `{n,m}`.
const MAX_REPEAT: u32 = 1000;
/// Valid names in `[[:...:]]`.
const POSIX_CLASSES: [&str; 14] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct",
    "space", "upper", "word", "xdigit",
];
/// Maximum number of characters in all classes, where they have to be looked at one by one: a tenth of a second.
const MAX_CLASS_WORK: u64 = 20_000_000;
/// What a class such as `\pL` counts as; ten times as much if case is ignored.
const UNICODE_CLASS_WORK: u64 = 20_000;
/// The end of a class that keeps only its characters in ASCII.
const ONLY_ASCII: &str = r"&&[\x00-\x7f]]";

/// The expression in the syntax of the `regex` crate. If it `is_ascii`, it is only right for names in ASCII.
pub(super) fn rewrite(expression: &str, is_ascii: bool) -> Result<String, ExpressionError> {
    let mut parser = Parser {
        rest: expression.chars(),
        out: String::with_capacity(expression.len() * 2),
        depth: 0,
        before: Before::Nothing,
        is_ascii,
        may_ignore_case: false,
        class_work: 0,
    };
    while let Some(next) = parser.rest.next() {
        parser.item(next).ok_or(ExpressionError::Invalid)?;
    }
    match parser.depth {
        1.. => Err(ExpressionError::Invalid),
        0 if parser.class_work > MAX_CLASS_WORK => Err(ExpressionError::TooLarge(
            "its classes have too many characters",
        )),
        0 => Ok(parser.out),
    }
}

/// What precedes the current position, which decides whether a repetition may follow.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Before {
    Nothing,
    Item,
    Repetition,
}

struct Parser<'a> {
    rest: Chars<'a>,
    out: String,
    /// Number of open parentheses.
    depth: usize,
    before: Before,
    is_ascii: bool,
    /// Whether there was a flag `i`.
    may_ignore_case: bool,
    /// See [`MAX_CLASS_WORK`].
    class_work: u64,
}

impl<'a> Parser<'a> {
    fn peek(&self) -> Option<char> {
        self.rest.clone().next()
    }

    /// Consumes the next character if it is `wanted`.
    fn next_if(&mut self, wanted: impl Fn(char) -> bool) -> Option<char> {
        self.peek().filter(|next| wanted(*next))?;
        self.rest.next()
    }

    fn skip(&mut self, wanted: char) -> bool {
        self.next_if(|next| next == wanted).is_some()
    }

    /// Consumes the text up to and including `end`, and returns it without `end`.
    fn until(&mut self, end: char) -> Option<&'a str> {
        let (before, behind) = self.rest.as_str().split_once(end)?;
        self.rest = behind.chars();
        Some(before)
    }

    fn item(&mut self, next: char) -> Option<()> {
        match next {
            '*' | '+' | '?' => {
                self.out.push(next);
                return self.repeated();
            }
            '{' => match self.repetition() {
                Some((min, max)) => {
                    let is_valid = min <= MAX_REPEAT
                        && max.is_none_or(|max| (min..=MAX_REPEAT).contains(&max));
                    let max = max.map_or(String::new(), |max| max.to_string());
                    write!(self.out, "{{{min},{max}}}").ok()?;
                    return is_valid.then(|| self.repeated())?;
                }
                // A literal, but RE2/J allows no repetition after it.
                None => {
                    self.literal('{');
                    self.before = Before::Repetition;
                    return Some(());
                }
            },
            '(' => return self.group(),
            ')' => {
                self.depth = self.depth.checked_sub(1)?;
                self.out.push(')');
            }
            '|' => {
                self.out.push('|');
                self.before = Before::Nothing;
                return Some(());
            }
            '[' => self.narrowed(Self::class)?,
            '\\' if self.peek().is_some_and(|next| "DSWpP".contains(next)) => {
                self.narrowed(Self::escape)?
            }
            '\\' => self.escape()?,
            '.' if self.is_ascii => self.out.push_str("(?-u:.)"),
            '.' | '^' | '$' => self.out.push(next),
            other => self.literal(other),
        }
        self.before = Before::Item;
        Some(())
    }

    /// Write a class with `write`; for names in ASCII, without its other characters.
    fn narrowed(&mut self, write: fn(&mut Self) -> Option<()>) -> Option<()> {
        if !self.is_ascii {
            return write(self);
        }
        self.out.push('[');
        write(self)?;
        self.out.push_str(ONLY_ASCII);
        Some(())
    }

    /// Called after a repetition has been written. A `?` after it makes it lazy.
    fn repeated(&mut self) -> Option<()> {
        if self.skip('?') {
            self.out.push('?');
        }
        let is_valid = self.before == Before::Item;
        self.before = Before::Repetition;
        is_valid.then_some(())
    }

    /// Minimum and maximum of a repetition whose `{` has been consumed. If it is not a repetition, returns `None` and
    /// consumes nothing.
    fn repetition(&mut self) -> Option<(u32, Option<u32>)> {
        let (text, rest) = self.rest.as_str().split_once('}')?;
        let number = |digits: &str| {
            let has_zeros = digits.len() > 1 && digits.starts_with('0');
            let is_number = !digits.is_empty() && digits.bytes().all(|next| next.is_ascii_digit());
            (is_number && !has_zeros).then(|| digits.parse().unwrap_or(u32::MAX))
        };
        let range = match text.split_once(',') {
            None => number(text).map(|count| (count, Some(count))),
            Some((min, "")) => number(min).map(|min| (min, None)),
            Some((min, max)) => number(min)
                .zip(number(max))
                .map(|(min, max)| (min, Some(max))),
        }?;
        self.rest = rest.chars();
        Some(range)
    }

    /// A group or flags, after the `(`.
    fn group(&mut self) -> Option<()> {
        if !self.skip('?') {
            return self.open("(?:");
        }
        if self.skip('P') || self.peek() == Some('<') {
            let name = self.skip('<').then(|| self.until('>'))??;
            return is_name(name).then(|| self.open("(?:"))?;
        }
        let mut flags = String::from("(?");
        loop {
            match self.rest.next()? {
                flag @ ('i' | 'm' | 's' | 'U') => {
                    self.may_ignore_case |= flag == 'i';
                    flags.push(flag);
                }
                '-' if !flags.contains('-') => flags.push('-'),
                _ if flags.ends_with('-') => return None,
                ':' => {
                    flags.push(':');
                    return self.open(&flags);
                }
                // Flags apply to the rest of the group and cannot be repeated.
                ')' if flags == "(?" => return Some(()),
                ')' => {
                    self.out.push_str(&flags);
                    self.out.push(')');
                    return Some(());
                }
                _ => return None,
            }
        }
    }

    fn open(&mut self, group: &str) -> Option<()> {
        self.out.push_str(group);
        self.depth += 1;
        self.before = Before::Nothing;
        Some(())
    }

    /// A class, after the `[`.
    fn class(&mut self) -> Option<()> {
        self.out.push('[');
        if self.skip('^') {
            self.out.push('^');
        }
        let mut is_first = true;
        loop {
            let next = self.rest.next()?;
            if next == ']' && !is_first {
                break;
            }
            is_first = false;
            if (next == '[' && self.posix_class()?) || (next == '\\' && self.class_escape()?) {
                continue;
            }
            let low = self.class_char(next)?;
            let mut behind = self.rest.clone();
            // A `-` before the end is a literal.
            let high = match behind.next() == Some('-') && !behind.as_str().starts_with(']') {
                true => {
                    self.rest = behind;
                    let next = self.rest.next()?;
                    self.class_char(next)?
                }
                false => low,
            };
            self.literal(low);
            self.out.push('-');
            self.literal(high);
            if high < low {
                return None;
            }
            if self.may_ignore_case {
                self.class_work += u64::from(high) - u64::from(low);
            }
        }
        self.out.push(']');
        Some(())
    }

    fn class_char(&mut self, next: char) -> Option<char> {
        match next {
            '\\' => self.escaped_char(),
            other => Some(other),
        }
    }

    /// Writes a class such as `[:alpha:]`, after the `[`. Returns whether it was one.
    fn posix_class(&mut self) -> Option<bool> {
        let named = Some(self.rest.as_str()).filter(|rest| rest.starts_with(':'));
        let Some((name, rest)) = named.and_then(|rest| rest.split_once(":]")) else {
            return Some(false);
        };
        let name = name.strip_prefix(':')?;
        if !POSIX_CLASSES.contains(&name.strip_prefix('^').unwrap_or(name)) {
            return None;
        }
        write!(self.out, "[:{name}:]").ok()?;
        self.rest = rest.chars();
        Some(true)
    }

    /// Writes a class such as `\d` or `\pL`, after the `\`. Returns whether it was one.
    fn class_escape(&mut self) -> Option<bool> {
        let class = match self.peek() {
            Some('d') => "[0-9]",
            Some('D') => "[^0-9]",
            Some('s') => r"[\t\n\f\r\x20]",
            Some('S') => r"[^\t\n\f\r\x20]",
            Some('w') => "[0-9A-Za-z_]",
            Some('W') => "[^0-9A-Za-z_]",
            Some('p' | 'P') => return self.unicode_class().map(|()| true),
            _ => return Some(false),
        };
        self.out.push_str(class);
        self.rest.next();
        Some(true)
    }

    /// `\pL`, `\p{Greek}`, `\p{^Greek}` and their negations with `\P`.
    fn unicode_class(&mut self) -> Option<()> {
        self.class_work += UNICODE_CLASS_WORK * if self.may_ignore_case { 10 } else { 1 };
        let mut is_negated = self.rest.next()? == 'P';
        let name = match self.rest.next()? {
            '{' => self.until('}')?.to_owned(),
            letter => letter.to_string(),
        };
        let positive = name.strip_prefix('^');
        is_negated ^= positive.is_some();
        let name = positive.unwrap_or(&name);
        let letter = if is_negated { 'P' } else { 'p' };
        is_name(name).then(|| write!(self.out, "\\{letter}{{{name}}}").ok())?
    }

    /// An escape outside of a class, after the `\`.
    fn escape(&mut self) -> Option<()> {
        match self.peek()? {
            'b' => {
                self.rest.next();
                self.out.push_str(r"(?-u:\b)");
            }
            'A' | 'B' | 'z' => {
                self.out.push('\\');
                self.out.extend(self.rest.next());
            }
            'Q' => {
                self.rest.next();
                while let Some(next) = self.rest.next() {
                    if next == '\\' && self.skip('E') {
                        break;
                    }
                    self.literal(next);
                }
            }
            _ if self.class_escape()? => {}
            _ => {
                let escaped = self.escaped_char()?;
                self.literal(escaped);
            }
        }
        Some(())
    }

    /// The character that an escape sequence represents, after the `\`.
    fn escaped_char(&mut self) -> Option<char> {
        let next = self.rest.next()?;
        let is_octal = |next: char| next.is_digit(8);
        match next {
            'a' => Some('\x07'),
            'f' => Some('\x0c'),
            'n' => Some('\n'),
            'r' => Some('\r'),
            't' => Some('\t'),
            'v' => Some('\x0b'),
            'x' => self.hexadecimal(),
            '0'..='7' => {
                // A single digit other than 0 would be a backreference.
                if next != '0' && !self.peek().is_some_and(is_octal) {
                    return None;
                }
                let mut code = next.to_digit(8)?;
                for _ in 0..2 {
                    let Some(digit) = self.next_if(is_octal) else {
                        break;
                    };
                    code = code * 8 + digit.to_digit(8)?;
                }
                char::from_u32(code)
            }
            other => (!other.is_ascii_alphanumeric()).then_some(other),
        }
    }

    /// `41` or `{41}`, after `\x`.
    fn hexadecimal(&mut self) -> Option<char> {
        let digits: String = match self.rest.next()? {
            '{' => self.until('}')?.to_owned(),
            first => [first, self.rest.next()?].iter().collect(),
        };
        let is_number = digits.chars().all(|next| next.is_ascii_hexdigit());
        let code = is_number.then(|| u32::from_str_radix(&digits, 16).ok())??;
        char::from_u32(code)
    }

    /// Writes a literal character, as its code point if it could have a special meaning.
    fn literal(&mut self, literal: char) {
        match literal.is_ascii_alphanumeric() {
            true => self.out.push(literal),
            false => self.out.extend(literal.escape_unicode()),
        }
    }
}

fn is_name(name: &str) -> bool {
    let is_part = |next: u8| next.is_ascii_alphanumeric() || next == b'_';
    !name.is_empty() && name.bytes().all(is_part)
}
