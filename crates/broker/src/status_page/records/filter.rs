//! Which records a search finds: those with a key, with a text, or with both.

use std::ops::Range;

use ottla_protocol::record::Record;
use regex::bytes::Regex;

/// Maximum size of the key and of the text, bytes. Both are in every link.
const MAX_LEN: usize = 500;

/// The conditions of a search for records. The default finds all records.
#[derive(Debug, Default)]
pub(super) struct Filter {
    /// The key as it was typed, and its bytes if it is in hex. Empty for any key.
    keys: Vec<Vec<u8>>,
    text: Option<Regex>,
}

impl Filter {
    /// Records whose key is `key`, and that have `text` in key, value or headers, in upper or lower case. Either can be
    /// empty, or bytes in hex after `0x`.
    pub(super) fn new(key: &str, text: &str) -> Result<Self, String> {
        if key.len().max(text.len()) > MAX_LEN {
            return Err(format!("Key and text can have {MAX_LEN} bytes each."));
        }
        let mut filter = Self::default();
        if !key.is_empty() {
            filter.keys.push(key.as_bytes().to_vec());
            filter.keys.extend(hex(key));
        }
        if !text.is_empty() {
            let regex = Regex::new(&pattern(text));
            filter.text = Some(regex.map_err(|error| format!("Cannot search: {error}"))?);
        }
        Ok(filter)
    }

    /// Whether it finds all records.
    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.text.is_none()
    }

    pub(super) fn matches(&self, record: &Record<'_>) -> bool {
        let is_key = |key: &Vec<u8>| record.key == Some(key.as_slice());
        if !self.keys.is_empty() && !self.keys.iter().any(is_key) {
            return false;
        }
        let has_text = |bytes: Option<&[u8]>| self.find(bytes.unwrap_or_default()).is_some();
        let mut headers = record.headers;
        self.text.is_none()
            || has_text(record.value)
            || has_text(record.key)
            || headers.any(|(key, value)| has_text(Some(key)) || has_text(value))
    }

    /// Where the text is in `bytes`.
    pub(super) fn find(&self, bytes: &[u8]) -> Option<Range<usize>> {
        Some(self.text.as_ref()?.find(bytes)?.range())
    }
}

/// The expression that finds `text`. Spaces after `:` and `,` do not count, because JSON is shown with some that it may not
/// have.
fn pattern(text: &str) -> String {
    let mut pattern = "(?i:".to_owned();
    for (number, part) in text.split_inclusive([':', ',']).enumerate() {
        match number {
            0 => pattern += &regex::escape(part),
            _ => pattern += &format!(r"(?-u:\s)*{}", regex::escape(part.trim_start())),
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

/// The bytes of a text such as `0x00ff`.
fn hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.strip_prefix("0x")?.replace(' ', "");
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let pairs = digits.as_bytes().chunks(2);
    let bytes = pairs.map(|pair| u8::try_from(digit(&pair[0])? * 16 + digit(pair.get(1)?)?).ok());
    bytes
        .collect::<Option<Vec<u8>>>()
        .filter(|bytes| !bytes.is_empty())
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::Timestamp;
    use ottla_protocol::record::BatchBuilder;

    use super::*;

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
