//! The escapes in the strings of JSON. Python writes `ü` as `\u00fc`, Go writes `&` as `\u0026`, and PHP writes `/` as
//! `\/`. People search for the characters and want to read them.

use std::borrow::Cow;
use std::ops::Range;

/// Whether `bytes` may have an escape in a JSON string: there is a backslash after a double quote.
pub fn has_escapes(bytes: &[u8]) -> bool {
    let quote = || bytes.iter().position(|byte| *byte == b'"');
    bytes.contains(&b'\\') && quote().is_some_and(|at| bytes[at..].contains(&b'\\'))
}

/// The escapes in `bytes`, each with its place and the character that it means. A backslash that begins no valid escape
/// is passed over, and so is half of a surrogate pair.
pub fn escapes(bytes: &[u8]) -> impl Iterator<Item = (Range<usize>, char)> {
    let mut at = 0;
    std::iter::from_fn(move || {
        loop {
            let start = at + bytes[at..].iter().position(|byte| *byte == b'\\')?;
            let found = escape(&bytes[start..]);
            at = start + found.map_or(1, |(len, _)| len);
            if let Some((_, character)) = found {
                return Some((start..at, character));
            }
        }
    })
}

/// The length and meaning of the escape at the beginning of `bytes`.
pub fn escape(bytes: &[u8]) -> Option<(usize, char)> {
    let character = match *bytes.get(1)? {
        byte @ (b'"' | b'\\' | b'/') => char::from(byte),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => {
            let units = [code_unit(bytes)?].into_iter();
            let units = units.chain(std::iter::once_with(|| code_unit(&bytes[6..])).flatten());
            let character = char::decode_utf16(units).next()?.ok()?;
            return Some((6 * character.len_utf16(), character));
        }
    };
    Some((2, character))
}

/// The number in the `\uXXXX` at the beginning of `bytes`.
fn code_unit(bytes: &[u8]) -> Option<u16> {
    let mut digits = bytes.strip_prefix(b"\\u")?.get(..4)?.iter();
    digits.try_fold(0, |unit: u16, digit| {
        Some(unit << 4 | char::from(*digit).to_digit(16)? as u16)
    })
}

/// `bytes` with each escape replaced by its character.
pub(crate) fn unescaped(bytes: &[u8]) -> Vec<u8> {
    let (mut meant, mut at) = (Vec::with_capacity(bytes.len()), 0);
    for (place, character) in escapes(bytes) {
        meant.extend_from_slice(&bytes[at..place.start]);
        meant.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        at = place.end;
    }
    meant.extend_from_slice(&bytes[at..]);
    meant
}

/// The position in `bytes` that corresponds to `position` in [`unescaped`].
pub(crate) fn stored_position(bytes: &[u8], mut position: usize) -> usize {
    for (place, character) in escapes(bytes) {
        if position <= place.start {
            break;
        }
        position += place.len() - character.len_utf8();
    }
    position
}

/// JSON with the same meaning, and only the escapes that it needs: for quotes, backslashes and invisible characters.
pub fn readable(json: &str) -> Cow<'_, str> {
    let (mut shown, mut at) = (String::new(), 0);
    for (place, character) in escapes(json.as_bytes()) {
        if is_invisible(character) {
            continue;
        }
        shown += &json[at..place.start];
        if matches!(character, '"' | '\\') {
            shown.push('\\');
        }
        shown.push(character);
        at = place.end;
    }
    match at {
        0 => Cow::Borrowed(json),
        _ => Cow::Owned(shown + &json[at..]),
    }
}

/// Whether a character has no shape, breaks the line, or changes the direction of the text around it.
fn is_invisible(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{ad}' | '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}'
        )
}

#[cfg(test)]
pub(super) mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    /// A text of characters that writers of JSON treat differently.
    pub(crate) fn random_text(random: &mut Random) -> String {
        let all: Vec<_> = "au0/\"\\\n\t&:, üÄςя東😀\u{202e}".chars().collect();
        (0..1 + random.index(12))
            .map(|_| random.one_of(&all))
            .collect()
    }

    /// `text` as a JSON string, with each character in one of the forms that are allowed for it.
    pub(crate) fn random_json(random: &mut Random, text: &str) -> String {
        let mut json = "\"".to_owned();
        for character in text.chars() {
            let form = random.index(4);
            if form < 2 {
                for unit in character.encode_utf16(&mut [0; 2]) {
                    json += &match form {
                        0 => format!("\\u{unit:04x}"),
                        _ => format!("\\u{unit:04X}"),
                    };
                }
            } else if form == 2 && character == '/' {
                json += "\\/";
            } else {
                let quoted = serde_json::to_string(&character).unwrap();
                json += &quoted[1..quoted.len() - 1];
            }
        }
        json + "\""
    }

    #[test]
    fn every_way_to_write_a_text_means_that_text() {
        for seed in seeds(500) {
            let mut random = Random(seed);
            let text = random_text(&mut random);
            let json = random_json(&mut random, &text);
            let meant = unescaped(json.as_bytes());
            assert_eq!(meant, format!("\"{text}\"").as_bytes(), "seed {seed}");
            let shown = readable(&json);
            assert_eq!(
                serde_json::from_str::<String>(&shown).unwrap(),
                text,
                "seed {seed}"
            );
            for (at, _) in text.char_indices() {
                let stored = stored_position(json.as_bytes(), at + 1);
                assert_eq!(
                    unescaped(&json.as_bytes()[stored..]),
                    meant[at + 1..],
                    "seed {seed}"
                );
            }
        }
    }

    #[test]
    fn what_is_invalid_or_invisible_stays() {
        for kept in [
            r"\ud83d",
            r"\ud83d\n",
            r"\ude00",
            r"\u00f",
            r"\u+0fc",
            r"\ü",
            "\\",
            r"\\u00fc",
            r"\u202e\u0000",
        ] {
            assert_eq!(readable(kept), kept);
        }
        assert_eq!(readable(r"\ud83d\ud83d\ude00\u0022\/"), r#"\ud83d😀\"/"#);
    }
}
