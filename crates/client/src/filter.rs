//! Which records a search finds: those with a key, with a text, or with both. The status page and `ottla consume` use it.
//!
//! A text is found as it is stored, and as JSON means it: `Müller` finds `"M\u00fcller"`. Decoding every record would slow
//! the search down. So a second pass, around the backslashes of a record, looks for the text with any escape in the place
//! of any of its characters, and only the records that pass are decoded.

use std::ops::Range;

use ottla_protocol::record::Record;
use regex::bytes::Regex;
use uuid::Uuid;

use super::json_escapes::{has_escapes, stored_position, unescaped};

/// Maximum size of the key and of the text, bytes. Both are in every link of the status page.
const MAX_LEN: usize = 500;
/// Matches the escape of any character in JSON.
const ANY_ESCAPE: &str =
    r#"(?-u:\\["\\/bfnrt]|\\u[0-9a-f]{4}|\\ud[89ab][0-9a-f]{2}\\u[0-9a-f]{4})"#;
/// The text may have any number of spaces after these.
const SEPARATORS: [char; 2] = [':', ','];
/// Backslashes are located to within so many bytes, which is faster than finding their exact position.
const BLOCK: usize = 64;

/// The conditions of a search for records. The default finds all records.
#[derive(Debug, Default)]
pub struct Filter {
    /// The key as it was typed, and the other bytes that it may stand for. Empty for any key.
    keys: Vec<Vec<u8>>,
    text: Option<Text>,
}

/// A text to find.
#[derive(Debug)]
struct Text {
    exact: Regex,
    /// Matches all bytes that have the text, with or without escapes, and some that do not. It has no literal to
    /// skip to, so it is many times slower than `exact`.
    candidates: Regex,
    /// How far a match of `candidates` can extend beyond the backslashes in it, bytes.
    reach: usize,
    /// The keys that the text stands for if it is a number or a UUID.
    keys: Vec<Vec<u8>>,
}

impl Filter {
    /// Records whose key is `key`, and that have `text` in key, value or headers, in upper or lower case. Either can be
    /// empty, or bytes in hex after `0x`. A number or a UUID also stands for a key that has it in binary.
    pub fn new(key: &str, text: &str) -> Result<Self, String> {
        if key.len().max(text.len()) > MAX_LEN {
            return Err(format!("Key and text can have {MAX_LEN} bytes each."));
        }
        let mut filter = Self::default();
        if !key.is_empty() {
            filter.keys.push(key.as_bytes().to_vec());
            filter.keys.extend(hex(key));
            filter.keys.extend(serialized(key.trim()));
        }
        if !text.is_empty() {
            let compile = |or: &str| {
                Regex::new(&pattern(text, or)).map_err(|error| format!("Cannot search: {error}"))
            };
            let reach = if text.contains(SEPARATORS) {
                usize::MAX
            } else {
                text.chars().count() * char::MAX.len_utf8() + r"\u0000".len()
            };
            filter.text = Some(Text {
                exact: compile("")?,
                candidates: compile(&format!("|{ANY_ESCAPE}"))?,
                reach,
                keys: serialized(text),
            });
        }
        Ok(filter)
    }

    /// Whether it finds all records.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.text.is_none()
    }

    pub(crate) fn matches(&self, record: &Record<'_>) -> bool {
        if !self.keys.is_empty() && !record.key.is_some_and(|key| self.is_key(key)) {
            return false;
        }
        let Some(text) = &self.text else {
            return true;
        };
        let has_text = |bytes: Option<&[u8]>| bytes.is_some_and(|bytes| text.is_in(bytes));
        let mut headers = record.headers;
        has_text(record.value)
            || has_text(record.key)
            || text
                .keys
                .iter()
                .any(|key| record.key == Some(key.as_slice()))
            || headers.any(|(key, value)| has_text(Some(key)) || has_text(value))
    }

    fn is_key(&self, key: &[u8]) -> bool {
        // A key in JSON is shown with fewer escapes than it may have, and people copy what is shown.
        let means = |typed: &Vec<u8>| {
            key.len() > typed.len()
                && key.first() == typed.first()
                && has_escapes(key)
                && unescaped(key) == unescaped(typed)
        };
        self.keys.iter().any(|one| one == key) || self.keys.first().is_some_and(means)
    }

    /// Where the text first is in `bytes`, which may be any part of a key or value.
    pub fn find(&self, bytes: &[u8]) -> Option<Range<usize>> {
        let exact = &self.text.as_ref()?.exact;
        let stored = exact.find(bytes).map(|found| found.range());
        if !bytes.contains(&b'\\') {
            return stored;
        }
        let meant = exact.find(&unescaped(bytes)).map(|found| {
            stored_position(bytes, found.start())..stored_position(bytes, found.end())
        });
        meant
            .into_iter()
            .chain(stored)
            .min_by_key(|found| found.start)
    }
}

