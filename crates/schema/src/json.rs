//! JSON that keeps the order of members and the digits of numbers, because both are part of a schema's text.
//!
//! serde_json parses it. Its own features for order and digits would change the JSON of the whole workspace.

use std::collections::HashMap;
use std::fmt::{self, Display, Write};

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Json {
    #[default]
    Null,
    Bool(bool),
    Number(String),
    Text(String),
    Array(Vec<Json>),
    Object(Members),
}

pub(crate) type Members = Vec<(String, Json)>;

/// Up to this many members, comparing a name with all others is faster than hashing it.
const FEW_MEMBERS: usize = 32;

/// An object of the members that are not null.
pub(crate) fn object<const N: usize>(members: [(&str, Json); N]) -> Json {
    let members = members.into_iter().filter(|(_, value)| !value.is_null());
    Json::Object(
        members
            .map(|(name, value)| (name.to_owned(), value))
            .collect(),
    )
}

impl Json {
    /// The error names line and column.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, String> {
        let bytes = ottla_text::strip_bom(bytes);
        Builder {
            rest: bytes,
            allows_repeats: true,
        }
        .build(bytes)
    }

    /// As [`Self::parse`], for a value that is to be written. Its numbers can have any size, and a name must not occur
    /// twice, because one of its values would be lost.
    pub(crate) fn parse_value(bytes: &[u8]) -> Result<Self, String> {
        let bytes = ottla_text::strip_bom(bytes);
        let builder = || Builder {
            rest: bytes,
            allows_repeats: false,
        };
        if let Ok(value) = builder().build(bytes) {
            return Ok(value);
        }
        serde_json::from_slice::<IgnoredAny>(bytes).map_err(|error| error.to_string())?;
        // serde_json refuses numbers near the largest double and beyond, so it gets zeros in their places.
        let (mut numbers, mut masked) = (builder(), bytes.to_vec());
        while let digits @ [_, ..] = numbers.next_digits() {
            let end = bytes.len() - numbers.rest.len();
            masked[end - digits.len()..end].fill(b' ');
            masked[end - 1] = b'0';
        }
        builder().build(&masked)
    }

    /// As [`Self::parse`], for a text that may have Java's comments.
    pub(crate) fn parse_with_comments(text: &str) -> Result<Self, String> {
        let (mut bytes, mut at) = (text.as_bytes().to_vec(), 0);
        while at < bytes.len() {
            let (len, is_comment) = match &bytes[at..] {
                rest @ [b'"', ..] => (quoted_len(rest), false),
                rest @ [b'/', b'/', ..] => {
                    (text[at..].find(['\n', '\r']).unwrap_or(rest.len()), true)
                }
                [b'/', b'*', ..] => (
                    text[at + 2..].find("*/").ok_or("a comment does not end")? + 4,
                    true,
                ),
                _ => (1, false),
            };
            if is_comment {
                bytes[at..at + len]
                    .iter_mut()
                    .filter(|it| **it != b'\n')
                    .for_each(|it| *it = b' ');
            }
            at += len;
        }
        Self::parse(&bytes)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Self> {
        self.members()
            .iter()
            .find(|(key, _)| key == name)
            .map(|(_, value)| value)
    }

    /// Replace or add a member of an object.
    pub(crate) fn set(&mut self, name: &str, value: Self) {
        if let Self::Object(members) = self {
            match members.iter_mut().find(|(key, _)| key == name) {
                Some((_, old)) => *old = value,
                None => members.push((name.to_owned(), value)),
            }
        }
    }

    /// This object with the members of `other` after its own. Their names must differ.
    pub(crate) fn and(mut self, other: Self) -> Self {
        if let (Self::Object(members), Self::Object(more)) = (&mut self, other) {
            members.extend(more);
        }
        self
    }

    /// The object without the members with these names.
    pub(crate) fn without(&self, names: &[&str]) -> Self {
        let others = self
            .members()
            .iter()
            .filter(|(name, _)| !names.contains(&name.as_str()));
        Self::Object(others.cloned().collect())
    }

    /// Empty unless this is an object.
    pub(crate) fn members(&self) -> &[(String, Self)] {
        match self {
            Self::Object(members) => members,
            _ => &[],
        }
    }

    /// The members, for many lookups.
    pub(crate) fn by_name(&self) -> HashMap<&str, &Self> {
        self.members()
            .iter()
            .map(|(name, value)| (name.as_str(), value))
            .collect()
    }

    /// Empty unless this is an array.
    pub(crate) fn items(&self) -> &[Self] {
        match self {
            Self::Array(items) => items,
            _ => &[],
        }
    }

    pub(crate) fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn number<T: std::str::FromStr>(&self) -> Option<T> {
        match self {
            Self::Number(digits) => digits.parse().ok(),
            _ => None,
        }
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    pub(crate) fn is_true(&self) -> bool {
        matches!(self, Self::Bool(true))
    }

    /// For a message.
    pub(crate) fn description(&self) -> String {
        match self {
            Self::Array(_) => "an array".to_owned(),
            Self::Object(_) => "an object".to_owned(),
            scalar => scalar.to_string(),
        }
    }

    /// A copy with the members of all objects in the order of their names.
    pub(crate) fn sorted(&self) -> Self {
        match self {
            Self::Array(items) => items.iter().map(Self::sorted).collect(),
            Self::Object(members) => {
                let mut members: Members = members
                    .iter()
                    .map(|(name, it)| (name.clone(), it.sorted()))
                    .collect();
                members.sort_by(|one, other| one.0.cmp(&other.0));
                Self::Object(members)
            }
            other => other.clone(),
        }
    }

    /// An estimate of the memory that it takes, in bytes.
    pub(crate) fn footprint(&self) -> usize {
        48 + match self {
            Self::Null | Self::Bool(_) => 0,
            Self::Number(text) | Self::Text(text) => text.len(),
            Self::Array(items) => items.iter().map(Self::footprint).sum(),
            Self::Object(members) => members
                .iter()
                .map(|(name, it)| 32 + name.len() + it.footprint())
                .sum(),
        }
    }
}

/// A member that is missing is null.
impl std::ops::Index<&str> for Json {
    type Output = Self;

    fn index(&self, name: &str) -> &Self {
        self.get(name).unwrap_or(&Self::Null)
    }
}

/// The length of the string at the start of `bytes`, with its quotes.
pub(crate) fn quoted_len(bytes: &[u8]) -> usize {
    let mut at = 1;
    while at < bytes.len() && bytes[at] != bytes[0] {
        at += if bytes[at] == b'\\' { 2 } else { 1 };
    }
    bytes.len().min(at + 1)
}

/// The number of bytes before the first quote, backslash or control character, which a JSON string has to escape.
#[inline]
pub fn plain_json_len(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::MAX / 0xff;
    // Sets the high bit of each byte below the limit. A borrow can mark others too, but only after the first such byte.
    let below = |word: u64, limit: u8| word.wrapping_sub(ONES * u64::from(limit)) & !word;
    let equal = |word: u64, byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
    let (words, tail) = bytes.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let marks = (below(word, b' ') | equal(word, b'"') | equal(word, b'\\')) & (ONES << 7);
        if marks != 0 {
            return index * 8 + marks.trailing_zeros() as usize / 8;
        }
    }
    let plain = tail
        .iter()
        .take_while(|it| !matches!(**it, ..b' ' | b'"' | b'\\'));
    words.len() * 8 + plain.count()
}

