//! Text of others for a terminal. Record values, topics and groups can contain escape sequences, which would move the cursor,
//! rewrite what is on the screen or change the title of the window; here they become visible and do nothing.

use std::borrow::Cow;
use std::fmt::Write;

/// `text` with control characters as `\x1b`, except for line feeds and tabs.
pub fn printable(text: &str) -> Cow<'_, str> {
    match text.chars().any(is_control) {
        false => Cow::Borrowed(text),
        true => Cow::Owned(text.chars().fold(String::new(), |mut shown, character| {
            match is_control(character) {
                false => shown.push(character),
                true if character.is_ascii() => {
                    let _ = write!(shown, "\\x{:02x}", u32::from(character));
                }
                true => {
                    let _ = write!(shown, "\\u{{{:x}}}", u32::from(character));
                }
            }
            shown
        })),
    }
}

/// `bytes` as text, with bytes that are not UTF-8 as `\xff`; see [`printable`].
pub(super) fn printable_bytes(bytes: &[u8]) -> String {
    let mut shown = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        shown.push_str(&printable(chunk.valid()));
        for byte in chunk.invalid() {
            let _ = write!(shown, "\\x{byte:02x}");
        }
    }
    shown
}

/// Whether a terminal may do something other than show this character: control characters, those that reverse the order
/// of the text around them, and the byte-order mark, which makes two names look the same.
fn is_control(character: char) -> bool {
    let is_direction = matches!(character, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    (character.is_control() && !matches!(character, '\n' | '\t'))
        || is_direction
        || character == '\u{feff}'
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escape_sequences_become_visible() {
        assert_eq!(printable("häßlich\t✓\n"), "häßlich\t✓\n");
        assert_eq!(printable("\u{1b}]0;title\u{7}"), "\\x1b]0;title\\x07");
        // The one-character form of ESC [.
        assert_eq!(printable("\u{9b}2J\r"), "\\u{9b}2J\\x0d");
        assert_eq!(printable("a\u{202e}b"), "a\\u{202e}b");
        assert_eq!(printable_bytes(b"a\x9b2J\xc3\xa4\x1b"), "a\\x9b2Jä\\x1b");
    }
}
