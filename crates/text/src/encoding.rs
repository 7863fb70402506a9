//! Turns the bytes of a text file into text.

use std::borrow::Cow;

use thiserror::Error;

/// The byte-order mark, which some editors put at the start of a file.
pub const BOM: &str = "\u{feff}";

/// Why the bytes of a file are not text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{}", self.message())]
pub enum EncodingError {
    /// Some bytes are invalid in the encoding.
    Malformed,
    /// The text has a NUL character.
    Nul,
}

impl EncodingError {
    /// The likely cause, and the remedy.
    pub fn message(&self) -> &'static str {
        match self {
            Self::Malformed => {
                "the text is not valid UTF-8, but perhaps Latin-1: save the file as UTF-8"
            }
            Self::Nul => {
                "the text has NUL characters, so it may be UTF-32, or UTF-16 without a byte-order mark: \
                          save the file as UTF-8"
            }
        }
    }
}

/// The result of [`decode`]. The format of the file decides how much of it has to be valid.
#[derive(Debug)]
pub struct Decoded<'a> {
    text: Cow<'a, str>,
    is_malformed: bool,
}

/// Decodes a text file: as UTF-16 if its byte-order mark says so, and otherwise as UTF-8. The mark is removed.
pub fn decode(bytes: &[u8]) -> Decoded<'_> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    Decoded { text, is_malformed }
}

impl<'a> Decoded<'a> {
    /// The text of a file in which every character counts, such as a secret or a schema.
    pub fn strict(self) -> Result<Cow<'a, str>, EncodingError> {
        let is_malformed = self.is_malformed;
        let text = self.lenient()?;
        if is_malformed {
            return Err(EncodingError::Malformed);
        }
        Ok(text)
    }

    /// The text of a file whose comments may be in another encoding. Invalid bytes become U+FFFD, so the caller must
    /// pass all that it uses to [`check_decoded`].
    pub fn lenient(self) -> Result<Cow<'a, str>, EncodingError> {
        if self.text.contains('\0') {
            return Err(EncodingError::Nul);
        }
        Ok(self.text)
    }

    /// The text with U+FFFD for invalid bytes, for a format such as PEM, whose parser rejects that wherever it counts.
    pub fn lossy(self) -> Cow<'a, str> {
        self.text
    }
}

/// Fails if this part of a [lenient](Decoded::lenient) text had invalid bytes.
pub fn check_decoded(part: &str) -> Result<(), EncodingError> {
    if part.contains(char::REPLACEMENT_CHARACTER) {
        return Err(EncodingError::Malformed);
    }
    Ok(())
}

/// Removes leading byte-order marks from text that another program has read from a file, as in `KEY=$(cat file)`.
pub fn trim_bom(text: &str) -> &str {
    text.trim_start_matches(BOM)
}

/// Removes a leading UTF-8 byte-order mark from data that has to stay bytes.
pub fn strip_bom(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(BOM.as_bytes()).unwrap_or(bytes)
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    pub(crate) fn seeded() -> ProptestConfig {
        ProptestConfig {
            rng_seed: RngSeed::Fixed(1),
            failure_persistence: None,
            ..ProptestConfig::default()
        }
    }

    /// `text` in UTF-8, and with a byte-order mark in UTF-8 and both kinds of UTF-16.
    pub(crate) fn saved(text: &str) -> [Vec<u8>; 4] {
        let marked = format!("{BOM}{text}");
        [
            text.into(),
            marked.as_bytes().into(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ]
    }

    #[test]
    fn any_text_is_read_however_it_was_saved() {
        proptest!(seeded(), |(text in r"[^\x00\x{feff}]*")| {
            for bytes in saved(&text) {
                prop_assert_eq!(decode(&bytes).strict(), Ok(Cow::from(text.as_str())));
            }
        });
    }

    #[test]
    fn an_invalid_byte_is_never_dropped_or_guessed() {
        proptest!(seeded(), |(before in "[ -~]*", byte in 0x80_u8.., after in "[ -~]*")| {
            let bytes = [before.as_bytes(), &[byte], after.as_bytes()].concat();
            prop_assert_eq!(decode(&bytes).strict(), Err(EncodingError::Malformed));
            let text = decode(&bytes).lenient().unwrap();
            prop_assert_eq!(check_decoded(&text), Err(EncodingError::Malformed));
            prop_assert!(text.starts_with(&before) && text.ends_with(&after));
        });
    }

    #[test]
    fn wide_encodings_that_cannot_be_decoded_are_named() {
        for bytes in [
            &b"a\0=\0"[..],
            b"\0a\0=",
            b"\xff\xfe\0\0a\0\0\0",
            b"\0\0\xfe\xff\0\0\0a",
        ] {
            assert_eq!(decode(bytes).strict(), Err(EncodingError::Nul));
            assert_eq!(decode(bytes).lenient(), Err(EncodingError::Nul));
        }
    }

    #[test]
    fn only_leading_marks_are_removed() {
        assert_eq!(trim_bom("\u{feff}\u{feff}a\u{feff}"), "a\u{feff}");
        assert_eq!(strip_bom(b"\xef\xbb\xbf\xff"), b"\xff");
        assert_eq!(strip_bom(b"\xff\xfea\0"), b"\xff\xfea\0");
    }
}