impl Text {
    fn is_in(&self, bytes: &[u8]) -> bool {
        let is_meant = |part: &[u8]| {
            self.candidates.is_match(part)
                && has_escapes(bytes)
                && self.exact.is_match(&unescaped(bytes))
        };
        self.exact.is_match(bytes) || self.around_backslashes(bytes).is_some_and(is_meant)
    }

    /// The part of `bytes` in which a match can have an escape.
    fn around_backslashes<'a>(&self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        let has_backslash = |block: &[u8]| block.contains(&b'\\');
        let first = bytes.chunks(BLOCK).position(has_backslash)?;
        let last = bytes.chunks(BLOCK).rposition(has_backslash)?;
        let start = (first * BLOCK).saturating_sub(self.reach);
        let end = ((last + 1) * BLOCK).saturating_add(self.reach);
        Some(&bytes[start..end.min(bytes.len())])
    }
}

/// The expression that finds `text`, with the alternatives in `or` for each character. Spaces after `:` and `,` do not
/// count, because JSON is shown with some that it may not have.
fn pattern(text: &str, or: &str) -> String {
    let mut pattern = "(?i:".to_owned();
    for (number, mut part) in text.split_inclusive(SEPARATORS).enumerate() {
        if number > 0 {
            pattern += &format!(r"(?:(?-u:\s){or})*");
            part = part.trim_start();
        }
        for character in part.chars() {
            let literal = regex::escape(character.encode_utf8(&mut [0; 4]));
            pattern += &format!("(?:{literal}{or})");
        }
    }
    pattern.push(')');
    if let Some(bytes) = hex(text) {
        pattern.push('|');
        for byte in bytes {
            pattern += &format!(r"(?-u:\x{byte:02x})");
        }
    }
    pattern
}

/// The bytes that serializers write for `text`, if it is a whole number or a UUID. Kafka's `LongSerializer` and
/// `IntegerSerializer` write big-endian numbers, and its `UUIDSerializer` writes text. Others write the 16 bytes of a UUID.
fn serialized(text: &str) -> Vec<Vec<u8>> {
    if let Ok(uuid) = Uuid::try_parse(text) {
        let text = uuid.to_string();
        return vec![
            uuid.as_bytes().to_vec(),
            text.to_uppercase().into(),
            text.into(),
        ];
    }
    // `007` and `+7` are names, not numbers.
    let long = text.parse::<i64>().ok();
    let Some(long) = long.filter(|long| long.to_string() == text) else {
        return Vec::new();
    };
    let mut forms = vec![long.to_be_bytes().to_vec()];
    forms.extend(i32::try_from(long).map(|int| int.to_be_bytes().to_vec()));
    forms
}

/// How people write binary `bytes` that have the size of an int, a long or a UUID: the name of the type, and the value.
pub fn deserialized(bytes: &[u8]) -> Option<(&'static str, String)> {
    Some(match bytes.len() {
        4 => (
            "int",
            i32::from_be_bytes(bytes.try_into().ok()?).to_string(),
        ),
        8 => (
            "long",
            i64::from_be_bytes(bytes.try_into().ok()?).to_string(),
        ),
        _ => ("UUID", Uuid::from_slice(bytes).ok()?.to_string()),
    })
}

