//! Finds the JSON values that `ottla produce` encodes with a schema: objects and arrays may span lines, and an array may
//! hold many values. No I/O.

use crate::json::{Documents, Fault, Reader, line_feeds};

/// A JSON value in the input.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct JsonValue {
    /// The line in which it begins.
    pub(super) line: u64,
    pub(super) key: Option<Vec<u8>>,
    pub(super) json: Vec<u8>,
}

/// Something other than an object or an array follows one in the same line.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TrailingText;

/// Joins the lines of objects and arrays.
#[derive(Debug, Default)]
pub(super) struct JsonValues {
    documents: Documents,
    /// The key and the first line of the incomplete value.
    key: Option<Vec<u8>>,
    line: u64,
}

/// Whether `text` begins with an object or an array.
pub(super) fn is_nested(text: &[u8]) -> bool {
    matches!(
        ottla_text::strip_bom(text).trim_ascii_start(),
        [b'{' | b'[', ..]
    )
}

impl JsonValues {
    /// Size of the incomplete value, bytes.
    pub(super) fn pending(&self) -> usize {
        self.documents.pending()
    }

    /// The line in which it begins.
    pub(super) fn line(&self) -> u64 {
        self.line
    }

    /// Returns the values that this line completes. `key` counts only if no value is incomplete.
    pub(super) fn push(
        &mut self,
        line: u64,
        key: Option<&[u8]>,
        text: &[u8],
    ) -> Result<Vec<JsonValue>, TrailingText> {
        if self.pending() == 0 {
            self.key = key.map(<[u8]>::to_vec);
            self.line = line;
        }
        let mut values = Vec::new();
        for mut piece in [text, b"\n"] {
            while let Some((_, json)) = self.documents.next(&mut piece) {
                if !is_nested(&json) {
                    return Err(TrailingText);
                }
                // The schema checks the value anyway, so this only matters if the line goes on.
                let is_faulty = !piece.is_empty() && Reader::new(&json).skip().is_err();
                values.push(self.value(json));
                // What follows is the rest of the faulty value.
                if is_faulty {
                    return Ok(values);
                }
                self.line = line;
            }
        }
        Ok(values)
    }

    /// The value that the end of the input has cut off.
    pub(super) fn finish(&mut self) -> Option<JsonValue> {
        let (_, json) = self.documents.finish()?;
        Some(self.value(json))
    }

    /// JSON Schema stores the text itself, so the indentation of several lines is removed. The schema reports faults.
    fn value(&self, json: Vec<u8>) -> JsonValue {
        let is_one_line = !json.contains(&b'\n');
        let is_array = json.starts_with(b"[");
        // An array keeps its lines for the messages about its elements.
        let json = if is_one_line || is_array {
            json
        } else {
            compact(json)
        };
        JsonValue {
            line: self.line,
            key: self.key.clone(),
            json,
        }
    }
}

/// `json` without white space between its parts, if it is valid.
pub(super) fn compact(json: Vec<u8>) -> Vec<u8> {
    let compacted = Reader::new(&json).compact();
    compacted.unwrap_or(json)
}

/// The elements of an array that begins in `line`, each with its own line.
pub(super) fn elements(array: &[u8], mut line: u64) -> Result<Vec<(u64, Vec<u8>)>, Fault> {
    let mut elements = Vec::new();
    let mut counted = 0;
    let mut reader = Reader::new(array);
    reader.members(&mut |reader, _| {
        reader.peek();
        line += line_feeds(reader.since(counted));
        counted = reader.position();
        elements.push((line, reader.compact()?));
        Ok(())
    })?;
    if reader.peek().is_some() {
        return Err(reader.fault("text follows the JSON value"));
    }
    Ok(elements)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};
    use serde_json::{Value, json};

    use super::*;

    fn values(text: &str) -> Result<Vec<(u64, String)>, TrailingText> {
        let mut values = JsonValues::default();
        let mut found = Vec::new();
        for (line, text) in (1..).zip(text.lines()) {
            found.extend(values.push(line, None, text.as_bytes())?);
        }
        let found = found.into_iter().chain(values.finish());
        Ok(found
            .map(|it| (it.line, String::from_utf8(it.json).unwrap()))
            .collect())
    }

    fn object(random: &mut Random, depth: usize) -> Value {
        let members = (0..random.index(4)).map(|index| {
            let value = match random.index(if depth == 0 { 2 } else { 4 }) {
                0 => json!(random.one_of(&["}", "[ {", "\"\n", "\\", "ä b"])),
                1 => json!(index),
                2 => json!([object(random, depth - 1), null]),
                _ => object(random, depth - 1),
            };
            (format!("m{index}"), value)
        });
        Value::Object(members.collect())
    }

    #[test]
    fn the_layout_of_the_input_makes_no_difference() {
        for seed in seeds(300) {
            let mut random = Random(seed);
            let mut text = String::new();
            let mut expected = Vec::new();
            for _ in 0..=random.index(5) {
                let value = object(&mut random, 2);
                expected.push((1 + line_feeds(text.as_bytes()), value.to_string()));
                text += random.one_of(&["", "\u{feff}", "  "]);
                text += &[format!("{value}"), format!("{value:#}")][random.index(2)];
                text += random.one_of(&["", " ", "\n", "\r\n", "\n \n"]);
            }
            assert_eq!(values(&text), Ok(expected), "seed {seed}");
        }
    }

    #[test]
    fn a_value_keeps_the_key_of_its_first_line() {
        let mut values = JsonValues::default();
        assert_eq!(values.push(7, Some(b"k"), b"{"), Ok(Vec::new()));
        let expected = JsonValue {
            line: 7,
            key: Some(b"k".to_vec()),
            json: b"{}".to_vec(),
        };
        assert_eq!(values.push(8, None, b"}"), Ok(vec![expected]));
    }

    #[test]
    fn a_line_that_is_cut_off_does_not_swallow_the_input() {
        let found = values("{\"a\":1\n{\"a\":2}").unwrap();
        assert_eq!(found[0], (1, "{\"a\":1\n{".to_owned()));
        assert_eq!(values("{} 12"), Err(TrailingText));
    }

    #[test]
    fn elements_have_their_own_lines() {
        let found = elements(b"[\n {\n \"a\": 1.50\n }, 2,\n\n \"x\"]", 10).unwrap();
        let expected = [(11, r#"{"a":1.50}"#), (13, "2"), (15, "\"x\"")];
        assert_eq!(found, expected.map(|(line, json)| (line, json.into())));
        assert!(elements(b"[1] 2", 1).is_err());
    }
}
