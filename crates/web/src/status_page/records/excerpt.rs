//! What is shown of the key, value and headers of a record: JSON indented, text as it is, and other bytes in hex.
//! JSON is shown with the characters that its escapes mean.

use std::borrow::Cow;

use maud::{Html, html};
use ottla_client::filter::{Filter, deserialized};
use ottla_client::json_escapes::{escapes, has_escapes, readable};
use ottla_client::schema_decoder::{Decoded, Side};
use ottla_protocol::record::Record;
use ottla_schema::wire::SchemaId;

use super::batch;
use crate::status_page::indent::indent;

/// How much is shown of a record.
struct Limits {
    /// Bytes of the key, and of each key and value of a header.
    label: usize,
    /// Bytes of the value.
    value: usize,
    /// Number of headers.
    headers: usize,
}

/// In a list.
const PREVIEW: Limits = Limits {
    label: 200,
    value: 1024,
    headers: 10,
};
/// On a page of its own. The headers together have as many bytes as the value.
const WHOLE: Limits = Limits {
    label: 2 << 20,
    value: 2 << 20,
    headers: 1000,
};
/// Bytes in a line of hex.
const HEX_LINE: usize = 16;
/// Minimum size of a piece, bytes.
const PIECE: usize = 16 << 10;

/// The parts of a record that are shown. `None` is null.
#[derive(Debug)]
pub(super) struct Contents {
    pub(super) key: Option<Excerpt>,
    pub(super) value: Option<Excerpt>,
    pub(super) headers: Vec<(Excerpt, Option<Excerpt>)>,
    /// Number of headers that are left out.
    pub(super) more_headers: usize,
    /// Bytes in key, value and headers.
    pub(super) size: usize,
    /// The schemas that the key and the value name.
    pub(super) schemas: Vec<NamedSchema>,
}

/// The schema that a key or a value names.
#[derive(Debug)]
pub(super) struct NamedSchema {
    pub(super) side: Side,
    pub(super) id: SchemaId,
    /// Whether there is a registry to look it up in.
    pub(super) has_registry: bool,
    /// Why it did not decode the record.
    pub(super) failure: Option<String>,
}

/// A part of some bytes.
#[derive(Debug)]
pub(super) struct Excerpt {
    bytes: Vec<u8>,
    /// Number of bytes before it.
    skipped: usize,
    /// Number of bytes after it.
    left: usize,
    /// Whether the bytes are a part of JSON that has escapes.
    has_escapes: bool,
}

impl Contents {
    /// The beginning of each part, or what is around the text of `filter`.
    pub(super) fn from_record(
        stored: &Record<'_>,
        decoded: &Decoded,
        filter: &Filter,
        is_whole: bool,
    ) -> Self {
        let record = decoded.shown(stored);
        let schemas = Side::BOTH.into_iter().filter_map(|side| {
            let encoded = decoded.get(side)?;
            Some(NamedSchema {
                side,
                id: encoded.id,
                has_registry: encoded.json.is_some(),
                failure: decoded.error(side).map(ToString::to_string),
            })
        });
        let limits = if is_whole { WHOLE } else { PREVIEW };
        let mut left = WHOLE.value;
        let mut label = |bytes: &[u8]| {
            let excerpt = Excerpt::from_bytes(bytes, limits.label.min(left), filter);
            left -= excerpt.bytes.len();
            excerpt
        };
        let mut headers = Vec::new();
        for (key, value) in record.headers.take(limits.headers) {
            headers.push((label(key), value.map(&mut label)));
        }
        Self {
            key: record
                .key
                .map(|key| Excerpt::from_bytes(key, limits.label, filter)),
            value: (record.value).map(|value| Excerpt::from_bytes(value, limits.value, filter)),
            more_headers: record.headers.len() - headers.len(),
            headers,
            size: batch::size(stored),
            schemas: schemas.collect(),
        }
    }

    /// Whether anything is left out.
    pub(super) fn is_cut(&self) -> bool {
        let is_cut = |part: &Option<Excerpt>| part.as_ref().is_some_and(Excerpt::is_cut);
        let mut headers = self.headers.iter();
        is_cut(&self.key)
            || is_cut(&self.value)
            || self.more_headers > 0
            || headers.any(|(key, value)| key.is_cut() || is_cut(value))
    }
}

impl Excerpt {
    fn from_bytes(bytes: &[u8], max_bytes: usize, filter: &Filter) -> Self {
        let found = (bytes.len() > max_bytes)
            .then(|| filter.find(bytes))
            .flatten();
        let mut skipped = match found {
            Some(found) if found.end > max_bytes => found.start.saturating_sub(max_bytes / 8),
            _ => 0,
        };
        let has_escapes =
            matches!(bytes.trim_ascii_start(), [b'{' | b'[' | b'"', ..]) && has_escapes(bytes);
        if has_escapes && skipped > 0 {
            // The second half of an escape could be taken for the beginning of another one.
            let next = escapes(bytes).find(|(place, _)| place.end > skipped);
            skipped = next.map_or(skipped, |(place, _)| place.start.min(skipped));
        }
        let end = bytes.len().min(skipped + max_bytes);
        Self {
            bytes: bytes[skipped..end].to_vec(),
            skipped,
            left: bytes.len() - end,
            has_escapes,
        }
    }

