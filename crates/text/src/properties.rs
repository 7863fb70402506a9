//! The Java `.properties` format, as `java.util.Properties.load` reads it and `store` writes it.
//!
//! Lines are `key=value`, `key:value` or `key value`. `#` and `!` start comments. A line that ends with an odd number
//! of backslashes continues on the next one. `\t \n \r \f \uXXXX` are escape sequences, and any other escaped character
//! is taken literally. If a key occurs twice, both entries are returned, in order.

use thiserror::Error;

use crate::encoding::{EncodingError, check_decoded, decode, trim_bom};

/// One entry of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Property {
    /// Number of the first line of the entry, from 1.
    pub line: usize,
    /// The unescaped key.
    pub key: String,
    /// The unescaped value. Trailing blanks are kept, as in Java.
    pub value: String,
}

/// Why a properties file is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PropertiesError {
    /// `\u` without four hexadecimal digits.
    #[error("line {line}: \\u must be followed by four hexadecimal digits")]
    Escape {
        /// Line number, from 1.
        line: usize,
    },
    /// An entry, or the whole file, is in an encoding that cannot be read.
    #[error("line {line}: {error}")]
    Encoding {
        /// Line number, from 1.
        line: usize,
        /// What is wrong.
        error: EncodingError,
    },
}

impl PropertiesError {
    /// Number of the invalid line, from 1.
    pub fn line(&self) -> usize {
        match self {
            Self::Escape { line } | Self::Encoding { line, .. } => *line,
        }
    }
}

/// Decode and parse a file that a user has written. Its comments may be in any encoding.
pub fn parse(bytes: &[u8]) -> Result<Vec<Property>, PropertiesError> {
    let text = decode(bytes)
        .lenient()
        .map_err(|error| PropertiesError::Encoding { line: 1, error })?;
    logical_lines(&text)
        .map(|(line, text)| {
            check_decoded(&text).map_err(|error| PropertiesError::Encoding { line, error })?;
            property(line, &text)
        })
        .collect()
}

/// Parse text, and accept any character in it.
pub fn parse_str(text: &str) -> Result<Vec<Property>, PropertiesError> {
    logical_lines(text)
        .map(|(line, text)| property(line, &text))
        .collect()
}

/// Format an entry, with the escaping of `java.util.Properties.store`.
pub fn format(key: &str, value: &str) -> String {
    format!("{}={}\n", escape(key, true), escape(value, false))
}

/// Escape a key or value. In a value, only a leading blank must be escaped, because `load` would skip it.
fn escape(text: &str, every_blank: bool) -> String {
    let mut escaped = String::with_capacity(text.len());
    for (index, character) in text.chars().enumerate() {
        match character {
            '\t' => escaped.push_str("\\t"),
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\u{c}' => escaped.push_str("\\f"),
            '\\' | '=' | ':' | '#' | '!' => escaped.extend(['\\', character]),
            ' ' if index == 0 || every_blank => escaped.push_str("\\ "),
            ' '..='~' => escaped.push(character),
            _ => {
                for unit in character.encode_utf16(&mut [0; 2]) {
                    escaped.push_str(&format!("\\u{unit:04X}"));
                }
            }
        }
    }
    escaped
}

/// Join continued lines, and skip blank lines and comments.
fn logical_lines(text: &str) -> impl Iterator<Item = (usize, String)> {
    let mut lines = natural_lines(trim_bom(text)).enumerate();
    std::iter::from_fn(move || {
        let (index, first) =
            lines.find(|(_, line)| !matches!(line.chars().next(), None | Some('#' | '!')))?;
        let mut joined = first.to_owned();
        while continues(&joined) {
            joined.pop();
            match lines.next() {
                Some((_, next)) => joined.push_str(next),
                None => break,
            }
        }
        Some((index + 1, joined))
    })
}

/// Split at LF, CR or CRLF, and remove leading blanks.
fn natural_lines(text: &str) -> impl Iterator<Item = &str> {
    text.split('\n')
        .flat_map(|line| line.strip_suffix('\r').unwrap_or(line).split('\r'))
        .map(|line| line.trim_start_matches(BLANKS))
}

const BLANKS: [char; 3] = [' ', '\t', '\u{c}'];

fn continues(line: &str) -> bool {
    line.bytes().rev().take_while(|&byte| byte == b'\\').count() % 2 == 1
}

fn property(line: usize, text: &str) -> Result<Property, PropertiesError> {
    let key_end = end_of_key(text);
    let after = text[key_end..].trim_start_matches(BLANKS);
    let value = after
        .strip_prefix(['=', ':'])
        .unwrap_or(after)
        .trim_start_matches(BLANKS);
    Ok(Property {
        line,
        key: unescape(line, &text[..key_end])?,
        value: unescape(line, value)?,
    })
}

/// Byte position of the first unescaped separator.
fn end_of_key(text: &str) -> usize {
    let mut escaped = false;
    for (position, character) in text.char_indices() {
        match character {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '=' | ':' => return position,
            blank if BLANKS.contains(&blank) => return position,
            _ => {}
        }
    }
    text.len()
}