/// Builds the tree.
struct Builder<'a> {
    /// The input after the last number, from which it takes the digits of the next one.
    rest: &'a [u8],
    allows_repeats: bool,
}

impl<'a> Builder<'a> {
    fn build(&mut self, bytes: &[u8]) -> Result<Json, String> {
        let mut parser = serde_json::Deserializer::from_slice(bytes);
        let parsed = self.deserialize(&mut parser);
        parsed
            .and_then(|json| parser.end().map(|()| json))
            .map_err(|error| error.to_string())
    }

    fn next_number(&mut self) -> Json {
        Json::Number(String::from_utf8_lossy(self.next_digits()).into_owned())
    }

    /// Empty at the end of the input.
    fn next_digits(&mut self) -> &'a [u8] {
        while let [first, ..] = self.rest
            && !matches!(first, b'-' | b'0'..=b'9')
        {
            self.rest = &self.rest[if *first == b'"' {
                quoted_len(self.rest)
            } else {
                1
            }..];
        }
        let len = self
            .rest
            .iter()
            .take_while(|it| matches!(it, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e' | b'E'))
            .count();
        let digits;
        (digits, self.rest) = self.rest.split_at(len);
        digits
    }
}

impl<'de> DeserializeSeed<'de> for &mut Builder<'_> {
    type Value = Json;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Json, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Builder<'_> {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Json, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, _: i64) -> Result<Json, E> {
        Ok(self.next_number())
    }

    fn visit_u64<E>(self, _: u64) -> Result<Json, E> {
        Ok(self.next_number())
    }

    fn visit_f64<E>(self, _: f64) -> Result<Json, E> {
        Ok(self.next_number())
    }

    fn visit_str<E>(self, text: &str) -> Result<Json, E> {
        Ok(text.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut input: A) -> Result<Json, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = input.next_element_seed(&mut *self)? {
            items.push(item);
        }
        Ok(Json::Array(items))
    }

    /// As in Java, a repeated name keeps its first place and gets its last value.
    fn visit_map<A: MapAccess<'de>>(self, mut input: A) -> Result<Json, A::Error> {
        let mut members = Members::new();
        let mut places = HashMap::<String, usize>::new();
        while let Some(name) = input.next_key::<String>()? {
            let value = input.next_value_seed(&mut *self)?;
            let place = if members.len() < FEW_MEMBERS {
                members.iter().position(|(known, _)| *known == name)
            } else {
                let added = members.iter().enumerate().skip(places.len());
                places.extend(added.map(|(place, (known, _))| (known.clone(), place)));
                places.get(&name).copied()
            };
            match place.and_then(|it| members.get_mut(it)) {
                Some((_, old)) if self.allows_repeats => *old = value,
                Some(_) => return Err(A::Error::custom(format!("{} occurs twice", Quoted(&name)))),
                None => members.push((name, value)),
            }
        }
        Ok(Json::Object(members))
    }
}