    fn is_cut(&self) -> bool {
        self.skipped + self.left > 0
    }

    /// The bytes if they are text, without the characters that the cuts have split.
    fn text(&self) -> Option<&str> {
        let most = if self.skipped > 0 { 3 } else { 0 };
        let split = self.bytes.iter().take(most);
        let bytes = &self.bytes[split.take_while(|byte| **byte & 0xc0 == 0x80).count()..];
        let text = match str::from_utf8(bytes) {
            Ok(text) => text,
            Err(error) if self.left > 0 && error.error_len().is_none() => {
                str::from_utf8(&bytes[..error.valid_up_to()]).ok()?
            }
            Err(_) => return None,
        };
        // Lines of logs have escape sequences for colours.
        let is_binary = |c: char| c.is_control() && !matches!(c, '\t' | '\n' | '\r' | '\u{1b}');
        (!text.contains(is_binary)).then_some(text)
    }

    /// Its text as people read it.
    fn readable<'a>(&self, text: &'a str) -> Cow<'a, str> {
        match self.has_escapes {
            true => readable(text),
            false => Cow::Borrowed(text),
        }
    }

    /// As a part of a line.
    pub(super) fn inline(&self, filter: &Filter) -> Html {
        let shown = match self.text() {
            Some("") if !self.is_cut() => html! { i { "empty" } },
            Some(text) => marked(&self.readable(text), filter),
            None => html! {
                i { "0x" }
                (hex::encode(&self.bytes))
                @if let Some((kind, value)) = deserialized(&self.bytes).filter(|_| !self.is_cut()) {
                    " " i { "as " (kind) } " " (value)
                }
            },
        };
        html! { bdi { @if self.skipped > 0 { "…" } (shown) @if self.left > 0 { "…" } } }
    }

    /// As a block of at most `lines` lines, and whether lines are left out.
    pub(super) fn block(&self, filter: &Filter, lines: usize) -> (Html, bool) {
        let text = self.text();
        let shown = match text {
            Some("") => return (html! { p.note { "empty value" } }, false),
            Some(text) => self
                .readable(self.indented(text).as_deref().unwrap_or(text))
                .into_owned(),
            None => self.hex(),
        };
        let mut ends = shown.match_indices('\n').map(|(at, _)| at);
        let cut = ends.nth(lines - 1).filter(|at| at + 1 < shown.len());
        let (mut pieces, mut rest) = (Vec::new(), &shown[..cut.unwrap_or(shown.len())]);
        while let Some(end) = piece_end(rest) {
            pieces.push(&rest[..end]);
            rest = &rest[end..];
        }
        let block = html! {
            pre class=[text.is_none().then_some("hex")] {
                // A line feed directly after the tag is dropped, so that one of the record is not.
                "\n"
                @if self.skipped > 0 { "…" @if text.is_none() { "\n" } }
                @for piece in pieces { span.piece { (plain(piece)) } }
                @if text.is_some() { (marked(rest, filter)) } @else { (rest) }
                @if cut.is_some() { "\n…" } @else if self.left > 0 { "…" }
            }
        };
        (block, cut.is_some())
    }

    /// The text with a member on each line, if it is an object or array in JSON, or the beginning of one. Order, numbers and
    /// escapes stay as they are.
    fn indented(&self, text: &str) -> Option<String> {
        if self.skipped > 0 || !text.trim_start().starts_with(['{', '[']) {
            return None;
        }
        match serde_json::from_slice::<serde_json::Value>(text.as_bytes()) {
            Err(error) if !(error.is_eof() && self.left > 0) => return None,
            _ => {}
        }
        indent(text)
    }

    /// Lines with the position, the bytes in hex, and those that are ASCII.
    fn hex(&self) -> String {
        let digit = |half: u8| char::from_digit(half.into(), 16).unwrap_or('?');
        let mut shown = String::new();
        for (number, line) in self.bytes.chunks(HEX_LINE).enumerate() {
            shown += &format!("{:06x} ", self.skipped + number * HEX_LINE);
            for byte in line {
                shown.extend([' ', digit(byte >> 4), digit(byte & 15)]);
            }
            shown += &" ".repeat(3 * (HEX_LINE - line.len()) + 2);
            shown.extend(line.iter().map(|byte| match byte {
                b' '..=b'~' => char::from(*byte),
                _ => '.',
            }));
            shown.push('\n');
        }
        shown
    }
}

/// The end of the first piece of a text with many lines. A browser lays out only the pieces that are in view; all lines of
/// a large record would take it many seconds. No excerpt in a list is so long, so nothing in a piece has to be marked.
fn piece_end(text: &str) -> Option<usize> {
    let after = text.as_bytes().get(PIECE..)?;
    Some(PIECE + after.iter().position(|byte| *byte == b'\n')? + 1)
}