fn unescape(line: usize, text: &str) -> Result<String, PropertiesError> {
    if !text.contains('\\') {
        return Ok(text.to_owned());
    }
    // Java's characters are UTF-16 code units, so two escape sequences may form one character.
    let mut units = Vec::with_capacity(text.len());
    let mut rest = text.chars();
    while let Some(character) = rest.next() {
        let unescaped = match (
            character,
            if character == '\\' { rest.next() } else { None },
        ) {
            ('\\', None) => break,
            ('\\', Some('u')) => {
                units.push(hex_unit(&mut rest).ok_or(PropertiesError::Escape { line })?);
                continue;
            }
            ('\\', Some('t')) => '\t',
            ('\\', Some('n')) => '\n',
            ('\\', Some('r')) => '\r',
            ('\\', Some('f')) => '\u{c}',
            ('\\', Some(other)) => other,
            (plain, _) => plain,
        };
        units.extend_from_slice(unescaped.encode_utf16(&mut [0; 2]));
    }
    Ok(String::from_utf16_lossy(&units))
}

fn hex_unit(rest: &mut std::str::Chars<'_>) -> Option<u16> {
    (0..4).try_fold(0, |unit, _| {
        Some(unit << 4 | u16::try_from(rest.next()?.to_digit(16)?).ok()?)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoding::tests::{saved, seeded};

    fn pairs(text: &[u8]) -> Vec<(usize, String, String)> {
        parse(text)
            .unwrap()
            .into_iter()
            .map(|p| (p.line, p.key, p.value))
            .collect()
    }

    #[test]
    fn reads_what_java_reads() {
        type Case<'a> = (&'a [u8], &'a [(usize, &'a str, &'a str)]);
        let table: &[Case<'_>] = &[
            (b"", &[]),
            (b"a=b", &[(1, "a", "b")]),
            (b"a:b\r\nc d\r", &[(1, "a", "b"), (2, "c", "d")]),
            (b"  a  =  b  ", &[(1, "a", "b  ")]),
            (b"# a=b\n ! c=d\n\n \t\ne=f", &[(5, "e", "f")]),
            (b"a", &[(1, "a", "")]),
            (b"=b", &[(1, "", "b")]),
            (b"a==b", &[(1, "a", "=b")]),
            (b"a = : b", &[(1, "a", ": b")]),
            (b"a=b \\\n   c\nd=e", &[(1, "a", "b c"), (3, "d", "e")]),
            (b"a=b\\\\\nc=d", &[(1, "a", "b\\"), (2, "c", "d")]),
            (b"a=b\\", &[(1, "a", "b")]),
            (b"a=\\\n# no comment", &[(1, "a", "# no comment")]),
            (b"# not continued \\\na=b", &[(2, "a", "b")]),
            (b"a\\=b\\ c=d", &[(1, "a=b c", "d")]),
            (b"a=\\t\\n\\q\\u0041", &[(1, "a", "\t\nqA")]),
            (b"a=\\uD83D\\uDE00", &[(1, "a", "\u{1f600}")]),
            ("a=\u{e9}".as_bytes(), &[(1, "a", "\u{e9}")]),
            (b"# \xe9\na=\\uFFFD", &[(2, "a", "\u{fffd}")]),
            (b"\xef\xbb\xbfa=b", &[(1, "a", "b")]),
            (b"a=1\na=2", &[(1, "a", "1"), (2, "a", "2")]),
            (
                b"listeners=PLAINTEXT://:9092",
                &[(1, "listeners", "PLAINTEXT://:9092")],
            ),
        ];
        for (text, expected) in table {
            let expected: Vec<_> = expected
                .iter()
                .map(|(l, k, v)| (*l, (*k).to_owned(), (*v).to_owned()))
                .collect();
            assert_eq!(pairs(text), expected, "{}", text.escape_ascii());
        }
    }

    #[test]
    fn an_invalid_unicode_escape_is_reported_with_its_line() {
        for text in ["a=b\nc=\\u00g0", "a=b\nc=\\u00", "a=b\n\\u1=c"] {
            assert_eq!(
                parse(text.as_bytes()),
                Err(PropertiesError::Escape { line: 2 }),
                "{text}"
            );
        }
    }

    #[test]
    fn an_entry_in_another_encoding_is_reported_with_its_line() {
        for (bytes, line, error) in [
            (&b"# \xe9\na=\xe9"[..], 2, EncodingError::Malformed),
            (b"a=b\n\xe9=c", 2, EncodingError::Malformed),
            (b"a=b\\\n  \xe9", 1, EncodingError::Malformed),
            (b"a\0=\0b\0", 1, EncodingError::Nul),
        ] {
            assert_eq!(parse(bytes), Err(PropertiesError::Encoding { line, error }));
        }
    }

    #[test]
    fn decoded_text_may_have_any_character() {
        let entries = parse_str("\u{feff}a=\0\u{fffd}").unwrap();
        assert_eq!(entries[0].key, "a");
        assert_eq!(entries[0].value, "\0\u{fffd}");
    }

    #[test]
    fn writes_what_java_writes() {
        for (key, value, line) in [
            ("a", "b", "a=b\n"),
            ("a b", " c d ", "a\\ b=\\ c d \n"),
            ("a=", "b:#!\\", "a\\==b\\:\\#\\!\\\\\n"),
            ("a", "\t\n\r\u{c}\u{1}", "a=\\t\\n\\r\\f\\u0001\n"),
            ("a", "\u{e9}\u{1f600}", "a=\\u00E9\\uD83D\\uDE00\n"),
        ] {
            assert_eq!(format(key, value), line);
        }
    }

    #[test]
    fn any_formatted_entry_can_be_parsed() {
        proptest::proptest!(seeded(), |(key: String, value: String)| {
            for bytes in saved(&format(&key, &value)) {
                proptest::prop_assert_eq!(pairs(&bytes), [(1, key.clone(), value.clone())]);
            }
        });
    }

    #[test]
    fn arbitrary_bytes_do_not_panic() {
        proptest::proptest!(|(bytes: Vec<u8>)| { let _ = parse(&bytes); });
    }
}
