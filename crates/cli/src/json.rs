//! Reads JSON without changing it. No I/O.
//!
//! A JSON library would not do: a value that becomes a record has to keep the order of its members and the digits of its
//! numbers, and `kcat -J` writes bytes into strings that are not UTF-8.

use std::borrow::Cow;

use ottla_client::json_escapes;
use ottla_schema::plain_json_len;

/// Maximum number of objects and arrays within each other.
const MAX_DEPTH: usize = 256;
/// Bytes that are reserved for a string with escapes, whose length is not known before its end.
const USUAL_STRING: usize = 256;

/// What is wrong, and at which byte.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Fault {
    pub(super) at: usize,
    pub(super) reason: String,
}

/// Gets the reader before each member or element, and the name of a member. It must read one value.
pub(super) type Each<'a, 'b> = &'b mut dyn FnMut(&mut Reader<'a>, &[u8]) -> Result<(), Fault>;

/// A position in a document.
pub(super) struct Reader<'a> {
    text: &'a [u8],
    at: usize,
    depth: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(text: &'a [u8]) -> Self {
        Self {
            text,
            at: 0,
            depth: 0,
        }
    }

    /// An error at this position.
    pub(super) fn fault(&self, reason: impl Into<String>) -> Fault {
        Fault {
            at: self.at,
            reason: reason.into(),
        }
    }

    fn expected(&self, what: &str) -> Fault {
        self.fault(match self.at < self.text.len() {
            true => format!("it is not valid JSON: {what} is expected"),
            false => "the input ends within a JSON value".to_owned(),
        })
    }

    /// The next byte that is not white space.
    pub(super) fn peek(&mut self) -> Option<u8> {
        while self.text.get(self.at).is_some_and(|byte| is_space(*byte)) {
            self.at += 1;
        }
        self.text.get(self.at).copied()
    }

    /// The position, to which [`Self::since`] goes back.
    pub(super) fn position(&self) -> usize {
        self.at
    }

    /// The text that was read since `position`.
    pub(super) fn since(&self, position: usize) -> &'a [u8] {
        &self.text[position..self.at]
    }

    /// Pass the next byte if it is one of `bytes`.
    fn take(&mut self, bytes: &[u8]) -> bool {
        let is_there = self
            .text
            .get(self.at)
            .is_some_and(|next| bytes.contains(next));
        self.at += usize::from(is_there);
        is_there
    }

    /// Pass white space, and `byte` if it follows.
    fn token(&mut self, byte: u8) -> bool {
        self.peek();
        self.take(&[byte])
    }

    /// Read an object or an array, whichever comes.
    pub(super) fn members(&mut self, each: Each<'a, '_>) -> Result<(), Fault> {
        let is_object = self.token(b'{');
        if !is_object && !self.token(b'[') {
            return Err(self.expected("{ or ["));
        }
        let (close, next) = match is_object {
            true => (b'}', "a comma or }"),
            false => (b']', "a comma or ]"),
        };
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(self.fault(format!("it is nested more than {MAX_DEPTH} deep")));
        }
        let mut is_first = true;
        loop {
            // An error belongs to the line of the last value, not to that of what follows.
            let end = self.at;
            if self.token(close) {
                break;
            }
            if !is_first && !self.token(b',') {
                return Err(Fault {
                    at: end,
                    ..self.expected(next)
                });
            }
            is_first = false;
            let name = if is_object {
                self.unescaped()?
            } else {
                Cow::default()
            };
            if is_object && !self.token(b':') {
                return Err(self.expected("a colon"));
            }
            each(self, &name)?;
        }
        self.depth -= 1;
        Ok(())
    }

    /// Read a string. Bytes that are not escaped are taken as they are.
    pub(super) fn string(&mut self) -> Result<Vec<u8>, Fault> {
        self.unescaped().map(Cow::into_owned)
    }

    /// As [`Self::string`], but only a string with escapes is copied.
    fn unescaped(&mut self) -> Result<Cow<'a, [u8]>, Fault> {
        if !self.token(b'"') {
            return Err(self.expected("text in double quotes"));
        }
        let first = self.plain();
        if self.take(b"\"") {
            return Ok(Cow::Borrowed(first));
        }
        let room = USUAL_STRING.min(self.text.len() - self.at);
        let mut bytes = Vec::with_capacity(first.len() + room);
        bytes.extend_from_slice(first);
        while !self.take(b"\"") {
            if !self.take(b"\\") {
                return Err(self.expected("a closing quote, or an escape such as \\n or \\t,"));
            }
            let escape = json_escapes::escape(&self.text[self.at - 1..]);
            let (len, character) = escape.ok_or_else(|| self.expected("a valid escape"))?;
            self.at += len - 1;
            if character.is_ascii() {
                bytes.push(character as u8);
            } else {
                bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            }
            bytes.extend_from_slice(self.plain());
        }
        Ok(Cow::Owned(bytes))
    }

    /// Read the bytes of a string up to its next escape or its end.
    fn plain(&mut self) -> &'a [u8] {
        let start = self.at;
        self.at += plain_json_len(&self.text[start..]);
        self.since(start)
    }

    /// Read any value. Returns it as it is written, without white space between its parts.
    pub(super) fn compact(&mut self) -> Result<Vec<u8>, Fault> {
        let start = self.at;
        self.skip()?;
        let mut strings = Strings::default();
        let bytes = self.since(start).iter().copied();
        Ok(bytes
            .filter(|byte| strings.has(*byte) || !is_space(*byte))
            .collect())
    }

    /// Read any value.
    pub(super) fn skip(&mut self) -> Result<(), Fault> {
        match self.peek() {
            Some(b'{' | b'[') => self.members(&mut |reader, _| reader.skip()),
            Some(b'"') => self.unescaped().map(drop),
            _ => {
                let rest = &self.text[self.at..];
                let mut words = ["true", "false", "null"].into_iter();
                let word = words.find(|word| rest.starts_with(word.as_bytes()));
                self.at += word.map_or(0, str::len);
                match word.is_some() || self.number() {
                    true => Ok(()),
                    false => Err(self.expected("a value")),
                }
            }
        }
    }

    fn number(&mut self) -> bool {
        self.take(b"-");
        let has_whole = self.take(b"0") || self.digits();
        let has_fraction = has_whole && (!self.take(b".") || self.digits());
        if has_fraction && self.take(b"eE") {
            self.take(b"+-");
            return self.digits();
        }
        has_fraction
    }

    fn digits(&mut self) -> bool {
        let start = self.at;
        while self.take(b"0123456789") {}
        self.at > start
    }
}

fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r')
}

/// Tells the bytes of strings from the others.
#[derive(Debug, Default)]
struct Strings {
    is_open: bool,
    is_escaped: bool,
}

impl Strings {
    /// Whether the next byte belongs to a string; its quotes do.
    fn has(&mut self, byte: u8) -> bool {
        let was_open = self.is_open;
        self.is_open ^= byte == b'"' && !self.is_escaped;
        self.is_escaped = was_open && !self.is_escaped && byte == b'\\';
        was_open || self.is_open
    }
}

/// Splits input that comes in pieces into its objects and arrays, whether each has a line or several. Where the input
/// cannot be JSON, a document ends at once, so that a [`Reader`] finds the fault.
#[derive(Debug, Default)]
pub(super) struct Documents {
    partial: Vec<u8>,
    depth: usize,
    strings: Strings,
    /// The last byte outside of strings that is not white space, or the quote of a string.
    last: u8,
    /// Number of line feeds before `partial`.
    lines: u64,
}

impl Documents {
    /// Size of the incomplete document, bytes.
    pub(super) fn pending(&self) -> usize {
        self.partial.len()
    }

    /// The line in which it begins, from 1.
    pub(super) fn line(&self) -> u64 {
        self.lines + 1
    }

    /// Take bytes from `piece` until a document is complete. Returns it with its first line.
    pub(super) fn next(&mut self, piece: &mut &[u8]) -> Option<(u64, Vec<u8>)> {
        while self.partial.is_empty() {
            let byte = *piece.first()?;
            // Files that were joined have a byte-order mark each.
            if !is_space(byte) && !ottla_text::BOM.as_bytes().contains(&byte) {
                break;
            }
            self.lines += u64::from(byte == b'\n');
            *piece = &piece[1..];
        }
        let end = self.end_in(piece);
        let (taken, rest) = piece.split_at(end.unwrap_or(piece.len()));
        self.partial.extend_from_slice(taken);
        *piece = rest;
        end.and_then(|_| self.finish())
    }

    /// The number of bytes of `piece` that complete the document.
    fn end_in(&mut self, piece: &[u8]) -> Option<usize> {
        let mut at = 0;
        loop {
            if self.depth > 0 && self.strings.is_open && !self.strings.is_escaped {
                at += plain_json_len(&piece[at..]);
            }
            if self.ends_with(*piece.get(at)?) {
                return Some(at + 1);
            }
            at += 1;
        }
    }