/// `text`, with what the filter finds in it marked.
fn marked(mut text: &str, filter: &Filter) -> Html {
    let mut finds = Vec::new();
    // Bytes in hex can be a part of a character.
    while let Some(found) = filter.find(text.as_bytes())
        && let Some(inner) = text.get(found.clone()).filter(|inner| !inner.is_empty())
    {
        finds.push((&text[..found.start], inner));
        text = &text[found.end..];
    }
    html! { @for (before, found) in finds { (plain(before)) mark { (plain(found)) } } (plain(text)) }
}

/// `text` with line feeds and tabs as its only control characters.
fn plain(text: &str) -> String {
    text.replace("\r\n", "\n")
        .replace('\r', "\\r")
        .replace('\u{1b}', "\\e")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn block(bytes: &[u8], max_bytes: usize, text: &str) -> String {
        let filter = Filter::new("", text).unwrap();
        let (html, _) = Excerpt::from_bytes(bytes, max_bytes, &filter).block(&filter, 100);
        html.into_string().replace("&quot;", "\"")
    }

    #[test]
    fn json_is_indented_and_otherwise_unchanged() {
        let json = br#"{"z":1.50,"a" : [12345678901234567890123,{},[]],"s":"{,\":\\"}"#;
        let shown = "<pre>\n{\n  \"z\": 1.50,\n  \"a\": [\n    12345678901234567890123,\n    {},\n    []\n  ],\n  \
                     \"s\": \"{,\\\":\\\\\"\n}</pre>";
        assert_eq!(block(json, 100, ""), shown);
        assert_eq!(block(json, 8, ""), "<pre>\n{\n  \"z\": 1.5…</pre>");
        assert_eq!(block(b"[INFO] a,b", 100, ""), "<pre>\n[INFO] a,b</pre>");
        assert_eq!(block(b"{\"a\":1", 100, ""), "<pre>\n{\"a\":1</pre>");
    }

    #[test]
    fn json_is_shown_and_marked_as_it_is_meant() {
        let json = br#"["M\u00fcller \ud83d\ude00 a\/b \u003c \u0022x\" \\u00fc"]"#;
        let shown = "<pre>\n[\n  \"<mark>Müller</mark> 😀 a/b &lt; \\\"x\\\" \\\\u00fc\"\n]</pre>";
        assert_eq!(block(json, 100, "MÜLLER"), shown);
        assert!(block(json, 100, "\"x\"").contains("<mark>\\\"x\\\"</mark>"));
        let long = format!("\"{0}AT\\u0026T{0}\"", "\\u00e4".repeat(500));
        assert!(block(long.as_bytes(), 80, "at&t").starts_with("<pre>\n…ää<mark>AT&amp;T</mark>ä"));
        assert_eq!(block(br"C:\u00fc", 100, ""), "<pre>\nC:\\u00fc</pre>");
    }

    #[test]
    fn a_binary_key_is_also_shown_as_a_number() {
        let filter = Filter::default();
        let html = Excerpt::from_bytes(&42_i64.to_be_bytes(), 100, &filter).inline(&filter);
        assert!(html.into_string().contains("2a <i>as long</i> 42"));
    }

    #[test]
    fn other_bytes_are_in_hex() {
        let shown = block(b"\x00\xff<b>", 100, "");
        assert!(shown.contains("000000  00 ff 3c 62 3e  "), "{shown}");
        assert!(shown.ends_with("  ..&lt;b&gt;\n</pre>"), "{shown}");
    }

    #[test]
    fn the_text_that_was_searched_for_is_shown() {
        let value = format!("{}<Needle>{}", "ä".repeat(5000), "ö".repeat(5000));
        let shown = block(value.as_bytes(), 24, "<needle");
        assert_eq!(shown, "<pre>\n…ä<mark>&lt;Needle</mark>&gt;öööööö…</pre>");
    }

    proptest! {
        #[test]
        fn records_never_become_markup(
            value in "[<>&\"'{}\\[\\]:,\\\\aä \n\r\u{0}]{0,30}",
            max_bytes in 1..40_usize,
            text in "[<aä:]{0,2}|0xc3",
        ) {
            let filter = Filter::new("", &text).unwrap();
            let excerpt = Excerpt::from_bytes(value.as_bytes(), max_bytes, &filter);
            let mut shown = html! { (excerpt.block(&filter, 3).0) (excerpt.inline(&filter)) }.into_string();
            for tag in ["pre", "pre class=\"hex\"", "p class=\"note\"", "p", "mark", "bdi", "i"] {
                shown = shown.replace(&format!("<{tag}>"), "").replace(&format!("</{tag}>"), "");
            }
            prop_assert!(!shown.contains(['<', '>', '"']), "{}", shown);
        }
    }
}