/// The bytes of a text such as `0x00ff`.
fn hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.strip_prefix("0x")?.replace(' ', "");
    hex::decode(digits).ok().filter(|bytes| !bytes.is_empty())
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::Timestamp;
    use ottla_protocol::record::BatchBuilder;

    use ottla_protocol::testing::{Random, seeds};

    use super::*;
    use crate::json_escapes::tests::{random_json, random_text};

    fn finds((key, text): (&str, &str), stored_key: &[u8], value: &[u8]) -> bool {
        let mut builder = BatchBuilder::new();
        builder.append(Timestamp(0), Some(stored_key), Some(value));
        let batch = builder.build().unwrap();
        let mut records = batch.records(10_000).unwrap();
        let filter = Filter::new(key, text).unwrap();
        filter.matches(&records.next().unwrap().unwrap())
    }

    #[test]
    fn any_part_of_a_json_string_is_found_in_either_case_whatever_its_escapes() {
        for seed in seeds(100) {
            let mut random = Random(seed);
            let [before, text, after] = [(); 3].map(|()| random_text(&mut random));
            let json = random_json(&mut random, &format!("{before}{text}{after}"));
            for typed in [text.to_uppercase(), text.to_lowercase()] {
                assert!(finds(("", &typed), b"", json.as_bytes()), "seed {seed}");
                let place = Filter::new("", &typed).unwrap().find(json.as_bytes());
                assert!(json.get(place.unwrap()).is_some(), "seed {seed}");
            }
        }
    }

    #[test]
    fn a_text_with_an_escape_is_found_anywhere_in_a_long_value() {
        let spaces = " ".repeat(3 * BLOCK);
        for (text, stored) in [
            ("ü😀😀😀", r"\u00fc😀😀😀".to_owned()),
            ("😀😀😀ü", r"😀😀😀\u00fc".to_owned()),
            ("ü", r"\u00fc".to_owned()),
            ("a: ü", format!(r"a:{spaces}\u00fc")),
        ] {
            for before in BLOCK..=2 * BLOCK {
                let value = format!("\"{}{stored}{spaces}\"", "-".repeat(before));
                assert!(finds(("", text), b"", value.as_bytes()), "{value}");
            }
        }
    }

    #[test]
    fn other_escapes_and_other_texts_are_not_found() {
        for (text, value, is_found) in [
            ("Müller", r#""M\u00f6ller""#, false),
            ("Müller", r#""M\\u00fcller""#, false),
            ("Müller", r"C:\M\u00fcller", false),
            (r"M\u00fcller", r#""M\u00fcller""#, true),
            ("Müller", r#"INFO {"name":"M\u00fcller"}"#, true),
        ] {
            assert_eq!(
                finds(("", text), b"", value.as_bytes()),
                is_found,
                "{value}"
            );
        }
    }

    #[test]
    fn keys_are_found_as_people_write_them() {
        let uuid = "123e4567-e89b-12d3-a456-426614174000";
        let raw = Uuid::parse_str(uuid).unwrap().into_bytes();
        for (typed, key, is_found) in [
            ("42", &42_i64.to_be_bytes()[..], true),
            ("-7", &(-7_i32).to_be_bytes(), true),
            ("42", b"42", true),
            ("042", &42_i64.to_be_bytes(), false),
            ("4294967338", &42_i32.to_be_bytes(), false),
            (uuid, &raw, true),
            (&uuid.to_uppercase(), uuid.as_bytes(), true),
            (r#"{"n":"ü\""}"#, br#"{"n":"\u00fc\u0022"}"#, true),
            (r#"{"n":"Ü"}"#, br#"{"n":"\u00fc"}"#, false),
        ] {
            assert_eq!(finds((typed, ""), key, b""), is_found, "{typed}");
        }
        for seed in seeds(10) {
            for len in [4, 8, 16] {
                let key = Random(seed).bytes(len);
                let (_, shown) = deserialized(&key).unwrap();
                assert!(
                    finds((&shown, ""), &key, b"") && finds(("", &shown), &key, b""),
                    "seed {seed}"
                );
            }
        }
    }

    #[test]
    fn keys_are_exact_and_texts_are_not() {
        let mut builder = BatchBuilder::new();
        let value = r#"{"id":7,"name":"Ärger (a.b)"}"#.as_bytes();
        let headers: &[(&[u8], Option<&[u8]>)] = &[(b"trace", Some(b"\x00\xfe-17"))];
        builder.append_with_headers(Timestamp(0), Some(b"Key"), Some(value), headers);
        let batch = builder.build().unwrap();
        let mut records = batch.records(1000).unwrap();
        let record = records.next().unwrap().unwrap();
        for (key, text, is_found) in [
            ("", "", true),
            ("Key", "", true),
            ("0x4b6579", "", true),
            ("key", "", false),
            ("Ke", "", false),
            ("", "KEY", true),
            ("", "äRGER (A.B", true),
            ("", "\"id\": 7, \"name\"", true),
            ("", "i.", false),
            ("", "TRACE", true),
            ("Key", "0x00FE", true),
            ("Key", "0x", false),
            ("other", "-17", false),
        ] {
            let filter = Filter::new(key, text).unwrap();
            assert_eq!(filter.matches(&record), is_found, "{key} {text}");
        }
        assert!(Filter::new("", &"k,".repeat(250)).is_ok());
        assert!(Filter::new("", &"k".repeat(501)).is_err());
    }
}