/// A string with the escapes that Java's Jackson writes.
pub(crate) struct Quoted<'a>(pub(crate) &'a str);

impl Quoted<'_> {
    /// Generic, so that writing to a `String` bypasses the formatter's dynamic calls.
    pub(crate) fn write_to(&self, out: &mut impl Write) -> fmt::Result {
        out.write_char('"')?;
        let mut rest = self.0;
        loop {
            let at = plain_json_len(rest.as_bytes());
            out.write_str(&rest[..at])?;
            match rest.as_bytes().get(at).copied() {
                None => return out.write_char('"'),
                Some(b'"') => out.write_str("\\\""),
                Some(b'\\') => out.write_str("\\\\"),
                Some(b'\n') => out.write_str("\\n"),
                Some(b'\r') => out.write_str("\\r"),
                Some(b'\t') => out.write_str("\\t"),
                Some(8) => out.write_str("\\b"),
                Some(12) => out.write_str("\\f"),
                Some(other) => write!(out, "\\u{other:04X}"),
            }?;
            rest = &rest[at + 1..];
        }
    }
}

impl Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_to(f)
    }
}

/// Without blanks.
impl Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let comma = |index: usize| if index == 0 { "" } else { "," };
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(value) => value.fmt(f),
            Self::Number(digits) => f.write_str(digits),
            Self::Text(text) => Quoted(text).fmt(f),
            Self::Array(items) => {
                f.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", comma(index))?;
                }
                f.write_char(']')
            }
            Self::Object(members) => {
                f.write_char('{')?;
                for (index, (name, value)) in members.iter().enumerate() {
                    write!(f, "{}{}:{value}", comma(index), Quoted(name))?;
                }
                f.write_char('}')
            }
        }
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<String> for Json {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<i32> for Json {
    fn from(number: i32) -> Self {
        Self::Number(number.to_string())
    }
}

impl From<bool> for Json {
    fn from(value: bool) -> Self {
        Self::Bool(value)
    }
}

impl<T: Into<Self>> From<Option<T>> for Json {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

impl<T: Into<Self>> FromIterator<T> for Json {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self::Array(items.into_iter().map(Into::into).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_text_ends_at_the_first_byte_that_needs_an_escape() {
        let is_plain = |byte: &&u8| !matches!(**byte, ..b' ' | b'"' | b'\\');
        for filler in [b' ', b'#', b']', 0x80, 0xff] {
            for byte in 0..=u8::MAX {
                for at in 0..19 {
                    let mut bytes = [filler; 19];
                    bytes[at] = byte;
                    let expected = bytes.iter().take_while(is_plain).count();
                    assert_eq!(plain_json_len(&bytes), expected, "{bytes:?}");
                }
            }
        }
    }

    #[test]
    fn a_repeated_name_is_found_in_an_object_of_any_size() {
        for count in 1..FEW_MEMBERS + 4 {
            let members = Vec::from_iter((0..count).map(|it| format!("\"m{it}\":0"))).join(",");
            for repeated in 0..count {
                let text = format!("{{{members},\"m{repeated}\":1}}");
                let json = Json::parse(text.as_bytes()).unwrap();
                assert_eq!(json.members().len(), count);
                assert_eq!(json.members()[repeated].1, Json::from(1));
                let error = Json::parse_value(text.as_bytes()).unwrap_err();
                assert!(error.contains("occurs twice"), "{error}");
            }
        }
    }
}