    fn ends_with(&mut self, byte: u8) -> bool {
        if self.strings.has(byte) {
            self.last = b'"';
            return byte == b'\n' || self.depth == 0;
        }
        match byte {
            _ if is_space(byte) => return false,
            // A line was cut off, and this is the next one.
            b'{' | b'[' if self.depth > 0 && !b":,[".contains(&self.last) => return true,
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        self.last = byte;
        self.depth == 0
    }

    /// What is left at the end of the input, with its first line.
    pub(super) fn finish(&mut self) -> Option<(u64, Vec<u8>)> {
        let (line, document) = (self.line(), std::mem::take(&mut self.partial));
        self.lines += line_feeds(&document);
        (!document.is_empty()).then_some((line, document))
    }
}

/// Number of line feeds in `text`.
pub(super) fn line_feeds(text: &[u8]) -> u64 {
    text.iter().map(|byte| u64::from(*byte == b'\n')).sum()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;

    fn compact(text: &str) -> Option<String> {
        let mut reader = Reader::new(text.as_bytes());
        let value = reader.compact().ok().filter(|_| reader.peek().is_none())?;
        String::from_utf8(value).ok()
    }

    fn documents(text: &str, size: usize) -> Vec<(u64, String)> {
        let (mut documents, mut found) = (Documents::default(), Vec::new());
        for mut piece in text.as_bytes().chunks(size) {
            while let Some(document) = documents.next(&mut piece) {
                found.push(document);
            }
        }
        let found = found.into_iter().chain(documents.finish());
        let text = |(line, bytes)| (line, String::from_utf8(bytes).unwrap());
        found.map(text).collect()
    }

    #[test]
    fn a_value_keeps_its_order_and_digits() {
        let text = r#" { "z" : [ 1.10, -0e+5, 12345678901234567890123 ], "a": " \u00e4\" \\" } "#;
        let expected = r#"{"z":[1.10,-0e+5,12345678901234567890123],"a":" \u00e4\" \\"}"#;
        assert_eq!(compact(text).as_deref(), Some(expected));
        assert_eq!(compact(&"[".repeat(100_000)), None);
    }

    #[test]
    fn documents_are_found_in_pieces_of_any_size() {
        let text = "\u{feff}{\"a\":\"}\\\"\"}\r\n\n[\n{},[]\n]{}\n{\"cut\":1\n{";
        let expected = [
            (1, "{\"a\":\"}\\\"\"}"),
            (3, "[\n{},[]\n]"),
            (5, "{}"),
            (6, "{\"cut\":1\n{"),
        ];
        for size in 1..=text.len() {
            let expected = expected.map(|(line, text)| (line, text.to_owned()));
            assert_eq!(documents(text, size), expected, "{size}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2000, ..ProptestConfig::default() })]

        #[test]
        fn it_is_json_if_the_library_says_so(
            text in r#"([\[\]{},: ]|\[|\]|"a":|"\\[nxu]"|"\\ud83d(\\ude00)?"|"ä\t?"|null|-?0?1?(\.5?)?( |e1 )){1,6}"#,
        ) {
            let value = |text: &str| serde_json::from_str::<Value>(text).ok();
            prop_assert_eq!(compact(&text).is_some(), value(&text).is_some());
            prop_assert_eq!(compact(&text).and_then(|text| value(&text)), value(&text));
        }

        #[test]
        fn a_document_ends_where_single_bytes_say(text in r#"(\{"|abcde|[\[\]{}":,\\\n ä]){0,30}"#) {
            let mut fast = Documents::default();
            let mut slow = Documents::default();
            let mut rest = text.as_bytes();
            while !rest.is_empty() {
                let end = rest.iter().position(|byte| slow.ends_with(*byte)).map(|at| at + 1);
                prop_assert_eq!(fast.end_in(rest), end);
                rest = &rest[end.unwrap_or(rest.len())..];
            }
        }

        #[test]
        fn strings_come_back(text in ".{0,20}") {
            let units = text.encode_utf16().map(|unit| format!("\\u{unit:04X}"));
            let escaped = format!("\"{}\"", units.collect::<String>());
            for written in [escaped, Value::from(text.as_str()).to_string()] {
                prop_assert_eq!(Reader::new(written.as_bytes()).string(), Ok(text.as_bytes().to_vec()));
            }
        }
    }
}
